//! The fields that a span has once: ids, name, kind, times and status.

use super::fault::{Fault, Outcome};
use super::message::Message;
use super::tags::{Text, Value};
use crate::schema::{span, status};

/// Nanoseconds, wide enough for any number that a sender writes.
pub(super) fn nanos(micros: impl Into<i128>) -> i128 {
    micros.into() * 1000
}

/// The kind of a span, with OTLP's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Unspecified,
    Internal,
    Server,
    Client,
    Producer,
    Consumer,
}

impl Kind {
    /// Parses a name, ignoring case.
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        let kinds = [
            ("client", Self::Client),
            ("server", Self::Server),
            ("internal", Self::Internal),
            ("producer", Self::Producer),
            ("consumer", Self::Consumer),
        ];
        kinds.into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())).map(|(_, kind)| kind)
    }
}

/// The status of a span, with OTLP's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Code {
    #[default]
    Unset,
    Ok,
    Error,
}

impl Code {
    pub(super) const ALL: [Self; 3] = [Self::Unset, Self::Ok, Self::Error];

    /// The value of `otel.status_code`. SDKs write `ERROR`, collectors `Error` or `STATUS_CODE_ERROR`.
    pub(super) fn named(value: &Value<'_>) -> Option<Self> {
        let name = value.text()?;
        let name = name.strip_prefix(b"STATUS_CODE_").unwrap_or(name);
        let at =
            ["unset", "ok", "error"].iter().position(|known| name.eq_ignore_ascii_case(known.as_bytes()));
        Some(Self::ALL[at?])
    }
}

/// What is not attributes, events or links. An id of zero is none.
#[derive(Clone, Debug, Default)]
pub(super) struct Head<'a> {
    pub(super) trace_id: u128,
    pub(super) span_id: u64,
    pub(super) parent_id: u64,
    pub(super) trace_state: Text<'a>,
    pub(super) name: Text<'a>,
    pub(super) kind: Kind,
    /// Nanoseconds since 1970.
    pub(super) start: i128,
    /// Nanoseconds.
    pub(super) duration: i128,
    pub(super) code: Code,
    pub(super) message: Text<'a>,
    pub(super) is_sampled: bool,
}

impl Head<'_> {
    pub(super) fn put(&self, out: &mut Message<'_>) -> Outcome {
        if self.start > i64::MAX.into() {
            return Err(Fault::Wrong("the start is after the year 2262, and may have the wrong unit".into()));
        }
        out.put_bytes(span::TRACE_ID, &self.trace_id.to_be_bytes())?;
        out.put_bytes(span::SPAN_ID, &self.span_id.to_be_bytes())?;
        out.put_bytes(span::TRACE_STATE, &self.trace_state)?;
        if self.parent_id != 0 {
            out.put_bytes(span::PARENT_SPAN_ID, &self.parent_id.to_be_bytes())?;
        }
        out.put_bytes(span::NAME, &self.name)?;
        out.put_number(span::KIND, self.kind as u64)?;
        out.put_time(span::START, self.start)?;
        out.put_time(span::END, self.start.max(0) + self.duration)?;
        if self.code != Code::Unset || !self.message.is_empty() {
            out.put_message(span::STATUS, |out| {
                out.put_bytes(status::MESSAGE, &self.message)?;
                out.put_number(status::CODE, self.code as u64)
            })?;
        }
        out.put_fixed32(span::FLAGS, self.is_sampled.into())
    }
}
