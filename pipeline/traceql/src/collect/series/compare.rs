//! `compare({ … })`: counts each value of each attribute, in the selection and in all other spans.
//! Owns: which attributes and values are counted. If a job sees too many values of an attribute, it keeps the most
//! frequent ones and marks the attribute.

mod counts;

use std::sync::Arc;

use ahash::RandomState;
use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::{DataType, Int32Type};
use hashbrown::HashMap;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::{Exemplar, FoundSeries};

use self::counts::AttributeCounts;
use super::dictionary::{DictionaryEncoder, NIL, NestedCodes};
use super::exemplars::Exemplars;
use super::selected_rows::{Batches, Property, SelectedRows, Side, expr_needs_trace};
use super::{CHUNK_ROWS, label, overflow_list};
use crate::ast::{Attribute, FieldExpr, Intrinsic, Target};
use crate::collect::labels::LabelKey;
use crate::eval::Filter;
use crate::grid::Intervals;
use crate::{ColumnVector, EvalError, Grid, Lists};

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
    exemplars: Exemplars,
    truncated: bool,
    /// Leaves out the values of the trace, and those of attributes with many.
    pub(super) facets: bool,
}

/// The rows of a batch that have an interval. All lists have the same length.
#[derive(Debug, Default)]
struct Compared {
    filter_rows: Vec<u32>,
    output_rows: Vec<u32>,
    intervals: Vec<u32>,
    /// [`BASELINE`] or [`SELECTION`].
    parts: Vec<u32>,
}

impl Compared {
    fn rows(&self) -> SelectedRows<'_> {
        SelectedRows { filter_rows: &self.filter_rows, output_rows: &self.output_rows }
    }
}

/// A key of an overflow list.
struct OverflowKey<'a> {
    /// Index of its counts; none if there are too many attributes, or if it is counted elsewhere.
    number: Option<usize>,
    /// The key's own column, if it has one.
    column: Option<(Side, &'a ArrayRef)>,
    /// Position of the last row that had it.
    last: Option<usize>,
    nested: NestedCodes<'a>,
}

