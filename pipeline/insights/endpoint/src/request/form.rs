//! Parameters in the body of a POST, as Prometheus takes them. A URL has at most 64 KiB, which is less than a query.

use std::sync::Arc;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use vivace_query::QueryError;
use vivace_traceql_syntax::TEXT_BYTES_MAX;

use crate::api::Api;
use crate::error::ApiError;

const FORM: &str = "application/x-www-form-urlencoded";
/// Room for two queries of which each byte is percent-encoded, and for the other parameters.
const BODY_BYTES_MAX: usize = 8 * TEXT_BYTES_MAX;

/// The body of a request that came as a form: an extension of that request.
#[derive(Clone, Debug)]
pub(crate) struct Form(pub(crate) Bytes);

/// Lets a route for GET answer the POST of a form, too.
pub(crate) fn with_forms(route: MethodRouter<Arc<Api>>) -> MethodRouter<Arc<Api>> {
    route.clone().fallback(move |State(api): State<Arc<Api>>, request: Request| answer(route, api, request))
}

async fn answer(route: MethodRouter<Arc<Api>>, api: Arc<Api>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let content_type = head.headers.get(header::CONTENT_TYPE);
    if head.method != Method::POST
        || !content_type.is_some_and(|name| name.as_bytes().starts_with(FORM.as_bytes()))
    {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    }

    match to_bytes(body, BODY_BYTES_MAX).await {
        Ok(form) => head.extensions.insert(Form(form)),
        Err(error) => {
            let text = format!(
                "the form cannot be read ({error}): it may have {BODY_BYTES_MAX} bytes, and a query {TEXT_BYTES_MAX}"
            );
            return ApiError(QueryError::Invalid(text)).into_response();
        }
    };
    head.method = Method::GET;
    Handler::<(), _>::call(route, Request::from_parts(head, Body::empty()), api).await
}
