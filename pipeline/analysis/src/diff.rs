//! The difference of two traces: which spans were added, removed and modified.
//! Owns: what counts as a change. Does not own: which spans correspond (`pairs`), totals (`summary`).

mod pairs;
mod summary;

use std::collections::{BTreeMap, HashSet};

use prost::Message;
use serde::{Serialize, Serializer};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::TracesData;
use vivace_traceql::ast::Kind;

use self::pairs::{Node, pairs, tree};
pub use self::summary::Summary;
use crate::plain::{Plain, status_of};

/// No two runs take the same time. A duration has changed if it differs by more than both of these.
const NOISE_NANOS: u64 = 1_000_000;
const NOISE_PERCENT: u64 = 20;
/// Memory of a span in the trees and as an entry, without its changes.
const SPAN_BYTES: usize = 512;
/// Memory of an attribute while its span is compared: in the map of keys, and in two lists of changes.
const ATTRIBUTE_BYTES: usize = 256;

/// All changes from the base trace to the other one. Parents come before their children.
#[derive(Debug, Default, Serialize)]
pub struct Patch<'a> {
    modified: Vec<Entry<'a>>,
    added: Vec<Entry<'a>>,
    removed: Vec<Entry<'a>>,
    unchanged: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry<'a> {
    service: &'a str,
    name: &'a str,
    kind: &'static str,
    status: &'static str,
    duration_ms: Milliseconds,
    #[serde(skip_serializing_if = "Option::is_none")]
    base_span_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compare_span_id: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<Change<'a>>,
}

