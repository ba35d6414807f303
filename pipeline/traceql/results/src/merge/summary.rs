//! Merges summaries of the fragments of a trace, and chooses the span that names it in lists.

use std::cmp::Reverse;

use vivace_model::conventions::is_http;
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
    known.server = match (known.server.take(), more.server) {
        (Some(known), Some(more)) if known.duration == more.duration => {
            Some(if precedes(&more, &known) { more } else { known })
        }
        (known, more) => known.into_iter().chain(more).max_by_key(|server| server.duration),
    };
    known.services = merge_services(std::mem::take(&mut known.services), more.services);
}

/// The span that names a trace in place of its root, if one does. A platform may keep the root to itself. A middleware
/// may end its span, and hand the request over to a page.
#[must_use]
pub fn stand_in_for_root(summary: &TraceSummary) -> Option<&FoundRoot> {
    let server = summary.server.as_ref()?;
    let Some(root) = &summary.root else { return Some(server) };

    let is_same_request = server.parent_id == root.span_id
        && server.service == root.service
        && is_http(&root.name)
        && is_http(&server.name);
    (is_same_request && end_of(server)? > end_of(root)?).then_some(server)
}

fn end_of(span: &FoundRoot) -> Option<u64> {
    Some(span.start.saturating_add(span.duration?))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn span(id: u8, name: &str, start: u64, duration: u64) -> FoundRoot {
        let (span_id, parent_id) = (vec![id], vec![id - 1]);
        FoundRoot {
            name: name.into(),
            start,
            duration: Some(duration),
            span_id,
            parent_id,
            ..FoundRoot::default()
        }
    }

    #[test]
    fn a_server_stands_in_for_a_root_that_is_missing_or_has_handed_over_to_it() {
        let page = span(2, "GET /cart", 2, 40);
        let stands_in = |root, server: &FoundRoot| {
            let summary = TraceSummary { root, server: Some(server.clone()), ..TraceSummary::default() };
            stand_in_for_root(&summary).is_some()
        };

        assert!(stands_in(None, &page));
        assert!(stands_in(Some(span(1, "GET", 0, 2)), &page));
        assert!(!stands_in(Some(span(1, "GET", 0, 50)), &page));
        assert!(!stands_in(Some(span(1, "start workflow", 0, 2)), &page));
        assert!(!stands_in(Some(span(1, "GET", 0, 2)), &FoundRoot { service: "other".into(), ..page }));
    }
}
