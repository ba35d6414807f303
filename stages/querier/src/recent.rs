//! Chooses the source of recent data: of every record of a partition from an offset on.
//! Owns: the order of sources: the owner, a new owner, the log. Each is a `Recent` service and gets the same request.
//! Does not own: who owns a partition (`owners`), connections to ingesters (`services`), following the
//! log and answering from it (vivace-block-builder).
//! Guarantee: an answer has every record from the requested offset up to its `through`, each once. `through` is not
//! below the end of the log when the job began, unless the settings allow answers without that end, which say so.

mod outages;
mod owners;
mod services;
mod trace;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, Status};
use tracing::{Instrument, debug, info_span, warn};
use vivace_block_builder::{Follower, RecentCounters, RecentData, RecentStore};
use vivace_log::SharedLog;
use vivace_model::{ErrorKind, Offset, Partition, WorkBudget};
use vivace_proto::internal::{PartStream, RecentService, RecentSource, is_out_of_time};
use vivace_proto::version::is_other_version;
use vivace_runtime::GrpcClient;

pub(crate) use self::outages::Outages;
pub(crate) use self::owners::Owners;
pub use self::services::RecentServices;
pub(crate) use self::trace::RecentTraceQuery;
use crate::metrics::{Metrics, RecentOrigin};
use crate::{Config, JobError};

/// First pause before an owner that is behind the log is asked again; it doubles each time.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);

/// How long each part of an owner's answer may take once it accepted the request: its jobs are queued, and
/// reading the log instead is far more work.
const PART_WAIT_MAX: Duration = Duration::from_secs(60);

/// Pause before the end of the log is requested again.
const END_PAUSE: Duration = Duration::from_millis(100);

/// The recent data that a job needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecentStart {
    pub(crate) partition: Partition,
    pub(crate) offset: Offset,
    /// The incarnation of the topic that the offset belongs to.
    pub(crate) incarnation: Option<u32>,
    /// Read the log, not the owner.
    pub(crate) log_only: bool,
}

impl From<RecentSource> for RecentStart {
    fn from(source: RecentSource) -> Self {
        let RecentSource { partition, from_offset, log_only, incarnation } = source;
        Self { partition: Partition(partition), offset: Offset(from_offset), log_only, incarnation }
    }
}

/// A query for recent data: how to send it to a source, and how to add the parts of its answer to the result.
pub(crate) trait RecentQuery: Sync {
    /// One message of a source's answer.
    type Part: Send + 'static;
    /// What the parts add up to.
    type Answer: Send;

    /// An empty result.
    fn empty(&self) -> Self::Answer;

    /// The processor time of the job.
    fn budget(&self) -> &WorkBudget;

    /// Maximum bytes of a trace in the result.
    fn trace_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Sends the query to a source.
    fn send(
        &self,
        source: &RecentService,
        from: RecentStart,
    ) -> impl Future<Output = Result<PartStream<Self::Part>, Status>> + Send;

    /// The offset below which the answer of this part is complete.
    fn through(part: &Self::Part) -> Offset;

    /// Adds a part of a source's answer; false if no more is needed.
    fn add_part(
        &self,
        answer: Self::Answer,
        part: Self::Part,
    ) -> impl Future<Output = Result<(Self::Answer, bool), Status>> + Send;
}

/// An answer, and the offset below which it is complete.
#[derive(Debug)]
pub(crate) struct RecentAnswer<A> {
    pub(crate) answer: A,
    pub(crate) through: Offset,
    pub(crate) caveats: RecentCaveats,
    /// The query needs no more: it has enough, or failed.
    is_done: bool,
}

/// What an answer of recent data had to do without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentCaveats {
    /// The end of the log is unknown, so the answer may end below it.
    pub(crate) lacks_log_end: bool,
    /// The bucket has not answered, so resent spans may count twice.
    pub(crate) lacks_bucket: bool,
    /// The topic was recreated, so the blocks do not have its records before the offset.
    pub(crate) is_other_topic: bool,
}

impl RecentCaveats {
    pub(crate) const fn add(&mut self, other: Self) {
        self.lacks_log_end |= other.lacks_log_end;
        self.lacks_bucket |= other.lacks_bucket;
        self.is_other_topic |= other.is_other_topic;
    }
}

/// Why an owner has not answered.
enum OwnerFailure {
    /// Any other source would fail, too.
    Final(JobError),
    /// The owner has another protocol version, or is starting over. The log has the same data.
    Unsupported,
    /// A new owner or the log may answer.
    NoAnswer(Status),
}

/// The sources of recent data.
#[derive(Debug)]
pub(crate) struct RecentSources {
    pub(crate) config: Config,
    pub(crate) log: SharedLog,
    pub(crate) topic: String,
    pub(crate) owners: Arc<Owners>,
    pub(crate) services: RecentServices,
    pub(crate) metrics: Metrics,
    /// Partitions without an owner that answers.
    pub(crate) outages: Outages,
    /// Reads the log for those partitions, and for owners that are behind.
    pub(crate) follower: Arc<Follower>,
}

