//! Divides traces into the row groups of a block, which are slices of time.
//! Owns: which traces share a row group. Does not own: rows and columns, splitting a trace that is too large for one.
//!
//! There are three kinds of traces, and each kind is cut into slices by the starts of its traces:
//! - Complete traces. Their slices hardly overlap in time, and compactions copy them.
//! - Incomplete traces, which may go on in a neighbouring block. Compactions rewrite their slices.
//! - Long traces. They would widen any other slice.

use std::ops::AddAssign;

use crate::BlockConfig;

/// Maximum decoded bytes of a row group, unless a single row has more. Arrow's list offsets end at 2 GiB.
pub const ROW_GROUP_BYTES_MAX: usize = 128 << 20;
/// A slice that takes this much is not small, however few rows it has.
const SMALL_BYTES_MAX: usize = ROW_GROUP_BYTES_MAX / 16;
/// Minimum duration of a long trace, however short slices are.
const LONG_NANOS_MIN: u64 = 30_000_000_000;

/// How much of a row group some rows take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Number of rows.
    pub rows: usize,
    /// Decoded bytes of the rows. An open block counts only their lists.
    pub bytes: usize,
}

/// The spans of one trace in a block.
#[derive(Clone, Copy, Debug)]
pub struct SlicedTrace {
    /// The start of the first span, in Unix nanoseconds.
    pub start: u64,
    /// The end of the last span.
    pub end: u64,
    /// Its rows and their bytes.
    pub size: Size,
    /// A neighbouring block may have more spans.
    pub is_incomplete: bool,
}

/// Cuts slices.
#[derive(Clone, Copy, Debug)]
pub struct Slicer {
    /// Slices have between three quarters and one and a half times as many rows, if there are enough.
    rows: usize,
    rows_max: usize,
    bytes_max: usize,
}

impl AddAssign for Size {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

impl Slicer {
    /// Cuts by the limits in `config`.
    pub fn new(config: &BlockConfig) -> Self {
        let rows_max = config.row_group_rows_max;
        Self { rows: config.slice_rows.min(rows_max), rows_max, bytes_max: ROW_GROUP_BYTES_MAX }
    }

    /// Cuts row groups of fewer bytes than [`ROW_GROUP_BYTES_MAX`].
    #[must_use]
    pub fn within(self, bytes_max: usize) -> Self {
        Self { bytes_max: bytes_max.min(ROW_GROUP_BYTES_MAX), ..self }
    }

    /// Maximum decoded bytes of a row group, unless a single row has more.
    pub const fn bytes_max(self) -> usize {
        self.bytes_max
    }

    /// Upper bound of the traces in a slice.
    pub fn traces_max(self) -> usize {
        (self.rows + self.rows.div_ceil(2)).min(self.rows_max)
    }

    /// Whether a row group of this size should be joined with others: each has its own dictionaries and metadata.
    pub const fn is_small(self, size: Size) -> bool {
        size.rows * 2 < self.rows && size.bytes < SMALL_BYTES_MAX && size.bytes < self.bytes_max / 2
    }

    /// Whether a row group has room for more rows. An empty one takes any.
    #[inline]
    pub const fn has_room(self, size: Size, more: Size) -> bool {
        size.rows == 0
            || (size.rows + more.rows <= self.rows_max
                && size.bytes.saturating_add(more.bytes) <= self.bytes_max)
    }

    /// The numbers of the traces of each slice, ascending. A trace that is too large for a row group is alone.
    pub fn slices(self, traces: &[SlicedTrace]) -> Vec<Vec<usize>> {
        let mut by_start: Vec<usize> = (0..traces.len()).collect();
        by_start.sort_by_key(|trace| traces[*trace].start);
        let rows = size(traces, &by_start).rows;
        if rows < self.rows {
            return self.cut(traces, &by_start);
        }
        let long_nanos = self.slice_nanos(traces, &by_start, rows).max(LONG_NANOS_MIN);
        let is_long = |trace: &usize| traces[*trace].end.saturating_sub(traces[*trace].start) > long_nanos;
        let (long, short): (Vec<_>, Vec<_>) = by_start.into_iter().partition(is_long);
        let (incomplete, complete): (Vec<_>, Vec<_>) =
            short.iter().partition(|trace| traces[**trace].is_incomplete);
        let kinds = if self.is_small(size(traces, &complete)) {
            vec![short, long]
        } else {
            vec![complete, incomplete, long]
        };
        kinds.iter().flat_map(|kind| self.cut(traces, kind)).collect()
    }

