//! Serves recent data: the records of a partition from a ledger boundary on.
//! Owns: validation of requests, the format of answers. Does not own: the data (`recent_buffer`).
//! Guarantee: an answer covers exactly the records from the requested offset through `through_offset`, or the request
//! is refused.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::stream::{self, Stream, StreamExt, TryStreamExt};
use tonic::{Request, Response, Status};
use tracing::error;
use vivace_block::{BlockError, Excerpt, ExcerptEncoder, RecordBatch};
use vivace_build::{Rows, Segment};
use vivace_compute::Flow;
use vivace_model::{CancelOnDrop, Offset, Partition, TenantId, TraceId, WorkBudget};
use vivace_proto::internal::recent_server::Recent;
use vivace_proto::internal::{
    PartStream, RecentColumnsPart, RecentColumnsRequest, RecentTracePart, RecentTraceRequest,
};
use vivace_proto::parts;
use vivace_runtime::caught;

use crate::compute::answer;
use crate::recent_columns::Columns;
use crate::recent_parts::{Parts, intact};
use crate::shared::Shared;

/// Recent data of an ingester, for readers in this process and remote ones.
#[derive(Clone, Debug)]
pub struct RecentData {
    shared: Arc<Shared>,
}

/// A validated request for a trace.
struct TraceQuery {
    tenant: TenantId,
    trace_id: TraceId,
    partition: Partition,
    from: Offset,
    incarnation: Option<u32>,
    excerpt: Excerpt,
}

/// Rows that are not sent yet.
struct Answer {
    budget: WorkBudget,
    /// Cancels the work if the answer is dropped.
    _waits: CancelOnDrop,
    rows: VecDeque<RecordBatch>,
    /// None while it encodes, and after it has failed.
    encoder: Option<ExcerptEncoder>,
    through: Offset,
    /// The first part is sent even without spans: it carries `through_offset`.
    first: bool,
}

impl RecentData {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Counts refused requests.
    fn counted<T>(&self, answer: Result<T, Status>) -> Result<T, Status> {
        answer.inspect_err(|_| {
            self.shared.metrics().recent_refused.inc();
        })
    }

    /// Returns the stream immediately, so that the client sees that its request is being processed. All of its work
    /// belongs to the flow.
    fn begun<P: Parts>(
        &self,
        flow: Flow,
        answer: impl Future<Output = Result<P, Status>> + Send + 'static,
    ) -> PartStream<P::Part> {
        let shared = Arc::clone(&self.shared);
        let parts = stream::once(answer).map_ok(move |answer| parts_of(Arc::clone(&shared), answer));
        let mut parts = flat(parts.try_flatten());
        stream::poll_fn(move |context| flow.enter(|| parts.poll_next_unpin(context))).boxed()
    }

    async fn answer(&self, query: TraceQuery) -> Result<Answer, Status> {
        let TraceQuery { tenant, trace_id, partition, from, incarnation, excerpt } = query;
        let buffer = self.shared.buffers.get(partition);
        let buffer =
            buffer.ok_or_else(|| Status::not_found(format!("partition {partition} is not held here")))?;
        let segments = buffer
            .snapshot(from, incarnation)
            .map_err(|refused| Status::failed_precondition(refused.to_string()))?;
        let budget = WorkBudget::new(self.shared.config.answer_cpu_max);
        let waits = budget.cancel_on_drop();
        let work = move || find(&segments, &tenant, &trace_id, excerpt);
        let (rows, through) = answer(&budget, work).await?;
        Ok(Answer {
            budget,
            _waits: waits,
            rows,
            encoder: Some(ExcerptEncoder::new(excerpt)),
            through,
            first: true,
        })
    }
}

impl Parts for Answer {
    type Part = RecentTracePart;

