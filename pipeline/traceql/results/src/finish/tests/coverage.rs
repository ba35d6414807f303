//! Simulates samples of untidy traffic, and checks that margins contain the exact values without being needlessly wide.

use std::collections::BTreeMap;
use std::f64::consts::TAU;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, DictionaryArray, Int32Array, Int64Array, RecordBatch, TimestampNanosecondArray,
};
use arrow::datatypes::Int32Type;
use vivace_model::scan::TraceRuns;
use vivace_model::schema;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_traceql_evaluation::{Grid, ScanPlan, Spans};
use vivace_traceql_syntax::ast::Body;
use vivace_traceql_syntax::parse;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::SECOND;
use crate::{
    Collector, FinishOptions, Finished, Omissions, RareFragment, SeriesMerger, Support, TraceWeights,
};

const TRACES: u64 = 24_000;
const SEEDS: u64 = 30;
const COVERAGE_MIN: f64 = 0.9;
const EXCESS_MAX: f64 = 3.0;
const GRID: Grid = Grid { start: 0, step: 100 * SECOND, intervals: 4 };
/// Failed and slow traces have better chances than others.
const USUAL_WEIGHT: u32 = 8;
const FAILED_WEIGHT: u32 = 2;
const SLOW_WEIGHT: u32 = 1;
const SLOW_NANOS: i64 = 1_000_000_000;
/// Each operation is a quarter as frequent as the one before.
const OPERATIONS: [&str; 4] = ["browse", "search", "order", "refund"];

const QUERIES: [&str; 13] = [
    "{ } | rate() by (name)",
    "{ kind = server } | count_over_time() by (name)",
    "{ status = error } | rate()",
    "{ } | sum_over_time(duration) by (name)",
    "{ } | avg_over_time(duration) by (name)",
    "{ kind = server } | avg_over_time(duration)",
    "{ } | quantile_over_time(duration, 0.5) by (name)",
    "{ } | quantile_over_time(duration, 0.95) by (name)",
    "{ kind = server } | quantile_over_time(duration, 0.99)",
    r#"{ } | quantile_over_time(duration, 0.95) with(buckets="tempo")"#,
    "{ } | histogram_over_time(duration)",
    "({ status = error } | rate()) / ({ } | rate())",
    "{ } | compare({ status = error }) with(facets=true)",
];

struct Trace {
    id: [u8; 16],
    start: u64,
    operation: &'static str,
    failed: bool,
    /// That of the root comes first.
    durations: Vec<i64>,
}

/// The columns of some traces.
struct Stored {
    batch: RecordBatch,
    runs: TraceRuns,
    /// None unless they are a sample.
    weights: Option<Arc<TraceWeights>>,
}

/// The estimates of a point over all seeds.
#[derive(Default)]
struct Trials {
    covered: usize,
    /// Their distances from the exact value.
    errors: Vec<f64>,
    /// Half the widths of their margins, if they have enough traces.
    reaches: Vec<f64>,
}

/// A number between 0 and 1 that depends only on the arguments.
fn uniform(trace: u64, purpose: u64) -> f64 {
    let hash = xxh3_64_with_seed(&[trace.to_le_bytes(), purpose.to_le_bytes()].concat(), 0);
    ((hash >> 11) as f64 + 0.5) / (1_u64 << 53) as f64
}

/// A log-normal number with a median of 1.
fn log_normal(trace: u64, purpose: u64, sigma: f64) -> f64 {
    let radius = (-2.0 * uniform(trace, purpose).ln()).sqrt();
    (sigma * radius * (TAU * uniform(trace, !purpose)).cos()).exp()
}

