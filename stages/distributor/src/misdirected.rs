//! Recognises requests that are not traces, or came to an unknown path, and advises their senders.

use crate::metrics::Misdirected;

impl Misdirected {
    /// Classifies a request by its path.
    pub(crate) fn of(path: &str) -> Self {
        const OTLP_SERVICES: &str = "/opentelemetry.proto.collector.";
        // An endpoint with a path puts that path before those of all signals.
        let after_version = path.rsplit_once("/v1").map(|(_, signal)| signal);
        let signal = path.strip_prefix(OTLP_SERVICES).or(after_version).unwrap_or_default();
        match signal.trim_start_matches("development").trim_start_matches('/') {
            signal if signal.starts_with("metrics") => Self::Metrics,
            signal if signal.starts_with("logs") => Self::Logs,
            signal if signal.starts_with("profiles") => Self::Profiles,
            _ => Self::Other,
        }
    }

    /// What the sender should do instead.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Metrics => {
                "Vivace takes traces, not metrics: send metrics elsewhere, or none (OTEL_METRICS_EXPORTER=none)"
            }
            Self::Logs => {
                "Vivace takes traces, not logs: send logs elsewhere, or none (OTEL_LOGS_EXPORTER=none)"
            }
            Self::Profiles => "Vivace takes traces, not profiles: send profiles elsewhere",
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
            ("/v1/traces/v1/logs", Misdirected::Logs),
            ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", Misdirected::Logs),
            ("/v1development/profiles", Misdirected::Profiles),
            (
                "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export",
                Misdirected::Profiles,
            ),
            ("/", Misdirected::Other),
            ("/v1/traces/v1/traces", Misdirected::Other),
            ("/metrics", Misdirected::Other),
        ] {
            assert_eq!(Misdirected::of(path), what, "{path}");
        }
    }
}
