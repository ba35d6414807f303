//! Black-box tests of the distributor: real clients over loopback, and a log with commanded results.

#![allow(clippy::unwrap_used, reason = "helpers of tests panic like the tests they help")]

mod connections;
mod damaged;
mod expired;
mod foreign;
mod grpc;
mod http;
mod limits;
mod payloads;
mod shards;
mod support;
mod tenant_limits;
mod topics;
mod udp;
