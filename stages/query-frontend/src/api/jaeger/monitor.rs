//! The series of Jaeger UI's Monitor: calls, errors and latencies of services and their operations.
//! They are counted from the stored spans. As in Prometheus, each point covers a window of time before it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use axum::body::Body;
use vivace_model::UnixNanos;
use vivace_traceql::ast::{Kind, Literal, Status};
use vivace_traceql::{Grid, SeriesMerger, Tally, quantile};

use super::caller::Caller;
use super::filter;
use crate::QueryError;
use crate::api::common::duration::go_duration;
use crate::api::common::encoded_body::Encoded;
use crate::api::common::json::{Object, double, string};
use crate::api::common::summaries::scanner::Scan;
use crate::api::common::summaries::services::SERVICE;

pub(super) const STEP_MIN: Duration = Duration::from_secs(1);
/// Of steps and windows: the spans of one window are read before the time range.
const WINDOW_MAX: Duration = Duration::from_secs(3600);
const LABELS: [&str; 2] = ["service_name", "operation"];

/// What the points say.
#[derive(Clone, Copy)]
pub(super) enum Measure {
    /// Spans per second.
    Calls,
    /// The share of spans that failed.
    Errors,
    /// This quantile of durations, in milliseconds.
    Latency(f64),
}

/// A request for series.
pub(super) struct Monitor {
    pub(super) measure: Measure,
    pub(super) services: Vec<String>,
    pub(super) kinds: Vec<Kind>,
    pub(super) by_operation: bool,
    pub(super) end: UnixNanos,
    pub(super) lookback: Duration,
    pub(super) step: Duration,
    pub(super) window: Duration,
}

/// The points of all series. They lie on multiples of the step, so that results of blocks are cached.
#[derive(Clone, Copy)]
struct Points {
    grid: Grid,
    /// Intervals that each covers. The first point is at the end of the first window.
    window: u32,
    /// The last interval is cut here.
    end: u64,
}

impl Monitor {
    /// Jaeger's `MetricFamily` as JSON.
    pub(super) async fn answer(&self, caller: &Caller) -> Result<Body, QueryError> {
        let range = caller.metrics_range(self.end, self.lookback)?;
        let too_long = self.step.max(self.window) > WINDOW_MAX;
        caller.warn(too_long.then(|| format!("step and ratePer are at most {}", go_duration(WINDOW_MAX))));
        let points = self.points(&range, caller.api.config.metrics_points_max);
        let services = filter::of_services(self.services.iter().map(String::as_str));
        let query = format!("{{ {services} && {} }}", filter::of_kinds(&self.kinds));
        let (measure, by_operation) = (self.measure, self.by_operation);
        let by = if by_operation { format!("{SERVICE}, name") } else { SERVICE.to_owned() };
        let function = match measure {
            Measure::Calls => format!("count_over_time() by({by})"),
            Measure::Errors => format!("count_over_time() by({by}, status)"),
            Measure::Latency(_) => format!("quantile_over_time(duration, 0.5) by({by})"),
        };
        let mut encoded = Encoded::new(&caller.api.memory, caller.api.config.answer_bytes_max);
        let scanner = caller.scanner(range);
        let summary = async {
            let mut scan = Scan::default();
            (scan.grid, scan.range) = (Some(points.grid), Some(points.grid.start..points.end));
            let pipeline = scan.add(&scanner.spans(&query).await?, &function);
            let finish = move |merger: &SeriesMerger| {
                let series = grouped(merger.tallies(pipeline), by_operation);
                let written = write_family(&mut encoded, measure, by_operation, &series, points);
                written.map_err(|_| encoded.failure()).map(|()| encoded.into_body())
            };
            scanner.run(scan, finish).await?
        };
        caller.summarize(&scanner, &query, summary).await
    }

    /// The step grows by whole seconds if there would be more than about `points_max`.
    fn points(&self, range: &Range<UnixNanos>, points_max: u64) -> Points {
        let nanoseconds = |duration: Duration| duration.clamp(STEP_MIN, WINDOW_MAX).as_nanos() as u64;
        let (start, end, window) = (range.start.0, range.end.0, nanoseconds(self.window));
        let least = (end - start + window).div_ceil(points_max).next_multiple_of(nanoseconds(STEP_MIN));
        let step = nanoseconds(self.step).max(least);
        let (first, last, window) = (start.div_ceil(step), end.div_ceil(step), (window / step).max(1));
        let before = first.saturating_sub(window);
        let grid = Grid { start: before * step, step, intervals: (last - before) as u32 };
        Points { grid, window: window as u32, end }
    }
}

