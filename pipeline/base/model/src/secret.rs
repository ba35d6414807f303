//! Passwords in settings, which are never printed, and URLs with passwords, which are refused.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

/// A password or key. It is printed and serialised as stars, so that logs, `vivace config` and status pages do not leak
/// it.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// The secret as text, for authentication.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Whether it is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "" } else { "********" })
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({self})")
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Whether a URL has a name or a password before its host. Logs, `vivace config` and status pages show URLs, so
/// settings must not have such ones.
#[must_use]
pub fn has_credentials(url: &str) -> bool {
    let Some((_, rest)) = url.split_once("://") else { return false };
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // One of these signs in a password ends the authority too early: what seems to be the port is no number.
    let port = authority.rsplit_once(':').map_or("", |(_, port)| port);
    authority.contains('@') || (path.contains('@') && !port.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_in_urls_are_found() {
        for url in ["https://name:hunter2@a/keys", "s3://hunter2@a", "https://name:hun/ter2@a", "x://a:b?c@d"]
        {
            assert!(has_credentials(url), "{url}");
        }
        for url in
            ["https://a/@keys", "http://a:80/b@c?d=e@f", "s3://a/b@c", "/etc/a@b.json", "", "https://a"]
        {
            assert!(!has_credentials(url), "{url}");
        }
    }

    #[test]
    fn a_secret_is_never_shown() {
        let secret = Secret::from("hunter2".to_owned());
        assert_eq!(secret.reveal(), "hunter2");
        assert_eq!(format!("{secret} {secret:?}"), "******** Secret(********)");
        assert_eq!(Secret::default().to_string(), "");
    }
}
