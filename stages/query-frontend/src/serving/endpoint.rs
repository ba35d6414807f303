//! Joins the handler of a route with its description.
//! Guarantee: a route of Tempo's API or of an analysis cannot be served without being in the OpenAPI document.

use std::sync::Arc;

use axum::routing::{MethodRouter, get};
use schemars::JsonSchema;

use crate::api::Api;
use crate::error::ApiError;
use crate::openapi::{Content, Operation};
use crate::request::ApiRequest;
use crate::response::reply::Reply;

/// A route, and what the OpenAPI document says about it.
pub(crate) struct Endpoint {
    /// As the router matches it. With a wildcard, it differs from the paths of its operations.
    pub(crate) path: &'static str,
    pub(crate) handler: MethodRouter<Arc<Api>>,
    pub(crate) operations: Vec<Operation>,
}

impl Endpoint {
    /// A route for GET. The type that its handler returns becomes the response in the document.
    pub(crate) fn json<T, F>(operation: Operation, handler: fn(ApiRequest) -> F) -> Self
    where
        T: JsonSchema + 'static,
        F: Future<Output = Result<Reply<T>, ApiError>> + Send + 'static,
    {
        Self::new(Operation { response: Some(Content::json::<T>()), ..operation }, get(handler))
    }

    /// A route whose handler writes the body itself, so that its operation must name the response.
    pub(crate) fn new(operation: Operation, handler: MethodRouter<Arc<Api>>) -> Self {
        Self { path: operation.path, handler, operations: vec![operation] }
    }
}
