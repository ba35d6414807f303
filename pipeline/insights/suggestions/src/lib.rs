//! "Did you mean" for TraceQL: tells people why their query failed or found nothing. It repairs the syntax, corrects
//! names by edit distance, and finds the condition that matches nothing by query relaxation.
//!
//! ```text
//! invalid   ─► syntax_errors ─► repair: the same query in valid syntax
//! an answer ─► lints: valid but suspicious ─► empty: which part matches nothing ─► misspellings: what exists
//!                                          └► omissions: values of another type, later events
//! a scope   ─► outside_scope: whether it hides all matches
//! ```
//!
//! Owns: the sentences, and the queries that they suggest. The checks collect `findings` as data, and `reasons` words
//! them at the end. Does not own: where an API shows them.
//! Guarantee: it knows only what `lookups` finds as the caller, within a limit of queries and of time. It never fails:
//! what it cannot find out, it does not say. A query that it suggests is valid. A repair keeps the meaning; any other
//! suggested query follows the sentence that explains its change.

pub mod conditions;
mod empty;
mod findings;
mod lints;
mod lookups;
mod misspellings;
pub mod names;
mod omissions;
mod outside_scope;
mod reasons;
mod repair;
mod syntax_errors;
#[cfg(test)]
mod tests;
mod values;

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;
use tracing::error;
use vivace_api::table::Table;
use vivace_api::{OutsideScope, QueryCheck, QueryPosition, Suggestion};
use vivace_input::ResourceScope;
use vivace_query::{QueryError, compute};
use vivace_runtime::caught;
use vivace_traceql_results::Series;
use vivace_traceql_syntax::{ParseError, parse};

use self::findings::{Correction, Findings};
pub use self::lookups::SentQuery;
use self::lookups::{Lookups, QUERY_BYTES_MAX, computed};
pub use self::names::similar;
use self::syntax_errors::Guess;

/// How long the lookups for requested suggestions may take.
const LOOKUPS_WAIT: Duration = Duration::from_secs(3);
/// How long an error waits for names and values. Nobody has asked for them.
const ADVICE_WAIT: Duration = Duration::from_secs(2);
/// How long either waits in all, also for a processor.
const WORK_WAIT: Duration = Duration::from_secs(5);

/// What a query has found.
#[derive(Clone, Copy, Debug)]
pub enum QueryOutcome<'a> {
    /// So many traces or spans.
    Count(usize),
    /// The series of a metrics query.
    Series(&'a [Series]),
    /// A table of its spans.
    Table(&'a Table),
}

impl QueryOutcome<'_> {
    /// Whether nothing was found.
    pub fn is_empty(self) -> bool {
        match self {
            Self::Count(count) => count == 0,
            Self::Table(table) => table.rows.is_empty(),
            Self::Series(series) => {
                let mut samples = series.iter().flat_map(|series| &series.samples);
                samples.all(|sample| *sample == 0.0 || sample.is_nan())
            }
        }
    }
}

impl<'a> SentQuery<'a> {
    /// Suggestions on an answer that is empty, has left out values, or whose query is suspicious; the likeliest reason
    /// first.
    pub fn suggestions(self, outcome: QueryOutcome<'a>) -> BoxFuture<'a, Vec<Suggestion>> {
        let suggestions = best_effort(async move {
            let text = examinable(self.text)?;
            let query = computed(move || parse(&text).ok()).await?;
            let mut findings = Findings::new(query);
            let mut lookups = Lookups::new(self, LOOKUPS_WAIT);

            lints::check(&mut lookups, &mut findings).await;
            if outcome.is_empty() {
                empty::explain(&mut lookups, &mut findings).await;
            } else {
                if let QueryOutcome::Series(series) = outcome {
                    lints::check_groups(&mut lookups, &mut findings, series).await;
                }
                lookups.sample_whole_range();
                omissions::check(&mut lookups, &mut findings).await;
                if let QueryOutcome::Table(table) = outcome {
                    omissions::check_columns(&mut lookups, &mut findings, table).await;
                }
            }

            computed(move || Some(findings.suggestions())).await
        });
        Box::pin(async { suggestions.await.unwrap_or_default() })
    }

    /// Says so if the query finds spans, but none in the scope. The query must not have the scope's conditions.
    pub fn outside_scope(self, scope: ResourceScope) -> BoxFuture<'a, Option<OutsideScope>> {
        Box::pin(best_effort(async move {
            if scope.is_everything() {
                return None;
            }

            let text = examinable(self.text)?;
            let query = computed(move || parse(&text).ok()).await?;
            outside_scope::explain(&mut Lookups::new(self, LOOKUPS_WAIT), query, &scope).await
        }))
    }

