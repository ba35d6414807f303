//! The formats in which senders write spans.
//! Owns: the paths and content types of each, how its body becomes OTLP protobuf, and its responses over HTTP.
//! Does not own: reading a format (vivace-otlp), compression, limits.

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use prost::Message;
use vivace_model::UnixNanos;
use vivace_otlp::foreign::{Foreign, TranslateError};
use vivace_otlp::json::{self, Converted};
use vivace_otlp::misplaced;

use crate::error::RequestError;
use crate::metrics::Protocol;
use crate::request_memory::RequestPermit;
use crate::rpc::{ExportTraceServiceResponse, RpcStatus};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";
const THRIFT: &str = "application/x-thrift";

/// The paths of the HTTP ports, and what each takes.
pub(crate) const PATHS: &[(&str, &Endpoint)] = &[
    ("/v1/traces", &OTLP),
    ("/api/v2/spans", &ZIPKIN_V2),
    ("/api/v1/spans", &ZIPKIN_V1),
    ("/api/traces", &JAEGER),
];

pub(crate) static OTLP: Endpoint = Endpoint {
    formats: &[
        (PROTOBUF, Format::OtlpProtobuf),
        (JSON, Format::OtlpJson),
        ("application/x-ndjson", Format::OtlpJson),
    ],
    is_lenient: false,
};

pub(crate) static ZIPKIN_V2: Endpoint = Endpoint {
    formats: &[
        (JSON, Format::Foreign(Foreign::ZipkinV2Json)),
        (PROTOBUF, Format::Foreign(Foreign::ZipkinV2Protobuf)),
        ("application/protobuf", Format::Foreign(Foreign::ZipkinV2Protobuf)),
    ],
    is_lenient: true,
};

pub(crate) static ZIPKIN_V1: Endpoint = Endpoint {
    formats: &[
        (JSON, Format::Foreign(Foreign::ZipkinV1Json)),
        (THRIFT, Format::Foreign(Foreign::ZipkinV1Thrift)),
    ],
    is_lenient: true,
};

static JAEGER: Endpoint = Endpoint {
    formats: &[
        (THRIFT, Format::Foreign(Foreign::JaegerThrift)),
        ("application/vnd.apache.thrift.binary", Format::Foreign(Foreign::JaegerThrift)),
    ],
    is_lenient: true,
};

/// The formats that an HTTP path accepts.
#[derive(Debug)]
pub(crate) struct Endpoint {
    /// By content type.
    formats: &'static [(&'static str, Format)],
    /// Whether a content type that names no format means the first one.
    is_lenient: bool,
}

impl Endpoint {
    /// The format that has the content type of a request. Its parameters are ignored.
    pub(crate) fn named_by(&self, headers: &HeaderMap) -> Option<Format> {
        let found = self.formats.iter().find(|(name, _)| has_content_type(headers, name));
        found.map(|(_, format)| *format)
    }

    /// The format of a request without a content type, or with one that says nothing, such as `text/plain`.
    pub(crate) fn assumed_for(&self, headers: &HeaderMap) -> Option<Format> {
        let is_another = [JSON, PROTOBUF, THRIFT].iter().any(|name| has_content_type(headers, name));
        (self.is_lenient && !is_another).then(|| self.formats[0].1)
    }

    pub(crate) fn content_types(&self) -> String {
        self.formats.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
    }
}

fn has_content_type(headers: &HeaderMap, name: &str) -> bool {
    let value = headers.get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    let given = value.split(|&byte| byte == b';').next().unwrap_or_default();
    given.trim_ascii().eq_ignore_ascii_case(name.as_bytes())
}

/// The format of a body, after decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    OtlpProtobuf,
    OtlpJson,
    /// One of Zipkin's or Jaeger's.
    Foreign(Foreign),
}

impl Format {
    /// The label of its requests; of OTLP, those over HTTP.
    pub(crate) const fn protocol(self) -> Protocol {
        match self {
            Self::OtlpProtobuf => Protocol::HttpProtobuf,
            Self::OtlpJson | Self::Foreign(Foreign::JaegerDownload) => Protocol::HttpJson,
            Self::Foreign(Foreign::ZipkinV2Json) => Protocol::ZipkinJson,
            Self::Foreign(Foreign::ZipkinV2Protobuf) => Protocol::ZipkinProtobuf,
            Self::Foreign(Foreign::ZipkinV1Json) => Protocol::ZipkinV1Json,
            Self::Foreign(Foreign::ZipkinV1Thrift) => Protocol::ZipkinV1Thrift,
            Self::Foreign(Foreign::JaegerThrift) => Protocol::JaegerHttp,
            Self::Foreign(Foreign::JaegerAgentCompact) => Protocol::JaegerCompact,
            Self::Foreign(Foreign::JaegerAgentBinary) => Protocol::JaegerBinary,
            // Single spans come in topics only, whose records are no requests.
            Self::Foreign(Foreign::JaegerGrpc | Foreign::JaegerSpanProtobuf | Foreign::JaegerSpanJson) => {
                Protocol::JaegerGrpc
            }
        }
    }

