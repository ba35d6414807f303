//! The table of groups: one aggregate of the whole range, sorted here.

use std::collections::BTreeMap;

use vivace_api::table::{Column, Row, Table};
use vivace_memory::Part;
use vivace_model::counted;
use vivace_query::{Aggregate, GroupingId, Groups, Measures, QueryError, Stats};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::Value;
use vivace_traceql_results::{Accuracy, SortKey};
use vivace_traceql_syntax::ast::{Attribute, Body, FieldExpr, Intrinsic, Pipeline, Query, SpansetOp};

use super::cells::{number_cell, value_cell, value_column};
use super::measure::{Measure, Totals, misses_target};
use super::request::TableRequest;
use crate::by::ColumnValue;
use crate::outcome::has_outcome;
use crate::{JOB_GROUPS_MAX, Scope};

/// About the memory of a group while it is sorted.
const GROUP_BYTES: usize = 600;
/// More lines cannot be told apart in a chart.
const CHARTED_GROUPS: usize = 5;
/// Proxies refuse a URL with a longer query.
const CHART_BYTES_MAX: usize = 4 << 10;

/// The values of a group, one for each `by`.
type Key<'a> = Vec<ColumnValue<'a>>;

/// What a grouping adds to the totals.
#[derive(Clone, Copy)]
enum Addend {
    Durations,
    Errors,
    MissedTarget,
    Sum(usize),
}

/// The spans of one row.
#[derive(Default)]
struct JoinedGroup<'a> {
    /// At least one. They have the same values, but in different attributes, as in old and new conventions.
    keys: Vec<Key<'a>>,
    totals: Totals,
}

struct GroupTable {
    scope: Scope,
    request: TableRequest,
    /// The attributes of all `by`.
    attributes: Vec<Attribute>,
    columns: Vec<Column>,
    sorted_column: usize,
}

pub(super) async fn table(scope: &Scope, request: TableRequest) -> Result<Table, QueryError> {
    let measures = Measure::all(&request);
    let columns: Vec<_> =
        request.by.iter().map(value_column).chain(measures.into_iter().map(Measure::column)).collect();

    let table = GroupTable {
        scope: scope.clone(),
        attributes: request.by.iter().flat_map(|column| column.attributes.clone()).collect(),
        sorted_column: request.sorted_column(&columns, "count")?,
        columns,
        request,
    };

    let (aggregate, groupings) = table.aggregate();
    scope.read(aggregate, move |groups| table.finish(groups, &groupings)).await?
}

impl GroupTable {
    fn aggregate(&self) -> (Aggregate, Vec<(GroupingId, Addend)>) {
        let mut aggregate = self.scope.aggregate();
        aggregate.job_groups_max = Some(JOB_GROUPS_MAX);
        aggregate.ranks_groups = true;

        let all = || self.request.grouped_spans();
        let sum_of = |attribute| Measures { sum: Some(attribute), ..Measures::COUNT };
        let max = self.request.has_measure("max").then(|| Intrinsic::Duration.into());
        let durations = Measures { max, sketch: true, ..sum_of(Intrinsic::Duration.into()) };
        let mut parts = vec![(Addend::Durations, all(), durations)];
        for (index, column) in self.request.columns.iter().enumerate() {
            parts.push((Addend::Sum(index), all(), sum_of(column.attributes[0].clone())));
        }
        parts.push((Addend::Errors, all().and(has_outcome(Outcome::Failed)), Measures::COUNT));
        if let Some(target) = self.request.target {
            parts.push((Addend::MissedTarget, all().and(misses_target(target)), Measures::COUNT));
        }

        let mut groupings = Vec::new();
        for (addend, spans, measures) in parts {
            groupings.push((aggregate.group(spans, &self.attributes, measures), addend));
        }
        (aggregate, groupings)
    }

    fn finish(self, groups: &Groups, groupings: &[(GroupingId, Addend)]) -> Result<Table, QueryError> {
        let (of_all_spans, _) = groupings[0];
        let mut memory = self.scope.engine.memory().empty(Part::Groups);
        memory.grow(groups.of(of_all_spans).count() * GROUP_BYTES)?;

        let measures = Measure::all(&self.request);
        let sorted_measure =
            self.sorted_column.checked_sub(self.request.by.len()).map(|index| measures[index]);

        let mut ranked = self.join(groups, groupings);
        ranked.sort_by_cached_key(|group| {
            (group.lacks_values(), self.rank(sorted_measure, &group.keys[0], &group.totals))
        });
        let (listed, unlisted) = ranked.split_at(ranked.len().min(self.request.limit as usize));

        let counts =
            listed.iter().map(|group| (group.totals.durations.count, group.totals.durations.variance));
        self.scope.note_accuracy(|one_in| Accuracy::of_totals(counts, one_in));

        let spans = self.scope.narrow(self.request.spans.clone());
        let mut rows = Vec::new();
        for group in listed {
            let row = self.row(&spans, group, &measures);
            // A value is in the query, and twice in its cell.
            memory.grow(3 * row.query.as_ref().map_or(0, String::len))?;
            rows.push(row);
        }

        let charted_measure = sorted_measure.unwrap_or(Measure::Count);
        let charted: Vec<_> = listed.iter().take(CHARTED_GROUPS).flat_map(|group| &group.keys).collect();
        Ok(Table {
            sort: self.columns[self.sorted_column].key.clone(),
            more: !unlisted.is_empty(),
            hint: self.hint(unlisted),
            total: Some(ranked.len() as u64),
            query: self.metrics_query(charted_measure, &self.scope.narrow(self.request.grouped_spans())),
            chart: self.chart(charted_measure, spans, &charted),
            columns: self.columns,
            rows,
            ..Table::default()
        })
    }

