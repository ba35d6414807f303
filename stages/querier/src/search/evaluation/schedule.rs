//! Takes many units through the steps of an evaluation at the same time:
//! `admit -> load metadata -> prune -> wait for memory -> select -> collect`.
//! Guarantee: units get their memory in their order, so one that has memory never waits for one that has none.

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream, try_join};
use tokio::sync::{mpsc, oneshot};
use vivace_model::UnixNanos;
use vivace_model::scan::Condition;
use vivace_traceql::{Collector, PlanKind, TraceOrder};

use super::{Evaluation, SPARSE_ONE_IN, Selection, Task};
use crate::JobError;
use crate::job_memory::ScanPermit;
use crate::panics::catch_panics;
use crate::search::read_ahead::ReadAhead;
use crate::search::scan_unit::PinnedUnit;

/// A unit whose filter was evaluated.
struct Step {
    /// The unit is skipped if this start is too old.
    latest_start: Option<UnixNanos>,
    /// Whether the unit lies in the range, and yet has no match.
    is_miss: bool,
    /// None if no span matches.
    selection: Option<Selection>,
}

/// A unit's place in the queue for memory. Dropping it lets the next unit go on.
struct Place {
    previous: Option<oneshot::Receiver<()>>,
    _next: oneshot::Sender<()>,
}

impl Place {
    /// Waits until all earlier units have left the queue.
    async fn first(&mut self) {
        if let Some(previous) = self.previous.take() {
            // Nothing is sent: the channel is closed.
            previous.await.unwrap_or_default();
        }
    }
}

