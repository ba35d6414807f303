//! Tokens and cost by model, service, user or session.

use std::cmp::Ordering;
use std::str::FromStr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{Attribute, Pipeline};

use super::calls::{By, Counting, count};
use super::dialect::Dialect;
use super::groups::CallGroups;
use super::mapping::LlmMapping;
use super::totals::Totals;
use crate::Scope;
use crate::name::Name;

/// The groups of calls, those that have used most first.
pub(crate) type RankedGroups = Vec<(Option<Arc<Name>>, Totals)>;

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
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LlmUsage")]
pub struct Usage {
    /// The groups that cost most come first; then those with most tokens.
    pub groups: Vec<Row>,
    /// Whether there are more groups than the limit.
    pub more: bool,
    /// The sum of all groups, listed or not.
    pub total: Totals,
}

/// A group of calls.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LlmGroup")]
pub struct Row {
    /// The model, user, service or session; none for the calls that have none.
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

    let finish = move |ranked: RankedGroups, _| {
        let mut total = Totals::default();
        for (_, totals) in &ranked {
            total.add(totals);
        }

        let more = ranked.len() > limit;
        let rows = ranked
            .into_iter()
            .take(limit)
            .map(|(name, totals)| Row { name: name.map(|name| name.text.clone()), totals });
        Usage { groups: rows.collect(), more, total }
    };

    ranked_usage(&scope, mapping, by, query, finish).await
}

/// `finish` gets all groups and the attributes that name them, off the async threads.
pub(crate) async fn ranked_usage<T: Send + 'static>(
    scope: &Scope,
    mapping: Arc<LlmMapping>,
    by: By,
    within: Option<Pipeline>,
    finish: impl FnOnce(RankedGroups, Vec<Attribute>) -> T + Send + 'static,
) -> Result<T, QueryError> {
    let counting = Counting { by: by.clone(), within, search: None, text_filter: None };

    let rank = move |groups: CallGroups, dialect: &Dialect| {
        let mut ranked: Vec<_> =
            groups.finish().into_iter().map(|(name, group)| (name, group.totals)).collect();
        ranked.indirect_sort_by(|(left_name, left), (right_name, right)| {
            most_used_first(left, right).then_with(|| left_name.cmp(right_name))
        });
        finish(ranked, by.names(dialect))
    };
    count(scope, mapping, counting, rank).await
}

/// Orders by cost, and then by tokens.
fn most_used_first(left: &Totals, right: &Totals) -> Ordering {
    let by_cost = right.cost.unwrap_or_default().total_cmp(&left.cost.unwrap_or_default());
    by_cost.then_with(|| right.tokens().cmp(&left.tokens()))
}
