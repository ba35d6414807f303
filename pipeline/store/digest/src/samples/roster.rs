//! Which traces are drawn, and the list of those that have a better chance than others.
//!
//! Each trace has a random number between 0 and 1: a hash of its id. It is drawn if that is below its chance, the
//! inverse of its weight. Rare traces are chosen by priority sampling (Duffield, Lund and Thorup): they are ordered by
//! their random number times how common their class is, and the first that exceeds the budget sets all chances.
//!
//! Guarantee: the weight of a drawn trace would be the same with any other random number that draws it. That keeps
//! estimates unbiased, however often a roster is thinned.

use hashbrown::HashMap;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A trace with more spans in a block is in no tier: it would outweigh all others, or be missed without a sign.
pub const TRACE_ROWS_MAX: u32 = 32_768;

/// A trace with more spans is large: a sample may miss a few of them, and with them a good part of all spans.
pub(super) const SMALL_TRACE_ROWS_MAX: u32 = 1024;

/// Any seed that neither partitions nor senders sample by.
const SEED: u64 = 0x7361_6d70_6c65_7331;

/// Whether the trace is in a sample in which it would have this weight.
#[must_use]
pub fn is_drawn(trace_id: &[u8; 16], weight: u32) -> bool {
    random_number(trace_id).checked_mul(weight.into()).is_some()
}

/// In units of 2^-64.
fn random_number(trace_id: &[u8; 16]) -> u64 {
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
}

impl Member {
    /// A trace that stands for itself alone.
    pub(super) const fn new(id: [u8; 16], rows: u32, class: u32, handicap: u32) -> Self {
        let id = u128::from_be_bytes(id);
        Self { id_high: (id >> 64) as u64, id_low: id as u64, rows, weight: 1, class, handicap }
    }

    pub(super) const fn id(&self) -> [u8; 16] {
        ((self.id_high as u128) << 64 | self.id_low as u128).to_be_bytes()
    }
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
    }

    /// Lowers the chances of rare traces until their spans are at most `rows_max`, most of all in common classes.
    pub(super) fn thin(&mut self, rows_max: u64) {
        // A trace that fills the budget would displace all others.
        self.rare.retain(|member| u64::from(member.rows) <= rows_max / 2);

        let candidates = candidates(&self.rare);
        let mut rows = 0;
        let exceeds_budget = |candidate: &Candidate| {
            rows += u64::from(candidate.member.rows);
            rows > rows_max
        };
        let Some(first_excluded) = candidates.iter().position(exceeds_budget) else { return };
        let threshold = candidates[first_excluded].priority;

        self.rare.clear();
        for Candidate { member, commonness, .. } in &candidates[..first_excluded] {
            let weight = member.weight.max((commonness / threshold).ceil() as u32);
            // Rounding up has lowered the chance further.
            if is_drawn(&member.id(), weight) {
                self.rare.push(Member { weight, ..*member });
            }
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
