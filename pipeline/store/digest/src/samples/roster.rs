//! Which traces are drawn, and the list of those that have a better chance than others.
//!
//! Each trace has a random number between 0 and 1: a hash of its id. It is drawn if that is below its chance, the
//! inverse of its weight. Rare traces are chosen by priority sampling (Duffield, Lund and Thorup): they are ordered by
//! their random number times how common their class is, and the first that exceeds the budget sets all chances.
//!
//! Guarantee: the weight of a drawn trace would be the same with any other random number that draws it. That keeps
//! estimates unbiased, however often a roster is thinned.

use hashbrown::{HashMap, HashSet};
use prost::Message;
use vivace_traceql_results::{Extent, LargeTraces, OrdinaryTraces};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A trace with more spans in a block is in no tier: it would outweigh all others, or be missed without a sign.
pub const TRACE_ROWS_MAX: u32 = 32_768;

/// A trace with more spans is large: a sample may miss a few of them, and with them a good part of all spans.
pub(super) const SMALL_TRACE_ROWS_MAX: u32 = 1024;

/// Large values raise a trace's handicap by one for each time that they count as this many spans.
const ROWS_PER_HANDICAP: u32 = 16;
/// A trace takes at most one part in this many of a budget for its large values, so that a single error always fits.
const BUDGET_PARTS: u64 = 4;

/// The last bits of a [kind of fragment](SpanSummary::entry) say whether it has failed, and whether it is slow.
pub(super) const OUTCOME_BITS: u32 = 2;

/// Any seed that neither partitions nor senders sample by.
const SEED: u64 = 0x7361_6d70_6c65_7331;

/// Whether the trace is in a sample in which it would have this weight.
#[must_use]
pub fn is_drawn(trace_id: &[u8; 16], weight: u32) -> bool {
    random_number(trace_id).checked_mul(weight.into()).is_some()
}

/// In units of 2^-64.
pub(super) fn random_number(trace_id: &[u8; 16]) -> u64 {
    xxh3_64_with_seed(trace_id, SEED)
}

/// The traces to which the usual weight of a tier does not apply.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Roster {
    /// Each is drawn with its own weight. Where the usual weight is lower, that counts instead.
    #[prost(message, repeated, tag = "1")]
    pub(super) rare: Vec<Member>,
    /// Those with more than [`TRACE_ROWS_MAX`] spans.
    #[prost(message, repeated, tag = "2")]
    pub(super) oversized: Vec<Member>,
    /// All others with more than [`SMALL_TRACE_ROWS_MAX`], drawn or not. Only the densest tier lists them.
    #[prost(message, repeated, tag = "3")]
    pub(super) large: Vec<Member>,
    /// All traces that are not rare, or once were not.
    #[prost(message, required, tag = "4")]
    pub(super) ordinary: OrdinaryTraces,
    /// Those that the usual chance draws. They show which kinds of fragments have others.
    #[prost(message, repeated, tag = "5")]
    pub(super) usual: Vec<UsualFragment>,
}

/// The spans in one row group of a trace that the usual chance draws.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(super) struct UsualFragment {
    /// The random number of its trace.
    #[prost(fixed64, tag = "1")]
    pub(super) trace: u64,
    /// See [`SpanSummary::entry`].
    #[prost(fixed32, tag = "2")]
    pub(super) entry: u32,
}

/// The spans of a trace in one row group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Member {
    /// The halves of its id, as big-endian numbers.
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
    #[prost(uint32, tag = "3")]
    pub(super) rows: u32,
    #[prost(uint32, tag = "4")]
    pub(super) weight: u32,
    /// A hash of the class of its rarest span.
    #[prost(fixed32, tag = "5")]
    class: u32,
    /// Its class counts as this many times more common than it is.
    #[prost(uint32, tag = "6")]
    handicap: u32,
    #[prost(message, required, tag = "7")]
    pub(super) spans: SpanSummary,
    /// Its large values count as so many spans.
    #[prost(uint32, tag = "8")]
    value_rows: u32,
}

/// What weights and margins need to know of the spans of a member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct SpanSummary {
    /// The earliest start, in Unix nanoseconds.
    #[prost(sfixed64, tag = "1")]
    pub(super) start_min: i64,
    /// How much later the last one starts.
    #[prost(uint64, tag = "2")]
    pub(super) start_spread: u64,
    #[prost(uint64, tag = "3")]
    pub(super) longest_nanos: u64,
    #[prost(uint32, tag = "4")]
    pub(super) failed: u32,
    /// The bits of the services of the failed ones.
    #[prost(fixed64, tag = "5")]
    pub(super) failed_services: u64,
    /// Servers and consumers.
    #[prost(uint32, tag = "6")]
    pub(super) served: u32,
    /// The sum of all durations.
    #[prost(uint64, tag = "7")]
    pub(super) nanos: u64,
    #[prost(bool, tag = "8")]
    pub(super) lacks_root: bool,
    /// The kind of fragment: a hash of the operation of its first span and of its lack of a root, then its outcome.
    #[prost(fixed32, tag = "9")]
    pub(super) entry: u32,
}

impl UsualFragment {
    pub(super) fn is_drawn(self, weight: u32) -> bool {
        self.trace.checked_mul(weight.into()).is_some()
    }
}

impl Member {
    /// A trace that stands for itself alone.
    pub(super) const fn new(id: [u8; 16], rows: u32, class: u32, handicap: u32, spans: SpanSummary) -> Self {
        let id = u128::from_be_bytes(id);
        let id_high = (id >> 64) as u64;
        let id_low = id as u64;
        Self { id_high, id_low, rows, weight: 1, class, handicap, spans, value_rows: 0 }
    }

