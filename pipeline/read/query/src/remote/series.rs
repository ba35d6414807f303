//! Asks Tempo for metrics, in a form that can be added to those of queriers.
//! Tempo never gets the query itself, only its pipelines, with functions whose results add up: counts for rates, sums
//! and counts for averages, histograms for quantiles. Math, `topk()` and thresholds are applied to the sum.
//!
//! ```text
//! query ─► subquery, for each pipeline ─► response, for each subrange ─► checks, compare ─► partial series
//! ```

mod compare;
mod labels;
mod partial;
mod response;
mod subquery;

use std::ops::Range;
use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundSeries, Weighting};
use vivace_traceql_syntax::ast::{Attribute, MetricsExpr, MetricsFunction, Target, Visit};

use self::labels::is_nil;
use self::response::{SeriesMap, is_same_count, total};
use self::subquery::{Context, MetricsPipeline, Subquery, is_span_duration, number_filter, presence_filter};
use super::call::{Call, decode, run_all};
use super::ranges::{Subrange, subranges};
use super::{RemoteSource, check_search};
use crate::QueryResult;
use crate::remote_error::{Cause, RemoteError, clipped};
use crate::request::SeriesQuery;

/// Tempo refuses more attributes in `by()`.
const KEYS_MAX: usize = 5;
/// Adding up a cell takes about as long as decoding this many bytes.
const CELL_BYTES: usize = 40;

impl RemoteSource {
    /// The partial series of the spans that started in `time`, with which the time range of the search begins.
    pub(crate) async fn series(
        &self,
        query: &SeriesQuery,
        body: &MetricsExpr,
        time: Range<u64>,
        now: UnixNanos,
    ) -> Result<QueryResult<Vec<FoundSeries>>, RemoteError> {
        check_search(&query.search)?;

        let search = &query.search.search;
        let pipelines = pipelines(body);
        let vivace_counts_rest = time.end < search.end;
        if vivace_counts_rest {
            check_additive(&pipelines)?;
        }

        let range_max = self.config.history_metrics_range_max;
        let extrapolation = match &search.kind {
            Some(Kind::Series(kind)) => kind.extrapolation.as_ref(),
            _ => None,
        };

        self.ask(&query.search.caller, self.config.answer_bytes_max, |call| async move {
            let call = call.keeping(self.responses.about(UnixNanos(time.end), now));

            // An older Tempo counts each span once. The merger warns of that.
            let extrapolation = extrapolation.filter(|_| call.version.can_extrapolate());
            if extrapolation.is_some_and(|extrapolation| !extrapolation.ratio_keys.is_empty()) {
                call.mark_partial("Tempo weighs spans by their trace state, but not by span_multiplier_key");
            }

            let context = Context {
                version: call.version,
                grid: query.grid,
                time,
                vivace_counts_rest,
                has_steps: false,
                exemplars_max: query.exemplars_max,
                extrapolates: extrapolation.is_some(),
            };

            // If Tempo names a lower limit than the setting, the time range is divided again.
            match run_pipelines(&call, &pipelines, context.clone(), range_max).await {
                Err(RemoteError { range_max: Some(lower), .. }) if lower < range_max => {
                    run_pipelines(&call, &pipelines, context, lower).await
                }
                result => result,
            }
        })
        .await
    }
}

/// Runs each pipeline for each subrange of `range_max` at most.
async fn run_pipelines(
    call: &Call,
    pipelines: &[MetricsPipeline],
    mut context: Context,
    range_max: Duration,
) -> Result<Vec<FoundSeries>, RemoteError> {
    if call.version.is_tempo() && pipelines.iter().any(|pipeline| pipeline.by.len() > KEYS_MAX) {
        let reason =
            format!("Tempo has no service map, and no other metrics by more than {KEYS_MAX} attributes");
        return Err(RemoteError::new(Cause::Unsupported, reason));
    }

    let time = context.time.clone();
    let subranges = subranges(context.grid, time, context.vivace_counts_rest, range_max, call.version)?;
    if subranges.len() > 1 {
        check_additive(pipelines)?;
    }
    context.has_steps = subranges.iter().any(|subrange| subrange.step.is_some());

    let mut subqueries = Vec::new();
    for (number, pipeline) in (0..).zip(pipelines) {
        subqueries.push(Subquery::new(number, pipeline.clone(), &context, call));
    }

    let mut requests = Vec::new();
    for subquery in &subqueries {
        for subrange in &subranges {
            requests.push(subquery.run(call, subrange));
        }
    }
    let results = run_all(requests).await?;

    let mut checks = Vec::new();
    let results_by_subquery = results.chunks(subranges.len().max(1));
    for (subquery, its_results) in subqueries.iter().zip(results_by_subquery) {
        checks.push(subquery.check_lists(call, &subranges, its_results));
    }
    run_all(checks).await?;

    Ok(results)
}

fn check_additive(pipelines: &[MetricsPipeline]) -> Result<(), RemoteError> {
    if pipelines.iter().any(|pipeline| matches!(pipeline.function, MetricsFunction::Compare { .. })) {
        return Err(RemoteError::new(
            Cause::Unsupported,
            "compare() keeps only the most frequent values, so Tempo's answer cannot be added to another; \
             choose a short time range that ends before then",
        ));
    }
    Ok(())
}

