//! The state of the ledger that queries work with.
//! Owns: keeping it up to date, planning again when it was too old, what is done about damaged files.
//! Does not own: reading the ledger (vivace-ledger).

mod catalog_cache;
mod catalogs;
pub(crate) mod damage;
mod damaged_blocks;
mod keeper;
pub(crate) mod repairs;
mod replan;
mod rollups;
mod unrecorded_losses;

pub(crate) use self::catalogs::Catalogs;
pub(crate) use self::keeper::Views;
pub(crate) use self::replan::PlannedPartition;
pub(crate) use self::rollups::{RollupCatalogs, TenantRollups};
pub(crate) use self::unrecorded_losses::UnrecordedLosses;
