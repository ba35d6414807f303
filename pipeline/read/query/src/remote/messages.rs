//! Converts the ids and values of Tempo's responses to those of queriers.

use vivace_model::duration_text::read_duration;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Label, LabelValue};
use vivace_traceql_syntax::ast::{Attribute, IntrinsicType, Kind, Status, Target};

use crate::remote_error::RemoteError;

pub(super) const TRACE_ID_BYTES: usize = 16;
pub(super) const SPAN_ID_BYTES: usize = 8;

pub(super) fn label(name: String, value: Option<Value>) -> Label {
    Label { name, value: Some(LabelValue { value }) }
}

/// The value of an attribute as queriers return it, so that equal ones are merged. Tempo has strings for the
/// intrinsics.
pub(super) fn typed_value(attribute: &Attribute, value: Value) -> Value {
    let (Target::Intrinsic(intrinsic), Value::Text(text)) = (&attribute.target, &value) else { return value };

    let typed = match intrinsic.value_type() {
        IntrinsicType::Status => Status::from_name(text).map(|status| Value::Status(status as u32)),
        IntrinsicType::Kind => Kind::from_name(text).map(|kind| Value::Kind(kind as u32)),
        IntrinsicType::Duration => parse_duration(text),
        IntrinsicType::TraceId => Some(Value::Text(with_leading_zeros(text, TRACE_ID_BYTES))),
        _ => None,
    };
    typed.unwrap_or(value)
}

/// Reads a duration as Go writes it.
pub(super) fn parse_duration(text: &str) -> Option<Value> {
    let nanos = read_duration(text).ok()?.as_nanos();
    i64::try_from(nanos).ok().map(Value::Duration)
}

/// Reads a hexadecimal id of this many bytes.
pub(super) fn parse_id(text: &str, bytes: usize) -> Result<Vec<u8>, RemoteError> {
    match hex::decode(with_leading_zeros(text, bytes)) {
        Ok(id) if id.len() == bytes => Ok(id),
        _ => Err(RemoteError::unreadable(format_args!("{text:?} is no id"))),
    }
}

/// Tempo may leave out the leading zeros of an id.
fn with_leading_zeros(id: &str, bytes: usize) -> String {
    let digits = 2 * bytes;
    format!("{id:0>digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_go_are_exact_and_an_impossible_one_is_none() {
        for (text, nanos) in [
            ("0s", 0),
            ("1.5µs", 1500),
            ("1.234567891s", 1_234_567_891),
            ("2h3m4.000000005s", 7_384_000_000_005),
        ] {
            assert_eq!(parse_duration(text), Some(Value::Duration(nanos)), "{text}");
        }

        assert_eq!(parse_duration("18446744073709551615s1000000000ns"), None);
    }
}
