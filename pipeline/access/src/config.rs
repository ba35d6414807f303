//! Settings of access control.

use std::path::PathBuf;
use std::time::Duration;

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use vivace_model::{Secret, SettingError, has_credentials, settings};

use crate::admission::Admission;

/// A shorter secret between stages could be guessed.
const INTERNAL_TOKEN_LENGTH_MIN: usize = 32;
/// The names of the claims with tenants and verbs, unless the settings have others.
pub(crate) const TENANTS_CLAIM: &str = "tenants";
pub(crate) const VERBS_CLAIM: &str = "verbs";
/// The path at which an OpenID Connect provider describes itself.
pub(crate) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

settings! {
    /// Settings of access control.
    pub struct Config: "VIVACE_ACCESS_" {
        /// Authentication methods: a list of `tokens`, `basic`, `mtls` and `jwt`. `none` allows everyone everything.
        modes: Vec<Mode> = vec![Mode::None],
        /// YAML file with the callers of `tokens`, `basic` and `mtls`. `vivace access new` makes its entries.
        credentials_file: PathBuf = PathBuf::new(),
        /// Reload interval of the credentials file.
        reload: Duration = Duration::from_secs(10),
        /// Trust `X-Scope-OrgID` without access control. Safe only if all requests pass a proxy that sets it.
        tenant_header_trusted: bool = false,
        /// Shared secret of the stages, at least 32 characters. With access control, they need it or certificates.
        internal_token: Secret = Secret::default(),
        /// JSON Web Key Set (JWKS): a file, or a URL that is read every minute.
        jwt_keys: String = String::new(),
        /// Required issuer of a JWT (`iss`).
        jwt_issuer: String = String::new(),
        /// Required audience of a JWT (`aud`).
        jwt_audience: String = String::new(),
        /// Signature algorithms that a JWT may use.
        jwt_algorithms: Vec<Algorithm> = vec![Algorithm::RS256, Algorithm::ES256],
        /// JWT claim with the tenants: a list, or `all`. Empty: `tenants`, which people who match an allow rule need
        /// with multi-tenancy, or once anybody has read with it.
        jwt_tenants_claim: String = String::new(),
        /// JWT claim with the verbs `write`, `read`, `answer`, `save` and `admin`: a list, or words in one string.
        /// Other words are ignored. Empty: `verbs`, which people who match an allow rule need once anybody has read
        /// with it.
        jwt_verbs_claim: String = String::new(),
        /// JWT claim with a mask or `all`, which each reader's token must then have.
        jwt_mask_claim: String = String::new(),
        /// URL of the OpenID Connect provider at which people sign in, on the web page and with `vivace login`.
        oidc_issuer: String = String::new(),
        /// Client id at that provider.
        oidc_client_id: String = String::new(),
        /// Client secret, if the provider has issued one.
        oidc_client_secret: Secret = Secret::default(),
        /// Which people may sign in, or read with a JWT: a list of mail addresses, `@DOMAIN` and `CLAIM=VALUE`.
        oidc_allow: Vec<String> = Vec::new(),
        /// Let people who match an allow rule read without the claims of verbs and tenants, also after they have lost
        /// their last role. Set it if only machines or administrators have these claims.
        oidc_claims_optional: bool = false,
        /// Scopes to request besides `openid`. Vivace adds useful scopes such as `groups` if the provider accepts them.
        oidc_scopes: Vec<String> = vec!["email".to_owned(), "profile".to_owned()],
    }
}

/// An authentication method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// No authentication.
    None,
    /// `Authorization: Bearer` with a secret from the credentials file.
    Tokens,
    /// `Authorization: Basic` with a name and secret from the credentials file.
    Basic,
    /// A client certificate whose subject or alternative name is in the credentials file.
    Mtls,
    /// `Authorization: Bearer` with a signed token, whose claims say what it permits.
    Jwt,
}

impl Config {
    /// Whether authentication is required.
    #[must_use]
    pub fn is_on(&self) -> bool {
        !self.modes.contains(&Mode::None)
    }

    pub(crate) fn has(&self, mode: Mode) -> bool {
        self.modes.contains(&mode)
    }

    /// Whether callers are listed in the credentials file.
    pub(crate) fn needs_file(&self) -> bool {
        [Mode::Tokens, Mode::Basic, Mode::Mtls].into_iter().any(|mode| self.has(mode))
    }

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Says which setting is wrong and why.
    pub fn validate(&self) -> Result<(), SettingError> {
        let check = |right: bool, field: &str, rule: &str| {
            if right { Ok(()) } else { Err(SettingError::new(Self::PREFIX, field, rule)) }
        };
        check(
            !self.modes.is_empty() && (self.is_on() || self.modes.len() == 1),
            "MODES",
            "must be none, or a list of others",
        )?;
        check(!self.reload.is_zero(), "RELOAD", "must be more than zero")?;
        check(
            !self.needs_file() || !self.credentials_file.as_os_str().is_empty(),
            "CREDENTIALS_FILE",
            "must be set for tokens, basic and mtls: `vivace access new` makes its entries",
        )?;
        let token = &self.internal_token;
        check(
            token.is_empty() || token.reveal().len() >= INTERNAL_TOKEN_LENGTH_MIN,
            "INTERNAL_TOKEN",
            "must have at least 32 random characters, for example from `openssl rand -hex 32`",
        )?;
        check(
            token.reveal().chars().all(|char| char.is_ascii_graphic()),
            "INTERNAL_TOKEN",
            "must have letters, digits and signs of ASCII only",
        )?;
        check(
            !has_credentials(&self.jwt_keys),
            "JWT_KEYS",
            "must have no name and password in it, as logs show it: save the keys to a file",
        )?;
        self.validate_oidc().map_err(|problem| format!("{}{problem}", Self::PREFIX))?;
        if self.has(Mode::Jwt) {
            check(!self.jwt_keys.is_empty(), "JWT_KEYS", "must be set for jwt")?;
            check(!self.jwt_issuer.is_empty(), "JWT_ISSUER", "must be set for jwt")?;
            check(!self.jwt_audience.is_empty(), "JWT_AUDIENCE", "must be set for jwt")?;
        } else if !self.has_oidc() {
            return Ok(());
        }

        // Whoever can check such a signature could make one, too.
        let public = |algorithm: &Algorithm| algorithm.family() != AlgorithmFamily::Hmac;
        check(
            !self.jwt_algorithms.is_empty() && self.jwt_algorithms.iter().all(public),
            "JWT_ALGORITHMS",
            "must be a list of algorithms with public keys, such as RS256 and ES256",
        )
    }

