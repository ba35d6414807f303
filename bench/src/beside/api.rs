//! The same lookups and searches in the HTTP APIs of Tempo and of Jaeger.

use std::ops::Range;

use anyhow::Result;
use serde_json::{Value, json};
use vivace_api::PROTOBUF;
use vivace_proto::otlp::trace::TracesData;

/// Traces that a search asks for.
const LIMIT: &str = "20";

fn rfc_3339(seconds: u64) -> String {
    jiff::Timestamp::from_second(seconds.cast_signed()).expect("benchmarks run in the present").to_string()
}

/// An HTTP API for traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    /// Searches in TraceQL, and traces in protobuf.
    Tempo,
    /// Searches at `/api/traces`, which answers with full traces.
    Jaeger,
    /// Searches at `/api/v3/trace-summaries`, for versions that no longer have the other path.
    JaegerSummaries,
}

/// A search for spans of a service, as Jaeger's API requires one.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) name: &'static str,
    service: &'static str,
    /// The other condition in TraceQL.
    condition: &'static str,
    /// The same for Jaeger: a tag with its value, or a shortest duration.
    tag: Option<(&'static str, &'static str)>,
    duration_min: Option<&'static str>,
}

const SERVICE: Search =
    Search { name: "service", service: "frontend", condition: "", tag: None, duration_min: None };

pub(super) const SEARCHES: [Search; 4] = [
    Search { service: "checkout", ..SERVICE },
    Search { name: "errors", condition: "&& status = error", tag: Some(("error", "true")), ..SERVICE },
    Search {
        name: "attribute",
        condition: r#"&& span.http.route = "/checkout""#,
        tag: Some(("http.route", "/checkout")),
        ..SERVICE
    },
    Search { name: "duration", condition: "&& duration >= 100ms", duration_min: Some("100ms"), ..SERVICE },
];

/// Asks one server.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) http: vivace_api::Client,
    pub(super) api: Api,
}

/// An answer, with the traces that a search found or the spans of a trace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    pub(super) millis: f64,
    pub(super) found: usize,
}

impl Client {
    /// Changes to the newer search if the server lacks the older one, which was removed along with `/api/services`.
    pub(super) async fn detect(&mut self) -> Result<()> {
        if self.api == Api::Jaeger {
            let services = self.http.get("/api/services").send_unchecked().await?;
            if !services.json::<Value>().is_ok_and(|answer| answer.get("data").is_some()) {
                self.api = Api::JaegerSummaries;
            }
        }
        Ok(())
    }

    /// Looks up a trace. One that is not found has no spans.
    pub(super) async fn trace(&self, id: &[u8; 16]) -> Result<Measurement> {
        let accept = if self.api == Api::Tempo { PROTOBUF } else { "application/json" };
        let request = self.http.get(&format!("/api/traces/{}", hex::encode(id)));
        let answer = request.header("accept", accept).send_unchecked().await?;
        let millis = answer.millis;
        let found = if answer.status == 404 {
            0
        } else if self.api == Api::Tempo {
            let resources = answer.error_for_status()?.protobuf::<TracesData>()?.resource_spans;
            resources.iter().flat_map(|it| &it.scope_spans).map(|scope| scope.spans.len()).sum()
        } else {
            length(&answer.error_for_status()?.json::<Value>()?["data"][0]["spans"])
        };
        Ok(Measurement { millis, found })
    }

    /// Searches a range of seconds since the epoch.
    pub(super) async fn search(
        &self,
        search: &Search,
        &Range { start, end }: &Range<u64>,
    ) -> Result<Measurement> {
        let Search { service, condition, tag, duration_min, .. } = *search;
        let tags = tag.map(|(key, value)| json!({ key: value }).to_string());
        let jaeger = |names: [&'static str; 6], time: fn(u64) -> String| {
            let (service, duration_min) = (Some(service.into()), duration_min.map(str::to_owned));
            let values =
                [service, tags, duration_min, Some(time(start)), Some(time(end)), Some(LIMIT.into())];
            names.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?))).collect()
        };
        let (path, list, parameters): (_, _, Vec<(&str, String)>) = match self.api {
            Api::Tempo => {
                let query = format!(r#"{{ resource.service.name = "{service}" {condition} }}"#);
                let (start, end) = (start.to_string(), end.to_string());
                (
                    "search",
                    "traces",
                    vec![("q", query), ("start", start), ("end", end), ("limit", LIMIT.into())],
                )
            }
            Api::Jaeger => {
                let names = ["service", "tags", "minDuration", "start", "end", "limit"];
                ("traces", "data", jaeger(names, |seconds| (seconds * 1_000_000).to_string()))
            }
            Api::JaegerSummaries => {
                let names = [
                    "query.serviceName",
                    "query.attributes",
                    "query.durationMin",
                    "query.startTimeMin",
                    "query.startTimeMax",
                    "query.searchDepth",
                ];
                ("v3/trace-summaries", "summaries", jaeger(names, rfc_3339))
            }
        };
        let answer = self.http.get(&format!("/api/{path}")).query(&parameters).send().await?;
        Ok(Measurement { millis: answer.millis, found: length(&answer.json::<Value>()?[list]) })
    }
}

/// Servers leave empty lists out.
fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use http::Uri;

    use super::*;

    /// Traces that the search for errors finds at a mock of Jaeger, and spans of a trace that it has and of another.
    async fn found(routes: Router) -> [usize; 3] {
        let trace = get(async || r#"{"data":[{"spans":[{},{},{}]}]}"#);
        let routes = routes.route(&format!("/api/traces/{}", "01".repeat(16)), trace);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        let mut client = Client { http: vivace_api::Client::new(&base).unwrap(), api: Api::Jaeger };
        let ask = async {
            client.detect().await.unwrap();
            let search = client.search(&SEARCHES[1], &(60..360)).await;
            [search, client.trace(&[1; 16]).await, client.trace(&[2; 16]).await]
                .map(|answer| answer.unwrap().found)
        };
        tokio::select! {
            found = ask => found,
            ended = axum::serve(listener, routes).into_future() => panic!("the mock ended: {ended:?}"),
        }
    }

    /// Answers this query with `body`, and any other with an empty object.
    fn expecting(path: &str, query: &'static str, body: &'static str) -> Router {
        Router::new().route(
            path,
            get(move |uri: Uri| async move { if uri.query() == Some(query) { body } else { "{}" } }),
        )
    }

    #[tokio::test]
    async fn jaeger_is_searched_by_the_api_that_it_has() {
        let query =
            "service=frontend&tags=%7B%22error%22%3A%22true%22%7D&start=60000000&end=360000000&limit=20";
        let older = expecting("/api/traces", query, r#"{"data":[{},{}]}"#);
        assert_eq!(found(older.route("/api/services", get(async || r#"{"data":[]}"#))).await, [2, 3, 0]);
        let query = "query.serviceName=frontend&query.attributes=%7B%22error%22%3A%22true%22%7D\
                     &query.startTimeMin=1970-01-01T00%3A01%3A00Z&query.startTimeMax=1970-01-01T00%3A06%3A00Z\
                     &query.searchDepth=20";
        assert_eq!(
            found(expecting("/api/v3/trace-summaries", query, r#"{"summaries":[{}]}"#)).await,
            [1, 3, 0]
        );
    }
}
