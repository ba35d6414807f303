//! Plans a compaction: which row groups are copied, and which traces are rewritten together.
//! Pure. Row groups are numbered in the order of time, and steps follow that order.
//! Guarantee: each fragment is in one step. All fragments of a trace are in the same one, unless it has more than
//! `trace_rows_max` rows.

use std::collections::BTreeMap;

use vivace_block::worst_case_bytes;
use vivace_model::UnixNanos;
use vivace_model::block::BlockStats;
use vivace_spans::slices::{Size, Slicer};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A row group of an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlannedGroup {
    /// Decoded bytes of an average row.
    pub(super) row_bytes: usize,
    /// The statistics of a row group that may be copied. It is copied unless it shares a trace with another.
    pub(super) stats: Option<BlockStats>,
}

/// The rows of a trace in a row group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlannedFragment {
    /// See [`TraceKeys`].
    pub(super) trace: u64,
    pub(super) group: u32,
    pub(super) first_row: u32,
    pub(super) rows: u32,
}

/// A step of a compaction.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Copies a row group.
    Copy { group: usize, stats: BlockStats },
    /// Rewrites a window of traces.
    Rewrite {
        /// The keys of its traces in each row group, ascending.
        fragments: BTreeMap<usize, Vec<u64>>,
        /// Rows that are too few for a row group wait for the next window.
        carry_over: bool,
    },
}

/// Hashes of trace ids, which take half their memory. Traces that happen to have the same key are rewritten
/// together, and stay apart.
#[derive(Clone, Copy, Debug)]
pub(super) struct TraceKeys {
    seed: u64,
}

impl TraceKeys {
    /// Seeds the hash with the time of the compaction, so that senders cannot choose colliding ids.
    pub(super) const fn new(now: UnixNanos) -> Self {
        Self { seed: now.0 }
    }

    pub(super) fn of(self, id: &[u8; 16]) -> u64 {
        xxh3_64_with_seed(id, self.seed)
    }
}

/// The traces of a step.
#[derive(Debug, Default)]
struct Window {
    fragments: BTreeMap<usize, Vec<u64>>,
    size: Size,
    /// The last row group in which one of its traces begins.
    position: usize,
}

/// The steps for all fragments of the row groups.
pub(super) fn steps(
    groups: &[PlannedGroup],
    mut fragments: Vec<PlannedFragment>,
    slicer: Slicer,
    trace_rows_max: usize,
    has_filter: bool,
) -> Vec<Step> {
    fragments.sort_unstable();
    fragments.dedup_by(|next, kept| {
        let same = (next.trace, next.group) == (kept.trace, kept.group);
        kept.rows += if same { next.rows } else { 0 };
        same
    });
    let mut copied: Vec<Option<BlockStats>> = groups.iter().map(|group| group.stats).collect();
    let shared = fragments.chunk_by(|a, b| a.trace == b.trace).filter(|trace| trace.len() > 1);
    shared.flatten().for_each(|fragment| copied[fragment.group as usize] = None);
    fragments.retain(|fragment| copied[fragment.group as usize].is_none());
    fragments.shrink_to_fit();
    let traces = fragments.chunk_by(|a, b| a.trace == b.trace);
    let (mut traces, large): (Vec<_>, Vec<_>) =
        traces.partition(|trace| size(groups, trace).rows <= trace_rows_max);
    // If a row group fills several windows, each then needs only some of its pages.
    traces.sort_by_key(|trace| (trace[0].group, trace[0].first_row));
    let windows = windows(groups, &traces, slicer);
    // A retention filter may leave few rows of each slice, so the last window carries over, too.
    let carrying = if has_filter { windows.len() } else { windows.len().saturating_sub(1) };
    let rewrites =
        windows.into_iter().enumerate().map(|(at, window)| (window.position, window.step(at < carrying)));
    let copies = copied.into_iter().enumerate();
    let copies = copies.filter_map(|(group, stats)| Some((group, Step::Copy { group, stats: stats? })));
    let mut steps: Vec<(usize, Step)> = copies.chain(rewrites).collect();
    steps.sort_by_key(|(position, _)| *position);
    let rest = has_filter.then(Window::default).into_iter();
    let parts = large.into_iter().flat_map(|trace| parts(groups, trace, trace_rows_max));
    steps
        .into_iter()
        .map(|(_, step)| step)
        .chain(rest.chain(parts).map(|window| window.step(false)))
        .collect()
}

/// The row groups with the worst size of their rows of shared traces. A window gathers those from many row groups.
fn with_widest_shared_rows(groups: &[PlannedGroup], traces: &[&[PlannedFragment]]) -> Vec<PlannedGroup> {
    let mut rows = vec![0; groups.len()];
    let mut shared_rows = vec![0; groups.len()];
    for trace in traces {
        for fragment in *trace {
            rows[fragment.group as usize] += fragment.rows as usize;
            shared_rows[fragment.group as usize] += if trace.len() > 1 { fragment.rows as usize } else { 0 };
        }
    }

    let widest = |(group, (rows, shared_rows)): (&PlannedGroup, (usize, usize))| {
        let shared_rows = shared_rows.max(1);
        let row_bytes = worst_case_bytes(shared_rows, rows, group.row_bytes) / shared_rows;
        PlannedGroup { row_bytes, ..*group }
    };
    groups.iter().zip(rows.into_iter().zip(shared_rows)).map(widest).collect()
}

