//! Asks whether the traces of a list have failed, and why. A search reads only matching spans, and the cause is often
//! in another.

use std::collections::{HashMap, HashSet};

use futures::{StreamExt, stream};
use vivace_api::messages::{OutlineSummary, SearchResponse, Spanset, Trace};
use vivace_model::UnixNanos;
use vivace_proto::internal::label_value::Value;
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Pipeline};

use crate::api::Api;
use crate::period::parameters;

/// Lookups for one list, and at the same time.
const LOOKUPS_MAX: usize = 50;
const LOOKUPS_AT_ONCE: usize = 4;
/// The lookup of a larger trace would hold up the list.
const SPANS_MAX: u64 = 10_000;

/// What the errors of listed traces are.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The causes of failed traces, by trace id.
    pub(crate) causes: HashMap<String, String>,
    /// The ids of the traces whose errors are only parts of a refusal, such as the exception that becomes a 404.
    pub(crate) refused: HashSet<String>,
}

pub(crate) async fn fetch(api: &Api, traces: &[Trace]) -> Failures {
    // Tempo sends no exact durations, and has no outlines.
    let with_errors = traces.iter().filter(|trace| {
        trace.duration_nanos.is_some() && trace.error_count() > 0 && trace.span_count() <= SPANS_MAX
    });
    let with_errors: Vec<_> = with_errors.take(LOOKUPS_MAX).collect();
    let refused = refused(api, &with_errors).await;

    let failed = with_errors.iter().filter(|trace| !refused.contains(&trace.id));
    let lookups: Vec<_> = failed.map(|trace| cause(api, &trace.id)).collect();
    let causes =
        stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE).flat_map(stream::iter).collect().await;
    Failures { causes, refused }
}

/// A summary judges each span by itself. Only `span:outcome` knows that the request around it was refused.
/// If the server cannot tell, the errors stay errors.
async fn refused(api: &Api, traces: &[&Trace]) -> HashSet<String> {
    let candidates: Vec<_> = traces.iter().filter(|trace| trace.request_failed() != Some(true)).collect();
    let start = candidates.iter().map(|trace| trace.start_time_unix_nano.0).min();
    let end = candidates.iter().map(|trace| end_of(trace)).max();
    let Some((start, end)) = start.zip(end) else { return HashSet::new() };

    let is_listed =
        FieldExpr::any(candidates.iter().map(|trace| Intrinsic::TraceId.equals(trace.id.as_str())));
    let not_ok = Pipeline::filter([is_listed, Intrinsic::Outcome.op(BinaryOp::NotEqual, Outcome::Ok.name())]);
    let mut question = parameters(Some(&(UnixNanos(start)..UnixNanos(end.saturating_add(1)))));
    question.push(("q", format!("{not_ok} | by({})", Intrinsic::Outcome.name())));
    question.push(("limit", candidates.len().to_string()));

    let found = api.optional_json::<SearchResponse>(&["api", "search"], &question).await.unwrap_or_default();
    let only_refused =
        found.traces.into_iter().filter(|trace| matches!(&trace.span_sets[..], [only] if is_refused(only)));
    only_refused.map(|trace| trace.id).collect()
}

fn end_of(trace: &Trace) -> u64 {
    trace.start_time_unix_nano.0.saturating_add(trace.duration_nanos.unwrap_or_default().0)
}

fn is_refused(by_outcome: &Spanset) -> bool {
    let refused = Some(Value::Text(Outcome::Refused.name().into()));
    by_outcome.attributes.iter().any(|label| label.value() == refused)
}

async fn cause(api: &Api, id: &str) -> Option<(String, String)> {
    let cause = match api.json(&["api", "traces", id, "outline"], &[("summary", "true".into())]).await {
        Ok(OutlineSummary { failure, .. }) => failure?,
        Err(error) => {
            api.note_partial();
            format!("an error whose reason could not be fetched: {error}")
        }
    };
    Some((id.to_owned(), cause))
}
