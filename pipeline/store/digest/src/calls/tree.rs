//! Where spans are in the tree of their trace, as far as that shows that the trace may be incomplete.

use arrow::array::RecordBatch;
use arrow::datatypes::Int32Type;
use vivace_model::schema::{KIND, NESTED_SET_LEFT, NESTED_SET_PARENT, NESTED_SET_RIGHT};
use vivace_spans::{ColumnError, numbers};

/// `SPAN_KIND_CLIENT` of OTLP.
pub(super) const CLIENT: i32 = 3;
/// `SPAN_KIND_PRODUCER` of OTLP.
const PRODUCER: i32 = 4;
/// The nested set parent of a span whose parent is missing.
const MISSING_PARENT: i32 = 0;

/// The kinds and the nested set numbers of a batch of spans.
pub(super) struct TreeColumns<'a> {
    kinds: &'a [i32],
    parents: &'a [i32],
    lefts: &'a [i32],
    rights: &'a [i32],
}

impl<'a> TreeColumns<'a> {
    /// The columns that [`Self::of`] needs.
    pub(super) const NAMES: [&'static str; 4] = [KIND, NESTED_SET_LEFT, NESTED_SET_RIGHT, NESTED_SET_PARENT];

    pub(super) fn of(batch: &'a RecordBatch) -> Result<Self, ColumnError> {
        Ok(Self {
            kinds: numbers::<Int32Type>(batch, KIND)?,
            parents: numbers::<Int32Type>(batch, NESTED_SET_PARENT)?,
            lefts: numbers::<Int32Type>(batch, NESTED_SET_LEFT)?,
            rights: numbers::<Int32Type>(batch, NESTED_SET_RIGHT)?,
        })
    }

    /// Whether the span names a parent that is missing.
    pub(super) fn is_orphan(&self, row: usize) -> bool {
        self.parents[row] == MISSING_PARENT
    }

    /// Whether it is a client or producer span without children: the span of the other side may still arrive.
    pub(super) fn is_unanswered_call(&self, row: usize) -> bool {
        matches!(self.kinds[row], CLIENT | PRODUCER) && self.is_leaf(row)
    }

    /// Whether the span makes its trace an open one: its parent is missing, or its message has no consumer.
    pub(super) fn leaves_trace_open(&self, row: usize) -> bool {
        let lacks_consumer = self.kinds[row] == PRODUCER && self.is_leaf(row);
        self.is_orphan(row) || lacks_consumer
    }

    /// The numbers of all descendants lie between the left and the right number of a span.
    fn is_leaf(&self, row: usize) -> bool {
        self.rights[row].abs_diff(self.lefts[row]) == 1
    }
}
