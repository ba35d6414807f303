//! The allowlist of host names of a port: the defence against DNS rebinding. A web page can make its own name resolve
//! to this machine. The browser then lets it read the answers of local ports, but still sends that name as the host.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Method, header};

/// Names that no public DNS server decides. Containers reach their host's loopback by the last two.
const LOCAL_NAMES: [&str; 4] =
    ["localhost", "*.localhost", "host.docker.internal", "host.containers.internal"];

/// The names that are allowed besides IP addresses and local names.
#[derive(Clone, Debug)]
pub struct AllowedHosts {
    /// Each is a name, `*.domain` or `*`.
    pub names: Arc<[String]>,
    /// Ports on other addresses take any name, since ingresses and Services have names that the process cannot know.
    pub loopback_only: bool,
}

impl AllowedHosts {
    /// Whether the text can be one of [`Self::names`].
    #[must_use]
    pub fn is_pattern(text: &str) -> bool {
        let name = text.strip_prefix("*.").unwrap_or(text);
        text == "*"
            || (!name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)))
    }

    /// The host of the request, if it is not allowed.
    pub(super) fn refused(&self, request: &Parts, peer: Option<IpAddr>) -> Option<String> {
        // Browsers name the origin of every POST. Other senders name any host: Envoy sends the name of its cluster.
        if request.method == Method::POST && !request.headers.contains_key(header::ORIGIN) {
            return None;
        }
        let named = match request.uri.authority() {
            Some(authority) => authority.as_str().into(),
            None => String::from_utf8_lossy(request.headers.get(header::HOST)?.as_bytes()),
        };
        match named.parse::<Authority>() {
            Ok(authority) if is_container_name(authority.host(), peer) => None,
            Ok(authority) => (!self.allows(authority.host())).then(|| authority.host().to_owned()),
            Err(_) => Some(named.into_owned()),
        }
    }

    fn allows(&self, host: &str) -> bool {
        let normal = |name: &str| name.trim_end_matches('.').to_ascii_lowercase();
        let host = normal(host);
        let mut patterns = LOCAL_NAMES.into_iter().chain(self.names.iter().map(String::as_str)).map(normal);
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || patterns
                .any(|name| name.strip_prefix('*').map_or(host == name, |domain| host.ends_with(domain)))
    }
}

/// Containers call each other by names without a dot, such as those of Compose's services. No web page has such a name.
fn is_container_name(host: &str, peer: Option<IpAddr>) -> bool {
    !host.contains('.') && peer.is_some_and(|peer| !peer.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use axum::http::Request;
    use axum::http::request::Builder;

    use super::*;

    fn passes(name: &str, request: Builder) -> bool {
        let hosts = AllowedHosts { names: [name.to_owned()].into(), loopback_only: true };
        hosts.refused(&request.body(()).unwrap().into_parts().0, None).is_none()
    }

    #[test]
    fn only_addresses_local_names_and_those_of_the_setting_pass() {
        let get = |host| Request::get("/").header("host", host);
        for host in [
            "LocalHost.:3200",
            "a.localhost",
            "127.0.0.1:1",
            "[::1]:3200",
            "host.docker.internal",
            "a.shop.test",
        ] {
            assert!(passes("*.Shop.test", get(host)), "{host}");
        }
        for host in
            ["localhost.page.test", "notlocalhost", "127.0.0.1.page.test", "workshop.test", "a{b.test"]
        {
            assert!(!passes("*.shop.test", get(host)), "{host}");
        }
        assert!(passes("*", get("page.test")) && passes("page.test", get("page.test:80")));
        assert!(!passes("shop.test", Request::get("http://page.test/")), "as in HTTP/2");
    }

    #[test]
    fn another_container_may_use_a_name_without_a_dot() {
        let hosts = AllowedHosts { names: [].into(), loopback_only: false };
        for (peer, host, expected) in [
            ("172.18.0.3", "tempo:3200", true),
            ("172.18.0.1", "page.test:3200", false),
            ("172.18.0.1", "test.:3200", false),
            ("127.0.0.1", "tempo:3200", false),
        ] {
            let (request, ()) = Request::get("/").header("host", host).body(()).unwrap().into_parts();
            assert_eq!(hosts.refused(&request, peer.parse().ok()).is_none(), expected, "{host} from {peer}");
        }
    }
}
