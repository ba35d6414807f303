//! Counts the calls of consecutive hours.
//! Guarantee: a trace that is in several row groups is assembled as a search assembles it, so each span counts once.

use std::collections::BTreeSet;
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use vivace_block::merge_ranges;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::START_TIME;
use vivace_model::time_units::HOUR;
use vivace_model::{BlockId, UnixNanos};
use vivace_spans::{ASSEMBLE_COLUMNS, assemble, numbers};
use vivace_traceql::rollup::Rollup;

use super::day::HourWithPages;
use super::error::CountError;
use super::fragments::{FoundRowGroup, Fragments, TenantBlocks};
use super::hour::{FAR_SLACK, Hour, LogPosition, SLACK};
use super::table::{Counts, columns};
use crate::rollups::page;

/// About the memory of a row that is assembled.
const ROW_BYTES: usize = 512;

/// Counts these hours, by their numbers since 1970. It fails if that takes more than about `bytes_max` of memory.
pub(super) async fn count(
    blocks: &TenantBlocks<'_>,
    hours: Range<u64>,
    bytes_max: usize,
    now: UnixNanos,
) -> Result<Vec<HourWithPages>, CountError> {
    // Half of the memory is for trace ids, a quarter for rows, and a quarter for counts.
    let fragments = Fragments::find(blocks, &hours, bytes_max / 2).await?;
    let mut counter = Counter {
        fragments,
        counts: Counts::new(hours),
        assembled_from: BTreeSet::new(),
        bytes_max: bytes_max / 4,
    };

    for group in 0..counter.fragments.groups.len() {
        if counter.fragments.groups[group].overlaps_hours {
            counter = counter.add_unsplit_traces(group).await?;
        }
    }

    let (chunks, mut counter) =
        vivace_compute::run(move || (counter.chunks_of_split_traces(), counter)).await;
    for ids in chunks? {
        counter = counter.add_split_traces(ids).await?;
    }

    let counted_until = blocks.live.iter().map(|block| LogPosition::end_of(block)).max().unwrap_or_default();
    vivace_compute::run(move || counter.finish(counted_until, now)).await
}

/// The state of [`count`]. Its async methods take it by value, because it moves to a compute thread and back.
struct Counter {
    fragments: Fragments,
    counts: Counts,
    /// Pairs of an hour and a block with a fragment of one of the hour's assembled traces.
    assembled_from: BTreeSet<(u64, BlockId)>,
    /// The limit of the memory for rows. The counts have the same limit.
    bytes_max: usize,
}

/// What the row groups have of one split trace.
#[derive(Clone, Copy, Default)]
struct SplitTrace {
    /// Whether one of its row groups may have spans that started in the hours.
    overlaps_hours: bool,
    /// About the memory that assembling it takes.
    bytes: usize,
}

impl Counter {
    /// Counts the traces that lie in this row group alone. They need not be assembled.
    async fn add_unsplit_traces(mut self, group: usize) -> Result<Self, CountError> {
        let FoundRowGroup { scan, number, .. } = &self.fragments.groups[group];
        let batch = scan.columns(*number, &columns(), None).await?;

        vivace_compute::run(move || {
            let runs = &self.fragments.groups[group].runs;
            let mut unsplit_traces = Vec::new();
            for (trace, id) in (0..).zip(runs.ids()) {
                if !self.fragments.is_split(id) {
                    unsplit_traces.push(trace);
                }
            }

            self.counts.add(&batch, runs, &unsplit_traces)?;
            self.check_memory(self.counts.bytes())?;
            Ok(self)
        })
        .await
    }

