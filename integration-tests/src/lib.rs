//! Real services for tests: an Apache Kafka broker, an S3 server, Prometheus, Vivace as processes of its own, and their
//! clients.
//! Owns: starting services on loopback, stopping each by the pid that was started, showing their logs when a test
//! fails, sending traces and noting which were acknowledged, and the plain form in which traces are compared.
//! Does not own: what the tests demand of Vivace (`tests/`), installing the services (`scripts/service-tools.sh`).

mod acknowledged;
mod blocks;
mod bounded;
mod canonical;
mod canonical_json;
mod check;
mod checker;
mod cluster;
mod control_group;
mod counter;
mod kafka;
mod ledger;
mod load;
mod memcached;
mod network;
mod page;
mod ports;
mod prober;
mod prometheus;
mod proxied;
mod python;
mod s3;
mod s3_proxy;
mod sender;
mod settings;
mod small_disk;
mod stored;
mod tcp_proxy;
mod tools;
mod trace_formats;
mod vivace;
mod zones;

pub use acknowledged::{Acknowledged, SpanKey};
pub use blocks::stored_spans;
pub use bounded::{bounded, eventually};
pub use canonical::{Canonical, canonical};
pub use canonical_json::canonical_from_json;
pub use check::{TraceFault, compare, whole};
pub use checker::Checker;
pub use cluster::Cluster;
pub use control_group::{ControlGroup, CpuTime};
pub use counter::Counter;
pub use kafka::{KafkaAdmin, KafkaBroker, KafkaCluster, Replicas};
pub use ledger::{ChainSummary, read_ledger};
pub use load::{Load, LoadOptions, SHOP_SECONDS};
pub use memcached::Memcached;
pub use network::{Host, Network, leave_for_own_network};
pub use page::{publish_part, publish_table};
pub use ports::free_port;
pub use prober::{Prober, ProberProcess};
pub use prometheus::Prometheus;
pub use proxied::{KafkaLine, ProxiedCluster, Timing};
pub use python::run_python;
pub use s3::S3Server;
pub use s3_proxy::{Requests, S3Fault, S3Proxy};
pub use sender::Sender;
pub use settings::{SPANS_TOPIC, Stage};
pub use small_disk::SmallDisk;
pub use stored::all_stored_once;
pub use tcp_proxy::{Line, TcpProxy};
pub use tools::{built_program, repository, tool, vivace_binary};
pub use trace_formats::every_format;
pub use vivace::{Vivace, VivaceOptions};
pub use zones::{Zone, Zones};
