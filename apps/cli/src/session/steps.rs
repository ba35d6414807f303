//! The requests to `/api/login`. The terminal sends them as the web UI does, and keeps the cookie itself.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use vivace_api::{ApiError, Client, Response};

use super::store::StoredLogin;

/// The server demands this header, which the pages of other sites cannot send.
const REQUESTED_WITH: &str = "x-requested-with";
const COOKIE_PREFIX: &str = "vivace_login_";

/// The steps of a login, over a client that has no login itself.
pub(crate) struct Steps<'a>(pub(crate) &'a Client);

/// A sign-in for which the person has yet to visit the provider.
#[derive(Deserialize)]
pub(crate) struct Begun {
    pub(crate) url: String,
    attempt: String,
    #[serde(skip)]
    cookie: String,
}

impl Steps<'_> {
    pub(crate) async fn begin(&self, redirect_uri: &str, asks_again: bool) -> Result<Begun, ApiError> {
        let step = json!({"step": "begin", "redirectUri": redirect_uri, "asksAgain": asks_again, "forTerminal": true});
        let response = self.take(step, "").await?;

        // A load balancer may set cookies of its own.
        let line = response.header_values("set-cookie").find(|line| line.starts_with(COOKIE_PREFIX));
        let Some(cookie) = line.and_then(|line| line.split(';').next()) else {
            return Err(ApiError::Login(
                "the server has set no cookie: a proxy must pass Set-Cookie on".into(),
            ));
        };
        Ok(Begun { cookie: cookie.to_owned(), ..response.json()? })
    }

    pub(crate) async fn finish(
        &self,
        begun: Begun,
        callback: &BTreeMap<String, String>,
    ) -> Result<StoredLogin, ApiError> {
        let step = json!({"step": "finish", "attempt": begun.attempt, "callback": callback});
        let login = self.take(step, &begun.cookie).await?.json()?;
        Ok(StoredLogin { cookie: begun.cookie, ..login })
    }

    pub(crate) async fn renew(&self, old: &StoredLogin) -> Result<StoredLogin, ApiError> {
        let login: StoredLogin =
            self.take(json!({"step": "renew", "renewal": old.renewal}), &old.cookie).await?.json()?;
        let account = login.account.or_else(|| old.account.clone());
        Ok(StoredLogin { account, cookie: old.cookie.clone(), made_with: old.made_with.clone(), ..login })
    }

    /// Returns false if the provider offers no revocation.
    pub(crate) async fn revoke(&self, login: &StoredLogin) -> Result<bool, ApiError> {
        let response = self.take(json!({"step": "revoke", "renewal": login.renewal}), &login.cookie).await?;
        Ok(response.json::<Value>()?["revoked"] == true)
    }

    async fn take(&self, step: Value, cookie: &str) -> Result<Response, ApiError> {
        let request = self.0.get("/api/login");
        let origin = request.url().origin().ascii_serialization();
        let request = request
            .header("origin", &origin)
            .header("cookie", cookie)
            .header("content-type", "application/json")
            .header(REQUESTED_WITH, "vivace");
        request.post_unchecked(step.to_string().into()).await?.error_for_status()
    }
}

/// Whether a refusal names single sign-on as a way to get access.
pub(crate) fn offers_sign_on(refusal: &Response) -> bool {
    refusal.header_values("x-vivace-schemes").any(|schemes| schemes.contains("OIDC"))
}