/// The tallies of each series, by its labels; each keeps its other labels.
fn grouped(tallies: impl Iterator<Item = Tally>, by_operation: bool) -> Vec<(Vec<String>, Vec<Tally>)> {
    let mut series: BTreeMap<Vec<String>, Vec<Tally>> = BTreeMap::new();
    for mut tally in tallies {
        let own = tally.labels.len().min(1 + usize::from(by_operation));
        let labels = tally.labels.drain(..own).map(|label| label.plain().into_owned()).collect();
        series.entry(labels).or_default().push(tally);
    }
    series.into_iter().collect()
}

fn write_family<W: Write>(
    out: &mut W,
    measure: Measure,
    by_operation: bool,
    series: &[(Vec<String>, Vec<Tally>)],
    points: Points,
) -> io::Result<()> {
    let (name, help) = match measure {
        Measure::Calls => ("call_rate", "calls per second".to_owned()),
        Measure::Errors => ("error_rate", "share of calls that failed".to_owned()),
        Measure::Latency(q) => ("latencies", format!("quantile {q} of latencies, in milliseconds")),
    };
    Object::write(out, |object| {
        // Jaeger UI tells the answers apart by these names.
        object.string("name", &format!("service_{}{name}", if by_operation { "operation_" } else { "" }))?;
        object.string("type", "GAUGE")?;
        object.string("help", &help)?;
        object.full_list("metrics", series, |out, (labels, tallies)| {
            Object::write(out, |object| {
                let labels: Vec<_> = LABELS.into_iter().zip(labels).collect();
                object.full_list("labels", &labels, |out, (name, value)| {
                    Object::write(out, |object| {
                        object.string("name", name)?;
                        string(object.field("value")?, value)
                    })
                })?;
                object.full_list("metricPoints", &points.values(measure, tallies), write_point)
            })
        })
    })
}

fn write_point<W: Write>(out: &mut W, (time, value): &(u64, f64)) -> io::Result<()> {
    let time = jiff::Timestamp::from_nanosecond(i128::from(*time)).map_err(io::Error::other)?;
    Object::write(out, |object| {
        Object::write(object.field("gaugeValue")?, |object| double(object.field("doubleValue")?, *value))?;
        write!(object.field("timestamp")?, "\"{time}\"")
    })
}

impl Points {
    /// Time and value of each point of a series. Without spans there is no share and no quantile, and so no point:
    /// Jaeger UI would count NaN as 0 in its averages.
    fn values(self, measure: Measure, tallies: &[Tally]) -> Vec<(u64, f64)> {
        // Of each tally, the spans in the window by their rounded duration; by 0 if they are only counted.
        let mut counts = vec![BTreeMap::<u64, u64>::new(); tallies.len()];
        // Of each tally, the steps that are in the window.
        let mut inside = vec![0..0; tallies.len()];
        let mut values = Vec::new();
        for last in self.window - 1..self.grid.intervals {
            let first = last + 1 - self.window;
            for ((tally, inside), counts) in tallies.iter().zip(&mut inside).zip(&mut counts) {
                while let Some((_, spans, value)) = tally.steps.get(inside.end).filter(|step| step.0 <= last)
                {
                    *counts.entry(value.unwrap_or_default() as u64).or_default() += spans;
                    inside.end += 1;
                }
                while let Some((_, spans, value)) =
                    tally.steps.get(inside.start).filter(|step| step.0 < first)
                {
                    *counts.entry(value.unwrap_or_default() as u64).or_default() -= spans;
                    inside.start += 1;
                }
            }
            let time = self.grid.timestamp(last).min(self.end);
            let seconds = (time - (self.grid.start + u64::from(first) * self.grid.step)) as f64 / 1e9;
            let all = counts.iter().flat_map(BTreeMap::values).sum::<u64>() as f64;
            let value = match measure {
                Measure::Calls => all / seconds,
                Measure::Errors => {
                    let has_failed = |tally: &Tally| tally.labels == [Literal::Status(Status::Error)];
                    let failed = tallies.iter().zip(&counts).filter(|(tally, _)| has_failed(tally));
                    failed.flat_map(|(_, counts)| counts.values()).sum::<u64>() as f64 / all
                }
                // Latencies have no other labels, so a series is one tally.
                Measure::Latency(q) => {
                    quantile(q, counts.iter().flatten().map(|(nanos, spans)| (*nanos as f64, *spans))) / 1e6
                }
            };
            values.extend((!value.is_nan()).then_some((time, value)));
        }
        values
    }
}
