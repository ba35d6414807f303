//! The RPC interface between Vivace's stages, see `vivace/internal.proto`.
//!
//! Callers use a service through [`RecentService`] or [`QuerierService`]. Behind it is either the stage in this process
//! or a connection to another one.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use tonic::Status;

mod generated {
    #![allow(
        missing_docs,
        missing_debug_implementations,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::allow_attributes_without_reason,
        clippy::clone_on_ref_ptr,
        clippy::let_underscore_must_use,
        clippy::match_wildcard_for_single_variants,
        clippy::too_many_lines,
        clippy::unwrap_used,
        clippy::use_self,
        reason = "generated; the .proto holds the documentation"
    )]
    tonic::include_proto!("vivace.internal.v2");
}

pub use generated::*;

impl Search {
    /// Whether the search asks for series that are weighted by the sampling rate.
    #[must_use]
    pub const fn extrapolates(&self) -> bool {
        matches!(&self.kind, Some(search::Kind::Series(kind)) if kind.extrapolation.is_some())
    }

    /// The share of the spans that a metrics query reads; none: all.
    #[must_use]
    pub const fn sample_rate(&self) -> Option<SampleRate> {
        if let Some(search::Kind::Series(kind)) = &self.kind { kind.sample } else { None }
    }
}

impl FoundSeries {
    /// The intervals of all its series and rows.
    pub fn intervals_mut(&mut self) -> impl Iterator<Item = &mut u32> {
        let of_tables = self.tables.iter_mut().flat_map(|table| &mut table.intervals);
        self.series.iter_mut().flat_map(|series| &mut series.intervals).chain(of_tables)
    }

    /// Says what the counts of all its series and tables are.
    pub fn set_weighting(&mut self, weighting: Weighting) {
        self.series.iter_mut().for_each(|series| series.set_weighting(weighting));
        self.tables.iter_mut().for_each(|table| table.set_weighting(weighting));
    }
}

impl RecentSharding {
    /// The sharding of the records of both.
    #[must_use]
    pub fn of_both(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        let join = |all: Self, more: Self| Self { has_changed: all.has_changed || all != more, ..all };
        first.into_iter().chain(second).reduce(join)
    }
}

impl SampleRate {
    /// The spans that each one stands for.
    #[must_use]
    pub fn one_in(self) -> u64 {
        u64::from(self.traces_one_in.max(1)) * u64::from(self.row_groups_one_in.max(1))
    }
}

impl std::ops::AddAssign for Moments {
    fn add_assign(&mut self, other: Self) {
        self.count_variance += other.count_variance;
        self.value_variance += other.value_variance;
        self.covariance += other.covariance;
        self.extrapolated += other.extrapolated;
    }
}

impl DrawnTrace {
    /// The id of the trace.
    #[must_use]
    pub const fn id(&self) -> [u8; 16] {
        ((self.id_high as u128) << 64 | self.id_low as u128).to_be_bytes()
    }
}

impl TraceSummary {
    /// The first start and the last end of the spans that say when they ran; inverted if there is none.
    #[must_use]
    pub fn timed_range(&self) -> (u64, u64) {
        self.timed.map_or((self.start, self.end), |timed| (timed.start, timed.end))
    }

    /// Sets that range, after `start` and `end`.
    pub fn set_timed_range(&mut self, (start, end): (u64, u64)) {
        self.timed = ((start, end) != (self.start, self.end)).then_some(TimedRange { start, end });
    }

    /// The start and the duration that answers report.
    #[must_use]
    pub fn start_and_duration(&self) -> (u64, u64) {
        let (start, end) = self.timed_range();
        if start <= end { (start, end - start) } else { (self.start, 0) }
    }
}

/// The response stream of a call.
pub type PartStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The recent data of an ingester, local or remote.
pub type RecentService = Arc<
    dyn recent_server::Recent<
            TraceStream = PartStream<RecentTracePart>,
            ColumnsStream = PartStream<RecentColumnsPart>,
        >,
>;

/// A querier, local or remote.
pub type QuerierService = Arc<
    dyn querier_server::Querier<
            TraceStream = PartStream<TraceJobPart>,
            SearchStream = PartStream<SearchJobPart>,
        >,
>;

/// Largest message that our clients accept. Parts are small (see [`crate::parts`]) unless a single span is large.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A [`Subjob`] has the traces of at most this many neighbouring row groups.
pub const SUBJOB_ROW_GROUPS: usize = 16;

/// Error metadata with the block that a querier cannot read: with `DATA_LOSS` its file is damaged, with
/// `FAILED_PRECONDITION` it does not exist.
pub const BLOCK_METADATA: &str = "x-vivace-block-bin";

/// Error metadata that names the limit of an `OUT_OF_RANGE`. Without it, the limit is one of memory.
const LIMIT_METADATA: &str = "x-vivace-limit";

/// The error of a job that has used up its processor time.
#[must_use]
pub fn out_of_time(message: String) -> Status {
    let mut status = Status::out_of_range(message);
    status.metadata_mut().insert(LIMIT_METADATA, tonic::metadata::MetadataValue::from_static("cpu"));
    status
}

/// Whether the status was made by [`out_of_time`].
#[must_use]
pub fn is_out_of_time(status: &Status) -> bool {
    status.metadata().get(LIMIT_METADATA).is_some_and(|limit| limit == "cpu")
}

impl JobCosts {
    /// Adds the costs of another job to a sum.
    pub fn add(sum: &mut Option<Self>, more: Option<Self>) {
        let (sum, more) = (sum.get_or_insert_default(), more.unwrap_or_default());
        sum.store_requests += more.store_requests;
        sum.store_bytes += more.store_bytes;
        sum.memcached_bytes += more.memcached_bytes;
        sum.disk_bytes += more.disk_bytes;
        sum.memory_bytes += more.memory_bytes;
        sum.cpu += more.cpu;
    }
}
