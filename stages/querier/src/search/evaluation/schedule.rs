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
use vivace_traceql_evaluation::{PlanKind, TraceOrder};
use vivace_traceql_results::Collector;

use super::read_ahead::ReadAhead;
use super::select::Selection;
use super::{Evaluation, SearchedUnit, UnitTask};
use crate::JobError;
use crate::job_memory::ScanPermit;
use crate::panics::catch_panics;
use crate::search::scan_units::PinnedUnit;

/// A unit that may have matching spans.
struct PrunedUnit {
    pinned: PinnedUnit,
    /// The rows that may match; none: all.
    pages: Option<Vec<Range<usize>>>,
}

/// A unit whose filter was evaluated.
struct FilteredUnit {
    /// The unit is skipped if this start is too old.
    latest_start: Option<UnixNanos>,
    /// Whether the unit lies in the range, and yet has no match.
    is_miss: bool,
    /// None if no span matches.
    selection: Option<Selection>,
}

/// The queue in which units wait for memory.
#[derive(Default)]
struct MemoryQueue {
    /// Closed when the last unit so far leaves the queue.
    last: Option<oneshot::Receiver<()>>,
}

/// A unit's ticket in the queue for memory. Dropping it lets the next unit go on.
struct Ticket {
    previous: Option<oneshot::Receiver<()>>,
    _next: oneshot::Sender<()>,
}

impl MemoryQueue {
    fn join(&mut self) -> Ticket {
        let (sender, receiver) = oneshot::channel();
        Ticket { previous: self.last.replace(receiver), _next: sender }
    }
}

impl Ticket {
    /// Waits until all earlier units have left the queue.
    async fn wait_for_turn(&mut self) {
        if let Some(previous) = self.previous.take() {
            // Nothing is sent: the channel is closed.
            previous.await.unwrap_or_default();
        }
    }
}

