//! Object stores: opening the one that the settings name, and decorators of [`ObjectStore`](object_store::ObjectStore).
//! Owns: `open`, which reads the URL and the clouds' variables; `CachedStore`, which keeps what is read of block files
//! on disk and in memcached; `MonitoredStore`, which reports to `StoreHealth`;
//! `RemoteStore`, which coalesces and hedges reads of a bucket;
//! `StoreRequests`, which counts what providers bill; `TaggedStore`, which gives files a storage class and tags;
//! `ExplainedStore`, whose errors are short, and `lasting_problem`, which says what to change if one can never work;
//! [`NumberedFiles`], a document that several processes change; and [`FaultyStore`], which fails for tests.
//! Does not own: what is stored, and caches in memory (`vivace_block`).

#[cfg(feature = "process")]
mod address;
#[cfg(feature = "process")]
mod answer;
#[cfg(feature = "process")]
mod cache;
#[cfg(feature = "process")]
mod conditional_writes;
#[cfg(feature = "process")]
mod explained;
mod faulty;
#[cfg(feature = "process")]
mod health;
#[cfg(feature = "process")]
mod hedging;
#[cfg(feature = "process")]
mod lasting_problem;
#[cfg(feature = "process")]
mod listing;
#[cfg(feature = "process")]
mod monitored;
mod numbered_files;
#[cfg(feature = "process")]
mod open;
#[cfg(feature = "process")]
mod remote;
#[cfg(feature = "process")]
mod requests;
#[cfg(feature = "process")]
mod tagged;
#[cfg(feature = "process")]
mod transfer;
#[cfg(feature = "process")]
mod variables;

#[cfg(feature = "process")]
pub use address::is_local;
#[cfg(feature = "process")]
pub use cache::{CacheConfig, CacheMetrics, CachedStore, STORE_READ, UNUSED_CACHED_MAX, empty_disk_cache};
#[cfg(feature = "process")]
pub use conditional_writes::{CHECK_WRITERS, check_conditional_writes};
#[cfg(feature = "process")]
pub use explained::{ExplainedStore, lasting_problem};
pub use faulty::{FaultCounts, Faults, FaultyStore};
#[cfg(feature = "process")]
pub use health::{CHECK_FOLDER, StoreHealth};
#[cfg(feature = "process")]
pub use monitored::MonitoredStore;
pub use numbered_files::NumberedFiles;
#[cfg(feature = "process")]
pub use open::{StorageError, aws_credentials, base, check_url, open, open_counted, open_existing};
#[cfg(feature = "process")]
pub use requests::StoreRequests;
#[cfg(feature = "process")]
pub use transfer::{BACKUP_PREFIX, Keys, open_backup, open_for_transfer};