    async fn next(&mut self) -> Option<Result<Vec<RecentTracePart>, Status>> {
        let through_offset = self.through.0;
        let Some(batch) = self.rows.pop_front() else {
            let empty = RecentTracePart { through_offset, ..RecentTracePart::default() };
            return std::mem::take(&mut self.first).then(|| Ok(vec![empty]));
        };
        self.first = false;
        let mut encoder = self.encoder.take()?;
        let encoded = answer(&self.budget, move || {
            let mut spans = batch.num_rows() as u64;
            let mut parts = encoder.encode(batch, parts::PART_BYTES_MAX).map_err(internal)?;
            // The first part of a slice counts all its spans, also if the excerpt has nothing of them.
            parts.resize(parts.len().max(1), Default::default());
            let mut count = || std::mem::take(&mut spans);
            let part = |traces_data| RecentTracePart { traces_data, through_offset, spans: count() };
            Ok((parts.into_iter().map(part).collect(), encoder))
        });
        Some(encoded.await.map(|(parts, encoder)| {
            self.encoder = Some(encoder);
            parts
        }))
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
        self.shared.metrics().recent_requests.inc();
        let (this, request) = (self.clone(), request.into_inner());
        let flow = Flow::of(request.search.as_ref().map_or("", |search| &search.tenant));
        let columns = async move {
            let columns = Columns::new(&this.shared, request);
            this.counted(counted_panic(&this.shared, columns).await)
        };
        Ok(Response::new(self.begun(flow, columns)))
    }

    async fn trace(
        &self,
        request: Request<RecentTraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        self.shared.metrics().recent_requests.inc();
        let (this, request) = (self.clone(), request.into_inner());
        let flow = Flow::of(&request.tenant);
        let answer = async move {
            let answer = match check(request) {
                Ok(query) => counted_panic(&this.shared, this.answer(query)).await,
                Err(status) => Err(status),
            };
            this.counted(answer)
        };
        Ok(Response::new(self.begun(flow, answer)))
    }
}

/// Flattens lists of parts.
fn flat<T: Send + 'static>(
    parts: impl Stream<Item = Result<Vec<T>, Status>> + Send + 'static,
) -> PartStream<T> {
    let parts = parts.flat_map(|parts| match parts {
        Ok(parts) => stream::iter(parts.into_iter().map(Ok).collect::<Vec<_>>()),
        Err(status) => stream::iter(vec![Err(status)]),
    });
    parts.boxed()
}

fn check(request: RecentTraceRequest) -> Result<TraceQuery, Status> {
    let tenant =
        request.tenant.parse().map_err(|error| Status::invalid_argument(format!("tenant: {error}")))?;
    let trace_id =
        TraceId::new(&request.trace_id).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(TraceQuery {
        tenant,
        trace_id,
        partition: Partition(request.partition),
        from: Offset(request.from_offset),
        incarnation: request.incarnation,
        excerpt: Excerpt::of_message(request.excerpt),
    })
}

/// The rows of a trace in consecutive segments, and the offset up to which they are complete. CPU-bound.
fn find(
    segments: &[Arc<Segment>],
    tenant: &TenantId,
    trace_id: &TraceId,
    excerpt: Excerpt,
) -> Result<(VecDeque<RecordBatch>, Offset), Status> {
    let mut rows = VecDeque::new();
    let mut through = Offset::ZERO;
    for segment in segments {
        // Rows and end under one lock: the open segment may be growing.
        let content = segment.content.read();
        intact(&content)?;
        through = content.through();
        let batches = match content.tenants.get(tenant) {
            Some(Rows::Open(block)) => {
                block.excerpt(0..block.rows(), trace_id, excerpt).into_iter().collect()
            }
            Some(Rows::Sealed(block)) => block.trace(trace_id),
            None => Vec::new(),
        };
        for batch in batches {
            rows.extend(excerpt.slices(&batch).map_err(internal)?);
        }
    }
    Ok((rows, through))
}

fn internal(error: BlockError) -> Status {
    Status::internal(error.to_string())
}

/// Turns a panic into an error of this request only.
async fn counted_panic<T>(
    shared: &Shared,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    caught(work).await.unwrap_or_else(|panicked| {
        shared.metrics().panics.inc();
        error!(error = %panicked, "a query for recent data panicked");
        Err(Status::internal(panicked.to_string()))
    })
}

/// The parts of an answer, up to its end or a panic.
fn parts_of<P: Parts>(
    shared: Arc<Shared>,
    parts: P,
) -> impl Stream<Item = Result<Vec<P::Part>, Status>> + Send + 'static {
    stream::unfold(Some(parts), move |parts| {
        let shared = Arc::clone(&shared);
        async move {
            let mut parts = parts?;
            let next = async { Ok(parts.next().await) };
            match counted_panic(&shared, next).await {
                Ok(next) => Some((next?, Some(parts))),
                Err(status) => Some((Err(status), None)),
            }
        }
    })
}
