//! The dimensions of the table of the slowest traces, and the tuples of a batch.

use vivace_traceql_evaluation::{ColumnVector, CompiledQuery, EvalError, LabelKey, Lists, Spans, Values};
use vivace_traceql_results::rollup::fingerprints;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use crate::dictionary::known_value;
use crate::table::resource_dimensions;

/// The dimensions are divided into parts, and a tuple has an entry of the dictionary for each part. Entries repeat far
/// more often than tuples, and a table with too many tuples can forget one part.
pub(super) type Tuple = [u32; 4];

/// Positions in a [`Tuple`].
pub(super) const RESOURCE: usize = 0;
pub(super) const OPERATION: usize = 1;
pub(super) const NAME: usize = 2;

/// The last part: dimensions with few values. Of `nestedSetParent`, only the sign is kept.
const FLAGS: [Intrinsic; 9] = [
    Intrinsic::Kind,
    Intrinsic::Status,
    Intrinsic::NestedSetParent,
    Intrinsic::Request,
    Intrinsic::HealthCheck,
    Intrinsic::Connection,
    Intrinsic::Outcome,
    Intrinsic::Call,
    Intrinsic::Origin,
];

/// The dimensions of each part.
pub(super) fn dimensions(resource: &[Attribute]) -> [Vec<Attribute>; 4] {
    [
        resource.to_vec(),
        vec![Intrinsic::Operation.into()],
        vec![Intrinsic::Name.into()],
        FLAGS.map(Attribute::from).into(),
    ]
}

/// Whether every table can decide which spans a search selects. If not, it also names traces that do not match.
#[must_use]
pub fn knows_filter(query: &CompiledQuery) -> bool {
    query.filters_only_by(&dimensions(&resource_dimensions(&[])).concat())
}

/// One part of the tuples of a batch.
pub(super) struct TuplePart<'a> {
    /// One for each row. Only the first row with a fingerprint has to encode its values.
    pub(super) fingerprints: Vec<u64>,
    columns: Vec<Values<'a>>,
}

impl<'a> TuplePart<'a> {
    /// All parts, in the order of a [`Tuple`].
    pub(super) fn all_of(spans: &Spans<'a>, resource: &[Attribute]) -> Result<Vec<Self>, EvalError> {
        let spans = spans.with_lists(Lists::Whole);

        let mut parts = Vec::new();
        for attributes in dimensions(resource) {
            let columns =
                attributes.iter().map(|attribute| spans.values(attribute)).collect::<Result<_, _>>()?;
            parts.push(Self { fingerprints: fingerprints(&spans, &[], &attributes)?, columns });
        }
        Ok(parts)
    }

    pub(super) fn values(&self, row: usize) -> Vec<Option<LabelKey>> {
        self.columns.iter().map(|values| value_of(values, row)).collect()
    }
}

fn value_of(values: &Values<'_>, row: usize) -> Option<LabelKey> {
    match values.vectors.as_slice() {
        [ColumnVector::Small(parents)] => Some(LabelKey::Int(parents.value(row).clamp(-1, 0).into())),
        _ => known_value(values, row),
    }
}
