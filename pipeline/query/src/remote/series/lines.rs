//! Sends one request for metrics, and reads its series.
//! Owns: which cell a sample belongs to, and which attribute a label.

use std::collections::BTreeMap;

use prost::Message;
use vivace_api::KeyValue;
use vivace_api::messages::{MetricsResponse, Sample, Series};
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{self, Label};
use vivace_traceql::ast::Attribute;

use super::subquery::Subquery;
use crate::remote::call::{Call, Version};
use crate::remote::error::{RemoteError, clipped};
use crate::remote::messages::{id, label, typed};
use crate::remote::ranges::{MILLISECOND, Subrange};

const BUCKET: &str = "__bucket";
pub(super) const META_TYPE: &str = "__meta_type";

/// The series of an answer, by their encoded labels.
pub(super) type Lines = BTreeMap<Vec<u8>, Line>;

#[derive(Default)]
pub(super) struct Line {
    pub(super) labels: Vec<Label>,
    /// By the start of their cell.
    pub(super) values: BTreeMap<u64, f64>,
    pub(super) exemplars: Vec<internal::Exemplar>,
}

/// The sum of all cells.
pub(super) fn total<'a>(lines: impl Iterator<Item = &'a Line>) -> f64 {
    lines.flat_map(|line| line.values.values()).sum()
}

/// Whether two totals are the same number of spans. Weighted ones have rounding errors.
pub(super) fn is_same(a: f64, b: f64) -> bool {
    (a - b).abs() < 0.5
}

pub(super) fn is_nil(label: &Label) -> bool {
    label.value.as_ref().is_none_or(|it| it.value.is_none())
}

impl Subquery {
    pub(super) async fn lines(&self, call: &Call, subrange: &Subrange) -> Result<Lines, RemoteError> {
        let parameters = self.parameters(subrange);
        let path = ["metrics", if subrange.step.is_some() { "query_range" } else { "query" }];
        let (subquery, subrange, answered) = (self.clone(), subrange.clone(), call.clone());
        let read = move |answer: MetricsResponse| {
            if answer.is_partial() {
                answered.partial(format!("Tempo says: {}", clipped(&answer.message)));
            }
            let mut lines = Lines::new();
            for series in answer.series {
                let line = subquery.line(series, &subrange)?;
                let key = line.labels.iter().flat_map(Message::encode_length_delimited_to_vec).collect();
                if lines.insert(key, line).is_some() {
                    return Err(RemoteError::unreadable("two series have the same labels"));
                }
            }
            Ok(lines)
        };
        call.json("metrics", &path, &parameters, read).await
    }

    fn line(&self, series: Series, subrange: &Subrange) -> Result<Line, RemoteError> {
        let mut values: BTreeMap<_, _> = match subrange.step {
            None => [(subrange.time.start, series.value.0)].into(),
            Some(step) => {
                // Before 2.9 a sample has the time of the start of its step, since then that of the end.
                let shift = if self.scope.version >= Version::Tempo(2, 9) { step } else { 0 };
                let start =
                    |sample: &Sample| sample.timestamp_ms.0.saturating_mul(MILLISECOND).checked_sub(shift);
                let cells: Vec<_> =
                    series.samples.iter().filter_map(|it| Some((start(it)?, it.value.0))).collect();
                if cells.iter().any(|(start, _)| start % step != 0) {
                    return Err(RemoteError::unreadable("its steps are not those that were asked for"));
                }
                cells.into_iter().collect()
            }
        };
        // Tempo adds steps at the ends.
        values.retain(|start, value| subrange.time.contains(start) && !value.is_nan());
        let exemplars = series.exemplars.iter().filter_map(|exemplar| self.exemplar(exemplar));
        let exemplars = exemplars.filter(|exemplar| subrange.time.contains(&exemplar.time)).collect();
        Ok(Line { labels: self.labels(series.labels)?, values, exemplars })
    }

    fn exemplar(&self, exemplar: &Sample) -> Option<internal::Exemplar> {
        let id_of = |key: &str, bytes| match exemplar.labels.iter().find(|label| label.key == key)?.value()? {
            Value::Text(text) => id(&text, bytes).ok(),
            _ => None,
        };
        Some(internal::Exemplar {
            trace_id: id_of("trace:id", 16)?,
            span_id: id_of("span:id", 8).unwrap_or_default(),
            time: exemplar.timestamp_ms.0.saturating_mul(MILLISECOND),
            // A span has no count of its own, and Tempo may put that of a bucket in place of the span's value.
            value: if self.measured().is_some() { exemplar.value.0 * self.unit() } else { f64::NAN },
        })
    }

    /// The labels as queriers have them: those of `by()` in its order and spelling, then the bucket.
    fn labels(&self, given: Vec<KeyValue>) -> Result<Vec<Label>, RemoteError> {
        if self.is_compare() {
            return Ok(compared(given));
        }
        let mut labels: Vec<_> = self.by.iter().map(|by| label(by.written.to_string(), None)).collect();
        for given in given.iter().filter(|given| given.key != "__name__") {
            if let (BUCKET, Some(Value::Float(edge))) = (given.key.as_str(), given.value()) {
                // Seconds do not have the powers of two exactly.
                let edge = (edge * self.bucket_unit()).log2().round().exp2();
                labels.push(label(BUCKET.into(), Some(Value::Float(edge))));
                continue;
            }
            let parsed = Attribute::parse(&given.key).ok();
            let is_it = |by: &Attribute| {
                parsed.as_ref().is_some_and(|it| (it.parent, &it.target) == (by.parent, &by.target))
                    || by.written.replace('"', "") == given.key
            };
            if !self.by.iter().any(is_it) {
                return Err(RemoteError::unreadable(format_args!("a series has the label {}", given.key)));
            }
            for (own, by) in labels.iter_mut().zip(&self.by).filter(|(_, by)| is_it(by)) {
                *own = label(by.written.to_string(), value_of(by, given));
            }
        }
        Ok(labels)
    }
}

/// Tempo leaves out a label without a value, or writes it as a text.
fn value_of(attribute: &Attribute, given: &KeyValue) -> Option<Value> {
    let is_nil = |value: &Value| matches!(value, Value::Text(text) if text == "nil" || text == "<nil>");
    given.value().filter(|value| !is_nil(value)).map(|value| typed(attribute, value))
}

/// The labels of `compare()`: what a series counts, then its attribute.
fn compared(mut given: Vec<KeyValue>) -> Vec<Label> {
    given.sort_by_key(|label| (label.key != META_TYPE, label.key.starts_with("__")));
    let convert = |given: KeyValue| match Attribute::parse(&given.key) {
        Ok(attribute) => label(given.key.clone(), value_of(&attribute, &given)),
        Err(_) => given.into_label(),
    };
    given.into_iter().map(convert).collect()
}
