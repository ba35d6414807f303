//! Builds and joins the tiers of untidy traffic with many draws of trace ids, and compares estimates with exact values.

use std::sync::Arc;

use arrow::array::RecordBatch;
use vivace_block::BlockScan;
use vivace_model::scan::TraceRuns;
use vivace_model::time_units::SECOND;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::numbered_span;
use vivace_traceql_evaluation::{Grid, ScanPlan, Spans, TraceContext};
use vivace_traceql_results::{Collector, FinishOptions, Finished, Omissions, SeriesMerger, TraceWeights};
use vivace_traceql_syntax::ast::Body;
use vivace_traceql_syntax::parse;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::shop::{BEGIN, MILLISECOND, Shop, Trace, trace_id};
use crate::DigestMeta;
use crate::samples::{Header, RareFragments, is_drawn};

const SEEDS: u64 = 10;
const ONE_IN: u32 = 64;
const COVERAGE_MIN: f64 = 0.9;
const GRID: Grid = Grid { start: BEGIN, step: 20 * SECOND, intervals: 4 };
const TRACES: u64 = 8000;
/// The numbers and the spans of the large traces. All are slow, and the first fails.
const LARGE_TRACES: [(u64, u64); 3] = [(700, 1100), (2900, 1300), (6500, 2600)];

const QUERIES: [&str; 9] = [
    "{ } | rate() by (name)",
    "{ kind = client } | count_over_time()",
    "{ status = error } | count_over_time() by (name)",
    "{ duration > 1s } | count_over_time()",
    "{ } | sum_over_time(duration) by (name)",
    "{ } | avg_over_time(duration) by (name)",
    "{ kind = server } | avg_over_time(duration)",
    "{ } | quantile_over_time(duration, 0.5) by (name)",
    "{ } | quantile_over_time(duration, 0.95) by (name)",
];

/// The row groups of blocks or of a tier.
#[derive(Default)]
struct Stored {
    groups: Vec<(RecordBatch, Arc<TraceRuns>)>,
    /// None unless they are a sample.
    weights: Option<Arc<TraceWeights>>,
    omissions: Omissions,
}

impl Stored {
    async fn of_tier(shop: &Shop, digest: &DigestMeta) -> Self {
        let section = shop.section(digest);
        let header = Header::of(&section).unwrap();
        let tier = header.tier(ONE_IN).unwrap();
        let open = tier.open(&section).await.unwrap();

        let weights =
            TraceWeights::new(ONE_IN, RareFragments::of(&[&open], ONE_IN, TraceContext::Near).usable);
        let mut stored = Self { weights: Some(Arc::new(weights)), ..Self::default() };
        header.add_omissions(tier, false, 1.0, &mut stored.omissions);

        for block in &open.blocks {
            stored.add(&block.reader.open(&block.path, block.file.bytes).await.unwrap()).await;
        }
        stored
    }

    async fn add(&mut self, scan: &BlockScan) {
        for group in 0..scan.row_groups() {
            let batch = scan.all_columns(group, 0..scan.rows(group)).await.unwrap();
            self.groups.push((batch, scan.runs(group).await.unwrap()));
        }
    }

    fn answer(&self, text: &str) -> Finished {
        let kind = SeriesKind {
            grid_start: GRID.start,
            step: GRID.step,
            intervals: GRID.intervals,
            sketches: true,
            from_samples: self.weights.is_some(),
            ..SeriesKind::default()
        };
        let search = Search { query: text.into(), kind: Some(Kind::Series(kind)), ..Search::default() };
        let plan = ScanPlan::new(&search).unwrap();

        let Body::Metrics(body) = parse(text).unwrap().body else { panic!("{text} is no metrics query") };
        let mut merger =
            SeriesMerger::new(&body, GRID, FinishOptions { sketches: true, ..FinishOptions::default() });
        let mut collector = Collector::new(&plan);
        if let Some(weights) = &self.weights {
            collector = collector.with_trace_weights(Arc::clone(weights));
            merger.estimate(ONE_IN.into(), &self.omissions);
        }

        for (batch, runs) in &self.groups {
            collector.search(&plan, &Spans::new(batch, runs)).unwrap();
        }
        let Found::Series(found) = collector.finish() else { panic!("{text} has no series") };
        merger.add(found).unwrap();
        merger.finish().unwrap()
    }

    /// The sum of all points.
    fn total(&self, text: &str) -> f64 {
        let points = self.answer(text).series.into_iter().flat_map(|series| series.samples);
        points.filter(|point| !point.is_nan()).sum()
    }
}

/// A number from 1 on, with a Pareto distribution. It depends only on the arguments.
fn long_tailed(trace: u64, purpose: u64, shape: f64) -> f64 {
    let hash = xxh3_64_with_seed(&trace.to_le_bytes(), purpose);
    let uniform = ((hash >> 11) as f64 + 0.5) / (1_u64 << 53) as f64;
    uniform.powf(-1.0 / shape)
}

