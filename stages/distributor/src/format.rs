//! The formats in which senders write spans.
//! Owns: the path and content type of each, how its body becomes OTLP protobuf, and its responses over HTTP.
//! Does not own: reading a format (vivace-otlp), compression, limits.

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, header};
use prost::Message;
use vivace_otlp::json::{self, Converted};

use crate::error::RequestError;
use crate::metrics::Protocol;
use crate::request_memory::RequestPermit;
use crate::rpc::{ExportTraceServiceResponse, RpcStatus};

/// The paths of the HTTP port, and the formats that each takes.
pub(crate) const PATHS: &[(&str, &[Format])] = &[("/v1/traces", OTLP)];

/// The formats of OTLP.
pub(crate) const OTLP: &[Format] = &[Format::OtlpProtobuf, Format::OtlpJson];

/// The format of a body, after decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    OtlpProtobuf,
    OtlpJson,
}

impl Format {
    /// The one of `formats` that has the content type of a request. Its parameters are ignored.
    pub(crate) fn of(headers: &HeaderMap, formats: &[Self]) -> Option<Self> {
        let value = headers.get(header::CONTENT_TYPE)?.as_bytes();
        let name = value.split(|&byte| byte == b';').next()?.trim_ascii();
        formats.iter().copied().find(|format| name.eq_ignore_ascii_case(format.content_type().as_bytes()))
    }

    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::OtlpProtobuf => "application/x-protobuf",
            Self::OtlpJson => "application/json",
        }
    }

    /// The label of its requests over HTTP.
    pub(crate) const fn protocol(self) -> Protocol {
        match self {
            Self::OtlpProtobuf => Protocol::HttpProtobuf,
            Self::OtlpJson => Protocol::HttpJson,
        }
    }

    /// Converts a body to OTLP protobuf, and reserves the memory for that first. None if it needs no conversion.
    pub(crate) fn to_otlp(
        self,
        body: &[u8],
        permit: &mut RequestPermit,
    ) -> Result<Option<Converted>, RequestError> {
        match self {
            Self::OtlpProtobuf => Ok(None),
            Self::OtlpJson => {
                // The protobuf is at most a little larger than its JSON, and its buffer grows by doubling.
                permit.grow(2 * body.len())?;
                let malformed = |error| RequestError::Malformed(format!("malformed OTLP JSON: {error}"));
                json::to_protobuf(body).map(Some).map_err(malformed)
            }
        }
    }

    /// The response to a request that was accepted.
    pub(crate) fn accepted(self, response: &ExportTraceServiceResponse) -> Response {
        self.response(match self {
            Self::OtlpProtobuf => response.encode_to_vec(),
            Self::OtlpJson => response.to_json(),
        })
    }

    /// The response to a request that was refused. The caller sets its HTTP status.
    pub(crate) fn refused(self, refusal: &RpcStatus) -> Response {
        self.response(match self {
            Self::OtlpProtobuf => refusal.to_protobuf(),
            Self::OtlpJson => refusal.to_json(),
        })
    }

    fn response(self, body: Vec<u8>) -> Response {
        ([(header::CONTENT_TYPE, HeaderValue::from_static(self.content_type()))], body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_types_name_the_format() {
        let headers = |text| HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static(text))]);
        let of = |text| Format::of(&headers(text), OTLP);
        assert_eq!(of("application/x-protobuf"), Some(Format::OtlpProtobuf));
        assert_eq!(of("application/json; charset=utf-8"), Some(Format::OtlpJson));
        assert_eq!(of("Application/JSON ;charset=utf-8"), Some(Format::OtlpJson));
        assert_eq!(of("text/plain"), None);
        assert_eq!(of("application/x-protobuf2"), None);
        assert_eq!(Format::of(&HeaderMap::new(), OTLP), None);
        assert_eq!(
            Format::of(&headers("application/json"), &[Format::OtlpProtobuf]),
            None,
            "of another path"
        );
    }
}
