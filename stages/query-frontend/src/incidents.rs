//! Watches all tenants for incidents, and tells the operator's destinations when one opens and when it ends.
//!
//! ```text
//! watcher: a look ─► vivace-analysis: incidents ─► records: ids, states, what was told ─► journal: in the bucket
//!                                                     └─► message ─► destination: Alertmanager, webhook, Slack
//! ```
//!
//! Does not own: what an incident is, and which are urgent (vivace-analysis); routing, silences and paging
//! (Alertmanager).
//! Guarantee: restarts and replicas neither lose a message nor repeat it, but for a retry with the same id.

mod config;
mod destination;
mod journal;
mod matching;
mod message;
mod metrics;
mod pace;
mod record;
mod records;
#[cfg(test)]
mod tests;
mod watcher;

pub use self::config::IncidentsConfig;
pub use self::destination::{SendError, send_test};
pub use self::metrics::IncidentMetrics;
pub(crate) use self::records::Records;
#[cfg(test)]
pub(crate) use self::tests::Replica;
pub use self::watcher::Watcher;
