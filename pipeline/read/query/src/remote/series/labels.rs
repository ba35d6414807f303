//! Converts the labels of Tempo's series to those of queriers, so that equal series are merged.
//! Owns: which attribute a label belongs to, and what counts as nil.

use vivace_api::KeyValue;
use vivace_proto::internal::Label;
use vivace_proto::internal::label_value::Value;
use vivace_traceql_syntax::ast::Attribute;

use super::subquery::Subquery;
use crate::remote::messages::{label, typed_value};
use crate::remote_error::RemoteError;

/// The names of labels that are no attributes begin with this.
pub(super) const RESERVED_PREFIX: &str = "__";
/// The label that says what a series of `compare()` counts.
pub(super) const META_TYPE: &str = "__meta_type";
/// The label with the edge of a histogram's bucket.
const BUCKET: &str = "__bucket";
const METRIC_NAME: &str = "__name__";

pub(super) fn is_nil(label: &Label) -> bool {
    label.value.as_ref().is_none_or(|label_value| label_value.value.is_none())
}

impl Subquery {
    /// The labels as queriers have them: those of `by()` in its order and spelling, then the bucket.
    pub(super) fn convert_labels(&self, tempo_labels: Vec<KeyValue>) -> Result<Vec<Label>, RemoteError> {
        if self.is_compare() {
            return Ok(convert_compare_labels(tempo_labels));
        }

        let mut labels: Vec<_> =
            self.by.iter().map(|attribute| label(attribute.written.to_string(), None)).collect();

        for tempo_label in &tempo_labels {
            if tempo_label.key == METRIC_NAME {
                continue;
            }

            if tempo_label.key == BUCKET
                && let Some(Value::Float(edge)) = tempo_label.value()
            {
                labels.push(self.bucket_label(edge));
            } else {
                self.set_group_label(&mut labels, tempo_label)?;
            }
        }

        Ok(labels)
    }

    fn bucket_label(&self, tempo_edge: f64) -> Label {
        // Edges are powers of two in nanoseconds, which seconds do not represent exactly.
        let exponent = (tempo_edge * self.bucket_factor()).log2().round();
        label(BUCKET.into(), Some(Value::Float(exponent.exp2())))
    }

    /// Sets the label of each attribute in `by()` that Tempo's label stands for. Tempo may spell it differently.
    fn set_group_label(&self, labels: &mut [Label], tempo_label: &KeyValue) -> Result<(), RemoteError> {
        let key = &tempo_label.key;
        let parsed = Attribute::parse(key).ok();
        let mut is_known = false;

        for (group_label, attribute) in labels.iter_mut().zip(&self.by) {
            let is_same_attribute = parsed
                .as_ref()
                .is_some_and(|parsed| parsed.of == attribute.of && parsed.target == attribute.target);

            if is_same_attribute || attribute.written.replace('"', "") == *key {
                *group_label = label(attribute.written.to_string(), value_of(attribute, tempo_label));
                is_known = true;
            }
        }

        if !is_known {
            return Err(RemoteError::unreadable(format_args!("a series has the label {key}")));
        }
        Ok(())
    }
}

/// The labels of `compare()`: what a series counts, then its attribute, then other reserved labels.
fn convert_compare_labels(mut tempo_labels: Vec<KeyValue>) -> Vec<Label> {
    tempo_labels.sort_by_key(|label| (label.key != META_TYPE, label.key.starts_with(RESERVED_PREFIX)));

    let convert = |tempo_label: KeyValue| match Attribute::parse(&tempo_label.key) {
        Ok(attribute) => label(tempo_label.key.clone(), value_of(&attribute, &tempo_label)),
        Err(_) => tempo_label.into_label(),
    };
    tempo_labels.into_iter().map(convert).collect()
}

/// Tempo leaves out a label without a value, or writes nil as a string.
fn value_of(attribute: &Attribute, tempo_label: &KeyValue) -> Option<Value> {
    match tempo_label.value()? {
        Value::Text(text) if text == "nil" || text == "<nil>" => None,
        value => Some(typed_value(attribute, value)),
    }
}
