//! Recognises requests that are not traces, or came to the wrong port, and advises their senders.

use crate::metrics::Misdirected;

impl Misdirected {
    /// Classifies a request by its path.
    pub(crate) fn of(path: &str) -> Self {
        const OTLP_SERVICES: &str = "/opentelemetry.proto.collector.";
        let signal =
            path.strip_prefix(OTLP_SERVICES).or_else(|| path.strip_prefix("/v1")).unwrap_or_default();
        match (path, signal.trim_start_matches("development").trim_start_matches('/')) {
            ("/v1/traces", _) => Self::Http,
            (_, "trace.v1.TraceService/Export") => Self::Grpc,
            (_, signal) if signal.starts_with("metrics") => Self::Metrics,
            (_, signal) if signal.starts_with("logs") => Self::Logs,
            (_, signal) if signal.starts_with("profiles") => Self::Profiles,
            ("/api/v1/spans" | "/api/v2/spans", _) => Self::Zipkin,
            ("/api/traces", _) => Self::Jaeger,
            (path, _) if path.starts_with("/jaeger.api_v2.") => Self::Jaeger,
            _ => Self::Other,
        }
    }

    /// What the sender should do instead. `{grpc}` and `{http}` stand for the ports of OTLP.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Metrics => {
                "Vivace takes traces, not metrics: send metrics elsewhere, or none (OTEL_METRICS_EXPORTER=none)"
            }
            Self::Logs => {
                "Vivace takes traces, not logs: send logs elsewhere, or none (OTEL_LOGS_EXPORTER=none)"
            }
            Self::Profiles => "Vivace takes traces, not profiles: send profiles elsewhere",
            Self::Zipkin => {
                "this port does not take Zipkin's formats: send them to that of OTLP over HTTP ({http}), or to \
                 that of VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN"
            }
            Self::Jaeger => {
                "this port does not take that protocol of Jaeger: send gRPC to the port of OTLP over gRPC ({grpc}) or of \
                 VIVACE_DISTRIBUTOR_JAEGER_GRPC_LISTEN, and thrift to that of OTLP over HTTP ({http}) or of \
                 VIVACE_DISTRIBUTOR_JAEGER_HTTP_LISTEN"
            }
            Self::Http => "this is the gRPC port: OTLP over HTTP is taken on port {http}",
            Self::Grpc => "this is the HTTP port: OTLP over gRPC is taken on port {grpc}",
            Self::Other => {
                "there is nothing at this path: OTLP traces are taken at /v1/traces over HTTP, and by the TraceService over gRPC; \
                 Zipkin's at /api/v2/spans, and Jaeger's at /api/traces"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_tell_what_is_sent() {
        for (path, what) in [
            ("/v1/metrics", Misdirected::Metrics),
            ("/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", Misdirected::Metrics),
            ("/v1/logs", Misdirected::Logs),
            ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", Misdirected::Logs),
            ("/v1development/profiles", Misdirected::Profiles),
            (
                "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export",
                Misdirected::Profiles,
            ),
            ("/opentelemetry.proto.collector.trace.v1.TraceService/Export", Misdirected::Grpc),
            ("/v1/traces", Misdirected::Http),
            ("/api/v2/spans", Misdirected::Zipkin),
            ("/api/traces", Misdirected::Jaeger),
            ("/jaeger.api_v2.CollectorService/PostSpans", Misdirected::Jaeger),
            ("/", Misdirected::Other),
            ("/v1/traces/v1/traces", Misdirected::Other),
            ("/metrics", Misdirected::Other),
        ] {
            assert_eq!(Misdirected::of(path), what, "{path}");
        }
    }
}
