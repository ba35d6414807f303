//! Converts the ids and values of Tempo's responses to those of queriers.

use vivace_input::read_duration;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Label, LabelValue};
use vivace_traceql::ast::{Attribute, IntrinsicType, Kind, Status, Target};

use super::error::RemoteError;

pub(super) fn label(name: String, value: Option<Value>) -> Label {
    Label { name, value: Some(LabelValue { value }) }
}

/// The value of an attribute as queriers return it, so that equal ones are merged. Tempo has texts for the intrinsics.
pub(super) fn typed(attribute: &Attribute, value: Value) -> Value {
    let (Target::Intrinsic(intrinsic), Value::Text(text)) = (&attribute.target, &value) else { return value };
    let typed = match intrinsic.value_type() {
        IntrinsicType::Status => Status::from_name(text).map(|status| Value::Status(status as u32)),
        IntrinsicType::Kind => Kind::from_name(text).map(|kind| Value::Kind(kind as u32)),
        IntrinsicType::Duration => duration(text),
        IntrinsicType::TraceId => Some(Value::Text(format!("{text:0>32}"))),
        _ => None,
    };
    typed.unwrap_or(value)
}

/// Reads a duration as Go writes it.
pub(super) fn duration(text: &str) -> Option<Value> {
    i64::try_from(read_duration(text)?.as_nanos()).ok().map(Value::Duration)
}

/// The bytes of an id, whose leading zeros Tempo may leave out.
pub(super) fn id(text: &str, bytes: usize) -> Result<Vec<u8>, RemoteError> {
    let id = hex::decode(format!("{text:0>digits$}", digits = 2 * bytes)).ok().filter(|id| id.len() == bytes);
    id.ok_or_else(|| RemoteError::unreadable(format_args!("{text:?} is no id")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_go_are_exact_and_an_impossible_one_is_none() {
        let read = ["0s", "1.5µs", "1.234567891s", "2h3m4.000000005s"].map(duration);
        assert_eq!(read, [0, 1500, 1_234_567_891, 7_384_000_000_005].map(|it| Some(Value::Duration(it))));
        assert_eq!(duration("18446744073709551615s1000000000ns"), None);
    }
}