impl Trace {
    /// Sizes have a Pareto distribution, from 1 to 300 spans. The spans of a trace are slow together.
    fn new(number: u64) -> Self {
        let spans = uniform(number, 0).powf(-1.0 / 1.3).min(300.0) as u64;
        let pace = 2e7 * log_normal(number, 1, 1.3);
        let operation = (-uniform(number, 2).log(4.0)) as usize;

        Self {
            id: u128::from(number).to_be_bytes(),
            start: (uniform(number, 3) * (GRID.step * u64::from(GRID.intervals)) as f64) as u64,
            operation: OPERATIONS[operation.min(OPERATIONS.len() - 1)],
            failed: uniform(number, 4) < 0.02,
            durations: (0..spans).map(|span| (pace * log_normal(number, 10 + span, 0.7)) as i64).collect(),
        }
    }

    fn weight(&self, favours_rare: bool) -> u32 {
        if favours_rare && self.durations.iter().any(|duration| *duration > SLOW_NANOS) {
            SLOW_WEIGHT
        } else if favours_rare && self.failed {
            FAILED_WEIGHT
        } else {
            USUAL_WEIGHT
        }
    }
}

impl Stored {
    fn new(traces: &[&Trace], weights: Option<TraceWeights>) -> Self {
        let spans =
            || traces.iter().flat_map(|trace| (0..trace.durations.len()).map(move |span| (*trace, span)));
        let starts = TimestampNanosecondArray::from_iter_values(spans().map(|(trace, _)| trace.start as i64));
        let durations: Int64Array = spans().map(|(trace, span)| trace.durations[span]).collect();
        let names: DictionaryArray<Int32Type> = spans().map(|(trace, _)| trace.operation).collect();
        let kinds: Int32Array = spans().map(|(_, span)| if span == 0 { 2 } else { 3 }).collect();
        let statuses: Int32Array =
            spans().map(|(trace, span)| if trace.failed && span < 3 { 2 } else { 0 }).collect();

        let columns: [(&str, ArrayRef); 5] = [
            (schema::START_TIME, Arc::new(starts)),
            (schema::DURATION_NANOS, Arc::new(durations)),
            (schema::NAME, Arc::new(names)),
            (schema::KIND, Arc::new(kinds)),
            (schema::STATUS_CODE, Arc::new(statuses)),
        ];
        Self {
            batch: RecordBatch::try_from_iter(columns).unwrap(),
            runs: TraceRuns::of_runs(traces.iter().map(|trace| (&trace.id, trace.durations.len()))),
            weights: weights.map(Arc::new),
        }
    }

    /// Each trace is drawn with the chance that its weight says. Two jobs share them.
    fn sample(traces: &[Trace], seed: u64, favours_rare: bool) -> Vec<Self> {
        let is_drawn = |(number, trace): &(u64, &Trace)| {
            uniform(*number, 1000 + seed) * f64::from(trace.weight(favours_rare)) < 1.0
        };
        let drawn: Vec<&Trace> = (0..).zip(traces).filter(is_drawn).map(|(_, trace)| trace).collect();

        let jobs = drawn.chunks(drawn.len().div_ceil(2)).map(|traces| {
            let fragments = traces.iter().map(|trace| RareFragment {
                trace_id: trace.id,
                starts: 0..=i64::MAX,
                weight: trace.weight(favours_rare),
                is_drawn_anyway: false,
            });
            let rare = fragments.filter(|fragment| fragment.weight != USUAL_WEIGHT).collect();
            Self::new(traces, Some(TraceWeights::new(USUAL_WEIGHT, rare)))
        });
        jobs.collect()
    }
}

fn answer(text: &str, jobs: &[Stored]) -> Finished {
    let query = parse(text).unwrap();
    let Body::Metrics(body) = &query.body else { panic!("{text} is no metrics query") };
    let sketches = !query.wants_tempo_quantiles();
    let mut merger = SeriesMerger::new(body, GRID, FinishOptions { sketches, ..FinishOptions::default() });

    for Stored { batch, runs, weights } in jobs {
        let from_samples = weights.is_some();
        let kind = SeriesKind {
            step: GRID.step,
            intervals: GRID.intervals,
            sketches,
            from_samples,
            ..SeriesKind::default()
        };
        let search = Search { query: text.into(), kind: Some(Kind::Series(kind)), ..Search::default() };
        let plan = ScanPlan::new(&search).unwrap();

        let mut collector = Collector::new(&plan);
        if let Some(weights) = weights {
            collector = collector.with_trace_weights(Arc::clone(weights));
            merger.estimate(USUAL_WEIGHT.into(), &Omissions::default());
        }
        collector.search(&plan, &Spans::new(batch, runs)).unwrap();

        let Found::Series(found) = collector.finish() else { panic!("{text} has no series") };
        merger.add(found).unwrap();
    }
    merger.finish().unwrap()
}