    /// Adds advice to the error that the query is not valid TraceQL. Other errors stay as they are.
    pub fn with_advice(self, error: QueryError) -> BoxFuture<'a, QueryError> {
        Box::pin(async move {
            let QueryError::Unparsed(mut invalid) = error else { return error };

            let text = self.text;
            let mut lookups = Lookups::new(self, ADVICE_WAIT);
            let guess = guess_query(&mut lookups, text).await;

            invalid.advice = Some(syntax_errors::advice(text, guess));
            QueryError::Unparsed(invalid)
        })
    }

    /// Checks the syntax, names and units of the query without running it. Fails only if it is not admitted in time.
    pub fn check(self) -> BoxFuture<'a, Result<QueryCheck, QueryError>> {
        let Self { engine, caller, text, range } = self;
        engine.as_one_query(caller, "check", move |caller| async move {
            let owned_text = text.to_owned();
            let parsed = compute(move || Ok(parse(&owned_text))).await?;

            let mut lookups = Lookups::new(SentQuery { engine, caller: &caller, text, range }, LOOKUPS_WAIT);
            lookups.sample_whole_range();

            Ok(match parsed {
                Ok(query) => check_valid(lookups, text, Findings::new(query)).await,
                Err(error) => check_invalid(lookups, text, error).await,
            })
        })
    }
}

async fn check_valid(mut lookups: Lookups<'_>, text: &str, mut findings: Findings) -> QueryCheck {
    let correct = async move {
        examinable(text)?;
        lints::check(&mut lookups, &mut findings).await;
        misspellings::check(&mut lookups, &mut findings).await;
        computed(move || findings.correction()).await
    };

    match best_effort(correct).await {
        Some(Correction { problem, query }) => QueryCheck {
            valid: true,
            problem: Some(problem),
            correction: Some(query),
            ..QueryCheck::default()
        },
        None => QueryCheck { valid: true, ..QueryCheck::default() },
    }
}

async fn check_invalid(mut lookups: Lookups<'_>, text: &str, error: ParseError) -> QueryCheck {
    let position =
        error.position().map(|position| QueryPosition { line: position.line, column: position.column });

    let guess = guess_query(&mut lookups, text).await;
    let advice = syntax_errors::advice(text, guess);
    let problem = match advice.text.as_str() {
        "" => format!("{}.", error.problem()),
        note => format!("{}. {note}", error.problem()),
    };

    QueryCheck {
        valid: false,
        problem: Some(problem),
        position,
        correction: advice.query.clone(),
        advice: Some(advice),
        outside_scope: None,
    }
}

/// The query that an invalid one was meant to be, if that is found in time.
async fn guess_query(lookups: &mut Lookups<'_>, text: &str) -> Option<Guess> {
    best_effort(async { syntax_errors::guess(lookups, examinable(text)?).await }).await
}

/// A copy of the query for another thread; none if it is too long to be examined.
fn examinable(query: &str) -> Option<String> {
    (query.len() <= QUERY_BYTES_MAX).then(|| query.to_owned())
}

/// Returns none if the work panics or takes too long, so that the caller still gets the answer.
fn best_effort<T>(work: impl Future<Output = Option<T>>) -> impl Future<Output = Option<T>> {
    // Boxed: its state is large, and few queries need it.
    let work = timeout(WORK_WAIT, Box::pin(work));
    async {
        match caught(work).await {
            Ok(Ok(result)) => result,
            Ok(Err(_timed_out)) => None,
            Err(panicked) => {
                error!(error = %panicked, "making suggestions panicked");
                None
            }
        }
    }
}
