//! Recording rules: counters and histograms of the spans that TraceQL queries select.
//! Owns: the series of each rule, what a change of rules does to them, and which names rules may have.
//! Does not own: what a query means (`query`), the columns that it reads (`span_batch`).
//! Guarantee: series depend on the spans of each tick and their order alone.

mod query;
mod span_batch;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tracing::error;
use vivace_model::scan::Projection;
use vivace_model::{GeneratorSettings, RecordingRule, UnixNanos};
use vivace_proto::internal::{PartialSeries, Weighting};
use vivace_runtime::caught_here;

use self::query::{Function, RuleQuery};
use self::span_batch::SpanBatch;
use crate::counter::Counter;
use crate::histogram::{Histogram, HistogramLayout};
use crate::labels::{Labels, is_metric_name};
use crate::limiter::Limiter;
use crate::registry::{EntityMetrics, Family};
use crate::series::{Metric, MetricType, SeriesSink};
use crate::spans::SpanView;
use crate::tick::Tick;
use crate::weight::Weight;

/// Beginnings of the names of other metrics.
const RESERVED: [&str; 4] =
    ["traces_spanmetrics_", "traces_service_graph_", "traces_target_info", "traces_host_info"];

/// The recording rules of a tenant. Queries read columns, so spans wait until there are many of them, or the tick ends.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct RecordingRules {
    rules: Vec<Rule>,
    /// Spans that wait. There are none between ticks.
    #[serde(skip)]
    batch: SpanBatch,
    #[serde(skip)]
    layout: HistogramLayout,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    record: String,
    function: Function,
    family: Family<RuleCounts>,
    /// None if the settings have the rule no more: its series end.
    #[serde(skip)]
    query: Option<RuleQuery>,
}

/// What is counted of spans with equal labels: one of both, depending on the function.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleCounts {
    total: Counter,
    durations: Histogram,
}

impl RecordingRules {
    /// To be called after creation and loading, and with each change of settings.
    pub(crate) fn prepare(&mut self, settings: &GeneratorSettings, limiter: &mut Limiter) {
        let buckets = &settings.processor.span_metrics.histogram_buckets;
        self.layout = HistogramLayout::of(settings, buckets);
        for rule in &mut self.rules {
            rule.query = None;
        }
        let ratio_key = &settings.processor.span_metrics.span_multiplier_key;
        for RecordingRule { record, expr } in &settings.recording_rules {
            // `check` finds invalid ones before they get here.
            let Ok(query) = RuleQuery::new(expr, ratio_key) else { continue };
            match self.rules.iter_mut().find(|rule| rule.record == *record) {
                Some(rule) if rule.function == query.function => rule.query = Some(query),
                // The numbers of another function cannot go on.
                Some(rule) => *rule = Rule::new(record, query),
                None => self.rules.push(Rule::new(record, query)),
            }
        }
        for rule in &mut self.rules {
            let is_histogram = rule.function == Function::Histogram;
            rule.family.prepare(if is_histogram { self.layout.series() } else { 1 }, limiter);
            if rule.query.is_none() {
                rule.family.end_all();
            }
        }
    }

    /// Takes a span.
    pub(crate) fn fold(&mut self, span: &SpanView<'_>, received: UnixNanos, limiter: &mut Limiter) {
        if self.rules.is_empty() {
            return;
        }
        self.batch.add(span, received);
        if self.batch.is_full() {
            self.count(limiter);
        }
    }

    /// Counts the spans that wait. To be called at the end of each tick.
    pub(crate) fn count(&mut self, limiter: &mut Limiter) {
        if self.batch.is_empty() {
            return;
        }
        let batch = std::mem::take(&mut self.batch);
        let received = batch.received();
        let found = caught_here(|| self.search(batch)).map_err(|panicked| panicked.to_string()).flatten();
        let found = found.unwrap_or_else(|error| {
            error!(%error, "recording rules cannot count some spans");
            Vec::new()
        });
        for (rule, found) in self.rules.iter_mut().zip(&found) {
            for series in found {
                rule.count(series, received, &self.layout, limiter);
            }
        }
    }

