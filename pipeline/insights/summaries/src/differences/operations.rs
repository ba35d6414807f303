//! Finds the operations of the selected spans, so that requests are not compared with SQL statements.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_model::IndirectSort;
use vivace_query::{Group, GroupingId, Groups, QueryError, Stats};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Pipeline};

use crate::Scope;
use crate::name::Name;

/// A selection that needs more operations for its [`SHARE_MIN`] has no main ones.
const OPERATIONS_MAX: usize = 20;
/// The candidates have this share of the selected spans. Each further one would add all its other spans to
/// the baseline, for a few selected ones.
const SHARE_MIN: f64 = 0.8;
/// An operation is left out if its spans are selected this much less often than those of the first.
const RATE_FACTOR_MIN: f64 = 0.2;

/// The operations that have most of the selected spans.
pub(super) struct MainOperations {
    pub(super) operations: Vec<Operation>,
    /// The condition that a span belongs to one of them.
    pub(super) condition: FieldExpr,
    /// The number of selected spans that belong to them.
    pub(super) covered_spans: u64,
    /// The number of all selected spans.
    pub(super) selected_spans: u64,
}

/// The service, name and kind of some spans.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Operation {
    pub(super) service: Name,
    pub(super) name: Name,
    kind: Name,
}

/// An operation that has selected spans.
struct Candidate {
    operation: Operation,
    selected_spans: u64,
    /// The number of all its spans; none if its group was dropped.
    spans: Option<u64>,
}

/// The main operations of the selection. None if there are too many, if there are no others, or if the selection
/// leaves nothing of them to compare with.
pub(super) async fn of_selection(
    scope: &Scope,
    spans: Pipeline,
    selection: FieldExpr,
) -> Result<Option<MainOperations>, QueryError> {
    let by = Operation::attributes();
    let mut aggregate = scope.aggregate();
    let selected = aggregate.count(spans.clone().and(selection), &by);
    let all = aggregate.count(spans, &by);

    scope.read(aggregate, move |groups| choose(groups, selected, all)).await
}

fn choose(groups: &Groups, selected: GroupingId, all: GroupingId) -> Option<MainOperations> {
    let selected_spans = groups.total(selected).count;
    let all_operations = by_operation(groups, all);

    let mut candidates = Vec::new();
    for (operation, stats) in by_operation(groups, selected) {
        let spans = all_operations.get(&operation).map(|stats| stats.count);
        candidates.push(Candidate { operation, selected_spans: stats.count, spans });
    }
    candidates.indirect_sort_by_key(|candidate| Reverse(candidate.selected_spans));
    candidates.truncate(needed_for_share(&candidates, selected_spans)?);

    // An operation whose spans are all selected sets no standard for the others.
    let first_rate = candidates.iter().map(Candidate::selection_rate).find(|rate| *rate < 1.0)?;
    candidates.retain(|candidate| candidate.selection_rate() >= RATE_FACTOR_MIN * first_rate);

    let covered_spans: u64 = candidates.iter().map(|candidate| candidate.selected_spans).sum();
    let spans: u64 = candidates.iter().filter_map(|candidate| candidate.spans).sum();
    let has_baseline = spans > covered_spans;
    let leaves_out_others = candidates.len() < all_operations.len();
    if !has_baseline || !leaves_out_others {
        return None;
    }

    let operations: Vec<_> = candidates.into_iter().map(|candidate| candidate.operation).collect();
    let condition = FieldExpr::any(operations.iter().map(Operation::condition));
    Some(MainOperations { operations, condition, covered_spans, selected_spans })
}

fn by_operation(groups: &Groups, grouping: GroupingId) -> BTreeMap<Operation, Stats> {
    let [service, name, kind] = Operation::attributes();
    let operation_of = |group: Group<'_>| Operation {
        service: Name::of(group.label(&service)),
        name: Name::of(group.label(&name)),
        kind: Name::of(group.label(&kind)),
    };
    groups.totals_by(grouping, |group| Some(operation_of(group)))
}

/// How many of the first candidates have [`SHARE_MIN`] of the selected spans; none if too many are needed.
fn needed_for_share(candidates: &[Candidate], selected_spans: u64) -> Option<usize> {
    let mut covered_spans = 0;
    for (index, candidate) in candidates.iter().take(OPERATIONS_MAX).enumerate() {
        covered_spans += candidate.selected_spans;
        if covered_spans as f64 >= SHARE_MIN * selected_spans as f64 {
            return Some(index + 1);
        }
    }
    None
}

impl Operation {
    fn attributes() -> [Attribute; 3] {
        [Attribute::service(), Intrinsic::Name.into(), Intrinsic::Kind.into()]
    }

    fn condition(&self) -> FieldExpr {
        let [service, name, kind] = Self::attributes();
        FieldExpr::all([self.service.is_in(&service), self.name.is_in(&name), self.kind.is_in(&kind)])
    }
}

impl Candidate {
    /// The share of its spans that are selected.
    fn selection_rate(&self) -> f64 {
        self.selected_spans as f64 / self.spans.unwrap_or(self.selected_spans) as f64
    }
}
