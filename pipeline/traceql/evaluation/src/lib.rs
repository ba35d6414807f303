//! Plans TraceQL queries, and evaluates them over Arrow batches of spans, vectorised.
//! Owns: which spans a query selects.
//! Does not own: the text and the tree of a query (vivace-traceql-syntax), what is made of the selected spans
//! (vivace-traceql-results), or storage. A plan names the columns to read as a
//! [`Projection`](vivace_model::scan::Projection).
//!
//! A [`CompiledQuery`] is a query compiled for one kind of output. A [`ScanPlan`] adds the rows that it is evaluated
//! on, and [`ScanPlan::select`] finds the matching ones in a batch.

mod derived;
mod error;
mod eval;
mod grid;
mod health_checks;
pub mod joins;
mod labels;
mod plain_roles;
mod plan;
mod relevant;
mod select;
mod spans;
#[cfg(test)]
mod testing;
mod trace_order;
mod visible_spans;

pub use derived::{instances, outcomes, role_columns, with_roles};
pub use error::EvalError;
pub use eval::{Filter, Leaf};
pub use grid::{Intervals, check_points, default_step};
pub use health_checks::probe_condition;
pub use labels::{LabelKey, RETURNED_BYTES_MAX};
pub use plain_roles::{nearest_attribute, without_roles};
pub use plan::{
    COLUMNS_HINT, COMMON_TRACES, CompiledQuery, EXEMPLAR_PER_SERIES, Grid, Hints, PlanKind, RollupNeeds,
    SamplingUnit, ScanPlan, TraceContext, add_columns,
};
pub use relevant::Relevant;
pub use select::{Selected, Selector, Spanset};
pub use spans::{ColumnVector, GivenValues, Items, Lists, Spans, Value, ValueSelector, Values};
pub use trace_order::TraceOrder;
pub use visible_spans::{LimitError, VisibleSpans};
