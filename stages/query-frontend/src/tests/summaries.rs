//! Tests of facets, peers, services and their map: each number is compared with what the query of its answer counts.

/// Requests to a route of these tests for the test of access, and whether answers have the texts of spans.
pub(super) fn examples(path: &str) -> Option<(bool, Vec<String>)> {
    let (has_spans, parameters): (bool, &[&str]) = match path {
        "/api/search/facets" => (
            true,
            &["", "q=%7B%7D%3E%3E%7B%7D&limit=50", "attribute=name", "attribute=event.note&attribute=.note"],
        ),
        "/api/metrics/peers" => (false, &["service=shop&name=&duration=1s", "service=&name=&duration=1s"]),
        "/api/metrics/services" | "/api/metrics/service-map" => (false, &[""]),
        _ => return None,
    };
    Some((has_spans, parameters.iter().map(|parameters| format!("{path}?{parameters}")).collect()))
}
