//! Counts the spans and bytes of a request by the values of attributes.
//! Owns: finding the values, and sharing the bytes of a resource among its spans.
//! Does not own: which attributes, and the metrics.
//! Guarantee: the sums are exact. Every span that is in a record counts once, and every byte of the request that is not
//! of a rejected span counts once.

use std::borrow::Cow;
use std::collections::HashMap;

use super::plan::SplitPlan;
use super::scan::ByteRange;
use crate::schema::{resource, resource_spans, span};
use crate::usage::{Dimension, Usage};
use crate::value::KeyValue;
use crate::wire::{Parts, repeated};

/// Longer values are grouped by their first bytes.
const VALUE_BYTES_MAX: usize = 256;

/// A value for each dimension; none where spans do not have it.
type Values<'a> = Vec<Option<Cow<'a, str>>>;

/// The bytes around the spans of a resource, and how many spans share them.
#[derive(Clone, Copy, Debug, Default)]
struct Shared {
    bytes: u64,
    spans: u64,
}

impl SplitPlan {
    /// The spans that will be in records, and the bytes of the request without rejected spans.
    #[must_use]
    pub fn accepted(&self) -> Usage {
        let rejected = self.layout.rejected.total();
        Usage {
            spans: self.spans() as u64 - rejected.spans,
            bytes: (self.request.len() as u64).saturating_sub(rejected.bytes),
        }
    }

    /// Divides [`Self::accepted`] by the values of these dimensions. What exceeds `max` combinations is counted
    /// together, without values: a request may have one for each span.
    #[must_use]
    pub fn accepted_by(&self, dimensions: &[Dimension], max: usize) -> HashMap<Vec<Option<String>>, Usage> {
        let shared = self.shared();
        let mut usage: HashMap<Values<'_>, Usage> = HashMap::new();
        // Tags and lengths around resources belong to no span. The first one counts them.
        let spans: u64 = self.layout.spans.iter().map(|span| span.len() as u64).sum();
        let around: u64 = shared.iter().filter(|shared| shared.spans > 0).map(|shared| shared.bytes).sum();
        let mut rest = self.accepted().bytes.saturating_sub(spans + around);
        let mut is_first = vec![true; shared.len()];
        let mut last: Option<(u32, Values<'_>)> = None;
        self.for_each_span(|source, span| {
            let of_resource = match &last {
                Some((resource, values)) if *resource == source => values,
                _ => &last.insert((source, self.resource_values(source, dimensions))).1,
            };
            let mut values = self.with_span_values(of_resource, span, dimensions);
            if usage.len() >= max && !usage.contains_key(&values) {
                values.clear();
            }
            let Shared { bytes, spans } = shared[source as usize];
            let remainder = if std::mem::take(&mut is_first[source as usize]) { bytes % spans } else { 0 };
            let bytes = span.len() as u64 + bytes / spans + remainder + std::mem::take(&mut rest);
            *usage.entry(values).or_default() += Usage { spans: 1, bytes };
        });
        let owned = |values: Values<'_>| values.into_iter().map(|value| value.map(Cow::into_owned)).collect();
        usage.into_iter().map(|(values, usage)| (owned(values), usage)).collect()
    }

    /// By resource: the bytes of it and its scopes without spans, and the number of its accepted spans.
    fn shared(&self) -> Vec<Shared> {
        let of_resource = |bytes: usize| Shared { bytes: bytes as u64, spans: 0 };
        let mut shared: Vec<_> = self.scan.resources.iter().map(|header| of_resource(header.len())).collect();
        for scope in &self.scan.scopes {
            shared[scope.resource as usize].bytes += scope.header.len() as u64;
        }
        self.for_each_span(|source, _| shared[source as usize].spans += 1);
        shared
    }

    /// Calls `visit` with each accepted span and the index of its resource.
    fn for_each_span(&self, mut visit: impl FnMut(u32, ByteRange)) {
        let (mut scopes, mut spans) = (self.layout.scopes.iter(), self.layout.spans.iter());
        for resource in &self.layout.resources {
            for scope in scopes.by_ref().take(resource.children) {
                for span in spans.by_ref().take(scope.children) {
                    visit(resource.source, *span);
                }
            }
        }
    }

    /// The values that a resource has.
    fn resource_values(&self, source: u32, dimensions: &[Dimension]) -> Values<'_> {
        let fragments = self.scan.fragments(self.scan.resources[source as usize]);
        let value = |dimension: &Dimension| {
            let fragments = fragments.iter().map(|fragment| fragment.of(&self.request));
            let mut parts = fragments.flat_map(|fields| repeated(fields, resource_spans::RESOURCE).flatten());
            parts.find_map(|part| attribute(part, resource::ATTRIBUTES, &dimension.key))
        };
        dimensions.iter().map(|dimension| dimension.of_resource.then(|| value(dimension)).flatten()).collect()
    }

    /// The values of a span: its own, else those of its resource.
    fn with_span_values<'a>(
        &'a self,
        of_resource: &Values<'a>,
        span: ByteRange,
        dimensions: &[Dimension],
    ) -> Values<'a> {
        let mut values = of_resource.clone();
        if dimensions.iter().any(|dimension| dimension.of_span) {
            let message = span.span(&self.request);
            for (value, dimension) in values.iter_mut().zip(dimensions).filter(|(_, it)| it.of_span) {
                if let Some(own) = attribute(message, span::ATTRIBUTES, &dimension.key) {
                    *value = Some(own);
                }
            }
        }
        values
    }
}

/// The value of an attribute that field `list` of a message has, as text. None if it is empty or invalid.
fn attribute<'a>(message: &'a [u8], list: u32, key: &str) -> Option<Cow<'a, str>> {
    let mut attributes =
        repeated(message, list).flat_map(|attribute| KeyValue::read(attribute?, Parts::Last));
    let found = attributes.find(|attribute| attribute.key == key.as_bytes())?;
    Some(match found.value().ok()?.text().ok()?? {
        Cow::Borrowed(text) => Cow::Borrowed(&text[..text.floor_char_boundary(VALUE_BYTES_MAX)]),
        Cow::Owned(text) => Cow::Owned(text[..text.floor_char_boundary(VALUE_BYTES_MAX)].to_owned()),
    })
}
