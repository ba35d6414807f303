//! Series as charts over a common axis of time.
//! Owns: which times share a column, and the scale of each series. Does not own: where the series come from.

use std::collections::BTreeSet;

use vivace_model::UnixNanos;
use vivace_model::quantity::{exact_duration, percent};
use vivace_model::time_units::{DAY, SECOND};
use vivace_traceql_evaluation::Grid;
use vivace_traceql_syntax::ast::Unit;

use super::measure::{approximate, measured};
use super::terminal::{Line, Style, Terminal};
use crate::times::{local, named_zone, shown};

/// Bars of 0 to 8 eighths of a character.
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The bar of an estimate that too few traces support.
const DOUBTFUL: char = '░';
/// An estimate without a margin is rounded as if it had this one.
const MARGIN_DEFAULT: f64 = 0.1;
/// Lines of a chart.
const ROWS: usize = 3;
/// Columns if the output is not a terminal.
const COLUMNS_DEFAULT: usize = 100;
/// Fewest columns for values: a narrower chart would be useless.
const COLUMNS_MIN: usize = 10;

/// Values of one series by their time in milliseconds since the epoch. Times without a value are gaps.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Series {
    pub(super) labels: String,
    pub(super) samples: Vec<(u64, f64)>,
    /// None if the values are exact.
    pub(super) estimated: Option<Estimated>,
}

/// How good the values of a series are.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Estimated {
    /// The typical margin, as a share of a value.
    pub(super) margin: Option<f64>,
    /// The times of the values that too few traces support.
    pub(super) too_few: BTreeSet<u64>,
    /// The steps that have no sampled span, and whether they count as 0 in its mean.
    pub(super) missed_steps: usize,
    pub(super) has_zeros: bool,
}

impl Series {
    /// The mean of its values; 0 if it has none.
    pub(super) fn mean(&self) -> f64 {
        let sum: f64 = self.samples.iter().map(|(_, value)| value).sum();
        let missed_steps = self
            .estimated
            .as_ref()
            .filter(|estimated| estimated.has_zeros)
            .map_or(0, |estimated| estimated.missed_steps);
        sum / (self.samples.len() + missed_steps).max(1) as f64
    }

    /// A value with the digits that the series supports.
    fn show(&self, value: f64, unit: Unit) -> String {
        match &self.estimated {
            Some(estimated) => approximate(value, estimated.margin.unwrap_or(MARGIN_DEFAULT), unit),
            None => measured(value, unit),
        }
    }

    /// What stands beside its labels.
    fn summary(&self, unit: Unit) -> String {
        let mut mean = self.show(self.mean(), unit);

        // The exact answer may have values in the gaps, as the zeros of a ratio.
        if let Some(Estimated { missed_steps: missed @ 1.., has_zeros: false, .. }) = self.estimated {
            let known = self.samples.len();
            mean = format!("{mean} in {known} of {} steps", known + missed);
        }

        match &self.estimated {
            None => format!("mean {mean}"),
            Some(_) if self.is_doubtful() => "too few traces in the sample".to_owned(),
            Some(Estimated { margin: Some(margin), .. }) => {
                format!("mean about {mean}, steps ±{}", percent(*margin))
            }
            Some(Estimated { margin: None, .. }) => format!("mean {mean} in the sample"),
        }
    }

    /// Whether too few traces support most of its values.
    pub(super) fn is_doubtful(&self) -> bool {
        self.estimated.as_ref().is_some_and(|estimated| 2 * estimated.too_few.len() > self.samples.len())
    }

    fn is_doubtful_at(&self, time: u64) -> bool {
        self.estimated.as_ref().is_some_and(|estimated| estimated.too_few.contains(&time))
    }
}

/// A column of a chart.
#[derive(Clone, Copy, Debug)]
struct Bar {
    value: f64,
    is_doubtful: bool,
}

/// The columns of all charts.
#[derive(Clone, Copy, Debug)]
struct Axis {
    grid: Grid,
    /// Intervals that share a column.
    share: usize,
    columns: usize,
}

