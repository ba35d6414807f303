//! What stored samples know of the traces that they lack, and how much of that a query may count.
//! Does not own: counting them (vivace-digest), making margins of them (`estimator`).

use prost::Message;
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{BinaryOp, FieldExpr};
use xxhash_rust::xxh3::xxh3_64;

use super::rare_spans::Clue;

/// Once a sample draws this many large traces, their absence is no longer a matter of chance.
const DRAWN_TRACES_MIN: f64 = 5.0;

/// What the stored samples of an estimate lack. The default knows nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Omissions {
    /// Large traces that have only the usual chance. A sample mostly has none of them, or too many.
    pub large: LargeTraces,
    /// Traces that are too large for any sample.
    pub oversized: LargeTraces,
    /// None if some failed and slow traces never had a better chance.
    pub ordinary: Option<OrdinaryTraces>,
    /// Whether margins must not depend on the kind, status or duration of a span, because a mask may hide it.
    pub is_masked: bool,
    /// Rollups have counted the spans that start before this time, except for a few gaps.
    pub counted_until: Option<UnixNanos>,
}

/// The spans of some large traces.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct LargeTraces {
    /// All of them.
    #[prost(message, required, tag = "1")]
    pub all: Extent,
    /// The failed ones.
    #[prost(message, required, tag = "2")]
    pub failed: Extent,
    /// Servers and consumers.
    #[prost(message, required, tag = "3")]
    pub served: Extent,
    /// The longest of each trace, which stands for its root.
    #[prost(message, required, tag = "4")]
    pub roots: Extent,
}

/// Some spans of each of several traces.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Extent {
    /// Their number.
    #[prost(message, required, tag = "1")]
    pub spans: Sums,
    /// At least their durations.
    #[prost(message, required, tag = "2")]
    pub nanos: Sums,
}

/// A number that each of several traces has.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Sums {
    /// The sum of the numbers.
    #[prost(double, tag = "1")]
    pub total: f64,
    /// The sum of their squares.
    #[prost(double, tag = "2")]
    pub squares: f64,
}

/// The traces that are not among the rare ones of a sample. Some may be counted twice.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct OrdinaryTraces {
    /// Their failed spans.
    #[prost(uint64, tag = "1")]
    pub failed_spans: u64,
    /// The [`service_bit`] of each of these.
    #[prost(fixed64, tag = "2")]
    pub failed_services: u64,
    /// The duration of their longest span.
    #[prost(uint64, tag = "3")]
    pub longest_nanos: u64,
}

/// One of 64 bits, by the XXH3 hash of a service's name.
#[must_use]
pub const fn service_bit(name_hash: u64) -> u64 {
    1 << (name_hash % u64::BITS as u64)
}

impl Omissions {
    /// About the spans that may meet the filter in large traces of which a sample may well have none.
    #[must_use]
    pub fn vanishing_spans(&self, one_in: u64, filter: Option<&FieldExpr>) -> f64 {
        let large = self.matching(&self.large, filter).spans;
        let oversized = self.matching(&self.oversized, filter).spans;

        let is_drawn = large.traces() >= DRAWN_TRACES_MIN * one_in as f64;
        if is_drawn { oversized.total } else { oversized.total + large.total }
    }

    /// At most this many spans that meet the filter are in traces of the usual chance; infinite if that is unknown.
    pub(super) fn ordinary_spans(&self, filter: Option<&FieldExpr>) -> f64 {
        let Some((ordinary, filter)) = self.ordinary.zip(filter) else { return f64::INFINITY };
        let clues: Vec<_> = filter.conjuncts().filter_map(Clue::of).collect();

        let is_longer =
            |clue: &Clue<'_>| matches!(clue, Clue::Lasts(nanos) if *nanos > ordinary.longest_nanos);
        let has_failures = |name: &str| service_bit(xxh3_64(name.as_bytes())) & ordinary.failed_services != 0;
        let is_other_service = |clue: &Clue<'_>| matches!(clue, Clue::Service(name) if !has_failures(name));

        if clues.iter().any(is_longer) {
            0.0
        } else if !clues.contains(&Clue::Failed) {
            f64::INFINITY
        } else if clues.iter().any(is_other_service) {
            0.0
        } else {
            ordinary.failed_spans as f64
        }
    }

