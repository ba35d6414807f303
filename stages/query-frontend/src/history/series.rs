//! Asks Tempo for metrics, in a form that can be added to those of queriers.
//! Tempo never gets the query itself, only its pipelines, with functions whose results add up: counts for rates, sums
//! and counts for averages, histograms for quantiles. Math, `topk()` and thresholds are applied to the sum.

mod compare;
mod lines;
mod question;

use std::ops::Range;
use std::time::Duration;

use vivace_model::{TenantId, Weight};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundSeries, PartialSeries, Search, Weighting};
use vivace_traceql::Grid;
use vivace_traceql::ast::{Attribute, MetricsExpr, MetricsFunction, Pipeline, Target};

use self::lines::{Line, Lines, is_nil, is_same, total};
use self::question::{Question, Scope, is_span_duration, with_number, with_value};
use super::call::{Call, Version, all, decode};
use super::dialect::Dialect;
use super::gap::{Cause, Gap, clipped};
use super::pieces::{Piece, pieces};
use super::{Earlier, History, check_search};

/// Tempo refuses more attributes in `by()`.
const KEYS_MAX: usize = 5;
/// Weighted counts are millionths of spans.
const WEIGHT_UNIT: f64 = Weight::ONE.millionths() as f64;
/// Adding up a cell takes about as long as decoding this many bytes.
const CELL_BYTES: usize = 40;

type Parts = (Pipeline, MetricsFunction, Vec<Attribute>);

impl History {
    /// The partial series of the spans that started in `time`, with which the time range of the search begins.
    pub(crate) async fn series(
        &self,
        (tenants, masked): (&[TenantId], bool),
        (search, time): (&Search, Range<u64>),
        (body, grid, exemplars_max): (&MetricsExpr, Grid, u32),
    ) -> Result<Earlier<Vec<FoundSeries>>, Gap> {
        check_search(search, masked)?;
        let (pipelines, range_max) = (pipelines(body), self.config.history_metrics_range_max);
        if time.end < search.end {
            check_additive(&pipelines)?;
        }
        let extrapolation = match &search.kind {
            Some(Kind::Series(kind)) => kind.extrapolation.as_ref(),
            _ => None,
        };
        self.ask(tenants, self.config.answer_bytes_max, |call| async move {
            // The merger notes that an older Tempo has counted each span once.
            let extrapolation = extrapolation.filter(|_| call.version >= Version::Tempo(3, 1));
            if extrapolation.is_some_and(|it| !it.ratio_keys.is_empty()) {
                call.partial(
                    "Tempo weighs spans by their trace state, but not by span_multiplier_key".into(),
                );
            }
            let (is_shared, extrapolates) = (time.end < search.end, extrapolation.is_some());
            let scope =
                Scope { version: call.version, grid, time, has_steps: false, exemplars_max, extrapolates };
            let ask = |range_max| ask_all(&call, &pipelines, scope.clone(), is_shared, range_max);
            match ask(range_max).await {
                Err(Gap { range_max: Some(lower), .. }) if lower < range_max => ask(lower).await,
                answer => answer,
            }
        })
        .await
    }
}

/// `is_shared`: Vivace counts the rest of the time range.
async fn ask_all(
    call: &Call,
    pipelines: &[Parts],
    mut scope: Scope,
    is_shared: bool,
    range_max: Duration,
) -> Result<Vec<FoundSeries>, Gap> {
    if call.version.is_tempo() && pipelines.iter().any(|(.., by)| by.len() > KEYS_MAX) {
        let reason =
            format!("Tempo has no service map, and no other metrics by more than {KEYS_MAX} attributes");
        return Err(Gap::new(Cause::Unsupported, reason));
    }
    let pieces = pieces(scope.grid, scope.time.clone(), is_shared, (range_max, call.version))?;
    if pieces.len() > 1 {
        check_additive(pipelines)?;
    }
    scope.has_steps = pieces.iter().any(|piece| piece.step.is_some());
    let questions: Vec<_> = (0..)
        .zip(pipelines)
        .map(|(number, parts)| Question::new(number, parts.clone(), &scope, call))
        .collect();
    let mut requests = Vec::new();
    for question in &questions {
        for piece in &pieces {
            requests.push(question.ask(call, piece));
        }
    }
    let found = all(requests).await?;
    let mut checks = Vec::new();
    for (question, found) in questions.iter().zip(found.chunks(pieces.len().max(1))) {
        checks.push(question.check_lists(call, &pieces, found));
    }
    all(checks).await?;
    Ok(found)
}

