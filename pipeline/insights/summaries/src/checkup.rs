//! The check-up: standing faults of code and instrumentation, and who causes the volume. It stores nothing.
//!
//! ```text
//! counts ─► context: broken traces      volume: spans and unnamed services
//! sample ─► sampled: N+1 queries, ids in names, and the sizes for the volume
//!           channels: lost context on the local host and over queues
//!           reasons: failures without a message
//! ```

mod channels;
mod context;
mod examples;
mod finding;
mod reasons;
mod sampled;
mod volume;

use std::cmp::Reverse;

use vivace_api::checkup::{Check, CheckKind, Checkup, CheckupFinding};
use vivace_model::{IndirectSort, counted};
use vivace_query::{Coverage, Groups, QueryError, Sample, compute};
use vivace_traceql_syntax::ast::Pipeline;

use self::context::ContextGroupings;
use self::sampled::Sampled;
use self::volume::Volume;
use crate::Scope;

/// The budget of the sample. It is all that a sample may read, so that quiet services are in it, too.
const SAMPLE_SPANS: usize = 32_768;
/// Maximum number of findings that a check lists.
const FINDINGS_MAX: usize = 100;
const MASKED: &str =
    "Lost context and missing parents were not checked, because hidden spans look like lost ones.";

/// Checks the spans of a scope. Health checks always count, since they are part of the volume.
pub async fn checkup(scope: Scope) -> Result<Checkup, QueryError> {
    let scope = scope.with_health_checks().sampling(Coverage::Rough);

    let mut aggregate = scope.aggregate();
    let spans = Volume::groupings(&mut aggregate);
    let context = ContextGroupings::new(&mut aggregate, &scope);
    let read_counts = move |groups: &Groups| {
        let volume = Volume::read(groups, spans);
        (context.check(groups, &volume.namesakes), volume)
    };

    let time = scope.range.start.0..scope.range.end.0;
    let ((broken_traces, volume), sample) = tokio::try_join!(
        Box::pin(scope.read(aggregate, read_counts)),
        Box::pin(scope.sample(Pipeline::filter([]), time, SAMPLE_SPANS)),
    )?;

    let searching = scope.clone();
    let mut checkup = compute(move || {
        let sampled = Sampled::read(&sample, &volume.namesakes);

        let mut found = vec![(CheckKind::NPlusOne, sampled.repeated_queries())];
        for (kind, mut findings) in broken_traces.findings {
            if matches!(kind, CheckKind::LostContext) {
                findings.extend(channels::lost_context(&sample, &volume.namesakes));
            }
            found.push((kind, findings));
        }
        found.push((CheckKind::MissingReasons, reasons::missing(&sample, &volume.namesakes)));
        found.push((CheckKind::IdsInNames, sampled.ids_in_names()));
        found.push((CheckKind::UnnamedServices, volume.unnamed_services(&scope)));

        Ok(Checkup {
            checks: found.into_iter().map(|(kind, findings)| check(kind, findings)).collect(),
            volume: volume.rows(&scope, &sampled),
            notes: notes(&scope, &sample).into_iter().chain(broken_traces.note).collect(),
        })
    })
    .await?;

    let add_examples = Box::pin(examples::add(&searching, &mut checkup.checks));
    searching.optional("some findings lack their example", add_examples).await;
    Ok(checkup)
}

fn check(kind: CheckKind, mut findings: Vec<CheckupFinding>) -> Check {
    let total = findings.len();
    findings.indirect_sort_by_key(|finding| Reverse(finding.spans));
    findings.truncate(FINDINGS_MAX);

    let (title, remedy) = title_and_remedy(kind);
    Check {
        kind: kind.name().to_owned(),
        title: title.to_owned(),
        remedy: remedy.to_owned(),
        total,
        findings,
    }
}

const fn title_and_remedy(kind: CheckKind) -> (&'static str, &'static str) {
    match kind {
        CheckKind::NPlusOne => (
            "N+1 queries",
            "Ask once for all rows: use a join, `WHERE id IN (…)` or eager loading; for a cache, `MGET` or a pipeline.",
        ),
        CheckKind::LostContext => (
            "Lost context",
            "Set `OTEL_PROPAGATORS=tracecontext,baggage` in both services, and let proxies pass `traceparent` on. \
             A message must carry it in its headers.",
        ),
        CheckKind::DetachedCalls => (
            "Requests that lose their calls",
            "Pass the request's context to the thread or task that makes the call, and give background jobs a span.",
        ),
        CheckKind::MissingParents => (
            "Missing parents",
            "Point the caller's `OTEL_EXPORTER_OTLP_ENDPOINT` here, too. If it samples, set \
             `OTEL_TRACES_SAMPLER=parentbased_always_on` in the service that it calls.",
        ),
        CheckKind::MissingReasons => (
            "Failures without a reason",
            "Record the exception on the current span, also in a handler that answers with an error. Vivace stores no \
             logs, so it misses an exception that is only logged.",
        ),
        CheckKind::IdsInNames => (
            "Ids in span names",
            "Name spans after their route, and put the id into an attribute. In a collector, the `span` processor \
             does that with `name.to_attributes.rules`.",
        ),
        CheckKind::UnnamedServices => ("Missing service names", "Set `OTEL_SERVICE_NAME` in each process."),
    }
}

fn notes(scope: &Scope, sample: &Sample) -> Vec<String> {
    let mut notes = Vec::new();
    if !sample.complete {
        notes.push(format!(
            "N+1 queries, reasons, ids in names, sizes, and lost context on localhost and over queues come from a sample \
             of {}, which may lack rare operations. A narrower scope finds more.",
            counted(sample.traces.len(), "trace")
        ));
    }
    if sample.lacks_oversized {
        notes.push("Some traces are too large for the sample.".to_owned());
    }
    if scope.caller.is_masked() {
        notes.push(MASKED.to_owned());
    }
    notes
}
