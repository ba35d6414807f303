//! Encrypts credentials for one browser. Its key is in a cookie, which scripts cannot read. The web UI keeps what was
//! sealed, which other sites and ports cannot read. A request needs both, and the server keeps neither.
//! A caller chooses their own key, so what is unsealed is checked like any other credential.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use axum::http::HeaderMap;
use axum::http::header::{COOKIE, ORIGIN};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use oauth2::RefreshToken;
use reqwest::Url;
use serde::{Deserialize, Serialize};

use crate::oidc::authorization::Attempt;
use crate::oidc::provider::Identity;
use crate::random::random_bytes;

/// The port follows, because all ports of a host share their cookies.
const COOKIE_PREFIX: &str = "vivace_login_";
/// Lifetime of the cookie with a browser's key, from the last sign-in or renewal.
const LIFETIME_SECONDS: u32 = 30 * 24 * 3600;

pub(crate) struct BrowserKey {
    /// The port in the browser's address bar, which behind a proxy is not the server's.
    port: u16,
    bytes: [u8; 32],
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Content {
    /// The value of that header.
    Authorization(String),
    Identity(Identity),
    RefreshToken(RefreshToken),
    Attempt(Attempt),
}

impl BrowserKey {
    /// The key that a browser has, so that its other tabs stay signed in; or a new one.
    pub(crate) fn for_browser(headers: &HeaderMap) -> Self {
        let port = origin(headers).and_then(|origin| origin.port_or_known_default()).unwrap_or_default();
        Self::in_cookie(headers, port).unwrap_or_else(|| Self { port, bytes: random_bytes() })
    }

    fn in_cookie(headers: &HeaderMap, port: u16) -> Option<Self> {
        let start = format!("{COOKIE_PREFIX}{port}=");

        // The cookies of other programs on this host need not be ASCII.
        let cookies =
            headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut values = cookies.filter_map(|cookie| cookie.trim_ascii().strip_prefix(start.as_bytes()));
        let bytes = values.find_map(|value| URL_SAFE_NO_PAD.decode(value).ok()?.try_into().ok())?;
        Some(Self { port, bytes })
    }

    /// The result begins with the port, because a GET has no `Origin` by which to find the cookie.
    pub(crate) fn seal(&self, content: &Content) -> String {
        let nonce = &random_bytes()[..NONCE_LEN];
        let mut bytes = serde_json::to_vec(content).expect("it has only strings");
        Nonce::try_assume_unique_for_key(nonce)
            .and_then(|nonce| self.cipher().seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes))
            .expect("the nonce has its length, and the content is short");
        format!("{}.{}", self.port, URL_SAFE_NO_PAD.encode([nonce, &bytes].concat()))
    }

    /// None unless the request has the key with which it was sealed.
    pub(crate) fn unseal(headers: &HeaderMap, sealed: &str) -> Option<Content> {
        let (port, encoded) = sealed.split_once('.')?;
        let mut bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (nonce, encrypted) = bytes.split_first_chunk_mut()?;

        let cipher = Self::in_cookie(headers, port.parse().ok()?)?.cipher();
        serde_json::from_slice(
            cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), encrypted).ok()?,
        )
        .ok()
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.bytes).expect("the key has 256 bits"))
    }

    /// The `Set-Cookie` that keeps the key.
    pub(crate) fn keeping_cookie(&self, headers: &HeaderMap) -> String {
        self.cookie(headers, &URL_SAFE_NO_PAD.encode(self.bytes), LIFETIME_SECONDS)
    }

    /// The `Set-Cookie` that removes the key.
    pub(crate) fn removing_cookie(&self, headers: &HeaderMap) -> String {
        self.cookie(headers, "", 0)
    }

    /// Without a path, a cookie holds below this server's `/api`, whatever prefix a proxy adds.
    fn cookie(&self, headers: &HeaderMap, value: &str, seconds: u32) -> String {
        // A proxy may have ended TLS, so only the browser knows.
        let is_https = origin(headers).is_some_and(|origin| origin.scheme() == "https");
        let secure = if is_https { "; Secure" } else { "" };
        format!("{COOKIE_PREFIX}{}={value}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", self.port)
    }
}

fn origin(headers: &HeaderMap) -> Option<Url> {
    headers.get(ORIGIN)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_page(origin: &str) -> HeaderMap {
        HeaderMap::from_iter([(ORIGIN, origin.parse().unwrap())])
    }

    fn with_cookies(keys: &[&BrowserKey]) -> HeaderMap {
        let line = |key: &BrowserKey| format!("größe=1; {}", key.keeping_cookie(&HeaderMap::new()));
        keys.iter().map(|key| (COOKIE, line(key).into_bytes().try_into().unwrap())).collect()
    }

    fn unsealed(keys: &[&BrowserKey], sealed: &str) -> Option<String> {
        match BrowserKey::unseal(&with_cookies(keys), sealed) {
            Some(Content::Authorization(token)) => Some(token),
            _ => None,
        }
    }

    #[test]
    fn only_the_browser_with_the_key_can_use_a_login() {
        let [own, other] = [(); 2].map(|()| BrowserKey::for_browser(&from_page("https://traces.example")));
        let sealed = own.seal(&Content::Authorization("token".into()));

        assert_eq!(unsealed(&[&own], &sealed).as_deref(), Some("token"));
        assert_eq!(unsealed(&[&other], &sealed), None);
        assert_eq!(unsealed(&[], &sealed), None);
        for damaged in [&sealed[..sealed.len() - 4], &sealed[4..], "443.", ""] {
            assert_eq!(unsealed(&[&own], damaged), None, "{damaged}");
        }
    }

    #[test]
    fn each_port_of_a_host_has_its_own_cookie() {
        let pages = ["https://traces.example", "http://traces.example:3200"].map(from_page);
        let [first, second] = pages.each_ref().map(BrowserKey::for_browser);

        assert_eq!(
            first.removing_cookie(&pages[0]),
            "vivace_login_443=; Max-Age=0; HttpOnly; SameSite=Strict; Secure"
        );
        assert_eq!(
            second.removing_cookie(&pages[1]),
            "vivace_login_3200=; Max-Age=0; HttpOnly; SameSite=Strict"
        );
        let sealed = second.seal(&Content::Authorization("token".into()));
        assert_eq!(unsealed(&[&first, &second], &sealed).as_deref(), Some("token"));
    }
}
