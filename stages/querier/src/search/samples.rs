//! Searches that read only a part of the spans, which stands for all.
//! `draw` picks row groups for a sample of whole traces. `rate` picks rows for a metrics query with the hint `sample`,
//! and `stored` reads the samples that digests have in place of their blocks.

mod draw;
pub(super) mod rate;
mod stored;
