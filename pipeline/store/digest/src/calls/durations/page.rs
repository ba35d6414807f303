//! The page of durations, as it is stored.

use std::iter::repeat;

use prost::Message;

/// The unit of durations, in nanoseconds.
pub(super) const MICROSECOND: u64 = 1000;

/// The attributes of the resource that a tuple has. The name of the span follows them.
pub(super) const RESOURCE_KEYS: [&str; 3] =
    ["service.name", "deployment.environment.name", "deployment.environment"];
pub(super) const NAME_POSITION: usize = RESOURCE_KEYS.len();
pub(super) const TEXTS: usize = NAME_POSITION + 1;

/// The number for an attribute that is absent.
pub(super) const NO_TEXT: u32 = 0;
/// The number for a value that is not kept. It meets any condition.
pub(super) const UNKNOWN_TEXT: u32 = 1;

#[derive(Message)]
pub(super) struct StoredPage {
    /// By their numbers. Those of [`NO_TEXT`] and [`UNKNOWN_TEXT`] are empty.
    #[prost(string, repeated, tag = "1")]
    pub(super) texts: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    pub(super) tuples: Vec<StoredTuple>,
    /// Whether all names are unknown.
    #[prost(bool, tag = "3")]
    pub(super) forgets_names: bool,
}

#[derive(Message)]
pub(super) struct StoredTuple {
    /// The numbers of its [`TEXTS`] strings.
    #[prost(uint32, repeated, tag = "1")]
    pub(super) texts: Vec<u32>,
    #[prost(int32, tag = "2")]
    pub(super) kind: i32,
    #[prost(int32, tag = "3")]
    pub(super) status: i32,
    #[prost(bool, tag = "4")]
    pub(super) is_root: bool,
    /// The bound for each of `seconds`.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) durations: Vec<u64>,
    /// The seconds of the hour in which its named times begin.
    #[prost(uint32, repeated, tag = "6")]
    pub(super) seconds: Vec<u32>,
    /// The bound for all other seconds; none if they have no span.
    #[prost(uint64, optional, tag = "7")]
    pub(super) rest: Option<u64>,
    /// For each of `seconds`: how many of the following ones its time includes.
    #[prost(uint32, repeated, tag = "8")]
    pub(super) following: Vec<u32>,
}

/// Some seconds of the hour, and the longest of the traces with a span that started in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NamedTime {
    pub(super) duration: u64,
    pub(super) first: u32,
    pub(super) last: u32,
}

impl StoredTuple {
    pub(super) fn times(&self) -> impl Iterator<Item = NamedTime> {
        let following = self.following.iter().copied().chain(repeat(0));
        self.durations.iter().zip(&self.seconds).zip(following).map(|((&duration, &first), following)| {
            NamedTime { duration, first, last: first.saturating_add(following) }
        })
    }
}