    /// The groups in the order of their values.
    fn join<'a>(&self, groups: &'a Groups, groupings: &[(GroupingId, Addend)]) -> Vec<JoinedGroup<'a>> {
        let mut by_values = BTreeMap::new();
        for (grouping, addend) in groupings {
            for group in groups.of(*grouping) {
                let key: Key<'a> = self.request.by.iter().map(|column| column.value(group)).collect();
                let values: Vec<_> = key.iter().map(|cell| cell.map(|(_, value)| value)).collect();

                let joined: &mut JoinedGroup<'a> = by_values.entry(values).or_default();
                addend.add(&group.total(), &mut joined.totals);
                if let Err(position) = joined.keys.binary_search(&key) {
                    joined.keys.insert(position, key);
                }
            }
        }

        by_values.into_values().filter(|joined| joined.totals.durations.count > 0).collect()
    }

    /// Names the spans that no row has, although they may be most.
    fn hint(&self, unlisted: &[JoinedGroup<'_>]) -> Option<String> {
        if self.scope.caller.is_masked() && self.attributes.contains(&Attribute::parent_service()) {
            return Some("Spans without a caller that this credential sees are left out.".into());
        }

        let totals = &unlisted.last().filter(|group| group.lacks_values())?.totals;
        let spans = counted(totals.durations.count, "span");
        Some(format!(
            "The group without a value is not listed. It has {spans} and {}.",
            counted(totals.errors, "error")
        ))
    }

    /// The sort key of a group. Percentiles are rounded, so the mean duration breaks their ties. In other columns,
    /// the group with more spans wins a tie.
    fn rank<'a>(&self, measure: Option<Measure<'_>>, key: &Key<'a>, totals: &Totals) -> [SortKey<'a>; 2] {
        let value = match measure {
            Some(measure) => measure.of(totals).map(Value::Float),
            None => key[self.sorted_column].and_then(|(_, value)| value.value()),
        };
        let among_equals = match measure {
            Some(Measure::Percentile(_)) => {
                SortKey::new(Some(Value::Float(totals.mean())), self.request.ascending)
            }
            _ => SortKey::new(Measure::Count.of(totals).map(Value::Float), false),
        };
        [SortKey::new(value, self.request.ascending), among_equals]
    }

    fn row(&self, spans: &Pipeline, group: &JoinedGroup<'_>, measures: &[Measure<'_>]) -> Row {
        let mut cells = Vec::new();
        for (index, column) in self.request.by.iter().enumerate() {
            let value = group.keys[0][index];
            let mut cell = value_cell(column, value);
            if group.keys.iter().any(|key| key[index] != value) {
                // A filter on one of the attributes would find only a part of the group.
                cell.literal = None;
            }
            cells.push(cell);
        }

        for (measure, column) in measures.iter().zip(&self.columns[self.request.by.len()..]) {
            cells.push(number_cell(column.kind, measure.of(&group.totals)));
        }

        let parts = group.keys.iter().map(|key| self.select(spans.clone(), key));
        let query = parts.reduce(|left, right| left.join(SpansetOp::Or, &right));
        Row { cells, query: query.map(|spans| spans.to_string()), ..Row::default() }
    }

    fn select(&self, mut spans: Pipeline, key: &Key<'_>) -> Pipeline {
        for (column, value) in self.request.by.iter().zip(key) {
            spans = column.select(spans, *value, self.scope.caller.is_masked());
        }
        spans
    }

    fn metrics_query(&self, measure: Measure<'_>, spans: &Pipeline) -> String {
        Query { body: Body::Metrics(measure.series(spans, &self.attributes)), hints: Vec::new() }.to_string()
    }

    /// None if the caller could not run it.
    fn chart(&self, measure: Measure<'_>, mut spans: Pipeline, keys: &[&Key<'_>]) -> Option<String> {
        let is_forbidden =
            self.scope.caller.is_masked() && self.attributes.iter().any(Attribute::reveals_other_spans);
        if keys.is_empty() || is_forbidden {
            return None;
        }

        if !self.request.by.is_empty() {
            spans = spans.and(FieldExpr::any(keys.iter().map(|key| self.is_in_group(key))));
        }
        Some(self.metrics_query(measure, &spans)).filter(|query| query.len() <= CHART_BYTES_MAX)
    }

    fn is_in_group(&self, key: &Key<'_>) -> FieldExpr {
        FieldExpr::all(self.request.by.iter().zip(key).flat_map(|(column, value)| column.conditions(*value)))
    }
}

impl JoinedGroup<'_> {
    fn lacks_values(&self) -> bool {
        self.keys[0].iter().all(Option::is_none)
    }
}

impl Addend {
    fn add(self, stats: &Stats, totals: &mut Totals) {
        match self {
            Self::Durations => totals.durations.add(stats),
            Self::Errors => totals.errors = totals.errors.saturating_add(stats.count),
            Self::MissedTarget => totals.missed_target = totals.missed_target.saturating_add(stats.count),
            Self::Sum(index) => {
                totals.sums.resize(totals.sums.len().max(index + 1), None);
                *totals.sums[index].get_or_insert(0.0) += stats.sum;
            }
        }
    }
}
