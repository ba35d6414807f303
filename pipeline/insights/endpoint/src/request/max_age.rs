//! The parameter `maxAge`, by which a client accepts an answer without the newest spans.

use crate::openapi::Parameter;

/// For [`vivace_query::Caller::with_max_age`].
pub const MAX_AGE: Parameter = Parameter::text(
    "maxAge",
    "Accepts an older answer, which is far cheaper with much traffic. With `2m`, the stored rollups of a busy tenant \
     answer alone. `X-Vivace-As-Of` then has their time. Otherwise the answer has all acknowledged spans.",
);
