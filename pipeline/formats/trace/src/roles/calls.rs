//! Counts each call once, and finds the span that answered it.

use super::facts::Facts;
use super::role::{Call, Role};
use crate::span_tree::{CLOCK_RESOLUTION, CONSUMER, SERVER};

/// Finds the calls of one trace after another.
pub(super) struct Calls<'a> {
    spans: &'a [Facts],
    /// For each span that is part of a call, the span that stands for that call.
    standing: Vec<Option<u32>>,
}

impl<'a> Calls<'a> {
    pub(super) fn new(spans: &'a [Facts]) -> Self {
        let standing = spans.iter().zip(0..).map(|(span, row)| span.call.and(Some(row))).collect();
        Self { spans, standing }
    }

    pub(super) fn assign(&mut self, trace: &[u32], roles: &mut [Role]) {
        for row in trace.iter().map(|row| *row as usize) {
            let span = &self.spans[row];
            let Some(parent) = span.parent.filter(|_| !span.is_hidden) else { continue };
            let standing = self.standing[parent as usize];
            let caller = standing.unwrap_or(parent) as usize;
            let outer = &self.spans[caller];

            let sends = outer.call.is_some_and(|call| call != Call::Receive);
            if span.instance != outer.instance || (sends && matches!(span.kind, SERVER | CONSUMER)) {
                roles[caller].callee.get_or_insert(row as u32);
            } else if sends && span.call.is_none() {
                self.standing[row] = standing;
            } else if is_same_call(outer, span) {
                // The one that says more stands for both: a database's client, not the HTTP request below it.
                if detail(span) >= detail(outer) {
                    roles[caller].call = None;
                } else {
                    roles[row].call = None;
                    self.standing[row] = standing;
                }
            }
        }
    }
}

/// Whether two libraries have each made a span for one call. A callback may make another call after its parent's end.
fn is_same_call(outer: &Facts, inner: &Facts) -> bool {
    let Some((outer_call, inner_call)) = outer.call.zip(inner.call) else { return false };
    let are_alike = outer_call == inner_call || outer_call == Call::Remote || inner_call == Call::Remote;
    are_alike && inner.start < outer.end && inner.end.saturating_sub(outer.end) <= CLOCK_RESOLUTION
}

fn detail(call: &Facts) -> (bool, bool) {
    (call.call != Some(Call::Remote), call.has_peer)
}
