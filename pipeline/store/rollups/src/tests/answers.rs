//! Counts and the scans of their gaps answer as a scan of all spans does, and leave little to scan.

use vivace_proto::internal::TagValuesKind;

use super::*;

/// Spans, and two files of them that share all minutes. The first is merged from two more.
struct Stored {
    spans: Vec<TestSpan>,
    files: [TestFile; 2],
}

impl Stored {
    async fn new(spans: Vec<TestSpan>) -> Self {
        let mut parts = [Vec::new(), Vec::new(), Vec::new()];
        for (number, span) in spans.iter().enumerate() {
            parts[if number % 11 == 0 { 2 } else { number % 2 }].push(span.clone());
        }

        let halves =
            vec![TestFile::of_spans(&parts[0]).await.input(), TestFile::of_spans(&parts[1]).await.input()];
        Self { spans, files: [TestFile::of(merge(halves)).await, TestFile::of_spans(&parts[2]).await] }
    }

    fn inputs(&self) -> Vec<Input> {
        self.files.iter().map(TestFile::input).collect()
    }

    async fn compare(&self, search: &Search) -> Cost {
        compare(&self.spans, search, reading(search, Vec::new(), self.inputs())).await
    }
}

#[tokio::test]
async fn any_step_and_range_scans_only_the_periods_that_it_cuts() {
    let mut spans = traffic(0..14_400, SECOND / 2, 2, 3);
    for span in spans.iter_mut().step_by(7) {
        span.resource_route = Some("/any".into());
    }
    let stored = Stored::new(spans).await;

    let queries = [
        "{ span.http.response.status_code >= 500 } | rate() by (resource.service.name, name)",
        "{ .http.route != nil } | histogram_over_time(duration) by (.http.route, span.http.route)",
        "{ .service.name = \"service-1\" } | quantile_over_time(duration, 0.9) by (resource.k8s.pod.name)",
        "{ span.http.route = nil || resource.service.name = \"service-0\" } | rate() by (.db.system)",
        "({ span:request } | rate() by (resource.team, span:outcome)) + ({ } | rate() by (span:operation, .team))",
    ];
    for (seed, query) in (0..).zip(queries) {
        for step in [7 * MINUTE, HOUR] {
            assert_eq!(stored.compare(&series(query, &HOURS, step)).await.gaps, 0, "{query}");
        }

        for salt in 0..3 {
            let range = BEGIN + pick(seed, salt, HOUR)..HOURS.end - pick(seed, salt + 10, HOUR / 2);
            let step = 20 * MINUTE + pick(seed, salt + 20, HOUR);
            let cost = stored.compare(&series(query, &range, step)).await;
            assert!(cost.scanned_spans <= 120 * cost.gaps && cost.gaps <= 8, "{query}: {cost:?}");
        }
    }

    // Packed sketches are equal as bytes where no gap divides an interval.
    let packed = series(queries[2], &HOURS, HOUR);
    let sketches = |found: Found| {
        let Found::Series(found) = found else { panic!("unexpected result: {found:?}") };
        let by_labels =
            found.series.into_iter().map(|series| (format!("{:?}", series.labels), series.sketches));
        BTreeMap::from_iter(by_labels)
    };
    let of_rollups = sketches(read(&packed, stored.inputs()).await);
    assert!(of_rollups.values().flatten().count() >= 2);
    assert_eq!(of_rollups, sketches(scan(&batch(&stored.spans), &packed)));

    let of_drilldown = series("{ kind = server } | rate() by (resource.service.name)", &HOURS, 675 * SECOND);
    assert_eq!(stored.compare(&of_drilldown).await.gaps, 0);
}

#[tokio::test]
async fn sums_and_bounds_are_exact() {
    let mut spans = traffic(0..2000, SECOND, 2, 3);
    // Their sum is no 64-bit integer.
    for span in &mut spans[1..9] {
        span.service = "endless".into();
        span.duration = 1 << 62;
    }
    let stored = Stored::new(spans).await;

    for function in [
        "sum_over_time(duration)",
        "min_over_time(duration)",
        "max_over_time(duration)",
        "avg_over_time(span:selfTime)",
    ] {
        let query = format!("{{ }} | {function} by (resource.service.name, parent.resource.service.name)");
        assert_eq!(stored.compare(&series(&query, &HOURS, 10 * MINUTE)).await.gaps, 0);
    }
}

#[test]
fn counts_refuse_what_they_do_not_keep() {
    let answers = |query: &str| metrics(&series(query, &HOURS, HOUR)).is_some();

    assert!(answers(
        "{ nestedSetParent >= 0 && span:request } | rate() by (parent.resource.service.name, name)"
    ));
    for query in [
        "{ nestedSetParent = 0 && span:request } | rate()",
        "{ } | rate() by (nestedSetParent)",
        "{ } | max_over_time(span:selfTime)",
        "{ } | rate() by (name, resource.k8s.pod.name)",
        "{ } > { } | rate()",
    ] {
        assert!(!answers(query), "{query}");
    }
}

