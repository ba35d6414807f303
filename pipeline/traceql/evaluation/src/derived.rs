//! Derived fields: the parts of a role, `span:selfTime` and `span:criticalTime`. They are computed once for a batch,
//! and added to it as columns with their names. From then on they are read like stored ones.
//! Owns: the stored columns that each is computed from. Does not own: their rules (vivace-trace).

mod outline_times;
mod role_columns;
mod span_columns;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema};
use vivace_model::conventions::{reason_event_keys, reason_keys};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{
    AttributeScope, DURATION_NANOS, EVENTS, KIND, LINKS, NAME, NESTED_SET_LEFT, NESTED_SET_PARENT,
    PARENT_SPAN_ID, SCOPE_NAME, SPAN_ID, START_TIME, STATUS_CODE, STATUS_MESSAGE,
};
use vivace_trace::roles::{self, keys};
use vivace_traceql_syntax::ast::{Intrinsic, IntrinsicScope};

use self::role_columns::RoleColumns;
use self::span_columns::SpanColumns;
use crate::eval::Filter;
use crate::{EvalError, Spans};

/// The derived fields that a query uses.
#[derive(Debug, Default)]
pub(crate) struct DerivedFields {
    pub(crate) fields: BTreeSet<Intrinsic>,
    /// The spans that roles may depend on; none: all.
    pub(crate) visible: Option<Filter>,
}

/// The columns that [`with_roles`] reads.
#[must_use]
pub fn role_columns() -> Projection {
    DerivedFields::counted().columns()
}

/// A batch of traces with a further column for each part of the role, and for `span:selfTime`.
///
/// # Errors
/// [`EvalError`] for a batch of another form, or if memory is short.
pub fn with_roles(batch: &RecordBatch, runs: &TraceRuns) -> Result<RecordBatch, EvalError> {
    Ok(DerivedFields::counted().add_to(&Spans::new(batch, runs))?.unwrap_or_else(|| batch.clone()))
}

/// For each span, a number that is equal within an instance of a service.
pub fn instances(spans: &Spans<'_>) -> Result<Vec<u64>, EvalError> {
    roles::instances(&SpanColumns::new(spans, &[])?)
}

/// The outcome of each span by itself, from the output columns of a search for traces.
pub fn outcomes(spans: &Spans<'_>) -> Result<Vec<roles::Outcome>, EvalError> {
    Ok(roles::endings(&SpanColumns::new(spans, &[])?)?.iter().map(|ending| ending.outcome).collect())
}

impl DerivedFields {
    fn counted() -> Self {
        Self { fields: Intrinsic::ROLES.into_iter().chain([Intrinsic::SelfTime]).collect(), visible: None }
    }

    /// The columns that they are computed from.
    pub(crate) fn columns(&self) -> Projection {
        let mut columns = Projection::default();
        for field in &self.fields {
            add_columns(*field, &mut columns);
        }
        columns
    }

    /// The batch with their columns; none if it has them all.
    pub(crate) fn add_to(&self, spans: &Spans<'_>) -> Result<Option<RecordBatch>, EvalError> {
        let batch = spans.batch();
        let missing =
            self.fields.iter().copied().filter(|field| batch.column_by_name(field.name()).is_none());
        let missing: Vec<_> = missing.collect();
        if missing.is_empty() {
            return Ok(None);
        }

        let table = SpanColumns::new(spans, &missing)?;
        let roles = RoleColumns::new(&table, &missing, self.visible.as_ref())?;

        let mut fields = batch.schema_ref().fields().to_vec();
        let mut columns = batch.columns().to_vec();
        for field in missing {
            let column = match field.scope() {
                IntrinsicScope::Outline => outline_times::column(&table, &roles.stated, field)?,
                _ => roles.column(&table, field)?,
            };
            fields.push(Arc::new(Field::new(field.name(), column.data_type().clone(), true)));
            columns.push(column);
        }

        let extended = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns);
        extended.map(Some).map_err(|error| EvalError::Batch(error.to_string()))
    }
}

