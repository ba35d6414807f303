//! A table of spans by operation, version, pod, caller or any attribute, with curves and trends.

mod trends;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::changes::{Breakdown, Row};
use vivace_detector::Symptom;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{CompleteTime, Group, Groups, Measures, QueryError, compute};
use vivace_summaries::name::Name;
use vivace_summaries::roles::latency_flags;
use vivace_summaries::timeline::{Axis, millis};
use vivace_summaries::{By, Scope};
use vivace_traceql_results::Accuracy;
use vivace_traceql_syntax::ast::{Attribute, Pipeline};

use crate::changes::presence::arrival;
use crate::changes::report::trend_of;
use crate::changes::series::{self, Frame, NOT_COMPARED, Series};
use crate::changes::steps::Steps;

/// Steps become longer while all rows together would have more steps with spans. Each takes about 200 bytes.
const ROW_STEPS_MAX: f64 = 300_000.0;
/// But they stop growing once the range has no more than so many.
const STEPS_MIN: usize = 10;
/// A range of up to this length would have too few steps of a minute.
const SCANNED_RANGE_MAX: u64 = STEPS_MIN as u64 * MINUTE;
/// From this length on, rows are counted by the hour, which takes one summary a day instead of all its files.
const HOURLY_RANGE_MIN: u64 = 12 * HOUR;
/// If a table turns out too large, the retry divides the number of steps by this factor.
const RETRY_STEPS_ONE_IN: usize = 3;

/// What a table has of each row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Its steps, and how they compare with the time before the range.
    Trends,
    /// Only its totals, which the longest periods of the counts have.
    Totals,
}

/// The value of a row in one column.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    /// Which of the column's attributes has the value.
    attribute_index: usize,
    value: Name,
}

/// The cells of a row. A cell is none if the spans have no attribute of its column.
type Key = Vec<Option<Cell>>;
type Rows = BTreeMap<Key, Series>;

/// Which spans are counted, and by what.
struct Table {
    spans: Pipeline,
    columns: Vec<By>,
    axis: Axis,
}

/// A row that has spans in the range.
struct RankedRow<'a> {
    key: &'a Key,
    series: &'a Series,
    /// Those that are not over.
    symptoms: Vec<Symptom>,
}

impl Cell {
    fn of(column: &By, group: Group<'_>) -> Option<Self> {
        column.value(group).map(|(attribute_index, value)| Self { attribute_index, value: Name::of(value) })
    }
}

/// Up to `limit` rows of these spans.
pub async fn breakdown(
    scope: Scope,
    spans: Pipeline,
    by: Vec<By>,
    limit: usize,
    detail: Detail,
) -> Result<Breakdown, QueryError> {
    let mut table = match detail {
        Detail::Trends => Table::new(&scope, spans, by),
        Detail::Totals => Table { spans, columns: by, axis: Axis::undivided(&scope.range) },
    };

    // Columns multiply the rows. A sample has too few spans for that to matter.
    if table.columns.len() > 1 && has_many_steps(table.axis) && !scope.estimate {
        table.axis = table.affordable_axis(&scope).await?;
    }

    // The end of the range does not show the rows of a batch job, or of a service that has stopped.
    let mut counted = table.count_all_steps(&scope).await;
    while matches!(counted, Err(QueryError::TooLarge(_))) && has_many_steps(table.axis) {
        let steps_max = table.axis.len() / RETRY_STEPS_ONE_IN;
        table.axis = lengthened_while(table.axis, &scope.range, |axis| axis.len() > steps_max);
        counted = table.count_all_steps(&scope).await;
    }
    let (mut rows, earlier_rows) = counted?;

    // Only the spans that are stored are evidence for a trend.
    let stored_rows = if scope.is_extrapolated() {
        table.count(&scope.clone().extrapolating(false), Measures::COUNT).await?
    } else {
        Rows::new()
    };
    let hint = table.hint(&scope, &rows).await;

    compute(move || {
        Series::weigh(&mut rows, &stored_rows);
        Series::join(&mut rows, earlier_rows);

        let sampled_one_in = scope.sampled_one_in();
        for series in rows.values_mut() {
            series.set_sampled_one_in(sampled_one_in);
        }

        Ok(Breakdown { hint, ..table.finish(&scope, &rows, limit) })
    })
    .await
}

fn has_many_steps(axis: Axis) -> bool {
    axis.shown().len() > STEPS_MIN
}

/// Makes the steps of an axis longer while it has many, and `is_too_fine` holds. It looks back about as far.
fn lengthened_while(mut axis: Axis, range: &Range<UnixNanos>, is_too_fine: impl Fn(Axis) -> bool) -> Axis {
    let lookback = axis.nanos(&(0..axis.earlier));
    while has_many_steps(axis) && is_too_fine(axis) {
        let longer = Axis::new(range, axis.step + 1);
        axis = longer.looking_back(lookback.saturating_sub(longer.step));
    }
    axis
}

impl Table {
    fn new(scope: &Scope, spans: Pipeline, columns: Vec<By>) -> Self {
        // Most tables of counts have no periods below a minute. Only a short range is worth a scan for finer steps.
        let step_min = match scope.nanos() {
            ..=SCANNED_RANGE_MAX => 0,
            HOURLY_RANGE_MIN.. if !columns.is_empty() => HOUR,
            _ => MINUTE,
        };

        Self { spans, columns, axis: series::axis(scope, step_min) }
    }

