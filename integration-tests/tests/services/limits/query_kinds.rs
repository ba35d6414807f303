//! The queries: of every kind, about the test's own spans, and expensive ones.

use std::ops::Range;

use vivace_integration_tests::SHOP_SECONDS;

use crate::limits::spans::{EVENTFUL_TRACE, FAT, MANY, OWN_SECONDS};

/// The whole range in one step.
const ALL_SECONDS: u32 = (SHOP_SECONDS.end - SHOP_SECONDS.start) as u32;

/// One query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    /// A count of all spans; must be exact.
    Count,
    /// An acknowledged trace; must be complete.
    Trace,
    /// A search or metrics over gRPC, as a stream.
    Streamed(&'static str),
    /// Any other query, which only needs a response.
    Other { path: String, parameters: Vec<(&'static str, String)> },
}

fn other(path: &str, mut parameters: Vec<(&'static str, String)>, seconds: Range<u64>) -> Query {
    parameters.extend([("start", seconds.start.to_string()), ("end", seconds.end.to_string())]);
    Query::Other { path: path.to_owned(), parameters }
}

fn search(query: &str) -> Query {
    other("/api/search", vec![("q", query.to_owned())], SHOP_SECONDS)
}

fn series(query: &str, step: u32) -> Query {
    let parameters = vec![("q", query.to_owned()), ("step", step.to_string())];
    other("/api/metrics/query_range", parameters, SHOP_SECONDS)
}

/// As many series as there are values, by steps of a second.
pub(crate) fn by_value() -> Query {
    let parameters = vec![("q", format!("{{ }} | rate() by (span.{MANY})")), ("step", "1".to_owned())];
    other("/api/metrics/query_range", parameters, OWN_SECONDS)
}

fn tags(path: &str) -> Query {
    other(path, Vec::new(), SHOP_SECONDS)
}

fn values(tag: &str) -> Query {
    tags(&format!("/api/v2/search/tag/{tag}/values"))
}

/// By id, exact counts, search, select, structural, metrics, tags.
pub(crate) fn every_kind() -> Vec<Query> {
    vec![
        Query::Count,
        Query::Trace,
        search(r#"{ resource.service.name = "checkout" && duration > 20ms }"#),
        Query::Count,
        search("{ status = error } | select(resource.service.name, span.http.route)"),
        search(r#"{ resource.service.name = "frontend" } >> { status = error }"#),
        series("{ } | rate()", 60),
        Query::Trace,
        series("{ } | rate() by (resource.service.name)", 10),
        Query::Count,
        series("{ } | quantile_over_time(duration, .5, .9, .99) by (resource.service.name)", 30),
        // As Grafana's Traces Drilldown compares: the roots, in one step.
        series("{ nestedSetParent < 0 && true } | compare({ status = error }, 10)", ALL_SECONDS),
        tags("/api/v2/search/tags"),
        values("span.http.route"),
        Query::Streamed("{ status = error }"),
        Query::Streamed("{ } | rate() by (resource.service.name)"),
    ]
}

/// Queries of a large, shared attribute.
pub(crate) fn about_fat() -> Vec<Query> {
    vec![
        Query::Trace,
        search(r#"{ resource.fat != "" }"#),
        search("{ } | select(resource.fat)"),
        series("{ } | rate() by (resource.fat)", 60),
        series("{ } | compare({ resource.service.name = \"heavyweight\" })", 60),
        values(&format!("resource.{FAT}")),
        tags("/api/v2/search/tags"),
        Query::Count,
    ]
}

/// Queries that need the ids of all traces.
pub(crate) fn of_full_traces() -> Vec<Query> {
    vec![
        series("{ } | rate() by (rootName)", 60),
        series("{ span:selfTime > 1ms } | count_over_time()", 60),
        search("{ span:selfTime > 1h }"),
        other("/api/search", vec![("order", "slowest".to_owned())], SHOP_SECONDS),
    ]
}

/// Queries that decode events.
pub(crate) fn about_events() -> Vec<Query> {
    let trace = |path: &str| Query::Other {
        path: format!("/api/traces/{EVENTFUL_TRACE:032x}{path}"),
        parameters: Vec::new(),
    };
    vec![
        search(r#"{ event:name = "" }"#),
        search("{ } >> { event:timeSinceStart > 1s }"),
        series("{ } | rate() by (event:name)", 60),
        trace(""),
        trace("/outline"),
        trace("/events"),
    ]
}

/// Queries that are expensive for each span, group or trace.
pub(crate) fn heavy() -> Vec<Query> {
    vec![
        series("{ } | rate() by (span.request.id)", 1),
        series("{ } | quantile_over_time(duration, .5, .9, .99) by (span.url.path)", 1),
        series("{ } | compare({ duration > 20ms })", 10),
        search("{ } >> { } | select(resource.host.name, span.url.full, span.request.id)"),
        search("{ } | by(resource.service.name) | count() > 1"),
        series("{ } | histogram_over_time(duration) by (span.http.route, resource.service.name, name)", 1),
        values("span.request.id"),
        series("{ nestedSetParent < 0 } | rate() by (name)", 1),
        search(r#"{ name =~ ".*(a|b|c).*" && span.url.full =~ ".*[0-9]+.*" } | select(span.url.full)"#),
        Query::Count,
    ]
}
