//! Changes, tables, heatmaps and environments, of a gateway that calls a service with a bad deploy.

mod new_errors;
mod records;
mod scopes;

use serde_json::json;
use vivace_model::ByteSize;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, FoundTable, SearchJob};
use vivace_proto::otlp::trace::span::Link;
use vivace_proto::otlp::trace::{ResourceSpans, Status};
use vivace_query_fixture::digest_blocks;
use vivace_query_fixture::scripted::Scripted;
use vivace_testkit::{attribute, of_resource, of_service};
use vivace_traceql_evaluation::LabelKey;

use super::*;

/// Ten minutes in two environments. In the last three, production runs a version that takes 200 ms in place of 20.
async fn deployed() -> Caller {
    deployed_at(420).await
}

/// The same, but the version arrives at this second.
async fn deployed_at(arrival: u64) -> Caller {
    deployed_beside(arrival, Vec::new()).await
}

/// The same, with these further spans.
async fn deployed_beside(arrival: u64, mut all: Vec<ResourceSpans>) -> Caller {
    for second in 0..600 {
        let (key, environment) =
            [("deployment.environment.name", "production"), ("deployment.environment", "staging")]
                [second as usize % 2];
        let is_new = environment == "production" && second >= arrival;
        let is_bad = environment == "production" && second >= 420;
        let (start, millis) = (BEGIN + second * S, if is_bad { 200 } else { 20 });
        for (id, service, kind, millis) in
            [(1, "gateway", 2, millis + 2), (2, "orders", 2, millis), (3, "orders", 3, 1)]
        {
            let span = Span {
                trace_id: u128::from(second + 1).to_be_bytes().to_vec(),
                start_time_unix_nano: start,
                end_time_unix_nano: start + millis * 1_000_000,
                ..span(id, id - 1, kind, vec![])
            };
            let version = attribute("service.version", if is_new && id > 1 { "2" } else { "1" });
            all.push(of_resource(
                vec![
                    attribute("service.name", service),
                    version,
                    attribute(key, environment),
                    attribute("team", service),
                ],
                vec![span],
            ));
        }
    }
    Caller::of_block(all).await
}

/// Four services with a thousand operations each, during the same ten minutes.
fn wide_services() -> Vec<ResourceSpans> {
    let of_wide_service = |service: u64| {
        let request = |number: u64| Span {
            trace_id: u128::from((service + 1) << 32 | number).to_be_bytes().to_vec(),
            name: format!("operation {}", number % 1000),
            start_time_unix_nano: BEGIN + number % 600 * S,
            end_time_unix_nano: BEGIN + number % 600 * S + 1_000_000,
            ..span(1, 0, 2, vec![])
        };
        of_service(&format!("wide {service}"), (0..6000).map(request).collect())
    };
    (0..4).map(of_wide_service).collect()
}

#[tokio::test]
async fn a_table_of_very_many_rows_has_longer_steps() {
    let mut caller = deployed_beside(420, wide_services()).await;
    caller.range = BEGIN..BEGIN + 600 * S;
    let table =
        async |caller: &Caller, by: &str| caller.get(&format!("/api/metrics/breakdown?q=%7B%7D&{by}")).await;
    assert_eq!(table(&caller, "by=service&by=operation").await["timeline"]["stepMs"], 5000);

    let request = |number: u64| Span {
        trace_id: u128::from(number + 1).to_be_bytes().to_vec(),
        name: format!("operation {}", word(number % 4000)),
        start_time_unix_nano: BEGIN + number % 599 * S,
        end_time_unix_nano: BEGIN + number % 599 * S + 1_000_000,
        ..span(1, 0, 2, vec![])
    };
    let mut caller = Caller::of_block(vec![of_service("wide", (0..100_000).map(request).collect())]).await;
    caller.range = BEGIN..BEGIN + 600 * S;

    let answer = table(&caller, "by=service&by=operation").await;
    assert!(answer["timeline"]["stepMs"].as_u64().unwrap() > 5000, "{}", answer["timeline"]);
    assert_eq!(answer["rows"][0]["requests"], 25);
}