    /// About how much time a slice covers. The first and the last tenth do not count: some clocks are wrong.
    fn slice_nanos(self, traces: &[SlicedTrace], by_start: &[usize], rows: usize) -> u64 {
        let tenth = by_start.len() / 10;
        let [first, last] = [tenth, by_start.len() - 1 - tenth].map(|at| traces[by_start[at]].start);
        ((last - first) as f64 / 0.8 * self.rows as f64 / rows as f64) as u64
    }

    /// Cuts traces into slices of about equal rows.
    fn cut(self, traces: &[SlicedTrace], by_start: &[usize]) -> Vec<Vec<usize>> {
        let rows = size(traces, by_start).rows;
        let rows_each = rows.div_ceil(((rows + self.rows / 2) / self.rows).max(1));
        let (mut slices, mut last) = (Vec::<Vec<usize>>::new(), Size::default());
        for &trace in by_start {
            let own = traces[trace].size;
            match slices.last_mut() {
                Some(slice) if last.rows < rows_each && self.has_room(last, own) => slice.push(trace),
                _ => {
                    slices.push(vec![trace]);
                    last = Size::default();
                }
            }
            last += own;
        }
        slices.iter_mut().for_each(|slice| slice.sort_unstable());
        slices
    }
}

fn size(traces: &[SlicedTrace], numbers: &[usize]) -> Size {
    let mut size = Size::default();
    numbers.iter().for_each(|trace| size += traces[*trace].size);
    size
}

#[cfg(test)]
mod tests {
    use vivace_model::time_units::SECOND;

    use super::*;

    const SLICER: Slicer = Slicer { rows: 4, rows_max: 10, bytes_max: ROW_GROUP_BYTES_MAX };

    /// Traces of two rows and one second, which start at these seconds.
    fn traces(starts: &[u64]) -> Vec<SlicedTrace> {
        let trace = |start: &u64| SlicedTrace {
            start: start * SECOND,
            end: (start + 1) * SECOND,
            size: Size { rows: 2, bytes: 0 },
            is_incomplete: false,
        };
        starts.iter().map(trace).collect()
    }

    #[test]
    fn a_slice_has_the_traces_of_one_time_in_their_own_order() {
        assert_eq!(SLICER.slices(&traces(&[6, 1, 4, 5, 0, 3])), [[1, 4], [2, 5], [0, 3]]);
        assert!(SLICER.slices(&[]).is_empty());
    }

    #[test]
    fn open_and_long_traces_have_slices_of_their_own() {
        let mut traces = traces(&[0, 1, 2, 3, 4, 5, 6]);
        (traces[0].is_incomplete, traces[6].is_incomplete) = (true, true);
        traces[2].end += 40 * SECOND;
        assert_eq!(SLICER.slices(&traces), [&[1, 3][..], &[4, 5], &[0, 6], &[2]]);
    }

    #[test]
    fn a_trace_is_not_long_among_slices_that_take_longer() {
        let mut traces = traces(&[0, 100, 200, 300]);
        traces[1].end += 40 * SECOND;
        assert_eq!(SLICER.slices(&traces), [[0, 1], [2, 3]]);
    }

    #[test]
    fn few_rows_stay_together() {
        let mut traces = traces(&[0, 1, 2]);
        (traces[0].is_incomplete, traces[1].end) = (true, u64::MAX);
        assert_eq!(Slicer { rows: 7, ..SLICER }.slices(&traces), [[0, 1, 2]]);
    }

    #[test]
    fn a_trace_beyond_the_limits_of_a_row_group_is_alone() {
        for size in [Size { rows: 11, bytes: 0 }, Size { rows: 1, bytes: ROW_GROUP_BYTES_MAX + 1 }] {
            let mut traces = traces(&[0, 1, 2]);
            traces[1].size = size;
            assert_eq!(SLICER.slices(&traces), [[0], [1], [2]]);
        }
    }
}