#[tokio::test]
async fn a_query_reads_the_shards_of_its_services_and_requests() {
    let long_name = "x".repeat(5000);
    let mut spans = traffic(0..48_000, HOUR / 48_000, 100, 10);
    for (number, span) in (0..).zip(&mut spans).filter(|(number, _)| number % 4 > 0) {
        span.kind = CLIENT;
        span.name = format!("SELECT table{}", pick(number, 6, 5));
    }
    spans[1].service.clone_from(&long_name);

    // The pages of the second input are too small to be divided.
    let inputs = vec![
        TestFile::of_spans(&spans[..47_000]).await.input(),
        TestFile::of_spans(&spans[47_000..]).await.input(),
    ];
    let file = TestFile::of(merge(inputs)).await;
    let cost_of = async |filter: &str| {
        let search = series(&format!("{{ {filter} }} | rate() by (name)"), &HOURS, MINUTE);
        compare(&spans, &search, reading(&search, Vec::new(), vec![file.input()])).await
    };

    let all = cost_of("").await;
    assert_eq!((all.gaps, all.requests), (0, 2));
    let one = "resource.service.name = \"service-7\"";
    for filter in [
        "span:request",
        "nestedSetParent < 0",
        one,
        &format!("{one} || resource.service.name = \"service-8\""),
    ] {
        let some = cost_of(filter).await;
        assert!(some.bytes < all.bytes * 2 / 3, "{filter}: {some:?} {all:?}");
    }
    for filter in ["!span:request", &format!("!({one})"), &format!("{one} || kind = client")] {
        cost_of(filter).await;
    }

    // Its name is unknown, so it may be any.
    assert_eq!(cost_of(&format!("resource.service.name = \"{long_name}\"")).await.scanned_spans, 800);
}

#[tokio::test]
async fn one_odd_span_costs_at_most_its_minute() {
    let mut spans = traffic(0..14_400, SECOND / 2, 2, 3);
    spans[100].name = "long".repeat(300);
    spans[5000] = TestSpan { name: "huge".repeat(2000), kind: CLIENT, ..spans[5000].clone() };
    let stored = Stored::new(spans).await;

    let scanned = async |query: &str| stored.compare(&series(query, &HOURS, HOUR)).await.scanned_spans;
    assert_eq!(scanned("{ } | rate() by (name)").await, 120);
    assert_eq!(scanned("{ kind = server } | rate() by (name)").await, 0);
    assert_eq!(scanned("{ !(kind = client) && name =~ \"long.*\" } | rate()").await, 0);
    assert_eq!(scanned("{ } | rate() by (span.http.route)").await, 0);
}

#[tokio::test]
async fn ids_cost_a_service_only_its_rare_values() {
    let mut spans = traffic(0..20_000, HOUR / 20_000, 2, 3);
    for (number, span) in spans.iter_mut().enumerate().skip(10_000) {
        if span.service == "service-0" {
            span.name = format!("GET /items/{number}");
            span.kind = CLIENT;
        }
    }
    let stored = Stored::new(spans).await;

    let scanned = async |query: &str| stored.compare(&series(query, &HOURS, HOUR)).await.scanned_spans;
    assert_eq!(scanned("{ } | rate() by (name)").await, 10_000);
    assert_eq!(scanned("{ } | rate() by (span:operation)").await, 0);
    assert_eq!(stored.files[0].meta.reduced_tables, 2);
    assert_eq!(scanned("{ kind = server } | rate() by (name)").await, 0);
    assert_eq!(scanned("{ resource.service.name =~ \".*1\" } | rate() by (name)").await, 0);
    assert_eq!(scanned("{ } | rate() by (span.http.route)").await, 0);

    // One pipeline selects the clients, and only the other needs names.
    assert_eq!(scanned("({ } | rate()) + ({ kind = server } | rate() by (name))").await, 0);
    assert_eq!(scanned("({ kind = server } | rate()) + ({ } | rate() by (name))").await, 10_000);
}

/// An hour of one service. Each of its operations ends with each of the status codes.
fn with_status_codes(spans: u64, operations: u64, status_codes: u64) -> Vec<TestSpan> {
    let mut spans = traffic(0..spans, HOUR / spans, 1, operations);
    for (number, span) in (0..).zip(&mut spans) {
        span.status_code = Some(200 + pick(number, 6, status_codes).cast_signed());
    }
    spans
}

#[tokio::test]
async fn names_and_routes_stay_known_if_a_later_dimension_multiplies_them() {
    let stored = Stored::new(with_status_codes(14_000, 120, 60)).await;

    let gaps = async |query: &str| stored.compare(&series(query, &HOURS, HOUR)).await.gaps;
    assert_eq!(gaps("{ } | rate() by (name, span.http.route)").await, 0);
    assert_eq!(gaps("{ } | rate() by (span.http.response.status_code)").await, 1);
}

#[tokio::test]
async fn spans_with_wrong_clocks_are_counted() {
    let stored = Stored::new(traffic(0..30, 100 * HOUR, 1, 1)).await;

    let cost = stored.compare(&series("{ } | rate()", &(BEGIN..BEGIN + 2000 * HOUR), 170 * HOUR)).await;
    assert_eq!(cost.gaps, 0);
}

#[tokio::test]
async fn a_lookup_finds_the_values_of_its_range() {
    let mut spans = traffic(0..7200, SECOND, 2, 3);
    for (number, route) in [(20, "/earlier"), (3000, "/within"), (7190, "/later")] {
        spans[number].service = "service-0".into();
        spans[number].route = Some(route.into());
    }
    let stored = Stored::new(spans).await;

    let routes = |range: &Range<u64>| {
        let kind = Kind::TagValues(TagValuesKind { tag: ".http.route".into(), values_max: 10_000 });
        search("{ resource.service.name = \"service-0\" && span:request }", range, kind)
    };
    assert_eq!(stored.compare(&routes(&HOURS)).await.gaps, 0);

    let cost = stored.compare(&routes(&(BEGIN + 1234 * SECOND..HOURS.end - 20 * SECOND))).await;
    assert_eq!(cost.scanned_spans, 26 + 40);
}
