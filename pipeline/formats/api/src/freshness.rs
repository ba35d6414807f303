//! How current an answer is. It is a note and no warning: the answer lacks nothing that its caller has asked for.

use vivace_model::UnixNanos;

/// What people are told of [`Freshness::roles_may_lag`].
pub const ROLES_MAY_LAG: &str =
    "late spans are counted, but the requests, calls and error origins around them may still change";

/// What people are told of [`Freshness::plain_history`].
pub const PLAIN_HISTORY: &str = "Tempo's spans count as requests and failures by their kind and status alone";

/// What people are told of [`Freshness::deleted_before`]. The time follows.
pub const DELETED_BEFORE: &str = "the disk limit has deleted spans from before";

/// How current an answer is. The default has all acknowledged spans, with their final roles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Freshness {
    /// Spans that started or arrived from this time on may be missing. Only a caller who accepts that gets one.
    pub as_of: Option<UnixNanos>,
    /// Some roles were counted before a late span of their trace arrived.
    pub roles_may_lag: bool,
    /// A summary has spans of Tempo, which have no roles.
    pub plain_history: bool,
    /// The time range reaches back beyond this time, up to which the disk limit has deleted spans.
    pub deleted_before: Option<UnixNanos>,
}

impl Freshness {
    /// The header with [`Self::as_of`], in RFC 3339.
    pub const AS_OF_HEADER: &str = "x-vivace-as-of";
    /// The header that is `true` for [`Self::roles_may_lag`].
    pub const ROLES_HEADER: &str = "x-vivace-roles-may-lag";
    /// The header that is `true` for [`Self::plain_history`].
    pub const HISTORY_HEADER: &str = "x-vivace-plain-history";
    /// The header with [`Self::deleted_before`], in RFC 3339.
    pub const DELETED_HEADER: &str = "x-vivace-deleted-before";

    /// An answer is as old as its oldest part.
    pub fn merge(&mut self, other: Self) {
        self.as_of = self.as_of.into_iter().chain(other.as_of).min();
        self.roles_may_lag |= other.roles_may_lag;
        self.plain_history |= other.plain_history;
        self.deleted_before = self.deleted_before.max(other.deleted_before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_as_old_as_its_oldest_part() {
        let mut sum = Freshness::default();
        for (as_of, roles_may_lag) in [(Some(7), false), (Some(5), true), (None, false)] {
            sum.merge(Freshness { as_of: as_of.map(UnixNanos), roles_may_lag, ..Freshness::default() });
        }

        assert_eq!(sum, Freshness { as_of: Some(UnixNanos(5)), roles_may_lag: true, ..Freshness::default() });
    }
}
