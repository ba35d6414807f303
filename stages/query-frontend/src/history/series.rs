//! Asks Tempo for metrics, in a form that can be added to those of queriers.
//! Tempo never gets the query itself, only its pipelines, with functions whose results add up: counts for rates, sums
//! and counts for averages, histograms for quantiles. Math, `topk()` and thresholds are applied to the sum.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use prost::Message;
use serde::Deserialize;
use vivace_model::TenantId;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{self, FoundSeries, Label, PartialSeries, Search};
use vivace_traceql::Grid;
use vivace_traceql::ast::{Attribute, Intrinsic, MetricsExpr, MetricsFunction, Pipeline, Target};

use super::call::{Call, Version, all, decode};
use super::gap::{Cause, Gap, clipped};
use super::messages::{KeyValue, Number, id, label, typed};
use super::pieces::{Piece, pieces};
use super::{Earlier, History, check_search};

const MILLISECOND: u64 = 1_000_000;
const BUCKET: &str = "__bucket";
const META_TYPE: &str = "__meta_type";

/// Of a range query, or of an instant query.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    series: Vec<Series>,
    status: String,
    message: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Series {
    labels: Vec<KeyValue>,
    samples: Vec<Sample>,
    exemplars: Vec<Sample>,
    value: Number<f64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Sample {
    labels: Vec<KeyValue>,
    timestamp_ms: Number<u64>,
    value: Number<f64>,
}

/// One pipeline of a query.
struct Question {
    number: u32,
    spans: Pipeline,
    function: MetricsFunction,
    by: Vec<Attribute>,
    grid: Grid,
    /// Of all pieces.
    time: Range<u64>,
    exemplars_max: u32,
}

/// The series of an answer, by their encoded labels.
type Lines = BTreeMap<Vec<u8>, Line>;

#[derive(Default)]
struct Line {
    labels: Vec<Label>,
    /// By the start of their cell.
    values: BTreeMap<u64, f64>,
    exemplars: Vec<internal::Exemplar>,
}

impl History {
    /// The partial series of the spans that started in `time`, with which the time range of the search begins.
    pub(crate) async fn series(
        &self,
        (tenants, masked): (&[TenantId], bool),
        (search, time): (&Search, Range<u64>),
        (body, grid, exemplars_max): (&MetricsExpr, Grid, u32),
    ) -> Result<Earlier<Vec<FoundSeries>>, Gap> {
        check_search(search, masked)?;
        let is_shared = time.end < search.end;
        let pieces = pieces(grid, time.clone(), is_shared, self.config.history_metrics_range_max)?;
        let question = |(number, (spans, function, by))| {
            Arc::new(Question { number, spans, function, by, grid, time: time.clone(), exemplars_max })
        };
        let questions: Vec<_> = (0..).zip(pipelines(body)).map(question).collect();
        if questions.iter().any(|question| question.is_compare()) && (is_shared || pieces.len() > 1) {
            return Err(Gap::new(
                Cause::Unsupported,
                "compare() keeps only the most frequent values, so Tempo's answer cannot be added to another; \
                 choose a short time range that ends before then",
            ));
        }
        self.ask(tenants, self.config.answer_bytes_max, |call| async move {
            let mut requests = Vec::new();
            for question in &questions {
                for piece in &pieces {
                    requests.push(question.ask(&call, piece));
                }
            }
            all(requests).await
        })
        .await
    }
}

/// In the order in which they are written, as queriers number them.
fn pipelines(body: &MetricsExpr) -> Vec<(Pipeline, MetricsFunction, Vec<Attribute>)> {
    match body {
        MetricsExpr::Pipeline { spans, function, by } => vec![(spans.clone(), function.clone(), by.clone())],
        MetricsExpr::Stage { input, .. } => pipelines(input),
        MetricsExpr::Number(_) => Vec::new(),
        MetricsExpr::Binary { left, right, .. } => [pipelines(left), pipelines(right)].concat(),
    }
}

impl Question {
    const fn is_compare(&self) -> bool {
        matches!(self.function, MetricsFunction::Compare { .. })
    }

    /// Tempo returns times in seconds, queriers in nanoseconds.
    fn unit(&self) -> f64 {
        if self.function.attribute().is_some_and(Attribute::is_duration) { 1e9 } else { 1.0 }
    }

    /// The stages that count the spans, and those that give their value if the function has one.
    fn stages(&self) -> (String, Option<String>) {
        use MetricsFunction as F;
        match &self.function {
            F::Rate | F::CountOverTime => ("count_over_time()".into(), None),
            F::QuantileOverTime(of, _) | F::HistogramOverTime(of) => {
                (format!("histogram_over_time({of})"), None)
            }
            F::Compare { .. } => (self.function.to_string(), None),
            F::MinOverTime(of) | F::MaxOverTime(of) | F::SumOverTime(of) | F::AvgOverTime(of) => {
                let with_number = match of.target {
                    Target::Intrinsic(Intrinsic::Duration) => String::new(),
                    _ => format!("{{ {of} >= 0 || {of} < 0 }} | "),
                };
                (format!("{with_number}count_over_time()"), Some(self.function.to_string()))
            }
        }
    }

    async fn ask(self: &Arc<Self>, call: &Call, piece: &Piece) -> Result<FoundSeries, Gap> {
        let (counting, measuring) = self.stages();
        let counts = self.lines(call, (&counting, measuring.is_none()), piece).await?;
        let values = match measuring {
            Some(stages) => Some(self.lines(call, (&stages, true), piece).await?),
            None => None,
        };
        let (question, cells) =
            (Arc::clone(self), counts.values().map(|line| line.values.len()).sum::<usize>());
        decode(cells * size_of::<Sample>(), move || Ok(question.found(counts, values))).await
    }

    /// One request.
    async fn lines(
        self: &Arc<Self>,
        call: &Call,
        (stages, with_exemplars): (&str, bool),
        piece: &Piece,
    ) -> Result<Lines, Gap> {
        let by: Vec<_> = self.by.iter().map(ToString::to_string).collect();
        let by = if by.is_empty() { String::new() } else { format!(" by({})", by.join(", ")) };
        let exemplars = if with_exemplars && piece.step.is_some() { self.exemplars_max } else { 0 };
        let hints = if exemplars == 0 { " with(exemplars=false)" } else { "" };
        let mut parameters = vec![("q", format!("{} | {stages}{by}{hints}", self.spans))];
        let Range { mut start, mut end } = piece.time;
        if let Some(step) = piece.step {
            parameters.push(("step", format!("{}ms", step / MILLISECOND)));
            parameters.extend((exemplars > 0).then(|| ("exemplars", exemplars.to_string())));
        } else if call.version != Version::Vivace {
            // An instant query of Tempo includes its end. Since 2.9 steps do, too, in place of their start, and so
            // does each piece but the last.
            let is_late = call.version >= Version::Tempo(2, 9);
            start += u64::from(is_late && start != self.time.start);
            end -= u64::from(!is_late || end == self.time.end);
        }
        parameters.extend([("start", start.to_string()), ("end", end.to_string())]);
        let path = ["metrics", if piece.step.is_some() { "query_range" } else { "query" }];
        let (question, piece, answered) = (Arc::clone(self), piece.clone(), call.clone());
        let read = move |answer: Answer| {
            if answer.status == "PARTIAL" {
                answered.partial(format!("Tempo says: {}", clipped(&answer.message)));
            }
            let line = |series| question.line(series, &piece, answered.version);
            let keyed = |line: Line| {
                (line.labels.iter().flat_map(Message::encode_length_delimited_to_vec).collect(), line)
            };
            let mut lines = Lines::new();
            for line in answer.series.into_iter().map(line) {
                let (key, line) = keyed(line?);
                if lines.insert(key, line).is_some() {
                    return Err(Gap::unreadable("two series have the same labels"));
                }
            }
            Ok(lines)
        };
        call.json("metrics", &path, &parameters, read).await
    }

    fn line(&self, series: Series, piece: &Piece, version: Version) -> Result<Line, Gap> {
        let mut values: BTreeMap<_, _> = match piece.step {
            None => [(piece.time.start, series.value.0)].into(),
            Some(step) => {
                // Before 2.9 a sample has the time of the start of its step, since then that of the end.
                let shift = if version >= Version::Tempo(2, 9) { step } else { 0 };
                let start =
                    |sample: &Sample| sample.timestamp_ms.0.saturating_mul(MILLISECOND).checked_sub(shift);
                let cells: Vec<_> =
                    series.samples.iter().filter_map(|it| Some((start(it)?, it.value.0))).collect();
                if cells.iter().any(|(start, _)| start % step != 0) {
                    return Err(Gap::unreadable("its steps are not those that were asked for"));
                }
                cells.into_iter().collect()
            }
        };
        // Tempo adds steps at the ends.
        values.retain(|start, value| piece.time.contains(start) && !value.is_nan());
        let exemplars = series.exemplars.iter().filter_map(|exemplar| self.exemplar(exemplar));
        let exemplars = exemplars.filter(|exemplar| piece.time.contains(&exemplar.time)).collect();
        Ok(Line { labels: self.labels(series.labels)?, values, exemplars })
    }

    fn exemplar(&self, exemplar: &Sample) -> Option<internal::Exemplar> {
        let id_of = |key: &str, bytes| match exemplar.labels.iter().find(|label| label.key == key)?.value()? {
            Value::Text(text) => id(&text, bytes).ok(),
            _ => None,
        };
        Some(internal::Exemplar {
            trace_id: id_of("trace:id", 16)?,
            span_id: id_of("span:id", 8).unwrap_or_default(),
            time: exemplar.timestamp_ms.0.saturating_mul(MILLISECOND),
            // A span has no count of its own, and Tempo may put that of a bucket in place of the span's value.
            value: if self.stages().1.is_some() { exemplar.value.0 * self.unit() } else { f64::NAN },
        })
    }

    /// The labels as queriers have them: those of `by()` in its order and spelling, then the bucket.
    fn labels(&self, given: Vec<KeyValue>) -> Result<Vec<Label>, Gap> {
        if self.is_compare() {
            return Ok(compared(given));
        }
        let mut labels: Vec<_> = self.by.iter().map(|by| label(by.written.to_string(), None)).collect();
        for given in given.iter().filter(|given| given.key != "__name__") {
            if let (BUCKET, Some(Value::Float(edge))) = (given.key.as_str(), given.value()) {
                // Seconds do not have the powers of two exactly.
                let edge = (edge * self.unit()).log2().round().exp2();
                labels.push(label(BUCKET.into(), Some(Value::Float(edge))));
                continue;
            }
            let target = Attribute::parse(&given.key).ok().map(|attribute| attribute.target);
            let is_it = |by: &Attribute| {
                target.as_ref() == Some(&by.target) || by.written.replace('"', "") == given.key
            };
            let place =
                self.by.iter().position(|by| *by.written == given.key).or(self.by.iter().position(is_it));
            let place =
                place.ok_or_else(|| Gap::unreadable(format_args!("a series has the label {}", given.key)))?;
            labels[place] = label(self.by[place].written.to_string(), value_of(&self.by[place], given));
        }
        Ok(labels)
    }

    /// Adds up the cells of each interval.
    fn found(&self, counts: Lines, mut values: Option<Lines>) -> FoundSeries {
        let series = counts.into_iter().map(|(key, Line { labels, values: counts, exemplars })| {
            let mut measured = values.as_mut().map(|values| values.remove(&key).unwrap_or_default());
            let exemplars = measured.as_mut().map_or(exemplars, |line| std::mem::take(&mut line.exemplars));
            let mut series =
                PartialSeries { pipeline: self.number, labels, exemplars, ..PartialSeries::default() };
            for (start, count) in counts.into_iter().filter(|(_, count)| *count >= 0.5) {
                let value =
                    measured.as_ref().map(|line| line.values.get(&start).map(|value| value * self.unit()));
                if let (Some(interval), None | Some(Some(_))) = (self.grid.interval(start), value) {
                    self.add(&mut series, interval, count.round(), value.flatten());
                }
            }
            series
        });
        FoundSeries { series: series.collect(), truncated: false }
    }

    fn add(&self, series: &mut PartialSeries, interval: u32, count: f64, value: Option<f64>) {
        let is_average = matches!(self.function, MetricsFunction::AvgOverTime(_));
        let value = value.map(|value| if is_average { value * count } else { value });
        if series.intervals.last() != Some(&interval) {
            series.intervals.push(interval);
            series.counts.push(count as u64);
            series.values.extend(value);
            return;
        }
        if let Some(known) = series.counts.last_mut() {
            *known = known.saturating_add(count as u64);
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

/// Tempo leaves out a label without a value, or writes it as a text.
fn value_of(attribute: &Attribute, given: &KeyValue) -> Option<Value> {
    let is_nil = |value: &Value| matches!(value, Value::Text(text) if text == "nil" || text == "<nil>");
    given.value().filter(|value| !is_nil(value)).map(|value| typed(attribute, value))
}

/// The labels of `compare()`: what a series counts, then its attribute.
fn compared(mut given: Vec<KeyValue>) -> Vec<Label> {
    given.sort_by_key(|label| (label.key != META_TYPE, label.key.starts_with("__")));
    let convert = |given: KeyValue| match Attribute::parse(&given.key) {
        Ok(attribute) => label(given.key.clone(), value_of(&attribute, &given)),
        Err(_) => given.into_label(),
    };
    given.into_iter().map(convert).collect()
}