/// The trials of each point that the samples have an estimate for.
fn trials(query: &str, exact: &Finished, samples: &[Vec<Stored>]) -> Vec<Trials> {
    let mut trials = BTreeMap::<(usize, usize), Trials>::new();

    for series in samples.iter().flat_map(|sample| answer(query, sample).series) {
        let number = exact.series.iter().position(|exact| exact.labels == series.labels).unwrap();
        let points = series.samples.iter().zip(&series.margins).enumerate();

        for (interval, (estimate, margin)) in points.filter(|(_, (estimate, _))| !estimate.is_nan()) {
            assert!((margin.low..=margin.high).contains(estimate), "{query}: {estimate} beside {margin:?}");

            let exact = exact.series[number].samples[interval];
            let trials = trials.entry((number, interval)).or_default();
            trials.covered += usize::from((margin.low..=margin.high).contains(&exact));
            trials.errors.push((estimate - exact).abs());
            if margin.support == Support::Enough {
                trials.reaches.push((margin.high - margin.low) / 2.0);
            }
        }
    }
    trials.into_values().collect()
}

fn quantile(share: f64, numbers: &[f64]) -> f64 {
    let mut numbers = numbers.to_vec();
    numbers.sort_by(f64::total_cmp);
    numbers[(share * numbers.len() as f64) as usize]
}

/// The share of the estimates whose margin contains the exact value.
fn coverage(points: &[Trials]) -> f64 {
    let estimates: usize = points.iter().map(|trials| trials.errors.len()).sum();
    let covered: usize = points.iter().map(|trials| trials.covered).sum();
    covered as f64 / estimates as f64
}

/// How many times wider margins typically are than the error that 1 in 10 estimates exceeds. For the best possible
/// ones, that is 1.2. Only points that mostly have enough traces count, and there must be some.
fn excess(points: &[Trials]) -> f64 {
    let supported = points.iter().filter(|trials| 2 * trials.reaches.len() >= SEEDS as usize);
    let excesses: Vec<f64> =
        supported.map(|trials| quantile(0.5, &trials.reaches) / quantile(0.9, &trials.errors)).collect();

    if excesses.is_empty() { f64::INFINITY } else { quantile(0.5, &excesses) }
}

fn check_margins(favours_rare: bool) {
    let traces: Vec<Trace> = (0..TRACES).map(Trace::new).collect();
    let all = [Stored::new(&traces.iter().collect::<Vec<_>>(), None)];
    let samples: Vec<_> = (0..SEEDS).map(|seed| Stored::sample(&traces, seed, favours_rare)).collect();

    let mut report = String::new();
    let mut all_hold = true;
    for query in QUERIES {
        let points = trials(query, &answer(query, &all), &samples);
        let coverage = coverage(&points);
        let excess = excess(&points);

        report += &format!("coverage {coverage:.3}, excess {excess:.2}: {query}\n");
        all_hold &= coverage >= COVERAGE_MIN && excess <= EXCESS_MAX;
    }

    eprint!("{report}");
    assert!(all_hold, "some margins are too narrow or too wide:\n{report}");
}

#[test]
fn margins_hold_if_all_traces_have_the_same_chance() {
    check_margins(false);
}

#[test]
fn margins_hold_if_failed_and_slow_traces_have_better_chances() {
    check_margins(true);
}
