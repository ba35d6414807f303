//! What all handlers get, and what becomes of their errors and warnings.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{MethodRouter, get};
use vivace_endpoint::api::Api;
use vivace_endpoint::request::params::Params;
use vivace_model::UnixNanos;
use vivace_model::duration_text::read_duration;
use vivace_query::QueryError;

use crate::jaeger::context::Context;
use crate::jaeger::failure::{ErrorBody, Failure, invalid};
use crate::jaeger::inputs;

pub(super) type HandlerResult = Result<Response, Failure>;

/// A request. Its parameters are named in camel case, and found in snake case, too.
pub(super) struct Request {
    pub(super) context: Arc<Context>,
    pub(super) params: Params,
    /// The id or service in the path, if the route has one.
    pub(super) in_path: String,
}

/// A route that accepts GET.
pub(super) fn route<F>(handler: fn(Request) -> F, error_body: ErrorBody) -> MethodRouter<Arc<Api>>
where
    F: Future<Output = HandlerResult> + Send + 'static,
{
    get(move |State(api): State<Arc<Api>>, in_path: Option<Path<String>>, head: Parts| async move {
        let answer = async move {
            let context = Arc::new(Context::new(api, &head.headers, &head.extensions)?);
            let (params, in_path) = (Params::of(&head.uri)?, in_path.map(|path| path.0).unwrap_or_default());
            let mut response =
                Box::pin(handler(Request { context: Arc::clone(&context), params, in_path })).await?;
            response.headers_mut().extend(context.headers());
            HandlerResult::Ok(response)
        };
        answer.await.unwrap_or_else(|failure| failure.http(error_body))
    })
}

impl Request {
    /// Empty if it is not given.
    pub(super) fn text(&self, name: &str) -> &str {
        let snake_case = || {
            let mut snake_case = String::new();
            for char in name.chars() {
                snake_case.extend(char.is_ascii_uppercase().then_some('_'));
                snake_case.push(char.to_ascii_lowercase());
            }
            snake_case
        };
        self.params.get(name).or_else(|| self.params.get(&snake_case())).unwrap_or_default()
    }

    pub(super) fn time(&self, name: &str) -> Result<Option<UnixNanos>, QueryError> {
        let text = self.text(name);
        if text.is_empty() { Ok(None) } else { inputs::time(name, text, self.context.api.now()) }
    }

    /// A time, or now.
    pub(super) fn end(&self, name: &str) -> Result<UnixNanos, QueryError> {
        Ok(self.time(name)?.unwrap_or_else(|| self.context.api.now()))
    }

    /// A duration in Go's format; 0 if it is not given.
    pub(super) fn duration(&self, name: &str) -> Result<Duration, QueryError> {
        let duration =
            self.parsed(name, "a duration such as 1.2s, 100ms or 500us", |text| read_duration(text).ok())?;
        Ok(duration.unwrap_or_default())
    }

    /// Milliseconds, or a duration in Go's format.
    pub(super) fn millis(&self, name: &str) -> Result<Option<Duration>, QueryError> {
        let parse =
            |text: &str| text.parse().ok().map(Duration::from_millis).or_else(|| read_duration(text).ok());
        self.parsed(name, "milliseconds", parse)
    }

    /// A number of traces; 0 if it is not given, or negative.
    pub(super) fn limit(&self, name: &str) -> Result<u32, QueryError> {
        let limit = self.parsed(name, "a number", |text| text.parse::<i64>().ok())?.unwrap_or_default();
        Ok(u32::try_from(limit.max(0)).unwrap_or(u32::MAX))
    }

    pub(super) fn parsed<T>(
        &self,
        name: &str,
        what: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, QueryError> {
        match self.text(name) {
            "" => Ok(None),
            text => {
                parse(text).map(Some).ok_or_else(|| invalid(format!("{name} must be {what}, not {text:?}")))
            }
        }
    }
}
