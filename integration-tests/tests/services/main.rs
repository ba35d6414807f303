//! Tests with real services: the binary as processes of their own, Kafka, an S3 server, Prometheus, SDKs and readers of
//! Parquet. One module a subject, in one program, since linking each would take longer than compiling it.
//! Tests that start something are ignored unless asked for:
//! `target/debug/with-services cargo test --workspace --test services -- --ignored operator::`

mod access;
mod backups;
mod caches;
mod clouds;
mod cluster;
mod drill;
mod embedded;
mod external_topics;
mod generated_client;
mod global_rates;
mod grafana;
mod incidents;
mod kafka_and_s3;
mod kafka_tokens;
mod limits;
mod main_job;
mod matrix;
mod mcp;
mod operator;
mod overload;
mod own_traces;
mod process_pages;
mod prometheus;
mod readers;
mod recovery;
mod scaling;
mod sdks;
mod senders;
mod topics;
mod upgrades;
mod zones;
