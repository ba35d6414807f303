//! Reads saved traces of any format and size, for `vivace trace`, `vivace import` and the web UI:
//!
//! ```text
//! file ── layers: zip, gzip, zstd, UTF-16, logs ── json, protobuf: parts that fit in memory ── output ──► spans
//! ```
//!
//! Owns: recognising formats by content, going on after damage, and the lines of `vivace export`.
//! Does not own: translating formats and validating spans (vivace-otlp).
//! Guarantee: the [`ReadReport`] counts each place where spans were left out. Memory does not grow with the file,
//! unless a zip archive comes from a stream.

mod archive;
mod batch;
mod container_log;
mod contents;
mod json;
mod layers;
mod limits;
mod lines;
mod log_prefixes;
mod output;
mod protobuf;
#[cfg(test)]
mod tests;
mod unread;
mod window;

pub use batch::{Batch, FileSpan, spans_of};
pub use contents::{Contents, EncodedTrace, TraceSummary};
pub use layers::{read, read_seekable};
pub use limits::ReadLimits;
pub use lines::for_each_line;
pub use output::ReadReport;
pub use unread::Unread;
