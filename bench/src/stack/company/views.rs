//! What the company's people look at.

use super::services::{TEAMS, service_name};
use crate::stack::requests::Query;

/// The cheapest question that needs the newest spans.
pub(super) fn total() -> Query {
    accepting_age("the first viewer", "/api/metrics/query?", Some("{ } | count_over_time()"))
}

/// The incidents, and the rows of services.
pub(super) fn changes() -> Query {
    accepting_age("the start page", "/api/changes?extrapolate=true", None)
}

/// The start page with [`changes`] in place of its first request.
pub(super) fn start_page_with_incidents() -> Vec<Query> {
    let mut page = all(60);
    page[0] = changes();
    page.retain(|query| query.name == "the start page");
    page
}

/// The requests of all views without incidents, for series with this step in seconds.
/// Those of one view have the same name.
pub(super) fn all(step: u64) -> Vec<Query> {
    let service = service_name(2 * TEAMS);
    let summary =
        |name, path: &str| accepting_age(name, &format!("/api/metrics/{path}&extrapolate=true"), None);
    let of_service = |path: &str| summary("a service's page", &format!("{path}&service={service}"));
    let series = |name, traceql: &str| {
        accepting_age(name, &format!("/api/metrics/query_range?step={step}s"), Some(traceql))
    };
    let p95 = "quantile_over_time(duration, .95)";

    vec![
        summary("the start page", &format!("services?step={step}s")),
        summary("the start page", "errors?limit=100"),
        summary("the start page", "environments?"),
        accepting_age(
            "the start page",
            "/api/metrics/breakdown?by=service&by=operation&limit=8&totals=true&extrapolate=true",
            Some("{ nestedSetParent < 0 }"),
        ),
        accepting_age("the start page", "/api/explain?", Some("{ nestedSetParent < 0 }")),
        of_service("breakdown?by=resource.service.namespace"),
        of_service("errors?limit=100"),
        of_service("breakdown?by=operation&limit=15"),
        of_service("heatmap?"),
        of_service("service-map?"),
        summary("map", "service-map?"),
        // Without extrapolation, it shares no cached result with the start page.
        accepting_age("error groups", "/api/metrics/errors?limit=100", None),
        accepting_age("slowest traces", "/api/search?order=slowest&limit=20", Some("{ }")),
        series("rate by service", "{ } | rate() by (resource.service.name)"),
        series("p95 by operation", &format!("{{ kind = server }} | {p95} by (resource.service.name, name)")),
        series(
            "p95 by pod",
            &format!(
                r#"{{ resource.service.name = "{service}" && kind = server }} | {p95} by (resource.k8s.pod.name)"#
            ),
        ),
    ]
}

fn accepting_age(name: &'static str, path: &str, traceql: Option<&str>) -> Query {
    Query::new(name, &format!("{path}&maxAge=30s"), traceql)
}
