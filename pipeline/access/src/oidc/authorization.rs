//! The authorization request, with which a browser goes to the provider: its scopes, claims and prompts.

use std::collections::BTreeSet;

use axum::http::Request;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use oauth2::{CsrfToken, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tracing::warn;
use vivace_runtime::LogThrottle;

use super::http::Http;
use super::metadata::Metadata;
use crate::{Config, google};

/// Begins the state of a terminal's sign-in. The page then shows the provider's answer instead of using it.
const TERMINAL_STATE_PREFIX: &str = "terminal.";
/// The scope that asks for a refresh token that outlasts the browser's session.
const OFFLINE_ACCESS: &str = "offline_access";

/// Limits the warnings about each scope, because anybody can begin a sign-in.
static UNCONFIRMED_SCOPES: LogThrottle<String> = LogThrottle::every_hour();

/// How a person wants to sign in.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SignInOptions {
    pub(crate) redirect_uri: RedirectUrl,
    /// Lets the person use another account than last time.
    asks_again: bool,
    /// A terminal needs a refresh token, because it cannot renew a login by a redirect.
    #[serde(default)]
    for_terminal: bool,
    /// The account whose login has expired.
    account: Option<String>,
}

/// What must be known again when a person comes back from the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: PkceCodeVerifier,
    pub(super) redirect_uri: RedirectUrl,
    /// The scopes of deciding claims that were left out, although the provider has not refused them.
    #[serde(default)]
    pub(super) omitted_scopes: Vec<String>,
}

pub(super) struct Authorization<'a> {
    pub(super) config: &'a Config,
    pub(super) metadata: &'a Metadata,
    /// The claims that decide a person's access.
    pub(super) claims: BTreeSet<&'a str>,
    /// Those of them without which a person gets default permissions.
    pub(super) optional_claims: BTreeSet<&'a str>,
    pub(super) options: SignInOptions,
}

impl Authorization<'_> {
    /// The URL at which the person signs in.
    pub(super) async fn begin(&self, http: &Http) -> (Url, Attempt) {
        let (scopes, omitted_scopes) = self.scopes(http).await;
        let (mut url, attempt) = self.request(&scopes);

        if self.metadata.claims_parameter_supported == Some(true) {
            let claims: Map<_, _> =
                self.claims.iter().map(|name| ((*name).to_owned(), Value::Null)).collect();
            url.query_pairs_mut().append_pair("claims", &json!({"id_token": claims}).to_string());
        }
        url.query_pairs_mut().extend_pairs(self.prompts());
        (url, Attempt { omitted_scopes, ..attempt })
    }

    fn request(&self, scopes: &str) -> (Url, Attempt) {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let prefix = if self.options.for_terminal { TERMINAL_STATE_PREFIX } else { "" };
        let state = format!("{prefix}{}", CsrfToken::new_random().secret());
        let nonce = CsrfToken::new_random().into_secret();
        let redirect_uri = self.options.redirect_uri.clone();

        let mut url = self.metadata.authorization_endpoint.url().clone();
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.config.oidc_client_id)
            .append_pair("redirect_uri", &redirect_uri)
            .append_pair("scope", scopes)
            .append_pair("state", &state)
            .append_pair("nonce", &nonce)
            .append_pair("code_challenge", challenge.as_str())
            .append_pair("code_challenge_method", "S256");
        (url, Attempt { state, nonce, verifier, redirect_uri, omitted_scopes: Vec::new() })
    }

    /// The configured scopes, and the useful ones that the provider accepts from this client.
    /// Also returns the omitted scopes for the [`Attempt`].
    async fn scopes(&self, http: &Http) -> (String, Vec<String>) {
        let configured = &self.config.oidc_scopes;
        let mut scopes: BTreeSet<_> = configured.iter().flat_map(|list| list.split_whitespace()).collect();
        scopes.insert("openid");
        // An operator who has removed a default scope wants no guesses.
        let may_guess = Config::default().oidc_scopes.iter().all(|scope| scopes.contains(scope.as_str()));

        // Many providers give a claim such as `groups` only for the scope of that name.
        let mut useful = self.claims.clone();
        if self.options.for_terminal {
            useful.insert(OFFLINE_ACCESS);
        }

        let mut omitted = Vec::new();
        for scope in useful {
            if !self.metadata.advertises(scope) || scopes.contains(scope) {
                continue;
            }

            let is_accepted = self.is_accepted(scope, http).await;
            // A failed trial must not replace a person's permissions by the defaults.
            let is_added_in_doubt = may_guess || self.optional_claims.contains(scope);
            if is_accepted.unwrap_or(is_added_in_doubt) {
                scopes.insert(scope);
            } else if is_accepted.is_none() {
                warn_of_unconfirmed(scope);
                if self.claims.contains(scope) {
                    omitted.push(scope.to_owned());
                }
            }
        }
        (Vec::from_iter(scopes).join(" "), omitted)
    }

    /// Tries a scope in a request that signs nobody in. None if the provider's answer does not tell.
    async fn is_accepted(&self, scope: &str, http: &Http) -> Option<bool> {
        let (mut url, _) = self.request(&format!("openid {scope}"));
        url.query_pairs_mut().append_pair("prompt", "none");

        let request = Request::get(url.as_str()).body(Vec::new()).ok()?;
        let response = http.send(request).await.ok()?;
        accepts_scopes(&url, &response)
    }

    /// The parameters that decide what the provider asks the person.
    fn prompts(&self) -> Vec<(&'static str, &str)> {
        let SignInOptions { asks_again, for_terminal, account, .. } = &self.options;
        let is_google = self.metadata.issuer == google::ISSUER;

        match account {
            // Google knows no `offline_access`, and issues a refresh token only after its consent screen.
            _ if is_google && *for_terminal => {
                vec![("access_type", "offline"), ("prompt", "select_account consent")]
            }
            _ if is_google && *asks_again => vec![("prompt", "select_account")],
            _ if *asks_again => vec![("prompt", "login")],
            // A person with two accounts would otherwise have to choose one every hour.
            Some(account) if is_google => vec![("login_hint", account.as_str())],
            _ => Vec::new(),
        }
    }
}

