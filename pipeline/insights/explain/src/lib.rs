//! Root-cause analysis of latency and errors: a differential profile of two weighted samples of traces, one of a window
//! and one of its baseline. Time is attributed by critical path and self time, and Welch's test tells a change from
//! chance.
//!
//! ```text
//! two samples ─► requests ─► time, dependencies, instances, calls, errors, refusals, silence, traffic ─► candidates
//!             ─► causes, culprits, links, ranking ─► operations, who, tree, headline ─► wording ─► report
//! ```
//!
//! Owns: which samples a question needs. Does not own: drawing them, masks and limits (the engine).
//! Guarantee: findings are a pure function of the question and its samples. What was found is a typed value (`fact`)
//! until `wording` puts it into words, and nothing changes those words afterwards.

mod baseline;
mod call_site;
mod calls;
mod candidate;
mod causes;
mod culprits;
mod dependencies;
mod dependency;
mod errors;
mod fact;
mod features;
mod gaps;
mod headline;
mod instances;
mod links;
mod long_requests;
mod open_incident;
mod operations;
mod outlined_trace;
mod overlap;
mod own_work;
mod parameters;
mod queries;
mod question;
mod ranking;
mod refusal;
mod refusals;
mod report;
mod request_query;
mod requests;
pub mod routes;
mod row_changes;
mod sampling;
mod silence;
mod statistics;
#[cfg(test)]
mod tests;
mod time;
mod traffic;
mod tree;
mod who;
mod wording;

use std::sync::Arc;

use futures::future::BoxFuture;
use vivace_api::changes::{Change, ChangeKind};
use vivace_api::explain::{Baseline, Explanation};
use vivace_incidents::WithDetection;
use vivace_model::time_units::MILLISECOND;
use vivace_query::{Caller, Coverage, Engine, QueryError, QueryResult, Sample, SampleRequest, compute};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::Query;

use self::baseline::Breadth;
pub use self::baseline::with_any_outcome;
pub use self::parameters::{baselines, question_of};
pub use self::question::Question;
use self::question::Selection;
pub use self::request_query::RequestQuery;

/// The size of each sample. It bounds the cost of an explanation.
const SPANS_MAX: usize = 15_000;

/// Samples the window and the baseline as one query, and compares them. Named `baselines` complete the question.
pub async fn explain(
    engine: &Arc<Engine>,
    caller: &Caller,
    question: Question,
    baselines: &[Baseline],
) -> Result<QueryResult<Explanation>, QueryError> {
    explain_about(engine, caller, question, baselines, None).await
}

/// The same for somebody who has seen a change of some kind. Findings that can be its reason come first.
/// A question without a query is about the roots. Behind a platform that withholds these, it is about all requests.
pub async fn explain_about(
    engine: &Arc<Engine>,
    caller: &Caller,
    question: Question,
    baselines: &[Baseline],
    about: Option<ChangeKind>,
) -> Result<QueryResult<Explanation>, QueryError> {
    let of_roots = Box::pin(compare(engine, caller, question.clone(), baselines, about)).await?;
    if !question.requests.is_all() || of_roots.value.window.requests > 0 {
        return Ok(of_roots);
    }

    let requests = RequestQuery::parse("{ span:request }")?;
    let of_requests =
        Box::pin(compare(engine, caller, Question { requests, ..question }, baselines, about)).await?;
    Ok(if of_requests.value.window.requests > 0 { of_requests } else { of_roots })
}

/// Explains a change by the parameters that it has for this. The watcher of incidents calls it for its messages.
pub fn explain_change<'a>(
    engine: &'a Arc<Engine>,
    caller: &'a Caller,
    change: &'a Change,
) -> BoxFuture<'a, Result<QueryResult<Explanation>, QueryError>> {
    Box::pin(async move {
        let question = question_of(&change.explain, engine.now())?;
        explain_about(engine, caller, question, &[], Some(change.kind)).await
    })
}

/// Whether a question asks for the mean of all traces, as the start page does.
fn is_overview(question: &Question) -> bool {
    question.selections().len() == 1 && baseline::breadth(&question.requests) == Some(Breadth::Traces)
}

async fn compare(
    engine: &Arc<Engine>,
    caller: &Caller,
    mut question: Question,
    baselines: &[Baseline],
    about: Option<ChangeKind>,
) -> Result<QueryResult<Explanation>, QueryError> {
    let work = |caller: Caller| async move {
        let query = (!question.requests.is_all()).then(|| question.requests.text());
        let service = baseline::service_with_versions(&question.requests);

        let scope = Scope::new(engine, &caller, question.range.clone())
            .extrapolating(true)
            .listing()
            .with_detection(question.detection.clone());
        let asked = &mut question;
        let apply = |scope: Scope| async move {
            let name = baseline::apply(&scope, asked, baselines).await?;
            let by_end = Box::pin(long_requests::select_by_end(&scope, asked, about));
            scope.optional("long requests may be missing", by_end).await;
            Ok(name)
        };

        let mut answer = QueryResult::new(());
        let baseline_name = answer.absorb(scope.run("baseline", apply).await?);
        question.validate()?;

        let asked = question.selections();
        question.keep_complete_time(|range| engine.complete_time(&caller, range));
        for Selection { range, .. } in question.selections() {
            engine.note_expired_time(&caller, &range, &mut answer);
        }

        let samples = answer.absorb(samples_of(engine, &caller, &question).await?);

        // The jobs of the samples may be the first to find a loss.
        for Selection { range, .. } in asked {
            engine.note_missing_spans(&caller, &range, &mut answer);
        }

        let requests = question.requests.clone();
        let report = compute(move || {
            let message = answer.warnings.message();
            let explanation = report::report(&question, about, &samples, caller.is_masked());

            let min_duration = question.durations.map(|durations| durations.start).filter(|nanos| *nanos > 0);
            let min_duration_ms = min_duration.map(|nanos| nanos as f64 / MILLISECOND as f64);
            Ok(answer.map(|()| Explanation {
                query,
                service,
                baseline_name,
                min_duration_ms,
                message,
                ..explanation
            }))
        });

        let mut answer = report.await?;
        if about.is_none_or(|about| about == ChangeKind::Version) {
            Box::pin(open_incident::name_if_unchanged(&scope, &requests, &mut answer.value)).await;
            scope.require_own_version()?;
        }
        Ok(answer)
    };
    engine.as_one_query(caller, "explain", work).await
}

/// The samples of the window and of the baseline.
async fn samples_of(
    engine: &Engine,
    caller: &Caller,
    question: &Question,
) -> Result<QueryResult<Vec<Sample>>, QueryError> {
    // For rare and linked traces, the start page would have to read all partitions.
    let is_overview = is_overview(question);
    let coverage = if is_overview { Coverage::Rough } else { Coverage::Even };

    let mut samples = QueryResult::new(Vec::new());
    for (side, Selection { query, range }) in question.selections().into_iter().enumerate() {
        if question.incomplete_side.is_some_and(|incomplete| incomplete <= side) {
            samples.value.push(Sample { complete: true, ..Sample::default() });
            continue;
        }

        let request =
            SampleRequest { query: Query::from(query.spans()).into(), range, spans_max: SPANS_MAX, coverage };
        let mut sample = samples.absorb(engine.sample(caller, request).await?);
        if !is_overview || sample.covers_rare {
            sample = samples.absorb(engine.follow_links(caller, sample).await?);
        }
        samples.value.push(sample);
    }
    Ok(samples)
}
