//! Weighted subsampling: reduces drawn traces to a smaller sample that stands for the same traces.
//! Owns: the chance of each trace to stay. Does not own: finding traces (`collect`), or reading their spans.
//! Guarantee: the result does not depend on the order of the traces.

use hashbrown::HashMap;
use vivace_proto::internal::DrawnTrace;

/// Traces that have the same outcome and about the same duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Stratum {
    /// Whether they have failed.
    pub failed: bool,
    /// They took at most 2 to this power in nanoseconds, and more than half of that: a bucket of a histogram.
    pub exponent: u32,
}

impl Stratum {
    /// The stratum of a span that took this many nanoseconds.
    #[must_use]
    pub const fn new(failed: bool, duration: u64) -> Self {
        Self { failed, exponent: u64::BITS - duration.saturating_sub(1).leading_zeros() }
    }

    /// The stratum of a trace.
    #[must_use]
    pub const fn of(trace: &DrawnTrace) -> Self {
        Self::new(trace.failed, trace.duration)
    }
}

/// Keeps traces whose costs add up to about `budget`, and raises their weights. All stay if they fit.
pub fn thin(traces: &mut Vec<DrawnTrace>, budget: usize, cost: impl Fn(&DrawnTrace) -> usize) {
    if traces.iter().map(&cost).sum::<usize>() <= budget {
        return;
    }
    // Every N-th trace in this order gives each operation nearly its true count, error rate and mean.
    traces.sort_unstable_by_key(|it| (it.operation, it.failed, it.duration, it.id_low, it.id_high));
    let priorities = priorities(traces);
    let costs = traces.iter().map(|trace| cost(trace) as f64);
    let scale = scale_for(priorities.iter().copied().zip(costs).collect(), budget as f64);
    let (mut chances, mut due) = (priorities.into_iter().map(|it| (it * scale).min(1.0)), 0.5);
    traces.retain_mut(|trace| {
        let chance = chances.next().unwrap_or(1.0);
        trace.weight /= chance;
        due += chance;
        let stays = due >= 1.0;
        due -= f64::from(stays);
        stays
    });
}

/// Half of a sample goes by weight. A quarter is shared equally by the strata and a quarter by the operations, so that
/// rare ones stay.
fn priorities(traces: &[DrawnTrace]) -> Vec<f64> {
    let (mut all, mut strata, mut operations) = (0.0, Weights::default(), Weights::default());
    for trace in traces {
        all += trace.weight;
        *strata.entry(Stratum::of(trace)).or_default() += trace.weight;
        *operations.entry(trace.operation).or_default() += trace.weight;
    }
    let priority = |trace: &DrawnTrace| {
        let stratum = strata[&Stratum::of(trace)] * strata.len() as f64;
        let operation = operations[&trace.operation] * operations.len() as f64;
        trace.weight * (2.0 / all + 1.0 / stratum + 1.0 / operation)
    };
    traces.iter().map(priority).collect()
}

type Weights<K> = HashMap<K, f64, ahash::RandomState>;

/// The factor that turns priorities into chances, so that the expected cost is the budget. No chance exceeds 1.
fn scale_for(mut priorities_and_costs: Vec<(f64, f64)>, mut budget: f64) -> f64 {
    priorities_and_costs.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut rest: f64 = priorities_and_costs.iter().map(|(priority, cost)| priority * cost).sum();
    for (priority, cost) in priorities_and_costs {
        if priority * budget < rest {
            break;
        }
        budget -= cost;
        rest -= priority * cost;
    }
    budget / rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_keeps_the_count_the_mean_and_what_is_rare() {
        let trace = |id_low: u64| DrawnTrace {
            id_low,
            weight: 1.0,
            duration: if id_low == 1 { 9_000_000 } else { 1000 + id_low % 977 * 7 },
            failed: id_low == 2,
            operation: u32::from(id_low == 3),
            ..DrawnTrace::default()
        };
        let all: Vec<_> = (0..20_000).map(trace).collect();
        let (mut kept, mut reversed) = (all.clone(), all.iter().rev().copied().collect());
        thin(&mut kept, 3000, |_| 10);
        thin(&mut reversed, 3000, |_| 10);
        assert_eq!((kept.len(), &kept), (300, &reversed));
        assert!((1..=3).all(|rare| kept.contains(&trace(rare))));
        for power in [0, 1] {
            let sum = |traces: &[DrawnTrace]| -> f64 {
                traces.iter().map(|it| it.weight * it.duration.pow(power) as f64).sum()
            };
            assert!((sum(&kept) / sum(&all) - 1.0).abs() < 0.01);
        }
    }
}
