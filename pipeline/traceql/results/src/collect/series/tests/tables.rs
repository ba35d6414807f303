//! Compares the tables of an aggregate with a naive count, for any split of spans into jobs.

use std::slice;

use vivace_proto::internal::{FoundTable, GroupingShape};
use vivace_traceql_syntax::ast::BinaryOp;

use super::rows::service_name;
use super::*;
use crate::table::found::TableWriter;
use crate::table::{Stats, drop_rows_before};
use crate::{PackedSketch, SeriesMerger};

/// The count, the errors, the bounds of the durations, the sum of the sizes and the sketch of a row.
type Measured = (u64, u64, Option<f64>, Option<f64>, f64, Vec<(u64, u64)>);
type Rows = BTreeMap<(LabelKey, u32), Measured>;

/// One grouping by service, which counts errors.
fn pipelines() -> Vec<(MetricsFunction, Vec<Attribute>)> {
    vec![
        (MetricsFunction::MinOverTime(duration()), vec![service(), status_attribute()]),
        (MetricsFunction::MaxOverTime(duration()), vec![service()]),
        (MetricsFunction::SumOverTime(size()), vec![service()]),
        (MetricsFunction::QuantileOverTime(duration(), vec![0.5]), vec![service()]),
    ]
}

fn job(batches: &[Vec<Row>], has_sketches: bool) -> FoundSeries {
    let collector = SeriesCollector::new(&pipelines(), slice::from_ref(&(0..4)), GRID, 0, 0);
    collected(collector.with_sketches(has_sketches), batches, true)
}

fn merged(jobs: impl IntoIterator<Item = FoundSeries>) -> SeriesMerger {
    let plus =
        |left, right| MetricsExpr::Binary { op: BinaryOp::Add, left: Box::new(left), right: Box::new(right) };
    let all = pipelines().iter().map(|(function, by)| body(function, by)).reduce(plus).unwrap();

    let shape = GroupingShape { pipelines: 4, labels: 1 };
    let mut merger = SeriesMerger::new(&all, GRID, FinishOptions::default()).with_groupings(&[shape]);
    jobs.into_iter().for_each(|found| merger.add(found).unwrap());
    merger
}

fn measured(stats: &Stats) -> Measured {
    // The order in which jobs are added changes the last digits of a sum.
    let sum = (stats.sum * 1000.0).round();
    (stats.count, stats.errors, stats.min, stats.max, sum, stats.sketch().collect())
}

fn rows_in(merger: SeriesMerger) -> Rows {
    let mut rows = Rows::new();
    for (key, intervals) in merger.into_tables()[0].groups() {
        for (interval, stats) in intervals {
            assert_eq!(rows.insert((key.label(0).clone(), *interval), measured(stats)), None);
        }
    }
    rows
}

fn naive_rows(spans: &[Row]) -> Rows {
    let mut rows = BTreeMap::<_, Stats>::new();
    for span in spans.iter().filter(|span| span.selected) {
        let Some(interval) = GRID.interval(span.start) else { continue };
        let service = LabelKey::text(span.service.map_or("", service_name));
        let nanos = span.duration as f64;

        rows.entry((service, interval)).or_default().add(&Stats {
            count: 1,
            errors: u64::from(Status::from_number(span.status) == Status::Error),
            min: Some(nanos),
            max: Some(nanos),
            sum: super::measured(&MetricsFunction::SumOverTime(size()), span).unwrap_or_default(),
            sketch: PackedSketch::of([(nanos.max(1.0), 1)]),
            ..Stats::default()
        });
    }
    rows.into_iter().map(|(key, stats)| (key, measured(&stats))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn tables_are_those_of_a_naive_count(
        jobs in proptest::collection::vec(proptest::collection::vec(proptest::collection::vec(row(), 0..40), 0..3), 1..4),
        first_kept in 0..GRID.intervals,
    ) {
        let spans: Vec<Row> = jobs.iter().flatten().flatten().cloned().collect();
        let mut expected = naive_rows(&spans);
        let mut found: Vec<_> = jobs.iter().map(|batches| job(batches, true)).collect();
        prop_assert!(found.iter().all(|found| found.series.is_empty()));
        prop_assert_eq!(&rows_in(merged(found.clone())), &expected);

        expected.retain(|(_, interval), _| *interval >= first_kept);
        for table in found.iter_mut().flat_map(|found| &mut found.tables) {
            drop_rows_before(table, first_kept);
        }
        prop_assert_eq!(rows_in(merged(found)), expected);
    }
}

#[test]
fn coarse_sketches_have_one_value_for_each_power_of_two_and_say_so() {
    let spans = [1100, 1500, 2000, 2100].map(|duration| Row { duration, ..Row::default() });
    assert!(!merged([job(&[spans.to_vec()], true)]).is_approximate());

    let merger = merged([job(&[spans.to_vec()], false)]);
    assert!(merger.is_approximate());
    let (count, _, min, max, _, sketch) = rows_in(merger).remove(&(LabelKey::text(""), 0)).unwrap();
    assert_eq!((count, min, max, sketch), (4, Some(1100.0), Some(2100.0), vec![(1440, 3), (2880, 1)]));
}

#[test]
fn a_large_table_is_divided_among_messages_that_each_have_their_dictionary() {
    let mut writer = TableWriter::new(0, false);
    for number in 0..30_000 {
        let labels = [LabelKey::text(&format!("service {}", number % 20_000)), LabelKey::Status(Status::Ok)];
        writer.add_group(labels.iter(), None, [(number % 7, Stats { count: 1, ..Stats::default() })]);
    }
    let tables = writer.finish();
    assert!(tables.len() > 1);

    let rows = rows_in(merged([FoundSeries { tables, ..FoundSeries::default() }]));
    assert_eq!(rows.len(), 30_000);
    assert!(rows.contains_key(&(LabelKey::text("service 9999"), 29_999 % 7)));
}

#[test]
fn a_table_that_does_not_fit_its_query_is_refused() {
    let sound = job(&[vec![Row::default()]], true).tables.remove(0);
    let broken = [
        FoundTable { grouping: 1, ..sound.clone() },
        FoundTable { labels: 0, ..sound.clone() },
        FoundTable { keys: vec![0, 9], ..sound.clone() },
        FoundTable { groups: vec![1], ..sound.clone() },
        FoundTable { intervals: vec![GRID.intervals], ..sound.clone() },
        FoundTable { counts: Vec::new(), ..sound },
    ];

    for table in broken {
        let found = FoundSeries { tables: vec![table], ..FoundSeries::default() };
        assert!(merged([]).add(found.clone()).is_err(), "{found:?}");
    }
}
