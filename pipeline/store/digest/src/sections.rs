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
    /// Copies of some whole traces, which stand for all.
    Samples,
}

impl SectionKind {
    /// The sections of a complete digest.
    pub const OF_BLOCKS: [Self; 4] = [Self::TraceIds, Self::Values, Self::Names, Self::Samples];
    /// The sections that lead to row groups.
    pub const INDEXES: [Self; 2] = [Self::TraceIds, Self::Values];

    /// The name and version. Any change of a section's bytes or meaning needs a new version.
    #[must_use]
    pub const fn format(self) -> &'static str {
        match self {
            Self::TraceIds => "trace_ids/1",
            Self::Values => "values/1",
            Self::Names => "names/1",
            Self::Samples => "samples/1",
        }
    }

    /// Whether each entry of the section names its block, so that it stays usable when other blocks are gone.
    #[must_use]
    pub const fn is_index(self) -> bool {
        matches!(self, Self::TraceIds | Self::Values)
    }
}
