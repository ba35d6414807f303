//! Requests to an identity provider: only over TLS, without redirects, and bounded in time and size.

use std::pin::Pin;
use std::time::Duration;

use oauth2::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Http(Client);

#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error(transparent)]
    Request(reqwest::Error),
    #[error("its answer has more than {BYTES_MAX} bytes")]
    TooLarge,
}

/// The URL may have a secret in its path.
impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

impl<'a> AsyncHttpClient<'a> for Http {
    type Error = HttpError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'a>>;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}

impl Http {
    pub(super) fn new() -> reqwest::Result<Self> {
        Client::builder()
            .user_agent(crate::USER_AGENT)
            .redirect(Policy::none())
            .timeout(TIMEOUT)
            .build()
            .map(Self)
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = self.0.execute(request.try_into()?).await?;

        // These statuses say nothing about a person's credentials, whatever the body has.
        let is_transient = matches!(
            response.status(),
            StatusCode::NOT_FOUND | StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
        );
        if is_transient || response.status().is_server_error() {
            response.error_for_status_ref()?;
        }

        let mut whole = HttpResponse::default();
        *whole.status_mut() = response.status();
        *whole.headers_mut() = response.headers().clone();
        while let Some(chunk) = response.chunk().await? {
            if whole.body().len() + chunk.len() > BYTES_MAX {
                return Err(HttpError::TooLarge);
            }
            whole.body_mut().extend_from_slice(&chunk);
        }
        Ok(whole)
    }
}
