//! The messages of Vivace: OTLP, Tempo's query API, and the RPCs between its stages.
//! Owns: their Rust types, and splitting a trace into messages.
//! Does not own: their meaning; nothing here reads, plans or stores.

pub mod internal;
pub mod owners;
pub mod parts;
pub mod tempopb;
pub mod version;

/// OTLP's messages as the `opentelemetry-proto` crate generates them.
pub mod otlp {
    pub use opentelemetry_proto::tonic::common::v1 as common;
    pub use opentelemetry_proto::tonic::resource::v1 as resource;
    pub use opentelemetry_proto::tonic::trace::v1 as trace;

    /// Export requests and the trace service.
    pub mod collector {
        pub use opentelemetry_proto::tonic::collector::trace::v1 as trace;
    }
}