/// Fills windows with traces, which are sorted by their first row group.
fn windows(groups: &[PlannedGroup], traces: &[&[PlannedFragment]], slicer: Slicer) -> Vec<Window> {
    let widest = with_widest_shared_rows(groups, traces);
    let groups_of = |trace: &[PlannedFragment]| if trace.len() > 1 { &widest[..] } else { groups };

    let (mut windows, mut window) = (Vec::new(), Window::default());
    let mut make_room = |window: &mut Window, more: Size| {
        if !slicer.has_room(window.size, more) {
            windows.push(std::mem::take(window));
        }
    };
    for of_group in traces.chunk_by(|a, b| a[0].group == b[0].group) {
        // A row group is read for each window that has some of its traces, so they stay together if they can.
        let mut all = Size::default();
        of_group.iter().for_each(|trace| all += size(groups_of(trace), trace));
        make_room(&mut window, all);
        for trace in of_group {
            make_room(&mut window, size(groups_of(trace), trace));
            window.add(groups_of(trace), trace);
        }
    }
    windows.extend((window.size.rows > 0).then_some(window));
    windows
}

/// Splits a trace that has too many rows. A fragment is not split.
fn parts(groups: &[PlannedGroup], trace: &[PlannedFragment], rows_max: usize) -> Vec<Window> {
    let mut parts: Vec<Window> = Vec::new();
    for fragment in trace {
        let mut part =
            parts.pop_if(|part| part.size.rows + fragment.rows as usize <= rows_max).unwrap_or_default();
        part.add(groups, &[*fragment]);
        parts.push(part);
    }
    parts
}

fn size(groups: &[PlannedGroup], fragments: &[PlannedFragment]) -> Size {
    let mut size = Size::default();
    for fragment in fragments {
        let rows = fragment.rows as usize;
        size += Size { rows, bytes: rows.saturating_mul(groups[fragment.group as usize].row_bytes) };
    }
    size
}

impl Window {
    fn add(&mut self, groups: &[PlannedGroup], trace: &[PlannedFragment]) {
        for fragment in trace {
            self.fragments.entry(fragment.group as usize).or_default().push(fragment.trace);
        }
        self.size += size(groups, trace);
        self.position = trace[0].group as usize;
    }

    fn step(mut self, carry_over: bool) -> Step {
        self.fragments.values_mut().for_each(|keys| keys.sort_unstable());
        Step::Rewrite { fragments: self.fragments, carry_over }
    }
}

#[cfg(test)]
mod tests {
    use vivace_spans::BlockConfig;

    use super::*;

    const STATS: BlockStats =
        BlockStats { rows: 4, traces: 2, start_min: UnixNanos(1), end_max: UnixNanos(2) };

    /// The steps for row groups with these traces, two rows each; windows have eight rows, and traces at most four.
    fn planned(groups: &[&[u64]], has_filter: bool) -> Vec<Step> {
        let of_group = |(traces, group): (&&[u64], u32)| -> Vec<PlannedFragment> {
            traces
                .iter()
                .map(|trace| PlannedFragment { trace: *trace, group, first_row: 0, rows: 2 })
                .collect()
        };
        let fragments = groups.iter().zip(0..).flat_map(of_group).collect();
        let group = |traces: &&[u64]| PlannedGroup {
            row_bytes: 0,
            stats: (traces.len() > 1 && !has_filter).then_some(STATS),
        };
        let slicer = Slicer::new(&BlockConfig { row_group_rows_max: 8, ..BlockConfig::default() });
        steps(&groups.iter().map(group).collect::<Vec<_>>(), fragments, slicer, 4, has_filter)
    }

    fn rewrite(fragments: &[(usize, &[u64])], carry_over: bool) -> Step {
        Step::Rewrite {
            fragments: fragments.iter().map(|(group, keys)| (*group, keys.to_vec())).collect(),
            carry_over,
        }
    }

    #[test]
    fn row_groups_that_share_a_trace_or_are_small_are_rewritten_in_their_turn() {
        let steps = planned(&[&[1, 2], &[3, 4], &[4, 5], &[6, 7], &[8]], false);
        let copy = |group| Step::Copy { group, stats: STATS };
        let shared = rewrite(&[(1, &[3, 4]), (2, &[4, 5])], true);
        assert_eq!(steps, [copy(0), shared, copy(3), rewrite(&[(4, &[8])], false)]);
    }

    #[test]
    fn what_a_filter_leaves_is_held_until_the_end() {
        let steps = planned(&[&[1, 2], &[3, 4]], true);
        assert_eq!(steps, [rewrite(&[(0, &[1, 2]), (1, &[3, 4])], true), rewrite(&[], false)]);
    }

    #[test]
    fn a_trace_with_too_many_rows_comes_last_in_parts() {
        let steps = planned(&[&[1], &[1, 2], &[1]], false);
        let parts = [rewrite(&[(0, &[1]), (1, &[1])], false), rewrite(&[(2, &[1])], false)];
        assert_eq!((&steps[0], &steps[1..]), (&rewrite(&[(1, &[2])], false), &parts[..]));
    }

    #[test]
    fn traces_with_one_key_are_read_once() {
        assert_eq!(
            planned(&[&[1, 1], &[1]], false),
            [rewrite(&[(0, &[1])], false), rewrite(&[(1, &[1])], false)]
        );
    }
}