/// Draws all series over the intervals of the query. Their values have this unit.
pub(super) fn draw(series: &[Series], unit: Unit, grid: Grid, terminal: Terminal, out: &mut String) {
    let scales: Vec<_> = series.iter().map(Scale::of).collect();
    let labels_of =
        |(series, scale): (&Series, &Scale)| [series.show(scale.high, unit), series.show(scale.low, unit)];
    let labels: Vec<_> = series.iter().zip(&scales).map(labels_of).collect();
    let margin = labels.iter().flatten().map(|label| label.chars().count()).max().unwrap_or(0);
    let room = terminal.columns.unwrap_or(COLUMNS_DEFAULT).saturating_sub(margin + 2).max(COLUMNS_MIN);
    let axis = Axis::new(grid, room);

    for ((series, scale), [high, low]) in series.iter().zip(scales).zip(&labels) {
        let about = format!("  {}", series.summary(unit));
        Line::new(&series.labels).add(Style::Dim, &about).end(terminal, out);
        for (row, bars) in rows(&axis.bars(series), scale).iter().enumerate() {
            let (label, mark) = match row {
                0 => (high.as_str(), '┤'),
                _ if row == ROWS - 1 => (low.as_str(), '┤'),
                _ => ("", '│'),
            };
            let margin = format!("{label:>margin$} {mark}");
            Line::styled(Style::Dim, &margin).add(Style::Plain, bars).end(terminal, out);
        }
    }

    if !series.is_empty() {
        axis.draw(margin, terminal, out);
    }
    if series.iter().any(|series| series.samples.iter().any(|(time, _)| series.is_doubtful_at(*time))) {
        *out += &terminal
            .note(&format!("{DOUBTFUL} too few traces in the sample; a gap has none, and may not be 0"));
    }
}

/// A curve in one line, on a scale from 0 to at least `top_min`. A flat one is low, so that a step stands out.
pub(super) fn sparkline(values: &[Option<f64>], top_min: f64, columns: usize) -> String {
    let mean = |column: usize| {
        let [start, end] = [column, column + 1].map(|it| it * values.len() / columns);
        let known = values.iter().skip(start).take((end - start).max(1)).flatten();
        let count = known.clone().count();
        (count > 0).then(|| known.sum::<f64>() / count as f64)
    };
    let known = || (0..columns).filter_map(mean);
    let least = known().reduce(f64::min).unwrap_or(0.0);
    let top = known().chain([top_min, 3.0 * least]).fold(f64::MIN_POSITIVE, f64::max);
    (0..columns)
        .map(|it| BLOCKS[mean(it).map_or(0, |mean| 1 + (mean / top * 6.0).round() as usize)])
        .collect()
}

impl Axis {
    fn new(grid: Grid, room: usize) -> Self {
        let intervals = grid.intervals.max(1) as usize;
        let share = intervals.div_ceil(room);
        Self { grid, share, columns: intervals.div_ceil(share) }
    }

    /// The highest value of each column; none where there is a gap.
    fn bars(&self, series: &Series) -> Vec<Option<Bar>> {
        let mut bars: Vec<Option<Bar>> = vec![None; self.columns];
        let step = self.grid.step.max(1);
        for (time, value) in &series.samples {
            // Times are rounded to milliseconds, so use the nearest interval.
            let nanos = time.saturating_mul(1_000_000).saturating_add(step / 2);
            let interval = nanos.saturating_sub(self.grid.timestamp(0)) / step;
            let column = usize::try_from(interval).unwrap_or(usize::MAX) / self.share;
            if let Some(highest) = bars.get_mut(column)
                && highest.is_none_or(|highest| highest.value < *value)
            {
                *highest = Some(Bar { value: *value, is_doubtful: series.is_doubtful_at(*time) });
            }
        }
        bars
    }

    fn draw(&self, margin: usize, terminal: Terminal, out: &mut String) {
        let (columns, share) = (self.columns, self.share as u64);
        let of_column = self.grid.step.saturating_mul(share);
        let first = self.grid.timestamp(0);
        let last = first.saturating_add(of_column.saturating_mul(columns as u64 - 1));
        let start = shown(UnixNanos(first));
        let end = shown(like_first(UnixNanos(first), UnixNanos(last), self.grid.step));
        let between = columns.saturating_sub(start.len()).max(end.len() + 2);
        for line in [
            format!("{:margin$} └{}", "", "─".repeat(columns)),
            format!("{:margin$}  {start}{end:>between$}", ""),
            format!("{:margin$}  a column is {}", "", exact_duration(of_column)),
        ] {
            Line::styled(Style::Dim, &line).end(terminal, out);
        }
    }
}

/// A later time of the axis. Local days end at the same time of day, also after the clocks have changed.
fn like_first(first: UnixNanos, later: UnixNanos, step: u64) -> UnixNanos {
    if !step.is_multiple_of(DAY) || named_zone().is_none() {
        return later;
    }

    let change_seconds = local(first).offset().seconds() - local(later).offset().seconds();
    UnixNanos(later.0.saturating_add_signed(i64::from(change_seconds) * SECOND.cast_signed()))
}