#[tokio::test]
async fn a_table_gets_longer_steps_if_its_many_rows_end_before_the_range_does() {
    let request = |number: u64| Span {
        trace_id: u128::from(number + 1).to_be_bytes().to_vec(),
        name: format!("operation {}", word(number % 2000)),
        start_time_unix_nano: NOW.0 - (4 * 3600 - number % 3599) * S,
        end_time_unix_nano: NOW.0 - (4 * 3600 - number % 3599) * S + 1_000_000,
        ..span(1, 0, 2, vec![])
    };
    let block = TracesData { resource_spans: vec![of_service("batch", (0..40_000).map(request).collect())] };
    let querier = vivace_querier::Config { search_group_bytes_max: ByteSize::mib(3), ..Default::default() };
    let mut caller =
        Caller::with(Options { querier, ..Options::default() }, &[block], TracesData::default()).await;
    caller.range = NOW.0 - 4 * 3600 * S..NOW.0;

    let answer = caller.get("/api/metrics/breakdown?q=%7B%7D&by=service&by=operation").await;
    assert!(answer["timeline"]["points"].as_u64().unwrap() <= 17, "{}", answer["timeline"]);
    assert_eq!(answer["rows"][0]["requests"], 20);
}

#[tokio::test]
async fn services_with_too_many_operations_do_not_keep_those_of_others_from_being_compared() {
    let mut caller = deployed_beside(420, wide_services()).await;
    caller.range.start = NOW.0 - 7 * 1440 * 60 * S;

    let answer = caller.get("/api/changes?").await;
    assert_eq!(list(&answer, "services").len(), 6);
    assert_eq!(answer["changes"][0]["operation"], "work", "{answer}");
    assert!(answer["message"].as_str().unwrap().contains("only compared as a whole"), "{answer}");
}

#[tokio::test]
async fn only_the_last_hours_are_replayed_while_many_spans_are_not_counted() {
    let request = |minute: u64| Span {
        trace_id: u128::from(minute + 1).to_be_bytes().to_vec(),
        start_time_unix_nano: NOW.0 - (minute + 1) * 60 * S,
        end_time_unix_nano: NOW.0 - (minute + 1) * 60 * S + 1_000_000,
        ..span(1, 0, 2, vec![])
    };
    let blocks = [TracesData { resource_spans: vec![of_service("orders", (0..600).map(request).collect())] }];

    for (claimed_rows, is_too_large) in [(None, false), (Some(25_000_000), true)] {
        let options = Options { claimed_rows, ..Options::default() };
        let mut caller = Box::pin(Caller::with(options, &blocks, TracesData::default())).await;
        let fixture = &caller.fixture;
        digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 1).await.unwrap();
        caller.range.start = NOW.0 - 1440 * 60 * S;

        for path in ["/api/changes?", "/api/changes?service=orders"] {
            let answer = caller.get(path).await;
            assert_eq!(answer["services"][0]["requests"], 600, "{answer}");

            let message = answer["message"].as_str().unwrap_or_default();
            assert_eq!(message.contains("earlier incidents may be missing"), is_too_large, "{answer}");
        }
    }
}

/// A span a second in each partition, for the first grouping of a job.
fn steady_series(job: &SearchJob) -> Found {
    let search = job.search.as_ref().unwrap();
    let Some(Kind::Series(kind)) = &search.kind else { return Found::Drawn(Default::default()) };

    let labels = kind.groupings.first().map_or(0, |shape| shape.labels);
    let mut table = FoundTable {
        values: Vec::from_iter(
            [LabelKey::text("orders"), LabelKey::Nil].map(|value| value.message().unwrap_or_default()),
        ),
        labels,
        keys: (0..labels).map(|label| label.min(1)).collect(),
        ..FoundTable::default()
    };
    for interval in 0..kind.intervals {
        let start = kind.grid_start + u64::from(interval) * kind.step;
        let nanos = (start + kind.step).min(search.end).saturating_sub(start.max(search.start));
        if nanos >= S {
            table.groups.push(0);
            table.intervals.push(interval);
            table.counts.push(nanos / S);
        }
    }
    let tables = if kind.groupings.is_empty() { Vec::new() } else { vec![table] };
    Found::Series(FoundSeries { tables, ..FoundSeries::default() })
}

#[tokio::test(start_paused = true)]
async fn a_month_that_takes_too_long_says_so_and_has_its_own_rates() {
    const DAY: u64 = 86_400 * S;
    let pause = |job: &SearchJob| {
        let search = job.search.as_ref().unwrap();
        let is_of_older_days =
            (NOW.0 - 2 * DAY..NOW.0 - DAY).contains(&search.end) || search.start < NOW.0 - 32 * DAY;
        if is_of_older_days { Duration::from_hours(1) } else { Duration::ZERO }
    };
    let fixture = Scripted::with_pause(pause, |job| Ok(steady_series(job))).fixture(Config::default()).await;
    let caller = Caller { fixture, range: NOW.0 - 30 * DAY..NOW.0, mask: None };

    let answer = caller.get("/api/changes?").await;
    assert!(answer["message"].as_str().unwrap().contains("may be missing: that took too long"), "{answer}");
    assert!(answer["comparedSinceMs"].as_u64().unwrap() * 1_000_000 > NOW.0 - 2 * DAY);
    assert_eq!(answer["changes"], json!([]));

    let service = &answer["services"][0];
    assert_eq!(service["requests"], 4 * 30 * DAY / S);
    assert_eq!(service["rate"], 4.0);
}

