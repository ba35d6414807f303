//! The orders in which a search lists traces.

use vivace_proto::internal::{FoundTrace, TraceSummary};

/// Which traces a search returns, and their order: by (rank, trace id), descending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TraceOrder {
    /// The rank is the start of the first span.
    #[default]
    Newest,
    /// The rank is the time from the start of the first span to the end of the last one.
    Slowest,
}

impl TraceOrder {
    /// The rank of a trace with these times, which are Unix nanoseconds.
    #[must_use]
    pub const fn rank(self, start: u64, end: u64) -> u64 {
        match self {
            Self::Newest => start,
            Self::Slowest => end.saturating_sub(start),
        }
    }

    /// The rank of a trace by its summary.
    #[must_use]
    pub fn rank_of(self, trace: &FoundTrace) -> u64 {
        let (start, end) = trace.summary.as_ref().map_or((0, 0), |summary| self.times_of(summary));
        self.rank(start, end)
    }

    /// The times that decide the rank. The newest go by the stored starts, as blocks are pruned by these.
    #[must_use]
    pub fn times_of(self, summary: &TraceSummary) -> (u64, u64) {
        match self {
            Self::Newest => (summary.start, summary.end),
            Self::Slowest => summary.timed_range(),
        }
    }
}
