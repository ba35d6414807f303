//! Counts the spans of some windows again, each with its whole trace: all of them, or only the provisional ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use vivace_digest::DigestError;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::Partition;

use super::Update;
use super::starts::children_of;
use crate::blocks::{CONTEXT, Distant, Part, PartitionSpans, Provisional};
use crate::catalog::{Change, Marks, Recount};
use crate::counter::RollupCounter;
use crate::provisional::{ProvisionalSpans, SpanKey};
use crate::sources::Sources;
use crate::table::FileKind;
use crate::times::Times;
use crate::windows::{Window, Windows};

/// A recount of provisional spans reads all trace ids of its windows, and inflates many pages. That costs up to one
/// part in this many of a whole recount.
const PROVISIONAL_COST_ONE_IN: u64 = 4;

/// What a recount reads in one partition.
#[derive(Debug)]
struct Share {
    state: PartitionState,
    sources: Arc<Sources>,
    /// With those that are only context, in order.
    blocks: Vec<Arc<BlockMeta>>,
    spans: u64,
}

impl Update<'_> {
    pub(super) async fn recount(
        &mut self,
        day: u32,
        windows: &Windows,
        kind: FileKind,
    ) -> Result<(), DigestError> {
        let catalog = self.catalog();
        let context = windows.widened();
        let mut shares = Vec::new();
        let mut counted = BTreeMap::new();

        for (partition, sources) in &catalog.partitions {
            let spans = sources.blocks.values().map(|source| source.spans.within(windows).total()).sum();
            if spans > 0 {
                let state = self.ledgers.at_least(*partition, sources.sequence).await?;
                let blocks =
                    sources.compare(self.tenant, &state).blocks_of(|source| source.may_start_in(&context));
                shares.push(Share { state, sources: Arc::clone(sources), blocks, spans });
                counted.insert(*partition, Arc::clone(sources));
            }
        }

        // A list of provisional spans may be damaged, or name a span that has a lasting duplicate.
        for kind in (kind == FileKind::Provisional).then_some(kind).into_iter().chain([FileKind::Fine]) {
            match self.count_shares(&shares, day, windows, kind).boxed().await {
                Ok((recount, spans)) => {
                    let lagging_spans = catalog.spans_in(&windows.difference(&catalog.stale())).total();
                    let one_in = if kind == FileKind::Provisional { PROVISIONAL_COST_ONE_IN } else { 1 };
                    self.progress.recounts().spend(lagging_spans / one_in);
                    self.activity.recounted_spans += spans;
                    return self.commit_counted(Change::Recount(recount), &counted, windows).await;
                }
                Err(error) => self.tolerate(error).await?,
            }
        }
        self.progress.recounts().failed_windows.add(windows);
        Ok(())
    }

    /// Also returns the number of spans that it has counted.
    async fn count_shares(
        &self,
        shares: &[Share],
        day: u32,
        windows: &Windows,
        kind: FileKind,
    ) -> Result<(Recount, u64), DigestError> {
        let snapshot = self.catalog();
        let input_bytes = shares.iter().flat_map(|share| &share.blocks).map(|block| block.bytes).sum();
        let _memory = self.reserve(input_bytes).await;

        let is_whole = kind != FileKind::Provisional;
        let (listed, unlisted) = match self.provisional_spans(windows).await {
            Ok(listed) => (
                listed,
                windows.difference(&snapshot.provisional_tokens().windows().difference(&snapshot.stale())),
            ),
            Err(error @ DigestError::Store { .. }) => return Err(error),
            Err(error) if !is_whole => return Err(error),
            // The attempt to recount only these spans has reported that.
            Err(_) => (ProvisionalSpans::default(), windows.clone()),
        };
        let expected =
            if is_whole { shares.iter().map(|share| share.spans).sum() } else { listed.spans.len() as u64 };
        let mut listed = listed.by_partition();

        let mut counter = RollupCounter::new(&snapshot.attributes, self.memory_bytes());
        let mut orphans = Windows::default();
        let mut parents = Windows::default();
        let mut affected = Vec::new();
        let mut rows = 0;

        for share in shares {
            let partition = share.state.partition();
            let mut provisional = match listed.remove(&partition) {
                Some(listed) if is_whole => Provisional::Former(listed),
                Some(listed) => Provisional::Listed(listed),
                None if is_whole => Provisional::None,
                None => continue,
            };

            let blocks: Vec<_> = share.state.blocks(self.tenant, None).collect();
            let (folder, digests) = self.digests_of(&share.state).await?;
            let distant = Distant { blocks: &blocks, folder: &folder, catalog: &digests };

            for times in share.slices(windows, self.spans_max()) {
                let spans = share.parts(&times, distant, provisional);
                let report;
                (counter, report) =
                    counter.add_partition(&self.dependencies.reader, partition, spans).boxed().await?;

                rows += report.spans;
                orphans.add(&Windows::from(&report.orphans));
                parents.add(&Windows::from(&report.parents).difference(windows));
                affected.extend(report.affected.into_iter().map(|(window, key)| (partition, window, key)));
                provisional = report.provisional;
            }
        }
        check_total(rows, expected)?;

        let counted = counter.finish().boxed().await?;
        affected.retain(|(_, window, _)| !is_whole || !windows.contains(*window));
        let mut related = self.marks_for(&affected).await?;

        let (counts, tokens) = if is_whole {
            let lags = Vec::from_iter(
                windows.iter().filter_map(|window| Some((window, snapshot.lagging.get(&window)?))),
            );
            if lags.iter().any(|(_, lag)| lag.reaches_parents) {
                related.whole.add(&parents);
            }

            // Where the list of late spans is gone, any span nearby and any later orphan may depend on them.
            for (window, _) in
                lags.into_iter().filter(|(window, lag)| lag.is_provisional && unlisted.contains(*window))
            {
                let time = window.range();
                let orphans = children_of(time.start, time.end).intersection(&snapshot.orphans);
                related.whole.add(&Windows::covering(&time).widened().union(&orphans).difference(windows));
            }
            (counted.lasting, snapshot.tokens.clone())
        } else {
            (counted.provisional, snapshot.provisional_tokens())
        };
        let file = self.write_day(&counts, &snapshot.attributes, day, kind, &tokens.within(windows)).await?;
        Ok((Recount { snapshot, file, orphans, related }, rows))
    }

    async fn provisional_spans(&self, windows: &Windows) -> Result<ProvisionalSpans, DigestError> {
        let files =
            self.stored.catalog.provisional_files().filter(|file| file.tokens.windows().intersects(windows));
        let inputs = files.map(|file| self.input(file)).collect();
        ProvisionalSpans::read(inputs, windows.ranges().collect()).boxed().await
    }

    /// The recounts that give these spans their new roles.
    async fn marks_for(&self, affected: &[(Partition, Window, SpanKey)]) -> Result<Marks, DigestError> {
        let windows = affected.iter().map(|(_, window, _)| *window).collect();
        let listed = self.provisional_spans(&windows).await?.by_partition();

        let lasting = affected.iter().filter(|(partition, _, key)| {
            !listed.get(partition).is_some_and(|listed| listed.contains_key(key))
        });
        Ok(Marks { whole: lasting.map(|(_, window, _)| *window).collect(), provisional: windows })
    }
}

