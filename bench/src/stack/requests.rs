//! The queries of the benchmark, and what is compared of their answers.

use std::ops::Range;

use anyhow::Result;
use serde_json::Value;
use vivace_api::{Client, Response};

/// A request without its time range.
#[derive(Debug)]
pub(super) struct Query {
    pub(super) name: &'static str,
    /// With all parameters but `q`.
    path: String,
    traceql: Option<String>,
}

const RATE: &str = "{ } | rate() by (resource.service.name)";
const SLOWEST: &str = "/api/search?order=slowest&limit=10&spss=1";

impl Query {
    pub(super) fn new(name: &'static str, path: &str, traceql: Option<&str>) -> Self {
        Self { name, path: path.into(), traceql: traceql.map(str::to_owned) }
    }

    /// One query of each kind.
    pub(super) fn kinds(request_id: &str) -> [Self; 7] {
        let rare = format!(r#"{{ span.request.id = "{request_id}" }}"#);
        [
            Self::new("20 newest errors", "/api/search", Some("{ status = error }")),
            Self::new("a rare value", "/api/search", Some(&rare)),
            Self::new("the same, with `>>`", "/api/search", Some(&format!("{rare} >> {{ kind = client }}"))),
            Self::new("services", "/api/metrics/services", None),
            Self::new("`rate() by (service)`", "/api/metrics/query_range?step=30s", Some(RATE)),
            Self::new("the slowest traces", SLOWEST, Some("{ }")),
            Self::new("service map", "/api/metrics/service-map", None),
        ]
    }

    /// Queries that Tempo answers, too.
    pub(super) fn shared_with_tempo(trace_id: &[u8; 16], request_id: &str) -> [Self; 7] {
        let [errors, rare, structural, _, rate, ..] = Self::kinds(request_id);
        let p95 = "{ span.http.route != nil } | quantile_over_time(duration, 0.95) by (span.http.route)";
        [
            Self::new("a trace by id", &format!("/api/v2/traces/{}", hex::encode(trace_id)), None),
            Self { name: "20 errors", ..errors },
            rare,
            structural,
            rate,
            Self::new("p95 by route", "/api/metrics/query_range?step=30s", Some(p95)),
            Self::new("a count of all spans", "/api/metrics/query", Some("{ } | count_over_time()")),
        ]
    }

    /// An overview of all services that is loaded at once. The command `company` measures the web UI's own start page.
    pub(super) fn start_page() -> [Self; 5] {
        let newest = "/api/search?order=newest&limit=10&spss=1";
        let failed = "{ nestedSetParent < 0 && status = error }";
        let other = format!("{failed} !>> {{ nestedSetParent >= 0 && status = error }}");
        [
            Self::new("page: services", "/api/metrics/services?step=30s", None),
            Self::new("page: errors by origin", "/api/metrics/errors?limit=10", None),
            Self::new("page: slowest traces", SLOWEST, Some("{ }")),
            Self::new("page: failed requests", newest, Some(failed)),
            Self::new("page: other errors", newest, Some(&other)),
        ]
    }

    pub(super) fn rate_of_day() -> Self {
        Self::new("`rate()` of a day", "/api/metrics/query_range?step=5m", Some(RATE))
    }

    /// Returns a response of any status.
    pub(super) async fn send(&self, api: &Client, range: &Range<u64>) -> Result<Response> {
        let traceql = self.traceql.as_ref().map(|traceql| ("q", traceql));
        Ok(api.get(&self.path).query(traceql.as_slice()).during(range).send_unchecked().await?)
    }
}

/// Removes what depends on how spans are divided into blocks and jobs: statistics, and the choice of examples.
pub(super) fn comparable(mut answer: Value) -> Value {
    let remove = |object: &mut Value, field| drop(object.as_object_mut().map(|fields| fields.remove(field)));
    remove(&mut answer, "metrics");
    for (list, field) in [("series", "exemplars"), ("groups", "traceID"), ("groups", "spanID")] {
        let items = answer.get_mut(list).and_then(Value::as_array_mut);
        items.into_iter().flatten().for_each(|item| remove(item, field));
    }
    answer
}
