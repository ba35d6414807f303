//! What a list is in a query: its elements, or one value.
//! Owns: turning a stored value into the values of a query. Does not own: their text (vivace-otlp).
//! Guarantee: every list is at least one value, so no list is `nil`.

use vivace_otlp::value::{AnyValue, Nested, ValueError, items};

use super::Value;

/// How lists are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lists {
    /// As their elements, also those of inner lists; a list without any as itself. For conditions and numbers.
    Elements,
    /// As one value. For what is returned or grouped by.
    Whole,
    /// As one value, and as those of their elements that are text. For `=` and `!=` with the JSON of a list, which
    /// clients send when somebody filters by a label.
    WholeAndTexts,
}

impl Lists {
    /// How lists are read to test whether they equal this text.
    #[must_use]
    pub fn equal_to(text: &str) -> Self {
        if text.starts_with('[') && text.ends_with(']') { Self::WholeAndTexts } else { Self::Elements }
    }

    /// Calls `take` with each value that a stored value is.
    ///
    /// # Errors
    /// If the stored value is malformed.
    pub fn each<'a>(self, value: AnyValue<'a>, take: &mut impl FnMut(Value<'a>)) -> Result<(), ValueError> {
        match (self, value) {
            (Self::Elements, AnyValue::Array(list)) => elements(list, take),
            (Self::WholeAndTexts, AnyValue::Array(list)) => {
                whole(value)?.into_iter().for_each(&mut *take);
                elements(list, &mut |element| {
                    if matches!(element, Value::Text(_) | Value::Nested(_)) {
                        take(element);
                    }
                })
            }
            _ => whole(value).map(|value| value.into_iter().for_each(take)),
        }
    }
}

/// A stored value as one value; none if it is empty.
#[inline]
pub(super) fn whole(value: AnyValue<'_>) -> Result<Option<Value<'_>>, ValueError> {
    Ok(match value {
        AnyValue::Empty => None,
        AnyValue::String(text) => Some(Value::Text(std::str::from_utf8(text)?)),
        AnyValue::Bool(value) => Some(Value::Bool(value)),
        AnyValue::Int(value) => Some(Value::Int(value)),
        AnyValue::Double(value) => Some(Value::Float(value)),
        AnyValue::Array(_) | AnyValue::KvList(_) | AnyValue::Bytes(_) => {
            Nested::new(value)?.map(Value::Nested)
        }
    })
}

fn elements<'a>(list: &'a [u8], take: &mut impl FnMut(Value<'a>)) -> Result<(), ValueError> {
    let mut any = false;
    for item in items(list) {
        match item? {
            AnyValue::Empty => continue,
            inner @ AnyValue::Array(list) => {
                // The check limits the depth of this recursion.
                inner.check_nested()?;
                elements(list, take)?;
            }
            element => whole(element)?.into_iter().for_each(&mut *take),
        }
        any = true;
    }
    if !any {
        whole(AnyValue::Array(list))?.into_iter().for_each(take);
    }
    Ok(())
}
