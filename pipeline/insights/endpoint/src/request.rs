//! Reads requests: their caller, parameters and trace ids.

pub(crate) mod form;
pub mod lookup;
pub mod max_age;
pub mod params;
pub mod sample;
pub mod time_range;
pub mod typed;
pub mod writing;

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use vivace_query::Caller;

use self::form::Form;
use self::params::Params;
use self::typed::ParameterSet;
use crate::api::Api;
use crate::error::ApiError;

/// What a handler gets of an HTTP request.
#[derive(Debug)]
pub struct ApiRequest {
    /// The state of all handlers.
    pub api: Arc<Api>,
    /// Its tenants and its mask.
    pub caller: Caller,
    /// Those of its URL and its form. Handlers get their parameters as a [`ParameterSet`].
    pub params: Params,
    /// Its headers.
    pub headers: HeaderMap,
}

impl ApiRequest {
    /// Calls a handler with this request, and with the parameters that the handler takes.
    pub fn pass_to<P: ParameterSet, R>(self, handler: impl FnOnce(Self, P) -> R) -> R {
        let params = P::read(&self.params);
        handler(self, params)
    }
}

impl FromRequestParts<Arc<Api>> for ApiRequest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Self, ApiError> {
        let caller = api.caller(&parts.headers, &parts.extensions)?;
        let mut params = Params::of(&parts.uri)?;
        if let Some(Form(form)) = parts.extensions.get() {
            params = params.with_form(form);
        }
        Ok(Self { api: Arc::clone(api), caller, params, headers: parts.headers.clone() })
    }
}
