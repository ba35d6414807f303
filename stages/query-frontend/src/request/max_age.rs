//! The parameter `maxAge`, by which a client accepts an answer without the newest spans.

use vivace_query::{Caller, QueryError};

use super::params::Params;
use crate::openapi::Parameter;

pub(crate) const MAX_AGE: Parameter = Parameter::text(
    "maxAge",
    "`30s` or more accepts an answer that is up to 30 seconds old, which is far cheaper with much traffic. \
     `X-Vivace-As-Of` then has its time. Otherwise the answer has all acknowledged spans.",
);

/// The same caller, who accepts answers as old as the parameter says.
pub(crate) fn with_max_age(caller: &Caller, params: &Params) -> Result<Caller, QueryError> {
    Ok(caller.with_max_age(params.duration("maxAge")?.unwrap_or_default()))
}