impl RecentSources {
    /// Answers a query for all records of a partition from an offset on.
    pub(crate) async fn find<Q: RecentQuery>(
        &self,
        query: &Q,
        from: RecentStart,
    ) -> Result<RecentAnswer<Q::Answer>, JobError> {
        let span =
            info_span!("read recent data", otel.kind = "client", partition = i64::from(from.partition.0));
        self.read(query, from).instrument(span).await
    }

    async fn read<Q: RecentQuery>(
        &self,
        query: &Q,
        from: RecentStart,
    ) -> Result<RecentAnswer<Q::Answer>, JobError> {
        // Read first: the answer must have all spans that were acknowledged before the query.
        let end = match self.end(from.partition).await {
            Ok(end) => Some(end),
            Err(error) if self.config.answer_without_log => {
                warn!(partition = %from.partition, %error, "answer may lack the newest spans");
                self.metrics.without_end.inc();
                None
            }
            Err(error) => return Err(error),
        };

        let refused_from = self.owners.other_topic_since(from.partition);
        if !from.log_only
            && refused_from.is_none()
            && let Some(mut found) = self.query_owners(query, from, end).await?
        {
            self.metrics.recent(RecentOrigin::Owner);
            found.caveats.lacks_log_end = end.is_none();
            return self.catch_up(query, from, end, found).await;
        }

        self.metrics.recent(RecentOrigin::Log);
        let end = match end {
            Some(end) => end,
            None => self.end(from.partition).await?,
        };
        let mut found = self.read_log(query, from, from.offset..end, query.empty()).await?;

        // The ledger has another end once an operator has accepted the topic.
        found.caveats.is_other_topic = refused_from == Some(from.offset);
        Ok(found)
    }

    /// Queries the owner, then each new one, until one answers. None if none did in time.
    async fn query_owners<Q: RecentQuery>(
        &self,
        query: &Q,
        from: RecentStart,
        end: Option<Offset>,
    ) -> Result<Option<RecentAnswer<Q::Answer>>, JobError> {
        let partition = from.partition;

        loop {
            let announcement = self.owners.get(partition);
            let version = announcement.as_ref().map(|announcement| announcement.version);

            if let Some(owner) = announcement.and_then(|announcement| announcement.owner)
                && !self.outages.is_gone(partition, version)
            {
                let result = self.query_owner(&owner.address, query, from, end).await;
                match result.map_err(|status| OwnerFailure::of(status, partition)) {
                    Ok(found) => {
                        self.outages.ended(partition);
                        return Ok(Some(found));
                    }
                    Err(OwnerFailure::Final(error)) => return Err(error),
                    Err(OwnerFailure::Unsupported) => return Ok(None),
                    Err(OwnerFailure::NoAnswer(status)) => {
                        self.metrics.owner_failures.inc();
                        if GrpcClient::is_disconnected(&status) {
                            self.outages.gone(partition, version);
                        }
                        warn!(%partition, address = owner.address, code = ?status.code(),
                            message = status.message(), "owner of the partition does not answer");
                    }
                }
            }

            let deadline = self.outages.since(partition, version) + self.config.owner_wait;
            if !self.owners.wait_for_new_owner(partition, version, deadline).await {
                return Ok(None);
            }
        }
    }