    /// The split traces that may have spans of the hours, in chunks whose rows fit into memory.
    fn chunks_of_split_traces(&self) -> Result<Vec<Vec<[u8; 16]>>, CountError> {
        let Fragments { groups, split_traces: ids, .. } = &self.fragments;

        let mut traces = vec![SplitTrace::default(); ids.len()];
        for group in groups {
            for fragment in group.fragments_of(ids) {
                let trace = &mut traces[fragment.id_index];
                trace.overlaps_hours |= group.overlaps_hours;
                trace.bytes += fragment.rows.len() * ROW_BYTES;
            }
        }

        let mut chunks = Vec::new();
        let mut bytes_left_in_chunk = 0;
        for (id, trace) in ids.iter().zip(traces) {
            if !trace.overlaps_hours {
                continue;
            }
            self.check_memory(trace.bytes)?;

            if trace.bytes > bytes_left_in_chunk {
                chunks.push(Vec::new());
                bytes_left_in_chunk = self.bytes_max;
            }
            chunks.last_mut().expect("the first trace begins a chunk").push(*id);
            bytes_left_in_chunk -= trace.bytes;
        }
        Ok(chunks)
    }

    /// Reads the fragments of these traces, assembles them, and counts them.
    async fn add_split_traces(mut self, ids: Vec<[u8; 16]>) -> Result<Self, CountError> {
        let mut projection = columns();
        projection.fixed.extend(ASSEMBLE_COLUMNS);

        let mut batches = Vec::new();
        for group in &self.fragments.groups {
            let rows = merge_ranges(group.fragments_of(&ids).map(|fragment| fragment.rows));
            if rows.is_empty() {
                continue;
            }
            let batch = group.scan.columns(group.number, &projection, Some(&rows)).await?;
            let all_rows = 0..batch.num_rows();
            batches.push((batch, all_rows));
        }

        vivace_compute::run(move || {
            let inputs: Vec<_> =
                batches.iter().map(|(batch, rows)| (batch, std::slice::from_ref(rows))).collect();
            let (assembled, runs) = assemble(&inputs)?;
            self.record_sources(&assembled, &runs)?;

            let all_traces: Vec<u32> = (0..runs.len() as u32).collect();
            self.counts.add(&assembled, &runs, &all_traces)?;
            self.check_memory(self.counts.bytes())?;
            Ok(self)
        })
        .await
    }

    /// Makes each block with a fragment of an assembled trace a source of every hour in which a span of it started.
    fn record_sources(&mut self, assembled: &RecordBatch, runs: &TraceRuns) -> Result<(), CountError> {
        let starts = numbers::<TimestampNanosecondType>(assembled, START_TIME)?;

        for group in &self.fragments.groups {
            for fragment in group.fragments_of(runs.ids()) {
                for row in runs.rows_of(fragment.id_index) {
                    let hour = starts[row].cast_unsigned() / HOUR;
                    self.assembled_from.insert((hour, group.block));
                }
            }
        }
        Ok(())
    }

    const fn check_memory(&self, bytes: usize) -> Result<(), CountError> {
        if bytes > self.bytes_max {
            return Err(CountError::TooLarge(self.bytes_max));
        }
        Ok(())
    }

    /// Encodes the pages of each hour, and records what they were counted from.
    fn finish(self, counted_until: LogPosition, now: UnixNanos) -> Result<Vec<HourWithPages>, CountError> {
        let mut hours = Vec::new();
        for (number, counts) in self.counts.by_hour {
            let mut hour = Hour {
                number,
                counted_until,
                has_orphans: counts.has_orphans,
                unanswered_until: UnixNanos(counts.unanswered_until),
                recount_at: counts.open_traces.is_sample.then(|| now.after(FAR_SLACK)),
                ..Hour::default()
            };

            let of_hour = self.assembled_from.iter().filter(|(source_hour, _)| *source_hour == number);
            hour.sources.extend(of_hour.map(|(_, block)| *block));
            hour.sources.extend(self.fragments.blocks_active_during(hour.time_with_slack(SLACK)));

            let open_page = counts.open_traces.encode();
            let rollups = counts.finish();
            let pages = [encode_page(rollups.by_service)?, encode_page(rollups.by_operation)?, open_page];
            hours.push(HourWithPages { hour, pages });
        }
        Ok(hours)
    }
}

/// The page of a layer. It is empty if the hour does not keep that layer.
fn encode_page(rollup: Option<Rollup>) -> Result<Bytes, CountError> {
    match rollup {
        Some(rollup) => Ok(page::encode(&rollup)?.into()),
        None => Ok(Bytes::new()),
    }
}
