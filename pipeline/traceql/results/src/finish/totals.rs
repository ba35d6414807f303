//! The accuracy of counts that a caller has added up from several series and steps.

use vivace_proto::internal::Moments;

use super::estimator::{Estimator, Item};
use super::margin::Accuracy;
use super::unseen::Unseen;

impl Accuracy {
    /// That of counts of any spans, each given with its variance.
    pub fn of_totals(counts: impl Iterator<Item = (u64, f64)>, one_in: u64) -> Self {
        Self::of_counts(counts, estimator_of_totals(one_in))
    }

    /// The same for failed spans, which are drawn by their own weights. Counts that the sample has whole do not make
    /// the typical margin smaller.
    pub fn of_failed_totals(counts: impl Iterator<Item = (u64, f64)>, one_in: u64) -> Self {
        let estimator =
            Estimator { counts_rare_spans: true, ordinary_spans: 0.0, ..estimator_of_totals(one_in) };
        Self::of_counts(counts, estimator)
    }

    fn of_counts(counts: impl Iterator<Item = (u64, f64)>, estimator: Estimator) -> Self {
        let mut points = Vec::new();
        for (count, count_variance) in counts {
            let moments = Moments { count_variance, ..Moments::default() };
            let item = Item { spans: count as f64, moments, ..Item::default() };
            points.extend(estimator.counts(&[item]).into_iter().map(|margin| (item.spans, margin)));
        }

        let has_matches = !points.is_empty();
        let uncertain = points.iter().copied().filter(|(_, margin)| margin.low < margin.high);
        let margin = Self::of(uncertain, has_matches).margin.or(has_matches.then_some(0.0));
        Self { margin, ..Self::of(points.into_iter(), has_matches) }
    }
}

fn estimator_of_totals(one_in: u64) -> Estimator {
    Estimator {
        one_in: one_in as f64,
        intervals: 1,
        is_unsigned: true,
        counts_rare_spans: false,
        ordinary_spans: f64::INFINITY,
        unseen: Unseen::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_that_of_the_counts_that_the_sample_has_in_part() {
        let whole = (3, 0.0);
        // 400 spans with a weight of 10.
        let thinned = (4000, 400.0 * 10.0 * 9.0);

        let accuracy = Accuracy::of_failed_totals([whole, whole, thinned].into_iter(), 512);
        assert!((0.09..0.12).contains(&accuracy.margin.unwrap()), "{accuracy:?}");
        assert_eq!(accuracy.too_few, 0.0);

        assert_eq!(Accuracy::of_failed_totals([whole].into_iter(), 512).margin, Some(0.0));
        assert!(!Accuracy::of_failed_totals(std::iter::empty(), 512).has_matches);
    }
}
