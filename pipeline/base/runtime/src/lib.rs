//! Infrastructure of every process.
//! Owns: the supervisor of tasks, shutdown, reading and describing settings, logs, self-traces, the HTTP server with
//! the pages that probes and Prometheus ask for, TLS, connections to other processes, fail points.
//! Does not own: stages and the meaning of settings. Of our crates it uses `vivace-compute` only.

mod admin;
mod build_info;
mod call_context;
mod client_tls;
mod config;
mod dependency;
mod fail_point;
mod grpc_client;
mod header;
mod log_throttle;
mod other_runtime;
mod own_traces;
mod panics;
mod process_metrics;
mod readiness;
mod refusal_log;
mod secrets;
mod server;
mod supervisor;
mod telemetry;
mod text;
mod tls;
mod watched;
mod yaml;

pub use admin::{
    AdminState, Anonymous, SharedRegistry, admin_router, health_router, is_health_probe, metrics_page,
    new_registry,
};
pub use build_info::BuildInfo;
pub use call_context::{context_of_request, request_in_context};
pub use client_tls::ClientTls;
pub use config::{ConfigError, Environment, Setting, nearest, render};
pub use dependency::{Dependency, is_disk_full};
pub use fail_point::{FailPoint, FailPointError, FailPointHook, Injected, arm_fail_points, hook_fail_points};
pub use grpc_client::{GrpcClient, StageChannel, StageHeaders};
pub use header::configured_header;
pub use log_throttle::LogThrottle;
pub use other_runtime::serve_on_runtime;
pub use own_traces::{
    ConnectReceiver, OWN_NAMESPACE, OwnTraces, OwnTracesOptions, is_traced, leave_out, shortened, traced,
};
pub use panics::{Panicked, caught, caught_here, is_grpc};
pub use process_metrics::resident_bytes;
pub use readiness::{CheckReport, NotReady, PartitionReport, Readiness, ReadinessCheck, ReadinessReport};
pub use refusal_log::RefusalLog;
pub use secrets::{HIDDEN, shown_setting, without_echoes, without_url_secrets};
pub use server::{
    AllowedHosts, BufferMemory, ClientCertificate, ConnectionMetrics, ConnectionPool, ConnectionRefusal,
    Guard, Listener, Pause, RefusalObserver, RequestRefusal, Server, ServerOptions, Timeouts, WebPages,
    bind_udp, connection_files_max, is_origin, is_origin_pattern, log_routes, route_paths,
};
pub use supervisor::{BoxError, Supervisor, SupervisorError, shutdown_signal};
pub use telemetry::{
    LogFormat, LogThread, LogWriter, TelemetryConfig, TelemetryError, has_colors, init_telemetry,
};
pub use text::{EncodingError, decode_text};
pub use tls::{ClientCertificates, Tls, TlsOptions};
pub use watched::{Watched, WatchedError, read_file};
pub use yaml::{YamlError, from_yaml};
