//! Tells people why their query failed or found nothing, and what they may have meant.
//!
//! ```text
//! no TraceQL ─► mistakes ─► repair: habits of other languages ─► misspellings: names and values that exist
//! an answer  ─► doubts: valid but hardly meant ─► empty: which part matches nothing ─► misspellings
//! ```
//!
//! Owns: the sentences, and the queries that they suggest. Does not own: where an API shows them.
//! Guarantee: it knows only what `lookups` finds as the caller, within a limit of queries and of time. It never fails:
//! what it cannot find out, it does not say. A query that it suggests is valid.

mod conditions;
mod doubts;
mod empty;
mod findings;
mod lookups;
mod misspellings;
mod mistakes;
mod names;
mod repair;
#[cfg(test)]
mod tests;
mod values;
mod written;

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;
use tracing::error;
use vivace_runtime::caught;
use vivace_traceql::ast::Literal;
use vivace_traceql::{Series, parse};

use self::findings::Findings;
use self::lookups::{Lookups, computed};
pub(crate) use self::names::similar;
use super::Api;
use super::requests::Asked;
use crate::QueryError;

/// The end of all advice.
pub(crate) const SEE_DOCS: &str = " See docs/traceql.md for examples.";
/// Longer queries are written by programs, and are not examined.
const QUERY_BYTES_MAX: usize = 2 << 10;
/// How long the lookups for hints may take.
const HINTS_WAIT: Duration = Duration::from_secs(3);
/// How long an error waits for names and values. Nobody has asked for them.
const ADVICE_WAIT: Duration = Duration::from_secs(2);
/// How long either waits in all, also for a processor.
const WORK_WAIT: Duration = Duration::from_secs(5);

/// What a query has found.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome<'a> {
    /// So many traces or spans.
    Count(usize),
    Series(&'a [Series]),
}

impl Outcome<'_> {
    pub(crate) fn is_empty(self) -> bool {
        match self {
            Self::Count(count) => count == 0,
            Self::Series(all) => {
                all.iter().flat_map(|series| &series.samples).all(|sample| *sample == 0.0 || sample.is_nan())
            }
        }
    }

    /// Whether a series has a value for this label.
    fn has_label(self, name: &str) -> bool {
        let Self::Series(all) = self else { return false };
        all.iter()
            .flat_map(|series| &series.labels)
            .any(|(own, value)| **own == *name && *value != Literal::Nil)
    }
}

impl Api {
    /// Sentences on an answer that is empty, or whose query is suspicious; the likeliest reason first. Other answers
    /// have none, and cost no lookup.
    pub(crate) fn hints<'a>(&'a self, asked: Asked<'a>, outcome: Outcome<'a>) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let Some(text) = examined(asked.query) else { return Vec::new() };
            let find = async {
                let mut findings = Findings::new(computed(move || parse(&text).ok()).await?);
                let mut lookups = Lookups::new(self, asked, HINTS_WAIT);
                doubts::check(&mut lookups, &mut findings).await;
                if outcome.is_empty() {
                    empty::explain(&mut lookups, &mut findings).await;
                } else {
                    doubts::check_groups(&mut lookups, &mut findings, |name| outcome.has_label(name)).await;
                }
                computed(move || Some(findings.sentences())).await
            };
            harmless(find).await.unwrap_or_default()
        })
    }

    /// The same result. If it is the error that the query is no TraceQL, that has advice.
    pub(crate) async fn with_advice<T>(
        &self,
        asked: Asked<'_>,
        result: Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        let Err(QueryError::Unparsed { problem, .. }) = result else { return result };
        let (query, text) = (asked.query, examined(asked.query));
        let find = async { mistakes::meant(&mut Lookups::new(self, asked, ADVICE_WAIT), text?).await };
        let problem = mistakes::problem(query, problem);
        Err(QueryError::Unparsed { problem, advice: mistakes::advice(query, harmless(find).await) })
    }
}

fn examined(query: &str) -> Option<String> {
    (query.len() <= QUERY_BYTES_MAX).then(|| query.to_owned())
}

/// Neither a defect nor busy processors may take the answer from the caller.
fn harmless<T>(work: impl Future<Output = Option<T>>) -> impl Future<Output = Option<T>> {
    // Boxed: its state is large, and few queries need it.
    let work = timeout(WORK_WAIT, Box::pin(work));
    async {
        let done =
            caught(work).await.inspect_err(|panicked| error!(error = %panicked, "making hints panicked"));
        done.ok()?.ok()?
    }
}
