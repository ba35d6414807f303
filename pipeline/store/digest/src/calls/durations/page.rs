//! The page of durations, as it is stored.

use std::ops::Range;

use prost::Message;
use vivace_model::time_units::SECOND;

/// The unit of durations, in nanoseconds.
pub(super) const MICROSECOND: u64 = 1000;

/// The attributes of the resource that a tuple has. The name of the span follows them.
pub(super) const RESOURCE_KEYS: [&str; 3] =
    ["service.name", "deployment.environment.name", "deployment.environment"];
pub(super) const SERVICE_POSITION: usize = 0;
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
    /// The numbers of the services in which all names are unknown.
    #[prost(uint32, repeated, tag = "3")]
    pub(super) nameless_services: Vec<u32>,
    /// The traces that tuples name, 16 bytes each. A slow trace has many tuples, so they share it.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) trace_ids: Vec<u8>,
    /// This list and the next two have an item for each trace.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) durations: Vec<u64>,
    #[prost(uint32, repeated, tag = "6")]
    pub(super) first_seconds: Vec<u32>,
    /// How many seconds after the first one the last one is.
    #[prost(uint32, repeated, tag = "7")]
    pub(super) further_seconds: Vec<u32>,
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
    /// The positions of its slowest traces among those of the page.
    #[prost(uint32, repeated, tag = "5")]
    pub(super) traces: Vec<u32>,
    /// The bound for all its other traces; none if it has no others.
    #[prost(uint64, optional, tag = "6")]
    pub(super) rest: Option<u64>,
}

/// A trace, as far as the count of an hour has seen it.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowTrace {
    pub(super) id: [u8; 16],
    /// Microseconds, rounded up.
    pub(super) duration: u64,
    /// Its spans ran in these seconds since 1970.
    pub(super) first_second: u32,
    pub(super) last_second: u32,
}

impl StoredPage {
    pub(super) fn push_trace(&mut self, trace: &SlowTrace) {
        self.trace_ids.extend(trace.id);
        self.durations.push(trace.duration);
        self.first_seconds.push(trace.first_second);
        self.further_seconds.push(trace.last_second - trace.first_second);
    }

    /// None if the page has no such trace.
    pub(super) fn trace(&self, position: u32) -> Option<SlowTrace> {
        let position = position as usize;
        let (ids, _) = self.trace_ids.as_chunks();
        let first_second = *self.first_seconds.get(position)?;

        Some(SlowTrace {
            id: *ids.get(position)?,
            duration: *self.durations.get(position)?,
            first_second,
            last_second: first_second.saturating_add(*self.further_seconds.get(position)?),
        })
    }
}

impl SlowTrace {
    /// Adds what another count has seen of the same trace.
    pub(super) fn merge(&mut self, other: &Self) {
        self.duration = self.duration.max(other.duration);
        self.first_second = self.first_second.min(other.first_second);
        self.last_second = self.last_second.max(other.last_second);
    }

    /// In Unix nanoseconds.
    pub(super) fn time(&self) -> Range<u64> {
        u64::from(self.first_second) * SECOND..(u64::from(self.last_second) + 1) * SECOND
    }

    /// In nanoseconds.
    pub(super) const fn duration_max(&self) -> u64 {
        self.duration.saturating_mul(MICROSECOND)
    }
}