impl Evaluation {
    /// Searches all units in order. Reads of blocks are counted by `Block::count`.
    pub(crate) fn run(
        self: &Arc<Self>,
        collector: Collector,
        tasks: Vec<UnitTask>,
    ) -> BoxFuture<'_, Result<Collector, JobError>> {
        Box::pin(async move {
            // Units with given traces are all read, whatever the first ones have.
            let is_for_newest =
                matches!(self.plan.kind(), PlanKind::Traces { order: TraceOrder::Newest, .. });
            let is_gradual = is_for_newest && tasks.iter().any(|task| task.prune);
            let ahead = Arc::new(ReadAhead::new(is_gradual, &self.reads));

            // The channel can hold all units that are ahead: if sending waited, reads would stand still, and the
            // collector may wait for metadata that one of them loads.
            let (sender, mut receiver) = mpsc::channel(tasks.len().max(1));
            let select = self.select_all(tasks, Arc::clone(&ahead), sender);
            let collect = self.collect_all(collector, &ahead, &mut receiver);

            let ((), collector) = try_join!(select, collect)?;
            Ok(collector)
        })
    }

    /// Filters several units at the same time, and sends them to the collector in order.
    async fn select_all(
        self: &Arc<Self>,
        tasks: Vec<UnitTask>,
        ahead: Arc<ReadAhead>,
        sender: mpsc::Sender<FilteredUnit>,
    ) -> Result<(), JobError> {
        let evaluation = Arc::clone(self);
        let admit = move |task| Arc::clone(&evaluation).admit(task, Arc::clone(&ahead));

        let evaluation = Arc::clone(self);
        let mut queue = MemoryQueue::default();
        let filter = move |task| Arc::clone(&evaluation).filter_unit(task, queue.join());

        let admitted = stream::iter(tasks).map(Ok).try_filter_map(admit);
        let mut filtered = admitted.map_ok(filter).try_buffered(self.concurrent).boxed();
        while let Some(unit) = filtered.try_next().await? {
            if sender.send(unit).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Collects one filtered unit after the other.
    async fn collect_all(
        &self,
        mut collector: Collector,
        ahead: &ReadAhead,
        receiver: &mut mpsc::Receiver<FilteredUnit>,
    ) -> Result<Collector, JobError> {
        while let Some(FilteredUnit { latest_start, is_miss, selection }) = receiver.recv().await {
            // The unit may have been read ahead, under an earlier horizon.
            let too_old = latest_start.is_some_and(|start| self.too_old(start));

            if let Some(selection) = selection {
                let unit = selection.filter.unit.clone();
                if too_old {
                    self.record_inspected(SearchedUnit::without_traces(unit));
                } else {
                    // Boxed, because the future is large.
                    let collect = Box::pin(self.collect(collector, selection));
                    collector = catch_panics(|| unit.name(), collect).await?;
                }
            }

            ahead.collected(is_miss);
        }
        Ok(collector)
    }

    /// Waits until the unit may begin. None if its times rule it out; that reads nothing.
    async fn admit(
        self: Arc<Self>,
        task: UnitTask,
        ahead: Arc<ReadAhead>,
    ) -> Result<Option<UnitTask>, JobError> {
        let range = self.plan.range();
        let is_in_range = if self.plan.kind().goes_by_start() {
            task.unit.may_start_in(range)
        } else {
            task.unit.may_run_during(range)
        };
        if task.prune && !is_in_range {
            self.record_skipped(task.unit);
            return Ok(None);
        }

        ahead.wait_for_capacity().await;

        let latest_start = task.unit.latest_start();
        if task.prune && self.state.lock().is_before_horizon(latest_start) {
            // A unit that is being read may move the horizon back, by an earlier fragment of a found trace.
            ahead.wait_until_drained().await;
            if self.too_old(latest_start) {
                self.record_skipped(task.unit);
                return Ok(None);
            }
        }

        ahead.begin();
        Ok(Some(task))
    }

    /// Prunes a unit, waits for its memory, and selects its spans. A panic becomes an error that names the unit.
    async fn filter_unit(
        self: Arc<Self>,
        task: UnitTask,
        mut ticket: Ticket,
    ) -> Result<FilteredUnit, JobError> {
        let unit = task.unit.clone();
        let latest_start = task.prune.then(|| unit.latest_start());

        let select = async {
            // Even a unit that is ruled out waits for its turn. Otherwise the next one would overtake earlier ones.
            let pruned = self.prune(&task).await;
            ticket.wait_for_turn().await;
            let Some(PrunedUnit { pinned, pages }) = pruned? else {
                self.record_skipped(task.unit);
                return Ok(None);
            };

            let permit = self.permit_of(&task).await?;
            drop(ticket);
            Box::pin(self.select(task, pages, pinned, permit)).await
        };
        let selection = catch_panics(|| unit.name(), select).await?;

        let is_miss = selection.is_none() && unit.lies_in(self.plan.range());
        Ok(FilteredUnit { latest_start, is_miss, selection })
    }

    /// Loads the unit's metadata. None if its bounds, dictionaries or Bloom filters rule it out.
    async fn prune(&self, task: &UnitTask) -> Result<Option<PrunedUnit>, JobError> {
        let pinned = task.unit.pin().await?;
        let condition = self.plan.condition();
        if !task.prune || task.unit.is_recent() || matches!(condition, Condition::Always) {
            return Ok(Some(PrunedUnit { pinned, pages: intersection(None, task.rows.clone()) }));
        }

        let _permit = self.permit(pinned.stored_bytes(self.filter_columns(&task.unit))?).await?;
        let pages = intersection(task.unit.candidate_rows(condition).await?, task.rows.clone());
        if pages.as_ref().is_some_and(Vec::is_empty) {
            return Ok(None);
        }

        for operand in self.plan.operands() {
            if !task.unit.may_match(operand).await? {
                return Ok(None);
            }
        }
        Ok(Some(PrunedUnit { pinned, pages }))
    }

    /// Waits for the permit to read the filter and output columns of a unit.
    async fn permit_of(&self, task: &UnitTask) -> Result<Arc<ScanPermit>, JobError> {
        if task.unit.is_recent() {
            return Ok(Arc::new(self.memory.without_read()));
        }
        let rows = task.sparse_rows;

        // Output columns that are not read again are copied from the filter columns.
        let mut output_bytes = task.unit.read_bytes(self.plan.output_columns(), rows).await?;
        if matches!(self.plan.kind(), PlanKind::Traces { .. } | PlanKind::TagNames { .. }) {
            // They are read for a few rows, or the metadata is enough.
            output_bytes.certain = 0;
        }

        let filter_bytes = task.unit.read_bytes(self.filter_columns(&task.unit), rows).await?;
        self.permit(filter_bytes + output_bytes).await
    }
}

/// The rows that are in both. None stands for all rows.
fn intersection(pages: Option<Vec<Range<usize>>>, rows: Option<Range<usize>>) -> Option<Vec<Range<usize>>> {
    let Some(rows) = rows else { return pages };
    let Some(pages) = pages else { return Some(vec![rows]) };

    let cut = pages.into_iter().map(|page| page.start.max(rows.start)..page.end.min(rows.end));
    Some(cut.filter(|page| !page.is_empty()).collect())
}
