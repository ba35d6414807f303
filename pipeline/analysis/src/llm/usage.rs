//! Tokens and cost by model, service, user or session.

use std::cmp::Reverse;
use std::str::FromStr;
use std::sync::Arc;

use serde::Serialize;
use vivace_query::QueryError;
use vivace_traceql::ast::Pipeline;

use super::calls::{By, Counting, count};
use super::dialect::Dialect;
use super::groups::CallGroups;
use super::mapping::LlmMapping;
use super::totals::Totals;
use crate::Scope;

/// Which calls are added up, and by what.
#[derive(Debug)]
pub struct UsageRequest {
    /// What the calls are grouped by.
    pub by: By,
    /// A search that finds the calls, or spans above them.
    pub query: Option<Pipeline>,
    /// The maximum number of groups.
    pub limit: usize,
}

/// What the calls of a time range have used.
#[derive(Debug, Serialize)]
pub struct Usage {
    /// The groups that cost most come first; then those with most tokens.
    pub groups: Vec<Row>,
    /// There are others.
    pub more: bool,
    /// Of all groups, listed or not.
    pub total: Totals,
}

/// A group of calls.
#[derive(Debug, Serialize)]
pub struct Row {
    /// None for the calls that have no such name.
    pub name: Option<String>,
    /// What they have used.
    #[serde(flatten)]
    pub totals: Totals,
}

impl FromStr for By {
    type Err = QueryError;

    fn from_str(text: &str) -> Result<Self, QueryError> {
        match text {
            "model" => Ok(Self::Model),
            "service" => Ok(Self::Service),
            "user" => Ok(Self::User),
            "session" => Ok(Self::Session),
            _ => {
                Err(QueryError::Invalid(format!("by must be model, user, service or session, not {text:?}")))
            }
        }
    }
}

/// The usage of the calls that started in the time range.
pub async fn usage(
    scope: Scope,
    mapping: Arc<LlmMapping>,
    request: UsageRequest,
) -> Result<Usage, QueryError> {
    let UsageRequest { by, query, limit } = request;
    let finish = move |groups: CallGroups, _: &Dialect| {
        let mut all: Vec<_> = groups.finish().into_iter().map(|(name, group)| (name, group.totals)).collect();
        all.sort_unstable_by(|(a_name, a), (b_name, b)| {
            let by_cost = b.cost.unwrap_or_default().total_cmp(&a.cost.unwrap_or_default());
            by_cost.then_with(|| (Reverse(a.tokens()), a_name).cmp(&(Reverse(b.tokens()), b_name)))
        });
        let mut total = Totals::default();
        all.iter().for_each(|(_, totals)| total.add(totals));
        let more = all.len() > limit;
        let rows = all.into_iter().take(limit);
        let groups =
            rows.map(|(name, totals)| Row { name: name.map(|name| name.text.clone()), totals }).collect();
        Usage { groups, more, total }
    };
    count(&scope, mapping, Counting { by, within: query, matching: None, saying: None }, finish).await
}
