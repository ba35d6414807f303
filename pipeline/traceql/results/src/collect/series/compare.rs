//! `compare({ … })`: counts each value of each attribute, in the selection and in all other spans.
//! Owns: which attributes and values are counted. If a job sees too many values of an attribute, it keeps the most
//! frequent ones and marks the attribute.

mod counts;
mod first_values;
mod groups;
mod new_values;
mod variances;

use std::borrow::Cow;
use std::sync::Arc;

use ahash::RandomState;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch};
use arrow::datatypes::{DataType, Int32Type};
use hashbrown::HashMap;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::FoundSeries;
use vivace_traceql_evaluation::{ColumnVector, EvalError, Filter, Grid, Intervals, LabelKey, Lists, Values};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Relative, Target};

use self::counts::AttributeCounts;
use self::first_values::FirstValues;
use self::groups::{Cell, Grouper};
use self::new_values::{NewValues, Place};
use self::variances::TraceTally;
use super::exemplars::Exemplars;
use super::weights::RowWeights;
use super::{label, overflow_list};
use crate::Batch;
use crate::collect::batch::mistyped;

/// Label that says what a series counts.
pub(crate) const META_TYPE: &str = "__meta_type";
/// Label of an attribute of which not all values were counted.
pub(crate) const META_ERROR: &str = "__meta_error";
/// The value of that label.
pub(crate) const TOO_MANY_VALUES: &str = "__too_many_values__";

/// The series of a value, by [`BASELINE`] and [`SELECTION`].
pub(crate) const TYPES: [&str; 2] = ["baseline", "selection"];
/// The series of an attribute, over all values.
pub(crate) const TOTAL_TYPES: [&str; 2] = ["baseline_total", "selection_total"];
pub(crate) const BASELINE: u32 = 0;
pub(crate) const SELECTION: u32 = 1;

/// The intrinsics that are compared, by the names of their labels.
const INTRINSICS: [(&str, Intrinsic); 9] = [
    ("name", Intrinsic::Name),
    ("kind", Intrinsic::Kind),
    ("status", Intrinsic::Status),
    ("statusMessage", Intrinsic::StatusMessage),
    ("rootName", Intrinsic::RootName),
    ("rootServiceName", Intrinsic::RootServiceName),
    ("instrumentation:name", Intrinsic::InstrumentationName),
    ("instrumentation:version", Intrinsic::InstrumentationVersion),
    // The child count is known only if the plan reads full traces.
    ("span:childCount", Intrinsic::ChildCount),
];
/// Every span has this attribute; it may be empty.
const SERVICE: (AttributeScope, &str) = (AttributeScope::Resource, "service.name");
/// Exemplars are attached to the selection total of this attribute, which every span has.
const EXEMPLARS_OF: &str = "name";

/// Maximum number of attributes of a job.
const ATTRIBUTES_MAX: usize = 500;
/// With the hint `facets`, a job returns no values of an attribute that has more, except of names and services.
pub const FACET_VALUES_MAX: usize = 256;

/// Counts values of all attributes.
#[derive(Debug)]
pub(crate) struct CompareCollector {
    selection: FieldExpr,
    /// The compiled selection, once it is needed.
    filter: Option<Filter>,
    window: Option<(i64, i64)>,
    intervals: Intervals,
    intervals_count: u32,
    /// Indexes of the attributes by their keys, for each scope and then for intrinsics.
    numbers: [HashMap<Box<str>, usize, RandomState>; AttributeScope::ALL.len() + 1],
    attributes: Vec<AttributeCounts>,
    /// Exemplars of the selection.
    pub(super) exemplars: Exemplars,
    truncated: bool,
    /// Leaves out the values of the trace, and those of attributes with many.
    pub(super) facets: bool,
    /// Notes variances, too.
    pub(super) reads_sample: bool,
}

/// The selected rows of a batch that have an interval.
#[derive(Debug)]
struct Compared {
    rows: Vec<u32>,
    grouper: Grouper,
    /// What one row counts, by [`Cell::weight`].
    tallies: Vec<TraceTally>,
}

/// An attribute by scope and key, or an intrinsic by its name.
type Property<'a> = (Option<AttributeScope>, &'a str);