/// The pipelines of a query, as queriers number them.
fn pipelines(body: &MetricsExpr) -> Vec<MetricsPipeline> {
    body.metrics_pipelines()
        .map(|(spans, function, by)| MetricsPipeline {
            spans: spans.clone(),
            function: function.clone(),
            by: by.to_vec(),
        })
        .collect()
}

impl Subquery {
    /// The partial series of one subrange. They may take several requests.
    async fn run(&self, call: &Call, subrange: &Subrange) -> Result<FoundSeries, RemoteError> {
        let mut counts;
        let mut values = None;

        if self.measured_attribute().is_some() {
            // Values of cells can be combined only if their numbers of spans are known.
            values = Some(self.fetch(call, subrange).await?);
            counts = self.counting(self.extra_filter.clone(), &self.by).fetch(call, subrange).await?;
        } else {
            counts = self.fetch(call, subrange).await?;
        }

        match &self.function {
            MetricsFunction::Compare { .. } => compare::correct(&mut counts, self, call, subrange).await?,
            MetricsFunction::HistogramOverTime(attribute) if !is_span_duration(attribute) => {
                self.check_histogram(call, subrange, attribute, &counts).await?;
            }
            _ => {}
        }

        let weighting = self.weighting(call, subrange, &counts).await?;

        let cells: usize = counts.values().map(|series| series.cells.len()).sum();
        let subquery = self.clone();
        let call = call.clone();
        decode(cells * CELL_BYTES, move || Ok(subquery.add_up(counts, values, weighting, &call))).await
    }

    /// Warns if the buckets have another number of spans than a plain count.
    async fn check_histogram(
        &self,
        call: &Call,
        subrange: &Subrange,
        attribute: &Attribute,
        buckets: &SeriesMap,
    ) -> Result<(), RemoteError> {
        let not_negative = self.counting(number_filter(attribute, &[">="]), &[]);
        let spans = not_negative.fetch_total(call, subrange).await?;

        if !is_same_count(spans, total(buckets.values())) {
            call.mark_partial("Tempo's histograms and quantiles leave out floats, and numbers below 2");
        }
        Ok(())
    }

    /// Tempo does not say whether any span was sampled, which makes the answer an estimate. A plain count shows it.
    async fn weighting(
        &self,
        call: &Call,
        subrange: &Subrange,
        counts: &SeriesMap,
    ) -> Result<Weighting, RemoteError> {
        if !self.context.extrapolates {
            return Ok(Weighting::Stored);
        }

        let mut ungrouped = self.counting(self.extra_filter.clone(), &[]);
        if matches!(self.function, MetricsFunction::HistogramOverTime(_)) {
            // A histogram leaves out some spans, so it is compared with another histogram.
            ungrouped.function = self.function.clone();
        }

        // The series of `compare()` count a span once for each of its attributes.
        let weighted_spans = if self.is_compare() {
            ungrouped.fetch_total(call, subrange).await?
        } else {
            total(counts.values())
        };

        ungrouped.context.extrapolates = false;
        let stored_spans = ungrouped.fetch_total(call, subrange).await?;

        Ok(if weighted_spans > stored_spans { Weighting::Sampled } else { Weighting::Unsampled })
    }

    /// Tempo groups a list as if the attribute were missing. For each attribute of `by()`, this checks the subrange in
    /// which most spans seem to lack it.
    async fn check_lists(
        &self,
        call: &Call,
        subranges: &[Subrange],
        results: &[FoundSeries],
    ) -> Result<(), RemoteError> {
        for (position, attribute) in self.by.iter().enumerate() {
            if matches!(attribute.target, Target::Intrinsic(_)) {
                continue;
            }
            let Some(subrange) = subrange_with_most_nil(subranges, results, position) else { continue };

            // All these spans have the attribute, so those that are still grouped as nil have lists.
            let with_attribute = self.counting(presence_filter(attribute), std::slice::from_ref(attribute));
            let counts = with_attribute.fetch(call, subrange).await?;
            let spans_with_lists = total(counts.values().filter(|series| is_nil(&series.labels[0])));

            if spans_with_lists > 0.0 {
                call.mark_partial(format!(
                    "Tempo groups the lists in {} as nil",
                    clipped(&attribute.written)
                ));
            }
        }
        Ok(())
    }
}

/// The subrange with most spans whose label at `position` is nil; none if there are no such spans.
fn subrange_with_most_nil<'a>(
    subranges: &'a [Subrange],
    results: &[FoundSeries],
    position: usize,
) -> Option<&'a Subrange> {
    let nil_spans = results.iter().map(|result| {
        let nil_series = result.series.iter().filter(|series| is_nil(&series.labels[position]));
        nil_series.flat_map(|series| &series.counts).copied().fold(0, u64::saturating_add)
    });

    let (spans, subrange) = nil_spans.zip(subranges).max_by_key(|(spans, _)| *spans)?;
    (spans > 0).then_some(subrange)
}
