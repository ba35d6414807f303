//! Revokes a refresh token at the provider (RFC 7009). The crate `oauth2` would refuse a provider on loopback.

use axum::http::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oauth2::url::form_urlencoded::{Serializer, byte_serialize};
use oauth2::{HttpRequest, HttpResponse, RefreshToken};
use serde_json::Value;
use vivace_model::causes;

use super::http::Http;
use super::metadata::Metadata;
use crate::config::{Config, is_secure};

/// Returns false if the provider offers no revocation.
pub(super) async fn revoke(
    token: &RefreshToken,
    config: &Config,
    metadata: &Metadata,
    http: &Http,
) -> Result<bool, String> {
    let Some(endpoint) = &metadata.revocation_endpoint else { return Ok(false) };
    if !endpoint.parse().is_ok_and(|url| is_secure(&url)) {
        return Err(format!("its revocation endpoint {endpoint:?} is no https:// URL"));
    }

    let request = request(endpoint, token, config, metadata).map_err(|error| causes(&error))?;
    let response = http.send(request).await.map_err(|error| causes(&error))?;
    if is_revoked(&response) { Ok(true) } else { Err(format!("{endpoint} answers {}", response.status())) }
}

/// The RFC asks for a success if the token is invalid already, but Google answers with an error.
fn is_revoked(response: &HttpResponse) -> bool {
    response.status().is_success()
        || serde_json::from_slice(response.body()).is_ok_and(|body: Value| body["error"] == "invalid_token")
}

fn request(
    endpoint: &str,
    token: &RefreshToken,
    config: &Config,
    metadata: &Metadata,
) -> axum::http::Result<HttpRequest> {
    let mut request = Request::post(endpoint).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut form = Serializer::new(String::new());
    form.append_pair("token", token.secret()).append_pair("token_type_hint", "refresh_token");

    let id = config.oidc_client_id.as_str();
    let secret = config.oidc_client_secret.reveal();
    if secret.is_empty() {
        form.append_pair("client_id", id);
    } else if metadata.accepts_basic() {
        let pair = [id, secret].map(|part| byte_serialize(part.as_bytes()).collect::<String>()).join(":");
        request = request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)));
    } else {
        form.append_pair("client_id", id).append_pair("client_secret", secret);
    }
    request.body(form.finish().into_bytes())
}
