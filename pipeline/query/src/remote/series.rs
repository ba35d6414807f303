//! Asks Tempo for metrics, in a form that can be added to those of queriers.
//! Tempo never gets the query itself, only its pipelines, with functions whose results add up: counts for rates, sums
//! and counts for averages, histograms for quantiles. Math, `topk()` and thresholds are applied to the sum.

mod compare;
mod lines;
mod subquery;

use std::ops::Range;
use std::time::Duration;

use vivace_model::Weight;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundSeries, PartialSeries, Weighting};
use vivace_traceql::ast::{Attribute, MetricsExpr, MetricsFunction, Pipeline, Target};

use self::lines::{Line, Lines, is_nil, is_same, total};
use self::subquery::{Scope, Subquery, is_span_duration, with_number, with_value};
use super::call::{Call, Version, all, decode};
use super::dialect::Dialect;
use super::error::{Cause, RemoteError, clipped};
use super::ranges::{Subrange, subranges};
use super::{RemoteSource, check_search};
use crate::Answer;
use crate::request::SeriesQuery;

/// Tempo refuses more attributes in `by()`.
const KEYS_MAX: usize = 5;
/// Weighted counts are millionths of spans.
const WEIGHT_UNIT: f64 = Weight::ONE.millionths() as f64;
/// Adding up a cell takes about as long as decoding this many bytes.
const CELL_BYTES: usize = 40;

/// One pipeline of a metrics query.
#[derive(Clone)]
struct MetricsPipeline {
    spans: Pipeline,
    function: MetricsFunction,
    by: Vec<Attribute>,
}

impl RemoteSource {
    /// The partial series of the spans that started in `time`, with which the time range of the search begins.
    pub(crate) async fn series(
        &self,
        query: &SeriesQuery,
        body: &MetricsExpr,
        time: Range<u64>,
    ) -> Result<Answer<Vec<FoundSeries>>, RemoteError> {
        check_search(&query.search)?;
        let (search, &SeriesQuery { grid, exemplars_max, .. }) = (&query.search.search, query);
        let (pipelines, range_max) = (pipelines(body), self.config.history_metrics_range_max);
        if time.end < search.end {
            check_additive(&pipelines)?;
        }
        let extrapolation = match &search.kind {
            Some(Kind::Series(kind)) => kind.extrapolation.as_ref(),
            _ => None,
        };
        self.ask(&query.search.caller, self.config.answer_bytes_max, |call| async move {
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
                Err(RemoteError { range_max: Some(lower), .. }) if lower < range_max => ask(lower).await,
                answer => answer,
            }
        })
        .await
    }
}

/// `is_shared`: Vivace counts the rest of the time range.
async fn ask_all(
    call: &Call,
    pipelines: &[MetricsPipeline],
    mut scope: Scope,
    is_shared: bool,
    range_max: Duration,
) -> Result<Vec<FoundSeries>, RemoteError> {
    if call.version.is_tempo() && pipelines.iter().any(|it| it.by.len() > KEYS_MAX) {
        let reason =
            format!("Tempo has no service map, and no other metrics by more than {KEYS_MAX} attributes");
        return Err(RemoteError::new(Cause::Unsupported, reason));
    }
    let subranges = subranges(scope.grid, scope.time.clone(), is_shared, range_max, call.version)?;
    if subranges.len() > 1 {
        check_additive(pipelines)?;
    }
    scope.has_steps = subranges.iter().any(|subrange| subrange.step.is_some());
    let subqueries: Vec<_> = (0..)
        .zip(pipelines)
        .map(|(number, parts)| Subquery::new(number, parts.clone(), &scope, call))
        .collect();
    let mut requests = Vec::new();
    for subquery in &subqueries {
        for subrange in &subranges {
            requests.push(subquery.ask(call, subrange));
        }
    }
    let found = all(requests).await?;
    let mut checks = Vec::new();
    for (subquery, found) in subqueries.iter().zip(found.chunks(subranges.len().max(1))) {
        checks.push(subquery.check_lists(call, &subranges, found));
    }
    all(checks).await?;
    Ok(found)
}

