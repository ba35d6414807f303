//! The orders in which a search lists traces.

use vivace_proto::internal::FoundTrace;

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
        trace.summary.as_ref().map_or(0, |summary| self.rank(summary.start, summary.end))
    }
}
