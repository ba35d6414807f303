//! Calls, errors and latencies of services and their operations over time, as Jaeger UI's Monitor shows them.
//! As in Prometheus, each point covers a window of time before it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_query::{Groups, Measures, QueryError, Stats};
use vivace_traceql::ast::{Attribute, Intrinsic, Pipeline};
use vivace_traceql::{Grid, quantile};

use crate::Scope;

/// The shortest step and window.
pub const STEP_MIN: Duration = Duration::from_secs(1);
/// The longest step and window: the spans of one window are read before the time range.
pub const WINDOW_MAX: Duration = Duration::from_secs(3600);

/// What the points say.
#[derive(Clone, Copy, Debug)]
pub enum Measure {
    /// Spans per second.
    Calls,
    /// The share of spans that failed.
    Errors,
    /// This quantile of durations, in milliseconds.
    Latency(f64),
}

/// A request for series.
#[derive(Clone, Copy, Debug)]
pub struct Monitor {
    /// What the points say.
    pub measure: Measure,
    /// Whether each operation has a series, or each service.
    pub by_operation: bool,
    /// The time between two points.
    pub step: Duration,
    /// The time that each point covers.
    pub window: Duration,
}

/// The spans of a service, or of one of its operations.
#[derive(Debug)]
pub struct Series {
    /// The service, and perhaps the operation.
    pub labels: Vec<String>,
    intervals: Vec<(u32, Stats)>,
    measure: Measure,
    points: Points,
}

/// The points of all series. They lie on multiples of the step, so that results of blocks are cached.
#[derive(Clone, Copy, Debug)]
struct Points {
    grid: Grid,
    /// Intervals that each covers. The first point is at the end of the first window.
    window: u32,
    /// The last interval is cut here.
    end: u64,
}

impl Monitor {
    /// The series of these spans, by their labels.
    pub async fn series(self, scope: Scope, spans: Pipeline) -> Result<Vec<Series>, QueryError> {
        let points = self.points(&scope.range, scope.engine.config().metrics_points_max);
        let (mut aggregate, mut by, measure) = (scope.aggregate(), vec![Attribute::service()], self.measure);
        by.extend(self.by_operation.then(|| Intrinsic::Name.into()));
        aggregate.grid = Some(points.grid);
        aggregate.lookback = scope.range.start.since(UnixNanos(points.grid.start));
        let (errors, sketch) = (matches!(measure, Measure::Errors), matches!(measure, Measure::Latency(_)));
        let all = aggregate.group(spans, &by, Measures { errors, sketch, ..Measures::COUNT });
        let read = move |groups: &Groups| {
            let mut series = BTreeMap::<Vec<String>, Vec<(u32, Stats)>>::new();
            for group in groups.of(all) {
                let labels = by.iter().map(|by| group.value(by).plain().into_owned());
                let intervals = series.entry(labels.collect()).or_default();
                intervals.extend_from_slice(group.intervals);
                intervals.sort_by_key(|(interval, _)| *interval);
            }
            series
                .into_iter()
                .map(|(labels, intervals)| Series { labels, intervals, measure, points })
                .collect()
        };
        scope.read(aggregate, read).await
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

impl Series {
    /// Time and value of each point. Without spans there is no share and no quantile, and so no point: Jaeger UI would
    /// count NaN as 0 in its averages.
    pub fn points(&self) -> Vec<(UnixNanos, f64)> {
        let Points { grid, window, end } = self.points;
        let (mut entering, mut leaving) =
            (self.intervals.iter().peekable(), self.intervals.iter().peekable());
        // These describe the spans in the window.
        let (mut count, mut errors, mut sketch) = (0, 0, BTreeMap::<u64, u64>::new());
        let point = |last| {
            let first = last + 1 - window;
            while let Some((_, stats)) = entering.next_if(|(interval, _)| *interval <= last) {
                (count, errors) = (count + stats.count, errors + stats.errors);
                stats.sketch().for_each(|(nanos, spans)| *sketch.entry(nanos).or_default() += spans);
            }
            while let Some((_, stats)) = leaving.next_if(|(interval, _)| *interval < first) {
                (count, errors) = (count - stats.count, errors - stats.errors);
                stats.sketch().for_each(|(nanos, spans)| *sketch.entry(nanos).or_default() -= spans);
            }
            let time = grid.timestamp(last).min(end);
            let seconds = (time - (grid.start + u64::from(first) * grid.step)) as f64 / 1e9;
            let value = match self.measure {
                Measure::Calls => count as f64 / seconds,
                Measure::Errors => errors as f64 / count as f64,
                Measure::Latency(q) => {
                    quantile(q, sketch.iter().map(|(nanos, spans)| (*nanos as f64, *spans))) / 1e6
                }
            };
            (!value.is_nan()).then_some((UnixNanos(time), value))
        };
        (window - 1..grid.intervals).filter_map(point).collect()
    }
}
