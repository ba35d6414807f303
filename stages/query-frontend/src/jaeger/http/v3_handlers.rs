//! The routes below `/api/v3`, whose answers are the messages of gRPC as JSON.

use std::collections::BTreeMap;

use vivace_endpoint::response::encoded_body::encode_json;
use vivace_endpoint::response::json::Object;
use vivace_endpoint::response::otlp_json::{Dialect, resource_spans};
use vivace_endpoint::response::streamed_body::written;
use vivace_query::QueryError;

use super::request::{HandlerResult, Request};
use crate::jaeger::failure::Failure;
use crate::jaeger::filter::Filter;
use crate::jaeger::messages::{
    DependenciesResponse, FindTraceSummariesResponse, GetOperationsResponse, GetServicesResponse,
};
use crate::jaeger::traces::{Search, Traces, by_id};
use crate::jaeger::{inputs, services, strict_otlp};

pub(super) async fn services(Request { context, .. }: Request) -> HandlerResult {
    let services = services::services(&context).await?;
    Ok(encode_json(GetServicesResponse { services }, &context.api).await?)
}

pub(super) async fn operations(request: Request) -> HandlerResult {
    let context = &request.context;
    let operations = services::operations(context, request.text("service"), request.text("spanKind")).await?;
    Ok(encode_json(GetOperationsResponse { operations }, &context.api).await?)
}

pub(super) async fn dependencies(request: Request) -> HandlerResult {
    let end = request.end("endTime")?;
    let lookback = request.time("startTime")?.map(|start| end.since(start));
    let dependencies = services::dependencies(&request.context, end, lookback).await?;
    Ok(encode_json(DependenciesResponse { dependencies }, &request.context.api).await?)
}

pub(super) async fn summaries(request: Request) -> HandlerResult {
    let summaries = search_of(&request)?.summaries(&request.context).await?;
    Ok(encode_json(FindTraceSummariesResponse { summaries }, &request.context.api).await?)
}

pub(super) async fn search(request: Request) -> HandlerResult {
    let found = search_of(&request)?.traces(&request.context).await?;
    if found.found.is_empty() {
        return Err(Failure::NotFound("No traces found"));
    }
    traces(found)
}

pub(super) async fn trace(Request { context, in_path, .. }: Request) -> HandlerResult {
    traces(by_id(&context, inputs::trace_id(&in_path)?).await?)
}

fn search_of(request: &Request) -> Result<Search, QueryError> {
    let has = |name: &str| !request.text(name).is_empty();
    Search::refuse_extensions(has("query.filter"), has("query.pagination.pageToken"))?;
    // Ignored, these would find too much.
    let is_filter = |name: &str| {
        name.starts_with("query.attributes") && name != "query.attributes"
            || ["service", "serviceName", "operation", "operationName", "attributes", "tags"].contains(&name)
    };
    if let Some((name, _)) = request.params.others(&[]).find(|(name, _)| is_filter(name)) {
        let filters = r#"query.serviceName, query.operationName and query.attributes={"key":"value"}"#;
        return Err(QueryError::Invalid(format!("{name:?} is no parameter: filter by {filters}")));
    }
    let filter = Filter {
        service: request.text("query.serviceName").into(),
        operation: request.text("query.operationName").into(),
        tags: match request.text("query.attributes") {
            "" => BTreeMap::new(),
            object => inputs::tags("query.attributes", object)?,
        },
        duration_min: request.duration("query.durationMin")?,
        duration_max: request.duration("query.durationMax")?,
    };
    let limit = ["query.pagination.pageSize", "query.numTraces"].into_iter().find(|name| has(name));
    Ok(Search {
        filter,
        start: request.time("query.startTimeMin")?,
        end: request.time("query.startTimeMax")?,
        limit: request.limit(limit.unwrap_or("query.searchDepth"))?,
    })
}

/// The spans of all traces in one list.
fn traces(Traces { mut found, spans, permit, .. }: Traces) -> HandlerResult {
    Ok(written(spans, permit, move |out| {
        for (_, trace) in &mut found {
            strict_otlp::normalise(trace);
        }

        let groups = found.iter().flat_map(|(_, trace)| &trace.resource_spans);
        Object::write(out, |object| {
            Object::write(object.field("result")?, |object| {
                object.full_list("resourceSpans", groups, |out, it| resource_spans(out, it, Dialect::Otlp))
            })
        })
    })?)
}
