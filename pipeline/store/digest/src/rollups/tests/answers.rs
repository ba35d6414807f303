//! Rollups and the scans of their gaps answer as a scan of all spans does, and leave little to scan.

use std::collections::BTreeMap;

use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DigestSection, Search, SeriesKind, TagValuesKind};
use vivace_traceql::rollup::{Cuts, RollupCollector};
use vivace_traceql::{Collector, Grid, GroupLimit, PlanKind, ScanPlan, Spans};

use super::*;
use crate::rollups::{NeededPages, PageRun, RollupHours, plan_hours};

/// The counts of all series by their labels, interval and value; or the values of a lookup, each with the count 1.
type Totals = BTreeMap<String, u64>;

/// Spans, and their rollups.
struct Stored {
    spans: Vec<TestSpan>,
    batch: RecordBatch,
    section: SectionReader,
}

/// What an answer took.
#[derive(Debug)]
struct Cost {
    scanned_spans: usize,
    gaps: usize,
    bytes: u64,
}

fn series(query: &str, range: &Range<u64>, step: u64) -> Search {
    let Grid { start, step, intervals } = Grid::range(range.start, range.end, step);
    let kind = SeriesKind {
        grid_start: start,
        step,
        intervals,
        series_max: 100_000,
        sketches: true,
        ..Default::default()
    };
    search(query, range, Kind::Series(kind))
}

fn values(tag: &str, filter: &str, range: &Range<u64>) -> Search {
    search(filter, range, Kind::TagValues(TagValuesKind { tag: tag.into(), values_max: 10_000 }))
}

fn search(query: &str, range: &Range<u64>, kind: Kind) -> Search {
    Search { query: query.into(), start: range.start, end: range.end, kind: Some(kind), ..Search::default() }
}

fn add_to(totals: &mut Totals, found: Found) {
    match found {
        Found::Tags(tags) => totals.extend(tags.values.iter().map(|value| (format!("{value:?}"), 1))),
        Found::Series(found) => {
            for series in found.series {
                for (index, (interval, count)) in series.intervals.iter().zip(&series.counts).enumerate() {
                    let key = format!("{:?} {interval} {:?}", series.labels, series.values.get(index));
                    *totals.entry(key).or_default() += count;
                }
            }
        }
        other => panic!("unexpected result: {other:?}"),
    }
}

impl Stored {
    /// The rollups are joined from two halves that share all hours.
    async fn new(spans: Vec<TestSpan>) -> Self {
        let half = |first: usize| spans.iter().skip(first).step_by(2).cloned().collect::<Vec<_>>();
        let section = joined(&[&half(0), &half(1)]).await;
        Self { batch: batch(&spans), spans, section }
    }

    fn scan(&self, search: &Search) -> Found {
        let plan = ScanPlan::new(search).unwrap();
        let mut collector = Collector::new(&plan);
        collector.search(&plan, &Spans::without_traces(&self.batch)).unwrap();
        collector.finish()
    }

    async fn read_rollups(&self, search: &Search) -> (Found, Vec<Range<u64>>) {
        let plan = Arc::new(ScanPlan::new(search).unwrap());
        let table = Table::having(&plan.rollup_needs().unwrap().attributes, SectionKind::Rollups).unwrap();
        let mut collector = RollupCollector::new(&plan, table.dimensions(), GroupLimit::default()).unwrap();

        let mut unread =
            plan_hours(&self.section, SectionKind::Rollups, table, &plan, &mut collector).unwrap();
        while !unread.is_empty() {
            for run in PageRun::divide(std::mem::take(&mut unread), &collector) {
                for hour in run.read(self.section.clone()).await.unwrap() {
                    unread.extend(hour.unwrap().add_to(&mut collector).unwrap());
                }
            }
        }

        if let PlanKind::TagValues { values_max, .. } = plan.kind() {
            let (values, gaps) = collector.finish_values(*values_max);
            return (Found::Tags(values), gaps);
        }
        let (series, gaps) = collector.finish();
        (Found::Series(series), gaps)
    }

