//! Makes a column of each part of the role.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, DictionaryArray, StringArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::Int32Type;
use vivace_model::schema::{NESTED_SET_LEFT, NESTED_SET_PARENT, PARENT_SPAN_ID};
use vivace_trace::roles::{self, Call, Facts, Field, Outcome, Role, Statements, TextColumn, keys};
use vivace_trace::shared_ids::id_number;
use vivace_traceql_syntax::ast::{Intrinsic, Reach};

use super::span_columns::{SpanColumns, numbers, required};
use crate::eval::Filter;
use crate::spans::{ByLeft, reserve_values};
use crate::{EvalError, Lists};

/// The facts and the role of a span take about as much memory as this many values.
const VALUES_PER_SPAN: usize = 4;

/// What several parts of the role share. Each member is empty unless a field needs it.
#[derive(Default)]
pub(super) struct RoleColumns<'a> {
    pub(super) stated: Statements<'a>,
    roles: Vec<Role>,
}

impl<'a> RoleColumns<'a> {
    pub(super) fn new(
        table: &SpanColumns<'a>,
        fields: &[Intrinsic],
        visible: Option<&Filter>,
    ) -> Result<Self, EvalError> {
        let needs_traces = fields.iter().any(|field| field.role_reach() > Some(Reach::Span));

        let mut shared = Self::default();
        if needs_traces {
            reserve_values(table.spans.rows() * VALUES_PER_SPAN)?;
            shared.stated = Statements::of(table)?;
            shared.roles = assign(table, roles::read_facts(table, &shared.stated)?, visible)?;
            return Ok(shared);
        }

        if fields.contains(&Intrinsic::Peer) {
            shared.stated.peers = roles::peers(table)?;
        }
        if fields.contains(&Intrinsic::OwnOperation) {
            shared.stated.operations = roles::operations(table)?;
        }
        if fields.iter().any(|field| field.needs_trace() || *field == Intrinsic::OwnOutcome) {
            shared.stated.endings = roles::endings(table)?;
            shared.stated.endpoints = roles::endpoints(table)?;
        }
        Ok(shared)
    }

    pub(super) fn column(&self, table: &SpanColumns<'a>, field: Intrinsic) -> Result<ArrayRef, EvalError> {
        Ok(match field {
            Intrinsic::Request => self.flags(|role| role.is_request),
            Intrinsic::HealthCheck => self.flags(|role| role.is_health_check),
            Intrinsic::Connection => self.flags(|role| role.is_connection),
            Intrinsic::Origin => self.flags(|role| role.is_origin),
            Intrinsic::Healed => self.flags(|role| role.is_healed),
            Intrinsic::Redelivery => self.flags(|role| role.is_redelivery),
            Intrinsic::WaitSeconds => {
                Arc::new(numbers::<Int32Type, _>(&self.roles, |role| role.wait_seconds.map(i32::from)))
            }
            Intrinsic::Batch => Arc::new(BooleanArray::from(roles::batches(table)?)),
            Intrinsic::Queue => texts(&roles::queues(table)?),
            Intrinsic::Operation => self.operations(),
            Intrinsic::OwnOperation => texts(&self.stated.operations.names),
            Intrinsic::OwnOutcome => {
                dictionary(&Outcome::ALL.map(Outcome::name), &self.stated.endings, |ending| {
                    Some(ending.outcome as u32)
                })
            }
            Intrinsic::Peer => texts(&self.stated.peers),
            Intrinsic::PeerSystem => texts(&roles::peer_systems(table)?),
            Intrinsic::Outcome => {
                dictionary(&Outcome::ALL.map(Outcome::name), &self.roles, |role| Some(role.outcome as u32))
            }
            Intrinsic::Call => {
                dictionary(&Call::ALL.map(Call::name), &self.roles, |role| role.call.map(|call| call as u32))
            }
            Intrinsic::Callee => {
                self.of_callees(&TextColumn::of(table, Field::Resource(keys::SERVICE))?.or_empty())
            }
            Intrinsic::CalleeNamespace => {
                self.of_callees(&TextColumn::of(table, Field::Resource(keys::NAMESPACE))?)
            }
            other => unreachable!("{other:?} is no part of a role"),
        })
    }

    fn operations(&self) -> ArrayRef {
        let names = &self.stated.operations.names;
        let rows =
            self.roles.iter().zip(0..).map(|(role, row)| names.rows[role.unit.unwrap_or(row) as usize]);
        dictionary(&names.texts, &Vec::from_iter(rows), |number| *number)
    }

    fn flags(&self, flag: impl Fn(&Role) -> bool) -> ArrayRef {
        let flags = BooleanBuffer::collect_bool(self.roles.len(), |row| flag(&self.roles[row]));
        Arc::new(BooleanArray::new(flags, None))
    }

    fn of_callees(&self, column: &TextColumn<'_>) -> ArrayRef {
        dictionary(&column.texts, &self.roles, |role| column.rows[role.callee? as usize])
    }
}

/// Places the spans by their nested sets, and gives them their roles.
fn assign(
    table: &SpanColumns<'_>,
    mut facts: Vec<Facts>,
    visible: Option<&Filter>,
) -> Result<Vec<Role>, EvalError> {
    let spans = &table.spans;
    let traces = table.traces()?;
    let lefts = required(spans.smalls(NESTED_SET_LEFT)?, NESTED_SET_LEFT)?.values();
    let parent_lefts = required(spans.smalls(NESTED_SET_PARENT)?, NESTED_SET_PARENT)?.values();
    let parent_ids = spans.ids(PARENT_SPAN_ID)?;
    let visible = visible.map(|filter| filter.matches(&spans.with_lists(Lists::Elements))).transpose()?;

    for (row, (span, parent)) in facts.iter_mut().zip(spans.parent_rows()?).enumerate() {
        span.parent = parent;
        span.is_root = parent_lefts[row] < 0;
        span.parent_id =
            parent_ids.filter(|ids| ids.is_valid(row)).map_or(0, |ids| id_number(ids.value(row)));
        span.start = traces.start(row);
        span.end = traces.end(row);
        if visible.as_ref().is_some_and(|visible| !visible.value(row)) {
            span.hide();
        }
    }

    let rows_by_trace = (0..traces.runs.len()).map(|trace| traces.runs.rows_of(trace));
    let mut order: Vec<u32> = (0..facts.len() as u32).collect();
    let mut by_left = ByLeft::default();
    for rows in rows_by_trace.clone() {
        by_left.set(&lefts[rows.clone()], rows.start);
        order[rows].iter_mut().zip(by_left.rows()).for_each(|(place, row)| *place = row);
    }
    Ok(roles::assign(facts, rows_by_trace.map(|rows| &order[rows])))
}

fn texts(column: &TextColumn<'_>) -> ArrayRef {
    dictionary(&column.texts, &column.rows, |number| *number)
}

fn dictionary<R>(texts: &[impl AsRef<str>], rows: &[R], number_of: impl Fn(&R) -> Option<u32>) -> ArrayRef {
    let keys = numbers::<Int32Type, _>(rows, |row| number_of(row).map(u32::cast_signed));
    // Readers may look up the key of a null, which is 0.
    let padding = texts.is_empty().then_some("");
    let texts = StringArray::from_iter_values(texts.iter().map(AsRef::<str>::as_ref).chain(padding));
    Arc::new(DictionaryArray::new(keys, Arc::new(texts)))
}
