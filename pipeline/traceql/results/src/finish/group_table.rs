//! Adds up the tables that the jobs of an aggregate return for one grouping.
//! Owns: which spans count as errors, and rounding extrapolated counts to whole spans.

use vivace_proto::internal::{Exemplar, FoundTable, GroupingShape, Moments, PartialSeries};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::{EvalError, LabelKey};
use vivace_traceql_syntax::ast::{Literal, MetricsFunction, Status};

use super::estimator::Item;
use crate::PackedSketch;
use crate::collect::series::buckets;
use crate::collect::series::exemplars::Exemplars;
use crate::table::found::take_row;
use crate::table::keys::Keys;
use crate::table::stats::rows_of;
use crate::table::{Key, Stats};

/// A full list of rows grows by its length divided by this. Doubling would waste too much: most of a table is rows.
const GROWTH_ONE_IN: usize = 4;
/// The bytes that the limit of a query counts for one measure of a row: about those of a step of a series.
const MEASURE_BYTES: usize = 20;

/// The groups of one grouping.
#[derive(Debug)]
pub struct GroupTable {
    shape: GroupingShape,
    intervals: u32,
    keys: Keys,
    /// For each group: its intervals that have spans, ascending.
    rows: Vec<Vec<(u32, Stats)>>,
    /// The rows that these lists have room for, and the memory of their sketches.
    capacity: usize,
    sketch_bytes: usize,
    exemplars: Exemplars,
}

/// Rounds extrapolated counts to whole spans. Each takes over the remainder of the one before, so that many small
/// counts still add up to their total.
#[derive(Clone, Copy)]
struct Rounding {
    unit: u64,
    remainder: u64,
}

impl GroupTable {
    pub(super) fn new(shape: GroupingShape, intervals: u32, exemplars: Exemplars) -> Self {
        Self {
            shape,
            intervals,
            keys: Keys::default(),
            rows: Vec::new(),
            capacity: 0,
            sketch_bytes: 0,
            exemplars,
        }
    }

    /// Each group with its intervals that have spans, ascending. The order of the groups depends on that of the jobs.
    pub fn groups(&self) -> impl Iterator<Item = (Key<'_>, &[(u32, Stats)])> {
        self.rows.iter().enumerate().map(|(number, rows)| (self.keys.key(number), rows.as_slice()))
    }