fn warn_of_unconfirmed(scope: &str) {
    if UNCONFIRMED_SCOPES.is_due(scope.to_owned()) {
        warn!(
            scope,
            "this scope is not requested, because the identity provider has not confirmed it; if people need it, add \
             it to VIVACE_ACCESS_OIDC_SCOPES"
        );
    }
}

/// Whether the provider goes on with the authorization request at `url`. None if its response does not tell.
fn accepts_scopes(url: &Url, response: &HttpResponse) -> Option<bool> {
    // A provider that ignores `prompt=none` may show its sign-in page at once, as Dex does with several connectors.
    if response.status().is_success() {
        let content_type = response.headers().get(CONTENT_TYPE)?;
        return content_type.as_bytes().starts_with(b"text/html").then_some(true);
    }

    let target = url.join(response.headers().get(LOCATION)?.to_str().ok()?).ok()?;
    Some(!target.query_pairs().any(|(name, value)| name == "error" && value == "invalid_scope"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use axum::http::Response;
    use serde_json::from_value;

    use super::*;
    use crate::policy::Policy;

    /// The parameters of the request for a provider that does not answer.
    async fn parameters(issuer: &str, config: &Config, mut options: Value) -> BTreeMap<String, String> {
        let policy = Policy::new(config, false).unwrap();
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = format!("http://{}", not_listening.local_addr().unwrap());
        let metadata = json!({
            "issuer": issuer, "authorization_endpoint": endpoint, "token_endpoint": endpoint, "jwks_uri": endpoint,
            "scopes_supported": ["openid", "email", "profile", "groups"],
        });
        options["redirectUri"] = "https://traces.example/login".into();

        let authorization = Authorization {
            config,
            metadata: &from_value(metadata).unwrap(),
            claims: ["groups", "verbs"].into(),
            optional_claims: policy.optional_claims(),
            options: from_value(options).unwrap(),
        };
        let (url, _) = authorization.begin(&Http::new().unwrap()).await;
        url.query_pairs().into_owned().collect()
    }

    #[tokio::test]
    async fn google_is_asked_for_a_refresh_token_by_a_terminal_and_gets_a_hint_from_the_page() {
        let config = Config::default();

        let terminal =
            parameters(google::ISSUER, &config, json!({"asksAgain": false, "forTerminal": true})).await;
        assert_eq!(terminal["access_type"], "offline");
        assert_eq!(terminal["prompt"], "select_account consent");
        assert!(!terminal["scope"].contains(OFFLINE_ACCESS));

        let page =
            parameters(google::ISSUER, &config, json!({"asksAgain": false, "account": "a@shop.example"}))
                .await;
        assert_eq!(page["login_hint"], "a@shop.example");
        assert!(!page.contains_key("prompt"));
    }

    #[test]
    fn a_provider_confirms_a_scope_by_going_on_with_the_sign_in() {
        let url = Url::parse("https://login.example/auth").unwrap();

        for (status, header, value, expected) in [
            (302_u16, LOCATION, "https://traces.example/login?error=login_required", Some(true)),
            (302, LOCATION, "/auth/ldap", Some(true)),
            (200, CONTENT_TYPE, "text/html; charset=utf-8", Some(true)),
            (302, LOCATION, "https://traces.example/login?error=invalid_scope", Some(false)),
            (403, CONTENT_TYPE, "text/html", None),
            (200, CONTENT_TYPE, "application/json", None),
        ] {
            let response = Response::builder().status(status).header(header, value).body(Vec::new()).unwrap();
            assert_eq!(accepts_scopes(&url, &response), expected, "{status} {value}");
        }
    }

    #[tokio::test]
    async fn a_scope_that_the_provider_has_not_confirmed_is_added_unless_a_default_was_removed() {
        let extended = Config { oidc_scopes: vec!["openid profile email roles".into()], ..Config::default() };
        let changed = Config { oidc_scopes: vec!["email".into()], ..Config::default() };

        for (config, scopes) in [
            (Config::default(), "email groups openid profile"),
            (extended, "email groups openid profile roles"),
            (changed, "email openid"),
        ] {
            let found = parameters("https://login.example", &config, json!({"asksAgain": false})).await;
            assert_eq!(found["scope"], scopes);
        }
    }

    #[tokio::test]
    async fn an_unconfirmed_scope_is_added_if_a_person_could_gain_access_without_it() {
        let config = Config {
            oidc_scopes: vec!["email".into()],
            jwt_verbs_claim: "groups".into(),
            oidc_claims_optional: true,
            ..Config::default()
        };

        let found = parameters("https://login.example", &config, json!({"asksAgain": false})).await;
        assert_eq!(found["scope"], "email groups openid");
    }
}
