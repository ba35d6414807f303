//! The messages of `jaeger.api_v3.QueryService`, as far as they are used, by their published names and numbers. Answers
//! are also the JSON of the API over HTTP, in which lists are there even if they are empty.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Serialize, Serializer};

/// Protobuf's `Timestamp` and `Duration`.
#[derive(Clone, Copy, Message)]
pub(crate) struct Time {
    #[prost(int64, tag = 1)]
    pub(crate) seconds: i64,
    #[prost(int32, tag = 2)]
    pub(crate) nanos: i32,
}

#[derive(Message)]
pub(crate) struct GetTraceRequest {
    #[prost(string, tag = 1)]
    pub(crate) trace_id: String,
}

/// Also `FindTraceSummariesRequest`.
#[derive(Message)]
pub(crate) struct FindTracesRequest {
    #[prost(message, optional, tag = 1)]
    pub(crate) query: Option<TraceQueryParameters>,
}

#[derive(Message)]
pub(crate) struct TraceQueryParameters {
    #[prost(string, tag = 1)]
    pub(crate) service_name: String,
    #[prost(string, tag = 2)]
    pub(crate) operation_name: String,
    #[prost(btree_map = "string, string", tag = 3)]
    pub(crate) attributes: BTreeMap<String, String>,
    #[prost(message, optional, tag = 4)]
    pub(crate) start_time_min: Option<Time>,
    #[prost(message, optional, tag = 5)]
    pub(crate) start_time_max: Option<Time>,
    #[prost(message, optional, tag = 6)]
    pub(crate) duration_min: Option<Time>,
    #[prost(message, optional, tag = 7)]
    pub(crate) duration_max: Option<Time>,
    #[prost(int32, tag = 8)]
    pub(crate) search_depth: i32,
    /// A message, which is refused unread.
    #[prost(bytes = "vec", optional, tag = 10)]
    pub(crate) filter: Option<Vec<u8>>,
    #[prost(message, optional, tag = 11)]
    pub(crate) pagination: Option<Pagination>,
}

#[derive(Message)]
pub(crate) struct Pagination {
    #[prost(uint32, tag = 1)]
    pub(crate) page_size: u32,
    #[prost(string, tag = 2)]
    pub(crate) page_token: String,
}

#[derive(Message)]
pub(crate) struct GetOperationsRequest {
    #[prost(string, tag = 1)]
    pub(crate) service: String,
    #[prost(string, tag = 2)]
    pub(crate) span_kind: String,
}

#[derive(Message)]
pub(crate) struct GetDependenciesRequest {
    #[prost(message, optional, tag = 1)]
    pub(crate) start_time: Option<Time>,
    #[prost(message, optional, tag = 2)]
    pub(crate) end_time: Option<Time>,
}

#[derive(Message, Serialize)]
pub(crate) struct GetServicesResponse {
    #[prost(string, repeated, tag = 1)]
    pub(crate) services: Vec<String>,
}

#[derive(Message, Serialize)]
pub(crate) struct GetOperationsResponse {
    #[prost(message, repeated, tag = 1)]
    pub(crate) operations: Vec<Operation>,
}

#[derive(Message, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Operation {
    #[prost(string, tag = 1)]
    pub(crate) name: String,
    #[prost(string, tag = 2)]
    pub(crate) span_kind: String,
}

#[derive(Message, Serialize)]
pub(crate) struct DependenciesResponse {
    #[prost(message, repeated, tag = 1)]
    pub(crate) dependencies: Vec<Dependency>,
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Dependency {
    #[prost(string, tag = 1)]
    pub(crate) parent: String,
    #[prost(string, tag = 2)]
    pub(crate) child: String,
    #[prost(uint64, tag = 3)]
    #[serde(serialize_with = "as_text")]
    pub(crate) call_count: u64,
}

#[derive(Message, Serialize)]
pub(crate) struct FindTraceSummariesResponse {
    #[prost(message, repeated, tag = 1)]
    pub(crate) summaries: Vec<TraceSummary>,
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TraceSummary {
    #[prost(string, tag = 1)]
    pub(crate) trace_id: String,
    #[prost(string, tag = 2)]
    pub(crate) root_service_name: String,
    #[prost(string, tag = 3)]
    pub(crate) root_operation_name: String,
    #[prost(fixed64, tag = 4)]
    #[serde(serialize_with = "as_text")]
    pub(crate) min_start_time_unix_nano: u64,
    #[prost(fixed64, tag = 5)]
    #[serde(serialize_with = "as_text")]
    pub(crate) max_end_time_unix_nano: u64,
    #[prost(uint32, tag = 6)]
    pub(crate) span_count: u32,
    #[prost(uint32, tag = 7)]
    pub(crate) error_span_count: u32,
    #[prost(uint32, tag = 8)]
    pub(crate) orphan_span_count: u32,
    #[prost(message, repeated, tag = 9)]
    pub(crate) services: Vec<ServiceSummary>,
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServiceSummary {
    #[prost(string, tag = 1)]
    pub(crate) name: String,
    #[prost(uint32, tag = 2)]
    pub(crate) span_count: u32,
    #[prost(uint32, tag = 3)]
    pub(crate) error_span_count: u32,
}

/// Protobuf's JSON has numbers of 64 bits as strings.
fn as_text<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}
