//! Deduplication across blocks: finds the spans of a compaction's inputs that other blocks have, too, as after a
//! repeated import.
//! Owns: which rows are compared, and how. Does not own: which blocks, and that they stay (the caller).
//! Guarantee: a span counts as stored elsewhere only if a row with all the same content was read there.
//!
//! A copy lies within the time of its original's block, which few new spans do. These *suspects* are looked up by start
//! and ids, and only the rows that are found are decoded.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, BlockReader, BlockScan};
use vivace_model::UnixNanos;
use vivace_model::scan::Projection;
use vivace_model::schema::{DURATION_NANOS, SPAN_ID, START_TIME, TRACE_ID};
use vivace_spans::{content_hashes, numbers};

use crate::CompactionInput;
use crate::column_gatherer::gather_rows;
use crate::input_rows::{InputRow, InputRows, ids_of};
use crate::output_schema::OutputSchema;
use crate::retry::retry;

/// Approximate number of rows that are decoded to messages at once. A message takes a few kilobytes.
const COMPARED_ROWS_MAX: usize = 4096;
/// They are fewer if their messages would take more than this.
const COMPARED_BYTES_MAX: usize = 8 << 20;
/// With more suspects, a compaction takes no further input. Each takes up to 64 bytes.
const SUSPECTS_MAX: usize = 500_000;
/// If more row groups of a block have the times of suspects, its Bloom filters are asked first.
const UNFILTERED_GROUPS_MAX: usize = 4;

/// The spans of some inputs that may be copies.
#[derive(Debug, Default)]
pub struct Suspects {
    /// Ascending.
    spans: Vec<SpanKey>,
}

/// The suspects that other blocks have.
#[derive(Debug, Default)]
pub struct StoredElsewhere {
    /// Their traces and the hashes of their content, ascending.
    traces: Vec<[u8; 16]>,
    contents: Vec<u128>,
}

/// What a copy has in common with its original, and few other spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SpanKey {
    start: UnixNanos,
    trace: [u8; 16],
    span: [u8; 8],
}

impl Suspects {
    /// Adds the spans of an input that lie within one of these times, whose ends are inclusive.
    ///
    /// # Errors
    /// As [`BlockReader::trace`].
    pub async fn add(&mut self, input: &BlockScan, times: &[Range<UnixNanos>]) -> Result<(), BlockError> {
        for group in 0..input.row_groups() {
            let may_start_in = |time: &Range<UnixNanos>| {
                input.start_bounds(group).is_none_or(|(first, last)| first <= time.end && time.start <= last)
            };
            let times: Vec<_> = times.iter().filter(|time| may_start_in(time)).cloned().collect();
            if times.is_empty() {
                continue;
            }

            let batch = read_keys(input, group).await?;
            let within_times = move || {
                let durations = numbers::<Int64Type>(&batch, DURATION_NANOS)?;
                let is_suspect = |(key, nanos): &(SpanKey, &i64)| {
                    let end = UnixNanos(key.start.0.saturating_add_signed(**nanos));
                    times.iter().any(|time| time.start <= key.start && end <= time.end)
                };
                let suspects = keys_of(&batch)?.zip(durations).filter(is_suspect);
                Ok::<_, BlockError>(suspects.map(|(key, _)| key).collect::<Vec<_>>())
            };
            self.spans.extend(vivace_compute::run(within_times).await?);
        }

        let mut spans = std::mem::take(&mut self.spans);
        let sort = move || {
            spans.sort();
            spans
        };
        self.spans = vivace_compute::run(sort).await;
        Ok(())
    }

