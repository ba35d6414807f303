//! Which web pages may use a port from their scripts (CORS).

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderName, Method, header};
use tower_http::cors::{AllowCredentials, AllowHeaders, AllowOrigin, Any, CorsLayer};

use super::observer::{RefusalObserver, RequestRefusal};
use crate::RefusalLog;

static REFUSED: RefusalLog = RefusalLog::new(
    "web pages refused: VIVACE_DISTRIBUTOR_CORS_ORIGINS lists those that may send, \
     VIVACE_QUERY_FRONTEND_CORS_ORIGINS those that may ask",
);

/// How long a browser may cache the response.
const AGE_MAX: Duration = Duration::from_hours(1);

/// Web pages whose scripts may send requests to a port and read the answers. By default, credentials such as
/// cookies are not allowed.
///
/// The server applies it to all answers, also to those that no route gives: without it, a browser does not show a page
/// why its request was refused.
#[derive(Clone, Debug)]
pub struct WebPages {
    origins: Arc<[String]>,
    paths: Arc<[String]>,
    allows_credentials: bool,
}

impl WebPages {
    /// Pages of these origins, for paths that begin with one of `paths`; none if there are no origins. An origin may
    /// have one `*`, which stands for any text.
    #[must_use]
    pub fn new(origins: &[String], paths: impl IntoIterator<Item = String>) -> Option<Self> {
        (!origins.is_empty()).then(|| Self {
            origins: origins.into(),
            paths: paths.into_iter().collect(),
            allows_credentials: false,
        })
    }

    /// Allows credentials, without which browsers send no beacon. Only for ports whose responses have no secrets: the
    /// pages act with the logins of their visitors.
    #[must_use]
    pub fn with_credentials(self) -> Self {
        Self { allows_credentials: true, ..self }
    }

    /// Whether a page of this origin may use this path.
    #[must_use]
    pub fn may_use(&self, origin: &[u8], path: &str) -> bool {
        // The configured URL of a server may end with a slash.
        let path = path.replace("//", "/");
        self.paths.iter().any(|start| path.starts_with(start))
            && self.origins.iter().any(|pattern| matches(pattern.as_bytes(), origin))
    }

    /// Adds the headers to responses, and answers preflight requests.
    pub(super) fn layer(&self, checks_logins: bool, observer: Option<Arc<dyn RefusalObserver>>) -> CorsLayer {
        let pages = self.clone();
        let allowed = AllowOrigin::predicate(move |origin, request| {
            let may_use = pages.may_use(origin.as_bytes(), request.uri.path());
            // Browsers hide the reason of a CORS failure from the page.
            if !may_use && request.method == Method::OPTIONS {
                let (origin, path) = (String::from_utf8_lossy(origin.as_bytes()), request.uri.path());
                REFUSED.warn(&format!("{origin:.200} at {path:.200}"));
                if let Some(observer) = &observer {
                    observer.request_refused(request, RequestRefusal::Origin);
                }
            }
            may_use
        });
        let cors = CorsLayer::new().allow_origin(allowed).allow_methods([Method::GET, Method::POST]);
        let cors = cors.allow_headers(AllowHeaders::mirror_request()).max_age(AGE_MAX);
        if !self.allows_credentials {
            return cors.expose_headers(Any);
        }

        // Where the port checks logins, `*` would let every site act with those of its visitors.
        let trusted = self.origins.iter().filter(|origin| !checks_logins || *origin != "*");
        let pages = Self { origins: trusted.cloned().collect(), ..self.clone() };
        let credentials = AllowCredentials::predicate(move |origin, request| {
            pages.may_use(origin.as_bytes(), request.uri.path())
        });
        // Browsers ignore the wildcard if the request has credentials.
        cors.allow_credentials(credentials)
            .expose_headers([HeaderName::from_static("*"), header::RETRY_AFTER])
    }
}

/// Whether the text is an origin for [`WebPages`]: `*`, or a scheme and a host, with a port if it is not the default.
#[must_use]
pub fn is_origin(text: &str) -> bool {
    let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', ' ']);
    text == "*" || host.is_some_and(is_host) && text.matches('*').count() <= 1
}

