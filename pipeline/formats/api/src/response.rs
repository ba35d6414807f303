//! Reads a response: its body as a message, and its headers.

use std::str::FromStr;

use bytes::Bytes;
use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use serde::Deserialize;
use vivace_model::ErrorCode;

use crate::error::ApiError;
use crate::freshness::{DELETED_BEFORE, Freshness, PLAIN_HISTORY, ROLES_MAY_LAG};

/// A response with its full body.
#[derive(Clone, Debug, Default)]
pub struct Response {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    /// The HTTP status.
    pub status: StatusCode,
    /// The raw body.
    pub body: Bytes,
    /// Milliseconds from the request to the last byte.
    pub millis: f64,
}

impl Response {
    /// Turns any status but 200 into [`ApiError::Refused`].
    pub fn error_for_status(self) -> Result<Self, ApiError> {
        if self.status == StatusCode::OK {
            return Ok(self);
        }
        let (code, text) = (self.header(ErrorCode::HEADER), self.text().trim().to_owned());
        Err(ApiError::Refused { path: self.path, status: self.status, code, text })
    }

    /// Decodes a body in JSON.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body).map_err(|error| self.malformed(&error.to_string()))
    }

    /// Keeps only the last line of the body: the final result of a streamed search.
    pub fn last_line(self) -> Self {
        let line = self.body.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        Self { body: self.body.slice_ref(line), ..self }
    }

    /// Decodes a body in protobuf.
    pub fn protobuf<M: prost::Message + Default>(&self) -> Result<M, ApiError> {
        M::decode(&*self.body).map_err(|error| self.malformed(&error.to_string()))
    }

    /// The body as a string.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<String> {
        self.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    /// All values of a header that may be repeated, except those that are not ASCII.
    pub fn header_values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok())
    }

    /// The reasons that the headers give why the answer is partial.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let damaged = self.header("x-vivace-damaged-blocks");
        let damaged = damaged.map(|files| format!("the answer is partial, these files are damaged: {files}"));
        [damaged, self.header("x-vivace-history-gap"), self.header("x-vivace-warning")].into_iter().flatten()
    }

    /// What the headers say of how current the answer is. That does not make it partial.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        let as_of = self.header(Freshness::AS_OF_HEADER).map(|time| format!("counted as of {time}"));
        let roles = self.header(Freshness::ROLES_HEADER).map(|_| ROLES_MAY_LAG.to_owned());
        let history = self.header(Freshness::HISTORY_HEADER).map(|_| PLAIN_HISTORY.to_owned());
        let deleted = self.header(Freshness::DELETED_HEADER).map(|time| format!("{DELETED_BEFORE} {time}"));
        [as_of, roles, history, deleted].into_iter().flatten()
    }

    /// A number of the header `Server-Timing`, such as `cpu` or `store_bytes`.
    pub fn cost<T: FromStr>(&self, name: &str) -> Result<T, ApiError> {
        let costs = self.header("server-timing").unwrap_or_default();
        let cost = costs.split(", ").find_map(|cost| cost.strip_prefix(name)?.strip_prefix(';'));
        let value = cost.and_then(|cost| cost.split_once('=')?.1.parse().ok());
        value.ok_or_else(|| self.malformed(&format!("Server-Timing has no {name}: {costs}")))
    }

    pub(crate) fn malformed(&self, text: &str) -> ApiError {
        ApiError::Malformed { path: self.path.clone(), text: text.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_an_answer_is_a_note_and_no_warning() {
        let mut response = Response::default();
        response.headers.insert(Freshness::AS_OF_HEADER, "2026-03-01T14:05:07Z".parse().unwrap());
        response.headers.insert(Freshness::ROLES_HEADER, "true".parse().unwrap());

        assert_eq!(Vec::from_iter(response.notes()), ["counted as of 2026-03-01T14:05:07Z", ROLES_MAY_LAG]);
        assert_eq!(response.warnings().count(), 0);
    }

    #[test]
    fn headers_give_costs_and_the_code_of_an_error() {
        let mut response = Response { status: StatusCode::BAD_REQUEST, ..Response::default() };
        response.headers.insert("server-timing", "store_bytes;val=7, store;dur=1.5".parse().unwrap());
        response.headers.insert("x-vivace-error-code", "invalid_query".parse().unwrap());
        assert_eq!(
            ["store", "store_bytes", "cpu"].map(|name| response.cost(name).ok()),
            [Some(1.5), Some(7.0), None]
        );
        let error = response.error_for_status().unwrap_err();
        assert!(matches!(error, ApiError::Refused { code: Some(code), .. } if code == "invalid_query"));
    }
}
