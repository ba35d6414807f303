//! Shared fixtures of the tests.

pub(crate) mod blocks;
pub(crate) mod merges;
pub(crate) mod otlp;
pub(crate) mod rows;
