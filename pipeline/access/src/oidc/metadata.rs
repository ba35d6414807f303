//! The discovery document, in which a provider describes itself.

use axum::http::Request;
use oauth2::{AuthUrl, TokenUrl};
use reqwest::Url;
use serde::Deserialize;
use vivace_model::causes;
use vivace_runtime::shown_setting;

use super::http::Http;
use crate::config::{DISCOVERY_PATH, is_secure};

#[derive(Debug, Deserialize)]
pub(super) struct Metadata {
    pub(super) issuer: String,
    pub(super) authorization_endpoint: AuthUrl,
    pub(super) token_endpoint: TokenUrl,
    pub(super) jwks_uri: Url,
    pub(super) userinfo_endpoint: Option<Url>,
    /// A string, so that a malformed URL fails only a logout.
    pub(super) revocation_endpoint: Option<String>,
    pub(super) claims_parameter_supported: Option<bool>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
}

impl Metadata {
    pub(super) async fn fetch(issuer: &str, http: &Http) -> Result<Self, String> {
        let url = format!("{issuer}{DISCOVERY_PATH}");
        let request = Request::get(&url).body(Vec::new()).map_err(|error| causes(&error))?;

        let url = shown_setting(&url);
        let response = http.send(request).await.map_err(|error| format!("{url}: {}", causes(&error)))?;
        if !response.status().is_success() {
            return Err(format!("{url} answers {}", response.status()));
        }

        let metadata: Self = serde_json::from_slice(response.body())
            .map_err(|error| format!("{url} describes no provider: {error}"))?;
        if metadata.issuer.trim_end_matches('/') != issuer {
            return Err(format!("{url} names another issuer, {:?}", metadata.issuer));
        }
        if ![metadata.authorization_endpoint.url(), metadata.token_endpoint.url(), &metadata.jwks_uri]
            .into_iter()
            .all(is_secure)
        {
            return Err(format!("{url} names an endpoint without TLS"));
        }
        Ok(metadata)
    }

    /// Whether the client may authenticate by HTTP basic authentication, as it may by default.
    pub(super) fn accepts_basic(&self) -> bool {
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"))
    }

    pub(super) fn advertises(&self, scope: &str) -> bool {
        self.scopes_supported.iter().flatten().any(|advertised| advertised == scope)
    }
}
