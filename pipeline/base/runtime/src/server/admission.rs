//! The checks before routing: the rules about hosts and client certificates, then the guard.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use tonic::Status;

use super::activity::Pause;
use super::guard::{ClientCertificate, Guard};
use super::hosts::AllowedHosts;
use super::observer::{RefusalObserver, RequestRefusal};
use super::options::ServerOptions;
use crate::RefusalLog;
use crate::admin::is_health_probe;
use crate::panics::is_grpc;

/// The answer to requests of clients that must have a certificate and have none.
const NO_CERTIFICATE: &str = "this port requires a client certificate";

/// Puts the rules of the options before all routes, also those that do not exist.
pub(super) fn admit_all(router: Router, options: &ServerOptions) -> Router {
    let (required, guard) = (options.tls.requires_certificate(), options.guard.clone());
    if !required && guard.is_none() && options.hosts.is_none() {
        return router;
    }
    let refusals = RefusalLog::new("requests without a client certificate refused");
    let observer = options.observer.clone();
    let rules = Arc::new(Rules { hosts: options.hosts.clone(), required, guard, refusals, observer });
    router.layer(from_fn(move |request: Request, next: Next| admit(Arc::clone(&rules), request, next)))
}

/// The rules of a port.
#[derive(Debug)]
struct Rules {
    hosts: Option<AllowedHosts>,
    /// Clients must have a certificate.
    required: bool,
    guard: Option<Arc<dyn Guard>>,
    refusals: RefusalLog,
    observer: Option<Arc<dyn RefusalObserver>>,
}

impl Rules {
    fn report(&self, request: &Parts, refusal: RequestRefusal<'_>) {
        if let Some(observer) = &self.observer {
            observer.request_refused(request, refusal);
        }
    }
}

async fn admit(rules: Arc<Rules>, request: Request, next: Next) -> Response {
    static FOREIGN_HOSTS: RefusalLog = RefusalLog::new("requests for a foreign host name refused");
    let (mut parts, body) = request.into_parts();
    let peer = parts.extensions.get::<Pause>().and_then(|pause| pause.address);
    if let Some(host) = rules.hosts.as_ref().and_then(|hosts| hosts.refused(&parts, peer))
        && !is_health_probe(&parts)
    {
        let reason = format!(
            "the host name \"{host:.253}\" is not allowed: use localhost, or add it to VIVACE_ALLOWED_HOSTS"
        );
        FOREIGN_HOSTS.warn(&reason);
        rules.report(&parts, RequestRefusal::Host(&host));
        return (StatusCode::FORBIDDEN, format!("{reason}\n")).into_response();
    }
    if rules.required && parts.extensions.get::<ClientCertificate>().is_none() && !is_health_probe(&parts) {
        if let Some(ConnectInfo(peer)) = parts.extensions.get::<ConnectInfo<SocketAddr>>() {
            rules.refusals.warn(&format!("{} shows no certificate", peer.ip()));
        }
        rules.report(&parts, RequestRefusal::MissingCertificate);
        return match is_grpc(&parts.headers) {
            true => Status::permission_denied(NO_CERTIFICATE).into_http(),
            false => (StatusCode::FORBIDDEN, format!("{NO_CERTIFICATE}\n")).into_response(),
        };
    }
    if let Some(guard) = &rules.guard
        && let Err(refusal) = guard.admit(&mut parts).await
    {
        rules.report(&parts, RequestRefusal::Guard(&refusal));
        return refusal;
    }
    next.run(Request::from_parts(parts, body)).await
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use axum::body::Body;
    use axum::http::HeaderMap;
    use axum::routing::get;
    use tower::ServiceExt;

    use super::*;

    /// Admits those with a key, and gives them a tenant.
    #[derive(Debug)]
    struct Keys;

    #[async_trait]
    impl Guard for Keys {
        async fn admit(&self, request: &mut Parts) -> Result<(), Response> {
            let key =
                request.headers.remove("x-key").ok_or_else(|| StatusCode::UNAUTHORIZED.into_response())?;
            request.headers.insert("x-tenant", key);
            Ok(())
        }
    }

    #[tokio::test]
    async fn the_guard_is_asked_before_any_route() {
        let tenant = async |headers: HeaderMap| headers["x-tenant"].to_str().unwrap().to_owned();
        let options = ServerOptions { guard: Some(Arc::new(Keys)), ..ServerOptions::default() };
        let router = admit_all(Router::new().route("/", get(tenant)), &options);
        let ask = async |method: &str, path: &str, key: Option<&str>| {
            let mut request = Request::builder().method(method).uri(path);
            if let Some(key) = key {
                request = request.header("x-key", key);
            }
            router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
        };
        for (method, path, status) in [("GET", "/", 200), ("GET", "/nothing", 404), ("DELETE", "/", 405)] {
            assert_eq!(ask(method, path, None).await.status(), 401, "{method} {path}");
            assert_eq!(ask(method, path, Some("a")).await.status(), status, "{method} {path}");
        }
        let answer = axum::body::to_bytes(ask("GET", "/", Some("a")).await.into_body(), 9).await.unwrap();
        assert_eq!(answer, "a");
    }
}
