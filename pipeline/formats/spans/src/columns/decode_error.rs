//! Why a span, or a value of its attributes, cannot be stored.

use std::str::Utf8Error;

use vivace_otlp::value::{LEVELS_MAX, ValueError};
use vivace_otlp::wire::WireError;

/// Why a span cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("a string is not valid UTF-8")]
    Utf8,
    #[error("{0} id has {1} bytes")]
    IdLength(&'static str, usize),
    #[error("{0} id is all zero")]
    IdZero(&'static str),
    #[error("attribute values are nested deeper than {LEVELS_MAX} messages")]
    Depth,
}

impl From<ValueError> for DecodeError {
    fn from(error: ValueError) -> Self {
        match error {
            ValueError::Wire(error) => Self::Wire(error),
            ValueError::Utf8 => Self::Utf8,
            ValueError::Depth => Self::Depth,
        }
    }
}

impl From<Utf8Error> for DecodeError {
    fn from(_: Utf8Error) -> Self {
        Self::Utf8
    }
}