/// A key of an overflow list.
struct OverflowKey<'a> {
    /// Index of its counts; none if there are too many attributes, or if it is counted elsewhere.
    number: Option<usize>,
    /// The key's own column, if it has one.
    column: Option<&'a ArrayRef>,
    /// The last row that had it.
    last: Option<u32>,
    new: NewValues<'a>,
}

impl Compared {
    /// `cells` has one for each row of the batch.
    fn new(rows: Vec<u32>, mut cells: Vec<Cell>, weights: Option<&RowWeights>) -> Self {
        let tallies = match weights {
            Some(weights) => number_weights(weights, &mut cells),
            None => vec![TraceTally::single()],
        };
        Self { grouper: Grouper::new(&rows, cells), rows, tallies }
    }

    /// The same rows in the same cells, as far as they count by these weights.
    fn reweighed(&self, weights: &RowWeights) -> Self {
        let rows = weights.counted(Cow::Borrowed(&self.rows)).into_owned();

        let mut cells = vec![Cell::default(); weights.counts.len()];
        for &row in &rows {
            let cell = self.grouper.cell(row);
            cells[row as usize] = Cell::new(cell.part(), cell.interval());
        }
        Self::new(rows, cells, Some(weights))
    }
}

impl OverflowKey<'_> {
    /// Whether this is the first value of the key in the row: if a key repeats, only its first value counts.
    fn is_first(&mut self, row: u32) -> bool {
        let in_column = self.column.is_some_and(|column| column.is_valid(row as usize));
        self.last.replace(row) != Some(row) && !in_column
    }
}

impl CompareCollector {
    pub(crate) fn new(
        selection: FieldExpr,
        window: Option<(i64, i64)>,
        grid: Grid,
        exemplars_max: usize,
    ) -> Self {
        Self {
            selection,
            filter: None,
            window,
            intervals: Intervals::new(&grid),
            intervals_count: grid.intervals,
            numbers: Default::default(),
            attributes: Vec::new(),
            exemplars: Exemplars::new(grid.intervals, exemplars_max),
            truncated: false,
            facets: false,
            reads_sample: false,
        }
    }

    /// Counts these rows, which ascend. Without `weights`, each counts once.
    pub(crate) fn add(
        &mut self,
        batch: &Batch<'_>,
        rows: &[u32],
        weights: Option<&RowWeights>,
    ) -> Result<(), EvalError> {
        let mut compared = self.compared(batch, rows, weights)?;
        for (name, intrinsic) in INTRINSICS {
            let attribute =
                Attribute { of: Relative::Own, target: Target::Intrinsic(intrinsic), written: name.into() };
            if self.facets && attribute.needs_trace() {
                continue;
            }

            let values = batch.values(&attribute, Lists::Whole)?;
            // A rare fragment may lack its late children, which would look like a difference.
            let own_weights = weights.filter(|_| intrinsic == Intrinsic::ChildCount);
            match own_weights.and_then(RowWeights::by_usual_chance) {
                Some(weights) => {
                    self.count_property((None, name), &values, &mut compared.reweighed(&weights))
                }
                None => self.count_property((None, name), &values, &mut compared),
            }
        }

        let service = Attribute::new(Target::Scoped(SERVICE.0, SERVICE.1.into()));
        let services = batch.values(&service, Lists::Whole)?;
        self.count_property((Some(SERVICE.0), SERVICE.1), &services, &mut compared);
        let (promoted, mut indexed) = (promoted(batch.columns()), FirstValues::default());
        for ((scope, key), column) in promoted.iter().copied().filter(|(own, _)| *own != SERVICE) {
            batch.check()?;
            let vector = vector(column).ok_or_else(|| mistyped(&written(scope, key)))?;
            if let Some(name) = name_of(&mut indexed, scope, key) {
                for row in &compared.rows {
                    vector.each(*row as usize, &mut |value| indexed.add(name, *row, key, value));
                }
                continue;
            }
            let values = Values { vectors: vec![vector], default_value: None };
            self.count_property((Some(scope), key), &values, &mut compared);
        }
        for scope in AttributeScope::ALL {
            batch.check()?;
            if let Some(list) = batch.columns().column_by_name(scope.overflow()) {
                let list = list.as_list_opt().ok_or_else(|| mistyped(scope.overflow()))?;
                self.count_overflow(scope, list, &promoted, &compared, &mut indexed)?;
            }
        }
        for (name, values) in indexed.by_name() {
            batch.check()?;
            self.count_property((Some(AttributeScope::Span), name), &values, &mut compared);
        }
        Ok(())
    }

