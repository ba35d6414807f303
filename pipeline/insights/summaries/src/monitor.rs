//! Calls, errors and latencies of services and their operations over time, as Jaeger UI's Monitor shows them.
//! As in Prometheus, each point covers a window of time before it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use vivace_model::time_units::{MILLISECOND, SECOND};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Group, Groups, Measures, QueryError, Stats};
use vivace_traceql_evaluation::Grid;
use vivace_traceql_results::quantile;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Pipeline};

use crate::Scope;
use crate::roles::{is_timed, latency_flags};

/// The shortest step and window.
pub const STEP_MIN: Duration = Duration::from_secs(1);
/// The longest step and window: the spans of one window are read before the time range.
pub const WINDOW_MAX: Duration = Duration::from_hours(1);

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
    /// The number of intervals that each point covers. The first point is at the end of the first window.
    window: u32,
    /// The last interval is cut here.
    end: u64,
}

/// The spans in the window of one point. Intervals enter and leave it as it slides.
#[derive(Default)]
struct Window {
    spans: u64,
    errors: u64,
    /// The number of spans for each rounded duration.
    sketch: BTreeMap<u64, u64>,
}

impl Monitor {
    /// The series of these spans, by their labels.
    pub async fn series(self, scope: Scope, spans: Pipeline) -> Result<Vec<Series>, QueryError> {
        let points = self.points(&scope.range, scope.engine.config().metrics_points_max);
        let measure = self.measure;
        let measures = Measures {
            errors: matches!(measure, Measure::Errors),
            sketch: matches!(measure, Measure::Latency(_)),
            ..Measures::COUNT
        };

        let mut by = vec![Attribute::service()];
        if self.by_operation {
            // Jaeger UI links each row to a search by the name of its spans.
            by.push(Intrinsic::Name.into());
        }

        let mut aggregate = scope.aggregate();
        aggregate.grid = Some(points.grid);
        aggregate.lookback = scope.range.start.since(UnixNanos(points.grid.start));
        let flags = if measures.sketch { latency_flags().to_vec() } else { Vec::new() };
        let all = aggregate.group(spans, &[&by[..], &flags].concat(), measures);

        let read = move |groups: &Groups| {
            // Values of different types may read alike, so several groups may make one series.
            let mut by_labels = BTreeMap::<Vec<String>, Vec<Group<'_>>>::new();
            for group in groups.of(all) {
                let labels = by.iter().map(|attribute| group.value(attribute).plain().into_owned());
                by_labels.entry(labels.collect()).or_default().push(group);
            }

            by_labels
                .into_iter()
                .map(|(labels, groups)| Series::new(labels, groups, measure, points))
                .collect()
        };
        scope.read(aggregate, read).await
    }

    /// The step grows by whole seconds if there would be more than about `points_max`.
    fn points(&self, range: &Range<UnixNanos>, points_max: u64) -> Points {
        let start = range.start.0;
        let end = range.end.0;
        let window_nanos = clamped_nanos(self.window);

        let nanos_read = end - start + window_nanos;
        let shortest_step = nanos_read.div_ceil(points_max).next_multiple_of(clamped_nanos(STEP_MIN));
        let step = clamped_nanos(self.step).max(shortest_step);

        // From here on, times are counted in steps.
        let window = (window_nanos / step).max(1);
        let first_point = start.div_ceil(step);
        let last_point = end.div_ceil(step);
        let first_interval = first_point.saturating_sub(window);

        let grid =
            Grid { start: first_interval * step, step, intervals: (last_point - first_interval) as u32 };
        Points { grid, window: window as u32, end }
    }
}

/// A step or a window within their limits.
fn clamped_nanos(duration: Duration) -> u64 {
    duration.clamp(STEP_MIN, WINDOW_MAX).as_nanos() as u64
}

impl Series {
    fn new(labels: Vec<String>, mut groups: Vec<Group<'_>>, measure: Measure, points: Points) -> Self {
        if matches!(measure, Measure::Latency(_)) && groups.iter().copied().any(is_timed) {
            groups.retain(|group| is_timed(*group));
        }

        let mut intervals: Vec<_> = groups.iter().flat_map(|group| group.intervals).cloned().collect();
        intervals.indirect_sort_by_key(|(interval, _)| *interval);
        Self { labels, intervals, measure, points }
    }

    /// Time and value of each point. Without spans there is no share and no quantile, and so no point: Jaeger UI would
    /// count NaN as 0 in its averages.
    pub fn points(&self) -> Vec<(UnixNanos, f64)> {
        let Points { grid, window: window_length, end } = self.points;
        let mut entering = self.intervals.iter().peekable();
        let mut leaving = self.intervals.iter().peekable();
        let mut window = Window::default();

        let mut points = Vec::new();
        for last in window_length - 1..grid.intervals {
            let first = last + 1 - window_length;
            while let Some((_, stats)) = entering.next_if(|(interval, _)| *interval <= last) {
                window.add(stats);
            }
            while let Some((_, stats)) = leaving.next_if(|(interval, _)| *interval < first) {
                window.remove(stats);
            }

            let window_start = grid.start + u64::from(first) * grid.step;
            let window_end = grid.timestamp(last).min(end);
            let seconds = (window_end - window_start) as f64 / SECOND as f64;

            let value = window.value(self.measure, seconds);
            if !value.is_nan() {
                points.push((UnixNanos(window_end), value));
            }
        }
        points
    }
}

impl Window {
    fn add(&mut self, stats: &Stats) {
        self.spans += stats.count;
        self.errors += stats.errors;
        for (nanos, spans) in stats.sketch() {
            *self.sketch.entry(nanos).or_default() += spans;
        }
    }

    fn remove(&mut self, stats: &Stats) {
        self.spans -= stats.count;
        self.errors -= stats.errors;
        for (nanos, spans) in stats.sketch() {
            *self.sketch.entry(nanos).or_default() -= spans;
        }
    }

    /// Without spans, a share or a quantile is NaN.
    fn value(&self, measure: Measure, seconds: f64) -> f64 {
        match measure {
            Measure::Calls => self.spans as f64 / seconds,
            Measure::Errors => self.errors as f64 / self.spans as f64,
            Measure::Latency(share) => {
                let sketch = self.sketch.iter().map(|(nanos, spans)| (*nanos as f64, *spans));
                quantile(share, sketch) / MILLISECOND as f64
            }
        }
    }
}