#[derive(Debug, Serialize)]
struct Change<'a> {
    field: String,
    base: FieldValue<'a>,
    compare: FieldValue<'a>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum FieldValue<'a> {
    Text(&'a str),
    Names(Vec<&'a str>),
    Duration(Milliseconds),
    Attribute(Plain<'a>),
}

/// Nanoseconds that are written as milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Milliseconds(u64);

impl Serialize for Milliseconds {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_f64(self.0 as f64 / 1e6)
    }
}

/// Compares two traces. Before it allocates, it tells `reserve` how many bytes it then needs in all.
///
/// # Errors
/// Those of `reserve`.
pub fn diff<E>(
    traces: [&TracesData; 2],
    mut reserve: impl FnMut(usize) -> Result<(), E>,
) -> Result<(Summary<'_>, Patch<'_>), E> {
    let resources = traces.iter().flat_map(|trace| &trace.resource_spans);
    let scopes = resources.flat_map(|resource| &resource.scope_spans);
    let mut bytes: usize = scopes.map(|scope| scope.spans.len() * SPAN_BYTES).sum();
    reserve(bytes)?;

    let trees = traces.map(tree);
    let (mut patch, mut services) = (Patch::default(), HashSet::new());
    for rows in pairs(&trees) {
        let pair = [0, 1].map(|side| rows[side].map(|row| &trees[side].spans()[row]));
        match pair {
            [Some(base), Some(compare)] => {
                // Otherwise another pod would make each span of its service a modified one.
                let with_resource = services.insert(compare.data.service);
                let of_comparison = [base, compare].map(|node| comparison_bytes(node, with_resource));
                reserve(bytes + of_comparison[0] + of_comparison[1])?;

                let mut changes = changes([base, compare]);
                if with_resource {
                    changes
                        .extend(attribute_changes("resource", [base.data.resource, compare.data.resource]));
                }
                changes.shrink_to_fit();
                bytes += changes.iter().map(Change::bytes).sum::<usize>();

                if changes.is_empty() {
                    patch.unchanged += 1;
                } else {
                    patch.modified.push(Entry { changes, ..Entry::of(compare, pair) });
                }
            }
            [base, compare] => {
                patch.removed.extend(base.map(|node| Entry::of(node, pair)));
                patch.added.extend(compare.map(|node| Entry::of(node, pair)));
            }
        }
    }
    Ok((Summary::of(&trees, &patch), patch))
}

/// The most memory that comparing a span takes: any attribute may be a change.
fn comparison_bytes(node: &Node<'_>, with_resource: bool) -> usize {
    let resource = if with_resource { node.data.resource } else { &[] };
    let attributes = node.data.span.attributes.iter().chain(resource);
    let of_attributes: usize = attributes.map(|attribute| ATTRIBUTE_BYTES + 2 * attribute.key.len()).sum();
    of_attributes + node.data.span.events.len() * size_of::<&str>()
}

impl<'a> Entry<'a> {
    fn of(node: &Node<'a>, pair: [Option<&Node<'a>>; 2]) -> Self {
        let [base_span_id, compare_span_id] = pair.map(|node| Some(hex::encode(&node?.data.span.span_id)));
        Self {
            service: node.data.service,
            name: &node.data.span.name,
            kind: Kind::from_number(node.data.span.kind).name(),
            status: status_of(node.data.span).0.name(),
            duration_ms: Milliseconds(node.duration()),
            base_span_id,
            compare_span_id,
            changes: Vec::new(),
        }
    }
}

impl<'a> Change<'a> {
    fn new(field: impl Into<String>, [base, compare]: [FieldValue<'a>; 2]) -> Self {
        Self { field: field.into(), base, compare }
    }

    fn bytes(&self) -> usize {
        let of_names = |value: &FieldValue<'_>| match value {
            FieldValue::Names(names) => size_of_val(names.as_slice()),
            _ => 0,
        };
        size_of::<Self>() + self.field.capacity() + of_names(&self.base) + of_names(&self.compare)
    }
}

fn has_drifted([base, compare]: [Milliseconds; 2]) -> bool {
    base.0.abs_diff(compare.0) > NOISE_NANOS.max(base.0 / 100 * NOISE_PERCENT)
}

fn changes<'a>(pair: [&Node<'a>; 2]) -> Vec<Change<'a>> {
    let spans = pair.map(|node| node.data.span);
    let texts = [
        ("name", spans.map(|span| span.name.as_str())),
        ("kind", spans.map(|span| Kind::from_number(span.kind).name())),
        ("status", spans.map(|span| status_of(span).0.name())),
        ("statusMessage", spans.map(|span| status_of(span).1)),
    ];
    let texts = texts.into_iter().filter(|(_, [base, compare])| base != compare);
    let mut changes: Vec<_> =
        texts.map(|(field, both)| Change::new(field, both.map(FieldValue::Text))).collect();
    let durations = pair.map(|node| Milliseconds(node.duration()));
    if has_drifted(durations) {
        changes.push(Change::new("durationMs", durations.map(FieldValue::Duration)));
    }
    let events = spans.map(|span| Vec::from_iter(span.events.iter().map(|event| event.name.as_str())));
    if events[0] != events[1] {
        changes.push(Change::new("events", events.map(FieldValue::Names)));
    }
    changes.extend(attribute_changes("span", spans.map(|span| &span.attributes[..])));
    changes
}

fn attribute_changes<'a>(scope: &str, sides: [&'a [KeyValue]; 2]) -> Vec<Change<'a>> {
    let mut by_key = BTreeMap::new();
    for (side, attributes) in sides.into_iter().enumerate() {
        // If a key repeats, its first value counts.
        for attribute in attributes.iter().rev() {
            by_key.entry(&attribute.key).or_insert([None; 2])[side] = attribute.value.as_ref();
        }
    }
    // NaN is equal to itself only in its bytes.
    by_key.retain(|_, [a, b]| a != b && a.map(Message::encode_to_vec) != b.map(Message::encode_to_vec));
    by_key
        .into_iter()
        .map(|(key, both)| Change::new(format!("{scope}.{key}"), both.map(Plain).map(FieldValue::Attribute)))
        .collect()
}
