//! Stateless sessions: at `/api/login`, the web UI and the terminal exchange a secret or a provider's response for a
//! lasting login.
//! Guarantee: the server keeps nothing, so a login holds for every replica and after a restart. It redirects nobody.

use std::sync::Arc;

use axum::Json;
use axum::extract::DefaultBodyLimit;
use axum::http::header::{CACHE_CONTROL, ORIGIN, SET_COOKIE};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::guard::{Access, Inner};
use crate::oidc::authorization::SignInOptions;
use crate::oidc::provider::{Callback, Grant, Provider, SignInError};
use crate::permissions::{Reason, Refusal, Verb};
use crate::refusal::REQUESTED_WITH;
use crate::routes::Routes;
use crate::rules::{Need, Port};
use crate::seal::{BrowserKey, Content};

const BODY_BYTES_MAX: usize = 64 << 10;

/// What the page or the terminal asks for. `attempt` and `renewal` are sealed.
#[derive(Deserialize)]
#[serde(tag = "step", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Step {
    Secret { authorization: String },
    Begin(SignInOptions),
    Finish { attempt: String, callback: Callback },
    Renew { renewal: String },
    Revoke { renewal: String },
    End,
}

impl Access {
    /// The route of the page's logins; none without access control.
    pub fn login_route(&self) -> Routes {
        if !self.0.config.is_on() {
            return Routes::default();
        }
        self.0.oidc.start();

        let access = Arc::clone(&self.0);
        let handler = move |request: Parts, Json(step): Json<Step>| answer(access, request, step);
        let path = format!("{}/api/login", self.0.surroundings.api_prefix);
        Routes::default().route(
            &path,
            Need::Nothing,
            post(handler).layer(DefaultBodyLimit::max(BODY_BYTES_MAX)),
        )
    }
}

async fn answer(access: Arc<Inner>, request: Parts, step: Step) -> Response {
    let key = BrowserKey::for_browser(&request.headers);
    let cookie = match step {
        Step::End => key.removing_cookie(&request.headers),
        _ => key.keeping_cookie(&request.headers),
    };

    match Box::pin(take_step(&access, &request, step, &key)).await {
        Ok(body) => ([(SET_COOKIE, cookie)], [(CACHE_CONTROL, "no-store")], Json(body)).into_response(),
        Err(SignInError { refusal, detail }) => {
            access.refusals.refuse_with(Port::Http, &request, Need::READ, refusal, &detail)
        }
    }
}

async fn take_step(
    access: &Inner,
    request: &Parts,
    step: Step,
    key: &BrowserKey,
) -> Result<Value, SignInError> {
    // Browsers name the site only over TLS and on loopback. But no other site can set a header and send a cookie, too.
    let headers = &request.headers;
    if !headers.contains_key(REQUESTED_WITH)
        || headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin")
    {
        return Err(Refusal::from(Reason::OtherSite).into());
    }

    let of_other_browser = || SignInError::invalid("the browser has not kept the cookie of this sign-in");
    let Grant { name, identity, refresh_token } = match step {
        Step::End => return Ok(json!({})),
        Step::Secret { authorization } => {
            // Why a token is not valid would help an attacker.
            let permissions = access
                .identify_by(&authorization, Verb::Read)
                .await
                .map_err(|refusal| Refusal::from(refusal.reason))?;
            permissions.check_for_page(access.surroundings.multitenancy_enabled)?;
            return Ok(json!({"login": key.seal(&Content::Authorization(authorization))}));
        }
        Step::Begin(options) => {
            if headers
                .get(ORIGIN)
                .is_none_or(|origin| *origin != options.redirect_uri.url().origin().ascii_serialization())
            {
                return Err(Refusal::from(Reason::OtherSite).into());
            }
            let (url, attempt) = provider(access).await?.begin(options).await?;
            return Ok(json!({"url": url.as_str(), "attempt": key.seal(&Content::Attempt(attempt))}));
        }
        Step::Finish { attempt, callback } => {
            let Some(Content::Attempt(attempt)) = BrowserKey::unseal(headers, &attempt) else {
                return Err(of_other_browser());
            };
            provider(access).await?.finish(attempt, callback).await?
        }
        Step::Revoke { renewal } => {
            let Some(Content::RefreshToken(token)) = BrowserKey::unseal(headers, &renewal) else {
                return Err(of_other_browser());
            };
            let is_revoked = provider(access).await?.revoke(&token).await?;
            return Ok(json!({"revoked": is_revoked}));
        }
        Step::Renew { renewal } => {
            let Some(Content::RefreshToken(token)) = BrowserKey::unseal(headers, &renewal) else {
                return Err(of_other_browser());
            };
            provider(access).await?.renew(token).await?
        }
    };

    let renewal = refresh_token.map(|token| key.seal(&Content::RefreshToken(token)));
    Ok(json!({"login": key.seal(&Content::Identity(identity)), "renewal": renewal, "account": name}))
}

async fn provider(access: &Inner) -> Result<Arc<Provider>, SignInError> {
    if !access.config.has_oidc() {
        return Err(SignInError::invalid("this server has no single sign-on"));
    }
    access.oidc.provider().await.map_err(SignInError::unavailable)
}
