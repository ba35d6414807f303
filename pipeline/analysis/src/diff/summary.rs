//! The difference of two traces in numbers: of the whole, and of each service that has changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use vivace_traceql::ast::Status;

use super::pairs::Tree;
use super::{Milliseconds, Patch, has_drifted};
use crate::plain::status_of;

/// The totals of a diff.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary<'a> {
    duration_ms: Sides<Milliseconds>,
    #[serde(flatten)]
    totals: Totals,
    changed_services: Vec<&'a str>,
    /// The changed ones. Those whose self time has changed most come first.
    services: Vec<Service<'a>>,
}

#[derive(Debug, Serialize)]
struct Service<'a> {
    name: &'a str,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Totals {
    spans: Sides<usize>,
    errors: Sides<usize>,
    self_time_ms: Sides<Milliseconds>,
    modified: usize,
    added: usize,
    removed: usize,
}

#[derive(Debug, Default, Serialize)]
struct Sides<T> {
    base: T,
    compare: T,
}

impl<T> Sides<T> {
    const fn of(&mut self, side: usize) -> &mut T {
        if side == 0 { &mut self.base } else { &mut self.compare }
    }
}

impl<'a> Summary<'a> {
    pub(super) fn of(trees: &[Tree<'a>; 2], patch: &Patch<'a>) -> Self {
        let [modified, added, removed] = [&patch.modified, &patch.added, &patch.removed].map(Vec::len);
        let mut totals = Totals { modified, added, removed, ..Totals::default() };
        let mut services = BTreeMap::<_, Totals>::new();
        for (side, tree) in trees.iter().enumerate() {
            for (row, node) in tree.spans().iter().enumerate() {
                let self_time = tree.self_time(row);
                for totals in [&mut totals, services.entry(node.data.service).or_default()] {
                    *totals.spans.of(side) += 1;
                    *totals.errors.of(side) += usize::from(status_of(node.data.span).0 == Status::Error);
                    let Milliseconds(sum) = totals.self_time_ms.of(side);
                    *sum = sum.saturating_add(self_time);
                }
            }
        }
        patch.modified.iter().for_each(|span| services.entry(span.service).or_default().modified += 1);
        patch.added.iter().for_each(|span| services.entry(span.service).or_default().added += 1);
        patch.removed.iter().for_each(|span| services.entry(span.service).or_default().removed += 1);
        services.retain(|_, own| {
            own.modified + own.added + own.removed > 0
                || has_drifted([own.self_time_ms.base, own.self_time_ms.compare])
        });
        let changed_services = services.keys().copied().collect();
        let mut services: Vec<_> =
            services.into_iter().map(|(name, totals)| Service { name, totals }).collect();
        services.sort_by_key(|it| {
            Reverse(it.totals.self_time_ms.base.0.abs_diff(it.totals.self_time_ms.compare.0))
        });
        let [base, compare] =
            trees.each_ref().map(Tree::time_range).map(|time| Milliseconds(time.end - time.start));
        Self { duration_ms: Sides { base, compare }, totals, changed_services, services }
    }
}
