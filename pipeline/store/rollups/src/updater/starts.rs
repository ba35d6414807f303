//! Reads when the spans of a block start. The statistics of a row group often spare reading its columns.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, BlockReader};
use vivace_ledger::BlockMeta;
use vivace_model::UnixNanos;
use vivace_model::scan::Projection;
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_spans::numbers;
use vivace_traceql_evaluation::joins::PARENT_REACH;

use crate::sources::Source;
use crate::windows::{Window, WindowSums, Windows};

/// The spans of a block, for a watermark that moves from `step.start` to `step.end`.
#[derive(Debug)]
pub(super) struct Starts {
    step: Range<UnixNanos>,
    /// Whether the spans before the step are counted already, and so left out.
    is_continued: bool,
    /// The number of spans before the new watermark.
    spans: BTreeMap<Window, u32>,
    /// The latest end of the spans before the old watermark, by the window of their start.
    late_ends: BTreeMap<Window, UnixNanos>,
    pending: Option<UnixNanos>,
}

impl Starts {
    pub(super) async fn read(
        reader: &BlockReader,
        block: &BlockMeta,
        step: Range<UnixNanos>,
        is_continued: bool,
    ) -> Result<Self, BlockError> {
        let scan = reader.open(&block.path(), block.bytes).await?;
        let projection = Projection { fixed: [START_TIME, DURATION_NANOS].into(), ..Projection::default() };
        let mut starts =
            Self { step, is_continued, spans: BTreeMap::new(), late_ends: BTreeMap::new(), pending: None };

        for group in 0..scan.row_groups() {
            match scan.start_bounds(group).zip(scan.longest(group)) {
                Some(((first, last), longest)) if starts.are_alike(first, last) => {
                    starts.add(first, last.after(longest), scan.rows(group) as u32);
                }
                _ => {
                    let batch = scan.columns(group, &projection, None).await?;
                    starts = vivace_compute::run(move || starts.with_rows(&batch)).await?;
                }
            }
        }
        Ok(starts)
    }

    /// Whether all starts from `first` to `last` have the same effect.
    fn are_alike(&self, first: UnixNanos, last: UnixNanos) -> bool {
        let is_cut =
            [self.step.start, self.step.end].iter().any(|watermark| first < *watermark && *watermark <= last);
        let is_left_out = first >= self.step.end || (self.is_continued && last < self.step.start);
        is_left_out || (!is_cut && Window::of(first) == Window::of(last))
    }

    fn with_rows(mut self, batch: &RecordBatch) -> Result<Self, BlockError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;

        for (start, duration) in starts.iter().zip(durations) {
            let start = start.cast_unsigned();
            self.add(UnixNanos(start), UnixNanos(start.saturating_add_signed(*duration)), 1);
        }
        Ok(self)
    }

    fn add(&mut self, start: UnixNanos, end: UnixNanos, spans: u32) {
        if start >= self.step.end {
            self.pending = Some(self.pending.map_or(start, |pending| pending.min(start)));
            return;
        }

        if start < self.step.start {
            if self.is_continued {
                return;
            }
            let latest = self.late_ends.entry(Window::of(start)).or_insert(start);
            *latest = end.max(*latest);
        }
        *self.spans.entry(Window::of(start)).or_default() += spans;
    }

    pub(super) fn source(&self, block: &BlockMeta) -> Source {
        let spans: WindowSums = self.spans.iter().map(|(window, spans)| (*window, *spans)).collect();
        Source::read(block, spans, self.pending)
    }

    /// The windows of late spans that may be missing parents, and those of the orphans that they may have caused.
    pub(super) fn adoptions(&self, orphans: &Windows) -> Windows {
        let mut windows = Vec::new();
        for (window, end) in &self.late_ends {
            let children = children_of(window.range().start, *end).intersection(orphans);
            if !children.is_empty() {
                windows.extend([children, Windows::covering(&window.range())]);
            }
        }
        windows.into_iter().collect()
    }
}

/// The windows in which the children of spans may start that ran during this time.
pub(super) fn children_of(start: UnixNanos, end: UnixNanos) -> Windows {
    Windows::between(start, end.after(PARENT_REACH)).widened()
}
