//! `vivace backup`, `restore`, `move` and `redact`, from the first check to the last deletion.
//! Owns: the order of their steps, which is what protects the data. The binary and the simulation both run it.
//! Does not own: the steps themselves; settings, real folders and the terminal ([`Host`]).

mod backing_up;
mod backlog;
mod host;
mod moving;
mod pending;
mod redacting;
mod remnants;
mod restoring;

pub use backing_up::back_up;
pub use host::{Host, HostResult, MoveHost, RedactHost, RestoreHost, pairing};
pub use moving::{MoveOptions, MoveOutcome, move_data};
pub use redacting::{RedactOutcome, RedactPreview, RedactRequest};
pub use remnants::Remnant;
pub use restoring::{RestoreOptions, RestoreOutcome, restore};
