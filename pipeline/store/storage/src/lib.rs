//! Object stores: opening the one that the settings name, and its decorators, each a [`HookedStore`].
//! Owns: `open`, which reads the URL and the clouds' variables; `CachedStore`, which keeps what is read of block files
//! on disk and in memcached; `MonitoredStore`, which reports to `StoreHealth`;
//! `RemoteStore`, which coalesces and hedges reads of a bucket;
//! `StoreRequests`, which counts what providers bill; `TaggedStore`, which gives files a storage class and tags;
//! `ExplainedStore`, whose errors are short, and `lasting_problem`, which says what to change if one can never work;
//! [`Document`], a value that several processes change, and [`watch`], the layout of those about incidents;
//! [`redactions`], the files of their journal.
//! Does not own: what is stored, and caches in memory (`vivace_block`).
//! Guarantee: a store that was opened here repeats any request whose connection breaks, and deletes idempotently. A
//! repeated conditional write may be refused because of its own first attempt, so the file says who has won.

mod address;
mod answer;
mod cache;
mod conditional_writes;
mod credentials;
mod document;
mod explained;
mod health;
mod hedging;
mod hooks;
mod lasting_problem;
mod listing;
mod monitored;
mod open;
pub mod redactions;
mod remote;
mod requests;
mod tagged;
#[cfg(test)]
mod tests;
mod transfer;
mod variables;
pub mod watch;

pub use address::{is_local, local};
pub use cache::{CacheConfig, CacheMetrics, CachedStore, STORE_READ, UNUSED_CACHED_MAX, empty_disk_cache};
pub use conditional_writes::{CHECK_WRITERS, UnfitStore, check_conditional_writes};
pub use document::{Damage, Document, DocumentError, NumberedFiles};
pub use explained::{ExplainedStore, failure_for_users, is_unsupported, lasting_problem};
pub use health::{CHECK_FOLDER, StoreHealth};
pub use hooks::HookedStore;
pub use monitored::MonitoredStore;
pub use open::{StorageError, aws_credentials, base, check_url, open, open_counted, open_existing};
pub use remote::coalesce;
pub use requests::StoreRequests;
pub use transfer::{BACKUP_PREFIX, Keys, open_backup, open_for_transfer};
