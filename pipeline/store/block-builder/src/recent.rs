//! Recent data: the records of a partition from an offset on, in segments, and the service that answers from them.
//!
//! ```text
//! an ingester decodes ─► RecentBuffers ─┐                               ┌─► trace_answer: OTLP
//!                                       ├─► RecentStore ─► RecentData ──┤
//! a querier follows the log ─► Follower ┘                               └─► columns_answer: Arrow
//! ```
//!
//! Owns: validation of requests, the format of answers. Does not own: when an ingester freezes and evicts segments,
//! when a querier follows a partition.
//! Guarantee: an answer covers exactly the records from the requested offset up to its `through_offset`, or it fails.

mod buffer;
mod columns_answer;
mod error;
mod follower;
mod segment_range;
mod store;
mod trace_answer;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use prometheus_client::metrics::counter::Counter;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use tracing::error;
use vivace_compute::CancelOnDrop;
use vivace_proto::internal::recent_server::Recent;
use vivace_proto::internal::{
    PartStream, RecentColumnsPart, RecentColumnsRequest, RecentTracePart, RecentTraceRequest,
};
use vivace_runtime::{caught, context_of_request};

pub use self::buffer::{BufferMemory, RecentBuffer, RecentBuffers, Serving};
use self::error::{RecentError, RecentStream};
pub use self::follower::{FollowedTopic, Follower};
pub use self::store::RecentStore;

/// Answers requests for recent data, of this process and of others.
#[derive(Clone, Debug)]
pub struct RecentData {
    store: RecentStore,
    counters: RecentCounters,
}

/// What is counted of requests. The default is registered nowhere.
#[derive(Clone, Debug, Default)]
pub struct RecentCounters {
    /// All requests.
    pub requests: Counter,
    /// Requests that failed before their answer began.
    pub refused: Counter,
    /// Requests that panicked.
    pub panics: Counter,
}

impl RecentData {
    /// Answers from `store`.
    #[must_use]
    pub const fn new(store: RecentStore, counters: RecentCounters) -> Self {
        Self { store, counters }
    }

    /// Returns the stream immediately, so that the client sees that its request is being processed. All of its work
    /// belongs to the tenant context. `cancel` is dropped with it.
    fn respond<P: Send + 'static>(
        &self,
        metadata: &MetadataMap,
        tenant: String,
        partition: u32,
        cancel: Option<CancelOnDrop>,
        answer: impl Future<Output = Result<RecentStream<P>, RecentError>> + Send + 'static,
    ) -> Response<PartStream<P>> {
        let RecentCounters { requests, refused, panics } = self.counters.clone();
        requests.inc();
        let tenant_context = context_of_request(metadata, &tenant);

        // By the end of `answer` it is fixed which records the answer covers.
        let buffer = self.store.buffer(partition);
        let answer = async move {
            let parts = answer.await?;
            if let Some(buffer) = buffer {
                buffer.originals_checked(&tenant.parse()?).await?;
            }
            Ok(parts)
        };

        let begin = async move {
            let parts = catch_panic(&panics, answer).await.inspect_err(|_| {
                refused.inc();
            })?;
            Ok::<_, Status>(stream::try_unfold((parts, panics), |(mut parts, panics)| async move {
                let part = catch_panic(&panics, parts.try_next()).await;
                part.map(|part| part.map(|part| (part, (parts, panics))))
            }))
        };
        let mut parts = stream::once(begin).try_flatten().boxed();
        let in_tenant = stream::poll_fn(move |context| {
            let _cancel = &cancel;
            tenant_context.enter(|| parts.poll_next_unpin(context))
        });
        Response::new(in_tenant.boxed())
    }
}

#[tonic::async_trait]
impl Recent for RecentData {
    type TraceStream = PartStream<RecentTracePart>;
    type ColumnsStream = PartStream<RecentColumnsPart>;

    async fn columns(
        &self,
        request: Request<RecentColumnsRequest>,
    ) -> Result<Response<Self::ColumnsStream>, Status> {
        let (metadata, _, request) = request.into_parts();
        let (budget, cancel) = self.store.budget();
        let tenant = request.search.as_ref().map(|search| search.tenant.clone()).unwrap_or_default();
        let partition = request.partition;
        let answer = columns_answer::answer(self.store.clone(), request, budget).boxed();
        Ok(self.respond(&metadata, tenant, partition, cancel, answer))
    }

    async fn trace(
        &self,
        request: Request<RecentTraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        let (metadata, _, request) = request.into_parts();
        let (budget, cancel) = self.store.budget();
        let tenant = request.tenant.clone();
        let partition = request.partition;
        Ok(self.respond(
            &metadata,
            tenant,
            partition,
            cancel,
            trace_answer::answer(self.store.clone(), request, budget),
        ))
    }
}

/// Turns a panic into an error of this request only.
async fn catch_panic<T>(
    panics: &Counter,
    work: impl Future<Output = Result<T, RecentError>>,
) -> Result<T, Status> {
    match caught(work).await {
        Ok(result) => Ok(result?),
        Err(panicked) => {
            panics.inc();
            error!(error = %panicked, "a query for recent data panicked");
            Err(Status::internal(panicked.to_string()))
        }
    }
}
