//! Collects translated spans, and writes them as one OTLP request, grouped by resource and scope.
//! Guarantee: each resource is written once, and the spans of a group keep their order.

use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;

use vivace_model::UnixNanos;

use super::fault::{Fault, Outcome};
use super::head::Head;
use super::memory::{Budget, List};
use super::message::{FIELD_BYTES_MAX, Message};
use super::tags::Tags;
use crate::json::{Converted, JsonError, REASONS_MAX, Unreadable};
use crate::schema::{resource, resource_spans, scope, scope_spans, traces_data};
use crate::wire::{begin_message, end_message, put_bytes};

/// Most memory of an entry of [`Distinct`] besides its bytes, in a table that has just doubled.
const ENTRY_BYTES: usize = 128;

/// The resource and the scope of a span, by their numbers. The default is the resource of the batch, and no scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) resource: usize,
    pub(super) scope: usize,
}

/// A span, and its field in [`Request::spans`].
struct Place {
    origin: Origin,
    field: Range<usize>,
}

/// A request that is being written.
pub(super) struct Request<'a> {
    /// All spans in the order of the body, as fields of `ScopeSpans`.
    spans: Message<'a>,
    places: List<'a, Place>,
    resources: Distinct<'a>,
    scopes: Distinct<'a>,
    /// The first unreadable spans, by where their fields start.
    unreadable: Vec<(usize, JsonError)>,
    /// What the reader of JSON has repaired.
    pub(super) converted: Converted,
    /// When the body was received.
    pub(super) arrival: UnixNanos,
}

impl<'a> Request<'a> {
    pub(super) fn new(budget: Budget<'a>, arrival: UnixNanos) -> Self {
        Self {
            spans: List::new(budget),
            places: List::new(budget),
            resources: Distinct::new(budget),
            scopes: Distinct::new(budget),
            unreadable: Vec::new(),
            converted: Converted::default(),
            arrival,
        }
    }

