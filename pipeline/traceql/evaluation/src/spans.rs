//! Reads properties of spans from a batch.
//! Owns: where a property is found: in its own column, in an overflow list, in events or in links.
//! Does not own: what is done with the values.

mod all_values;
mod attributes;
mod columns;
mod elements;
mod lists;
mod memory;
mod records;
mod resolve;
mod tree;
mod value;
mod wildcards;

use arrow::array::{
    BooleanArray, DictionaryArray, FixedSizeBinaryArray, Float64Array, Int32Array, Int64Array, RecordBatch,
};
use arrow::datatypes::Int32Type;
use vivace_model::WorkMeter;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::TRACE_STATE;
use vivace_traceql_syntax::ast::Attribute;

use crate::EvalError;

pub use self::attributes::Items;
pub use self::lists::Lists;
pub(crate) use self::memory::reserve_values;
pub(crate) use self::records::{RecordKind, Records};
pub(crate) use self::resolve::UNSET;
pub(crate) use self::tree::ByLeft;
pub use self::value::Value;

/// A batch with some columns of the block schema.
#[derive(Clone, Copy, Debug)]
pub struct Spans<'a> {
    batch: &'a RecordBatch,
    runs: Option<&'a TraceRuns>,
    meter: Option<&'a WorkMeter>,
    /// Set if the rows are events or links, not spans.
    records: Option<&'a Records<'a>>,
    /// Chooses the value where a row has several; without it, the row has them all.
    selector: Option<&'a dyn ValueSelector>,
    lists: Lists,
    /// Takes the place of the batch.
    given: Option<&'a dyn GivenValues>,
    /// Whether spans are joined by the rule of [`crate::joins`].
    limits_joins: bool,
}

/// Rows that are not stored as spans, such as the tuples of a rollup.
pub trait GivenValues: std::fmt::Debug + Sync {
    /// Number of rows.
    fn rows(&self) -> usize;

    /// None if it lacks the attribute.
    fn values(&self, attribute: &Attribute, lists: Lists) -> Result<Option<Values<'_>>, EvalError>;
}

/// Chooses among several values of a row. The conditions that decide this are evaluated above this module.
pub trait ValueSelector: std::fmt::Debug + Sync {
    /// Leaves each row one value that met the conditions on the attribute.
    fn keep_matching(&self, attribute: &Attribute, values: &mut Values<'_>);
}

/// The values of one property. A row has its values in at most one vector, unless it has several.
#[derive(Debug)]
pub struct Values<'a> {
    /// The values.
    pub vectors: Vec<ColumnVector<'a>>,
    /// The value of rows that have none in any vector.
    pub default_value: Option<Value<'a>>,
}

