//! Credentials that expire while a client lives. Does not own: where they are kept, and how they are renewed.

use std::fmt::Debug;
use std::pin::Pin;

use reqwest::header::HeaderMap;

use crate::error::ApiError;
use crate::response::Response;

/// Ends with whether the refused request should be sent again.
pub type Renewal<'a> = Pin<Box<dyn Future<Output = Result<bool, ApiError>> + Send + 'a>>;

/// The login with which a client sends its requests.
pub trait Login: Debug + Send + Sync {
    /// The headers of the next request; empty if nobody is signed in.
    fn headers(&self) -> Result<HeaderMap, ApiError>;

    /// Renews the login after a request with the headers `sent` has got status 401.
    fn renew<'a>(&'a self, sent: &'a HeaderMap, refusal: &'a Response) -> Renewal<'a>;
}