impl OverflowKey<'_> {
    /// Whether this is the first value of the key in the row: if a key repeats, only its first value counts.
    fn is_first(&mut self, rows: SelectedRows<'_>, at: usize) -> bool {
        let in_column = self.column.is_some_and(|(side, column)| column.is_valid(rows.of(side)[at] as usize));
        self.last.replace(at) != Some(at) && !in_column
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

    pub(crate) fn add(&mut self, batches: &Batches<'_>, rows: SelectedRows<'_>) -> Result<(), EvalError> {
        let compared = self.compared(batches, rows)?;
        for (name, intrinsic) in INTRINSICS {
            let attribute =
                Attribute { parent: false, target: Target::Intrinsic(intrinsic), written: name.into() };
            if !(self.facets && attribute.needs_trace()) {
                self.count_property(name, batches.property(&attribute, Lists::Whole)?, &compared)?;
            }
        }
        let service = Attribute::new(Target::Scoped(SERVICE.0, SERVICE.1.into()));
        self.count_property(&service.written, batches.property(&service, Lists::Whole)?, &compared)?;
        let promoted = promoted(batches);
        for (side, (scope, key), column) in promoted.iter().copied().filter(|(_, own, _)| *own != SERVICE) {
            batches.filter.check()?;
            let name = written(scope, key);
            let vector =
                vector(column).ok_or_else(|| EvalError::Batch(format!("column {name} has another type")))?;
            self.count_property(
                &name,
                Property { vectors: vec![(side, vector)], default_value: None },
                &compared,
            )?;
        }
        for scope in AttributeScope::ALL {
            batches.filter.check()?;
            if let Some((side, list)) = overflow_list(batches, scope)? {
                self.count_overflow(scope, (side, list), &promoted, &compared)?;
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
    fn compared(&mut self, batches: &Batches<'_>, rows: SelectedRows<'_>) -> Result<Compared, EvalError> {
        let (start_side, starts) = batches.starts()?;
        let side = if expr_needs_trace(&self.selection) { Side::Filter } else { Side::Output };
        if self.filter.is_none() {
            self.filter = Some(Filter::new(&self.selection)?);
        }
        let spans = if side == Side::Filter { &batches.filter } else { &batches.output };
        let matches = self.filter.as_ref().expect("made above").matches(spans)?;
        let mut compared = Compared::default();
        for at in 0..rows.len() {
            let start = starts[rows.of(start_side)[at] as usize];
            let interval = self.intervals.of(start);
            if interval == Intervals::NONE {
                continue;
            }
            let row = rows.of(side)[at] as usize;
            let selected =
                matches.value(row) && self.window.is_none_or(|(from, to)| (from..to).contains(&start));
            compared.filter_rows.push(rows.filter_rows[at]);
            compared.output_rows.push(rows.output_rows[at]);
            compared.intervals.push(interval);
            compared.parts.push(if selected { SELECTION } else { BASELINE });
            let time = start.cast_unsigned();
            if selected && !self.exemplars.is_off() && self.exemplars.may_accept(interval, time) {
                let (trace_id, span_id) = batches.ids(rows, at)?;
                let row_without_id = span_id.is_none().then(|| rows.filter_rows[at]);
                let span_id = span_id.unwrap_or_default();
                let exemplar = Exemplar { trace_id, span_id, time, value: f64::NAN };
                self.exemplars.offer(SELECTION, interval, exemplar, row_without_id);
            }
        }
        Ok(compared)
    }

    pub(crate) const fn exemplars(&self) -> &Exemplars {
        &self.exemplars
    }

    pub(crate) const fn exemplars_mut(&mut self) -> &mut Exemplars {
        &mut self.exemplars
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
        property: Property<'_>,
        compared: &Compared,
    ) -> Result<(), EvalError> {
        if property.vectors.is_empty() && property.default_value.is_none() {
            return Ok(());
        }
        let mut lookup = DictionaryEncoder::new(property)?;
        let Some(number) = self.number(name) else { return Ok(()) };
        let attribute = &mut self.attributes[number];
        let mut codes = Vec::new();
        for start in (0..compared.filter_rows.len()).step_by(CHUNK_ROWS) {
            let rows = compared.rows().part(start, CHUNK_ROWS);
            lookup.fill(&mut attribute.codes, rows, &mut codes);
            let (intervals, parts) = (&compared.intervals[start..], &compared.parts[start..]);
            for ((code, interval), part) in codes.iter().zip(intervals).zip(parts) {
                if *code != NIL {
                    attribute.count(*code, *part, *interval, 1);
                }
            }
        }
        Ok(())
    }

    fn count_overflow(
        &mut self,
        scope: AttributeScope,
        (side, list): (Side, &ListArray),
        promoted: &[Promoted<'_>],
        compared: &Compared,
    ) -> Result<(), EvalError> {
        let mut keys: HashMap<&str, OverflowKey<'_>, RandomState> = HashMap::default();
        overflow_list::each(list, compared.rows().of(side), |at, key, value| {
            let key = keys.entry(key).or_insert_with(|| {
                let column = promoted.iter().find(|(_, attribute, _)| *attribute == (scope, key));
                let column = column.map(|(side, _, column)| (*side, *column));
                let number = ((scope, key) != SERVICE).then(|| self.number(&written(scope, key)));
                OverflowKey { number: number.flatten(), column, last: None, nested: NestedCodes::default() }
            });
            if let Some(number) = key.number
                && key.is_first(compared.rows(), at)
            {
                let attribute = &mut self.attributes[number];
                let code = key.nested.code(&mut attribute.codes, value);
                attribute.count(code, compared.parts[at], compared.intervals[at], 1);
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
type Promoted<'a> = (Side, (AttributeScope, &'a str), &'a ArrayRef);

/// Attributes with columns of their own, in both batches.
fn promoted<'a>(batches: &Batches<'a>) -> Vec<Promoted<'a>> {
    let mut columns: Vec<Promoted<'a>> = Vec::new();
    for (side, spans) in [(Side::Output, batches.output), (Side::Filter, batches.filter)] {
        let batch = spans.batch();
        for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            let Some(attribute) = AttributeScope::parse_column(field.name()) else { continue };
            if columns.iter().all(|(_, other, _)| *other != attribute) {
                columns.push((side, attribute, column));
            }
        }
    }
    columns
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

fn overflow_list<'a>(
    batches: &Batches<'a>,
    scope: AttributeScope,
) -> Result<Option<(Side, &'a ListArray)>, EvalError> {
    let name = scope.overflow();
    for (side, spans) in [(Side::Output, batches.output), (Side::Filter, batches.filter)] {
        if let Some(column) = spans.batch().column_by_name(name) {
            let list = column.as_list_opt::<i32>();
            let list = list.ok_or_else(|| EvalError::Batch(format!("column {name} has another type")))?;
            return Ok(Some((side, list)));
        }
    }
    Ok(None)
}
