//! The ingester as a whole, on the in-memory log and store, and replays beside it.

mod columns;
mod divergence;
mod duplicates;
mod excerpts;
mod ignored_conditions;
mod limits;
mod lost_ledger;
mod ownership;
mod poison;
mod replay;
mod storing;
mod threads;