    /// Estimated bytes of memory.
    pub(crate) fn bytes(&self) -> usize {
        self.attributes.iter().map(AttributeCounts::bytes).sum()
    }

    /// Assigns the rows to intervals, and to selection or baseline.
    fn compared(
        &mut self,
        batch: &Batch<'_>,
        rows: &[u32],
        weights: Option<&RowWeights>,
    ) -> Result<Compared, EvalError> {
        let starts = batch.starts()?;
        let filter = match &self.filter {
            Some(filter) => filter,
            None => self.filter.insert(Filter::new(&self.selection)?),
        };
        let matches = batch.matches(&self.selection, filter)?;
        let (mut counted, mut cells) = (Vec::with_capacity(rows.len()), vec![Cell::default(); batch.rows()]);
        for row in rows.iter().map(|row| *row as usize) {
            let start = starts[row];
            let interval = self.intervals.of(start);
            if interval == Intervals::NONE {
                continue;
            }
            let selected =
                matches.value(row) && self.window.is_none_or(|(from, to)| (from..to).contains(&start));
            counted.push(row as u32);
            cells[row] = Cell::new(if selected { SELECTION } else { BASELINE }, interval);
            if selected
                && !self.exemplars.is_off()
                && self.exemplars.may_accept(interval, start.cast_unsigned())
            {
                self.exemplars.offer_span(SELECTION, interval, batch, row, f64::NAN)?;
            }
        }
        Ok(Compared::new(counted, cells, weights))
    }

    /// Index of the counts of an attribute; none if there are too many attributes.
    fn number(&mut self, (scope, key): Property<'_>) -> Option<usize> {
        let numbers = &mut self.numbers[scope.map_or(AttributeScope::ALL.len(), |scope| scope as usize)];
        if let Some(number) = numbers.get(key) {
            return Some(*number);
        }
        if self.attributes.len() >= ATTRIBUTES_MAX {
            self.truncated = true;
            return None;
        }
        let name = scope.map_or_else(|| key.into(), |scope| written(scope, key));
        let mut counts = AttributeCounts::new(name, self.intervals_count);
        if self.reads_sample {
            counts = counts.with_variances(self.intervals_count);
        }

        let uncut = [(None, Intrinsic::Name.name()), (Some(SERVICE.0), SERVICE.1)];
        let few = self.facets && !uncut.contains(&(scope, key));
        self.attributes.push(if few { counts.all_or_none(FACET_VALUES_MAX) } else { counts });
        numbers.insert(key.into(), self.attributes.len() - 1);
        Some(self.attributes.len() - 1)
    }

    fn count_property(&mut self, property: Property<'_>, values: &Values<'_>, compared: &mut Compared) {
        if values.vectors.is_empty() && values.default_value.is_none() {
            return;
        }
        let Some(number) = self.number(property) else { return };
        let attribute = &mut self.attributes[number];
        let groups = match (values.vectors.as_slice(), values.default_value) {
            ([ColumnVector::Text(texts)], None)
                if attribute.drops_all() && texts.values().null_count() == 0 =>
            {
                compared.grouper.group_by_cell(texts.nulls())
            }
            _ => compared.grouper.group(values),
        };
        if groups.list.is_empty() {
            return;
        }
        let mut new = attribute.begin_batch(groups.list.len());
        // A value of a dictionary is looked up once, however many cells it has.
        let mut places: Vec<Option<Place>> = vec![None; groups.keys];
        for group in groups.list {
            let mut unnumbered = None;
            let place = places.get_mut(group.key as usize).unwrap_or(&mut unnumbered);
            if place.is_none() {
                *place = values.first(group.first_row as usize).map(|value| attribute.place(&mut new, value));
            }
            if let Some(place) = *place {
                let tally = compared.tallies[group.cell.weight()].times(group.rows);
                attribute.count(&mut new, place, group.cell, tally);
            }
        }
        attribute.end_batch(new);
    }

