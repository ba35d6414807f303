//! The difference of two traces in numbers: of the whole, and of each service that has changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_traceql_syntax::ast::Status;

use super::pairs::Tree;
use super::patch::{Milliseconds, Patch};
use crate::plain::status_of;

/// The totals of a diff.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "DiffSummary")]
pub struct Summary<'a> {
    /// The duration of the trace.
    duration_ms: Sides<Milliseconds>,
    #[serde(flatten)]
    totals: Totals,
    /// The names of the services that have changed.
    changed_services: Vec<&'a str>,
    /// The services that have changed. Those whose self time has changed most come first.
    services: Vec<Service<'a>>,
}

/// The totals of a service that has changed.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ServiceDiff")]
struct Service<'a> {
    /// Its `service.name`.
    name: &'a str,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Totals {
    /// The number of spans.
    spans: Sides<usize>,
    /// The number of failed spans.
    errors: Sides<usize>,
    /// The sum of the times that spans spend outside their children.
    self_time_ms: Sides<Milliseconds>,
    /// The spans that are in both traces, and differ.
    modified: usize,
    /// The spans that only the compared trace has.
    added: usize,
    /// The spans that only the base trace has.
    removed: usize,
}

/// A number of both traces.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(inline)]
struct Sides<T> {
    /// In the base trace.
    base: T,
    /// In the compared trace.
    compare: T,
}

/// One of the two traces.
#[derive(Clone, Copy)]
enum Side {
    Base,
    Compare,
}

impl<T> Sides<T> {
    const fn get_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Base => &mut self.base,
            Side::Compare => &mut self.compare,
        }
    }
}

impl<'a> Summary<'a> {
    pub(super) fn of(base: &Tree<'a>, compare: &Tree<'a>, patch: &Patch<'a>) -> Self {
        let mut totals = Totals {
            modified: patch.modified.len(),
            added: patch.added.len(),
            removed: patch.removed.len(),
            ..Totals::default()
        };
        let mut by_service = BTreeMap::<&str, Totals>::new();

        for (side, tree) in [(Side::Base, base), (Side::Compare, compare)] {
            for (row, node) in tree.spans().iter().enumerate() {
                let (status, _) = status_of(node.data.span);
                let self_time = tree.self_time(row);
                totals.add_span(side, status, self_time);
                by_service.entry(node.data.service).or_default().add_span(side, status, self_time);
            }
        }

        for entry in &patch.modified {
            by_service.entry(entry.service).or_default().modified += 1;
        }
        for entry in &patch.added {
            by_service.entry(entry.service).or_default().added += 1;
        }
        for entry in &patch.removed {
            by_service.entry(entry.service).or_default().removed += 1;
        }
        by_service.retain(|_, totals| totals.has_changed());

        let changed_services = by_service.keys().copied().collect();
        let mut services: Vec<_> =
            by_service.into_iter().map(|(name, totals)| Service { name, totals }).collect();
        services.indirect_sort_by_key(|service| Reverse(service.totals.self_time_change()));

        let duration_ms = Sides { base: duration(base), compare: duration(compare) };
        Self { duration_ms, totals, changed_services, services }
    }
}

impl Totals {
    fn add_span(&mut self, side: Side, status: Status, self_time: u64) {
        *self.spans.get_mut(side) += 1;
        if status == Status::Error {
            *self.errors.get_mut(side) += 1;
        }

        let Milliseconds(sum) = self.self_time_ms.get_mut(side);
        *sum = sum.saturating_add(self_time);
    }

    fn has_changed(&self) -> bool {
        let changed_spans = self.modified + self.added + self.removed;
        changed_spans > 0 || self.self_time_ms.base.has_drifted_to(self.self_time_ms.compare)
    }

    /// By how many nanoseconds the self time has grown or shrunk.
    const fn self_time_change(&self) -> u64 {
        self.self_time_ms.base.0.abs_diff(self.self_time_ms.compare.0)
    }
}

fn duration(tree: &Tree<'_>) -> Milliseconds {
    let time = tree.time_range();
    Milliseconds(time.end - time.start)
}