/// Adds all that can change the value of a field. The rules take the other columns for empty.
pub(crate) fn add_columns(field: Intrinsic, columns: &mut Projection) {
    use AttributeScope::{Resource, Span};
    use Intrinsic::{
        Batch, Call, Callee, CalleeNamespace, Connection, Healed, HealthCheck, Operation, Origin, Outcome,
        Peer, PeerSystem, Queue, Redelivery, Request, WaitSeconds,
    };

    columns.fixed.insert(KIND);
    if field.scope() == IntrinsicScope::Outline {
        columns.fixed.extend([START_TIME, DURATION_NANOS, SPAN_ID, PARENT_SPAN_ID, NAME]);
        add_ending_columns(columns);
        add_keys(columns, Span, keys::PATH.into_iter().chain(keys::DATABASE));
        return add_keys(columns, Resource, [keys::SERVICE]);
    }

    if field.needs_trace() {
        columns.fixed.extend([START_TIME, DURATION_NANOS, NESTED_SET_LEFT, NESTED_SET_PARENT, NAME]);
        add_keys(columns, Resource, keys::DEPLOYMENT.into_iter().chain(keys::INSTANCE));
        add_keys(columns, Span, keys::SYSTEM.into_iter().chain(keys::MESSAGING_OPERATION));
    }

    if field == Intrinsic::OwnOutcome {
        return add_ending_columns(columns);
    }
    if field == Intrinsic::OwnOperation {
        columns.fixed.insert(NAME);
        add_keys(columns, Span, keys::ROUTE.into_iter().chain(keys::PATH));
        return add_keys(columns, Span, keys::HTTP_STATUS.into_iter().chain(keys::WORK));
    }

    if field == Queue {
        return add_keys(columns, Span, keys::QUEUE.into_iter().chain(keys::ROUTING_KEY));
    }
    if field == Batch {
        columns.add_elements(LINKS, Some(BTreeSet::new()));
        return add_keys(columns, Span, keys::BATCH_SIZE);
    }

    let needs_deliveries = matches!(field, Redelivery | WaitSeconds);
    let needs_failures = matches!(field, Origin | Healed);
    let needs_units = needs_deliveries || needs_failures || matches!(field, Operation | Outcome);
    let needs_connections = needs_units || field == Connection;
    let needs_calls = needs_failures || matches!(field, Call | Callee | CalleeNamespace);

    if needs_connections || matches!(field, Request | HealthCheck) {
        add_keys(columns, Resource, [keys::LANGUAGE]);
        add_keys(columns, Span, keys::MESSAGE.into_iter().chain(keys::ROUTE).chain([keys::LEGACY_METHOD]));
        add_keys(columns, Span, keys::CHORE);
        columns.fixed.insert(STATUS_CODE);
        columns.add_elements(LINKS, Some(BTreeSet::new()));
    }
    if field == HealthCheck {
        add_keys(columns, Span, keys::USER_AGENT.into_iter().chain(keys::WORK));
    }
    if needs_connections {
        add_keys(columns, Span, keys::RPC_TYPE.into_iter().chain(keys::CONTENT_TYPE));
    }
    if needs_connections || needs_calls {
        add_ending_columns(columns);
    }
    if needs_units {
        add_keys(
            columns,
            Span,
            keys::UNIT.into_iter().chain(keys::RPC_METHOD).chain(keys::RESOLVER).chain(keys::WORK),
        );
    }
    if needs_units || matches!(field, HealthCheck | Callee | CalleeNamespace) {
        add_keys(columns, Span, keys::PATH.into_iter().chain(keys::HTTP_STATUS));
    }
    if needs_calls {
        columns.fixed.insert(SCOPE_NAME);
    }
    if needs_calls || field == Peer {
        columns.fixed.insert(NAME);
        add_keys(columns, Span, keys::HOST.into_iter().chain(keys::URL).chain(keys::IP_ADDRESS));
    }
    if matches!(field, Peer | PeerSystem) {
        add_keys(columns, Span, keys::SYSTEM);
    }
    if needs_deliveries {
        columns.fixed.insert(PARENT_SPAN_ID);
        add_keys(columns, Span, keys::ATTEMPT.into_iter().chain(keys::RETRIES));
    }
    if needs_failures {
        columns.fixed.insert(STATUS_MESSAGE);
        columns.add_elements(EVENTS, Some(reason_event_keys().map(str::to_owned).collect()));
        add_keys(columns, Span, reason_keys());
    }
}

/// Adds what says how a span ended.
pub(crate) fn add_ending_columns(columns: &mut Projection) {
    columns.fixed.extend([KIND, STATUS_CODE]);
    columns.add_elements(EVENTS, Some(BTreeSet::new()));
    add_keys(columns, AttributeScope::Span, keys::HTTP_STATUS.into_iter().chain(keys::RPC_STATUS));
}

fn add_keys(columns: &mut Projection, scope: AttributeScope, keys: impl IntoIterator<Item = &'static str>) {
    columns.attributes.extend(keys.into_iter().map(|key| (scope, key.to_owned())));
}