    /// Checks that rollups give the answer of a scan.
    async fn compare(&self, search: &Search) -> Cost {
        let bytes_before = self.section.stats().bytes;
        let (found, gaps) = self.read_rollups(search).await;

        let mut totals = Totals::new();
        add_to(&mut totals, found);
        for gap in &gaps {
            add_to(&mut totals, self.scan(&Search { start: gap.start, end: gap.end, ..search.clone() }));
        }

        let mut expected = Totals::new();
        add_to(&mut expected, self.scan(search));
        assert!(totals == expected, "{search:?}");

        let is_scanned = |span: &&TestSpan| gaps.iter().any(|gap| gap.contains(&span.start));
        Cost {
            scanned_spans: self.spans.iter().filter(is_scanned).count(),
            gaps: gaps.len(),
            bytes: self.section.stats().bytes - bytes_before,
        }
    }
}

const HOURS: Range<u64> = BEGIN..BEGIN + 2 * HOUR;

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
    let mut packed = series(queries[2], &HOURS, HOUR);
    if let Some(Kind::Series(kind)) = &mut packed.kind {
        kind.packed_sketches = true;
    }
    let sketches = |found: Found| {
        let Found::Series(found) = found else { panic!("unexpected result: {found:?}") };
        let by_labels =
            found.series.into_iter().map(|series| (format!("{:?}", series.labels), series.sketches));
        BTreeMap::from_iter(by_labels)
    };
    let of_rollups = sketches(stored.read_rollups(&packed).await.0);
    assert!(of_rollups.values().flatten().count() >= 2);
    assert_eq!(of_rollups, sketches(stored.scan(&packed)));

    let of_drilldown = series("{ kind = server } | rate() by (resource.service.name)", &HOURS, 675 * SECOND);
    assert_eq!(stored.compare(&of_drilldown).await.gaps, 0);
}

#[tokio::test]
async fn the_header_tells_how_many_bytes_a_query_reads() {
    let stored = Stored::new(traffic(0..14_400, SECOND / 2, 2, 3)).await;
    let section = DigestSection {
        format: SectionKind::Rollups.format().to_owned(),
        header: stored.section.header().to_vec().into(),
        ..DigestSection::default()
    };
    let hours = RollupHours::of(&section).unwrap();

    let first_hour = BEGIN..BEGIN + HOUR;
    for (query, range) in [("{ } | rate()", &HOURS), ("{ } | avg_over_time(duration) by (name)", &first_hour)]
    {
        let search = series(query, range, HOUR);
        let plan = ScanPlan::new(&search).unwrap();
        let needs = plan.rollup_needs().unwrap();
        let table = Table::having(&needs.attributes, SectionKind::Rollups).unwrap();

        let pages = NeededPages::new(table, needs.durations, plan.condition());
        let expected_bytes = hours.page_bytes(pages, &Cuts::of(&search).unwrap());
        assert!(expected_bytes > 0);
        assert_eq!(expected_bytes, stored.compare(&search).await.bytes, "{query}");
    }
}

#[tokio::test]
async fn a_query_for_one_of_many_services_reads_its_shard() {
    let stored = Stored::new(traffic(0..12_000, HOUR / 12_000, 100, 40)).await;

    let of_all = stored.compare(&series("{ } | rate() by (name)", &HOURS, HOUR)).await;
    let one = "{ resource.service.name = \"service-7\" }";
    let of_one = stored.compare(&series(&format!("{one} | rate() by (name)"), &HOURS, HOUR)).await;
    assert!(of_all.gaps + of_one.gaps == 0 && of_one.bytes < of_all.bytes / 4, "{of_all:?} {of_one:?}");

    let two = format!("{one} || {{ resource.service.name = \"service-8\" && name != \"GET /1\" }}");
    stored.compare(&series(&format!("{two} | histogram_over_time(duration) by (name)"), &HOURS, HOUR)).await;

    // A minute that is cut is a gap in all shards.
    let cut = stored.compare(&series("{ } | rate() by (span.http.route)", &HOURS, 1350 * SECOND + 1)).await;
    assert!((1..1000).contains(&cut.scanned_spans), "{cut:?}");
}

