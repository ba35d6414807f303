//! `compare({ … })`: counts each value of each attribute, in the selection and in all other spans.
//! Owns: which attributes and values are counted. If a job sees too many values of an attribute, it keeps the most
//! frequent ones and marks the attribute.

mod counts;
mod groups;

use std::sync::Arc;

use ahash::RandomState;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch};
use arrow::datatypes::{DataType, Int32Type};
use hashbrown::HashMap;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::FoundSeries;

use self::counts::AttributeCounts;
use self::groups::{Cell, Grouper};
use super::dictionary::{DictionaryEncoder, NIL, NestedCodes};
use super::exemplars::Exemplars;
use super::{CHUNK_ROWS, label, overflow_list};
use crate::ast::{Attribute, FieldExpr, Intrinsic, Target};
use crate::collect::batch::mistyped;
use crate::collect::labels::LabelKey;
use crate::eval::Filter;
use crate::grid::Intervals;
use crate::{Batch, ColumnVector, EvalError, Grid, Lists, Values};

/// Label that says what a series counts.
pub(crate) const META_TYPE: &str = "__meta_type";
/// Label of an attribute of which not all values were counted.
pub(crate) const META_ERROR: &str = "__meta_error";
/// Its value.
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
    // Only if the plan reads full traces.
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
    numbers: HashMap<Arc<str>, usize, RandomState>,
    attributes: Vec<AttributeCounts>,
    /// Exemplars of the selection.
    pub(super) exemplars: Exemplars,
    truncated: bool,
    /// Leaves out the values of the trace, and those of attributes with many.
    pub(super) facets: bool,
}

/// The selected rows of a batch that have an interval.
#[derive(Debug)]
struct Compared {
    rows: Vec<u32>,
    grouper: Grouper,
}

