//! Why an access path does not apply. These are data: `preview::wording` words them.

use vivace_api::plan::AccessPath;

/// A path that does not answer for some spans, which are scanned instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rejection {
    pub(crate) path: AccessPath,
    pub(crate) reason: Reason,
}

/// Why an access path does not apply.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// The path serves other kinds of queries. Nobody is told of that.
    OtherKind,

    /// The path lacks an attribute of the query.
    Attribute {
        name: String,
        /// The spelling that the path has, if the attribute only lacks its scope.
        scoped: Option<String>,
    },
    /// The path has each of two attributes, but not both together.
    Combination { first: String, second: String },
    /// The query filters or groups by duration.
    Duration,
    /// The query relates the spans of a trace to each other.
    FullTraces,
    /// The query is a `compare()`.
    Comparison,
    /// The query needs an example of each series.
    Exemplars,
    /// The weights of spans come from attributes.
    SamplingRatios,
    /// The intervals of the query cut the periods of the path.
    Step,
    /// The path would save less than it costs.
    ShortRange,
    /// A lookup of tags has a filter.
    Filter,
    /// No part of the condition can be looked up.
    NoCondition,

    /// The caller does not see all spans.
    Mask,
    /// The caller reads several tenants.
    Tenants,
    /// Traces are followed further than when calls were counted.
    TraceSlack,
    /// Digests are turned off.
    Disabled,

    /// The compactor has not made the digest or the rollups yet.
    NoDigest,
    /// The digest has no answer for some times.
    Gaps,
    /// Too few of the slowest traces match.
    FewSlowMatches,
    /// Most row groups may meet the condition.
    CommonValue,
    /// The querier could not use the digest.
    Declined,
    /// The results of rollups exceed the limits of a job.
    TooLarge,
}

impl Rejection {
    /// None if the path was never meant for the query.
    pub(crate) fn new(path: AccessPath, reason: Reason) -> Option<Self> {
        (reason != Reason::OtherKind).then_some(Self { path, reason })
    }
}

impl Reason {
    /// Its code in JSON and in metrics.
    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::OtherKind => "other_kind",
            Self::Attribute { .. } => "attribute",
            Self::Combination { .. } => "combination",
            Self::Duration => "duration",
            Self::FullTraces => "full_traces",
            Self::Comparison => "comparison",
            Self::Exemplars => "exemplars",
            Self::SamplingRatios => "sampling_ratios",
            Self::Step => "step",
            Self::ShortRange => "short_range",
            Self::Filter => "filter",
            Self::NoCondition => "no_condition",
            Self::Mask => "mask",
            Self::Tenants => "tenants",
            Self::TraceSlack => "trace_slack",
            Self::Disabled => "disabled",
            Self::NoDigest => "no_digest",
            Self::Gaps => "gaps",
            Self::FewSlowMatches => "few_slow_matches",
            Self::CommonValue => "common_value",
            Self::Declined | Self::TooLarge => "declined",
        }
    }
}