fn check_additive(pipelines: &[Parts]) -> Result<(), Gap> {
    if pipelines.iter().any(|(_, function, _)| matches!(function, MetricsFunction::Compare { .. })) {
        return Err(Gap::new(
            Cause::Unsupported,
            "compare() keeps only the most frequent values, so Tempo's answer cannot be added to another; \
             choose a short time range that ends before then",
        ));
    }
    Ok(())
}

/// In the order in which they are written, as queriers number them.
fn pipelines(body: &MetricsExpr) -> Vec<Parts> {
    match body {
        MetricsExpr::Pipeline { spans, function, by } => vec![(spans.clone(), function.clone(), by.clone())],
        MetricsExpr::Stage { input, .. } => pipelines(input),
        MetricsExpr::Number(_) => Vec::new(),
        MetricsExpr::Binary { left, right, .. } => [pipelines(left), pipelines(right)].concat(),
    }
}

impl Question {
    fn new(number: u32, (mut spans, mut function, by): Parts, scope: &Scope, call: &Call) -> Self {
        let mut dialect = Dialect::default();
        dialect.pipeline(&mut spans);
        match &mut function {
            MetricsFunction::Rate => function = MetricsFunction::CountOverTime,
            MetricsFunction::QuantileOverTime(of, _) => {
                function = MetricsFunction::HistogramOverTime(of.clone())
            }
            MetricsFunction::Compare { selection, .. } => dialect.filter(selection),
            _ => {}
        }
        dialect.warn(call);
        let question = Self {
            number,
            spans,
            guard: String::new(),
            function,
            by,
            named: dialect.named,
            scope: scope.clone(),
        };
        // Tempo loses the sum of a step in which a span has no number.
        Self {
            guard: question.measured().map(|of| with_number(of, &[">=", "<"])).unwrap_or_default(),
            ..question
        }
    }

    async fn ask(&self, call: &Call, piece: &Piece) -> Result<FoundSeries, Gap> {
        let (mut counts, mut values) = (self.lines(call, piece).await?, None);
        match &self.function {
            _ if self.measured().is_some() => {
                values = Some(counts);
                counts = self.counting(self.guard.clone(), &self.by).lines(call, piece).await?;
            }
            MetricsFunction::Compare { .. } => compare::correct(&mut counts, self, call, piece).await?,
            MetricsFunction::HistogramOverTime(of) if !is_span_duration(of) => {
                let spans = self.counting(with_number(of, &[">="]), &[]).lines(call, piece).await?;
                if !is_same(total(spans.values()), total(counts.values())) {
                    call.partial(
                        "Tempo's histograms and quantiles leave out floats, and numbers below 2".into(),
                    );
                }
            }
            _ => {}
        }
        let weighting = self.weighting(call, piece, &counts).await?;
        let cells = counts.values().map(|line| line.values.len()).sum::<usize>();
        let (question, call) = (self.clone(), call.clone());
        decode(cells * CELL_BYTES, move || Ok(question.found(counts, values, weighting, &call))).await
    }