/// A key of an overflow list.
struct OverflowKey<'a> {
    /// Index of its counts; none if there are too many attributes, or if it is counted elsewhere.
    number: Option<usize>,
    /// The key's own column, if it has one.
    column: Option<&'a ArrayRef>,
    /// The last row that had it.
    last: Option<u32>,
    nested: NestedCodes<'a>,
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
            numbers: HashMap::default(),
            attributes: Vec::new(),
            exemplars: Exemplars::new(grid.intervals, exemplars_max),
            truncated: false,
            facets: false,
        }
    }

    pub(crate) fn add(&mut self, batch: &Batch<'_>, rows: &[u32]) -> Result<(), EvalError> {
        let mut compared = self.compared(batch, rows)?;
        for (name, intrinsic) in INTRINSICS {
            let attribute =
                Attribute { parent: false, target: Target::Intrinsic(intrinsic), written: name.into() };
            if !(self.facets && attribute.needs_trace()) {
                self.count_property(name, batch.values(&attribute, Lists::Whole)?, &mut compared)?;
            }
        }
        let service = Attribute::new(Target::Scoped(SERVICE.0, SERVICE.1.into()));
        self.count_property(&service.written, batch.values(&service, Lists::Whole)?, &mut compared)?;
        let promoted = promoted(batch.columns());
        for ((scope, key), column) in promoted.iter().copied().filter(|(own, _)| *own != SERVICE) {
            batch.check()?;
            let name = written(scope, key);
            let vectors = vec![vector(column).ok_or_else(|| mistyped(&name))?];
            self.count_property(&name, Values { vectors, default_value: None }, &mut compared)?;
        }
        for scope in AttributeScope::ALL {
            batch.check()?;
            if let Some(list) = batch.columns().column_by_name(scope.overflow()) {
                let list = list.as_list_opt().ok_or_else(|| mistyped(scope.overflow()))?;
                self.count_overflow(scope, list, &promoted, &compared)?;
            }
        }
        self.attributes.iter_mut().for_each(AttributeCounts::prune);
        Ok(())
    }

    /// Estimated bytes of memory.
    pub(crate) fn bytes(&self) -> usize {
        self.attributes.iter().map(AttributeCounts::bytes).sum()
    }

    /// Assigns the rows to intervals, and to selection or baseline.
    fn compared(&mut self, batch: &Batch<'_>, rows: &[u32]) -> Result<Compared, EvalError> {
        let starts = batch.starts()?;
        let filter = match &self.filter {
            Some(filter) => filter,
            None => self.filter.insert(Filter::new(&self.selection)?),
        };
        let matches = batch.matches(&self.selection, filter)?;
        let (mut counted, mut cells) = (Vec::new(), vec![Cell::default(); batch.rows()]);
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
        Ok(Compared { grouper: Grouper::new(&counted, cells), rows: counted })
    }

    /// Index of the counts of an attribute; none if there are too many attributes.
    fn number(&mut self, name: &str) -> Option<usize> {
        if let Some(number) = self.numbers.get(name) {
            return Some(*number);
        }
        if self.attributes.len() >= ATTRIBUTES_MAX {
            self.truncated = true;
            return None;
        }
        let name: Arc<str> = name.into();
        let counts = AttributeCounts::new(Arc::clone(&name), self.intervals_count);
        let few = self.facets && &*name != Intrinsic::Name.name() && name != written(SERVICE.0, SERVICE.1);
        self.attributes.push(if few { counts.all_or_none(FACET_VALUES_MAX) } else { counts });
        self.numbers.insert(name, self.attributes.len() - 1);
        Some(self.attributes.len() - 1)
    }

    fn count_property(
        &mut self,
        name: &str,
        values: Values<'_>,
        compared: &mut Compared,
    ) -> Result<(), EvalError> {
        if values.vectors.is_empty() && values.default_value.is_none() {
            return Ok(());
        }
        let mut groups = compared.grouper.group(&values);
        let mut lookup = DictionaryEncoder::new(values)?;
        let Some(number) = self.number(name) else { return Ok(()) };
        let attribute = &mut self.attributes[number];
        let (mut first_rows, mut codes) = (Vec::new(), Vec::new());
        // A default value gets its code after the other values of its chunk, so before too many of them have one.
        for last in compared.rows.chunks(CHUNK_ROWS).filter_map(<[u32]>::last) {
            let chunk;
            (chunk, groups) = groups.split_at(groups.partition_point(|group| group.first_row <= *last));
            first_rows.clear();
            first_rows.extend(chunk.iter().map(|group| group.first_row));
            lookup.fill(&mut attribute.codes, &first_rows, &mut codes);
            for (code, group) in codes.iter().zip(chunk).filter(|(code, _)| **code != NIL) {
                attribute.count(*code, group.cell.part(), group.cell.interval(), group.rows.into());
            }
        }
        Ok(())
    }

    fn count_overflow(
        &mut self,
        scope: AttributeScope,
        list: &ListArray,
        promoted: &[Promoted<'_>],
        compared: &Compared,
    ) -> Result<(), EvalError> {
        let mut keys: HashMap<&str, OverflowKey<'_>, RandomState> = HashMap::default();
        overflow_list::each(list, &compared.rows, |row, key, value| {
            let key = keys.entry(key).or_insert_with(|| {
                let column = promoted.iter().find(|(attribute, _)| *attribute == (scope, key));
                let column = column.map(|(_, column)| *column);
                let number = ((scope, key) != SERVICE).then(|| self.number(&written(scope, key)));
                OverflowKey { number: number.flatten(), column, last: None, nested: NestedCodes::default() }
            });
            if let Some(number) = key.number
                && key.is_first(row)
            {
                let attribute = &mut self.attributes[number];
                let code = key.nested.code(&mut attribute.codes, value);
                let cell = compared.grouper.cell(row);
                attribute.count(code, cell.part(), cell.interval(), 1);
            }
        })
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
        // It has a third label if values are missing.
        let total =
            found.series.iter_mut().find(|it| it.pipeline == pipeline && it.labels.starts_with(&total));
        if let Some(total) = total {
            total.exemplars = self.exemplars.iter().map(|kept| kept.exemplar.clone()).collect();
        }
    }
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
        DataType::Dictionary(..) => column.as_dictionary_opt::<Int32Type>().map(ColumnVector::Text),
        DataType::Int64 => column.as_primitive_opt().map(ColumnVector::Int),
        DataType::Float64 => column.as_primitive_opt().map(ColumnVector::Float),
        DataType::Boolean => column.as_boolean_opt().map(ColumnVector::Bool),
        _ => None,
    }
}
