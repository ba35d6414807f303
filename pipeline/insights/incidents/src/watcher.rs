//! The watcher: the evaluation loop of incidents and alerts, like Prometheus's rule manager. For each tenant, the
//! holder of a lease judges the new minutes, stores the incidents, and notifies the operator when one opens and ends.
//!
//! ```text
//! scheduler ─► tenant_watcher: the lease, and a round of changes ─► reporter ─► sender ─► message ─► destination
//!                                                                    │
//!         answer_store: mutes ─► step: records, stalls and notices ◄─┴─► record_store: in the bucket ─► views
//! ```
//!
//! Before each step, `alerts` evaluates the rules of saved views. `disclosure` decides what a message may quote.
//! Does not own: what an incident is, and which are urgent (vivace-detector); routing and paging (Alertmanager).
//! Guarantee: restarts and replicas neither lose a message nor repeat it, but for a retry with the same id.

mod alerts;
pub(crate) mod answer_store;
mod config;
mod credentials;
pub(crate) mod damage;
pub mod damage_report;
mod destination;
mod disclosure;
mod examples;
mod gaps;
mod labels;
mod lease;
mod message;
mod metrics;
mod notices;
mod old_journal;
mod problems;
pub(crate) mod record_store;
mod records;
mod reporter;
mod retention;
mod scheduler;
mod sender;
mod shared;
mod step;
pub(crate) mod stores;
mod tenant_watcher;
#[cfg(test)]
mod tests;
mod time_budget;

pub use self::config::IncidentsConfig;
pub use self::destination::{SendError, send_test};
pub use self::metrics::IncidentMetrics;
pub use self::scheduler::Watcher;
pub use self::sender::Explainer;
