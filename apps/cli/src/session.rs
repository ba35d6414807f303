//! Sends the login of `vivace login` with each request, and renews it when the server refuses it.
//! Guarantee: a refresh token is used once, however many commands run. No outage ends a login.

pub(crate) mod steps;
pub(crate) mod store;

use anyhow::{Context, Result, bail};
use reqwest::header::{COOKIE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{StatusCode, Url};
use tokio::task::spawn_blocking;
use vivace_api::{ApiError, Client, Login, Renewal, Response};

use self::steps::{Steps, offers_sign_on};
use self::store::{LoginFile, StoredLogin};
use crate::certificates::{Certificates, TOKEN_VARIABLE};
use crate::terminal::printable_lines;

/// The header that carries the sealed ID token.
pub(crate) const LOGIN_HEADER: &str = "x-vivace-login";

/// The user's login at one server, which may begin or end while a command runs.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) file: LoginFile,
    /// The server's URL, including any password for a proxy.
    pub(crate) address: Url,
    pub(crate) certificates: Certificates,
}

impl Login for Session {
    fn headers(&self) -> Result<HeaderMap, ApiError> {
        self.stored_headers().map_err(api_error)
    }

    fn renew<'a>(&'a self, sent: &'a HeaderMap, refusal: &'a Response) -> Renewal<'a> {
        Box::pin(async move {
            if !offers_sign_on(refusal) {
                return Ok(false);
            }
            let Some(refused) = sent.get(LOGIN_HEADER).cloned() else {
                let server = &self.file.server;
                let reason = printable_lines(&refusal.text());
                return Err(ApiError::Login(format!(
                    "{server} refuses: {reason}. Set {TOKEN_VARIABLE}. Or sign in with `vivace login {server}`."
                )));
            };

            self.clone().renew_to_the_end(refused).await.map(|()| true).map_err(api_error)
        })
    }
}

impl Session {
    fn stored_headers(&self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        let Some(stored) = self.file.read_private()? else { return Ok(headers) };

        // The server would prefer the login to a certificate or password that was given to replace it.
        let given = self.certificates.credential_names(&self.address);
        if !given.iter().all(|name| stored.made_with.contains(name)) {
            return Ok(headers);
        }

        for (name, text) in [(HeaderName::from_static(LOGIN_HEADER), stored.login), (COOKIE, stored.cookie)] {
            let mut value =
                HeaderValue::try_from(text).context("the stored login is damaged: run `vivace login`")?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        Ok(headers)
    }

    /// Renews on a thread of its own, for which the process waits. A command may drop its request at any time, and a
    /// renewal that ends halfway loses the new refresh token.
    async fn renew_to_the_end(self, refused: HeaderValue) -> Result<()> {
        let renewal = spawn_blocking(move || -> Result<()> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.renew_once(&refused))
        });
        renewal.await.context("failed to renew the login")?
    }

    async fn renew_once(&self, refused: &HeaderValue) -> Result<()> {
        let server = &self.file.server;
        let advice =
            format!("Sign in again with `vivace login {server}`, or remove the login with `vivace logout`.");

        let locked = self.file.lock().await?;
        let stored = self.file.read()?.with_context(|| format!("you have signed out. {advice}"))?;
        if *refused != stored.login {
            // Another request has renewed it while this one waited for the lock.
            return Ok(());
        }
        if stored.renewal.is_none() {
            bail!("your login has expired. {advice}");
        }

        let http = self.certificates.for_http(reqwest::Client::builder())?.build()?;
        let client = Client::with_http(http, self.address.as_str())?;
        match Steps(&client).renew(&stored).await {
            Ok(renewed) => locked.write(&renewed),
            Err(ApiError::Refused {
                status: status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
                code: Some(_),
                text,
                ..
            }) => {
                if status == StatusCode::FORBIDDEN {
                    // The provider has accepted the refresh token, which is now spent.
                    locked.write(&StoredLogin { renewal: None, ..stored })?;
                }
                bail!("your login has ended: {}\n{advice}", printable_lines(&text))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// An outage stays what it is, so that long commands retry it.
fn api_error(error: anyhow::Error) -> ApiError {
    error.downcast().unwrap_or_else(|error| ApiError::Login(format!("{error:#}")))
}