    /// Leaves the keys that have indexes to `indexed`.
    fn count_overflow<'a>(
        &mut self,
        scope: AttributeScope,
        list: &'a ListArray,
        promoted: &[Promoted<'a>],
        compared: &Compared,
        indexed: &mut FirstValues<'a>,
    ) -> Result<(), EvalError> {
        let mut keys: HashMap<&str, OverflowKey<'_>, RandomState> = HashMap::default();
        overflow_list::each(list, &compared.rows, |row, key, value| {
            if let Some(name) = name_of(indexed, scope, key) {
                return indexed.add(name, row, key, value);
            }
            let key = keys.entry(key).or_insert_with(|| {
                let column = promoted.iter().find(|(attribute, _)| *attribute == (scope, key));
                let column = column.map(|(_, column)| *column);
                let number = ((scope, key) != SERVICE).then(|| self.number((Some(scope), key)));
                OverflowKey { number: number.flatten(), column, last: None, new: NewValues::default() }
            });
            if let Some(number) = key.number
                && key.is_first(row)
            {
                let attribute = &mut self.attributes[number];
                let place = attribute.place(&mut key.new, value);
                let cell = compared.grouper.cell(row);
                attribute.count(&mut key.new, place, cell, compared.tallies[cell.weight()]);
            }
        })?;
        for key in keys.into_values() {
            if let Some(number) = key.number {
                self.attributes[number].end_batch(key.new);
            }
        }
        Ok(())
    }

    /// Adds the partial series.
    pub(crate) fn finish(self, pipeline: u32, found: &mut FoundSeries) {
        found.truncated |= self.truncated;
        let total = [
            label(META_TYPE, &LabelKey::text(TOTAL_TYPES[SELECTION as usize])),
            label(EXEMPLARS_OF, &LabelKey::Nil),
        ];
        for attribute in self.attributes {
            attribute.finish(pipeline, &mut found.series);
        }
        // The total has a third label if values are missing.
        let total =
            found.series.iter_mut().find(|it| it.pipeline == pipeline && it.labels.starts_with(&total));
        if let Some(total) = total {
            total.exemplars = self.exemplars.iter().map(|kept| kept.exemplar.clone()).collect();
        }
    }
}

/// Gives each cell the number of its row's weight, so that only rows of equal weight are grouped, and in a sample only
/// those of one trace. Returns what a row of each number counts.
fn number_weights(weights: &RowWeights, cells: &mut [Cell]) -> Vec<TraceTally> {
    let mut numbers = HashMap::<u64, usize, RandomState>::default();
    let mut tallies: Vec<TraceTally> = Vec::new();

    for (row, (cell, &count)) in cells.iter_mut().zip(&weights.counts).enumerate() {
        let trace = weights.traces.get(row).copied().unwrap_or_default();
        if tallies.last().is_some_and(|last| last.trace != trace) {
            numbers.clear();
        }

        let number = *numbers.entry(count).or_insert_with(|| {
            tallies.push(TraceTally { count, spans: count as f64 / weights.unit, trace });
            tallies.len() - 1
        });
        *cell = cell.with_weight(number);
    }
    tallies
}

/// Only keys of spans have indexes.
fn name_of<'a>(indexed: &mut FirstValues<'a>, scope: AttributeScope, key: &'a str) -> Option<usize> {
    if scope == AttributeScope::Span { indexed.name_of(key) } else { None }
}

/// The name of an attribute in queries and labels.
fn written(scope: AttributeScope, key: &str) -> Arc<str> {
    Attribute::new(Target::Scoped(scope, key.into())).written
}

/// An attribute with a column of its own.
type Promoted<'a> = ((AttributeScope, &'a str), &'a ArrayRef);

fn promoted(batch: &RecordBatch) -> Vec<Promoted<'_>> {
    let columns = batch.schema_ref().fields().iter().zip(batch.columns());
    columns
        .filter_map(|(field, column)| Some((AttributeScope::parse_column(field.name())?, column)))
        .collect()
}

fn vector(column: &ArrayRef) -> Option<ColumnVector<'_>> {
    match column.data_type() {
        DataType::Dictionary(_, texts) if **texts == DataType::Utf8 => {
            column.as_dictionary_opt::<Int32Type>().map(ColumnVector::Text)
        }
        DataType::Int64 => column.as_primitive_opt().map(ColumnVector::Int),
        DataType::Float64 => column.as_primitive_opt().map(ColumnVector::Float),
        DataType::Boolean => column.as_boolean_opt().map(ColumnVector::Bool),
        _ => None,
    }
}
