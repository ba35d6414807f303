//! The few messages of OTLP's answers: `ExportTraceServiceResponse`, and `google.rpc.Status` with `RetryInfo`.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message;
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, RetryInfo, StatusExt};

/// Has the number of rejected spans, in protocols that know no partial success.
const REJECTED_SPANS: HeaderName = HeaderName::from_static("x-vivace-rejected-spans");

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExportTraceServiceResponse {
    /// Absent if all spans were accepted without a warning: some senders log any partial success, even an empty one.
    #[prost(message, optional, tag = "1")]
    pub(crate) partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct PartialSuccess {
    #[prost(int64, tag = "1")]
    pub(crate) rejected_spans: i64,
    #[prost(string, tag = "2")]
    pub(crate) error_message: String,
}

impl ExportTraceServiceResponse {
    pub(crate) fn rejects_spans(&self) -> bool {
        self.partial_success.as_ref().is_some_and(|partial| partial.rejected_spans > 0)
    }

    /// The partial success as headers, for protocols that have no field for it.
    pub(crate) fn to_headers(&self) -> HeaderMap {
        let partial = self.partial_success.iter();
        partial.map(|partial| (REJECTED_SPANS, HeaderValue::from(partial.rejected_spans))).collect()
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        let value = match &self.partial_success {
            None => json!({}),
            Some(partial) => json!({"partialSuccess": {
                "rejectedSpans": partial.rejected_spans.to_string(),
                "errorMessage": partial.error_message,
            }}),
        };
        value.to_string().into_bytes()
    }
}

/// `google.rpc.Status`, with the time to wait if a retry makes sense.
#[derive(Clone, Debug)]
pub(crate) struct RpcStatus {
    pub(crate) code: Code,
    pub(crate) message: String,
    pub(crate) retry_delay: Option<Duration>,
}

impl RpcStatus {
    pub(crate) fn to_protobuf(&self) -> Vec<u8> {
        let retry = self.retry_delay.map(|delay| ErrorDetails::with_retry_info(Some(delay)));
        let status = Status::with_error_details(self.code, &self.message, retry.unwrap_or_default());
        status.details().to_vec()
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        let details: Vec<_> = self
            .retry_delay
            .map(|delay| json!({"@type": RetryInfo::TYPE_URL, "retryDelay": format!("{}s", delay.as_secs_f64())}))
            .into_iter()
            .collect();
        json!({"code": self.code as i32, "message": self.message, "details": details})
            .to_string()
            .into_bytes()
    }
}