    /// The same with large values that count as so many spans. It displaces more others then.
    pub(super) const fn with_values(self, value_rows: u32) -> Self {
        let factor = 1 + value_rows.saturating_sub(self.rows) / ROWS_PER_HANDICAP;
        Self { value_rows, handicap: self.handicap.saturating_mul(factor), ..self }
    }

    /// What it takes of a budget of so many spans.
    fn cost(&self, rows_max: u64) -> u64 {
        u64::from(self.value_rows).min(rows_max / BUDGET_PARTS).max(self.rows.into())
    }

    pub(super) const fn id(&self) -> [u8; 16] {
        ((self.id_high as u128) << 64 | self.id_low as u128).to_be_bytes()
    }

    pub(super) const fn is_large(&self) -> bool {
        self.rows > SMALL_TRACE_ROWS_MAX
    }

    pub(super) const fn as_ordinary(&self) -> OrdinaryTraces {
        let SpanSummary { failed, failed_services, longest_nanos, .. } = self.spans;
        OrdinaryTraces { failed_spans: failed as u64, failed_services, longest_nanos }
    }

    fn as_large(&self) -> LargeTraces {
        let SpanSummary { failed, served, longest_nanos, nanos, .. } = self.spans;
        let extent = |spans: u32| {
            let nanos_max = nanos.min(longest_nanos.saturating_mul(spans.into()));
            Extent::of_trace(spans.into(), nanos_max as f64)
        };
        LargeTraces {
            all: extent(self.rows),
            failed: extent(failed),
            served: extent(served),
            roots: extent(1),
        }
    }
}

/// The sums of these members; none if there are none.
pub(super) fn sum_up<'a>(members: impl IntoIterator<Item = &'a Member>) -> Option<LargeTraces> {
    members.into_iter().map(Member::as_large).reduce(|mut sums, member| {
        sums.add(&member, 1.0);
        sums
    })
}

/// A member that competes for the budget.
struct Candidate {
    member: Member,
    /// The estimated traces of its class, times its handicap.
    commonness: f64,
    /// The lowest comes first.
    priority: f64,
}

impl Roster {
    pub(super) fn append(&mut self, mut other: Self) {
        self.rare.append(&mut other.rare);
        self.oversized.append(&mut other.oversized);
        self.large.append(&mut other.large);
        self.ordinary.add(other.ordinary);
        self.usual.append(&mut other.usual);
    }

    /// The large members that are not rare.
    pub(super) fn ordinary_large(&self) -> impl Iterator<Item = &Member> {
        let fragment = |member: &Member| (member.id(), member.spans.start_min);
        let rare: HashSet<_> = self.rare.iter().filter(|member| member.is_large()).map(fragment).collect();
        self.large.iter().filter(move |member| !rare.contains(&fragment(member)))
    }

    /// Lowers the chances of small rare traces until their spans are at most `rows_max`, most of all in common classes.
    pub(super) fn thin(&mut self, rows_max: u64) {
        let small = self.rare.extract_if(.., |member| !member.is_large()).collect();

        // A trace that fills the budget would displace all others.
        self.draw_again(small, rows_max, rows_max / 2);
    }

    /// The same for large ones. They have a budget of their own, so that they need not displace a hundred others.
    pub(super) fn thin_large(&mut self, rows_max: u64) {
        let large = self.rare.extract_if(.., |member| member.is_large()).collect();
        self.draw_again(large, rows_max, rows_max);
    }

    /// Makes each of these members a rare trace or an ordinary one.
    fn draw_again(&mut self, mut members: Vec<Member>, rows_max: u64, trace_rows_max: u64) {
        for member in members.extract_if(.., |member| u64::from(member.rows) > trace_rows_max) {
            self.ordinary.add(member.as_ordinary());
        }

        let candidates = candidates(&members);
        let mut rows = 0;
        let exceeds_budget = |candidate: &Candidate| {
            rows += candidate.member.cost(rows_max);
            rows > rows_max
        };
        let Some(first_excluded) = candidates.iter().position(exceeds_budget) else {
            self.rare.append(&mut members);
            return;
        };
        let threshold = candidates[first_excluded].priority;

        for Candidate { member, commonness, .. } in &candidates[..first_excluded] {
            let weight = member.weight.max((commonness / threshold).ceil() as u32);
            // Rounding up has lowered the chance further.
            if is_drawn(&member.id(), weight) {
                self.rare.push(Member { weight, ..*member });
            } else {
                self.ordinary.add(member.as_ordinary());
            }
        }

        for excluded in &candidates[first_excluded..] {
            self.ordinary.add(excluded.member.as_ordinary());
        }
        self.rare.shrink_to_fit();
    }
}

/// The members in the order of their priorities.
fn candidates(members: &[Member]) -> Vec<Candidate> {
    let mut class_traces = HashMap::<u32, u64>::new();
    for member in members {
        *class_traces.entry(member.class).or_default() += u64::from(member.weight);
    }

    let candidate = |member: &Member| {
        let commonness = class_traces[&member.class] as f64 * f64::from(member.handicap);
        let random = random_number(&member.id()) as f64 / u64::MAX as f64;
        Candidate { member: *member, commonness, priority: random * commonness }
    };
    let mut candidates: Vec<_> = members.iter().map(candidate).collect();
    candidates.sort_unstable_by(|candidate, other| candidate.priority.total_cmp(&other.priority));
    candidates
}
