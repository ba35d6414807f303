//! How many traces each trace of a stored sample stands for.
//! Does not own: the sampling of senders ([`Weight`](crate::Weight)). A span counts for the product of both.

/// The weights of the traces in a sample. Each is the inverse of the chance that the trace had to be in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceWeights {
    usual: u32,
    /// Sorted by trace id, each id once.
    rare: Vec<([u8; 16], u32)>,
}

impl TraceWeights {
    /// All traces have the weight `usual`, except the `rare` ones, which had a better chance. A trace that is named
    /// twice gets the lower weight.
    #[must_use]
    pub fn new(usual: u32, mut rare: Vec<([u8; 16], u32)>) -> Self {
        rare.sort_unstable();
        rare.dedup_by_key(|(id, _)| *id);
        Self { usual, rare }
    }

    /// The weight of most traces.
    #[must_use]
    pub const fn usual(&self) -> u32 {
        self.usual
    }

    /// The weight of a trace of the sample.
    #[must_use]
    pub fn of(&self, trace_id: &[u8; 16]) -> u32 {
        let position = self.rare.binary_search_by_key(&trace_id, |(id, _)| id);
        position.map_or(self.usual, |position| self.rare[position].1)
    }
}
