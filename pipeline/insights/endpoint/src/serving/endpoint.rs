//! Joins the handler of a route with its description.
//! Guarantee: a route of Tempo's API or of an analysis cannot be served without being in the OpenAPI document.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use futures::FutureExt;
use futures::future::BoxFuture;
use schemars::JsonSchema;

use crate::api::Api;
use crate::error::ApiError;
use crate::openapi::{Content, Operation};
use crate::request::ApiRequest;
use crate::request::form::with_forms;
use crate::request::typed::ParameterSet;
use crate::response::reply::Reply;

/// A route, and what the OpenAPI document says about it.
#[derive(Debug)]
pub struct Endpoint {
    /// As the router matches it. With a wildcard, it differs from the paths of its operations.
    pub path: &'static str,
    /// What answers it.
    pub handler: MethodRouter<Arc<Api>>,
    /// Its entries in the document.
    pub operations: Vec<Operation>,
}

type BoxedHandler = Arc<dyn Fn(ApiRequest) -> BoxFuture<'static, Response> + Send + Sync>;

impl Endpoint {
    /// A route for GET. The types that its handler takes and returns are its parameters and response in the document.
    pub fn json<P, T, F>(operation: Operation, handler: fn(ApiRequest, P) -> F) -> Self
    where
        P: ParameterSet,
        T: JsonSchema + 'static,
        F: Future<Output = Result<Reply<T>, ApiError>> + Send + 'static,
    {
        Self::get(Operation { response: Some(Content::json::<T>()), ..operation }, handler)
    }

    /// A route for GET whose handler writes the body itself, so that its operation must name the response.
    pub fn get<P, F>(operation: Operation, handler: fn(ApiRequest, P) -> F) -> Self
    where
        P: ParameterSet,
        F: Future<Output: IntoResponse> + Send + 'static,
    {
        Self::boxed(
            Operation { query: P::declared, ..operation },
            Arc::new(move |request: ApiRequest| {
                Box::pin(request.pass_to(handler).map(IntoResponse::into_response))
            }),
        )
    }

    /// The same for a handler that first extracts more from the request, such as a part of its path.
    pub fn get_with<E, P, F>(operation: Operation, handler: fn(E, ApiRequest, P) -> F) -> Self
    where
        E: FromRequestParts<Arc<Api>> + Send + 'static,
        P: ParameterSet,
        F: Future<Output: IntoResponse> + Send + 'static,
    {
        let handler = move |extracted: E, request: ApiRequest| {
            request.pass_to(|request, params| handler(extracted, request, params))
        };
        Self::new(Operation { query: P::declared, ..operation }, with_forms(get(handler)))
    }

    /// Not generic, so that axum's service and extractor are compiled once for all routes.
    fn boxed(operation: Operation, handler: BoxedHandler) -> Self {
        Self::new(operation, with_forms(get(move |request: ApiRequest| handler(request))))
    }

    /// A route with any handler. Its operation must name its parameters and its response.
    pub fn new(operation: Operation, handler: MethodRouter<Arc<Api>>) -> Self {
        Self { path: operation.path, handler, operations: vec![operation] }
    }
}
