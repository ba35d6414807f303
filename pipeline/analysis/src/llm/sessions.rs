//! Sessions: the traces that have the same id of a conversation, and their calls of models.

use std::cmp::Reverse;
use std::sync::Arc;

use serde::Serialize;
use vivace_query::QueryError;
use vivace_traceql::ast::{FieldExpr, Pipeline};

use super::calls::{By, Counting, count};
use super::dialect::Dialect;
use super::groups::{CallGroup, CallGroups};
use super::mapping::{LlmMapping, Meaning};
use super::text;
use super::totals::Totals;
use crate::Scope;
use crate::name::Name;
use crate::plain::rfc_3339;

/// Which sessions are listed.
#[derive(Debug)]
pub struct SessionsRequest<'a> {
    /// A search that finds one of their traces.
    pub query: Option<Pipeline>,
    /// What a prompt or an answer of theirs has.
    pub text: Option<&'a str>,
    /// The maximum number of sessions.
    pub limit: usize,
}

/// The sessions of a time range.
#[derive(Debug, Serialize)]
pub struct Sessions {
    /// Those that ended last come first.
    pub sessions: Vec<Session>,
    /// There are others.
    pub more: bool,
    /// Finds the spans that have the text, also outside of sessions.
    #[serde(rename = "textQuery", skip_serializing_if = "Option::is_none")]
    text_query: Option<String>,
}

/// One conversation.
#[derive(Debug, Serialize)]
pub struct Session {
    /// The id that its spans have.
    pub id: String,
    /// Its start, in RFC 3339.
    pub first: String,
    /// Its end.
    pub last: String,
    /// The number of its traces.
    pub traces: u32,
    /// What its calls have used.
    #[serde(flatten)]
    pub totals: Totals,
    /// Finds its traces.
    pub query: String,
}

/// The sessions that have calls in the time range.
pub async fn sessions(
    scope: Scope,
    mapping: Arc<LlmMapping>,
    request: SessionsRequest<'_>,
) -> Result<Sessions, QueryError> {
    let text = request.text.filter(|text| !text.trim().is_empty());
    let saying = text.map(|text| text::filter(mapping.attributes(Meaning::Text), text)).transpose()?;
    let (matching, text_query) = (request.query, saying.as_ref().map(Pipeline::to_string));
    let (limit, filters) = (request.limit, matching.iter().chain(&saying).count());
    let finish = move |groups: CallGroups, dialect: &Dialect| {
        let named = groups.finish().into_iter().filter_map(|(name, group)| Some((name?, group)));
        let mut all: Vec<_> =
            named.filter(|(_, group)| group.matches.count_ones() as usize == filters).collect();
        all.sort_unstable_by(|a, b| (Reverse(a.1.last), &a.0).cmp(&(Reverse(b.1.last), &b.0)));
        let sessions =
            all.iter().take(limit).map(|(name, group)| Session::new(name, group, dialect)).collect();
        Sessions { sessions, more: all.len() > limit, text_query }
    };
    count(&scope, mapping, Counting { by: By::Session, within: None, matching, saying }, finish).await
}

impl Session {
    fn new(name: &Name, group: &CallGroup, dialect: &Dialect) -> Self {
        let conditions = dialect.attributes(Meaning::Session).iter().map(|attribute| name.is_in(attribute));
        Self {
            id: name.text.clone(),
            first: rfc_3339(group.first.min(group.last)),
            last: rfc_3339(group.last),
            traces: group.traces,
            totals: group.totals,
            query: Pipeline::filter([FieldExpr::any(conditions)]).to_string(),
        }
    }
}
