//! Spans of a request that were rejected, and why.

use std::collections::BTreeMap;
use std::fmt;

use vivace_model::{IdError, TraceId, named_enum};

use crate::usage::Usage;
use crate::wire::WireError;

/// Why a span was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpanError {
    /// The span, its resource or its scope is not valid OTLP protobuf.
    #[error("malformed OTLP {message}: {source}")]
    Malformed {
        /// The message that is malformed.
        message: &'static str,
        /// What is wrong with it.
        source: WireError,
    },
    /// Attribute values are nested too deeply for common decoders.
    #[error("attribute values are nested deeper than {max} messages")]
    TooDeep {
        /// Maximum nesting below a span, resource or scope.
        max: u32,
    },
    /// An id that OTLP does not allow.
    #[error(transparent)]
    Id(#[from] IdError),
    /// The span does not fit into a record.
    #[error("{bytes} bytes with its resource and scope are more than {max}")]
    TooLarge {
        /// Size of a record with only this span.
        bytes: usize,
        /// Maximum size of a record.
        max: usize,
    },
    /// The span is larger than its tenant may send.
    #[error("{bytes} bytes are more than {max}, the limit for a span")]
    SpanTooLarge {
        /// Size of the span, without its resource and scope.
        bytes: usize,
        /// Maximum size of a span.
        max: usize,
    },
    /// The span has so many events, links, attributes or values that no reader could decode it.
    #[error("its events, links and attributes take {bytes} bytes once they are decoded, more than {max}")]
    TooManyItems {
        /// Memory of the decoded span.
        bytes: usize,
        /// Maximum memory of a decoded span.
        max: usize,
    },
    /// An attribute of the span, its resource or its scope is longer than its tenant may send.
    #[error("the key or value of an attribute has {bytes} bytes, more than {max}")]
    LongAttribute {
        /// Length of the key or string.
        bytes: usize,
        /// Maximum length.
        max: usize,
    },
    /// The trace is larger than its tenant may send.
    #[error("its trace has more than {max} bytes")]
    TraceTooLarge {
        /// Maximum size of a trace.
        max: usize,
    },
}

/// A rejected span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedSpan {
    /// Its index among all spans of the request.
    pub index: usize,
    /// Its trace id, if it is valid.
    pub trace_id: Option<TraceId>,
    /// What is wrong with it.
    pub error: SpanError,
}

impl fmt::Display for RejectedSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, trace_id, error } = self;
        match trace_id {
            Some(trace_id) => write!(f, "span {index} of trace {trace_id}: {error}"),
            None => write!(f, "span {index}: {error}"),
        }
    }
}

named_enum! {
    /// Why spans were rejected, as metrics name it. The names are Tempo's where it has one.
    #[derive(PartialOrd, Ord)]
    pub enum RejectReason {
        /// The trace id is invalid.
        InvalidTraceId = "invalid_trace_id",
        /// The id of the span or its parent is invalid.
        InvalidSpanId = "invalid_span_id",
        /// The span, its resource or its scope is not valid OTLP.
        Malformed = "malformed",
        /// An attribute is too long.
        AttributeTooLong = "attribute_too_long",
        /// The span is larger than allowed, or does not fit into a record with its resource and scope.
        SpanTooLarge = "span_too_large",
        /// The trace is too large.
        TraceTooLarge = "trace_too_large",
    }
}

impl SpanError {
    /// The kind of the error.
    #[must_use]
    pub fn reason(&self) -> RejectReason {
        match self {
            Self::Malformed { .. } | Self::TooDeep { .. } => RejectReason::Malformed,
            Self::Id(IdError::Length { what, .. } | IdError::Zero { what } | IdError::Hex { what, .. }) => {
                if *what == "trace" {
                    RejectReason::InvalidTraceId
                } else {
                    RejectReason::InvalidSpanId
                }
            }
            Self::LongAttribute { .. } => RejectReason::AttributeTooLong,
            Self::SpanTooLarge { .. } | Self::TooLarge { .. } | Self::TooManyItems { .. } => {
                RejectReason::SpanTooLarge
            }
            Self::TraceTooLarge { .. } => RejectReason::TraceTooLarge,
        }
    }
}

/// The rejected spans of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rejected {
    /// The first [`Self::NAMED_MAX`] of them.
    pub named: Vec<RejectedSpan>,
    /// All rejected spans, by reason.
    pub counts: BTreeMap<RejectReason, Usage>,
}

impl Rejected {
    /// Limits the details: a request may have millions of rejected spans.
    pub const NAMED_MAX: usize = 100;

    /// Adds a span of that many bytes.
    pub(crate) fn add(&mut self, span: RejectedSpan, bytes: usize) {
        *self.counts.entry(span.error.reason()).or_default() += Usage { spans: 1, bytes: bytes as u64 };
        if self.named.len() < Self::NAMED_MAX {
            self.named.push(span);
        }
    }

    /// All rejected spans.
    #[must_use]
    pub fn total(&self) -> Usage {
        let mut total = Usage::default();
        self.counts.values().for_each(|usage| total += *usage);
        total
    }

    /// Number of rejected spans.
    #[must_use]
    pub fn count(&self) -> usize {
        usize::try_from(self.total().spans).unwrap_or(usize::MAX)
    }
}
