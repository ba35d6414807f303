//! Analyses of traces. Each is a function from a typed request to a typed result, on top of the query engine.
//!
//! Does not own: routes, parameters and encodings (the query-frontend); masks, limits and caches (the engine).
pub mod facets;
mod latency;
pub mod llm;
pub mod monitor;
mod name;
pub mod peers;
mod scope;
pub mod service_map;
pub mod services;
pub mod diff;
pub mod plain;

pub use latency::Latency;
pub use scope::Scope;
