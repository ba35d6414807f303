//! The messages of the HTTP API, and its client, for the terminal, the prober, tests and benchmarks.
//! Owns: building requests, reading responses into types, errors, and writing spans as JSON.
//! Does not own: TLS and credentials, which come with the caller's HTTP client; retries; what to advise users.
//! Guarantee: unknown fields are ignored and absent ones have defaults, so Tempo's responses can be read, too.
//!
//! The comments of types with `JsonSchema` are their descriptions in the OpenAPI document. That describes what the
//! server writes, so `!default` keeps the defaults of readers out of it.

pub mod alerts;
pub mod answers;
pub mod changes;
mod check;
pub mod checkup;
mod client;
pub mod differences;
pub mod environments;
mod error;
mod estimate;
pub mod explain;
mod freshness;
pub mod generator;
pub mod json;
mod login;
pub mod messages;
pub mod otlp_json;
pub mod plan;
pub mod resolve;
mod response;
pub mod saved;
pub mod sentence;
pub mod status;
mod suggestion;
pub mod table;
mod value;

pub use check::{OutsideScope, QueryCheck, QueryPosition};
pub use client::{Client, PARTIAL_HEADER, PROTOBUF, REMOTE_HEADER, Request};
pub use error::ApiError;
pub use estimate::Estimate;
pub use freshness::{DELETED_BEFORE, Freshness, PLAIN_HISTORY, ROLES_MAY_LAG};
pub use login::{Login, Renewal};
pub use response::Response;
pub use suggestion::Suggestion;
pub use value::{Double, KeyValue, Number};
pub use vivace_model::conventions::is_health_check;

/// Names Vivace in its requests. Firewalls refuse those without a `User-Agent`.
pub const USER_AGENT: &str = concat!("vivace/", env!("CARGO_PKG_VERSION"));
