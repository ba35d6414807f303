//! Brings the sources of an updater's partitions up to the ledger, in one change of the catalog:
//! `reconcile replaced blocks -> take new ones -> move the watermark -> read start times -> count`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use vivace_digest::DigestError;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::time_units::SECOND;
use vivace_model::{BlockId, Partition, UnixNanos};
use vivace_traceql_evaluation::joins::CLOSE_SLACK;

use super::recount::check_total;
use super::starts::{Starts, children_of};
use super::{FILE_BYTES_PER_SPAN, Update};
use crate::blocks::{Distant, Divider, MissingParents, Part, PartitionSpans, Provisional, Report};
use crate::catalog::{Advance, Change, Marks};
use crate::counter::{Counted, RollupCounter};
use crate::partial_roles::PartialRoles;
use crate::sources::{Comparison, Replacement, Source, Sources};
use crate::table::FileKind;
use crate::times::Times;
use crate::windows::{WindowSums, Windows};

/// How far the watermark stays behind a block's newest span, because the next block has the rest of those traces.
/// With its rounding, that is the end of the minute for the blocks of a busy tenant, whose last export is seconds old.
const WATERMARK_DELAY: Duration = Duration::from_secs(20);
/// Watermarks are multiples of the shortest period of tables.
const WATERMARK_STEP: u64 = 15 * SECOND;
/// An add writes files for this many days, and leaves older ones to recounts.
const DAYS_MAX: usize = 8;
/// Unread sources of a partition whose start times one update reads, so that a rebuild begins to recount soon.
const READS_MAX: usize = 8;
/// New blocks of a partition that one add opens.
const BLOCKS_MAX: usize = 64;

/// What an add counts in one partition.
#[derive(Debug, Default)]
struct Addition {
    /// From the old watermark to the new one.
    step: Range<UnixNanos>,
    /// With those that are only context, in order.
    blocks: Vec<Arc<BlockMeta>>,
    new: BTreeSet<BlockId>,
    spans: WindowSums,
    /// The windows of its late spans that may be missing parents, and those of their children.
    adoptions: Windows,
}

