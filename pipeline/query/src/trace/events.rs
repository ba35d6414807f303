//! The first events of a trace, and how many it has.

use std::collections::BTreeMap;

use prost::Message;
use vivace_otlp::decoded;
use vivace_proto::otlp::common::KeyValueList;
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::otlp::trace::span::Event;
use vivace_spans::{EventKey, Excerpt};

use super::excerpts::{AnswerMemory, Fragment, Fragments};
use super::{Trace, TraceRequest};
use crate::answer::Reply;
use crate::{Caller, Engine, QueryError};

/// The events of the spans that the caller may see.
#[derive(Debug)]
pub struct TraceEvents {
    /// In time order.
    pub first: Vec<(EventKey, Event)>,
    /// The number of all events.
    pub total: usize,
}

impl Engine {
    /// The first `events_max` events of a trace.
    pub fn events<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        events_max: u32,
    ) -> Reply<'a, Trace<TraceEvents>> {
        let collect = move |fragments: Fragments, memory: &mut AnswerMemory| {
            let mut events = Collected { events_max: events_max as usize, ..Collected::default() };
            fragments.for_each(|fragment| match fragment {
                Fragment::Spans(spans) => events.add(spans, memory),
                Fragment::Hidden(_) => Ok(()),
                Fragment::Outline(_) => Err(QueryError::unexpected_answer()),
            })?;
            events.keys.sort_unstable();
            events.keys.dedup();
            Ok(TraceEvents { first: events.first.into_iter().collect(), total: events.keys.len() })
        };
        self.excerpt(caller, request, Excerpt::Events { events_max }, collect)
    }
}

#[derive(Default)]
struct Collected {
    events_max: usize,
    first: BTreeMap<EventKey, Event>,
    /// Memory of the first events, and the most that they ever had.
    first_bytes: usize,
    reserved_bytes: usize,
    /// Of all events, with duplicates.
    keys: Vec<EventKey>,
}

impl Collected {
    fn add(&mut self, spans: TracesData, memory: &mut AnswerMemory) -> Result<(), QueryError> {
        let before = self.keys.len();
        let scopes = spans.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        for span in scopes.flat_map(|scope| scope.spans) {
            let from = self.keys.len();
            self.keys.extend(EventKey::of(&span));
            for (position, event) in span.events.into_iter().enumerate() {
                self.offer(self.keys[from + position], event);
            }
        }
        let more = self.first_bytes.saturating_sub(self.reserved_bytes);
        self.reserved_bytes += more;
        memory.reserve((self.keys.len() - before) * size_of::<EventKey>() + more)
    }

    fn offer(&mut self, key: EventKey, event: Event) {
        let is_full = self.first.len() >= self.events_max;
        if is_full && self.first.last_key_value().is_none_or(|(last, _)| key >= *last) {
            return;
        }
        self.first_bytes += memory_of(&event);
        let dropped = match self.first.insert(key, event) {
            None if is_full => self.first.pop_last().map(|(_, last)| last),
            duplicate => duplicate,
        };
        self.first_bytes -= dropped.map_or(0, |event| memory_of(&event));
    }
}

/// The memory of an event in a map, whose nodes are half empty.
fn memory_of(event: &Event) -> usize {
    let attributes = KeyValueList { values: event.attributes.clone() };
    2 * size_of::<(EventKey, Event)>()
        + decoded::of_string(event.name.len())
        + decoded::of_map(&attributes.encode_to_vec())
}
