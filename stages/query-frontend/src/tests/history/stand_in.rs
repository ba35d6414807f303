//! A stand-in for Tempo 3.1. A query-frontend evaluates the queries; requests and answers are changed so that they have
//! the limits and faults that Tempo was seen to have.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::{StatusCode, Uri};
use axum::routing::get;
use axum::{Json, Router};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use vivace_proto::otlp::trace::Span;
use vivace_traceql_syntax::ast::Visit;

use super::{S, filled_with};
use crate::Config;
use crate::tests::fixture::{Fixture, Options};

/// The attributes with floats, with integers, with lists, and with a dedicated column.
const FLOATS: &str = "span.price";
const INTEGERS: &str = "span.size";
const LISTS: &str = "span.list";
const DEDICATED: &str = "http.route";

type Asked = BTreeMap<String, String>;
type Answer = Result<Json<Value>, (StatusCode, &'static str)>;

struct Stored {
    exact: Fixture,
    /// Each span is a nanosecond earlier, so that times include their end and not their start.
    early: Fixture,
}

/// A build of the main branch has the version "".
pub(super) async fn tempo(version: &str, mut spans: Vec<Span>) -> Router {
    let exact = filled_with(spans.clone(), Options::default()).await;
    for span in &mut spans {
        span.start_time_unix_nano -= 1;
        span.end_time_unix_nano -= 1;
    }
    let config = Config { tempo_labels: true, ..Config::default() };
    let early = filled_with(spans, Options { config, ..Options::default() }).await;
    Router::new()
        .route("/api/status/buildinfo", get(Json(json!({"version": version}))))
        .route("/api/metrics/{kind}", get(metrics))
        .route("/api/search", get(search))
        .route("/api/v2/search/{*tags}", get(tags))
        .fallback_service(exact.router.clone())
        .with_state(Arc::new(Stored { exact, early }))
}

/// A constant matches only numbers of its own type, and only from the right.
fn typed(query: &str) -> String {
    let spaced = query.replace('(', "( ").replace(')', " )");
    let mut words: Vec<_> = spaced.split(' ').collect();
    for at in 2..words.len() {
        let is_number = |word: &str| word.parse::<f64>().is_ok();
        let is_missed = match (words[at - 2], words[at]) {
            (FLOATS, constant) => is_number(constant) && !constant.contains('.'),
            (INTEGERS, constant) => is_number(constant) && constant.contains('.'),
            (constant, FLOATS | INTEGERS) => is_number(constant),
            _ => false,
        };
        if is_missed && words[at - 1].starts_with(['<', '>', '=', '!']) {
            words[at - 2..=at].copy_from_slice(&["false", "", ""]);
        }
    }
    words.join(" ")
}

async fn evaluate(fixture: &Fixture, uri: &Uri, mut asked: Asked) -> Value {
    if let Some(Ok(query)) = asked.get("q").map(|text| vivace_traceql_syntax::parse(text)) {
        assert!(query.attributes().all(|attribute| attribute.role().is_none()), "{asked:?}");
    }
    asked.entry("q".into()).and_modify(|query| *query = typed(query));
    let pairs =
        asked.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    fixture.get(&format!("{}?{}", uri.path(), Vec::from_iter(pairs).join("&")), &[]).await.json()
}

fn take_list(list: &mut Value) -> Vec<Value> {
    list.as_array_mut().map(std::mem::take).unwrap_or_default()
}

fn take_time(asked: &mut Asked) -> [u64; 2] {
    ["start", "end"].map(|name| asked.remove(name).unwrap().parse().unwrap())
}

fn scale(series: &mut Value, factor: f64) {
    if let Some(value) = series["value"].as_f64() {
        series["value"] = (value * factor).into();
    }
    for sample in series.get_mut("samples").and_then(Value::as_array_mut).into_iter().flatten() {
        scale(sample, factor);
    }
}

async fn metrics(State(stored): State<Arc<Stored>>, uri: Uri, Query(asked): Query<Asked>) -> Answer {
    let (query, [start, end]) = (asked["q"].clone(), take_time(&mut asked.clone()));
    let (filter, function) = query.rsplit_once(" | ").unwrap();
    if end - start > 3600 * S {
        return Err((
            StatusCode::BAD_REQUEST,
            "metrics query time range exceeds the maximum allowed duration of 1h0m0s",
        ));
    }
    if function.split(" by(").nth(1).is_some_and(|keys| keys.matches(',').count() >= 5) {
        return Err((StatusCode::BAD_REQUEST, "metrics group by 6 values not yet supported"));
    }
    let mut all = take_list(&mut evaluate(&stored.early, &uri, asked).await["series"]);
    let argument = function.split(['(', ')']).nth(1).unwrap();
    let (is_histogram, is_compare) = (function.starts_with("histogram"), function.starts_with("compare"));
    if is_histogram && argument.starts_with("span.") {
        all.retain(|series| {
            argument != FLOATS && series["labels"][0]["value"]["doubleValue"].as_f64() >= Some(2.0)
        });
    }
    for series in &mut all {
        // Some spans lack the attribute.
        if function.starts_with("sum") && argument.starts_with("span.") && !filter.contains(argument) {
            *series = json!({"labels": series["labels"]});
        }
        if argument == "trace:duration" && !is_histogram {
            scale(series, 1e9);
        }
        let mut labels = take_list(&mut series["labels"]);
        for label in &mut labels {
            if is_compare && filter.contains(&format!("{} ", label["key"].as_str().unwrap())) {
                scale(series, if filter.contains(" || name") { 1.5 } else { 2.0 });
            }
            if label["key"] == LISTS {
                label["value"] = json!({"stringValue": "nil"});
            }
        }
        series["labels"] = labels.into();
    }
    if is_compare {
        let text = |key: &str, text: &str| json!({"key": key, "value": {"stringValue": text}});
        let lacking =
            |kind| json!({"labels": [text("__meta_type", kind), text("span.http.url", "nil")], "value": 7});
        all.extend(["baseline", "baseline_total"].map(lacking));
    }
    Ok(Json(json!({"series": all})))
}

/// It returns all matching spans of the traces that touch the time, which includes its end.
async fn search(State(stored): State<Arc<Stored>>, uri: Uri, Query(mut asked): Query<Asked>) -> Answer {
    let [start, end] = take_time(&mut asked);
    if asked["spss"].parse::<u32>().unwrap() > 100 || end - start > 168 * 3600 {
        return Err((StatusCode::BAD_REQUEST, "the request exceeds a limit"));
    }
    let limit = asked.insert("limit".into(), "500".into()).unwrap().parse().unwrap();
    let mut traces = take_list(&mut evaluate(&stored.exact, &uri, asked).await["traces"]);
    traces.retain(|trace| {
        let first: u64 = trace["startTimeUnixNano"].as_str().unwrap().parse().unwrap();
        first <= end * S && first + trace["durationMs"].as_u64().unwrap() * 1_000_000 >= start * S
    });
    traces.truncate(limit);
    Ok(Json(json!({"traces": traces})))
}

/// It lists those of whole blocks, without dedicated columns.
async fn tags(State(stored): State<Arc<Stored>>, uri: Uri, Query(mut asked): Query<Asked>) -> Json<Value> {
    if uri.path().contains(DEDICATED) {
        return Json(json!({}));
    }
    take_time(&mut asked);
    asked.insert("since".into(), "24h".into());
    let mut answer = evaluate(&stored.exact, &uri, asked).await;
    for scope in answer.get_mut("scopes").and_then(Value::as_array_mut).into_iter().flatten() {
        scope["tags"].as_array_mut().unwrap().retain(|name| name != DEDICATED);
    }
    Json(answer)
}
