//! Incidents: anomaly detection on the rollups, threshold alerts, and their notifications.
//! A seasonal baseline and CUSUM find a change, the service graph names its culprit, and one process per tenant, which
//! holds a lease in the bucket, records and sends it. `docs/design/incidents.md` has the reasons.
//!
//! ```text
//! rollups ─► changes ◄─► vivace-detector         answers: mutes, acknowledgements
//!               │                                   │
//! alerts ─► watcher ─► records in the bucket ─► routes
//!               └────► messages to Alertmanager, Slack and webhooks
//! ```
//!
//! Owns: feeding the detector, the records and their files, messages, and the routes of all these.
//! Does not own: the method (vivace-detector), why something changed (vivace-explain), saving alert rules
//! (vivace-saved-views).

pub mod alerts;
pub mod answers;
pub mod breakdown;
pub mod changes;
mod mute_check;
pub mod phrase;
mod records;
pub mod routes;
#[cfg(test)]
mod tests;
pub mod watcher;

pub use self::records::{Detection, WithDetection};
pub use self::watcher::stores::IncidentStores;
