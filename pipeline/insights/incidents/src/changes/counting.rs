//! What all queries of the detector share: whole minutes, and the environment and service of a group.

use std::ops::Range;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use vivace_detector::{Gaps, HOUR, Minute, Service};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::time_units::MINUTE;
use vivace_query::{Aggregate, Group, Groups, MemoryPermit, QueryError};
use vivace_summaries::environments::environment_of;
use vivace_summaries::name::Name;
use vivace_summaries::namesakes::Of;
use vivace_summaries::timeline::Axis;
use vivace_summaries::{JOB_GROUPS_MAX, Scope, is_in_environment};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr};

static ENVIRONMENT: LazyLock<[Attribute; 2]> = LazyLock::new(|| ENVIRONMENT_KEYS.map(Attribute::resource));

/// The name of an environment; none for the spans without one.
pub(super) type Environment = Option<String>;

/// A service in an environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Sender {
    pub(super) environment: Environment,
    pub(super) service: Service,
}

impl Sender {
    /// What spans must be grouped by for [`Self::of`], and some further attributes.
    pub(super) fn attributes_and(others: impl IntoIterator<Item = Attribute>) -> Vec<Attribute> {
        ENVIRONMENT.iter().cloned().chain(Of::Span.attributes()).chain(others).collect()
    }

    pub(super) fn of(group: Group<'_>) -> Self {
        Self {
            environment: environment_of(group, &*ENVIRONMENT),
            service: service_of(Of::Span, group).unwrap_or_default(),
        }
    }

    /// The condition for its spans. Without a namespace, it has those of all namespaces.
    pub(super) fn condition(&self) -> FieldExpr {
        let mut conditions = vec![Of::Span.name().equals(self.service.name.as_str())];
        conditions.extend(self.service.namespace.as_deref().map(|name| Of::Span.namespace().equals(name)));
        conditions.extend(self.environment.as_deref().map(is_in_environment));
        FieldExpr::all(conditions)
    }
}

/// The service of some spans, or that of their parent or callee, if they have one.
pub(super) fn service_of(of: Of, group: Group<'_>) -> Option<Service> {
    Some(Service { name: label(group, of.name())?, namespace: label(group, of.namespace()) })
}

/// A label of any type as a string; none if the spans lack the attribute.
pub(super) fn label(group: Group<'_>, attribute: &Attribute) -> Option<String> {
    match group.label(attribute) {
        LabelKey::Nil => None,
        LabelKey::Text(text) => Some(text.to_string()),
        other => Some(Name::of(other).text),
    }
}

/// The minute in which a time lies.
pub(crate) const fn minute_of(nanos: u64) -> Minute {
    (nanos / MINUTE) as Minute
}

pub(crate) const fn nanos_of(minute: Minute) -> u64 {
    (minute as u64).saturating_mul(MINUTE)
}

/// The start of the hour in which a minute lies.
pub(super) const fn hour_of(minute: Minute) -> Minute {
    minute / HOUR * HOUR
}

/// The end of the last minute of a scope whose spans have arrived.
pub(super) fn judged_until(scope: &Scope) -> Minute {
    minute_of(scope.range.end.min(scope.arrived_until()).0)
}

/// The first minute of a time from which on no trace has expired, and the later gaps that losses have left.
pub(super) fn complete_minutes(scope: &Scope, time: &Range<Minute>) -> (Minute, Gaps) {
    let complete = scope.complete_time(&(nanos_of(time.start)..nanos_of(time.end)));
    let end_of = |end: u64| minute_of(end.saturating_add(MINUTE - 1));

    let losses = complete.losses.iter().map(|loss| minute_of(loss.start.0)..end_of(loss.end.0));
    (end_of(complete.since.0), Gaps(losses.collect()))
}

/// An aggregate of a time that starts at a multiple of its step. It counts long spans when they end, and is given
/// up rather than scan for long.
pub(super) fn aggregate(scope: &Scope, time: &Range<Minute>, step: Minute) -> Aggregate {
    let axis = Axis::with_step(nanos_of(time.start)..nanos_of(time.end), nanos_of(step));
    let mut aggregate = scope.aggregate_of(axis);
    aggregate.by_end = true;
    aggregate.needs_rollups = true;
    aggregate.job_groups_max = Some(JOB_GROUPS_MAX);
    aggregate
}

/// Runs an aggregate. It fails if groups are missing or sketches are coarse, because either would look like a change.
/// Unlike [`Scope::read`], it frees the memory with the groups.
pub(super) async fn exact_groups(scope: &Scope, aggregate: Aggregate) -> Result<Groups, QueryError> {
    let mut answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    let warnings = &answer.warnings;
    if warnings.truncated.is_some() || warnings.approximate {
        return Err(QueryError::TooLarge("there are too many series to look for incidents".into()));
    }

    // Traces that were not joined have all their spans counted. Their calls are then resolved by their addresses.
    answer.warnings.far_traces = false;
    answer.warnings.unjoined_trace = false;
    answer.warnings.shard_changed = false;
    answer.memory = MemoryPermit::default();
    scope.note_extrapolation(answer.value.is_extrapolated());
    Ok(scope.note(answer))
}

/// Whether a query for less time or fewer series may succeed.
pub(super) fn is_too_large(error: &QueryError) -> bool {
    error.lacks_memory()
        || matches!(error, QueryError::TooLarge(_) | QueryError::Memory(_) | QueryError::GivenUp)
}