    /// Tempo does not say whether any span was sampled, which makes the answer an estimate. A plain count shows it.
    async fn weighting(&self, call: &Call, piece: &Piece, counts: &Lines) -> Result<Weighting, Gap> {
        if !self.scope.extrapolates {
            return Ok(Weighting::Stored);
        }
        let mut plain = self.counting(self.guard.clone(), &[]);
        let weighted = match self.function {
            MetricsFunction::Compare { .. } => total(plain.lines(call, piece).await?.values()),
            MetricsFunction::HistogramOverTime(_) => {
                plain.function = self.function.clone();
                total(counts.values())
            }
            _ => total(counts.values()),
        };
        plain.scope.extrapolates = false;
        let stored = total(plain.lines(call, piece).await?.values());
        Ok(if weighted > stored { Weighting::Sampled } else { Weighting::Unsampled })
    }

    /// Tempo groups a list as if the attribute were missing. The piece with most such spans shows whether they have it.
    async fn check_lists(&self, call: &Call, pieces: &[Piece], found: &[FoundSeries]) -> Result<(), Gap> {
        for (place, by) in self.by.iter().enumerate() {
            let without = found.iter().map(|found| {
                let series = found.series.iter().filter(|series| is_nil(&series.labels[place]));
                series.flat_map(|series| &series.counts).copied().fold(0, u64::saturating_add)
            });
            let Some((1.., piece)) = without.zip(pieces).max_by_key(|(spans, _)| *spans) else { continue };
            if matches!(by.target, Target::Intrinsic(_)) {
                continue;
            }
            let lines = self.counting(with_value(by), &self.by[place..=place]).lines(call, piece).await?;
            if total(lines.values().filter(|line| is_nil(&line.labels[0]))) > 0.0 {
                call.partial(format!("Tempo groups the lists in {} as nil", clipped(&by.written)));
            }
        }
        Ok(())
    }

    /// Adds up the cells of each interval.
    fn found(
        &self,
        counts: Lines,
        mut values: Option<Lines>,
        weighting: Weighting,
        call: &Call,
    ) -> FoundSeries {
        let weighting = weighting.into();
        let series = counts.into_iter().map(|(key, Line { labels, values: counts, exemplars })| {
            let mut measured = values.as_mut().map(|values| values.remove(&key).unwrap_or_default());
            let exemplars = measured.as_mut().map_or(exemplars, |line| std::mem::take(&mut line.exemplars));
            let mut series = PartialSeries {
                pipeline: self.number,
                labels,
                exemplars,
                weighting,
                ..PartialSeries::default()
            };
            for (start, count) in counts.into_iter().filter(|(_, count)| *count >= 0.5) {
                let value =
                    measured.as_ref().map(|line| line.values.get(&start).map(|value| value * self.unit()));
                if value == Some(None) {
                    call.partial("Tempo has no value for some steps that have spans".into());
                } else if let Some(interval) = self.scope.grid.interval(start) {
                    self.add(&mut series, interval, count, value.flatten());
                }
            }
            series
        });
        let series = series.filter(|series| !self.is_compare() || !series.counts.is_empty());
        FoundSeries { series: series.collect(), truncated: false }
    }

    fn add(&self, series: &mut PartialSeries, interval: u32, count: f64, value: Option<f64>) {
        let is_average = matches!(self.function, MetricsFunction::AvgOverTime(_));
        let value = value.map(|value| if is_average { value * count } else { value });
        let count = if self.scope.extrapolates { count * WEIGHT_UNIT } else { count }.round() as u64;
        if series.intervals.last() != Some(&interval) {
            series.intervals.push(interval);
            series.counts.push(count);
            series.values.extend(value);
            return;
        }
        if let Some(known) = series.counts.last_mut() {
            *known = known.saturating_add(count);
        }
        if let (Some(known), Some(value)) = (series.values.last_mut(), value) {
            *known = match self.function {
                MetricsFunction::MinOverTime(_) => known.min(value),
                MetricsFunction::MaxOverTime(_) => known.max(value),
                _ => *known + value,
            };
        }
    }
}
