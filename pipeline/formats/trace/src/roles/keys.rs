//! The attributes that roles are read from. Within a list, the first that a span has counts.

pub use vivace_model::conventions::{DATABASE, HTTP_STATUS, ROUTE, RPC_STATUS, URL as PATH};

/// Resource attributes that are all equal within an instance of a service.
pub const DEPLOYMENT: [&str; 5] =
    [SERVICE, NAMESPACE, "deployment.environment.name", "deployment.environment", "k8s.namespace.name"];
/// The name of an instance. The pod is first, because a sidecar shares it with its application.
pub const INSTANCE: [&str; 3] = ["k8s.pod.name", "host.name", "service.instance.id"];
/// The resource attribute that names a service.
pub const SERVICE: &str = "service.name";
/// The resource attribute that tells services of one name apart.
pub const NAMESPACE: &str = "service.namespace";
/// The resource attribute that tells a browser from a backend.
pub const LANGUAGE: &str = "telemetry.sdk.language";

/// The tag that the tracers of Zipkin and Jaeger give each HTTP call. They name no language.
pub const LEGACY_METHOD: &str = "http.method";

/// The product of a message broker.
pub const MESSAGING_SYSTEM: &str = "messaging.system";
/// The product of a database or a broker.
pub const SYSTEM: [&str; 3] = [DATABASE[0], DATABASE[1], MESSAGING_SYSTEM];
/// What a span does with messages.
pub const MESSAGING_OPERATION: [&str; 2] = ["messaging.operation.type", "messaging.operation"];
/// What identifies a single message.
pub const MESSAGE: [&str; 4] = [
    "messaging.message.id",
    "messaging.message_id",
    "messaging.kafka.offset",
    "messaging.kafka.message.offset",
];
/// The name of what is called.
pub const HOST: [&str; 4] = ["service.peer.name", "peer.service", "server.address", "net.peer.name"];
/// The URL that is called.
pub const URL: [&str; 2] = ["url.full", "http.url"];
/// The IP address that is called.
pub const IP_ADDRESS: [&str; 3] = ["network.peer.address", "net.sock.peer.addr", "net.peer.ip"];

/// Whether a gRPC method is unary or a stream.
pub const RPC_TYPE: [&str; 2] = ["grpc.method.kind", "grpc.method_type"];
/// The names of the event for each message of a gRPC call.
pub const MESSAGE_EVENT: [&str; 2] = ["rpc.message", "message"];
/// The media type of an HTTP response.
pub const CONTENT_TYPE: [&str; 2] =
    ["http.response.header.content-type", "http.response.header.content_type"];
