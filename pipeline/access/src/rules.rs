//! What each path of a port needs.
//! Guarantee: a path that no rule names needs the verb `admin` for all tenants, so a new page is never open by mistake.

use axum::http::Method;
use axum::http::request::Parts;
use vivace_runtime::is_health_probe;

use crate::permissions::Verb;

/// Calls between stages, whose messages name their tenant.
const STAGES: &str = "/vivace.internal.";
/// The streams of the query API.
const STREAMS: &str = "/tempopb.StreamingQuerier/";
/// The one path of the query API that is there without `api/`, too.
const SERVICES: &str = "status/services";
/// The one path of the query API that tells about all tenants.
const OVERVIEW: &str = "status/overview";
/// The views of the web page, and the folders of its other files. They have no data, and one of them asks for
/// credentials.
const VIEWS: [&str; 7] = ["", "/", "/search", "/compare", "/services", "/status", "/login"];
const FOLDERS: [&str; 2] = ["/trace/", "/assets/"];
/// Checks of health over gRPC.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// A port of a process, by what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// OTLP, over gRPC or HTTP.
    Otlp,
    /// The query API.
    Http,
    /// Streams of the query API, and calls between stages.
    Grpc,
    /// Metrics, settings and other pages for operators.
    Admin,
}

impl Port {
    /// As in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Otlp => "otlp",
            Self::Http => "http",
            Self::Grpc => "grpc",
            Self::Admin => "admin",
        }
    }
}

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing: it tells no more than that the process is there.
    Nothing,
    /// The credential of a stage.
    Stage,
    /// A caller who may do this for the tenants that it names.
    Caller(Verb),
    /// A caller who may look after the process: the answer tells about all tenants.
    Operator,
}

impl Need {
    /// `api_prefix` is the path before `/api`.
    pub(crate) fn of(port: Port, api_prefix: &str, request: &Parts) -> Self {
        let path = request.uri.path();
        let api = below_api(api_prefix, path).filter(|_| port == Port::Http);
        if is_health_probe(request) || path.starts_with(HEALTH) {
            return Self::Nothing;
        }
        if path.starts_with(STAGES) {
            return Self::Stage;
        }
        let reads = request.method == Method::GET || request.method == Method::HEAD;
        match (port, api) {
            (Port::Otlp, _) => Self::Caller(Verb::Write),
            (Port::Http | Port::Grpc, _) if path.starts_with(STREAMS) => Self::Caller(Verb::Read),
            (Port::Http, None) if reads && is_web_page(api_prefix, path) => Self::Nothing,
            (_, Some(OVERVIEW)) => Self::Operator,
            (_, Some(path)) if reads && !path.starts_with("overrides") => Self::Caller(Verb::Read),
            (_, Some(_)) => Self::Caller(Verb::Admin),
            (Port::Http | Port::Grpc | Port::Admin, None) => Self::Operator,
        }
    }

    /// What the caller must be permitted to do; none if it need not be known.
    pub(crate) const fn verb(self) -> Option<Verb> {
        match self {
            Self::Nothing | Self::Stage => None,
            Self::Caller(verb) => Some(verb),
            Self::Operator => Some(Verb::Admin),
        }
    }
}

fn is_web_page(api_prefix: &str, path: &str) -> bool {
    let is_file = |path: &str| VIEWS.contains(&path) || FOLDERS.iter().any(|folder| path.starts_with(folder));
    path == "/" || path.strip_prefix(api_prefix).is_some_and(is_file)
}

/// The rest of a path of the query API.
fn below_api<'a>(api_prefix: &str, path: &'a str) -> Option<&'a str> {
    // The configured URL of a data source may end with a slash.
    let path = path.strip_prefix(api_prefix)?.trim_start_matches('/');
    path.strip_prefix("api/").or_else(|| (path == SERVICES).then_some(path))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn need(port: Port, method: &str, path: &str) -> Need {
        let (parts, ()) = Request::builder().method(method).uri(path).body(()).unwrap().into_parts();
        Need::of(port, "", &parts)
    }

    #[test]
    fn what_no_rule_names_is_for_operators() {
        let (write, read, admin) = [Verb::Write, Verb::Read, Verb::Admin].map(Need::Caller).into();
        for (port, method, path, expected) in [
            (Port::Otlp, "POST", "/v1/traces", write),
            (Port::Otlp, "GET", "/anything", write),
            (Port::Http, "GET", "/api/search", read),
            (Port::Http, "GET", "//api/search", read),
            (Port::Http, "POST", "/api/overrides", admin),
            (Port::Http, "GET", "/api/overrides", admin),
            (Port::Http, "GET", "/api/status/overview", Need::Operator),
            (Port::Http, "GET", "//api/status/overview", Need::Operator),
            (Port::Http, "GET", "/status", Need::Nothing),
            (Port::Http, "GET", "/trace/1", Need::Nothing),
            (Port::Http, "POST", "/trace/1", Need::Operator),
            (Port::Admin, "GET", "/status", Need::Operator),
            (Port::Http, "GET", "/apis", Need::Operator),
            (Port::Http, "GET", "/metrics", Need::Operator),
            (Port::Http, "GET", "/status/config", Need::Operator),
            (Port::Http, "GET", "/status/services", read),
            (Port::Http, "GET", "/status/services/more", Need::Operator),
            (Port::Admin, "GET", "/status/services", Need::Operator),
            (Port::Grpc, "GET", "/api/search", Need::Operator),
            (Port::Http, "POST", "/tempopb.StreamingQuerier/Search", read),
            (Port::Grpc, "POST", "/tempopb.StreamingQuerier/Search", read),
            (Port::Grpc, "POST", "/new.Service/Call", Need::Operator),
            (Port::Grpc, "POST", "/vivace.internal.v1.Querier/Search", Need::Stage),
            (Port::Http, "POST", "/vivace.internal.v1.Querier/Search", Need::Stage),
            (Port::Grpc, "POST", "/grpc.health.v1.Health/Check", Need::Nothing),
            (Port::Http, "GET", "/live", Need::Nothing),
            (Port::Http, "GET", "/ready", Need::Nothing),
            (Port::Http, "GET", "/ready?detail", Need::Operator),
            (Port::Admin, "GET", "/metrics", Need::Operator),
        ] {
            assert_eq!(need(port, method, path), expected, "{port:?} {method} {path}");
        }
    }

    #[test]
    fn the_api_may_have_a_prefix() {
        let need = |path: &str| {
            let (parts, ()) = Request::builder().uri(path).body(()).unwrap().into_parts();
            Need::of(Port::Http, "/tempo", &parts)
        };
        assert_eq!(need("/tempo/api/echo"), Need::Caller(Verb::Read));
        assert_eq!(need("/tempo/status/services"), Need::Caller(Verb::Read));
        assert_eq!(need("/api/echo"), Need::Operator);
        assert_eq!(["/", "/tempo", "/tempo/search"].map(need), [Need::Nothing; 3]);
        assert_eq!(need("/search"), Need::Operator);
    }
}