impl Evaluation {
    /// Searches all units in order. Reads of blocks are counted by `Block::count`.
    pub(in crate::search) fn run(
        self: &Arc<Self>,
        mut collector: Collector,
        tasks: Vec<Task>,
    ) -> BoxFuture<'_, Result<Collector, JobError>> {
        Box::pin(async move {
            // Units with given traces are all read, whatever the first ones have.
            let is_gradual = matches!(self.plan.kind(), PlanKind::Traces { order: TraceOrder::Newest, .. })
                && tasks.iter().any(|task| task.prune);
            let ahead = Arc::new(ReadAhead::new(is_gradual, &self.reads));
            // The channel has room for all units that are ahead: if sending waited, reads would stand still, and the
            // collector may wait for metadata that one of them loads.
            let (sender, mut receiver) = mpsc::channel(tasks.len().max(1));
            let select = async {
                let (permits, work, ahead) = (Arc::clone(self), Arc::clone(self), Arc::clone(&ahead));
                let admit = move |task| Arc::clone(&permits).admit(task, Arc::clone(&ahead));
                let mut last = None;
                let steps = stream::iter(tasks).map(Ok).try_filter_map(admit).map_ok(move |task| {
                    let (next, left) = oneshot::channel();
                    Arc::clone(&work).select_caught(task, Place { previous: last.replace(left), _next: next })
                });
                let sender = sender;
                let mut steps = steps.try_buffered(self.concurrent).boxed();
                while let Some(step) = steps.try_next().await? {
                    if sender.send(step).await.is_err() {
                        break;
                    }
                }
                Ok(())
            };
            let collect = async {
                while let Some(Step { latest_start, is_miss, selection }) = receiver.recv().await {
                    // The unit may have been read ahead, under an earlier horizon.
                    let too_old = latest_start.is_some_and(|start| self.too_old(start));
                    match selection {
                        Some(selection) if too_old => {
                            self.record_searched(selection.filter.unit.clone(), Vec::new(), true)
                        }
                        Some(selection) => {
                            let unit = selection.filter.unit.clone();
                            // Boxed, because the future is large.
                            let collect = Box::pin(self.collect(collector, selection));
                            collector = catch_panics(|| unit.name(), collect).await?;
                        }
                        None => {}
                    }
                    ahead.collected(is_miss);
                }
                Ok(collector)
            };
            try_join!(select, collect).map(|((), collector)| collector)
        })
    }

    /// Waits until the unit may begin. None if its times rule it out; that reads nothing.
    async fn admit(self: Arc<Self>, task: Task, ahead: Arc<ReadAhead>) -> Result<Option<Task>, JobError> {
        let (unit, range) = (&task.unit, self.plan.range());
        let in_range = if self.plan.kind().goes_by_start() {
            unit.may_start_in(range)
        } else {
            unit.may_run_during(range)
        };
        let mut is_skipped = task.prune && !in_range;
        if !is_skipped {
            ahead.room().await;
            if task.prune && self.state.lock().is_before_horizon(unit.latest_start()) {
                // A unit that is being read may move the horizon back, by an earlier fragment of a found trace.
                ahead.drained().await;
                is_skipped = self.too_old(unit.latest_start());
            }
        }
        if is_skipped {
            self.record_searched(task.unit, Vec::new(), false);
            return Ok(None);
        }
        ahead.begin();
        Ok(Some(task))
    }

    async fn select_caught(self: Arc<Self>, task: Task, mut place: Place) -> Result<Step, JobError> {
        let unit = task.unit.clone();
        let latest_start = task.prune.then(|| unit.latest_start());
        let select = async {
            let pruned = self.pruned(&task).await;
            place.first().await;
            let Some(Pruned { pinned, pages }) = pruned? else {
                self.record_searched(task.unit, Vec::new(), false);
                return Ok(None);
            };
            let permit = self.permit_of(&task).await?;
            drop(place);
            Box::pin(self.select(task, pages, pinned, permit)).await
        };
        let selection = catch_panics(|| unit.name(), select).await?;
        Ok(Step { latest_start, is_miss: selection.is_none() && unit.lies_in(self.plan.range()), selection })
    }

    /// Loads the unit's metadata. None if its bounds, dictionaries or Bloom filters rule it out.
    async fn pruned(&self, task: &Task) -> Result<Option<Pruned>, JobError> {
        let (pinned, condition) = (task.unit.pin().await?, self.plan.condition());
        if !task.prune || task.unit.is_recent() || matches!(condition, Condition::Always) {
            return Ok(Some(Pruned { pinned, pages: within(None, task.rows.clone()) }));
        }
        let _permit = self.permit(pinned.stored_bytes(self.filter_columns(&task.unit))?).await?;
        let pages = within(task.unit.candidate_rows(condition).await?, task.rows.clone());
        Ok(pages.as_ref().is_none_or(|pages| !pages.is_empty()).then_some(Pruned { pinned, pages }))
    }

    /// Waits for the permit to read the filter and output columns of a unit.
    async fn permit_of(&self, task: &Task) -> Result<Arc<ScanPermit>, JobError> {
        if task.unit.is_recent() {
            return Ok(Arc::new(self.memory.without_read()));
        }
        let rows = task.sparse.then(|| task.unit.rows() / SPARSE_ONE_IN);
        let bytes = |projection| task.unit.read_bytes(projection, rows);
        // Output columns that are not read again are copied from the filter columns.
        let mut output_bytes = bytes(self.plan.output_columns()).await?;
        if matches!(self.plan.kind(), PlanKind::Traces { .. } | PlanKind::TagNames { .. }) {
            // They are read for a few rows, or the metadata tells enough.
            output_bytes.certain = 0;
        }
        self.permit(bytes(self.filter_columns(&task.unit)).await? + output_bytes).await
    }
}

/// The rows that are in both. None stands for all rows.
fn within(pages: Option<Vec<Range<usize>>>, rows: Option<Range<usize>>) -> Option<Vec<Range<usize>>> {
    let Some(rows) = rows else { return pages };
    let Some(pages) = pages else { return Some(vec![rows]) };
    let cut = pages.into_iter().map(|page| page.start.max(rows.start)..page.end.min(rows.end));
    Some(cut.filter(|page| !page.is_empty()).collect())
}

/// A unit that may have matching spans.
struct Pruned {
    pinned: PinnedUnit,
    /// The rows that may match; none: all.
    pages: Option<Vec<Range<usize>>>,
}
