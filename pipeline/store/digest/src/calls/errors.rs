//! Counts the origins of an hour's errors, by group and minute.
//! Does not own: what an origin and a group are ([`crate::origins`]), answering queries (`collector`).

mod collector;
mod page;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::LazyLock;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{DURATION_NANOS, SPAN_ID, START_TIME, TRACE_STATE};
use vivace_model::time_units::MINUTE;
use vivace_model::{Weight, WorkBudget};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Exemplar, SeriesKind};
use vivace_spans::numbers;
use vivace_traceql::ast::{
    Attribute, BinaryOp, Body, Intrinsic, MetricsExpr, MetricsFunction, Pipeline, Query,
};
use vivace_traceql::{CompiledQuery, LabelKey, Lists, ScanPlan, Spans, Value, Values};

pub use self::collector::ErrorCollector;
use self::page::{Amount, Cell, Group, Key, StoredPage, templates_of};
use super::error::CountError;
use super::message_page;
use crate::origins::{LABELS, Variables, healed_origins, origins};

const ENVIRONMENT_KEYS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];

/// Its first pipeline selects the origins, and its second the healed ones.
static PLAN: LazyLock<ScanPlan> = LazyLock::new(|| {
    let mut by = LABELS.clone();
    by.extend(ENVIRONMENT_KEYS.map(Attribute::resource));
    let count = |spans: Pipeline| {
        Box::new(MetricsExpr::Pipeline { spans, function: MetricsFunction::CountOverTime, by: by.clone() })
    };
    let left = count(origins(Vec::new()));
    let right = count(healed_origins(Vec::new()));

    let query = Query {
        body: Body::Metrics(MetricsExpr::Binary { op: BinaryOp::Add, left, right }),
        hints: Vec::new(),
    };
    let kind =
        Kind::Series(SeriesKind { step: 1, intervals: 1, limits_joins: true, ..SeriesKind::default() });
    let compiled = CompiledQuery::compile(&query, &kind).expect("the query is constant, and tests use it");
    ScanPlan::of_query(compiled, None, &WorkBudget::unlimited())
});

/// The columns that [`for_each_origin`] reads.
pub(super) static COLUMNS: LazyLock<Projection> = LazyLock::new(|| {
    let mut columns = PLAN.columns();
    columns.fixed.extend([SPAN_ID, START_TIME, DURATION_NANOS, TRACE_STATE]);
    columns
});

/// The errors of one hour.
#[derive(Debug, Default)]
pub(super) struct Errors {
    groups: BTreeMap<Key, Group>,
    /// Estimated bytes of memory.
    bytes: usize,
}

/// A span in which an error began.
pub(super) struct Origin {
    key: Key,
    /// The variables of all its templates.
    variables: Variables,
    is_healed: bool,
    weight: Weight,
    /// Unix nanoseconds.
    pub(super) start: u64,
    end: u64,
    exemplar: Exemplar,
}

/// Visits the origins of errors in full traces.
pub(super) fn for_each_origin(
    batch: &RecordBatch,
    runs: &TraceRuns,
    mut visit: impl FnMut(Origin),
) -> Result<(), CountError> {
    let spans = Spans::new(batch, runs);
    let mut selections = PLAN.select(&spans)?.into_iter().map(|selected| selected.rows);
    let origin_rows = selections.next().unwrap_or_default();
    let healed_rows = selections.next().unwrap_or_default();

    let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
    let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;
    let span_ids = spans.values(&Intrinsic::SpanId.into())?;
    let trace_states = spans.trace_states()?;
    let labels = LABELS.iter().map(|label| spans.with_lists(Lists::Whole).values(label));
    let labels = labels.collect::<Result<Vec<_>, _>>()?;
    let environments = ENVIRONMENT_KEYS.iter().map(|key| spans.values(&Attribute::resource(key)));
    let environments = environments.collect::<Result<Vec<_>, _>>()?;
    let whole_services = spans.with_lists(Lists::Whole).values(&Attribute::service())?;
    let services = spans.values(&Attribute::service())?;

    for origin_row in origin_rows {
        let row = origin_row as usize;
        let values = labels.iter().map(|values| values.first(row).map_or(LabelKey::Nil, LabelKey::of));
        let (templates, variables) = templates_of(values);

        let is_list = matches!(whole_services.first(row), Some(Value::Nested(_)));
        let key = Key {
            templates,
            environments: environments.iter().flat_map(|values| strings_of(values, row)).collect(),
            listed_services: if is_list { strings_of(&services, row) } else { Vec::new() },
        };

        let start = starts[row].cast_unsigned();
        let trace_id = runs.ids()[runs.trace_of(row)].to_vec();
        let span_id = match span_ids.first(row) {
            Some(Value::Id(id)) => id.to_vec(),
            _ => Vec::new(),
        };
        let weight = match trace_states.first(row) {
            Some(Value::Text(state)) => Weight::of_span(state, || None),
            _ => Weight::ONE,
        };
        visit(Origin {
            weight,
            key,
            variables,
            is_healed: healed_rows.binary_search(&origin_row).is_ok(),
            start,
            end: starts[row].saturating_add(durations[row]).cast_unsigned(),
            exemplar: Exemplar { trace_id, span_id, time: start, value: 0.0 },
        });
    }
    Ok(())
}

/// The strings of a row that `=` compares with.
fn strings_of(values: &Values<'_>, row: usize) -> Vec<String> {
    let mut strings = Vec::new();
    values.each(row, |value| {
        if let Value::Text(text) = value {
            strings.push(text.to_owned());
        }
    });
    strings
}

impl Errors {
    pub(super) fn add(&mut self, origin: Origin) {
        let Origin { key, variables, is_healed, weight, start, end, exemplar } = origin;

        let group = self.groups.entry(key).or_insert_with_key(|key| {
            self.bytes += key.bytes();
            Group { cells: BTreeMap::new(), first: exemplar.clone(), last: exemplar.clone() }
        });
        if start < group.first.time {
            group.first = exemplar;
        } else if start > group.last.time {
            group.last = exemplar;
        }

        let all = Amount { stored: 1, millionths: weight.millionths() };
        let healed = if is_healed { all } else { Amount::default() };
        let cell = Cell { all, healed, first_start: start, last_end: end, variables };
        match group.cells.entry(start / MINUTE) {
            Entry::Occupied(known) => known.into_mut().merge(&cell),
            Entry::Vacant(place) => self.bytes += place.insert(cell).bytes(),
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let groups = self.groups.iter().map(|(key, group)| group.to_stored(key));
        message_page::encode(&StoredPage { groups: groups.collect() })
    }

    /// None if the page is invalid or missing.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let page: StoredPage = message_page::decode(page)?;

        let mut errors = Self::default();
        for stored in page.groups {
            let (key, group) = stored.into_group()?;
            errors.bytes += key.bytes() + group.cells.values().map(Cell::bytes).sum::<usize>();
            errors.groups.insert(key, group);
        }
        Some(errors)
    }
}