    /// Whether no further input should be added.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.spans.len() >= SUSPECTS_MAX
    }

    /// The memory that they take, with what is found of them.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        2 * self.spans.len() * size_of::<SpanKey>()
    }

    /// Whether any starts in this time, whose end is inclusive.
    #[must_use]
    pub fn start_in(&self, time: &Range<UnixNanos>) -> bool {
        !self.starting_in(time).is_empty()
    }

    /// Those that a block has.
    ///
    /// # Errors
    /// As [`BlockReader::trace`].
    pub async fn find_in(
        self: &Arc<Self>,
        reader: &BlockReader,
        block: &CompactionInput,
    ) -> Result<StoredElsewhere, BlockError> {
        let scan = retry(|| reader.open(&block.path, block.file_bytes)).await?;

        let mut found = Vec::new();
        for group in self.groups_to_read(reader, block, &scan).await? {
            let batch = read_keys(&scan, group).await?;
            let suspects = Arc::clone(self);
            let select = move || {
                let rows =
                    keys_of(&batch)?.zip(0..).filter(|(key, _)| suspects.spans.binary_search(key).is_ok());
                Ok::<_, BlockError>(rows.map(|(_, row)| (0, row)).collect::<Vec<InputRow>>())
            };

            let rows = vivace_compute::run(select).await?;
            if !rows.is_empty() {
                found.push(StoredElsewhere::of_rows(&scan, group, rows).await?);
            }
        }
        Ok(StoredElsewhere::of_all(found).await)
    }

    /// The row groups of a block that may have suspects.
    async fn groups_to_read(
        &self,
        reader: &BlockReader,
        block: &CompactionInput,
        scan: &BlockScan,
    ) -> Result<Vec<usize>, BlockError> {
        let starts_of = |group: usize| {
            let (first, last) = scan.start_bounds(group).unwrap_or((UnixNanos(0), UnixNanos(u64::MAX)));
            first..last
        };
        let mut groups: Vec<_> =
            (0..scan.row_groups()).filter(|group| self.start_in(&starts_of(*group))).collect();

        if groups.len() > UNFILTERED_GROUPS_MAX {
            let all_starts = groups.iter().map(|group| starts_of(*group));
            let all_starts = all_starts.reduce(|all, more| all.start.min(more.start)..all.end.max(more.end));
            let suspects = self.starting_in(&all_starts.unwrap_or_default());
            let mut traces: Vec<_> = suspects.iter().map(|key| key.trace).collect();
            traces.sort_unstable();
            traces.dedup();

            let probed = retry(|| reader.probe(&block.path, block.file_bytes, &traces)).await?;
            groups.retain(|group| probed.row_groups.contains(group));
        }
        Ok(groups)
    }

    fn starting_in(&self, time: &Range<UnixNanos>) -> &[SpanKey] {
        let later = &self.spans[self.spans.partition_point(|key| key.start < time.start)..];
        &later[..later.partition_point(|key| key.start <= time.end)]
    }
}

impl StoredElsewhere {
    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.contents.is_empty()
    }

    /// Joins those of several blocks or row groups.
    pub async fn of_all(parts: Vec<Self>) -> Self {
        let join = move || {
            let mut all = Self::default();
            for part in parts {
                all.traces.extend(part.traces);
                all.contents.extend(part.contents);
            }

            all.traces.sort_unstable();
            all.traces.dedup();
            all.contents.sort_unstable();
            all.contents.dedup();
            all
        };
        vivace_compute::run(join).await
    }

    pub(crate) fn has_trace(&self, trace: &[u8; 16]) -> bool {
        self.traces.binary_search(trace).is_ok()
    }

    pub(crate) fn has_content(&self, hash: u128) -> bool {
        self.contents.binary_search(&hash).is_ok()
    }

    /// These rows of a row group, not yet in order.
    async fn of_rows(scan: &BlockScan, group: usize, rows: Vec<InputRow>) -> Result<Self, BlockError> {
        let columns = retry(|| scan.promoted()).await?;
        let loaded = retry(|| scan.load(group)).await?;
        let all_rows = scan.rows(group);

        let hash = move || {
            let target = OutputSchema::choose(&[columns], 1, usize::MAX);
            let input = [Arc::new(InputRows::stored(loaded, all_rows, &target)?)];

            let traces = rows.iter().map(|(_, row)| input[0].traces()[*row as usize]).collect();
            let mut contents = Vec::with_capacity(rows.len());
            for rows in rows.chunks(compared_rows(&input)) {
                contents.extend(content_hashes(&gather_rows(&input, rows, &target)?)?);
            }
            Ok(Self { traces, contents })
        };
        vivace_compute::run(hash).await
    }
}

/// How many rows of these inputs are decoded to messages at once.
pub(super) fn compared_rows(inputs: &[Arc<InputRows>]) -> usize {
    let widest = inputs.iter().map(|input| input.row_bytes().message).max().unwrap_or(0);
    (COMPARED_BYTES_MAX / widest.max(1)).clamp(1, COMPARED_ROWS_MAX)
}

async fn read_keys(scan: &BlockScan, group: usize) -> Result<RecordBatch, BlockError> {
    let columns =
        Projection { fixed: [TRACE_ID, SPAN_ID, START_TIME, DURATION_NANOS].into(), ..Projection::default() };
    retry(|| scan.columns(group, &columns, None)).await
}

fn keys_of(batch: &RecordBatch) -> Result<impl Iterator<Item = SpanKey>, BlockError> {
    let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?.iter();
    let ids = ids_of(batch, TRACE_ID)?.iter().zip(ids_of(batch, SPAN_ID)?);
    let key = |(start, (trace, span)): (&i64, (&[u8; 16], &[u8; 8]))| SpanKey {
        start: UnixNanos(start.cast_unsigned()),
        trace: *trace,
        span: *span,
    };
    Ok(starts.zip(ids).map(key))
}