/// A column of values, or a sparse list of them.
#[derive(Debug)]
pub enum ColumnVector<'a> {
    /// Text that repeats.
    Text(&'a DictionaryArray<Int32Type>),
    /// Integers.
    Int(&'a Int64Array),
    /// Numbers with a fraction.
    Float(&'a Float64Array),
    /// Truth values.
    Bool(&'a BooleanArray),
    /// Nanoseconds.
    Duration(&'a Int64Array),
    /// OTLP's numbers of the status.
    Status(&'a Int32Array),
    /// OTLP's numbers of the kind.
    Kind(&'a Int32Array),
    /// Numbers of 32 bits: nested sets.
    Small(&'a Int32Array),
    /// Ids.
    Id(&'a FixedSizeBinaryArray),
    /// Few values: (row, value), by row ascending, several for a row that has several.
    Sparse(Vec<(u32, Value<'a>)>),
}

impl<'a> Spans<'a> {
    /// A batch of traces; `runs` tells which rows belong to which trace.
    #[must_use]
    pub const fn new(batch: &'a RecordBatch, runs: &'a TraceRuns) -> Self {
        Self { runs: Some(runs), ..Self::without_traces(batch) }
    }

    /// A batch of single spans, without their traces.
    #[must_use]
    pub const fn without_traces(batch: &'a RecordBatch) -> Self {
        Self {
            batch,
            runs: None,
            meter: None,
            records: None,
            selector: None,
            lists: Lists::Elements,
            given: None,
            limits_joins: false,
        }
    }

    /// Rows with these values, in place of those of the batch.
    pub const fn with_given(self, given: &'a dyn GivenValues) -> Self {
        Self { given: Some(given), ..self }
    }

    /// The values of an attribute, if they are given.
    pub(crate) fn given(&self, attribute: &Attribute) -> Result<Option<Values<'a>>, EvalError> {
        self.given.map_or(Ok(None), |given| given.values(attribute, self.lists))
    }

    /// The same batch, with lists read in this way. By default they are their elements.
    #[must_use]
    pub const fn with_lists(self, lists: Lists) -> Self {
        Self { lists, ..self }
    }

    /// The same batch. If joins are limited, its spans are joined by the rule of [`crate::joins`].
    #[must_use]
    pub const fn with_limited_joins(self, limits_joins: bool) -> Self {
        Self { limits_joins, ..self }
    }

    pub(crate) const fn limits_joins(&self) -> bool {
        self.limits_joins
    }

    /// The same batch; work on it fails when the meter is exhausted.
    pub const fn metered(self, meter: &'a WorkMeter) -> Self {
        Self { meter: Some(meter), ..self }
    }

    /// The same batch, with one value where a row has several: one that met the conditions of the selector.
    pub const fn matching(self, selector: &'a dyn ValueSelector) -> Self {
        Self { selector: Some(selector), ..self }
    }

    /// The same rows in another batch.
    pub fn on<'b>(&self, batch: &'b RecordBatch) -> Spans<'b>
    where
        'a: 'b,
    {
        let rows: Spans<'b> = *self;
        Spans { batch, ..rows }
    }

    /// Whether work may go on.
    pub fn check(&self) -> Result<(), EvalError> {
        Ok(self.meter.map_or(Ok(()), WorkMeter::check)?)
    }

    /// Charges units of work, each about as much as comparing a number, and checks the budget from time to time.
    pub(crate) fn tick(&self, units: usize) -> Result<(), EvalError> {
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        Ok(self.meter.map_or(Ok(()), |meter| meter.tick(units))?)
    }

    /// The batch.
    #[must_use]
    pub const fn batch(&self) -> &'a RecordBatch {
        self.batch
    }

    /// The traces of the batch.
    ///
    /// # Panics
    /// If the batch was made by [`Self::without_traces`].
    #[must_use]
    pub const fn runs(&self) -> &'a TraceRuns {
        self.runs.expect("only called for batches with traces")
    }

    /// The traces of the batch; none if it was made without them.
    pub const fn known_runs(&self) -> Option<&'a TraceRuns> {
        self.runs
    }

    /// Number of spans.
    #[must_use]
    pub fn rows(&self) -> usize {
        let spans = self.given.map_or(self.batch.num_rows(), GivenValues::rows);
        self.records.map_or(spans, |records| records.rows().len())
    }

    /// The events or links that the rows are, if they are not spans.
    pub(crate) const fn as_records(&self) -> Option<&'a Records<'a>> {
        self.records
    }

    /// The values of a property. Properties of the parent or the root need a batch with traces.
    ///
    /// # Errors
    /// [`EvalError::Batch`] if a column has another type than the schema says.
    pub fn values(&self, attribute: &Attribute) -> Result<Values<'a>, EvalError> {
        if let Some(records) = self.records {
            return records.values(attribute, self.lists);
        }
        if let Some(values) = self.given(attribute)? {
            return Ok(values);
        }
        let mut values = if attribute.is_own() {
            resolve::flat(self.sources(&attribute.target)?, self.rows())
        } else {
            self.values_of_relatives(attribute)?
        };
        if let Some(selector) = self.selector {
            selector.keep_matching(attribute, &mut values);
        }
        Ok(values)
    }

    /// The trace states, which have the sampling thresholds. Queries cannot name them.
    ///
    /// # Errors
    /// [`EvalError::Batch`] if the column has another type than the schema says.
    pub fn trace_states(&self) -> Result<Values<'a>, EvalError> {
        let vectors = self.texts(TRACE_STATE)?.map(ColumnVector::Text).into_iter().collect();
        Ok(Values { vectors, default_value: None })
    }
}

impl<'a> Values<'a> {
    /// The first value of a row.
    #[must_use]
    #[inline]
    pub fn first(&self, row: usize) -> Option<Value<'a>> {
        self.vectors.iter().find_map(|vector| vector.first(row)).or(self.default_value)
    }

    /// All values of a row: several for elements of lists, events and links.
    pub fn each(&self, row: usize, mut take: impl FnMut(Value<'a>)) {
        let mut any = false;
        for vector in &self.vectors {
            vector.each(row, &mut |value| {
                any = true;
                take(value);
            });
        }
        self.default_value.into_iter().filter(|_| !any).for_each(take);
    }
}
