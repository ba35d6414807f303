//! How many traces a search asks of each partition at first.
//! Ids are hashed, so each partition has about its share of the first traces. One that has more is searched again.

/// Standard deviations above the mean.
const DEVIATIONS: f64 = 3.0;
/// One trace shows that a partition has no other among the first; the others make up for the skew of small means.
const SPARE: u32 = 3;

/// The traces to ask of each of `partitions`. At most about one search in a hundred needs more of any.
pub(super) fn share_of(limit: u32, partitions: usize) -> u32 {
    let part = 1.0 / partitions.max(1) as f64;
    let mean = f64::from(limit) * part;
    let most = mean + DEVIATIONS * (mean * (1.0 - part)).sqrt();
    (most as u32).saturating_add(SPARE).min(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An upper bound of the chance that a partition has at least `share` of the first `limit` traces.
    fn chance_of_more(limit: u32, partitions: usize, share: u32) -> f64 {
        let part = 1.0 / partitions as f64;
        let (mut exactly, mut fewer) = ((1.0 - part).powf(limit.into()), 0.0);
        for count in 0..share {
            fewer += exactly;
            exactly *= f64::from(limit - count) / f64::from(count + 1) * part / (1.0 - part);
        }
        (1.0 - fewer) * partitions as f64
    }

    #[test]
    fn partitions_are_seldom_searched_again() {
        assert_eq!([0, 1, 2, 4, 16].map(|partitions| share_of(20, partitions)), [20, 20, 19, 13, 7]);
        assert_eq!([1, 2, 3].map(|limit| share_of(limit, 4)), [1, 2, 3]);
        for (limit, partitions) in [(20, 2), (20, 4), (20, 16), (50, 4), (200, 16), (1000, 4), (20, 100)] {
            let chance = chance_of_more(limit, partitions, share_of(limit, partitions));
            assert!(chance < 0.02, "{limit} of {partitions}: {chance}");
        }
    }
}
