//! The answer to a request for a trace in recent data, as encoded excerpts.
//! Does not own: the data (`store`), what an excerpt has (the block).

use std::collections::VecDeque;
use std::sync::Arc;

use futures::stream::{self, Fuse};
use futures::{StreamExt, TryStreamExt};
use vivace_compute::{ANY_SIZE, WorkBudget};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{Offset, TenantId, TraceId};
use vivace_proto::internal::{RecentTracePart, RecentTraceRequest};
use vivace_proto::parts::PART_BYTES_MAX;
use vivace_spans::{Excerpt, ExcerptEncoder, Footprint, Slice};

use super::error::{RecentError, RecentStream};
use super::segment_range::SegmentRange;
use super::store::{RecentStore, Segments};

/// A usual trace takes less, and its lookup is never refused for a large one that runs beside it.
const UNRESERVED_BYTES_MAX: usize = 256 << 10;

/// A validated request, and its processor time.
#[derive(Clone)]
struct Lookup {
    tenant: TenantId,
    trace_id: TraceId,
    excerpt: Excerpt,
    budget: WorkBudget,
    memory: Arc<Governor>,
}

/// Rows that are found, but not sent yet.
struct Found {
    slices: VecDeque<Slice>,
    _columns: Permit,
}

/// The state of an answer.
struct TraceAnswer {
    lookup: Lookup,
    found: Found,
    /// Records that are not searched yet.
    ranges: Fuse<RecentStream<SegmentRange>>,
    encoder: ExcerptEncoder,
    /// Parts are no larger than what will still be taken, so that a trace is truncated close to its limit.
    bytes_left: usize,
    through: Offset,
    /// The first part is sent even without spans: it carries `through_offset`.
    first: bool,
}

/// Validates a request and fixes the end of its answer. Returns the parts.
pub(super) async fn answer(
    store: RecentStore,
    request: RecentTraceRequest,
    budget: WorkBudget,
) -> Result<RecentStream<RecentTracePart>, RecentError> {
    let lookup = Lookup {
        tenant: request.tenant.parse()?,
        trace_id: TraceId::new(&request.trace_id).map_err(|error| RecentError::Invalid(error.to_string()))?,
        excerpt: Excerpt::of_message(request.excerpt),
        budget,
        memory: Arc::clone(store.memory()),
    };
    let traces = Some([*lookup.trace_id.as_bytes()].into());
    let segments =
        store.segments(request.partition, request.from_offset, request.incarnation, traces).await?;
    let ((found, through), ranges) = match segments {
        Segments::Owned { segments, .. } => (
            lookup.find(segments.into_iter().map(SegmentRange::all).collect()).await?,
            stream::empty().boxed(),
        ),
        Segments::Followed { ranges, through } => {
            let found = Found { slices: VecDeque::new(), _columns: lookup.memory.empty(Part::Values) };
            ((found, through), ranges)
        }
    };
    let answer = TraceAnswer {
        encoder: ExcerptEncoder::new(lookup.excerpt),
        bytes_left: store.trace_bytes_max(),
        ranges: ranges.fuse(),
        first: true,
        lookup,
        found,
        through,
    };
    let parts = stream::try_unfold(answer, TraceAnswer::next_parts);
    Ok(parts.map_ok(|parts| stream::iter(parts).map(Ok)).try_flatten().boxed())
}

impl Lookup {
    /// The rows of the trace in consecutive records, and the end of their last segment.
    async fn find(&self, ranges: Vec<SegmentRange>) -> Result<(Found, Offset), RecentError> {
        let Self { tenant, trace_id, excerpt, budget, memory } = self.clone();
        let find = move || {
            let (mut slices, mut through) = (VecDeque::new(), Offset::ZERO);
            let mut columns = memory.empty(Part::Values);
            for range in ranges {
                // The rows of a sealed segment share its buffers, which are counted already.
                let is_copied = !range.is_sealed(&tenant)?;
                let batches;
                (batches, through) = range.trace(&tenant, &trace_id, excerpt)?;
                let mut footprint = Footprint::default();
                for batch in &batches {
                    if is_copied {
                        reserve(&mut columns, footprint.add(batch))?;
                    }
                    slices.extend(excerpt.slices(batch)?);
                }
            }
            Ok((Found { slices, _columns: columns }, through))
        };
        budget.run(ANY_SIZE, find).await
    }
}

/// Adds the memory of large columns or messages to a permit.
fn reserve(permit: &mut Permit, bytes: usize) -> Result<(), RecentError> {
    if bytes < UNRESERVED_BYTES_MAX {
        return Ok(());
    }
    permit.grow(bytes).map_err(RecentError::AnswerMemory)
}

impl TraceAnswer {
    /// The parts of the next slice.
    async fn next_parts(mut self) -> Result<Option<(Vec<RecentTracePart>, Self)>, RecentError> {
        while self.found.slices.is_empty()
            && let Some(range) = self.ranges.try_next().await?
        {
            (self.found, _) = self.lookup.find(vec![range]).await?;
        }
        let (through_offset, first) = (self.through.0, std::mem::take(&mut self.first));
        let Some(slice) = self.found.slices.pop_front() else {
            let empty = RecentTracePart { through_offset, ..RecentTracePart::default() };
            return Ok(first.then(|| (vec![empty], self)));
        };
        let budget = self.lookup.budget.clone();
        let encode = move || {
            let mut decoded = self.lookup.memory.empty(Part::Values);
            reserve(&mut decoded, slice.decoded_bytes)?;

            let mut spans = slice.rows.num_rows() as u64;
            let mut encoded = self.encoder.encode(slice.rows, PART_BYTES_MAX.min(self.bytes_left))?;
            self.bytes_left =
                encoded.iter().fold(self.bytes_left, |left, part| left.saturating_sub(part.len()));
            // The first part of a slice counts all its spans, also if the excerpt has nothing of them.
            encoded.resize(encoded.len().max(1), Default::default());
            let part = |traces_data| RecentTracePart {
                traces_data,
                through_offset,
                spans: std::mem::take(&mut spans),
            };
            Ok(Some((encoded.into_iter().map(part).collect(), self)))
        };
        budget.run(ANY_SIZE, encode).await
    }
}
