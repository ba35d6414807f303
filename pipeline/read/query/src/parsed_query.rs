//! TraceQL as the engine takes it: a syntax tree, never a bare string.

use vivace_traceql_syntax::ast::Query;
use vivace_traceql_syntax::{TEXT_BYTES_MAX, parse};

use crate::QueryError;

/// A query with its text. Queriers get the text, so a user's query keeps its spelling and its length.
#[derive(Clone, Debug)]
pub struct ParsedQuery {
    pub(crate) query: Query,
    pub(crate) text: String,
    /// Whether a program has built the tree, so that the parser has not checked it.
    is_built: bool,
}

impl ParsedQuery {
    pub(crate) fn parse(text: String) -> Result<Self, QueryError> {
        if text.len() > TEXT_BYTES_MAX {
            let message = format!("query of {} bytes exceeds the maximum of {TEXT_BYTES_MAX}", text.len());
            return Err(QueryError::Invalid(message));
        }

        Ok(Self { query: parse(&text)?, text, is_built: false })
    }

    /// The query as queriers will read it: within the limits of the parser, and nested as the parser nests.
    pub(crate) fn validated(self) -> Result<Self, QueryError> {
        if self.is_built { Self::parse(self.text) } else { Ok(self) }
    }

    /// The syntax tree.
    pub const fn ast(&self) -> &Query {
        &self.query
    }

    /// The query as it was written, or as its syntax tree prints.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl From<Query> for ParsedQuery {
    fn from(query: Query) -> Self {
        Self { text: query.to_string(), query, is_built: true }
    }
}
