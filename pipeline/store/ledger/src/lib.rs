//! The offset ledger: which offsets of a partition are in which blocks. It is a transaction log in object storage, like
//! that of Delta Lake: a chain of numbered entries, appended by conditional puts, with snapshots. Readers take an
//! immutable [`View`] of it.
//! Owns: the format and names of entries and snapshots, the rules for entries, appending while others do the same and
//! the store loses responses, and the newest state of every partition in memory.
//! Does not own: the content of blocks (only the names of their files), when to seal, compact or expire a block, recent
//! data, the topic with notifications.
//! Guarantee: the chain of a partition has no gap and no overlap, and a proposal is in it at most once, whatever races
//! happen and whatever responses are lost. The store must support create-only puts and read-after-write; listings may
//! be stale. While the store ignores the condition of such puts, nothing is appended.

mod account;
mod append;
mod block_files;
mod block_meta;
mod blocks;
mod chain;
mod entry;
mod error;
mod files;
pub mod invariants;
mod memory;
mod metrics;
mod operated;
mod paths;
#[cfg(test)]
mod races;
mod readme;
mod retry;
mod snapshots;
mod state;
#[cfg(test)]
mod testing;
mod view;
mod view_keeper;
mod violation;

pub use account::TooManyBlocks;
pub use append::Appended;
pub use block_files::delete_files;
pub use block_meta::{BlockMeta, Hint, block_path, blocks_readme};
pub use blocks::{Blocks, Retired, RetiredBlocks};
pub use chain::{Chain, Remains};
pub use entry::{Entry, EntryBody, Fingerprint, Proposal, Rejected, Truncation};
pub use error::LedgerError;
pub use memory::LedgerMemory;
pub use metrics::Metrics;
pub use paths::{RETENTION_CONFIRMATION_FILE, RETENTION_FILE, ledger_folder};
pub use readme::write_blocks_readme;
pub use retry::retry_after;
pub use state::{ChainTotals, Loss, PartitionState, RETIRED_KEEP};
pub use view::View;
pub use view_keeper::ViewKeeper;
pub use violation::Violation;