/// The values at the bottom and at the top of a chart. Zero is always between them.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Scale {
    low: f64,
    high: f64,
}

impl Scale {
    fn of(series: &Series) -> Self {
        let none = Self { low: 0.0, high: 0.0 };
        series
            .samples
            .iter()
            .fold(none, |scale, (_, value)| Self { low: scale.low.min(*value), high: scale.high.max(*value) })
    }

    /// Height of a value's bar, in eighths of a character. It is never 0, which means a gap.
    fn eighths(self, value: f64) -> usize {
        let most = ROWS * 8;
        let part = if self.high > self.low { (value - self.low) / (self.high - self.low) } else { 0.0 };
        1 + (part * (most - 1) as f64).round() as usize
    }
}

/// The lines of a chart, the highest first.
fn rows(bars: &[Option<Bar>], scale: Scale) -> Vec<String> {
    let block = |bar: &Option<Bar>, rows_below: usize| {
        let Some(bar) = bar else { return BLOCKS[0] };
        let eighths = scale.eighths(bar.value).saturating_sub(rows_below * 8).min(8);
        if bar.is_doubtful && eighths > 0 { DOUBTFUL } else { BLOCKS[eighths] }
    };
    (0..ROWS).rev().map(|rows_below| bars.iter().map(|bar| block(bar, rows_below)).collect()).collect()
}

#[cfg(test)]
mod tests {
    use vivace_model::time_units::SECOND;

    use super::*;

    /// Values at the ends of these intervals.
    fn series(grid: &Grid, samples: &[(u32, f64)]) -> Series {
        let samples = samples.iter().map(|(interval, value)| (grid.timestamp(*interval) / 1_000_000, *value));
        Series { labels: "name=x".into(), samples: samples.collect(), estimated: None }
    }

    #[test]
    fn charts_have_axes_units_and_gaps() {
        let grid = Grid::range(100 * SECOND, 170 * SECOND, 10 * SECOND);
        let series = series(&grid, &[(1, 0.0), (2, 12.0), (5, 24.0)]);
        let mut out = String::new();
        draw(&[series], Unit::SpansPerSecond, grid, Terminal::default(), &mut out);
        let lines: Vec<_> = out.lines().map(str::trim_end).collect();
        let line = "─".repeat(grid.intervals as usize);
        let [first, last] =
            [0, grid.intervals - 1].map(|interval| shown(UnixNanos(grid.timestamp(interval))));
        assert_eq!(
            lines,
            [
                "name=x  mean 12 spans/s",
                "24 spans/s ┤     █",
                "           │  ▅  █",
                " 0 spans/s ┤ ▁█  █",
                &format!("           └{line}"),
                &format!("            {first}  {last}"),
                "            a column is 10 s",
            ]
        );
    }

    #[test]
    fn neighbours_share_a_column_where_there_are_too_many() {
        let grid = Grid::range(1_000 * SECOND, 2_000 * SECOND, SECOND);
        let all: Vec<_> = (0..grid.intervals).map(|number| (number, f64::from(number))).collect();
        let axis = Axis::new(grid, 60);
        assert!(axis.columns <= 60 && axis.columns * axis.share >= grid.intervals as usize);
        let bars = axis.bars(&series(&grid, &all));
        let values: Vec<_> = bars.iter().map(|bar| bar.map(|bar| bar.value)).collect();
        assert_eq!(values[0], Some((axis.share - 1) as f64));
        assert_eq!(values[axis.columns - 1], Some(f64::from(grid.intervals - 1)));
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let grid = Grid::range(1_000 * SECOND, 2_000 * SECOND, SECOND);
        let terminal = Terminal { colors: false, columns: Some(60) };
        let mut out = String::new();
        draw(&[series(&grid, &[(7, 1e9)])], Unit::Spans, grid, terminal, &mut out);
        assert!(out.lines().all(|line| line.chars().count() <= 60), "{out}");
    }

    #[test]
    fn values_below_zero_have_their_place() {
        let grid = Grid::range(100 * SECOND, 170 * SECOND, 10 * SECOND);
        let scale = Scale::of(&series(&grid, &[(0, -5.0), (1, 5.0)]));
        assert_eq!([-5.0, 5.0].map(|value| scale.eighths(value)), [1, ROWS * 8]);
    }
}
