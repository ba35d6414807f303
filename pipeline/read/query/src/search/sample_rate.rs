//! The hint `sample` of a metrics query: which share of the traces is read.
//! Does not own: choosing the traces, and scaling their counts (querier).

use vivace_proto::internal::SampleRate;
use vivace_traceql::ast::{Body, Literal, MetricsExpr, MetricsFunction, Query};

use crate::QueryError;

/// Tempo's names of the hint. Here all of them sample traces.
pub const SAMPLE_HINTS: [&str; 3] = ["sample", "trace_sample", "span_sample"];
/// `sample=true` reads between this many spans and twice as many.
const SPANS_READ: f64 = 250_000.0;
/// A larger share than one in N would save little.
const ONE_IN_MIN: u32 = 4;
/// A smaller part of a row group than one in N costs no less, so row groups are skipped instead.
const TRACES_ONE_IN_MAX: u32 = 8;
/// With `sample=true`, each side of a comparison has this many spans, or else more is read.
const SIDE_SPANS_MIN: u64 = 200;
/// When more is read, the rate aims at this many spans of the smaller side.
const SIDE_SPANS_TARGET: u64 = 2 * SIDE_SPANS_MIN;

/// What a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SampleHint {
    /// All traces.
    Exact,
    /// `sample=0.1`: one trace in N.
    Fixed(u32),
    /// `sample=true` on `compare()`. Other functions stay exact: they read little, and their curves would be noisy.
    Adaptive,
}

impl SampleHint {
    /// The last such hint of the query. Like any hint, it is ignored if its value means nothing.
    pub(super) fn of(query: &Query) -> Self {
        let is_comparison = matches!(
            query.body,
            Body::Metrics(MetricsExpr::Pipeline { function: MetricsFunction::Compare { .. }, .. })
        );
        let last_hint = query.hints.iter().rev().find(|(name, _)| SAMPLE_HINTS.contains(&name.as_str()));

        match last_hint {
            Some((_, Literal::Bool(true))) if is_comparison => Self::Adaptive,
            Some((_, Literal::Float(share))) if *share > 0.0 => Self::Fixed(share.recip().round() as u32),
            _ => Self::Exact,
        }
    }

    /// The rate to begin with; none if all traces are read.
    pub(super) fn first_rate(
        self,
        spans_in_range: impl FnOnce() -> Result<f64, QueryError>,
    ) -> Result<Option<SampleRate>, QueryError> {
        Ok(match self {
            Self::Exact | Self::Fixed(0 | 1) => None,
            Self::Fixed(traces_one_in) => Some(SampleRate { traces_one_in, row_groups_one_in: 1 }),
            Self::Adaptive => rounded_rate((spans_in_range()? / SPANS_READ) as u64),
        })
    }

    /// The rate that the estimated spans of a comparison's smaller side call for. It is `rate` if that was enough.
    pub(super) fn corrected_rate(self, rate: SampleRate, smaller_side: u64) -> Option<SampleRate> {
        if self != Self::Adaptive {
            return Some(rate);
        }

        let spans_read = smaller_side / rate.one_in();
        if spans_read >= SIDE_SPANS_MIN {
            return Some(rate);
        }

        // A side of which nothing was found may be just too small for this rate.
        let side_spans = smaller_side.max(rate.one_in());
        rounded_rate(side_spans / SIDE_SPANS_TARGET)
    }
}

/// A rate that reads at least one trace in `one_in_max`; none if sampling would save little.
fn rounded_rate(one_in_max: u64) -> Option<SampleRate> {
    // A power of two mostly stays the same while the range moves, so cached results of blocks stay valid.
    let exponent = one_in_max.checked_ilog2()?.min(u32::BITS - 1);
    let one_in = 1_u32 << exponent;
    if one_in < ONE_IN_MIN {
        return None;
    }

    let traces_one_in = one_in.min(TRACES_ONE_IN_MAX);
    Some(SampleRate { traces_one_in, row_groups_one_in: one_in / traces_one_in })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_in(query: &str, spans: f64) -> Option<u64> {
        let hint = SampleHint::of(&vivace_traceql::parse(query).unwrap());
        hint.first_rate(|| Ok(spans)).unwrap().map(SampleRate::one_in)
    }

    #[test]
    fn only_what_is_asked_for_and_large_is_sampled() {
        assert_eq!(one_in("{} | compare({})", 1e9), None);
        assert_eq!(one_in("{} | compare({}) with(sample=true)", 9e5), None);
        assert_eq!(one_in("{} | compare({}) with(sample=true)", 27e6), Some(64));
        assert_eq!(one_in("{} | rate() with(sample=true)", 1e9), None);
        assert_eq!(one_in("{} | rate() with(trace_sample=0.1)", 1.0), Some(10));
        assert_eq!(one_in("{} | rate() with(sample=7.5)", 1e9), None);
    }

    #[test]
    fn more_is_read_if_a_side_is_small() {
        let rate = rounded_rate(64).unwrap();
        let corrected = |spans| SampleHint::Adaptive.corrected_rate(rate, spans).map(SampleRate::one_in);

        assert_eq!(corrected(20_000), Some(64));
        assert_eq!(corrected(6400), Some(16));
        assert_eq!(corrected(640), None);
        assert_eq!(corrected(0), None);
    }
}