/// A request and its queries. Only its id depends on the seed.
fn spans(seed: u64, number: u64) -> impl Iterator<Item = Span> {
    let large = LARGE_TRACES.iter().find(|(large, _)| *large == number);
    let span_count = large.map_or_else(|| long_tailed(number, 0, 1.5).min(300.0) as u64, |(_, spans)| *spans);
    let has_failed = number % 150 == 100;
    let start = BEGIN + number * 10 * MILLISECOND;

    (0..span_count).map(move |position| {
        let (span, kind, millis) = match (position, large) {
            (0, None) => (numbered_span(1, 0, "checkout"), SpanKind::Server, 20.0),
            (0, Some(_)) => (numbered_span(1, 0, "checkout"), SpanKind::Server, 30_000.0),
            (_, None) => (numbered_span(position + 1, 1, "query"), SpanKind::Client, 8.0),
            (_, Some(_)) => (numbered_span(position + 1, 1, "query"), SpanKind::Client, 1.0),
        };
        let nanos = millis * MILLISECOND as f64 * long_tailed(number, 1 + position, 1.8);

        Span {
            trace_id: trace_id(seed << 32 | number).to_vec(),
            kind: kind.into(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + nanos as u64,
            status: has_failed.then(|| Status { code: 2, ..Status::default() }),
            ..span
        }
    })
}

/// The share of the estimated points whose margin has the exact value.
fn coverage(query: &str, all: &Stored, samples: &[Stored]) -> f64 {
    let exact = all.answer(query);
    let mut points = 0.0;
    let mut covered = 0.0;

    for series in samples.iter().flat_map(|sample| sample.answer(query).series) {
        let exact = exact.series.iter().find(|exact| exact.labels == series.labels).unwrap();

        for (interval, margin) in series.margins.iter().enumerate() {
            if !series.samples[interval].is_nan() {
                points += 1.0;
                covered += f64::from((margin.low..=margin.high).contains(&exact.samples[interval]));
            }
        }
    }
    covered / points
}

#[tokio::test]
async fn margins_hold_despite_long_tails_and_large_traces() {
    let mut all = Stored::default();
    let mut samples = Vec::new();

    for seed in 0..SEEDS {
        let mut shop = Shop::new();
        let mut digests = Vec::new();
        for numbers in [0..TRACES / 2, TRACES / 2..TRACES] {
            let block = shop.block(numbers.flat_map(|number| spans(seed, number))).await;
            if seed == 0 {
                all.add(&shop.reader().open(&block.path(), block.bytes).await.unwrap()).await;
            }
            digests.push(shop.build(&[block]).await);
        }

        let joined = shop.join(&digests).await;
        samples.push(Stored::of_tier(&shop, &joined).await);
    }

    let coverages = QUERIES.map(|query| (query, coverage(query, &all, &samples)));
    assert!(coverages.iter().all(|(_, coverage)| *coverage >= COVERAGE_MIN), "{coverages:#?}");

    // The large traces matter: margins that go only by the sampled ones are too narrow.
    for sample in &mut samples {
        sample.omissions = Omissions::default();
    }
    let unaware = QUERIES.map(|query| (query, coverage(query, &all, &samples)));
    assert!(unaware.iter().any(|(_, coverage)| *coverage < COVERAGE_MIN), "{unaware:#?}");
}

#[tokio::test]
async fn errors_that_a_tier_has_completely_are_exact() {
    let trace = |number: u64| Trace { failed: number % 200 == 1, ..Trace::new(number) };
    let mut shop = Shop::new();
    let block = shop.block((0..4000).map(trace).flat_map(Trace::spans)).await;
    let digest = shop.build(&[block]).await;

    let answer = Stored::of_tier(&shop, &digest).await.answer("{ status = error } | count_over_time()");
    let errors = &answer.series[0];
    assert_eq!(errors.samples, [10.0, 10.0, 0.0, 0.0]);
    assert_eq!((errors.margins[0].low, errors.margins[0].high), (10.0, 10.0));
}

#[tokio::test]
async fn a_fragment_in_another_digest_does_not_take_the_weight_of_a_rare_one() {
    // Four traces fail a second after their roots. The usual chance draws one of them.
    let numbers = |drawn: bool| (1000..).filter(move |number| is_drawn(&trace_id(*number), ONE_IN) == drawn);
    let late: Vec<u64> = numbers(true).take(1).chain(numbers(false).take(3)).collect();
    let failure = |number: &u64| {
        let [_, mut child] = Trace { failed: true, ..Trace::new(*number) }.spans();
        child.start_time_unix_nano += SECOND;
        child.end_time_unix_nano += SECOND;
        child
    };
    let root = |number: u64| {
        let millis = if late.contains(&number) { 31 } else { 20 };
        let [root, _] = Trace { millis, ..Trace::new(number) }.spans();
        root
    };

    let mut shop = Shop::new();
    let blocks = [
        shop.block((0..2000).map(root)).await,
        shop.block((2000..4000).map(root).chain(late.iter().map(failure))).await,
    ];
    let parts = [shop.build(&blocks[..1]).await, shop.build(&blocks[1..]).await];

    for digest in [shop.join(&parts).await, shop.build(&blocks).await] {
        let sample = Stored::of_tier(&shop, &digest).await;

        // The drawn root stands for 64 traces, or a few less if it has filled the budget of rare ones.
        let roots = sample.total("{ duration = 31ms } | count_over_time()");
        assert!((50.0..=64.0).contains(&roots), "{roots}");
        assert_eq!(sample.total("{ status = error } | count_over_time()"), 4.0);
    }
}
