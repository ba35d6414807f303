//! Tests of the binary that need no service.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]

mod access;
mod advice;
mod backup;
mod commands;
mod disk;
mod exit_codes;
mod exports;
mod flipped_bits;
mod health;
mod history;
mod imports;
mod large_spans;
mod manual;
mod memory;
mod missing_block;
mod openapi;
mod plan;
mod ports;
mod private_folders;
mod real_traces;
mod receivers;
mod redact;
mod refusals;
mod releases;
mod resent;
mod retention;
mod running;
mod secrets;
mod small_tenants;
mod start;
mod status;
mod terminal;
mod trace_files;
mod unread_log;
mod wide_spans;
mod words;
