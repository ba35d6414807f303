//! The HTTP toolkit that all query routes are built on: shared state, extractors, encoders and middleware for axum.
//! Each route is declared together with its OpenAPI operation, so the document is generated from the code.
//!
//! ```text
//! serving: access, metrics ─► request: caller, parameters ─► a handler ─► response: encoding, headers
//! ```
//!
//! Owns: reading parameters, encoding responses, the status of errors, and the OpenAPI document.
//! Does not own: any route. The other crates of `insights/` and the query-frontend have those.

pub mod api;
pub mod error;
pub mod metrics;
pub mod openapi;
pub mod request;
pub mod response;
pub mod serving;
pub mod tenancy;
