//! What the company's people look at.

use super::services::{TEAMS, service_name};
use crate::stack::requests::Query;

const START_PAGE: &str = "the start page";

/// The cheapest question that needs the newest spans.
pub(super) fn total() -> Query {
    accepting_age("the first viewer", "/api/metrics/query?", Some("{ } | count_over_time()"))
}

/// The incidents, and the rows of services.
pub(super) fn changes() -> Query {
    of_start_page("changes?", None)
}

/// The requests that the start page makes.
pub(super) fn start_page() -> Vec<Query> {
    let first_requests =
        r#"{ nestedSetParent < 0 && (span:request || span:call = "remote") && !span:connection }"#;
    vec![
        changes(),
        of_start_page("metrics/errors?limit=100&sample=true", None),
        of_start_page(
            "metrics/breakdown?by=service&by=operation&limit=200&totals=true&sample=true",
            Some(first_requests),
        ),
        accepting_age(START_PAGE, "/api/metrics/environments?", None),
    ]
}

fn of_start_page(path: &str, traceql: Option<&str>) -> Query {
    accepting_age(START_PAGE, &format!("/api/{path}&extrapolate=true&scope=healthChecks%3Dfalse"), traceql)
}

/// The requests of all views, for series with this step in seconds. Those of one view have the same name.
pub(super) fn all(step: u64) -> Vec<Query> {
    let service = service_name(2 * TEAMS);
    let summary =
        |name, path: &str| accepting_age(name, &format!("/api/metrics/{path}&extrapolate=true"), None);
    let of_service = |path: &str| summary("a service's page", &format!("{path}&service={service}"));
    let series = |name, traceql: &str| {
        accepting_age(name, &format!("/api/metrics/query_range?step={step}s"), Some(traceql))
    };
    let p95 = "quantile_over_time(duration, .95)";
    // No service calls a higher tier.
    let [deep, high] =
        [&service, &service_name(TEAMS)].map(|name| format!(r#"{{ resource.service.name = "{name}" }}"#));
    let upwards = format!("{deep} >> {high}");

    let others = [
        of_service("breakdown?by=resource.service.namespace"),
        of_service("errors?limit=100"),
        of_service("breakdown?by=operation&limit=15"),
        of_service("heatmap?"),
        of_service("service-map?"),
        summary("services", "services?"),
        summary("map", "service-map?"),
        // Without extrapolation, it shares no cached result with the start page.
        accepting_age("error groups", "/api/metrics/errors?limit=100", None),
        accepting_age("slowest traces", "/api/search?order=slowest&limit=20", Some("{ }")),
        accepting_age("structural search without a match", "/api/search?limit=20", Some(&upwards)),
        series("rate by service", "{ } | rate() by (resource.service.name)"),
        series("p95 by operation", &format!("{{ kind = server }} | {p95} by (resource.service.name, name)")),
        series(
            "p95 by pod",
            &format!(
                r#"{{ resource.service.name = "{service}" && kind = server }} | {p95} by (resource.k8s.pod.name)"#
            ),
        ),
    ];
    start_page().into_iter().chain(others).collect()
}

fn accepting_age(name: &'static str, path: &str, traceql: Option<&str>) -> Query {
    Query::new(name, &format!("{path}&maxAge=2m"), traceql)
}
