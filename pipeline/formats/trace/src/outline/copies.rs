//! Makes one row of a span that was sent more than once: again, in parts, or before and after it ended.
//! Different spans that share an id stay apart.

use std::cmp::Reverse;

use vivace_model::span_time::is_timed;

use super::rows::{Labels, Row};
use crate::OutlineFlags;

/// A span is compared with this many others of its id, so that a broken id generator costs linear time.
const COMPARED_MAX: usize = 8;

/// Merges copies into the longest. Returns sorted pairs of the source that stays and one that was merged into it.
/// `is_named` says whether the service with a number has a name.
pub(super) fn merge(spans: &mut Vec<Row>, is_named: impl Fn(u32) -> bool) -> Vec<(u32, u32)> {
    let mut by_id: Vec<(u64, usize)> = spans.iter().map(|span| span.id).zip(0..).collect();
    by_id.sort_unstable();
    let (mut copies, mut is_merged) = (Vec::new(), vec![false; spans.len()]);
    for same in by_id.chunk_by_mut(|a, b| a.0 == b.0).filter(|same| same.len() > 1) {
        same.sort_by_key(|(_, at)| Reverse(length(&spans[*at])));
        let mut kept: Vec<usize> = Vec::new();
        for &(_, at) in &*same {
            let copy = spans[at];
            let has_service = is_named(copy.data.service);
            match kept.iter().rev().take(COMPARED_MAX).find(|it| is_copy(&spans[**it], &copy, has_service)) {
                Some(&original) => {
                    absorb(&mut spans[original], &copy);
                    copies.push((spans[original].data.source, copy.data.source));
                    is_merged[copy.data.source as usize] = true;
                }
                None => kept.push(at),
            }
        }
    }
    spans.retain(|span| !is_merged[span.data.source as usize]);
    copies.sort_unstable();
    copies
}

fn length(span: &Row) -> Option<u64> {
    is_timed(span.start, span.duration()).then(|| span.duration())
}

fn is_copy(span: &Row, copy: &Row, has_service: bool) -> bool {
    let is_part = length(copy).unwrap_or(0) == 0;
    let overlaps = span.data.name == copy.data.name && span.start < copy.end && copy.start < span.end;
    (span.data.service == copy.data.service || !has_service)
        && (span.kind == copy.kind || span.kind == 0 || copy.kind == 0)
        && span.data.has(OutlineFlags::HIDDEN) == copy.data.has(OutlineFlags::HIDDEN)
        && (is_part || overlaps || span.start == copy.start)
}

/// Adds what only the copy has.
fn absorb(span: &mut Row, copy: &Row) {
    if *span == (Row { data: Labels { source: span.data.source, ..copy.data }, ..*copy }) {
        return;
    }
    let Labels { label, reason, queue, flags, .. } = &mut span.data;
    *flags |= copy.data.flags | OutlineFlags::MERGED;
    for (own, other) in [(label, copy.data.label), (reason, copy.data.reason), (queue, copy.data.queue)] {
        if *own == 0 {
            *own = other;
        }
    }
    span.kind = span.kind.max(copy.kind);
    if span.parent_id == 0 {
        span.parent_id = copy.parent_id;
    }
}