    pub(crate) fn tenants_claim(&self) -> &str {
        if self.jwt_tenants_claim.is_empty() { TENANTS_CLAIM } else { &self.jwt_tenants_claim }
    }

    pub(crate) fn verbs_claim(&self) -> &str {
        if self.jwt_verbs_claim.is_empty() { VERBS_CLAIM } else { &self.jwt_verbs_claim }
    }

    /// The provider's URL, also if the setting is the URL of its discovery document.
    pub(crate) fn provider_url(&self) -> &str {
        self.oidc_issuer.trim().trim_end_matches('/').trim_end_matches(DISCOVERY_PATH)
    }

    pub(crate) const fn has_oidc(&self) -> bool {
        !self.oidc_issuer.is_empty()
    }

    fn validate_oidc(&self) -> Result<(), String> {
        if !self.has_oidc() && self.oidc_client_id.is_empty() && self.oidc_allow.is_empty() {
            return Ok(());
        }

        if !self.oidc_issuer.parse().is_ok_and(|url| is_secure(&url)) || has_credentials(&self.oidc_issuer) {
            return Err("OIDC_ISSUER must be an https:// URL, such as https://accounts.google.com".into());
        }
        if self.oidc_client_id.is_empty() {
            return Err("OIDC_CLIENT_ID must be set with the issuer".into());
        }
        if !self.is_on() {
            // Turning it on unasked would refuse all senders, and they would drop their spans.
            return Err("OIDC_ISSUER needs access control, under which senders need a token, too: run `sudo vivace \
                        service setup HOST` first, or set VIVACE_ACCESS_MODES=tokens and \
                        VIVACE_ACCESS_CREDENTIALS_FILE=credentials.yaml, and run `vivace access add collectors \
                        --verbs write`"
                .into());
        }
        Admission::parse(&self.oidc_allow).map(drop).map_err(|problem| format!("OIDC_ALLOW {problem}"))
    }
}

/// Whether nobody on the way to a URL can read or change a request.
pub(crate) fn is_secure(url: &Url) -> bool {
    let is_loopback = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_sign_on_without_access_control_says_what_to_set() {
        let sign_on = Config {
            oidc_issuer: "https://login.example".into(),
            oidc_client_id: "vivace".into(),
            oidc_allow: vec!["@shop.example".into()],
            ..Config::default()
        };

        let error = sign_on.validate().unwrap_err().to_string();
        let advice = "VIVACE_ACCESS_MODES=tokens and VIVACE_ACCESS_CREDENTIALS_FILE=credentials.yaml";
        assert!(error.contains("vivace service setup") && error.contains(advice), "{error}");

        let advised =
            Config { modes: vec![Mode::Tokens], credentials_file: "credentials.yaml".into(), ..sign_on };
        assert_eq!(advised.validate(), Ok(()));
    }

    #[test]
    fn modes_need_their_settings() {
        let config = |modes: &[Mode]| Config { modes: modes.to_vec(), ..Config::default() };
        assert_eq!(Config::default().validate(), Ok(()));
        let file = PathBuf::from("credentials.yaml");
        let with_file = Config { credentials_file: file, ..config(&[Mode::Tokens, Mode::Basic]) };
        assert_eq!(with_file.validate(), Ok(()));
        let jwt = Config {
            jwt_keys: "keys.json".into(),
            jwt_issuer: "https://login.example".into(),
            jwt_audience: "vivace".into(),
            ..config(&[Mode::Jwt])
        };
        assert_eq!(jwt.validate(), Ok(()));
        for (wrong, name) in [
            (config(&[]), "MODES"),
            (config(&[Mode::None, Mode::Tokens]), "MODES"),
            (config(&[Mode::Mtls]), "CREDENTIALS_FILE"),
            (config(&[Mode::Jwt]), "JWT_KEYS"),
            (
                Config { jwt_keys: "https://name:hunter2@login.example/keys".into(), ..jwt.clone() },
                "JWT_KEYS",
            ),
            (Config { jwt_audience: String::new(), ..jwt.clone() }, "JWT_AUDIENCE"),
            (Config { jwt_algorithms: vec![Algorithm::RS256, Algorithm::HS256], ..jwt }, "JWT_ALGORITHMS"),
            (
                Config { internal_token: Secret::from("short".to_owned()), ..config(&[Mode::None]) },
                "INTERNAL",
            ),
        ] {
            let error = wrong.validate().unwrap_err().to_string();
            assert!(error.starts_with(&format!("VIVACE_ACCESS_{name}")), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
