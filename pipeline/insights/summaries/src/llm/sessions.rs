//! Sessions: the traces that have the same id of a conversation, and their calls of models.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{FieldExpr, Pipeline};

use super::calls::{By, Counting, count};
use super::dialect::Dialect;
use super::groups::{CallGroup, CallGroups, Matches};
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
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LlmSessions")]
pub struct Sessions {
    /// Those that ended last come first.
    pub sessions: Vec<Session>,
    /// Whether there are more sessions than the limit.
    pub more: bool,
    /// TraceQL that finds the spans that have the text, also outside of sessions.
    #[serde(rename = "textQuery", skip_serializing_if = "Option::is_none")]
    text_query: Option<String>,
}

/// One conversation.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LlmSession")]
pub struct Session {
    /// The id that its spans have.
    pub id: String,
    /// Its start, in RFC 3339.
    pub first: String,
    /// Its end, in RFC 3339.
    pub last: String,
    /// The number of its traces.
    pub traces: u32,
    /// What its calls have used.
    #[serde(flatten)]
    pub totals: Totals,
    /// TraceQL that finds its traces.
    pub query: String,
}

/// The sessions that have calls in the time range.
pub async fn sessions(
    scope: Scope,
    mapping: Arc<LlmMapping>,
    request: SessionsRequest<'_>,
) -> Result<Sessions, QueryError> {
    let text_filter = match request.text {
        Some(text) if !text.trim().is_empty() => Some(text::filter(mapping.attributes(Meaning::Text), text)?),
        _ => None,
    };
    let text_query = text_filter.as_ref().map(Pipeline::to_string);
    let required = Matches { search: request.query.is_some(), text: text_filter.is_some() };
    let limit = request.limit;

    let finish = move |groups: CallGroups, dialect: &Dialect| {
        let mut found = Vec::new();
        for (name, group) in groups.finish() {
            if let Some(name) = name
                && group.matches == required
            {
                found.push((name, group));
            }
        }
        found.indirect_sort_by(|(left_name, left), (right_name, right)| {
            right.last.cmp(&left.last).then_with(|| left_name.cmp(right_name))
        });

        let sessions =
            found.iter().take(limit).map(|(name, group)| Session::new(name, group, dialect)).collect();
        Sessions { sessions, more: found.len() > limit, text_query }
    };

    let counting = Counting { by: By::Session, within: None, search: request.query, text_filter };
    count(&scope, mapping, counting, finish).await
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
