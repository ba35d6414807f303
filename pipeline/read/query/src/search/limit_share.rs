//! How many traces a search asks of each partition at first.
//! Ids are hashed, so each partition has about its share of the first traces. One that has more is searched again.

/// A share is this many standard deviations above the mean.
const DEVIATIONS: f64 = 3.0;
/// One trace shows that a partition has no other among the first; the others make up for the skew of small means.
const SPARE_TRACES: u32 = 3;

/// The traces to ask of each of `partitions`. At most about one search in a hundred needs more of any.
pub(super) fn share_of(limit: u32, partitions: usize) -> u32 {
    // How many of the first traces are in one partition has a binomial distribution.
    let probability = 1.0 / partitions.max(1) as f64;
    let mean = f64::from(limit) * probability;
    let deviation = (mean * (1.0 - probability)).sqrt();

    let upper_bound = mean + DEVIATIONS * deviation;
    (upper_bound as u32).saturating_add(SPARE_TRACES).min(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An upper bound of the chance that a partition has at least `share` of the first `limit` traces.
    fn chance_of_more(limit: u32, partitions: usize, share: u32) -> f64 {
        let probability = 1.0 / partitions as f64;
        let mut chance_of_count = (1.0 - probability).powf(limit.into());
        let mut chance_of_fewer = 0.0;

        for count in 0..share {
            chance_of_fewer += chance_of_count;
            chance_of_count *=
                f64::from(limit - count) / f64::from(count + 1) * probability / (1.0 - probability);
        }

        (1.0 - chance_of_fewer) * partitions as f64
    }

    #[test]
    fn more_partitions_have_smaller_shares() {
        for (partitions, share) in [(0, 20), (1, 20), (2, 19), (4, 13), (16, 7)] {
            assert_eq!(share_of(20, partitions), share, "{partitions} partitions");
        }
    }

    #[test]
    fn a_small_limit_is_not_divided() {
        for limit in 1..=3 {
            assert_eq!(share_of(limit, 4), limit);
        }
    }

    #[test]
    fn partitions_are_seldom_searched_again() {
        for (limit, partitions) in [(20, 2), (20, 4), (20, 16), (50, 4), (200, 16), (1000, 4), (20, 100)] {
            let chance = chance_of_more(limit, partitions, share_of(limit, partitions));
            assert!(chance < 0.02, "{limit} of {partitions}: {chance}");
        }
    }
}
