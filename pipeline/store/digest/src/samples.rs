//! The section with stored samples: tiers of whole traces, each of them ordinary blocks inside the digest's file.
//! Guarantee: a trace is in a tier exactly if [`is_drawn`] holds for its weight there. So a sum in which each trace
//! counts for its weight is unbiased.
//!
//! ```text
//! row groups ─► classes ─► roster ─┐ which rare traces are drawn
//! tiers of other digests ──────────┴─► draft ─► tiers ─► header
//!                                                 │
//!                           a querier ◄─ read ◄─ embedded
//! ```

mod classes;
mod draft;
mod embedded;
mod header;
mod rare_fragments;
mod read;
mod roster;
#[cfg(test)]
mod tests;

pub(crate) use self::draft::Draft;
pub use self::header::{Header, TIERS, Tier, TierFile};
pub use self::rare_fragments::RareFragments;
pub use self::read::{OpenTier, TierBlock};
pub use self::roster::{TRACE_ROWS_MAX, is_drawn};
