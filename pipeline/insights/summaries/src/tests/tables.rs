//! Tests of the tables of groups, spans and traces.

use vivace_model::ByteSize;
use vivace_proto::otlp::trace::Status;
use vivace_testkit::of_resource;

use super::*;

const BILLING: &str = "%7Bresource.service.name%3D%22billing%22%7D";

/// Only the gateway knows the customer. Request N starts N half seconds after the beginning, and its call of billing
/// takes N ms. Every tenth call fails, and every second has tokens.
async fn with_requests(config: Config, requests: u64, customers: u64) -> Caller {
    let mut parts: [TracesData; 3] = Default::default();
    for number in 1..=requests {
        let start = BEGIN + number * S / 2;
        let timed = |span: Span, millis: u64| Span {
            trace_id: u128::from(number).to_be_bytes().to_vec(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + millis * 1_000_000,
            ..span
        };

        let root = span(1, 0, 2, vec![attribute("customer.id", format!("c{}", number % customers))]);
        let tokens = (number % 2 == 0).then(|| attribute("tokens.used", number as i64));
        let status = (number % 10 == 0).then(|| Status { code: 2, ..Status::default() });
        let call = Span { status, ..span(2, 1, 2, Vec::from_iter(tokens)) };

        parts[number as usize % 3].resource_spans.push(of_service("gateway", vec![timed(root, number + 1)]));
        parts[number as usize / 2 % 3].resource_spans.push(of_service("billing", vec![timed(call, number)]));
    }

    let [first, second, recent] = parts;
    Caller::new(config, &[first, second], recent).await
}

/// The texts of a column, joined by commas.
fn column(table: &Json, key: &str) -> String {
    let index = texts(list(table, "columns"), "key").iter().position(|known| *known == key);
    let index = index.unwrap_or_else(|| panic!("no column {key}: {table}"));
    let cells = list(table, "rows").iter().map(|row| row["cells"][index]["text"].as_str().unwrap_or("-"));
    Vec::from_iter(cells).join(",")
}

#[tokio::test]
async fn groups_take_a_key_from_the_root_and_each_has_the_query_of_its_spans() {
    let caller = with_requests(Config::default(), 20, 2).await;
    let path = format!("/api/tables/groups?q={BILLING}&by=customer.id&column=tokens.used&target=12ms");
    let path = format!("{path}&measure=mean&measure=p90&measure=max");

    let table = caller.get(&format!("{path}&sort=p95")).await;
    for (key, cells) in [
        ("root.customer.id", "c0,c1"),
        ("count", "10,10"),
        ("errors", "2,0"),
        ("errorRate", "20 %,0 %"),
        ("mean", "11.0 ms,10.0 ms"),
        ("p95", "19.9 ms,18.9 ms"),
        ("max", "20.0 ms,19.0 ms"),
        ("total", "110 ms,100 ms"),
        ("good", "50 %,60 %"),
        ("sum(tokens.used)", "110,-"),
    ] {
        assert_eq!(column(&table, key), cells, "{key}");
    }
    for query in texts(list(&table, "rows"), "query") {
        assert_eq!(caller.count(query).await, 10, "{query}");
    }

    let keys = texts(list(&table, "columns"), "key");
    for (index, key) in keys.into_iter().enumerate().skip(1) {
        let first = caller.get(&format!("{path}&sort={key}&limit=1")).await;
        let unit = if first["columns"][index]["kind"] == "duration" { 1e9 } else { 1.0 };
        let charted = caller.measure(first["chart"].as_str().unwrap()).await * unit;
        let shown = first["rows"][0]["cells"][index]["number"].as_f64().unwrap();
        assert!((charted / shown - 1.0).abs() < 1e-6, "{key}: {charted} in the chart, {shown} in the table");
    }

    let misspelt = caller.get("/api/tables/groups?by=span.custmer.id").await;
    assert_eq!(column(&misspelt, "span.custmer.id"), "-");
    assert!(misspelt["hint"].as_str().unwrap().contains("span.customer.id"), "{misspelt}");
}

#[tokio::test]
async fn mean_p90_and_max_come_only_on_request() {
    let caller = with_requests(Config::default(), 20, 2).await;
    let path = format!("/api/tables/groups?q={BILLING}&by=service&format=csv");

    for (choices, durations) in [
        ("", "p50_ms,p95_ms,p99_ms"),
        ("sort=mean", "mean_ms,p50_ms,p95_ms,p99_ms"),
        ("sort=p90&measure=max", "p50_ms,p90_ms,p95_ms,p99_ms,max_ms"),
    ] {
        let (_, csv) = caller.send(&format!("{path}&{choices}")).await;
        assert_eq!(
            csv.lines().next().unwrap(),
            format!("service,count,errors,errorRate,{durations},total_ms")
        );
    }

    let (_, csv) = caller.send(&format!("{path}&column=max&sort=max")).await;
    assert!(csv.contains("p99_ms,total_ms,sum(max)\r\n"), "{csv}");

    let (status, refusal) = caller.send(&format!("{path}&measure=p75")).await;
    assert!(status == 400 && refusal.contains("one of mean, p90, max"), "{refusal}");
}

#[tokio::test]
async fn more_groups_than_series_are_all_sorted_and_too_many_are_refused() {
    let path = format!("/api/tables/groups?q={BILLING}&by=root.customer.id&sort=p95&limit=2&format=csv");
    let config = |kib| Config { series_max: 10, group_bytes_max: ByteSize::kib(kib), ..Config::default() };

    for kib in [10_000, 600] {
        let (_, csv) = with_requests(config(kib), 1000, 5000).await.send(&path).await;
        assert_eq!(
            Vec::from_iter(csv.lines()),
            [
                "root.customer.id,count,errors,errorRate,p50_ms,p95_ms,p99_ms,total_ms",
                "c1000,1,1,1,1000,1000,1000,1000",
                "c999,1,0,0,999,999,999,999"
            ]
        );
    }

    let (status, refusal) = with_requests(config(100), 1000, 5000).await.send(&path).await;
    assert!(status == 422 && refusal.contains("group by fewer values"), "{status}: {refusal}");
}

#[tokio::test]
async fn spans_and_traces_are_sorted_over_all_matches() {
    let caller = with_requests(Config::default(), 300, 1000).await;

    for rows in ["spans", "traces"] {
        for (order, customers, tokens) in [
            ("", "c300,c299,c298", "300,-,298"),
            ("ascending=true", "c1,c2,c3", "-,2,-"),
            ("sort=duration", "c300,c299,c298", "300,-,298"),
            ("sort=duration&ascending=true", "c1,c2,c3", "-,2,-"),
            ("sort=tokens.used&ascending=true", "c2,c4,c6", "2,4,6"),
            ("sort=customer.id", "c99,c98,c97", "-,98,-"),
            ("sort=service", "c300,c299,c298", "300,-,298"),
        ] {
            let path = format!(
                "/api/tables/{rows}?q={BILLING}&column=customer.id&column=tokens.used&limit=3&{order}"
            );
            let table = caller.get(&path).await;
            assert_eq!(column(&table, "root.customer.id"), customers, "{path}");
            assert_eq!(column(&table, "tokens.used"), tokens, "{path}");
            assert_eq!(table["more"], true, "{path}");
        }
    }

    for (path, rows) in
        [("spans?limit=600", 600), ("spans?limit=600&ascending=1", 600), ("traces?limit=300&sort=name", 300)]
    {
        let table = caller.get(&format!("/api/tables/{path}")).await;
        assert_eq!((list(&table, "rows").len(), table["more"].as_bool()), (rows, Some(false)), "{path}");
    }

    let selected =
        format!("/api/tables/spans?sort=status&limit=2&q={}", encoded("{ } | select(span.tokens.used)"));
    assert_eq!(column(&caller.get(&selected).await, "span.tokens.used"), "300,290");
}

#[tokio::test]
async fn a_mask_hides_the_attributes_of_the_root() {
    let mut caller = with_requests(Config::default(), 2, 2).await;
    caller.mask = Some("{ resource.service.name = \"billing\" }");

    for (choice, cells) in [("groups?by=", "-"), ("spans?column=", "-,-"), ("traces?column=", "-,-")] {
        assert_eq!(
            column(&caller.get(&format!("/api/tables/{choice}customer.id")).await, "customer.id"),
            cells
        );
        assert_eq!(caller.send(&format!("/api/tables/{choice}root.customer.id")).await.0, 403, "{choice}");
    }

    let by_condition = format!("/api/tables/groups?q={}", encoded("{ root.customer.id = `c1` }"));
    assert_eq!(caller.send(&by_condition).await.0, 403);
    for sort in ["name", "spans", "errors"] {
        assert_eq!(caller.send(&format!("/api/tables/traces?sort={sort}")).await.0, 400, "{sort}");
    }
}

#[tokio::test]
async fn wrong_choices_are_named() {
    let caller = with_requests(Config::default(), 1, 1).await;

    for (path, reason) in [
        (
            "groups?sort=p75",
            "sort must be one of count, errors, errorRate, p50, p95, p99, total, mean, p90, max,",
        ),
        ("groups?by=a&by=b&by=c&by=d", "at most 3 attributes"),
        ("groups?target=300", "target must be a duration"),
        ("groups?by=model&by=name&column=cost", "grouped by one attribute"),
        ("spans?format=xml", "format must be json or csv"),
    ] {
        let (status, refusal) = caller.send(&format!("/api/tables/{path}")).await;
        assert!(status == 400 && refusal.contains(reason), "{path}: {refusal}");
    }
}

#[tokio::test]
async fn the_slowest_spans_of_a_later_window_hide_no_slower_ones() {
    let late = |id: u64| {
        let start = NOW.0 - 5 * S;
        Span {
            start_time_unix_nano: start,
            end_time_unix_nano: start + id * 1_000_000,
            ..span(id, 0, 2, vec![])
        }
    };
    let early = [1, 250, 900].map(|id| span(id, 0, 2, vec![]));
    let spans = [100, 150, 200, 300].map(late).into_iter().chain(early).collect();
    let caller = Caller::of_block(vec![of_service("a", spans)]).await;

    let table = caller.get("/api/tables/spans?sort=duration&limit=3").await;
    assert_eq!(column(&table, "duration"), "900 ms,300 ms,250 ms");
}

#[tokio::test]
async fn outside_of_traceql_and_tables_a_key_may_begin_with_root() {
    let root = span(1, 0, 2, vec![attribute("cause", "other")]);
    let child = span(2, 1, 2, vec![attribute("root.cause", "disk")]);
    let caller = Caller::of_block(vec![of_service("a", vec![root, child])]).await;

    for path in ["/api/metrics/breakdown?by=root.cause", "/api/search/tag/root.cause/values?"] {
        let answer = caller.get(path).await.to_string();
        assert!(answer.contains("disk") && !answer.contains("other"), "{path}: {answer}");
    }

    let words = caller.resolve("root.cause=disk").await;
    assert_eq!(caller.count(words["query"].as_str().unwrap()).await, 1, "{words}");
}

#[tokio::test]
async fn spans_without_a_value_come_last_and_are_no_statement_or_model() {
    let call = vec![attribute("db.statement", "SELECT 1"), attribute("gen_ai.request.model", "big")];
    let caller =
        Caller::of_block(vec![of_service("a", vec![span(9, 0, 2, vec![]), span(2, 9, 3, call)])]).await;

    for (by, values) in [("db.statement", "SELECT 1,-"), ("statement", "SELECT 1"), ("model", "big")] {
        assert_eq!(column(&caller.get(&format!("/api/tables/groups?by={by}&sort=p95")).await, by), values);
    }
}

#[tokio::test]
async fn a_value_is_one_group_in_old_and_new_conventions() {
    let call = |id, key: &str| span(id, 0, 3, vec![attribute(key, "SELECT 1")]);
    let spans = vec![call(1, "db.statement"), call(2, "db.query.text")];
    let caller = Caller::of_block(vec![of_service("a", spans)]).await;

    let table = caller.get("/api/tables/groups?by=statement").await;
    assert_eq!(column(&table, "count"), "2");
    assert_eq!(caller.count(table["rows"][0]["query"].as_str().unwrap()).await, 2);

    let cut = caller.get("/api/tables/groups?by=db.statement&limit=1").await;
    assert_eq!(cut["hint"], "The group without a value is not listed. It has 1 span and 0 errors.");
}

#[tokio::test(start_paused = true)]
async fn words_leave_a_key_with_the_spans_that_have_it() {
    let gateway = of_service("gateway", vec![span(1, 0, 2, vec![attribute("http.route", "/pay")])]);
    let billing = of_service("billing", vec![span(2, 1, 2, vec![attribute("http.route", "/charge")])]);
    let caller = Caller::of_block(vec![gateway, billing]).await;

    let words = caller.resolve("billing http.route=/pay").await;
    assert_eq!(caller.count(words["query"].as_str().unwrap()).await, 0, "{words}");
}

fn unavailable(id: u64, parent: u64) -> Span {
    span(id, parent, 2, vec![attribute("http.response.status_code", 503_i64)])
}

#[tokio::test]
async fn a_failure_without_a_status_counts_in_every_list() {
    let part = |span| TracesData { resource_spans: vec![of_service("a", vec![span])] };
    let blocks = [part(unavailable(1, 0)), part(span(2, 1, 2, vec![]))];
    let caller = Caller::new(Config::default(), &blocks, part(unavailable(3, 1))).await;

    for rows in ["groups", "traces"] {
        assert_eq!(column(&caller.get(&format!("/api/tables/{rows}?")).await, "errors"), "2", "{rows}");
    }
    let found = caller.get(&format!("/api/search?q={}", encoded("{ duration = 2ms }"))).await;
    assert_eq!(found["traces"][0]["serviceStats"]["a"]["errorCount"], 2, "{found}");
}

#[tokio::test]
async fn columns_of_one_key_keep_their_scopes_apart() {
    let resource = vec![attribute("zone", "east"), attribute("team", "pay")];
    let spans = vec![span(1, 0, 2, vec![attribute("zone", "west")])];
    let caller = Caller::of_block(vec![of_resource(resource, spans)]).await;

    let query = encoded("{ resource.team = `pay` && kind = server }");
    let keys = ["span.zone", "resource.zone", "span.team", "span.kind"];
    for rows in ["spans", "traces"] {
        let table =
            caller.get(&format!("/api/tables/{rows}?q={query}&column={}", keys.join("&column="))).await;
        assert_eq!(keys.map(|key| column(&table, key)), ["west", "east", "-", "-"], "{rows}");
    }
}

#[tokio::test]
async fn traces_sort_by_all_their_spans_and_errors_beyond_the_newest() {
    let mut parts: [TracesData; 2] = Default::default();
    for number in 1..=700_u64 {
        let (failed, sound) = match number {
            1 => (0, 9),
            2 => (4, 0),
            3 => (0, 0),
            4..400 => (2, 0),
            _ => (1, 0),
        };
        let in_trace = |span: Span| Span {
            trace_id: u128::from(number).to_be_bytes().to_vec(),
            start_time_unix_nano: BEGIN + number * S / 2,
            end_time_unix_nano: BEGIN + number * S / 2 + 1000,
            ..span
        };

        let root = span(1, 0, 2, vec![attribute("number", number as i64)]);
        let calls = (0..failed)
            .map(|id| unavailable(10 + id, 1))
            .chain((0..sound).map(|id| span(20 + id, 1, 2, vec![])));
        parts[0].resource_spans.push(of_service("billing", vec![in_trace(root)]));
        parts[1].resource_spans.push(of_service("bank", calls.map(in_trace).collect()));
    }
    let caller = Caller::new(Config::default(), &parts, TracesData::default()).await;

    for (sort, ascending, numbers, counts) in [
        ("spans", false, "1,2,399", "10,5,3"),
        ("spans", true, "3,700,699", "1,2,2"),
        ("errors", false, "2,399,398", "4,2,2"),
        ("errors", true, "3,1,700", "0,0,1"),
    ] {
        let path =
            format!("/api/tables/traces?q={BILLING}&column=number&limit=3&sort={sort}&ascending={ascending}");
        let table = caller.get(&path).await;
        assert_eq!([column(&table, "number"), column(&table, sort)], [numbers, counts], "{path}");
        assert!(table["more"] == true && table["message"].is_null(), "{table}");
    }
}

#[tokio::test]
async fn a_ranking_that_runs_out_of_rounds_says_so() {
    // Each round of 200 traces finds only those with one more span.
    let mut spans = Vec::new();
    for age in 0..14 * 200_u64 {
        let start = BEGIN + 300 * S - age * S / 10;
        spans.extend((0..=age / 200).map(|parent| Span {
            trace_id: u128::from(age + 1).to_be_bytes().to_vec(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1000,
            ..span(parent + 1, parent, 2, vec![])
        }));
    }
    let caller = Caller::of_block(vec![of_service("billing", spans)]).await;

    let table = caller.get("/api/tables/traces?limit=1&sort=spans").await;
    assert_eq!(column(&table, "spans"), "13");
    assert!(table["message"].as_str().unwrap().contains("too many to rank"), "{table}");
}
