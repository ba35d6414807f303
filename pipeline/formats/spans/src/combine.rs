//! Combines the fragments of a trace, from several blocks and from recent data, into one message.
//! Owns: dropping duplicates, and the limit on spans.
//! Does not own: where the fragments come from, what makes spans equal (`equality`).
//! Guarantee: a span is dropped only if an equal one with equal resource and scope is kept, or if the limit is reached.

use hashbrown::HashTable;
use vivace_proto::otlp::trace::{Span, TracesData};

use crate::span_groups::{ScopeIndex, SpanGroups, SpanIndex};

/// Combines trace fragments, in any order, into one message.
#[derive(Debug)]
pub struct TraceCombiner {
    spans_max: usize,
    spans: usize,
    truncated: bool,
    groups: SpanGroups,
    kept: HashTable<KeptSpan>,
}

#[derive(Debug)]
struct KeptSpan {
    hash: u64,
    at: SpanIndex,
}

/// The combined trace.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Combined {
    /// The trace without duplicate resources, scopes or spans. Spans are ordered by start.
    pub traces_data: TracesData,
    /// Number of spans.
    pub spans: usize,
    /// Whether spans are missing because there were more than the limit.
    pub truncated: bool,
}

impl TraceCombiner {
    /// A combiner that keeps the first `spans_max` spans.
    #[must_use]
    pub fn new(spans_max: usize) -> Self {
        Self { spans_max, spans: 0, truncated: false, groups: SpanGroups::default(), kept: HashTable::new() }
    }

    /// Adds a fragment.
    pub fn push(&mut self, fragment: TracesData) {
        for resource_spans in fragment.resource_spans {
            let resource = resource_spans.resource.unwrap_or_default();
            let resource = self.groups.resource(resource, resource_spans.schema_url);
            for scope_spans in resource_spans.scope_spans {
                let scope = scope_spans.scope.unwrap_or_default();
                let group = self.groups.scope(resource, scope, scope_spans.schema_url);
                for span in scope_spans.spans {
                    self.push_span(group, span);
                }
            }
        }
    }

    fn push_span(&mut self, group: ScopeIndex, span: Span) {
        let Self { groups, kept, .. } = self;
        let hash = groups.equality.hash_one((group, groups.equality.hash_span(&span)));
        let same = |kept: &KeptSpan| {
            kept.at.group == group && groups.equality.same_span(groups.span(kept.at), &span)
        };
        if kept.find(hash, same).is_some() {
            return;
        }
        if self.spans >= self.spans_max {
            self.truncated = true;
            return;
        }
        let at = groups.push(group, span);
        kept.insert_unique(hash, KeptSpan { hash, at }, |kept| kept.hash);
        self.spans += 1;
    }

    /// The combined trace.
    #[must_use]
    pub fn finish(self) -> Combined {
        let traces_data = self.groups.into_sorted_traces_data();
        Combined { traces_data, spans: self.spans, truncated: self.truncated }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vivace_testkit::{attribute, of_resource};

    fn span(id: u8, start: u64) -> Span {
        Span {
            trace_id: vec![7; 16],
            span_id: vec![id; 8],
            start_time_unix_nano: start,
            attributes: vec![attribute("a", f64::NAN), attribute("b", 2.0)],
            ..Span::default()
        }
    }

    fn fragment(service: f64, spans: Vec<Span>) -> TracesData {
        TracesData { resource_spans: vec![of_resource(vec![attribute("service", service)], spans)] }
    }

    fn combine(fragments: &[TracesData], spans_max: usize) -> Combined {
        let mut combiner = TraceCombiner::new(spans_max);
        for fragment in fragments {
            combiner.push(fragment.clone());
        }
        combiner.finish()
    }

    fn starts(combined: &Combined) -> Vec<Vec<u64>> {
        let groups = combined.traces_data.resource_spans.iter();
        groups
            .map(|group| {
                group
                    .scope_spans
                    .iter()
                    .flat_map(|scope| &scope.spans)
                    .map(|s| s.start_time_unix_nano)
                    .collect()
            })
            .collect()
    }

    #[test]
    fn equal_spans_are_kept_once_whatever_the_order_of_their_attributes() {
        let mut turned = span(1, 10);
        turned.attributes.reverse();
        let combined =
            combine(&[fragment(1.0, vec![span(1, 10), span(2, 5)]), fragment(1.0, vec![turned])], usize::MAX);
        assert_eq!(combined.spans, 2);
        assert_eq!(starts(&combined), [[5, 10]]);
        assert!(!combined.truncated);
    }

    #[test]
    fn spans_that_differ_in_anything_are_kept() {
        let changes: [fn(&mut Span); 8] = [
            |span| span.kind = 3,
            |span| span.name = "other".into(),
            |span| span.end_time_unix_nano = 1,
            |span| span.attributes[1] = attribute("b", 3.0),
            |span| span.dropped_links_count = 1,
            |span| span.parent_span_id = vec![9; 8],
            |span| span.events.push(Default::default()),
            |span| span.links.push(Default::default()),
        ];
        for change in changes {
            let mut changed = span(1, 10);
            change(&mut changed);
            let combined = combine(&[fragment(1.0, vec![span(1, 10), changed.clone()])], usize::MAX);
            assert_eq!(combined.spans, 2, "{changed:?}");
        }
        let elsewhere =
            combine(&[fragment(1.0, vec![span(1, 10)]), fragment(2.0, vec![span(1, 10)])], usize::MAX);
        assert_eq!(elsewhere.spans, 2);
    }

    #[test]
    fn the_trace_does_not_depend_on_the_order_of_fragments() {
        let fragments = [
            fragment(1.0, vec![span(1, 10)]),
            fragment(2.0, vec![span(2, 3)]),
            fragment(1.0, vec![span(3, 4)]),
        ];
        let mut turned = fragments.clone();
        turned.reverse();
        assert_eq!(starts(&combine(&fragments, 9)), [vec![3], vec![4, 10]]);
        assert_eq!(starts(&combine(&turned, 9)), [vec![3], vec![4, 10]]);
    }

    #[test]
    fn truncated_traces_are_marked() {
        let full = combine(&[fragment(1.0, vec![span(1, 1), span(2, 2), span(1, 1)])], 2);
        assert_eq!((full.spans, full.truncated), (2, false));
        let more =
            combine(&[fragment(1.0, vec![span(1, 1), span(2, 2)]), fragment(2.0, vec![span(3, 3)])], 2);
        assert_eq!((more.spans, more.truncated), (2, true));
        assert_eq!(starts(&more), [[1, 2]]);
    }
}