impl Share {
    /// The starts to count, divided so that each part has about `spans_max` spans at most.
    fn slices(&self, windows: &Windows, spans_max: u64) -> Vec<Times> {
        let times =
            windows.ranges().collect::<Times>().intersection(&Times::from(0..self.sources.watermark.0));
        let Some((first, last)) = times.ranges().first().zip(times.ranges().last()) else {
            return Vec::new();
        };

        let count = self.spans.div_ceil(spans_max);
        let length = (last.end - first.start).div_ceil(count);
        let starts = (0..count).map(|number| first.start + number * length);
        starts.map(|start| times.intersection(&Times::from(start..start + length))).collect()
    }

    fn parts<'a>(&self, times: &Times, distant: Distant<'a>, provisional: Provisional) -> PartitionSpans<'a> {
        let parts = self.blocks.iter().map(|block| Part {
            block: Arc::clone(block),
            counted: times.clone(),
            is_new: false,
        });
        let context = times
            .ranges()
            .iter()
            .map(|time| time.start.saturating_sub(CONTEXT)..time.end.saturating_add(CONTEXT));
        PartitionSpans {
            parts: parts.collect(),
            context: context.collect(),
            distant: Some(distant),
            watermark: self.sources.watermark,
            provisional,
        }
    }
}

/// A wrong total would stay for as long as the spans, so it is checked before it is stored.
pub(super) fn check_total(found: u64, expected: u64) -> Result<(), DigestError> {
    if found != expected {
        return Err(DigestError::build(format!("counted {found} spans, but their blocks have {expected}")));
    }
    Ok(())
}
