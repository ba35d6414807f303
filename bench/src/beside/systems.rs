//! The systems that are compared: how each is started and asked.
//! In all texts, `$OTLP`, `$API`, `$INTERNAL` and `$SPARE` stand for free ports, and paths are relative to the folder
//! of the system.

use super::api::Api;

/// A tracing backend that runs as one process.
#[derive(Debug)]
pub(super) struct System {
    pub(super) name: &'static str,
    /// The argument that makes it print its version.
    pub(super) version: &'static str,
    pub(super) environment: &'static [(&'static str, &'static str)],
    pub(super) arguments: &'static [&'static str],
    /// The text of `config.yaml`.
    pub(super) config: Option<&'static str>,
    /// A path of its API that answers 200 once it is ready.
    pub(super) ready: &'static str,
    /// The path before `/api`.
    pub(super) prefix: &'static str,
    pub(super) api: Api,
    /// The part of its folder `data` that keeps spans for good.
    pub(super) store: &'static str,
}

pub(super) const VIVACE: System = System {
    name: "Vivace",
    version: "--version",
    environment: &[
        ("VIVACE_DATA_DIR", "data"),
        ("VIVACE_DISTRIBUTOR_GRPC_LISTEN", "127.0.0.1:$OTLP"),
        ("VIVACE_DISTRIBUTOR_HTTP_LISTEN", "127.0.0.1:0"),
        ("VIVACE_HTTP_LISTEN", "127.0.0.1:$API"),
        ("VIVACE_GRPC_LISTEN", "127.0.0.1:$INTERNAL"),
        ("VIVACE_ADMIN_LISTEN", "127.0.0.1:0"),
    ],
    arguments: &[],
    config: None,
    ready: "/ready",
    prefix: "",
    api: Api::Tempo,
    store: "data/store",
};

pub(super) const TEMPO: System = System {
    name: "Tempo",
    version: "-version",
    environment: &[],
    arguments: &["-target=all", "-config.file=config.yaml"],
    config: Some(include_str!("tempo.yaml")),
    ready: "/ready",
    prefix: "",
    api: Api::Tempo,
    store: "data/blocks",
};

pub(super) const VICTORIA_TRACES: System = System {
    name: "VictoriaTraces",
    version: "-version",
    environment: &[],
    arguments: &[
        "-storageDataPath=data",
        "-httpListenAddr=127.0.0.1:$API",
        "-otlpGRPCListenAddr=127.0.0.1:$OTLP",
        "-otlpGRPC.tls=false",
    ],
    config: None,
    ready: "/health",
    prefix: "/select/jaeger",
    api: Api::Jaeger,
    store: "data",
};

pub(super) const JAEGER: System = System {
    name: "Jaeger",
    version: "version",
    environment: &[],
    arguments: &["--config=config.yaml"],
    config: Some(include_str!("jaeger.yaml")),
    ready: "/api/v3/services",
    prefix: "",
    api: Api::Jaeger,
    store: "data",
};