impl Update<'_> {
    pub(super) async fn advance(&mut self) -> Result<(), DigestError> {
        let catalog = self.catalog();
        let attributes = if catalog.is_empty() { &self.dependencies.attributes } else { &catalog.attributes };
        let mut advance =
            Advance { attributes: attributes.clone(), token: self.new_token(), ..Advance::default() };
        let mut additions = Vec::new();
        let mut counted = BTreeMap::new();

        for &partition in self.owned {
            let before = catalog.sources_of(partition);
            let state = self.ledgers.at_least(partition, before.sequence).await?;
            let comparison = before.compare(self.tenant, &state);

            let mut sources = self.reconcile(&before, &comparison, &mut advance).await?;
            let mut addition = Addition::default();
            if !self.policy.only_deletes {
                addition = self.take_new(&mut sources, &comparison.new, &state, &mut advance).boxed().await?;
                self.read_unread(&mut sources, &state, &mut advance).await?;
            }
            if sources == *before {
                continue;
            }

            let after =
                Arc::new(Sources { sequence: state.sequence(), generation: state.generation(), ..sources });
            if addition.spans.total() > 0 {
                advance.added.add(&addition.spans.windows());
                additions.push(addition);
                counted.insert(partition, Arc::clone(&after));
            }
            advance.partitions.push((partition, before, after));
        }

        if !advance.partitions.is_empty() {
            if let Err(error) = self.add(&additions, &mut advance).boxed().await {
                for file in std::mem::take(&mut advance.files) {
                    self.folder.delete(file.id).await?;
                }
                self.tolerate(error).await?;
            }
            let added = advance.added.clone();
            self.commit_counted(Change::Advance(advance), &counted, &added).await?;
        }

        let partitions = self.stored.catalog.partitions.iter();
        self.progress.ends = partitions.map(|(partition, sources)| (*partition, sources.end)).collect();
        Ok(())
    }

    fn new_token(&self) -> u32 {
        u32::from_le_bytes(self.dependencies.random.bytes()).max(1)
    }

    /// Returns the sources with the blocks that have replaced some of them.
    async fn reconcile(
        &mut self,
        before: &Sources,
        comparison: &Comparison<'_>,
        advance: &mut Advance,
    ) -> Result<Sources, DigestError> {
        let kept = comparison.kept.iter().map(|(source, block)| (block.id, Source::clone(source))).collect();
        let mut sources = Sources { blocks: kept, ..*before };

        for (replacement, group) in &comparison.replaced {
            if let (Replacement::Same, [block]) = (replacement, &group.blocks[..]) {
                let pending = group.sources.iter().filter_map(|source| source.pending).min();
                sources.insert(block, Source::read(block, group.spans(), pending));
                continue;
            }

            // If spans were only removed, a window with as many spans has the same ones.
            let mut spans_left = WindowSums::default();
            for block in &group.blocks {
                let mut source = Source::unread(block);
                if *replacement != Replacement::Unknown
                    && let Some(starts) = self.starts(block, UnixNanos(0)..before.watermark, false).await?
                {
                    source = starts.source(block);
                }
                if !source.is_read {
                    advance.lagging.whole.add(&self.orphans_after(block));
                }
                spans_left.add(&source.spans);
                sources.insert(block, source);
            }
            advance.invalidated.add(&group.spans().differences(&spans_left));
        }
        Ok(sources)
    }

    /// The counted orphans whose parents may be in an unread source. Later recounts find those without reading it all.
    fn orphans_after(&self, block: &BlockMeta) -> Windows {
        children_of(block.start_min, block.end_max).intersection(&self.stored.catalog.orphans)
    }

    /// Makes new blocks sources, and moves the watermark. Returns the spans that are before it only now.
    async fn take_new(
        &mut self,
        sources: &mut Sources,
        new: &[Vec<Arc<BlockMeta>>],
        state: &PartitionState,
        advance: &mut Advance,
    ) -> Result<Addition, DigestError> {
        let (to_rebuild, to_add, left) = divide(new, sources, self.spans_max() / self.owned.len() as u64);
        self.progress.has_more |= left > 0;
        advance.lagging.whole.add(&to_rebuild.iter().map(|block| self.orphans_after(block)).collect());
        for block in to_rebuild.iter().chain(&to_add) {
            sources.insert(block, Source::unread(block));
        }

        let blocks = sources.compare(self.tenant, state).blocks_of(|_| true);
        let now = self.now();
        let is_idle =
            left == 0 && blocks.iter().all(|block| now.since(block.created) >= self.policy.quiet_after);
        let step = sources.watermark..next_watermark(sources, &blocks, is_idle, now);
        sources.watermark = step.end;

        let new = to_add.iter().map(|block| block.id).collect();
        let mut addition = Addition { step: step.clone(), new, ..Addition::default() };
        let context = addition.context();
        let soon = now.after(self.policy.quiet_after).after(WATERMARK_DELAY);

        for block in blocks {
            let Some(source) = sources.blocks.get_mut(&block) else { continue };
            let is_new = addition.new.contains(&block.id);

            if is_new || source.pending.is_some_and(|first| first < step.end) {
                let Some(starts) = self.starts(&block, step.clone(), !is_new).await? else {
                    advance.invalidated.add(&source.spans.windows());
                    *source = Source::unread(&block);
                    continue;
                };
                let earlier = std::mem::replace(source, starts.source(&block));
                addition.spans.add(&source.spans);
                source.spans.add(&earlier.spans);
                addition.adoptions.add(&starts.adoptions(&self.stored.catalog.orphans));
            }

            self.progress.is_waiting |= source.pending.is_some_and(|first| first < soon);
            if is_new || (block.overlaps(&context) && source.may_start_in(&Windows::covering(&context))) {
                addition.blocks.push(block);
            }
        }
        Ok(addition)
    }

    /// Reads the start times of the newest unread sources, so that their windows can be recounted.
    async fn read_unread(
        &mut self,
        sources: &mut Sources,
        state: &PartitionState,
        advance: &mut Advance,
    ) -> Result<(), DigestError> {
        let mut unread = sources.compare(self.tenant, state).blocks_of(|source| !source.is_read);
        unread.retain(|block| !self.progress.failed_blocks.contains(&block.id));
        unread.sort_by_key(|block| Reverse(block.end_max));
        self.progress.has_more |= unread.len() > READS_MAX;

        for block in unread.iter().take(READS_MAX) {
            let Some(starts) = self.starts(block, sources.watermark..sources.watermark, false).await? else {
                continue;
            };
            let source = starts.source(block);
            let windows = source.spans.windows();

            advance.invalidated.add(&windows);
            advance.lagging.whole.add(&windows.widened());
            self.progress.is_waiting |= source.pending.is_some();
            sources.insert(block, source);
        }
        Ok(())
    }

    /// None if the block is damaged, lost or too new.
    async fn starts(
        &mut self,
        block: &BlockMeta,
        step: Range<UnixNanos>,
        is_continued: bool,
    ) -> Result<Option<Starts>, DigestError> {
        match Starts::read(&self.dependencies.reader, block, step, is_continued).boxed().await {
            Ok(starts) => Ok(Some(starts)),
            Err(error) => {
                self.tolerate(error.into()).await?;
                self.progress.failed_blocks.insert(block.id);
                Ok(None)
            }
        }
    }

    /// Counts the additions of all partitions into files for each day. What it leaves out becomes stale.
    async fn add(&mut self, additions: &[Addition], advance: &mut Advance) -> Result<(), DigestError> {
        // Until the late spans are known to be provisional, any span may depend on them.
        let earlier_marks = advance.lagging.whole.clone();
        let mut by_late_spans: Windows =
            additions.iter().map(|addition| addition.adoptions.clone()).collect();
        advance.lagging.whole.add(&by_late_spans);

        let mut days = advance.added.days();
        days.retain(|day| *day >= self.stored.catalog.first_day);
        days.truncate(DAYS_MAX);
        let windows: Windows = days.iter().copied().map(Windows::of_day).collect();
        let spans: u64 = additions.iter().map(|addition| addition.spans.within(&windows).total()).sum();
        if spans == 0 || !self.policy.room.take(spans * FILE_BYTES_PER_SPAN) {
            return Ok(());
        }

        let input_bytes =
            additions.iter().flat_map(|addition| &addition.blocks).map(|block| block.bytes).sum();
        let _memory = self.reserve(input_bytes).await;
        let mut counter = RollupCounter::new(&advance.attributes, self.memory_bytes());
        let mut provisional = match self.policy.provisional_spans_min {
            Some(spans_min) if spans >= spans_min => Provisional::Chosen(Divider::new(spans)),
            _ => Provisional::None,
        };
        let mut marks = Marks { whole: earlier_marks, ..Marks::default() };
        let mut rows = 0;

        for addition in additions {
            let Some(partition) = addition.blocks.first().map(|block| block.partition) else { continue };
            let spans = addition.parts(&windows, provisional);
            let mut report;
            (counter, report) =
                counter.add_partition(&self.dependencies.reader, partition, spans).boxed().await?;
            provisional = std::mem::take(&mut report.provisional);
            rows += report.spans;

            let orphans = Windows::from(&report.orphans);
            let lasting_orphans = Windows::from(&report.lasting_orphans);
            by_late_spans.add(&Windows::from(&report.joined));
            marks.provisional.add(&Windows::from(&report.unsettled));
            advance.orphans.add(&orphans);

            // A parent that arrives later is a late span, and marks the windows of these orphans then.
            match self.missing_parents(partition, report).boxed().await? {
                MissingParents::Absent => {}
                MissingParents::AbsentFromSample => counter.add_partial_roles(&PartialRoles {
                    skipped_parents: orphans.ranges().collect(),
                    ..PartialRoles::default()
                }),
                // It may have been counted in a neighbouring window, without this child.
                MissingParents::Elsewhere => {
                    marks.whole.add(&lasting_orphans.widened());
                    marks.provisional.add(&orphans.widened());
                }
            }
        }
        check_total(rows, spans)?;

        let counted = counter.finish().boxed().await?;
        self.write_days(&counted, &days, advance).boxed().await?;

        // The recount of a provisional late span finds out whether lasting spans depend on it.
        let are_provisional = matches!(provisional, Provisional::Chosen(divider) if !divider.has_overflowed);
        if are_provisional { &mut marks.provisional } else { &mut marks.whole }.add(&by_late_spans);
        advance.lagging = marks;

        self.activity.added_spans += spans;
        self.progress.recounts().earn(spans);
        Ok(())
    }

    /// Where a window has lasting and provisional spans, their files share the token of the add.
    async fn write_days(
        &self,
        counted: &Counted,
        days: &[u32],
        advance: &mut Advance,
    ) -> Result<(), DigestError> {
        let both = counted.lasting.windows().intersection(&counted.provisional.windows());
        let share = self.new_token();
        let layers = [
            (&counted.lasting, FileKind::Fine, advance.token.wrapping_sub(share)),
            (&counted.provisional, FileKind::Provisional, share),
        ];

        for (counts, kind, share) in layers {
            let mut tokens = WindowSums::filled(&counts.windows().difference(&both), advance.token);
            tokens.add(&WindowSums::filled(&both, share));
            for day in tokens.windows().days().into_iter().filter(|day| days.contains(day)) {
                advance.files.push(self.write_day(counts, &advance.attributes, day, kind, &tokens).await?);
            }
        }
        Ok(())
    }

    async fn missing_parents(
        &mut self,
        partition: Partition,
        report: Report,
    ) -> Result<MissingParents, DigestError> {
        if !report.has_orphaned_traces() {
            return Ok(MissingParents::Absent);
        }

        let state = self.ledgers.at_least(partition, 0).await?;
        let blocks: Vec<_> = state.blocks(self.tenant, None).collect();
        let (folder, catalog) = self.digests_of(&state).await?;
        let distant = Distant { blocks: &blocks, folder: &folder, catalog: &catalog };

        match report.look_up_orphans(&self.dependencies.reader, distant).await {
            // A damaged block of another time must not cost this add.
            Err(error) => self.tolerate(error).await.map(|()| MissingParents::Elsewhere),
            found => found,
        }
    }
}

