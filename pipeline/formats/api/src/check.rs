//! The response of `/api/search/check`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::suggestion::Suggestion;

/// What is wrong with a query, and what was probably meant.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueryCheck {
    /// Whether the query is valid TraceQL.
    pub valid: bool,
    /// Why the query is invalid or suspicious, in sentences.
    pub problem: Option<String>,
    /// Where the syntax error is.
    pub position: Option<QueryPosition>,
    /// A valid query to run instead.
    pub correction: Option<String>,
    /// What to write instead of an invalid query, as the error of a search says it.
    pub advice: Option<Suggestion>,
}

/// A position in a query.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct QueryPosition {
    /// From 1.
    pub line: usize,
    /// In characters, from 1.
    pub column: usize,
}