#[tokio::test]
async fn a_query_for_requests_skips_the_names_of_other_spans() {
    let mut spans = traffic(0..24_000, HOUR / 24_000, 20, 5);
    for (number, span) in (0..).zip(&mut spans).filter(|(number, _)| number % 4 > 0) {
        span.kind = CLIENT;
        span.name = format!("SELECT table_{}", pick(number, 6, 150));
    }
    let stored = Stored::new(spans).await;
    let cost_of = async |filter: &str| {
        stored.compare(&series(&format!("{{ {filter} }} | rate() by (name)"), &HOURS, HOUR)).await
    };

    let all = cost_of("").await;
    for filter in ["kind = server", "kind = server || kind = consumer || nestedSetParent < 0"] {
        let requests = cost_of(filter).await;
        assert!(requests.gaps == 0 && requests.bytes < all.bytes / 2, "{filter}: {requests:?} {all:?}");
    }
    for filter in ["kind = client", "kind != server", "kind = server || name = \"SELECT table_7\""] {
        assert_eq!(cost_of(filter).await.gaps, 0, "{filter}");
    }
}

#[tokio::test]
async fn a_service_with_an_unknown_name_may_be_in_any_shard() {
    let long_name = "x".repeat(5000);
    let mut spans = traffic(0..8000, HOUR / 8000, 100, 100);
    spans[0].service.clone_from(&long_name);
    let stored = Stored::new(spans).await;

    let query = format!("{{ resource.service.name = \"{long_name}\" }} | rate() by (name)");
    assert_eq!(stored.compare(&series(&query, &HOURS, HOUR)).await.gaps, 1);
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
async fn names_keep_their_minutes_where_operations_lose_them() {
    let stored = Stored::new(with_status_codes(20_000, 10, 30)).await;
    assert!(dropped(&stored.section).contains(&Layer::durations(Table::Operations, MINUTE)));

    for step in [MINUTE, 5 * MINUTE] {
        let search = series("{ } | quantile_over_time(duration, 0.95) by (name)", &HOURS, step);
        assert_eq!(stored.compare(&search).await.gaps, 0);
    }
}

#[tokio::test]
async fn names_and_routes_stay_known_if_a_later_dimension_multiplies_them() {
    let stored = Stored::new(with_status_codes(14_000, 120, 60)).await;

    let gaps = async |query: &str| stored.compare(&series(query, &HOURS, HOUR)).await.gaps;
    assert_eq!(gaps("{ } | rate() by (name, span.http.route)").await, 0);
    assert_eq!(gaps("{ } | rate() by (span.http.response.status_code)").await, 1);
}

#[tokio::test]
async fn strays_are_scanned_together() {
    let stored = Stored::new(traffic(0..HOURS_MAX as u64 + 200, HOUR, 1, 1)).await;

    let cost = stored.compare(&series("{ } | rate()", &(BEGIN..BEGIN + 2000 * HOUR), 100 * HOUR)).await;
    assert_eq!((cost.gaps, cost.scanned_spans), (1, 200));
}

#[tokio::test]
async fn filtered_values_include_those_of_spans_that_started_earlier() {
    let mut spans = traffic(0..7200, SECOND, 2, 3);
    for (number, route, duration) in [(10, "/stream", HOUR), (20, "/ended", MINUTE), (7190, "/later", 1)] {
        spans[number].service = "service-0".into();
        spans[number].route = Some(route.into());
        spans[number].duration = duration.cast_signed();
    }
    let stored = Stored::new(spans).await;

    let routes =
        |range: &Range<u64>| values(".http.route", "{ resource.service.name = \"service-0\" }", range);
    assert_eq!(stored.compare(&routes(&HOURS)).await.gaps, 0);
    assert_eq!(stored.compare(&routes(&(BEGIN + HOUR..HOURS.end))).await.scanned_spans, 1);

    let cost = stored.compare(&routes(&(BEGIN + 1234 * SECOND..HOURS.end - 20 * SECOND))).await;
    assert!(cost.scanned_spans <= 120, "{cost:?}");
}
