//! Counts the spans that started in a time: reads its traces, and assembles those that are in several row groups.
//! Does not own: what is counted of them (`tally`).
//! Guarantee: a trace is assembled as a search assembles it, so each span counts once. An oversized trace is not,
//! and its hours say so.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use vivace_block::merge_ranges;
use vivace_model::scan::{TimeRange, TraceRuns, widened};
use vivace_model::schema::START_TIME;
use vivace_model::time_units::HOUR;
use vivace_model::{BlockId, UnixNanos};
use vivace_spans::numbers;

use super::day::HourWithPages;
use super::error::CountError;
use super::far_traces::FarTraces;
use super::fragments::{FoundRowGroup, Fragments, GroupTraces};
use super::hour::{FAR_SLACK, LogPosition, MARGIN};
use super::tally::Tally;
use super::tenant_blocks::TenantBlocks;
use super::{errors, table};

/// Counts a time of whole periods, and returns its hours. If it begins within an hour, `earlier` has the start of that
/// hour. It fails if that takes more than about `bytes_max` of memory.
pub(super) async fn count(
    blocks: &TenantBlocks<'_>,
    time: TimeRange,
    earlier: Option<HourWithPages>,
    bytes_max: usize,
    now: UnixNanos,
) -> Result<Vec<HourWithPages>, CountError> {
    // A quarter of the memory is for trace ids, and a quarter for rows. The rest is for the pages of indexes at first,
    // and then for the counts.
    let near_fragments = Fragments::find_near(blocks, &time, bytes_max / 4).await?;
    let (chunks, mut fragments) = with_chunks(near_fragments).await;

    let may_sample = now < time.end.after(FAR_SLACK);
    let far_traces = FarTraces::find(&fragments, chunks).await?;
    let follows_all = far_traces.follow(&mut fragments, blocks, may_sample).await?;
    let (chunks, fragments) = with_chunks(fragments).await;

    let oversized_traces = fragments.oversized_traces.clone();
    let tally = vivace_compute::run(move || Tally::new(time, earlier, oversized_traces, bytes_max / 2)).await;
    let mut counter = Counter { fragments, tally, assembled_from: BTreeSet::new() };

    for group in 0..counter.fragments.groups.len() {
        counter = counter.add_unsplit_traces(group).await?;
    }
    for ids in chunks {
        counter = counter.add_split_traces(ids).await?;
    }

    let counted_until = blocks.live.iter().map(|block| LogPosition::end_of(block)).max().unwrap_or_default();
    let mut hours = vivace_compute::run(move || counter.finish(counted_until)).await?;
    if !follows_all {
        for entry in &mut hours {
            entry.hour.plan_recount(now);
        }
    }
    Ok(hours)
}

async fn with_chunks(mut fragments: Fragments) -> (Vec<Vec<[u8; 16]>>, Fragments) {
    vivace_compute::run(move || (fragments.chunks_of_split_traces(), fragments)).await
}

/// The state of [`count`]. Its async methods take it by value, because it moves to a compute thread and back.
struct Counter {
    fragments: Fragments,
    tally: Tally,
    /// Pairs of an hour and a block with a fragment of one of the hour's assembled traces.
    assembled_from: BTreeSet<(u64, BlockId)>,
}

impl Counter {
    /// Counts the traces that lie in this row group alone, and its fragments of oversized ones.
    async fn add_unsplit_traces(mut self, group: usize) -> Result<Self, CountError> {
        let FoundRowGroup { scan, number, traces, .. } = &self.fragments.groups[group];
        let GroupTraces::All(runs) = traces else { return Ok(self) };
        let runs = Arc::clone(runs);
        let scan = scan.clone();
        let number = *number;

        let batch = scan.columns(number, &table::columns(), None).await?;
        let add_spans = move || {
            let is_unsplit = |trace: &usize| !self.fragments.is_split(&runs.ids()[*trace]);
            let traces: Vec<usize> = (0..runs.len()).filter(is_unsplit).collect();
            let failed = self.tally.add(&batch, &runs, &traces)?;

            let rows = merge_ranges(failed.iter().map(|trace| runs.rows_of(*trace)));
            let with_lengths = failed.iter().map(|trace| (&runs.ids()[*trace], runs.rows_of(*trace).len()));
            Ok::<_, CountError>((self, rows, TraceRuns::of_runs(with_lengths)))
        };
        let (mut counter, failed_rows, failed_traces) = vivace_compute::run(add_spans).await?;
        if failed_rows.is_empty() {
            return Ok(counter);
        }

        // Few traces fail, so messages and events are read only for these.
        let batch = scan.columns(number, &errors::COLUMNS, Some(&failed_rows)).await?;
        vivace_compute::run(move || counter.tally.add_errors(&batch, &failed_traces).map(|()| counter)).await
    }

    /// Reads the fragments of these traces, assembles them, and counts them.
    async fn add_split_traces(mut self, ids: Vec<[u8; 16]>) -> Result<Self, CountError> {
        let mut projection = table::columns();
        projection.merge(&errors::COLUMNS);
        let (assembled, runs) = self.fragments.assemble(&ids, projection).await?;

        vivace_compute::run(move || {
            self.record_sources(&assembled, &runs)?;

            let all_traces: Vec<usize> = (0..runs.len()).collect();
            let failed = self.tally.add(&assembled, &runs, &all_traces)?;
            if !failed.is_empty() {
                self.tally.add_errors(&assembled, &runs)?;
            }
            Ok(self)
        })
        .await
    }

    /// Makes each block with a fragment of an assembled trace a source of every hour in which a span of it started.
    fn record_sources(&mut self, assembled: &RecordBatch, runs: &TraceRuns) -> Result<(), CountError> {
        let starts = numbers::<TimestampNanosecondType>(assembled, START_TIME)?;

        for group in &self.fragments.groups {
            for fragment in group.traces.fragments_of(runs.ids()) {
                for row in runs.rows_of(fragment.id_index) {
                    let hour = starts[row].cast_unsigned() / HOUR;
                    self.assembled_from.insert((hour, group.block));
                }
            }
        }
        Ok(())
    }

    /// Encodes the pages of each hour, and records what they were counted from.
    fn finish(self, counted_until: LogPosition) -> Result<Vec<HourWithPages>, CountError> {
        let mut hours = self.tally.finish()?;

        for HourWithPages { hour, .. } in &mut hours {
            hour.counted_until = counted_until;

            let of_hour = self.assembled_from.iter().filter(|(number, _)| *number == hour.number);
            let mut sources: Vec<_> = of_hour.map(|(_, block)| *block).collect();
            sources.extend(self.fragments.blocks_with_starts_during(widened(&hour.time(), MARGIN)));
            hour.sources.extend(sources);
        }
        Ok(hours)
    }
}