    pub(super) const fn budget(&self) -> Budget<'a> {
        self.spans.budget()
    }

    /// The number of the resource with these attributes.
    pub(super) fn resource(&mut self, tags: &Tags<'_>) -> Outcome<usize> {
        self.resources.number(|out| tags.put(out, resource::ATTRIBUTES))
    }

    /// Sets the resource of spans that have none of their own. It may come after them.
    pub(super) fn set_batch_resource(&mut self, tags: &Tags<'_>) -> Outcome {
        self.resources.default.clear();
        tags.put(&mut self.resources.default, resource::ATTRIBUTES)
    }

    /// The number of a scope.
    pub(super) fn scope(&mut self, name: &[u8], version: &[u8]) -> Outcome<usize> {
        if name.is_empty() && version.is_empty() {
            return Ok(0);
        }
        self.scopes.number(|out| {
            out.put_bytes(scope::NAME, name)?;
            out.put_bytes(scope::VERSION, version)
        })
    }

    /// Adds a span. `fill` writes its attributes, events and links.
    pub(super) fn add(
        &mut self,
        origin: Origin,
        head: &Head<'_>,
        fill: impl FnOnce(&mut Message<'a>) -> Outcome,
    ) -> Outcome {
        let start = self.spans.len();
        self.spans.put_message(scope_spans::SPANS, |out| {
            head.put(out)?;
            fill(out)
        })?;
        self.places.push(Place { origin, field: start..self.spans.len() })
    }

    /// Adds a span that `split` rejects, for the one at this byte of the body. Passes on what ends the translation.
    #[cold]
    pub(super) fn add_unreadable(&mut self, fault: Fault, at: usize) -> Outcome {
        let error = match fault {
            Fault::Memory | Fault::TooLarge { .. } => return Err(fault),
            Fault::At(error) => error,
            Fault::Wrong(reason) => JsonError::new(format!("{reason}, in the span"), at),
        };
        let start = self.spans.len();
        if self.unreadable.len() < REASONS_MAX {
            self.unreadable.push((start, error));
        }
        // No field has the number 0.
        self.spans.put_bytes(scope_spans::SPANS, &[0])?;
        // Behind its neighbour it keeps its index, if all spans have one origin.
        let origin = self.places.last().map(|place| place.origin).unwrap_or_default();
        self.places.push(Place { origin, field: start..self.spans.len() })
    }

    pub(super) fn finish(mut self) -> Outcome<Converted> {
        self.places.sort_unstable_by_key(|place| (place.origin, place.field.start));
        let headers = by_resource(&self.places).map(|places| {
            let scopes = by_scope(places).map(|places| self.scopes.get(places[0].origin.scope));
            let headers = scopes.chain([self.resources.get(places[0].origin.resource)]);
            headers.map(|header| header.len() + 2 * FIELD_BYTES_MAX).sum::<usize>()
        });
        let bytes = self.spans.len() + headers.sum::<usize>();
        self.budget().take(bytes)?;
        let mut out = Vec::with_capacity(bytes);
        for places in by_resource(&self.places) {
            let start = begin_message(&mut out, traces_data::RESOURCE_SPANS);
            put_bytes(&mut out, resource_spans::RESOURCE, self.resources.get(places[0].origin.resource));
            for places in by_scope(places) {
                let start = begin_message(&mut out, resource_spans::SCOPE_SPANS);
                put_bytes(&mut out, scope_spans::SCOPE, self.scopes.get(places[0].origin.scope));
                places.iter().for_each(|place| out.extend_from_slice(&self.spans[place.field.clone()]));
                end_message(&mut out, start);
            }
            end_message(&mut out, start);
        }
        let unreadable = self.unreadable.into_iter().map(|(start, error)| {
            let index = self.places.iter().position(|place| place.field.start == start);
            Unreadable { spans: index.map(|index| index..index + 1), error }
        });
        Ok(Converted { protobuf: out, unreadable: unreadable.collect(), ..self.converted })
    }
}

fn by_resource(places: &[Place]) -> impl Iterator<Item = &[Place]> {
    places.chunk_by(|a, b| a.origin.resource == b.origin.resource)
}

fn by_scope(places: &[Place]) -> impl Iterator<Item = &[Place]> {
    places.chunk_by(|a, b| a.origin.scope == b.origin.scope)
}

/// Numbers distinct messages from 1, in the order in which they come.
struct Distinct<'a> {
    /// The message with the number 0.
    default: Message<'a>,
    messages: List<'a, Rc<[u8]>>,
    numbers: HashMap<Rc<[u8]>, usize>,
    /// The number that was asked for last. Neighbours mostly have the same, which spares hashing.
    last: usize,
    next: Message<'a>,
}

impl<'a> Distinct<'a> {
    fn new(budget: Budget<'a>) -> Self {
        let (default, messages, next) = (List::new(budget), List::new(budget), List::new(budget));
        Self { default, messages, numbers: HashMap::new(), last: 0, next }
    }

    fn get(&self, number: usize) -> &[u8] {
        if number == 0 { &self.default } else { &self.messages[number - 1] }
    }

    /// The number of the message that `fill` writes.
    fn number(&mut self, fill: impl FnOnce(&mut Message<'a>) -> Outcome) -> Outcome<usize> {
        self.next.clear();
        fill(&mut self.next)?;
        if self.last != 0 && *self.get(self.last) == *self.next {
            return Ok(self.last);
        }
        if let Some(number) = self.numbers.get(&*self.next) {
            self.last = *number;
            return Ok(self.last);
        }
        self.next.budget().take(ENTRY_BYTES + self.next.len())?;
        let message = Rc::from(&*self.next);
        self.messages.push(Rc::clone(&message))?;
        self.last = self.messages.len();
        self.numbers.insert(message, self.last);
        Ok(self.last)
    }
}
