//! Which other spans of its trace decide what a span adds to a series. A sample may lack some of them.

use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction, Pipeline, Reach, Target};

use super::references::{Metrics, References};

/// The spans that a metrics query needs besides those that it counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceContext {
    /// None, or only those that run at the same time.
    Near,
    /// Their ancestors, however much earlier these ran.
    Ancestors,
    /// Any, such as a consumer that ran much later.
    Whole,
}

impl TraceContext {
    /// That of pipelines which need full traces.
    pub(super) fn of(pipelines: &[Metrics<'_>]) -> Self {
        if pipelines.iter().any(needs_later_spans) {
            Self::Whole
        } else if pipelines.iter().all(needs_only_roles) {
            Self::Near
        } else {
            Self::Ancestors
        }
    }
}

fn needs_later_spans(&(spans, function, by): &Metrics<'_>) -> bool {
    let mut references = References::of(spans);
    if let MetricsFunction::Compare { selection, .. } = function {
        references.field(selection);
    }

    let counts_later_spans = |attribute: &Attribute| {
        matches!(attribute.target, Target::Intrinsic(Intrinsic::TraceDuration | Intrinsic::ChildCount))
    };
    let mut attributes = references.in_conditions.iter().chain(by).chain(function.attribute());
    references.beyond_ancestors || attributes.any(counts_later_spans)
}

/// Roles depend only on spans that run at about the same time.
fn needs_only_roles(&(spans, function, by): &Metrics<'_>) -> bool {
    let references = References::of(spans);
    let is_near = |attribute: &Attribute| match attribute.target {
        Target::Intrinsic(field) if field.role_reach().is_some() => attribute.is_own(),
        _ => !attribute.needs_trace(),
    };
    let mut attributes = references.in_conditions.iter().chain(by).chain(function.attribute());
    !references.structural && function.filter().is_none() && attributes.all(is_near)
}

/// Whether the spans of one instance of a service decide which of them match, and what their `outputs` are.
pub(super) fn stays_in_instance<'a>(spans: &Pipeline, outputs: impl Iterator<Item = &'a Attribute>) -> bool {
    needs_at_most(|field| field.role_reach() == Some(Reach::Instance), spans, outputs)
}

/// Whether a fragment of a trace decides that. A health check is brief, so its spans are stored together. A job is not,
/// and each of its fragments would count as a request.
pub(super) fn stays_in_fragment<'a>(spans: &Pipeline, outputs: impl Iterator<Item = &'a Attribute>) -> bool {
    needs_at_most(|field| field == Intrinsic::HealthCheck, spans, outputs)
}

/// Whether other spans matter only for the roles that are allowed.
fn needs_at_most<'a>(
    is_allowed: fn(Intrinsic) -> bool,
    spans: &Pipeline,
    mut outputs: impl Iterator<Item = &'a Attribute>,
) -> bool {
    let is_local = |attribute: &Attribute| match attribute.target {
        Target::Intrinsic(field) if is_allowed(field) => attribute.is_own(),
        _ => !attribute.needs_trace(),
    };

    let references = References::of(spans);
    let compares_spans = references.structural || references.beyond_ancestors;
    !compares_spans && references.in_conditions.iter().all(is_local) && outputs.all(is_local)
}
