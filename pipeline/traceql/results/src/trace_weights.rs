//! The sampling weights of a sample's traces: how many traces each stands for.
//! Does not own: the sampling of senders ([`Weight`](vivace_model::Weight)). A span counts for the product of both.

use std::ops::RangeInclusive;

/// The weights of the spans in a sample. Each is the inverse of the chance that the span had to be in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceWeights {
    usual: u32,
    /// Sorted by trace id.
    rare: Vec<RareFragment>,
}

/// Spans of a trace that had a better chance than others. Its other fragments were drawn without knowing of that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RareFragment {
    /// The id of its trace.
    pub trace_id: [u8; 16],
    /// When its spans start, in Unix nanoseconds.
    pub starts: RangeInclusive<i64>,
    /// The weight of these spans.
    pub weight: u32,
    /// Whether the usual chance draws its trace, too.
    pub is_drawn_anyway: bool,
}

impl TraceWeights {
    /// All spans have the weight `usual`, except the `rare` ones.
    #[must_use]
    pub fn new(usual: u32, mut rare: Vec<RareFragment>) -> Self {
        rare.sort_unstable_by_key(|fragment| fragment.trace_id);
        Self { usual, rare }
    }

    /// The weight of most traces.
    #[must_use]
    pub const fn usual(&self) -> u32 {
        self.usual
    }

    /// The lowest weight of a trace's spans.
    #[must_use]
    pub fn of(&self, trace_id: &[u8; 16]) -> u32 {
        let weights = self.rare_fragments(trace_id).iter().map(|fragment| fragment.weight);
        weights.min().unwrap_or(self.usual)
    }

    /// Empty for most traces.
    pub(crate) fn rare_fragments(&self, trace_id: &[u8; 16]) -> &[RareFragment] {
        let from_first = &self.rare[self.rare.partition_point(|fragment| fragment.trace_id < *trace_id)..];
        let count = from_first.iter().take_while(|fragment| fragment.trace_id == *trace_id).count();
        &from_first[..count]
    }

    /// The weight of a span of a trace with these rare fragments. It is 0 for a span that only came along with them:
    /// a sample lacks such spans of other traces, so those that the usual chance draws stand for all.
    pub(crate) fn of_span(&self, fragments: &[RareFragment], start: i64) -> u32 {
        let own = fragments.iter().filter(|fragment| fragment.starts.contains(&start));
        own.map(|fragment| fragment.weight).min().unwrap_or_else(|| self.by_usual_chance(fragments))
    }

    /// The weight that a trace with these rare fragments would have without them.
    pub(crate) fn by_usual_chance(&self, fragments: &[RareFragment]) -> u32 {
        if fragments.iter().all(|fragment| fragment.is_drawn_anyway) { self.usual } else { 0 }
    }
}
