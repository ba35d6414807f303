//! Encodes the bodies and headers of responses, for all APIs.

pub(crate) mod encoded_body;
pub(crate) mod headers;
pub(crate) mod json;
pub(crate) mod otlp_json;
pub(crate) mod streamed_body;