/// Whether the text can match an origin at all. Beyond [`is_origin`], it may have any scheme (`capacitor://localhost`),
/// have a `*` that covers the scheme (`*.shop.example`), or be `null`.
#[must_use]
pub fn is_origin_pattern(text: &str) -> bool {
    let wildcards = text.matches('*').count();
    let host = match text.split_once("//") {
        // Some web views send this origin, which has no host.
        _ if text.eq_ignore_ascii_case("file://") => return true,
        Some((_, host)) => host,
        None if wildcards > 0 => text,
        None => return text.eq_ignore_ascii_case("null"),
    };
    wildcards <= 1 && !host.is_empty() && !host.contains(['/', ' '])
}

fn matches(pattern: &[u8], origin: &[u8]) -> bool {
    let Some(at) = pattern.iter().position(|byte| *byte == b'*') else {
        return pattern.eq_ignore_ascii_case(origin);
    };
    let (start, end) = (&pattern[..at], &pattern[at + 1..]);
    origin.len() >= start.len() + end.len()
        && origin[..start.len()].eq_ignore_ascii_case(start)
        && origin[origin.len() - end.len()..].eq_ignore_ascii_case(end)
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::http::{Request, Response, StatusCode};
    use axum::routing::post;
    use tower::ServiceExt;

    use super::*;

    async fn ask(origins: &[&str], method: Method, origin: &str) -> Response<Body> {
        let origins: Vec<_> = origins.iter().map(|origin| (*origin).to_owned()).collect();
        let pages = WebPages::new(&origins, ["/api/".to_owned()]).unwrap();
        let router = Router::new().route("/api/x", post("done")).layer(pages.layer(false, None));
        let request = Request::builder().method(method).uri("/api/x").header("origin", origin);
        let request = request
            .header("access-control-request-method", "POST")
            .header("access-control-request-headers", "content-type,x-scope-orgid");
        router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    #[tokio::test]
    async fn pages_of_these_origins_are_let_in() {
        let origins = ["https://shop.example", "http://*.test:8080"];
        for (origin, allowed) in [
            ("https://shop.example", true),
            ("http://a.test:8080", true),
            ("http://shop.example", false),
            ("https://shop.example.evil", false),
            ("http://.test:80", false),
        ] {
            for method in [Method::OPTIONS, Method::POST] {
                let response = ask(&origins, method, origin).await;
                assert_eq!(response.status(), StatusCode::OK);
                let header = response.headers().get("access-control-allow-origin");
                assert_eq!(header.is_some_and(|header| header == origin), allowed, "{origin}");
            }
        }
        let response = ask(&["*"], Method::OPTIONS, "https://any.example").await;
        assert_eq!(response.headers()["access-control-allow-headers"], "content-type,x-scope-orgid");
        assert!(!response.headers().contains_key("access-control-allow-credentials"));
        assert!(WebPages::new(&[], ["/".to_owned()]).is_none());
    }

    #[test]
    fn other_paths_are_closed_to_them() {
        let pages = WebPages::new(&["*".to_owned()], ["/tempo/api/search".to_owned()]).unwrap();
        for (path, open) in [
            ("/tempo/api/search", true),
            ("/tempo//api/search/tags", true),
            ("/tempo/api/overrides", false),
            ("/api/search", false),
            ("/metrics", false),
        ] {
            assert_eq!(pages.may_use(b"https://a.example", path), open, "{path}");
        }
    }

    #[test]
    fn origins_have_a_scheme_and_no_path() {
        for origin in ["*", "https://shop.example", "http://localhost:3000", "https://*.shop.example"] {
            assert!(is_origin(origin) && is_origin_pattern(origin), "{origin}");
        }
        for other in ["", "shop.example", "https://", "https://shop.example/", "https://*.*"] {
            assert!(!is_origin(other) && !is_origin_pattern(other), "{other}");
        }
        for pattern in ["capacitor://localhost", "*.shop.example", "null", "file://"] {
            assert!(!is_origin(pattern) && is_origin_pattern(pattern), "{pattern}");
        }
    }
}
