//! Merges summaries of the fragments of a trace.

use std::cmp::Reverse;

use vivace_proto::internal::{FoundRoot, ServiceStats, TraceSummary};

/// Adds the summary of another fragment. Services stay ordered by name.
pub fn merge_summary(known: &mut TraceSummary, more: TraceSummary) {
    if *known == TraceSummary::default() {
        *known = more;
        return;
    }
    if more == TraceSummary::default() {
        return;
    }
    let (own, other) = (known.timed_range(), more.timed_range());
    known.start = known.start.min(more.start);
    known.end = known.end.max(more.end);
    known.set_timed_range((own.0.min(other.0), own.1.max(other.1)));
    known.root = match (known.root.take(), more.root) {
        (Some(known), Some(more)) => Some(if precedes(&more, &known) { more } else { known }),
        (known, more) => known.or(more),
    };
    known.services = merge_services(std::mem::take(&mut known.services), more.services);
}

/// Whether this root wins: the earliest one does, then the one with the least span id. Of the copies of a span
/// that was sent again, the failed one wins, then the longest.
fn precedes(this: &FoundRoot, other: &FoundRoot) -> bool {
    let key = |root: &FoundRoot| {
        (
            root.start,
            root.span_id.clone(),
            Reverse((root.failed, root.duration)),
            root.name.clone(),
            root.service.clone(),
        )
    };
    key(this) < key(other)
}

fn merge_services(mut known: Vec<ServiceStats>, more: Vec<ServiceStats>) -> Vec<ServiceStats> {
    known.extend(more);
    known.sort_by(|a, b| a.service.cmp(&b.service));
    known.dedup_by(|later, first| {
        let same = later.service == first.service;
        if same {
            first.spans = first.spans.saturating_add(later.spans);
            first.errors = first.errors.saturating_add(later.errors);
        }
        same
    });
    known
}