    /// What each rule finds in the spans.
    fn search(&self, batch: SpanBatch) -> Result<Vec<Vec<PartialSeries>>, String> {
        let mut columns = Projection::default();
        for query in self.rules.iter().filter_map(|rule| rule.query.as_ref()) {
            columns.merge(&query.columns());
        }
        let Some((batch, traces)) = batch.into_columns(columns)? else { return Ok(Vec::new()) };
        let found = self.rules.iter().map(|rule| match &rule.query {
            Some(query) => query.search(&batch, &traces).map_err(|error| error.to_string()),
            None => Ok(Vec::new()),
        });
        found.collect()
    }

    /// To be called at each tick whose samples are written, after the last span was counted.
    pub(crate) fn advance(&mut self, tick: Tick) {
        for rule in &mut self.rules {
            rule.family.advance(tick);
        }
    }

    /// How many rules have series.
    pub(crate) const fn len(&self) -> usize {
        self.rules.len()
    }

    /// Writes the series of a rule. See [`Family::write`].
    pub(crate) fn write(&self, rule: usize, from: usize, sink: &mut dyn SeriesSink) -> Option<usize> {
        let Rule { record, function, family, .. } = &self.rules[rule];
        let is_histogram = *function == Function::Histogram;
        let metric_type = if is_histogram { MetricType::Histogram } else { MetricType::Counter };
        let metric = Metric { name: record, metric_type, help: "Recorded from spans by a rule." };
        family.write(from, sink, |counts, writer| match function {
            Function::Count | Function::Sum => writer.counter(&metric, &counts.total),
            Function::SumOfTimes => writer.nanoseconds(&metric, &counts.total),
            Function::Histogram => writer.histogram(&metric, &counts.durations, &self.layout),
        })
    }

    /// The samples of the tick were written: drops what ended.
    pub(crate) fn written(&mut self, limiter: &mut Limiter) {
        self.rules.retain_mut(|rule| {
            rule.family.written(limiter);
            rule.query.is_some() || rule.family.labels().next().is_some()
        });
    }

    /// The labels of each series.
    pub(crate) fn labels(&self) -> impl Iterator<Item = &Labels> {
        self.rules.iter().flat_map(|rule| rule.family.labels())
    }
}

impl Rule {
    fn new(record: &str, query: RuleQuery) -> Self {
        let (function, family) = (query.function, Family::default());
        Self { record: record.to_owned(), function, family, query: Some(query) }
    }

    /// Counts spans with equal labels.
    fn count(
        &mut self,
        found: &PartialSeries,
        received: UnixNanos,
        layout: &HistogramLayout,
        limiter: &mut Limiter,
    ) {
        let Some(query) = &self.query else { return };
        let Some(number) = query.number(found) else { return };
        let mut labels = Labels::default();
        query.add_labels(found, &mut labels);
        let counts = self.family.entity(&mut labels, received, limiter);
        let unit = if found.weighting() == Weighting::Stored { Weight::ONE.millionths() } else { 1 };
        let spans = Weight::from_millionths(found.counts.iter().sum::<u64>() * unit);
        match self.function {
            Function::Count | Function::Sum | Function::SumOfTimes => counts.total.add_number(number, spans),
            Function::Histogram => counts.durations.add(layout, number as u64, spans),
        }
    }
}

impl EntityMetrics for RuleCounts {
    fn advance(&mut self, tick: Tick) {
        self.total.advance(tick);
        self.durations.advance(tick);
    }

    fn written(&mut self) {
        self.total.written();
        self.durations.written();
    }
}

/// Checks the rules of an overrides file.
///
/// # Errors
/// What is wrong, in words.
pub(crate) fn check(rules: &[RecordingRule]) -> Result<(), String> {
    let mut names = BTreeSet::new();
    for RecordingRule { record, expr } in rules {
        let wrong = |problem: &str| format!("recording rule {record:?}: {problem}");
        if !is_metric_name(record) {
            return Err(wrong("names of metrics have letters, digits, _ and :, and begin with no digit"));
        }
        if RESERVED.iter().any(|reserved| record.starts_with(reserved)) {
            return Err(wrong("other metrics have such names"));
        }
        let query = RuleQuery::new(expr, "").map_err(|problem| wrong(&problem))?;
        let suffixes: &[&str] = match query.function {
            Function::Histogram => &["", "_bucket", "_sum", "_count"],
            Function::Count | Function::Sum | Function::SumOfTimes => &[""],
        };
        if !suffixes.iter().all(|suffix| names.insert(format!("{record}{suffix}"))) {
            return Err(wrong("another rule has series of that name"));
        }
    }
    Ok(())
}