    /// Its axis, with longer steps if the end of the range has very many rows.
    async fn affordable_axis(&self, scope: &Scope) -> Result<Axis, QueryError> {
        let (counted, scale) = series::end_of_range(scope, self.axis.nanos(&(0..self.axis.len())));
        let mut aggregate = counted.aggregate();
        let rows = aggregate.count(self.spans.clone(), &self.attributes());

        let range = scope.range.clone();
        let axis = self.axis;
        let lengthen = move |groups: &Groups| {
            let spans: Vec<f64> = groups.of(rows).map(|row| row.total().count as f64 * scale).collect();
            let row_steps = |axis: Axis| spans.iter().map(|spans| spans.min(axis.len() as f64)).sum::<f64>();
            lengthened_while(axis, &range, |axis| row_steps(axis) > ROW_STEPS_MAX)
        };
        scope.read(aggregate, lengthen).await
    }

    fn attributes(&self) -> Vec<Attribute> {
        self.columns.iter().flat_map(|column| column.attributes.clone()).chain(latency_flags()).collect()
    }

    /// The rows of the range, and of the time before it. The answer can do without the latter, but not if they are only
    /// too large and the steps can grow.
    async fn count_all_steps(&self, scope: &Scope) -> Result<(Rows, Rows), QueryError> {
        let count_earlier = async {
            let Some(earlier) = series::earlier(scope, self.axis) else { return Ok(Rows::new()) };
            let count = async {
                match self.count(&earlier, series::quantiles()).await {
                    Err(error @ QueryError::TooLarge(_)) if has_many_steps(self.axis) => Ok(Err(error)),
                    counted => counted.map(Ok),
                }
            };
            scope.optional(NOT_COMPARED, Box::pin(count)).await.unwrap_or_else(|| Ok(Rows::new()))
        };

        // Only trends need the sum of durations.
        let measures = if self.axis.len() > 1 { series::quantiles() } else { Measures::latency() };
        tokio::try_join!(self.count(scope, measures), count_earlier)
    }

    /// The series of each row, in the range of the scope.
    async fn count(&self, scope: &Scope, measures: Measures) -> Result<Rows, QueryError> {
        let columns = self.columns.clone();

        let mut aggregate = scope.aggregate();
        // Without a grid, cached results stay valid while the range moves.
        aggregate.grid = (self.axis.len() > 1).then(|| self.axis.grid());
        let all = aggregate.group(self.spans.clone(), &self.attributes(), measures);

        let read = move |groups: &Groups| {
            let mut rows = Rows::new();
            for group in groups.of(all) {
                let key = columns.iter().map(|column| Cell::of(column, group)).collect();
                rows.entry(key).or_default().add_requests(group);
            }
            rows
        };
        scope.read(aggregate, read).await
    }

    /// Names a similar attribute for the first column that is empty in all rows.
    async fn hint(&self, scope: &Scope, rows: &Rows) -> Option<String> {
        self.first_empty_column(rows)?.hint(scope).await
    }

    fn first_empty_column(&self, rows: &Rows) -> Option<&By> {
        if rows.is_empty() {
            return None;
        }

        let is_empty = |index: usize| rows.keys().all(|key| key[index].is_none());
        let mut columns = self.columns.iter().enumerate();
        let (_, column) = columns.find(|(index, column)| column.is_spelled && is_empty(*index))?;
        Some(column)
    }

    fn finish(&self, scope: &Scope, rows: &Rows, limit: usize) -> Breakdown {
        let frame = Frame::new(scope, Steps::of(&[self.axis]), rows.values());
        let complete = scope.complete_time(&self.axis.times(&(0..self.axis.len())));
        let ranked = rank(rows, &frame, &complete);

        // That a value is absent where traces have expired does not show that it arrived later.
        let mut all_rows = Series::sum_of(rows.values());
        all_rows.steps.retain(|step, _| self.axis.time(*step) >= complete.since.0);

        let totals = ranked.iter().take(limit).map(|row| (row.series.total.count, row.series.total.variance));
        scope.note_accuracy(|one_in| Accuracy::of_totals(totals, one_in));

        let mut listed = Vec::new();
        for RankedRow { key, series, symptoms } in ranked.iter().take(limit) {
            let spans = self.spans_of(scope, key);
            listed.push(Row {
                values: key.iter().map(|cell| cell.as_ref().map(|cell| cell.value.text.clone())).collect(),
                numbers: series.numbers(&frame, &spans),
                trends: symptoms.iter().map(|symptom| trend_of(symptom, &spans)).collect(),
                since_ms: arrival(series, &all_rows).map(|step| millis(self.axis.time(step))),
                sender_weight: series.weight.map(|weight| weight.round().max(1.0) as u64),
                too_few: series.is_too_few(series.total.count),
            });
        }

        Breakdown {
            timeline: self.axis.timeline(),
            rows: listed,
            more: ranked.len() > limit,
            ..Breakdown::default()
        }
    }

    /// The query for the spans of a row.
    fn spans_of(&self, scope: &Scope, key: &Key) -> Pipeline {
        let mut spans = scope.narrow(self.spans.clone());
        for (column, cell) in self.columns.iter().zip(key) {
            let value = cell.as_ref().map(|cell| (cell.attribute_index, cell.value.label()));
            spans = column.select(spans, value, scope.caller.is_masked());
        }
        spans
    }
}

/// The rows that have spans in the range. Those that have changed come first, then those with most spans.
fn rank<'a>(rows: &'a Rows, frame: &Frame, complete: &CompleteTime) -> Vec<RankedRow<'a>> {
    let shown = rows.iter().filter(|(_, series)| series.total.count > 0);
    let symptoms = trends::symptoms(shown.clone().map(|(_, series)| series), frame, complete);

    let mut ranked: Vec<_> =
        shown.zip(symptoms).map(|((key, series), symptoms)| RankedRow { key, series, symptoms }).collect();
    ranked.indirect_sort_by_key(|row| {
        let first_kind = row.symptoms.first().map(|symptom| symptom.signal);
        (row.symptoms.is_empty(), first_kind, Reverse(row.series.total.count))
    });
    ranked
}