impl Addition {
    /// Where the other spans of its traces are looked for.
    fn context(&self) -> Range<UnixNanos> {
        self.step.start.before(CLOSE_SLACK)..self.step.end.after(CLOSE_SLACK)
    }

    fn parts(&self, windows: &Windows, provisional: Provisional) -> PartitionSpans<'static> {
        let times: Times = windows.ranges().collect();
        let parts = self.blocks.iter().map(|block| {
            let is_new = self.new.contains(&block.id);
            let first = if is_new { 0 } else { self.step.start.0 };
            Part {
                block: Arc::clone(block),
                counted: Times::from(first..self.step.end.0).intersection(&times),
                is_new,
            }
        });

        // A long span may have children far beyond the watermark.
        let context = Times::from(self.context().start.0..u64::MAX);
        PartitionSpans {
            parts: parts.collect(),
            context,
            distant: None,
            watermark: self.step.start,
            provisional,
        }
    }
}

/// Divides the groups of new blocks into those to rebuild, those to add now, and the number of those left.
///
/// Adds go from old to new. So a history that exceeds one add is left to recounts instead: all blocks if none is
/// counted yet, and otherwise the merged ones.
fn divide(
    new: &[Vec<Arc<BlockMeta>>],
    sources: &Sources,
    spans_max: u64,
) -> (Vec<Arc<BlockMeta>>, Vec<Arc<BlockMeta>>, usize) {
    let merged =
        new.iter().rposition(|group| group.iter().any(|block| block.level > 0)).map_or(0, |last| last + 1);
    let history = if sources.blocks.is_empty() { new.len() } else { merged };
    let fitting = |groups: &[Vec<Arc<BlockMeta>>]| {
        let totals = groups.iter().scan(0, |total, group| {
            *total += group.iter().map(|block| block.rows).sum::<u64>();
            Some(*total)
        });
        totals.take(BLOCKS_MAX).take_while(|total| *total <= spans_max).count()
    };

    let (to_rebuild, rest) = new.split_at(if fitting(new) < history { history } else { 0 });
    let (to_add, left) = rest.split_at(fitting(rest).max(1).min(rest.len()));
    (to_rebuild.concat(), to_add.concat(), left.len())
}

/// The watermark follows the spans and not the clock, so a back-fill in order is counted like live traffic.
fn next_watermark(sources: &Sources, blocks: &[Arc<BlockMeta>], is_idle: bool, now: UnixNanos) -> UnixNanos {
    let mut watermark = sources.watermark;

    for block in blocks {
        let Some(source) = sources.blocks.get(block) else { continue };
        let is_due = !source.is_read || source.pending.is_some_and(|first| first < now);

        let target = if is_idle && is_due {
            block.end_max.0.saturating_add(WATERMARK_STEP)
        } else if !source.is_read {
            block.end_max.min(block.created).before(WATERMARK_DELAY).0
        } else {
            continue;
        };
        watermark = watermark.max(UnixNanos(target.min(now.0) / WATERMARK_STEP * WATERMARK_STEP));
    }
    watermark
}