    /// For a table with one interval: moves each group to the interval of its key. One without any loses its spans.
    pub fn move_groups(&mut self, interval_of: impl Fn(Key<'_>) -> Option<u32>) {
        for (number, rows) in self.rows.iter_mut().enumerate() {
            let interval = interval_of(self.keys.key(number));
            rows.retain_mut(|row| interval.inspect(|interval| row.0 = *interval).is_some());
        }
    }

    /// Estimated bytes of memory.
    pub(super) const fn bytes(&self) -> usize {
        let lists = self.rows.capacity() * size_of::<Vec<(u32, Stats)>>();
        let rows = self.capacity * size_of::<(u32, Stats)>() + self.sketch_bytes;
        self.keys.bytes() + lists + rows + self.exemplars.bytes()
    }

    /// The part of [`Self::bytes`] that rows keep for measures which the grouping lacks.
    pub(super) const fn unused_bytes(&self) -> usize {
        self.capacity
            * size_of::<(u32, Stats)>().saturating_sub(self.shape.pipelines as usize * MEASURE_BYTES)
    }

    /// Adds the table of a job.
    pub(super) fn add_table(&mut self, mut found: FoundTable) -> Result<(), EvalError> {
        let values = std::mem::take(&mut found.values).into_iter();
        let codes: Vec<u32> =
            values.map(|value| self.keys.code(&LabelKey::of_message(Some(value)))).collect();
        let labels = found.labels as usize;

        let mut key = Vec::new();
        let mut end = 0;
        for equal in std::mem::take(&mut found.groups).chunk_by(|one, next| one == next) {
            let group = equal[0] as usize;
            let rows = end..end + equal.len();
            end = rows.end;

            key.clear();
            for code in found.keys.get(group * labels..(group + 1) * labels).ok_or_else(unfit)? {
                key.push(*codes.get(*code as usize).ok_or_else(unfit)?);
            }
            let exemplar = found.exemplars.get_mut(group).map(std::mem::take);
            let exemplar = exemplar.filter(|exemplar| !exemplar.trace_id.is_empty());
            self.add_group(&key, exemplar, rows.map(|row| take_row(&mut found, row)))?;
        }
        Ok(())
    }

    /// Adds a series of the remote source, which returns each measure by itself, and quantiles as a series for each
    /// bucket between powers of two. A bucket counts as the value in its middle.
    pub(super) fn add_series(
        &mut self,
        function: &MetricsFunction,
        mut series: PartialSeries,
        gives_count: bool,
    ) -> Result<(), EvalError> {
        if matches!(function, MetricsFunction::QuantileOverTime(..)) {
            let bucket = series.labels.pop().map(|label| LabelKey::of_message(label.value).literal());
            let Some(Literal::Float(edge)) = bucket else { return Err(unfit()) };
            series.values = vec![buckets::middle(edge); series.intervals.len()];
        }

        let rows = rows_of(function, &series, gives_count);
        let labels =
            series.labels.into_iter().map(|label| self.keys.code(&LabelKey::of_message(label.value)));
        let key: Vec<u32> = labels.collect();
        self.add_group(&key, series.exemplars, rows.into_iter().map(Some))
    }

    /// If the grouping counts errors, the outcome follows its labels in the `key`.
    fn add_group(
        &mut self,
        key: &[u32],
        exemplars: impl IntoIterator<Item = Exemplar>,
        rows: impl Iterator<Item = Option<(u32, Stats)>>,
    ) -> Result<(), EvalError> {
        let (key, outcome) = key.split_at_checked(self.shape.labels as usize).ok_or_else(unfit)?;
        let has_failed = outcome.first().is_some_and(|code| is_failure(self.keys.value(*code)));

        let group = self.keys.number(key);
        if group == self.rows.len() {
            self.rows.push(Vec::new());
        }
        for exemplar in exemplars {
            self.exemplars.offer(group as u32, 0, exemplar);
        }

        for row in rows {
            let (interval, stats) =
                row.filter(|(interval, _)| *interval < self.intervals).ok_or_else(unfit)?;
            self.add_row(
                group,
                interval,
                Stats { errors: if has_failed { stats.count } else { 0 }, ..stats },
            );
        }
        Ok(())
    }

    fn add_row(&mut self, group: usize, interval: u32, stats: Stats) {
        let rows = &mut self.rows[group];
        match rows.binary_search_by_key(&interval, |(known, _)| *known) {
            Ok(position) => {
                let (_, sum) = &mut rows[position];
                self.sketch_bytes -= sum.sketch.bytes();
                sum.add(&stats);
                self.sketch_bytes += sum.sketch.bytes();
            }
            Err(position) => {
                if rows.len() == rows.capacity() {
                    let more = 1 + rows.len() / GROWTH_ONE_IN;
                    rows.reserve_exact(more);
                    self.capacity += more;
                }
                self.sketch_bytes += stats.sketch.bytes();
                rows.insert(position, (interval, stats));
            }
        }
    }

    /// The counts of each group, as an estimate needs them. `unit` is the count of a span that stands for itself.
    pub(super) fn items(&self, unit: u64) -> impl Iterator<Item = Vec<Item>> {
        let item = move |(interval, stats): &(u32, Stats)| Item {
            interval: *interval,
            spans: stats.count as f64 / unit as f64,
            value: 0.0,
            moments: Moments {
                count_variance: stats.variance,
                extrapolated: stats.extrapolated,
                ..Moments::default()
            },
        };
        self.rows.iter().map(move |rows| rows.iter().map(item).collect())
    }

    /// Turns its counts into whole spans, and gives the exemplar of each group to its first interval.
    pub(super) fn finish(mut self, unit: u64) -> Self {
        for kept in self.exemplars.iter() {
            if let Some((_, stats)) = self.rows[kept.slot as usize].first_mut() {
                stats.exemplar = Some(Box::new(kept.exemplar.clone()));
            }
        }
        if unit > 1 {
            self.rows.iter_mut().for_each(|rows| round_to_spans(rows, unit));
        }
        self
    }
}

fn round_to_spans(rows: &mut [(u32, Stats)], unit: u64) {
    let [mut failed, mut others, mut sketched] = [Rounding { unit, remainder: unit / 2 }; 3];

    for (_, stats) in rows {
        let other_spans = others.round(stats.count - stats.errors);
        stats.errors = failed.round(stats.errors);
        stats.count = other_spans + stats.errors;

        if !stats.sketch.is_empty() {
            stats.sketch =
                PackedSketch::of(stats.sketch.counts().map(|(value, count)| (value, sketched.round(count))));
        }
    }
}

impl Rounding {
    const fn round(&mut self, count: u64) -> u64 {
        let count = count.saturating_add(self.remainder);
        self.remainder = count % self.unit;
        count / self.unit
    }
}

/// A query without role fields has the status in place of the outcome.
fn is_failure(label: &LabelKey) -> bool {
    match label {
        LabelKey::Text(outcome) => &**outcome == Outcome::Failed.name(),
        status => *status == LabelKey::Status(Status::Error),
    }
}

fn unfit() -> EvalError {
    EvalError::Batch("a table does not fit the groupings or the intervals of its query".into())
}
