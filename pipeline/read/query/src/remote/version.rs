//! The versions of the remote source, and how they differ.

/// What answers at the address. Vivace sorts last, so it can do all that the newest Tempo can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// With its major and minor version.
    Tempo(u32, u32),
    Vivace,
}

impl Version {
    /// A Tempo that is too old to report its version.
    pub(super) const WITHOUT_BUILD_INFO: Self = Self::Tempo(2, 1);

    /// Reads a version such as `v2.9.1`. Anything else is a weekly build or one of the main branch, and counts as
    /// newer than all releases.
    pub(super) fn of_tempo(text: &str) -> Self {
        let mut numbers = text.trim_start_matches('v').split('.').map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Self::Tempo(major, minor),
            _ => Self::Tempo(u32::MAX, 0),
        }
    }

    /// Whether it is Tempo itself, which has limits and faults that Vivace does not have.
    pub(super) const fn is_tempo(self) -> bool {
        matches!(self, Self::Tempo(..))
    }

    pub(super) fn is_tempo_3_or_later(self) -> bool {
        self.is_tempo() && self >= Self::Tempo(3, 0)
    }

    /// Whether it has `/api/v2/traces`. Of a trace that is too large for Tempo, that route returns the beginning, and
    /// the older route nothing.
    pub(super) fn has_traces_v2(self) -> bool {
        self >= Self::Tempo(2, 7)
    }

    /// Whether it knows the hint `most_recent`.
    pub(super) fn finds_newest_traces(self) -> bool {
        self >= Self::Tempo(2, 8)
    }

    /// Whether a step of metrics covers `(start, end]`, and its sample has the time of its end. Before, a sample had
    /// the time of its start.
    pub(super) fn has_right_closed_steps(self) -> bool {
        self >= Self::Tempo(2, 9)
    }

    /// The steps that it may add to a time range before it checks the length. Tempo 2 may add one at each end.
    pub(super) fn added_steps(self) -> u64 {
        if self < Self::Tempo(3, 0) { 2 } else { 0 }
    }

    /// Whether it can weigh sampled spans.
    pub(super) fn can_extrapolate(self) -> bool {
        self >= Self::Tempo(3, 1)
    }
}