#[tokio::test]
async fn a_long_range_counts_each_request_once_however_it_was_nested_then() {
    let trace = |hours_ago: u64, is_nested: bool| {
        let server = |id, parent, name: &str| Span {
            trace_id: u128::from(hours_ago).to_be_bytes().to_vec(),
            name: name.into(),
            start_time_unix_nano: NOW.0 - hours_ago * 3600 * S,
            end_time_unix_nano: NOW.0 - hours_ago * 3600 * S + S,
            ..span(id, parent, 2, vec![])
        };
        let outer_service = if is_nested { "orders" } else { "gateway" };
        [
            of_service(outer_service, vec![server(1, 0, "batch")]),
            of_service("orders", vec![server(2, 1, "get")]),
        ]
    };

    for (was_nested, is_nested) in [(false, true), (true, true), (true, false)] {
        let traces = (1..60)
            .flat_map(|hours_ago| trace(hours_ago, if hours_ago < 30 { is_nested } else { was_nested }));
        let caller =
            Caller { range: NOW.0 - 144 * 3600 * S..NOW.0, ..Caller::of_block(traces.collect()).await };

        let answer = caller.get("/api/metrics/services?").await;
        let orders = list(&answer, "services").iter().find(|service| service["name"] == "orders").unwrap();
        assert_eq!(json!([orders["requests"], answer["message"]]), json!([59, null]));
    }
}