fn check_additive(pipelines: &[MetricsPipeline]) -> Result<(), RemoteError> {
    if pipelines.iter().any(|it| matches!(it.function, MetricsFunction::Compare { .. })) {
        return Err(RemoteError::new(
            Cause::Unsupported,
            "compare() keeps only the most frequent values, so Tempo's answer cannot be added to another; \
             choose a short time range that ends before then",
        ));
    }
    Ok(())
}

/// In the order in which they are written, as queriers number them.
fn pipelines(body: &MetricsExpr) -> Vec<MetricsPipeline> {
    match body {
        MetricsExpr::Pipeline { spans, function, by } => {
            vec![MetricsPipeline { spans: spans.clone(), function: function.clone(), by: by.clone() }]
        }
        MetricsExpr::Stage { input, .. } => pipelines(input),
        MetricsExpr::Number(_) => Vec::new(),
        MetricsExpr::Binary { left, right, .. } => [pipelines(left), pipelines(right)].concat(),
    }
}

impl Subquery {
    fn new(number: u32, parts: MetricsPipeline, scope: &Scope, call: &Call) -> Self {
        let MetricsPipeline { mut spans, mut function, by } = parts;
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
        let subquery = Self {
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
            guard: subquery.measured().map(|of| with_number(of, &[">=", "<"])).unwrap_or_default(),
            ..subquery
        }
    }

    async fn ask(&self, call: &Call, subrange: &Subrange) -> Result<FoundSeries, RemoteError> {
        let (mut counts, mut values) = (self.lines(call, subrange).await?, None);
        match &self.function {
            _ if self.measured().is_some() => {
                values = Some(counts);
                counts = self.counting(self.guard.clone(), &self.by).lines(call, subrange).await?;
            }
            MetricsFunction::Compare { .. } => compare::correct(&mut counts, self, call, subrange).await?,
            MetricsFunction::HistogramOverTime(of) if !is_span_duration(of) => {
                let spans = self.counting(with_number(of, &[">="]), &[]).lines(call, subrange).await?;
                if !is_same(total(spans.values()), total(counts.values())) {
                    call.partial(
                        "Tempo's histograms and quantiles leave out floats, and numbers below 2".into(),
                    );
                }
            }
            _ => {}
        }
        let weighting = self.weighting(call, subrange, &counts).await?;
        let cells = counts.values().map(|line| line.values.len()).sum::<usize>();
        let (subquery, call) = (self.clone(), call.clone());
        decode(cells * CELL_BYTES, move || Ok(subquery.found(counts, values, weighting, &call))).await
    }

    /// Tempo does not say whether any span was sampled, which makes the answer an estimate. A plain count shows it.
    async fn weighting(
        &self,
        call: &Call,
        subrange: &Subrange,
        counts: &Lines,
    ) -> Result<Weighting, RemoteError> {
        if !self.scope.extrapolates {
            return Ok(Weighting::Stored);
        }
        let mut plain = self.counting(self.guard.clone(), &[]);
        let weighted = match self.function {
            MetricsFunction::Compare { .. } => total(plain.lines(call, subrange).await?.values()),
            MetricsFunction::HistogramOverTime(_) => {
                plain.function = self.function.clone();
                total(counts.values())
            }
            _ => total(counts.values()),
        };
        plain.scope.extrapolates = false;
        let stored = total(plain.lines(call, subrange).await?.values());
        Ok(if weighted > stored { Weighting::Sampled } else { Weighting::Unsampled })
    }

    /// Tempo groups a list as if the attribute were missing. The subrange with most such spans is checked.
    async fn check_lists(
        &self,
        call: &Call,
        subranges: &[Subrange],
        found: &[FoundSeries],
    ) -> Result<(), RemoteError> {
        for (place, by) in self.by.iter().enumerate() {
            let without = found.iter().map(|found| {
                let series = found.series.iter().filter(|series| is_nil(&series.labels[place]));
                series.flat_map(|series| &series.counts).copied().fold(0, u64::saturating_add)
            });
            let Some((1.., subrange)) = without.zip(subranges).max_by_key(|(spans, _)| *spans) else {
                continue;
            };
            if matches!(by.target, Target::Intrinsic(_)) {
                continue;
            }
            let lines = self.counting(with_value(by), &self.by[place..=place]).lines(call, subrange).await?;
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