    /// The answer of one owner. An owner that is behind `end` is asked again for a while.
    async fn query_owner<Q: RecentQuery>(
        &self,
        address: &str,
        query: &Q,
        from: RecentStart,
        end: Option<Offset>,
    ) -> Result<RecentAnswer<Q::Answer>, Status> {
        let service = self.services.get(address, || self.owners.addresses())?;
        let retries_end = Instant::now() + self.config.catch_up_wait;
        let mut pause = CATCH_UP_PAUSE;

        loop {
            let deadline = Instant::now() + self.config.owner_timeout;
            let parts = timeout_at(deadline, query.send(&service, from)).await.map_err(timed_out)??;
            let mut parts = with_part_timeout(parts);
            let first = first_part(&mut parts).await?;

            let is_behind = end.is_some_and(|end| Q::through(&first) < end);
            let may_retry = Instant::now() + pause < retries_end;
            if !(is_behind && may_retry) {
                return collect(query, query.empty(), first, parts).await;
            }

            drop(parts);
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }

    /// Adds the records from the log that the owner has not ingested yet.
    async fn catch_up<Q: RecentQuery>(
        &self,
        query: &Q,
        from: RecentStart,
        end: Option<Offset>,
        found: RecentAnswer<Q::Answer>,
    ) -> Result<RecentAnswer<Q::Answer>, JobError> {
        match end {
            Some(end) if found.through < end && !found.is_done => {
                self.metrics.recent(RecentOrigin::CatchUp);
                self.read_log(query, from, found.through.max(from.offset)..end, found.answer).await
            }
            _ => {
                // The owner answers again, so what was read of the log is no longer needed.
                self.follower.forget(from.partition);
                Ok(found)
            }
        }
    }

    /// Adds the records at `offsets` to an answer that begins at `from`. A service in this process follows the log.
    async fn read_log<Q: RecentQuery>(
        &self,
        query: &Q,
        from: RecentStart,
        offsets: Range<Offset>,
        answer: Q::Answer,
    ) -> Result<RecentAnswer<Q::Answer>, JobError> {
        let lacks_bucket = Arc::new(AtomicBool::new(false));
        let store = RecentStore::Followed {
            follower: Arc::clone(&self.follower),
            start: from.offset,
            end: offsets.end,
            budget: query.budget().clone(),
            trace_bytes_max: query.trace_bytes_max(),
            lacks_bucket: Arc::clone(&lacks_bucket),
        };
        let counters = RecentCounters { panics: self.metrics.panics.clone(), ..RecentCounters::default() };
        let service: RecentService = Arc::new(RecentData::new(store, counters));

        let read = async {
            let mut parts = query.send(&service, RecentStart { offset: offsets.start, ..from }).await?;
            let first = first_part(&mut parts).await?;
            collect(query, answer, first, parts).await
        };
        let mut found = read.await.map_err(|status| match query.budget().check() {
            // The limit is that of the job, not the one of ingesters that the status names.
            Err(ended) => ended.into(),
            Ok(()) => JobError::Tail { code: status.code(), message: status.message().to_owned() },
        })?;

        found.caveats.lacks_bucket = lacks_bucket.load(Ordering::Relaxed);
        Ok(found)
    }

    /// The end of the log, with retries for as long as configured.
    pub(crate) async fn end(&self, partition: Partition) -> Result<Offset, JobError> {
        let retries_end = Instant::now() + self.config.log_end_wait;
        loop {
            let error = match timeout_at(retries_end, self.log.watermarks(&self.topic, partition)).await {
                Ok(Ok(range)) => {
                    self.follower.forget_below(partition, range.start);
                    return Ok(range.end);
                }
                Ok(Err(source)) => JobError::Log { partition, source },
                Err(_) => return Err(JobError::NoEnd { partition }),
            };

            if error.kind() != ErrorKind::Unavailable || Instant::now() + END_PAUSE >= retries_end {
                return Err(error);
            }
            debug!(%partition, %error, "failed to read the end of the log; trying again");
            tokio::time::sleep(END_PAUSE).await;
        }
    }
}

impl OwnerFailure {
    fn of(status: Status, partition: Partition) -> Self {
        let message = || status.message().to_owned();

        match status.code() {
            Code::FailedPrecondition => Self::Final(JobError::NoBoundary { partition, message: message() }),
            // Another source would reject the query, too, or need as long. The log would take more memory.
            _ if is_out_of_time(&status) => Self::Final(JobError::OwnerOutOfTime(message())),
            code @ (Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted) => {
                Self::Final(JobError::Owner { code, message: message() })
            }
            Code::Aborted => Self::Unsupported,
            _ if is_other_version(&status) => Self::Unsupported,
            _ => Self::NoAnswer(status),
        }
    }
}

/// The parts of an owner's answer, which fails if one takes too long.
fn with_part_timeout<P: Send + 'static>(parts: PartStream<P>) -> PartStream<P> {
    let next = |mut parts: PartStream<P>| async move {
        let part = timeout(PART_WAIT_MAX, parts.try_next()).await.map_err(timed_out)??;
        Ok::<_, Status>(part.map(|part| (part, parts)))
    };
    stream::try_unfold(parts, next).boxed()
}

fn timed_out(_: Elapsed) -> Status {
    Status::deadline_exceeded("no answer in time")
}

async fn first_part<P>(parts: &mut PartStream<P>) -> Result<P, Status> {
    parts.try_next().await?.ok_or_else(|| Status::internal("answer without any part"))
}

/// Adds the parts of a source's answer to `answer`, as long as the query needs more.
async fn collect<Q: RecentQuery>(
    query: &Q,
    mut answer: Q::Answer,
    first: Q::Part,
    mut rest: PartStream<Q::Part>,
) -> Result<RecentAnswer<Q::Answer>, Status> {
    let through = Q::through(&first);

    let mut next = Some(first);
    while let Some(part) = next {
        if Q::through(&part) != through {
            return Err(Status::internal("parts of one answer differ in their offset"));
        }

        let (added, needs_more) = query.add_part(answer, part).await?;
        answer = added;
        if !needs_more {
            return Ok(RecentAnswer { answer, through, caveats: RecentCaveats::default(), is_done: true });
        }
        next = rest.try_next().await?;
    }
    Ok(RecentAnswer { answer, through, caveats: RecentCaveats::default(), is_done: false })
}
