//! The order of the events of a trace, and leaving out what the later ones say.

use std::collections::BTreeSet;

use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{Span, TracesData};

/// Orders the events of a trace by time. Those of a span that was stored twice have the same keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventKey {
    time: u64,
    span_start: u64,
    /// The id of its span.
    pub span_id: [u8; 8],
    span_kind: i32,
    position: u32,
}

impl EventKey {
    /// The key of each event of a span.
    pub fn of(span: &Span) -> impl Iterator<Item = Self> {
        span.events.iter().zip(0..).map(|(event, position)| Self {
            time: event.time_unix_nano,
            span_start: span.start_time_unix_nano,
            span_id: span.span_id.as_slice().try_into().unwrap_or_default(),
            span_kind: span.kind,
            position,
        })
    }
}

/// The first events of an answer so far.
#[derive(Debug, Default)]
pub(super) struct FirstEvents(BTreeSet<EventKey>);

impl FirstEvents {
    /// Leaves only their keys of events that cannot be among the first `events_max` of the trace. These are still
    /// sent, because only the receiver can count them without duplicates.
    pub(super) fn strip_later(&mut self, traces: &mut TracesData, events_max: usize) {
        let scopes = traces.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
        let spans: Vec<&mut Span> = scopes.flat_map(|scope| &mut scope.spans).collect();
        for key in spans.iter().flat_map(|span| EventKey::of(span)) {
            if self.0.len() < events_max || self.0.last().is_some_and(|last| key < *last) {
                self.0.insert(key);
            }
            if self.0.len() > events_max {
                self.0.pop_last();
            }
        }
        for span in spans {
            let later: Vec<bool> = EventKey::of(span).map(|key| Some(&key) > self.0.last()).collect();
            for (event, _) in span.events.iter_mut().zip(later).filter(|(_, later)| *later) {
                *event = Event { time_unix_nano: event.time_unix_nano, ..Event::default() };
            }
            (span.trace_id, span.status) = (Vec::new(), None);
        }
    }
}
