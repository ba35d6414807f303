//! Chooses the partitions that a sample is drawn from: the first stage of a two-stage cluster sample.
//! A hash of its id gives a trace its partition, so one partition is a fair sample of all that shared its traffic.

use std::collections::BTreeMap;

use vivace_model::{IndirectSort, Partition};

/// Maximum relative distance from the median at which a partition counts as having shared the same traffic.
/// The others were in the tenant's shard at other times, so no partition stands for them.
const DEVIATION_MAX: f64 = 0.25;

/// The fewest partitions that have `spans_min` spans, each with the number of partitions that it stands for.
pub(super) fn choose(spans: &BTreeMap<Partition, f64>, spans_min: f64) -> BTreeMap<Partition, f64> {
    let mut weights: BTreeMap<_, _> = spans.keys().map(|partition| (*partition, 1.0)).collect();

    let mut sizes: Vec<f64> = spans.values().copied().filter(|size| *size > 0.0).collect();
    sizes.sort_by(f64::total_cmp);
    let Some(&median) = sizes.get(sizes.len() / 2) else { return weights };

    let deviation = |partition: &Partition| (spans[partition] / median - 1.0).abs();
    let mut alike: Vec<_> =
        spans.keys().copied().filter(|partition| deviation(partition) <= DEVIATION_MAX).collect();
    alike.indirect_sort_by(|left, right| deviation(left).total_cmp(&deviation(right)));

    let needed = (spans_min / median).ceil() as usize;
    let (chosen, skipped) = alike.split_at(needed.min(alike.len()));
    for partition in chosen {
        weights.insert(*partition, alike.len() as f64 / chosen.len() as f64);
    }
    for partition in skipped {
        weights.remove(partition);
    }
    weights
}

#[cfg(test)]
mod tests {
    use super::*;

    fn weights(spans: &[f64], spans_min: f64) -> Vec<f64> {
        let spans: BTreeMap<_, _> = (0..).map(Partition).zip(spans.iter().copied()).collect();
        let chosen = choose(&spans, spans_min);
        spans.keys().map(|partition| chosen.get(partition).copied().unwrap_or(0.0)).collect()
    }

    #[test]
    fn the_most_typical_partitions_stand_for_all() {
        let spans = [90.0, 100.0, 110.0, 99.0];

        assert_eq!(weights(&spans, 50.0), [0.0, 4.0, 0.0, 0.0]);
        assert_eq!(weights(&spans, 150.0), [0.0, 2.0, 0.0, 2.0]);
        assert_eq!(weights(&spans, f64::INFINITY), [1.0; 4]);
    }

    #[test]
    fn a_former_shard_and_a_partition_without_blocks_stand_for_themselves() {
        assert_eq!(weights(&[900.0, 100.0, 100.0, 100.0, 0.0], 50.0), [1.0, 3.0, 0.0, 0.0, 1.0]);
        assert_eq!(weights(&[0.0, 0.0], 50.0), [1.0, 1.0]);
    }
}
