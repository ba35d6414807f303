//! Why senders are refused, and what helps.

use vivace_model::named_enum;

named_enum! {
    /// Why a sender was refused. Each cause has one remedy.
    #[allow(missing_docs, reason = "`summary` describes each variant")]
    pub enum RefusalCause {
        UnknownPath = "unknown_path",
        QueryPort = "query_port",
        Method = "method",
        ContentType = "content_type",
        Origin = "origin",
        Host = "host",
        UnexpectedTls = "unexpected_tls",
        MissingTls = "missing_tls",
        Handshake = "handshake",
        MissingCertificate = "missing_certificate",
        MissingCredentials = "missing_credentials",
        InvalidCredentials = "invalid_credentials",
        Forbidden = "forbidden",
        Tenant = "tenant",
        Invalid = "invalid",
        TooLarge = "too_large",
        Slow = "slow",
        RateLimited = "rate_limited",
        Connections = "connections",
        Unavailable = "unavailable",
        OtherSignal = "other_signal",
    }
}

impl RefusalCause {
    /// What happened, as a headline.
    #[must_use]
    pub const fn summary(self) -> &'static str {
        match self {
            Self::UnknownPath => "Spans were sent to an unknown path",
            Self::QueryPort => "Spans were sent to a port for queries",
            Self::Method => "Spans were sent with the wrong HTTP method",
            Self::ContentType => "The content type is not supported",
            Self::Origin => "A web page's origin is not allowed",
            Self::Host => "A web page used a host name that is not allowed",
            Self::UnexpectedTls => "A sender used TLS, but the port has none",
            Self::MissingTls => "A sender used no TLS, but the port requires it",
            Self::Handshake => "A TLS handshake failed",
            Self::MissingCertificate => "A sender showed no client certificate",
            Self::MissingCredentials => "A sender had no credentials",
            Self::InvalidCredentials => "A sender's credentials are not valid",
            Self::Forbidden => "A sender's credentials may not write",
            Self::Tenant => "A sender named no valid tenant",
            Self::Invalid => "A request had no valid spans",
            Self::TooLarge => "A request was too large",
            Self::Slow => "An upload timed out",
            Self::RateLimited => "A tenant exceeded its rate limit",
            Self::Connections => "An address had too many connections",
            Self::Unavailable => "Vivace was overloaded or could not store spans",
            Self::OtherSignal => "Metrics, logs or profiles were sent, but Vivace takes only traces",
        }
    }

    /// What to do. Code stands in backticks.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::UnknownPath => {
                "Give `OTEL_EXPORTER_OTLP_ENDPOINT` no path. A URL in code or in \
                 `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` must have exactly the path `/v1/traces`."
            }
            Self::QueryPort => "Send them to an OTLP port, by default 4318.",
            Self::Method => "Send them by `POST`.",
            Self::ContentType => {
                "Send OTLP over HTTP as `application/x-protobuf` or `application/json`. A beacon needs a \
                 `Blob` of that type."
            }
            Self::Origin => "If the page is yours, add its origin to `VIVACE_DISTRIBUTOR_CORS_ORIGINS`.",
            Self::Host => {
                "Send to `localhost`. If the name is yours, you can add it to `VIVACE_ALLOWED_HOSTS`."
            }
            Self::UnexpectedTls => {
                "Begin the endpoint with `http://`, or set the exporter's option `insecure`."
            }
            Self::MissingTls => {
                "Begin the endpoint with `https://`, and remove the exporter's option `insecure`."
            }
            Self::Handshake => {
                "Give the sender the server's CA in `OTEL_EXPORTER_OTLP_CERTIFICATE`, and use a host name of \
                 the server's certificate. A client certificate must be of a CA that Vivace trusts."
            }
            Self::MissingCertificate => {
                "Set `OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE` and `OTEL_EXPORTER_OTLP_CLIENT_KEY`."
            }
            Self::MissingCredentials => {
                "Set `OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20TOKEN`, or use a listed client certificate."
            }
            Self::InvalidCredentials => {
                "Check that they are complete, have not expired, and are for this server."
            }
            Self::Forbidden => "Give them the verb `write`, and the tenant that `X-Scope-OrgID` names.",
            Self::Tenant => "Add `X-Scope-OrgID=TENANT` to `OTEL_EXPORTER_OTLP_HEADERS`.",
            Self::Invalid => {
                "Check the ids, times and sizes of its spans, its content type and its compression."
            }
            Self::TooLarge => "Send smaller batches: lower `OTEL_BSP_MAX_EXPORT_BATCH_SIZE`.",
            Self::Slow => "Send smaller batches, or raise `VIVACE_DISTRIBUTOR_RECEIVE_TIMEOUT`.",
            Self::RateLimited => {
                "Sample more strictly, or raise the tenant's limit. Senders retry for a while."
            }
            Self::Connections => {
                "Reuse connections, or raise `VIVACE_DISTRIBUTOR_CONNECTIONS_PER_ADDRESS_MAX`."
            }
            Self::Unavailable => {
                "Senders retry for a while. If it lasts, read `/ready?detail` and the server's log."
            }
            Self::OtherSignal => {
                "Your traces are not affected. To quiet the sender, set `OTEL_METRICS_EXPORTER=none` and \
                 `OTEL_LOGS_EXPORTER=none`."
            }
        }
    }
}
