//! Bounds the cardinality of a rollup, so that ids in names or routes cannot make it as large as its spans.
//! Owns: the budget of a service, and which of its values become unknown when it is exceeded.
//! Guarantee: a service within its budget keeps all its values, whatever other services send.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;

use super::tuples::{Column, Groups, Tuples};
use super::{Rollup, TupleValue};

/// A service may have one of this many shares of all tuples.
const SERVICE_SHARES: usize = 32;
/// The least budget of a service, in tuples. Budgets shrink towards it while all services together have too many.
const SERVICE_TUPLES_MIN: usize = 64;
/// A value counts as one more tuple for every this many bytes.
const TUPLE_BYTES: usize = 256;

/// The tuples of one service.
#[derive(Clone, Default)]
struct Service {
    tuples: Vec<u32>,
    /// What they take of its budget.
    size: usize,
    budget: usize,
}

/// The tuples of a rollup after one step towards its budget, still at their indexes; none if no step is left to take.
/// In each service that exceeds its budget, the rarer half of the values of one dimension becomes unknown.
pub(super) fn without_rarest_values(rollup: &Rollup, tuples_max: usize) -> Option<Tuples> {
    let tuples = &rollup.tuples;
    let oversized = oversized_services(tuples, tuples_max);
    if oversized.is_empty() {
        return None;
    }

    let mut spans_by_tuple = vec![0; tuples.len()];
    for cell in &rollup.cells {
        spans_by_tuple[cell.tuple as usize] += cell.count;
    }

    let mut unknown_by_dimension: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for service in oversized {
        if let Some((dimension, rare)) = service.rarest_values(tuples, &spans_by_tuple) {
            unknown_by_dimension.entry(dimension).or_default().extend(rare);
        }
    }
    if unknown_by_dimension.is_empty() {
        return None;
    }

    Some(tuples.map(tuples.len(), |dimension, column| match unknown_by_dimension.get(&dimension) {
        Some(rare) => Arc::new(column.with_unknown(rare)),
        None => Arc::clone(column),
    }))
}

fn oversized_services(tuples: &Tuples, tuples_max: usize) -> Vec<Service> {
    let Some(names) = tuples.columns().first() else { return Vec::new() };

    let mut services = vec![Service::default(); names.values().len()];
    for (tuple, size) in (0..).zip(sizes_of(tuples)) {
        let service = &mut services[names.code(tuple) as usize];
        service.tuples.push(tuple);
        service.size += size;
    }

    let total_within = |budget: usize| services.iter().map(|service| service.size.min(budget)).sum::<usize>();
    let mut budget = SERVICE_TUPLES_MIN.max(tuples_max / SERVICE_SHARES);
    while budget > SERVICE_TUPLES_MIN && total_within(budget) > tuples_max {
        budget /= 2;
    }

    let oversized = services.into_iter().filter(|service| service.size > budget);
    oversized.map(|service| Service { budget, ..service }).collect()
}

/// What each tuple takes of the budget of its service.
fn sizes_of(tuples: &Tuples) -> Vec<usize> {
    let extra_size = |value: Option<&TupleValue>| value.map_or(0, TupleValue::bytes) / TUPLE_BYTES;

    let mut sizes = vec![1; tuples.len()];
    for (_, column) in tuples.distinct_columns() {
        if column.values().iter().any(|value| extra_size(value.as_ref()) > 0) {
            for (tuple, size) in (0..).zip(&mut sizes) {
                *size += extra_size(column.value(tuple));
            }
        }
    }
    sizes
}

impl Service {
    /// Of the dimensions that are not spared, the one in which it has most values, and the tuples that have the rarer
    /// half of them. Values that are equally rare go together, so all ids go at once. None if it has one value in each
    /// dimension.
    fn rarest_values(&self, tuples: &Tuples, spans_by_tuple: &[u64]) -> Option<(usize, Vec<u32>)> {
        let spared = self.spared_dimensions(tuples);
        let (dimension, column, mut spans_by_code) = tuples
            .distinct_columns()
            .filter(|(_, column)| !column.is_constant())
            .map(|(dimension, column)| (dimension, column, self.spans_by_code(column, spans_by_tuple)))
            .filter(|(.., spans_by_code)| spans_by_code.len() > 1)
            .max_by_key(|(dimension, _, spans_by_code)| (*dimension >= spared, spans_by_code.len()))?;
        spans_by_code.retain(|code, _| column.values()[*code as usize].is_some());

        let mut counts: Vec<u64> = spans_by_code.values().copied().collect();
        counts.sort_unstable();
        let median = *counts.get(counts.len().saturating_sub(1) / 2)?;

        let is_rare =
            |tuple: &u32| spans_by_code.get(&column.code(*tuple)).is_some_and(|spans| *spans <= median);
        Some((dimension, self.tuples.iter().copied().filter(is_rare).collect()))
    }

    /// How many of the first dimensions have, with the weight, at most half of its budget in tuples. Queries need the
    /// first ones most, so a host must not cost the name its values only because their product is large.
    ///
    /// 0 if all are within that: then large values exceed the budget, wherever they are.
    fn spared_dimensions(&self, tuples: &Tuples) -> usize {
        let own = tuples.select(&self.tuples);
        let Some((weights, dimensions)) = own.columns().split_last() else { return 0 };

        let exceeds_half = |last: &usize| {
            let columns = dimensions[..=*last].iter().chain([weights]).map(Arc::as_ref);
            Groups::by(columns, own.len()).first_tuples.len() > self.budget / 2
        };

        let varying = own.distinct_columns().filter(|(_, column)| !column.is_constant());
        let positions = varying.map(|(position, _)| position);
        positions.take_while(|position| *position < dimensions.len()).find(exceeds_half).unwrap_or(0)
    }

    fn spans_by_code(&self, column: &Column, spans_by_tuple: &[u64]) -> HashMap<u32, u64, RandomState> {
        let mut spans_by_code: HashMap<u32, u64, RandomState> = HashMap::default();
        for &tuple in &self.tuples {
            *spans_by_code.entry(column.code(tuple)).or_default() += spans_by_tuple[tuple as usize];
        }
        spans_by_code
    }
}
