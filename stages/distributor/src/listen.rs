//! The ports of the distributor, and the values of their settings.
//! Does not own: opening them (`ports`).

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// What senders expect at a port. All TCP ports that take spans take all protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receiver {
    /// OTLP over gRPC.
    OtlpGrpc,
    /// OTLP over HTTP.
    OtlpHttp,
    /// Zipkin's formats over HTTP.
    Zipkin,
    /// Jaeger's protobuf over gRPC.
    JaegerGrpc,
    /// Jaeger's thrift over HTTP.
    JaegerHttp,
    /// Jaeger's compact thrift over UDP.
    JaegerCompact,
    /// Jaeger's binary thrift over UDP.
    JaegerBinary,
    /// Questions of Jaeger's clients about sampling.
    JaegerSampling,
}

impl Receiver {
    /// Its name in metrics and log lines, its setting, and its standard port.
    const fn row(self) -> (&'static str, &'static str, u16) {
        match self {
            Self::OtlpGrpc => ("otlp_grpc", "VIVACE_DISTRIBUTOR_GRPC_LISTEN", 4317),
            Self::OtlpHttp => ("otlp_http", "VIVACE_DISTRIBUTOR_HTTP_LISTEN", 4318),
            Self::Zipkin => ("zipkin", "VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN", 9411),
            Self::JaegerGrpc => ("jaeger_grpc", "VIVACE_DISTRIBUTOR_JAEGER_GRPC_LISTEN", 14250),
            Self::JaegerHttp => ("jaeger_http", "VIVACE_DISTRIBUTOR_JAEGER_HTTP_LISTEN", 14268),
            Self::JaegerCompact => ("jaeger_compact", "VIVACE_DISTRIBUTOR_JAEGER_COMPACT_LISTEN", 6831),
            Self::JaegerBinary => ("jaeger_binary", "VIVACE_DISTRIBUTOR_JAEGER_BINARY_LISTEN", 6832),
            Self::JaegerSampling => ("jaeger_sampling", "VIVACE_DISTRIBUTOR_JAEGER_SAMPLING_LISTEN", 5778),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        self.row().0
    }

    pub(crate) const fn setting(self) -> &'static str {
        self.row().1
    }

    pub(crate) const fn standard_port(self) -> u16 {
        self.row().2
    }

    pub(crate) const fn is_udp(self) -> bool {
        matches!(self, Self::JaegerCompact | Self::JaegerBinary)
    }
}

/// The setting of a port that need not be open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Listen {
    /// The standard port, if [`AutoPorts`] includes it and it is free.
    Auto,
    /// Closed.
    Off,
    /// This address. The start fails if it is taken.
    At(SocketAddr),
}

impl TryFrom<String> for Listen {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.trim() {
            text if text.eq_ignore_ascii_case("auto") => Ok(Self::Auto),
            text if text.eq_ignore_ascii_case("off") => Ok(Self::Off),
            text => text.parse().map(Self::At).map_err(|_| "it is neither IP:port, nor off, nor auto"),
        }
    }
}

impl From<Listen> for String {
    fn from(listen: Listen) -> Self {
        match listen {
            Listen::Auto => "auto".into(),
            Listen::Off => "off".into(),
            Listen::At(address) => address.to_string(),
        }
    }
}

/// Which of the ports that are set to [`Listen::Auto`] a process opens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoPorts {
    /// No port.
    #[default]
    None,
    /// The TCP ports, which can have TLS and check callers.
    Tcp,
    /// The TCP and UDP ports.
    All,
}

impl AutoPorts {
    pub(crate) const fn include(self, receiver: Receiver) -> bool {
        match self {
            Self::None => false,
            Self::Tcp => !receiver.is_udp(),
            Self::All => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_an_address_or_a_word() {
        let read = |text: &str| Listen::try_from(text.to_owned()).map(String::from);
        for (text, shown) in [("auto", "auto"), (" OFF ", "off"), ("[::]:9411", "[::]:9411")] {
            assert_eq!(read(text).unwrap(), shown);
        }
        assert!(read("9411").is_err() && read("on").is_err());
    }
}