    /// Converts a body to OTLP protobuf, and reserves the memory for that first. None if it needs no conversion.
    /// A body with unknown content and no span is an error: an OK would say that it is stored.
    pub(crate) fn to_otlp(
        self,
        body: &[u8],
        arrival: UnixNanos,
        permit: &mut RequestPermit,
    ) -> Result<Option<Converted>, RequestError> {
        // Programs on Windows begin text with a byte order mark. No binary format can begin so.
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        match self {
            Self::OtlpProtobuf if misplaced::has_spans(body) => Ok(None),
            Self::OtlpProtobuf => {
                permit.grow(body.len())?;
                let request =
                    misplaced::recover(body).map_err(|error| RequestError::Malformed(error.to_string()))?;
                Ok(request.map(|protobuf| Converted { protobuf, ..Converted::default() }))
            }
            Self::OtlpJson => from_json(body, arrival, permit).map(Some),
            Self::Foreign(foreign) => {
                let converted = translate(foreign, body, arrival, permit)?;
                // Zipkin's list has no field but its spans.
                if foreign == Foreign::ZipkinV2Protobuf && converted.protobuf.is_empty() && !body.is_empty() {
                    return Err(RequestError::Malformed(
                        "the body has no spans: it is not Zipkin's protobuf".into(),
                    ));
                }
                Ok(Some(converted))
            }
        }
    }

    /// The response to a request that was accepted.
    pub(crate) fn accepted(self, response: &ExportTraceServiceResponse) -> Response {
        match self {
            Self::OtlpProtobuf => with_type(PROTOBUF, response.encode_to_vec()),
            Self::OtlpJson => with_type(JSON, response.to_json()),
            Self::Foreign(_) => match &response.partial_success {
                None => StatusCode::ACCEPTED.into_response(),
                Some(partial) => {
                    let text = format!("{}\n", partial.error_message);
                    (StatusCode::ACCEPTED, response.to_headers(), text).into_response()
                }
            },
        }
    }

    /// The response to a request that was refused. The caller sets its HTTP status.
    pub(crate) fn refused(self, refusal: &RpcStatus) -> Response {
        match self {
            Self::OtlpProtobuf => with_type(PROTOBUF, refusal.to_protobuf()),
            Self::OtlpJson => with_type(JSON, refusal.to_json()),
            Self::Foreign(_) => format!("{}\n", refusal.message).into_response(),
        }
    }
}

fn from_json(body: &[u8], arrival: UnixNanos, permit: &mut RequestPermit) -> Result<Converted, RequestError> {
    // The protobuf is at most a little larger than its JSON, and its buffer grows by doubling.
    permit.grow(2 * body.len())?;
    let malformed = |error| RequestError::Malformed(format!("malformed OTLP JSON: {error}"));
    let mut converted = json::to_protobuf(body).map_err(malformed)?;
    if converted.has_jaeger_downloads {
        let downloads = translate(Foreign::JaegerDownload, body, arrival, permit)?;
        permit.grow(downloads.protobuf.len())?;
        converted.append(downloads);
    }
    let Some(key) = &converted.unknown_key else { return Ok(converted) };
    let advice = match key.trim_matches('"') {
        key if json::OTHER_SIGNALS.contains(&key) => "Vivace stores only traces",
        "traceId" | "id" => {
            "send Zipkin's JSON to /api/v2/spans, and OTLP in resourceSpans[].scopeSpans[].spans"
        }
        _ => json::SPANS_PATH,
    };
    Err(RequestError::Malformed(format!("the body has no spans, but the unknown key {key}: {advice}")))
}

fn translate(
    foreign: Foreign,
    body: &[u8],
    arrival: UnixNanos,
    permit: &mut RequestPermit,
) -> Result<Converted, RequestError> {
    let mut refusal = None;
    let mut reserve = |bytes| permit.grow(bytes).map_err(|error| refusal = Some(error)).is_ok();
    let converted = foreign.to_otlp(body, arrival, &mut reserve);
    converted.map_err(|error| match (error, refusal) {
        (TranslateError::Memory, Some(refusal)) => refusal,
        (error, _) => RequestError::Malformed(error.to_string()),
    })
}

fn with_type(content_type: &'static str, body: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(content_type: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))])
    }

    #[test]
    fn content_types_name_the_format() {
        let of = |text| OTLP.named_by(&headers(text));
        assert_eq!(of("application/x-protobuf"), Some(Format::OtlpProtobuf));
        assert_eq!(of("application/json; charset=utf-8"), Some(Format::OtlpJson));
        assert_eq!(of("Application/JSON ;charset=utf-8"), Some(Format::OtlpJson));
        assert_eq!(of("text/plain"), None);
        assert_eq!(of("application/x-protobuf2"), None);
        assert_eq!(OTLP.named_by(&HeaderMap::new()), None);
        assert_eq!(JAEGER.named_by(&headers(JSON)), None, "of another path");
    }

    #[test]
    fn a_format_is_assumed_only_where_none_is_named() {
        let json = Some(Format::Foreign(Foreign::ZipkinV2Json));
        assert_eq!(ZIPKIN_V2.assumed_for(&HeaderMap::new()), json);
        assert_eq!(ZIPKIN_V2.assumed_for(&headers("text/plain")), json);
        assert_eq!(ZIPKIN_V2.assumed_for(&headers(THRIFT)), None);
        assert_eq!(OTLP.assumed_for(&HeaderMap::new()), None);
    }
}
