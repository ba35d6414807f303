//! The routes without a version, whose answers have their data in an envelope.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use axum::http::header;
use axum::response::IntoResponse;
use serde::Serialize;
use serde_json::json;
use vivace_endpoint::response::encoded_body::encode_json;
use vivace_endpoint::response::json::Object;
use vivace_endpoint::response::streamed_body::written;
use vivace_query::QueryError;
use vivace_summaries::monitor::{Measure, Monitor, STEP_MIN};
use vivace_traceql_syntax::ast::{Kind, Pipeline};

use super::request::{HandlerResult, Request};
use crate::jaeger::context::Context;
use crate::jaeger::failure::{TRACE_NOT_FOUND, invalid};
use crate::jaeger::filter::{self, Filter};
use crate::jaeger::messages::Dependency;
use crate::jaeger::traces::{Search, Traces, by_id, by_ids};
use crate::jaeger::{inputs, monitor, services, trace_json};

/// Jaeger's defaults for series.
const LOOKBACK: Duration = Duration::from_hours(1);
const STEP: Duration = Duration::from_secs(5);
const WINDOW: Duration = Duration::from_mins(10);

#[derive(Serialize)]
struct Envelope<T> {
    data: T,
    total: usize,
    limit: u32,
    offset: u32,
    /// `null`. Clients show no data if there are errors, so warnings have a field of their own.
    errors: (),
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// A dependency whose count is a number.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Link {
    parent: String,
    child: String,
    call_count: u64,
}

pub(super) async fn services(Request { context, .. }: Request) -> HandlerResult {
    let services = services::services(&context).await?;
    enveloped(&context, services.len(), services).await
}

pub(super) async fn operation_names(Request { context, in_path, .. }: Request) -> HandlerResult {
    let mut operations = services::operations(&context, &in_path, "").await?;
    if operations.is_empty() && in_path.contains('+') {
        // Clients in Go may encode the name as for a query, in which a plus is a blank.
        operations = services::operations(&context, &in_path.replace('+', " "), "").await?;
    }
    let mut names: Vec<_> = operations.into_iter().map(|operation| operation.name).collect();
    names.dedup();
    enveloped(&context, names.len(), names).await
}

pub(super) async fn operations(request: Request) -> HandlerResult {
    let context = &request.context;
    let operations = services::operations(context, request.text("service"), request.text("spanKind")).await?;
    enveloped(context, operations.len(), operations).await
}

pub(super) async fn search(request: Request) -> HandlerResult {
    let ids = request.params.all("traceID").filter(|id| !id.is_empty()).map(inputs::trace_id);
    let (context, ids) = (&request.context, ids.collect::<Result<Vec<_>, _>>()?);
    if !ids.is_empty() {
        return traces(context, by_ids(context, ids).await?);
    }
    let filter = Filter {
        service: request.text("service").into(),
        operation: request.text("operation").into(),
        tags: tags(&request)?,
        duration_min: request.duration("minDuration")?,
        duration_max: request.duration("maxDuration")?,
    };
    let (start, end) = (request.time("start")?, request.time("end")?);
    let search = Search { filter, start, end, limit: request.limit("limit")? };
    traces(context, search.traces(context).await?)
}

/// Each `tag` is `key:value`, each `tags` a JSON object.
fn tags(request: &Request) -> Result<BTreeMap<String, String>, QueryError> {
    let mut tags = BTreeMap::new();
    for tag in request.params.all("tag").filter(|tag| !tag.is_empty()) {
        let (key, value) =
            tag.split_once(':').ok_or_else(|| invalid(format!("tag must be key:value, not {tag:?}")))?;
        tags.insert(key.to_owned(), value.to_owned());
    }
    for object in request.params.all("tags").filter(|object| !object.is_empty()) {
        tags.extend(inputs::tags("tags", object)?);
    }
    Ok(tags)
}

