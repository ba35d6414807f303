//! The tags of one span, log or process. They borrow from the body, and become attributes.
//! Owns: that the last tag of a key counts, and the tags that Zipkin and Jaeger share.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::io::{Cursor, Write as _};
use std::mem::take;
use std::net::IpAddr;

use super::fault::Outcome;
use super::memory::{Budget, List};
use super::message::Message;
use crate::value::AnyValue;

pub(super) const ERROR: &[u8] = b"error";
pub(super) const SPAN_KIND: &[u8] = b"span.kind";
pub(super) const SERVICE_NAME: &[u8] = b"service.name";
pub(super) const SCOPE_NAME: &[u8] = b"otel.scope.name";
pub(super) const SCOPE_VERSION: &[u8] = b"otel.scope.version";
pub(super) const STATUS_CODE: &[u8] = b"otel.status_code";
pub(super) const STATUS_DESCRIPTION: &[u8] = b"otel.status_description";
pub(super) const TRACE_STATE: &[u8] = b"w3c.tracestate";
pub(super) const HTTP_STATUS_CODE: &[u8] = b"http.response.status_code";
pub(super) const HTTP_STATUS_CODE_OLD: &[u8] = b"http.status_code";
pub(super) const HTTP_STATUS_MESSAGE: &[u8] = b"http.status_message";
/// The name that the collector's exporters give a service without one.
pub(super) const NO_SERVICE: &[u8] = b"OTLPResourceNoServiceName";

/// A string that need not be UTF-8. It is owned only if JSON has escaped a part of it.
pub(super) type Text<'a> = Cow<'a, [u8]>;

/// The value of a tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Value<'a> {
    /// The value is absent, or has become a field of the span.
    #[default]
    None,
    Text(Text<'a>),
    Bytes(Text<'a>),
    Bool(bool),
    Int(i64),
    Double(f64),
    /// Becomes text.
    Address(IpAddr),
}

impl Value<'_> {
    pub(super) fn text(&self) -> Option<&[u8]> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// The value as an integer, also if it is a numeric string.
    pub(super) fn integer(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(*number),
            other => str::from_utf8(other.text()?).ok()?.parse().ok(),
        }
    }

    /// Writes it as an attribute, unless it is absent.
    pub(super) fn put(&self, out: &mut Message<'_>, field: u32, key: &[u8]) -> Outcome {
        let mut address_text;
        let value = match self {
            Self::None => return Ok(()),
            Self::Text(text) => AnyValue::String(text),
            Self::Bytes(bytes) => AnyValue::Bytes(bytes),
            Self::Bool(value) => AnyValue::Bool(*value),
            Self::Int(value) => AnyValue::Int(*value),
            Self::Double(value) => AnyValue::Double(*value),
            Self::Address(address) => {
                address_text = Cursor::new([0; 45]);
                write!(address_text, "{}", address.to_canonical()).expect("no address is longer");
                AnyValue::String(&address_text.get_ref()[..address_text.position() as usize])
            }
        };
        out.put_attribute(field, key, value)
    }
}

struct Tag<'a> {
    key: Text<'a>,
    value: Value<'a>,
    /// The position of the tag in the order of insertion.
    index: usize,
}

/// Tags are pushed, then sorted, and only then looked up.
pub(super) struct Tags<'a> {
    list: List<'a, Tag<'a>>,
    pushed: usize,
}

impl<'a> Tags<'a> {
    pub(super) const fn new(budget: Budget<'a>) -> Self {
        Self { list: List::new(budget), pushed: 0 }
    }

    pub(super) fn clear(&mut self) {
        self.list.clear();
    }

    #[inline]
    pub(super) fn push(&mut self, key: impl Into<Text<'a>>, value: Value<'a>) -> Outcome {
        self.pushed += 1;
        self.list.push(Tag { key: key.into(), value, index: self.pushed })
    }

    /// Before sorting.
    #[inline]
    pub(super) fn rename(&mut self, old: &[u8], new: &'static [u8]) {
        self.list.iter_mut().filter(|tag| *tag.key == *old).for_each(|tag| tag.key = new.into());
    }

    /// Before sorting: moves the tags with certain keys.
    pub(super) fn move_to(&mut self, other: &mut Self, moves: impl Fn(&[u8]) -> bool) -> Outcome {
        let mut moved = self.list.with_room(0)?.extract_if(.., |tag| moves(&tag.key));
        moved.try_for_each(|tag| other.push(tag.key, tag.value))
    }

    /// Keeps the last tag of each key. Equal tags get an equal order, so that equal resources have equal bytes.
    pub(super) fn sort(&mut self) -> Outcome {
        let tags = self.list.with_room(0)?;
        tags.sort_unstable_by(|a, b| order(&a.key, &b.key).then(b.index.cmp(&a.index)));
        tags.dedup_by(|a, b| a.key == b.key);
        Ok(())
    }

    #[inline]
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.list.binary_search_by(|tag| order(&tag.key, key))
    }

    #[inline]
    pub(super) fn get(&self, key: &[u8]) -> Option<&Value<'a>> {
        Some(&self.list[self.find(key).ok()?].value).filter(|value| !matches!(value, Value::None))
    }

    /// The text of a tag that stays; empty if there is none.
    pub(super) fn text(&self, key: &[u8]) -> Text<'a> {
        if let Some(Value::Text(text)) = self.get(key) { text.clone() } else { Text::default() }
    }

    /// Removes a tag.
    pub(super) fn take(&mut self, key: &[u8]) -> Value<'a> {
        self.find(key).map(|at| take(&mut self.list[at].value)).unwrap_or_default()
    }

    /// Removes a tag if `read` understands it. Otherwise it stays an attribute, and nothing is lost.
    #[inline]
    pub(super) fn take_as<T>(&mut self, key: &[u8], read: impl FnOnce(&Value<'a>) -> Option<T>) -> Option<T> {
        let understood = read(self.get(key)?)?;
        self.take(key);
        Some(understood)
    }

    /// Removes a tag if it is a string.
    #[inline]
    pub(super) fn take_text(&mut self, key: &[u8]) -> Option<Text<'a>> {
        self.get(key)?.text()?;
        if let Value::Text(text) = self.take(key) { Some(text) } else { None }
    }

    /// After sorting: adds a tag, unless there is one of its key.
    pub(super) fn insert(&mut self, key: impl Into<Text<'a>>, value: Value<'a>) -> Outcome {
        let key = key.into();
        match self.find(&key) {
            Ok(at) if matches!(self.list[at].value, Value::None) => self.list[at].value = value,
            Ok(_) => {}
            Err(at) => self.list.with_room(1)?.insert(at, Tag { key, value, index: 0 }),
        }
        Ok(())
    }

    /// Writes the remaining tags as attributes.
    pub(super) fn put(&self, out: &mut Message<'_>, field: u32) -> Outcome {
        self.list.iter().try_for_each(|tag| tag.value.put(out, field, &tag.key))
    }
}

/// Orders keys by length first, which mostly spares comparing the bytes.
#[inline]
fn order(a: &[u8], b: &[u8]) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}
