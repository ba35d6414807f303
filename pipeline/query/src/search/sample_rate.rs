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

/// What a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SampleHint {
    Exact,
    /// `sample=0.1`: one trace in N.
    Fixed(u32),
    /// `sample=true` on `compare()`. Other functions stay exact: they read little, and their curves would be noisy.
    Adaptive,
}

impl SampleHint {
    /// As all hints, one with a value that means nothing is ignored.
    pub(super) fn of(query: &Query) -> Self {
        let compares = matches!(
            query.body,
            Body::Metrics(MetricsExpr::Pipeline { function: MetricsFunction::Compare { .. }, .. })
        );
        match query.hints.iter().rev().find(|(name, _)| SAMPLE_HINTS.contains(&name.as_str())) {
            Some((_, Literal::Bool(true))) if compares => Self::Adaptive,
            Some((_, Literal::Float(share))) if *share > 0.0 => Self::Fixed(share.recip().round() as u32),
            _ => Self::Exact,
        }
    }

    /// The rate to begin with, given the spans of the range; none: all are read.
    pub(super) fn rate(
        self,
        spans: impl FnOnce() -> Result<f64, QueryError>,
    ) -> Result<Option<SampleRate>, QueryError> {
        Ok(match self {
            Self::Exact | Self::Fixed(0 | 1) => None,
            Self::Fixed(traces_one_in) => Some(SampleRate { traces_one_in, row_groups_one_in: 1 }),
            Self::Adaptive => at_most((spans()? / SPANS_READ) as u64),
        })
    }

    /// The rate that the estimated spans of a comparison's smaller side call for. It is `rate` if that was enough.
    pub(super) fn corrected(self, rate: SampleRate, smaller_side: u64) -> Option<SampleRate> {
        let is_enough = self != Self::Adaptive || smaller_side / rate.one_in() >= SIDE_SPANS_MIN;
        // A side of which nothing was found may be just too small for this rate.
        if is_enough { Some(rate) } else { at_most(smaller_side.max(rate.one_in()) / (2 * SIDE_SPANS_MIN)) }
    }
}

/// A power of two mostly stays the same while the range moves, so cached results of blocks stay valid.
fn at_most(one_in: u64) -> Option<SampleRate> {
    let one_in = 1_u32 << one_in.checked_ilog2()?.min(u32::BITS - 1);
    let traces_one_in = one_in.min(TRACES_ONE_IN_MAX);
    (one_in >= ONE_IN_MIN).then_some(SampleRate { traces_one_in, row_groups_one_in: one_in / traces_one_in })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_in(query: &str, spans: f64) -> Option<u64> {
        SampleHint::of(&vivace_traceql::parse(query).unwrap())
            .rate(|| Ok(spans))
            .unwrap()
            .map(SampleRate::one_in)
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
        let corrected =
            |spans| SampleHint::Adaptive.corrected(at_most(64).unwrap(), spans).map(SampleRate::one_in);
        assert_eq!([20_000, 6400, 640, 0].map(corrected), [Some(64), Some(16), None, None]);
    }
}