#[tokio::test]
async fn a_change_is_named_once_at_its_visible_source() {
    let mut caller = deployed().await;
    for minutes in [2, 15, 7 * 1440] {
        caller.range.start = NOW.0 - minutes * 60 * S;
        let answer = caller.get("/api/changes?environment=production").await;
        assert_eq!(
            texts(list(&answer, "changes"), "summary"),
            ["gateway work is 9.2 times slower, because of orders"],
            "{answer}"
        );
        let change = &answer["changes"][0];
        assert_eq!(
            json!([change["version"], change["affected"], answer["message"]]),
            json!(["2", ["gateway"], null])
        );
        assert!(change["sinceMs"].as_u64().unwrap().abs_diff((BEGIN + 420 * S) / 1_000_000) < 60_000);
        assert_eq!(texts(list(&answer, "services"), "name"), ["orders", "gateway"]);
        assert!((answer["services"][0]["rate"].as_f64().unwrap() - 0.5).abs() < 0.02);
    }
    assert_eq!(caller.get("/api/changes?environment=staging").await["changes"], json!([]));
    caller.mask = Some(r#"{ resource.service.name = "gateway" }"#);
    let answer = caller.get("/api/changes?").await;
    assert_eq!(texts(list(&answer, "changes"), "service"), ["gateway"]);
    assert!(!answer.to_string().contains("orders"), "{answer}");
}

#[tokio::test]
async fn a_service_stays_listed_for_hours_after_its_last_span() {
    let mut caller = Caller::of_block(vec![of_service("a", vec![span(1, 0, 2, vec![])])]).await;
    caller.range = NOW.0 + 20_000 * S..NOW.0 + 20_900 * S;
    let service = &caller.get("/api/changes?").await["services"][0];
    assert!(service["lastSeenMs"].as_u64().unwrap() - BEGIN / 1_000_000 <= 900_000, "{service}");
}

#[tokio::test]
async fn rows_count_what_their_queries_find_in_the_environment() {
    let mut caller = deployed().await;
    caller.range.start += 20 * S;
    let environments = caller.get("/api/metrics/environments?").await;
    assert_eq!(texts(list(&environments, "environments"), "name"), ["production", "staging"]);
    for mask in [None, Some("{ kind = server }")] {
        caller.mask = mask;
        for (route, field, expected) in [
            ("changes?service=orders", "services", &[290][..]),
            ("metrics/services?", "services", &[290, 290]),
            ("metrics/service-map?", "edges", &[290]),
            ("metrics/breakdown?service=orders&by=caller&by=pod", "rows", &[290]),
            ("metrics/breakdown?service=orders&by=service.version", "rows", &[200, 90]),
        ] {
            let answer = caller.get(&format!("/api/{route}&environment=production")).await;
            assert_eq!(list(&answer, field).len(), expected.len(), "{answer}");
            for (row, expected) in list(&answer, field).iter().zip(expected) {
                let found = caller.count(row["query"].as_str().unwrap()).await;
                assert!(row["requests"] == found && found == *expected, "{route}: {found} {row}");
            }
        }
    }
    let heatmap = caller.get("/api/metrics/heatmap?service=orders").await;
    let row = |row: usize| list(&heatmap, "counts").iter().filter_map(|it| it[row].as_u64()).sum::<u64>();
    assert_eq!([row(0), row(list(&heatmap, "bounds").len() - 2)], [490, 90]);
}

#[tokio::test]
async fn slow_requests_are_compared_with_requests_of_their_operation() {
    let query = encoded(r#"{ resource.service.name = "orders" } | compare({ duration > 100ms })"#);
    let answer = deployed().await.get(&format!("/api/metrics/differences?alike=true&q={query}")).await;
    let expected = "100 % of the selected spans have service.version = 2, and 0 % of the others. This compares only orders work.";
    assert_eq!(json!([answer["summary"], answer["others"]]), json!([expected, 510]));
}

#[tokio::test]
async fn a_few_slow_statements_do_not_bring_all_statements_into_the_baseline() {
    let kind = |id| if (11..=290).contains(&id) { 3 } else { 2 };
    let spans = (1..=300).map(|id| span(id, 0, kind(id), vec![])).collect();
    let caller = Caller::of_block(vec![of_service("a", spans)]).await;
    let query = encoded("{ } | compare({ duration > 285ms })");
    let answer = caller.get(&format!("/api/metrics/differences?alike=true&q={query}")).await;
    assert_eq!(
        answer["summary"],
        "No attribute differs. This compares only a work, with 67 % of the selected spans."
    );
    assert_eq!(answer["others"], 10);
}

#[tokio::test]
async fn a_harmless_version_is_explained_only_until_the_next_change() {
    let answer = deployed_at(80).await.get("/api/changes?environment=production").await;
    let [slower, version] = list(&answer, "changes") else { panic!("{answer}") };
    assert_eq!(json!([slower["version"], version["summary"]]), json!([null, "orders runs version 2"]));
    assert_eq!(version["explain"]["end"], json!((slower["sinceMs"].as_u64().unwrap() / 1000).to_string()));
}

#[tokio::test]
async fn the_curve_of_a_deploy_has_the_mean_of_its_service_in_short_and_long_ranges() {
    for length in [600 * S, 3600 * S] {
        let caller = deployed_at(80).await;
        let caller = Caller { range: caller.range.end - length..caller.range.end, ..caller };
        let answer = caller.get("/api/changes?environment=production").await;

        let [_, version] = list(&answer, "changes") else { panic!("{answer}") };
        let means: Vec<_> = list(version, "curve").iter().filter_map(Json::as_f64).collect();
        assert_eq!((means.first(), means.last()), (Some(&20e6), Some(&200e6)), "{version}");
    }
}

/// A message each second, which has waited `wait(second)` milliseconds. A linked consumer begins a new trace.
fn messages(is_linked: bool, wait: impl Fn(u64) -> u64) -> TracesData {
    let at = |trace: u64, start: u64, span: Span| Span {
        trace_id: u128::from(trace + 1).to_be_bytes().to_vec(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 1_000_000,
        ..span
    };
    let message = |second: u64| {
        let taken = BEGIN + second * S;
        let producer = at(second, taken - (wait(second) + 1) * 1_000_000, span(1, 0, 4, vec![]));
        let Span { trace_id, span_id, .. } = producer.clone();
        let links = vec![Link { trace_id, span_id, ..Link::default() }];
        let (trace, parent) = if is_linked { (second + 1000, 0) } else { (second, 1) };
        (producer, at(trace, taken, Span { links, ..span(2, parent, 5, vec![]) }))
    };
    let (producers, consumers) = (0..600).map(message).unzip();
    TracesData { resource_spans: vec![of_service("orders", producers), of_service("mailer", consumers)] }
}

async fn queued(is_linked: bool, wait: fn(u64) -> u64) -> Caller {
    // All traces are in one partition, whatever their ids.
    let config = Config { partition_pruning: false, ..Config::default() };
    Caller::new(config, &[messages(is_linked, wait)], TracesData::default()).await
}

#[tokio::test]
async fn a_short_wait_is_found_by_parents_and_explained_by_links_too() {
    for is_linked in [false, true] {
        let mut caller = queued(is_linked, |second| if second < 420 { 20 } else { 4000 }).await;
        let answer = caller.get("/api/changes?").await;
        caller.range.start = BEGIN + 420 * S;
        if !is_linked {
            assert_eq!(texts(list(&answer, "changes"), "summary"), ["mailer is 4 s behind its queue"]);
            let since_ms = answer["changes"][0]["sinceMs"].as_u64().unwrap();
            assert!(since_ms.abs_diff(caller.range.start / 1_000_000) < 60_000);
        }

        let route = format!("/api/explain?baseline=before&q={}", encoded("{ kind = consumer }"));
        let answer = caller.get(&route).await;
        assert_eq!(answer["summary"], "Messages wait 4.00 s in the queue");
        assert!(!answer["notes"].to_string().contains("not found"), "{answer}");
        assert_eq!(answer["tree"][1]["window"]["ms"].as_f64().map(f64::round), Some(4000.0));
        if is_linked {
            caller.mask = Some("{ kind = consumer }");
            assert_eq!(caller.get(&route).await["verdict"], "unchanged");
        }
    }
    let batched = queued(false, |second| second % 10 * 1000).await;
    assert_eq!(batched.get("/api/changes?").await["changes"], json!([]), "long waits are usual here");
}

#[tokio::test]
async fn an_explanation_says_that_producers_are_too_far_back() {
    let mut caller = queued(true, |second| if second < 597 { 20 } else { 3 * 3_600_000 }).await;
    caller.range.start = BEGIN + 540 * S;

    let answer = caller.get(&format!("/api/explain?q={}", encoded("{ kind = consumer }"))).await;

    let note = "of the linked messages (3 of 60 followed links), whose producer was not found.";
    assert!(answer["notes"].to_string().contains(note), "{answer}");
}

#[tokio::test]
async fn unknown_waits_are_a_share_of_all_messages_though_few_links_are_followed() {
    let caller = queued(true, |_| 3 * 3_600_000).await;

    let answer = caller.get(&format!("/api/explain?q={}", encoded("{ kind = consumer }"))).await;

    let note = "unknown for 100 % of the linked messages (100 of 100 followed links)";
    assert_eq!(answer["window"]["requests"], 600);
    assert!(answer["notes"].to_string().contains(note), "{answer}");
}

#[tokio::test]
async fn an_unknown_attribute_and_an_ignored_sample_get_a_hint() {
    let spans = vec![span(1, 0, 2, vec![attribute("cloud.availability_zone", "a")])];
    let caller = Caller::of_block(vec![of_service("a", spans)]).await;
    let hint = "No span has `.zone`, but there is `span.cloud.availability_zone`.";
    assert_eq!(caller.get("/api/metrics/breakdown?by=zone").await["hint"], hint);
    let answer = caller.fixture.get("/api/search/check?q={}|rate()with(sample=7)", &[]).await.json();
    assert_eq!(answer["problem"], "`sample=7` is ignored: a sample is `true`, or a share between 0 and 1.");
}

#[tokio::test]
async fn an_error_group_names_the_hosts_that_its_clients_called() {
    let failed = |id, kind, host| Span {
        status: Some(Status { code: 2, message: "reset".into() }),
        ..span(id, 0, kind, vec![attribute("server.address", host)])
    };
    let spans = vec![failed(1, 3, "bank"), failed(2, 3, "fraud"), failed(3, 2, "own")];
    let answer = Caller::of_block(vec![of_service("a", spans)]).await.get("/api/metrics/errors?").await;
    assert_eq!(answer["groups"][0]["hosts"], json!(["bank", "fraud"]));
}

#[tokio::test]
async fn only_the_row_that_has_changed_has_a_trend() {
    let mut caller = deployed().await;
    for minutes in [5, 15] {
        caller.range.start = NOW.0 - minutes * 60 * S;
        let answer = caller.get("/api/metrics/breakdown?service=orders&by=deployment.environment.name").await;

        let [production, others] = list(&answer, "rows") else { panic!("{answer}") };
        assert_eq!(texts(list(production, "trends"), "kind"), ["slower"], "{minutes} minutes");
        assert_eq!(json!([production["values"], others["trends"]]), json!([["production"], []]));
        let since_ms = production["trends"][0]["sinceMs"].as_u64().unwrap();
        assert!(since_ms.abs_diff((BEGIN + 420 * S) / 1_000_000) < 60_000, "{since_ms}");
    }
}