    /// The spans of some of its traces that may meet the filter.
    pub(super) fn matching(&self, traces: &LargeTraces, filter: Option<&FieldExpr>) -> Extent {
        let Some(filter) = filter else { return traces.all };
        if self.ordinary_spans(Some(filter)) == 0.0 {
            return Extent::default();
        }

        self.meeting(traces, filter)
    }

    fn meeting(&self, traces: &LargeTraces, condition: &FieldExpr) -> Extent {
        match condition {
            FieldExpr::Binary { op: BinaryOp::And, left, right } => {
                self.meeting(traces, left).smaller(self.meeting(traces, right))
            }
            FieldExpr::Binary { op: BinaryOp::Or, left, right } => {
                self.meeting(traces, left).union(self.meeting(traces, right)).smaller(traces.all)
            }
            _ => match Clue::of(condition) {
                Some(Clue::Root) => traces.roots,
                _ if self.is_masked => traces.all,
                Some(Clue::Failed | Clue::FailedByRole) => traces.failed,
                Some(Clue::Request) => traces.served.union(traces.roots).smaller(traces.all),
                Some(Clue::Served) => traces.served,
                Some(Clue::Lasts(nanos)) => traces.all.lasting(nanos),
                Some(Clue::Service(_)) | None => traces.all,
            },
        }
    }
}

impl OrdinaryTraces {
    /// Adds other traces.
    pub fn add(&mut self, other: Self) {
        self.failed_spans = self.failed_spans.saturating_add(other.failed_spans);
        self.failed_services |= other.failed_services;
        self.longest_nanos = self.longest_nanos.max(other.longest_nanos);
    }
}

impl LargeTraces {
    /// Adds a share of other traces.
    pub fn add(&mut self, other: &Self, share: f64) {
        self.all.add(other.all, share);
        self.failed.add(other.failed, share);
        self.served.add(other.served, share);
        self.roots.add(other.roots, share);
    }
}

impl Extent {
    /// That of one trace.
    #[must_use]
    pub fn of_trace(spans: f64, nanos: f64) -> Self {
        let sums = |total: f64| Sums { total, squares: total * total };
        Self { spans: sums(spans), nanos: sums(nanos) }
    }

    fn add(&mut self, other: Self, share: f64) {
        self.spans.add(other.spans, share);
        self.nanos.add(other.nanos, share);
    }

    /// A bound of the spans that are in both.
    fn smaller(self, other: Self) -> Self {
        Self { spans: self.spans.smaller(other.spans), nanos: self.nanos.smaller(other.nanos) }
    }

    /// A bound of the spans that are in either.
    fn union(self, other: Self) -> Self {
        Self { spans: self.spans.union(other.spans), nanos: self.nanos.union(other.nanos) }
    }

    /// A bound of those that last at least so long.
    fn lasting(self, nanos_min: u64) -> Self {
        let nanos_min = nanos_min.max(1) as f64;
        let fitting =
            Sums { total: self.nanos.total / nanos_min, squares: self.nanos.squares / nanos_min.powi(2) };
        Self { spans: self.spans.smaller(fitting), ..self }
    }
}

impl Sums {
    /// So many traces of equal size would have the same sums.
    pub(super) fn traces(self) -> f64 {
        if self.squares > 0.0 { self.total * self.total / self.squares } else { 0.0 }
    }

    fn add(&mut self, other: Self, share: f64) {
        self.total += share * other.total;
        self.squares += share * other.squares;
    }

    const fn smaller(self, other: Self) -> Self {
        Self { total: self.total.min(other.total), squares: self.squares.min(other.squares) }
    }

    /// Both numbers may be large in the same traces.
    fn union(self, other: Self) -> Self {
        let squares = (self.squares.sqrt() + other.squares.sqrt()).powi(2);
        Self { total: self.total + other.total, squares }
    }
}
