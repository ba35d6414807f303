//! The mean request: all requests merged into one tree.
//! Guarantee: the times of its rows, without the background, add up to the mean duration, however many are joined.

use std::collections::{BTreeSet, HashMap};

use vivace_api::explain::{Node, NodeKind, NodeValues};

use super::requests::{BEFORE, NOW, Requests};
use super::words;

/// The largest rows that are kept. The others are joined below their parents.
const ROWS_MAX: usize = 150;
/// The branch above the operations.
const TOP: usize = 0;

pub(super) struct Tree {
    pub(super) nodes: Vec<Node>,
    /// The position of each call's row, unless that was joined.
    rows: Vec<Option<usize>>,
}

/// The calls with the same places from the request down.
#[derive(Default)]
struct Branch {
    parent: usize,
    /// None for joined rows.
    place: Option<usize>,
    background: bool,
    values: [NodeValues; 2],
    /// The time of its subtree. It is never more than that of its parent.
    size: f64,
    /// The nanoseconds from the start of their parents to that of its calls, and their number.
    offsets: (f64, f64),
}

impl Tree {
    /// The rows of the `marked` calls are kept, even if they are small.
    pub(super) fn new(
        requests: &Requests<'_>,
        has_baseline: bool,
        marked: impl Iterator<Item = usize>,
    ) -> Self {
        let (mut branches, branch_of) = merge(requests);
        marked.for_each(|call| branches[branch_of[call]].size += requests.mean_ms[NOW]);
        let mut children = prune(&mut branches);
        let (mut nodes, mut positions) = (Vec::new(), HashMap::new());
        let mut stack = vec![(TOP, 0)];
        while let Some((number, depth)) = stack.pop() {
            let order = |child: &usize| match &branches[*child] {
                Branch { place: None, .. } => f64::INFINITY,
                branch if number == TOP => -branch.size,
                Branch { offsets: (sum, count), .. } => sum / count,
            };
            let mut below = children.remove(&number).unwrap_or_default();
            below.sort_by(|a, b| order(b).total_cmp(&order(a)));
            stack.extend(below.into_iter().map(|child| (child, depth + usize::from(number != TOP))));
            if number != TOP {
                let Branch { place, background, values, .. } = branches[number];
                let place = place.map(|place| requests.places[place]);
                positions.insert(number, nodes.len());
                nodes.push(Node {
                    depth,
                    kind: place.map_or(NodeKind::Rest, |place| place.kind),
                    service: place.map_or("", |place| place.service).into(),
                    name: place.map_or_else(|| "smaller operations".into(), words::row),
                    background,
                    window: values[NOW],
                    baseline: has_baseline.then_some(values[BEFORE]),
                });
            }
        }
        Self { nodes, rows: branch_of.iter().map(|branch| positions.get(branch).copied()).collect() }
    }

    pub(super) fn rows_of(&self, calls: &[usize]) -> Vec<usize> {
        calls.iter().filter_map(|call| self.rows[*call]).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// The branches, parents first, and the branch of each call.
fn merge(requests: &Requests<'_>) -> (Vec<Branch>, Vec<usize>) {
    let (mut branches, mut numbers) = (vec![Branch::default()], HashMap::new());
    let mut branch_of: Vec<usize> = Vec::with_capacity(requests.calls.len());
    for call in &requests.calls {
        let (parent, background) = (call.parent.map_or(TOP, |parent| branch_of[parent]), call.background);
        let number = *numbers.entry((parent, call.place, background)).or_insert_with(|| {
            branches.push(Branch { parent, place: Some(call.place), background, ..Branch::default() });
            branches.len() - 1
        });
        branch_of.push(number);
        let (branch, request) = (&mut branches[number], &requests.all[call.request]);
        let (values, share) = (
            &mut branch.values[request.side],
            call.weight * request.trace.weight / requests.population[request.side],
        );
        values.calls += share;
        values.ms += share * call.critical_ms;
        values.errors += share * f64::from(call.is_origin());
        branch.size += share * call.critical_ms;
        let offset =
            call.parent.map_or(0, |it| call.time.start.saturating_sub(requests.calls[it].time.start));
        branch.offsets = (branch.offsets.0 + offset as f64, branch.offsets.1 + 1.0);
    }
    (branches, branch_of)
}

/// Joins the small branches, and returns the children of those that remain.
fn prune(branches: &mut Vec<Branch>) -> HashMap<usize, Vec<usize>> {
    for number in (1..branches.len()).rev() {
        let Branch { parent, size, .. } = branches[number];
        branches[parent].size += size;
    }
    let mut largest: Vec<usize> = (1..branches.len()).collect();
    largest.sort_by(|a, b| branches[*b].size.total_cmp(&branches[*a].size));
    let kept: BTreeSet<usize> = largest.into_iter().take(ROWS_MAX).collect();
    let (mut children, mut rests) = (HashMap::<usize, Vec<usize>>::new(), HashMap::new());
    let mut nearest_kept = vec![TOP];
    for number in 1..branches.len() {
        let Branch { parent, background, values, .. } = branches[number];
        let above = nearest_kept[parent];
        if kept.contains(&number) {
            nearest_kept.push(number);
            children.entry(above).or_default().push(number);
            continue;
        }
        nearest_kept.push(above);
        let rest = *rests.entry((above, background)).or_insert_with(|| {
            children.entry(above).or_default().push(branches.len());
            branches.push(Branch { parent: above, background, ..Branch::default() });
            branches.len() - 1
        });
        for (sum, values) in branches[rest].values.iter_mut().zip(values) {
            sum.calls += if above == parent { values.calls } else { 0.0 };
            sum.ms += values.ms;
            sum.errors += values.errors;
        }
    }
    children
}
