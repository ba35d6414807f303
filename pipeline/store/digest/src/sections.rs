//! The kinds of sections, and their formats.

/// What a section of a digest contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectionKind {
    /// The row groups of each trace id.
    TraceIds,
    /// The row groups of each value of an attribute.
    Values,
    /// The names of attributes, and their values if they have few.
    Names,
    /// Counts and durations of spans, by minute and hour.
    Rollups,
    /// The rollups of 0.4, which have fewer dimensions. They are only read.
    RollupsV1,
    /// Copies of some whole traces, which stand for all.
    Samples,
    /// What needs full traces: calls between services, origins of errors, and durations of traces. They depend on
    /// neighbouring blocks, so a digest with this section has no other.
    Calls,
}

impl SectionKind {
    /// The sections that are a function of the digest's blocks alone.
    pub const OF_BLOCKS: [Self; 5] =
        [Self::TraceIds, Self::Values, Self::Names, Self::Rollups, Self::Samples];
    /// The sections that lead to row groups.
    pub const INDEXES: [Self; 2] = [Self::TraceIds, Self::Values];
    /// The formats of rollups that are read, the current one first. A digest has at most one of them.
    pub const ROLLUPS: [Self; 2] = [Self::Rollups, Self::RollupsV1];

    /// The name and version. Any change of a section's bytes or meaning needs a new version.
    #[must_use]
    pub const fn format(self) -> &'static str {
        match self {
            Self::TraceIds => "trace_ids/1",
            Self::Values => "values/1",
            Self::Names => "names/1",
            Self::Rollups => "rollups/3",
            Self::RollupsV1 => "rollups/1",
            Self::Samples => "samples/1",
            Self::Calls => "calls/3",
        }
    }

    /// Whether each entry of the section names its block, so that it stays usable when other blocks are gone.
    #[must_use]
    pub const fn is_index(self) -> bool {
        matches!(self, Self::TraceIds | Self::Values)
    }
}