/// `start` and `end` are ignored: no lookup needs them, and Grafana sends them in the wrong unit.
pub(super) async fn trace(Request { context, in_path, .. }: Request) -> HandlerResult {
    traces(&context, by_id(&context, inputs::trace_id(&in_path)?).await?)
}

fn traces(context: &Context, Traces { found, missing, spans, permit, .. }: Traces) -> HandlerResult {
    let errors = missing
        .iter()
        .map(|id| json!({"msg": TRACE_NOT_FOUND, "traceID": trace_json::trace_id(id.as_bytes())}));
    let (errors, warnings) = ((!missing.is_empty()).then(|| errors.collect::<Vec<_>>()), context.warnings());
    Ok(written(spans, permit, move |out| {
        Object::write(out, |object| {
            object.full_list("data", &found, |out, (id, trace)| trace_json::trace(out, id, trace))?;
            for (name, number) in [("total", found.len()), ("limit", 0), ("offset", 0)] {
                write!(object.field(name)?, "{number}")?;
            }
            serde_json::to_writer(object.field("errors")?, &errors)?;
            object.list("warnings", &warnings, |out, warning| Ok(serde_json::to_writer(out, warning)?))
        })
    })?)
}

pub(super) async fn dependencies(request: Request) -> HandlerResult {
    let (context, service) = (&request.context, request.text("service"));
    let all = services::dependencies(context, request.end("endTs")?, request.millis("lookback")?).await?;
    let links =
        all.into_iter().filter(|it| service.is_empty() || it.parent == service || it.child == service);
    let links: Vec<_> =
        links.map(|Dependency { parent, child, call_count }| Link { parent, child, call_count }).collect();
    enveloped(context, links.len(), links).await
}

pub(super) async fn calls(request: Request) -> HandlerResult {
    series(&request, Measure::Calls).await
}

pub(super) async fn errors(request: Request) -> HandlerResult {
    series(&request, Measure::Errors).await
}

pub(super) async fn latencies(request: Request) -> HandlerResult {
    let parse = |text: &str| text.parse::<f64>().ok().filter(|quantile| (0.0..=1.0).contains(quantile));
    let quantile =
        request.parsed("quantile", "from 0 to 1", parse)?.ok_or_else(|| invalid("quantile is missing"))?;
    series(&request, Measure::Latency(quantile)).await
}

async fn series(request: &Request, measure: Measure) -> HandlerResult {
    let all =
        |name: &'static str| request.params.all(name).filter(|text| !text.is_empty()).collect::<Vec<_>>();
    let services = all("service");
    if services.is_empty() {
        return Err(invalid("service is missing").into());
    }
    let kinds = all("spanKind").into_iter().map(filter::kind).collect::<Result<Vec<_>, _>>()?;
    let kinds = filter::of_kinds(if kinds.is_empty() { &[Kind::Server] } else { &kinds });
    let spans = Pipeline::filter([filter::of_services(services), kinds]);
    let lookback = request.millis("lookback")?.unwrap_or(LOOKBACK);
    let scope = request.context.scope(request.context.metrics_range(request.end("endTs")?, lookback)?);
    let monitor = Monitor {
        measure,
        by_operation: request.params.raw("groupByOperation").flag().map_err(QueryError::from)?,
        step: request.millis("step")?.unwrap_or(STEP),
        window: request.millis("ratePer")?.unwrap_or(WINDOW),
    };
    let body = monitor::answer(&request.context, scope, monitor, spans).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

pub(super) async fn step_min(Request { context, .. }: Request) -> HandlerResult {
    enveloped(&context, 0, STEP_MIN.as_millis()).await
}

async fn enveloped(context: &Context, total: usize, data: impl Serialize + Send + 'static) -> HandlerResult {
    let envelope = Envelope { data, total, limit: 0, offset: 0, errors: (), warnings: context.warnings() };
    Ok(encode_json(envelope, &context.api).await?)
}
