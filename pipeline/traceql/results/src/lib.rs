//! Makes the results of TraceQL queries from the selected spans: traces, tables, tags and series.
//! Owns: collecting them in a job, merging those of all jobs, and the tables of [`rollup`]s.
//! Does not own: which spans a query selects (vivace-traceql-evaluation), or storage.
//!
//! A search goes through each batch in three steps, so that it reads most columns for few rows (late materialisation):
//!
//! ```text
//! selected = plan.select(&filter_batch)                        the filter columns, of all rows
//! rows     = collector.needed_rows(selected, &filter_batch)
//! collector.add(&Batch::new(&filter_batch, &rows, …))          the output columns, of these rows
//! ```
//!
//! [`Collector::search`] does all three for a batch that has all columns. Span ids are read last, and only of the
//! [`Collector::exemplar_rows`].
//!
//! In the query-frontend, `merge` joins what the collectors of all jobs have found, and `finish` makes series of it.

mod collect;
pub mod draw;
mod finish;
mod limits;
mod local_days;
mod merge;
mod merge_equal;
mod packed_sketch;
pub mod rollup;
mod sketch;
mod sort_key;
pub mod table;
mod trace_weights;
mod varint;

pub use collect::series::compare::FACET_VALUES_MAX;
pub use collect::{Batch, Collector, NeededRows, SpanTimes};
pub use finish::{
    Accuracy, Extent, FinishOptions, Finished, GroupTable, LargeTraces, Margin, Omissions, OrdinaryTraces,
    Sampling, Series, SeriesMerger, Sums, Support, ValueCounts, finish, instant, service_bit,
};
pub use limits::GroupLimit;
pub use local_days::{LocalDays, Run};
pub use merge::{SpanRow, TagsMerger, TopRows, TracesMerger, merge_summary, stand_in_for_root};
pub use packed_sketch::PackedSketch;
pub use sketch::quantile;
pub use sort_key::SortKey;
pub use trace_weights::{RareFragment, TraceWeights};
