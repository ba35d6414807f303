//! The answer to a search of recent data, as columns.
//! Owns: which rows are returned, and the order in which segments are searched. Does not own: matching (TraceQL), the
//! data (`store`).
//! Guarantee: an answer keeps the columns of at most one segment in memory, besides those of the open one.

use std::collections::HashMap;
use std::iter::Flatten;
use std::sync::Arc;
use std::time::Duration;
use std::vec::IntoIter;

use arrow::array::{AsArray, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use futures::stream::{self, Fuse};
use futures::{StreamExt, TryStreamExt};
use vivace_compute::{ANY_SIZE, WorkBudget};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::scan::{Projection, TimeRange, TraceRuns, TraceShare};
use vivace_model::schema::{START_TIME, TRACE_ID};
use vivace_model::{Offset, TenantId, UnixNanos};
use vivace_proto::internal::{RecentColumnsPart, RecentColumnsRequest, RecentSharding};
use vivace_spans::{
    ASSEMBLE_COLUMNS, BatchStreams, encode_batch, trace_extents, trace_runs, with_element_keys,
    with_only_exceptions,
};
use vivace_traceql_evaluation::{PlanKind, Relevant, ScanPlan, Spans};

use super::error::{RecentError, RecentStream};
use super::segment_range::SegmentRange;
use super::store::{RecentStore, Segments};
use crate::segment::Segment;

/// Largest size of a part of an answer.
const PART_BYTES_MAX: usize = 2 << 20;
/// Part of a segment's memory that an answer needs: its columns, and their encoding.
const HELD_ONE_IN: usize = 2;
/// Largest part of the memory for answers that one answer may reserve.
const ANSWER_ONE_IN: usize = 4;
/// How long an answer waits for memory.
const MEMORY_WAIT: Duration = Duration::from_secs(10);
/// Up to this many bytes, a search for traces gets all spans of the log, so that its summaries cover full traces;
/// beyond, only the traces that match.
const UNFILTERED_BYTES_MAX: usize = 16 << 20;

type TraceKey = [u8; 16];

/// What goes out of a source, encoded part by part.
type Streams = Flatten<IntoIter<BatchStreams>>;

/// Rows sorted by trace and start, and their traces.
type Batches = Vec<(RecordBatch, Arc<TraceRuns>)>;

/// The query.
struct Scan {
    tenant: TenantId,
    plan: ScanPlan,
    columns: Projection,
    /// Return only spans that start in this time; `None`: any time. For full traces, see [`begun_before`].
    range: Option<TimeRange>,
    /// Return only these traces.
    share: TraceShare,
}

/// Rows that are not searched yet.
enum Source {
    /// Records that do not change any more.
    Records(SegmentRange),
    /// A snapshot of the tenant's rows in the open segment.
    Scanned(Batches),
}

/// Which rows of a source are returned.
#[derive(Clone)]
enum Returned {
    /// The rows that the search may need.
    Relevant,
    /// The rows of these traces, ascending by id.
    Traces(Arc<[TraceKey]>),
    /// All rows, until [`UNFILTERED_BYTES_MAX`] are sent.
    All,
}

/// The state of an answer.
struct ColumnsAnswer {
    scan: Arc<Scan>,
    sources: Fuse<RecentStream<Source>>,
    returned: Returned,
    through: Offset,
    /// Of the sources so far.
    sharding: Option<RecentSharding>,
    /// The streams of the current source.
    streams: Option<Streams>,
    /// Searched spans that no part has counted yet.
    spans: u64,
    /// Bytes of the parts so far. None before the first, which is sent even without spans: it carries `through_offset`.
    sent_bytes: Option<usize>,
    _memory: Option<Permit>,
}

/// Validates a request and fixes the end of its answer. Returns the parts.
pub(super) async fn answer(
    store: RecentStore,
    request: RecentColumnsRequest,
    budget: WorkBudget,
) -> Result<RecentStream<RecentColumnsPart>, RecentError> {
    let RecentColumnsRequest { partition, from_offset, incarnation, .. } = request;
    let scan = Scan::planned(request, &budget).await?;
    let traces = match scan.plan.kind() {
        PlanKind::Summaries { ids } => Some(Arc::clone(ids)),
        _ => None,
    };
    let segments = store.segments(partition, from_offset, incarnation, traces).await?;
    let mut sharding = None;
    let (sources, returned, through, _memory) = match segments {
        Segments::Owned { segments, memory } => {
            let (memory, scan) = (reserve(memory, &segments).await?, Arc::clone(&scan));
            let begin = move || {
                let open = segments.last().cloned().map(SegmentRange::all);
                let begun = scan.begin(segments)?;
                Ok::<_, RecentError>((begun, open.map_or(Ok(None), |open| scan.sharding(&open))?))
            };
            let ((sources, returned, through), of_open) = budget.run(ANY_SIZE, begin).await?;
            sharding = of_open;
            (stream::iter(sources).map(Ok).boxed(), returned, through, Some(memory))
        }
        // Followed segments come one by one, so the newest traces are not known. The segments are small, and the job
        // has reserved memory for its messages.
        Segments::Followed { ranges, through } => {
            let returned = if scan.traces_max().is_some() { Returned::All } else { Returned::Relevant };
            (ranges.map_ok(Source::Records).boxed(), returned, through, None)
        }
    };
    let answer = ColumnsAnswer {
        scan,
        sources: sources.fuse(),
        returned,
        through,
        sharding,
        streams: None,
        spans: 0,
        sent_bytes: None,
        _memory,
    };
    Ok(stream::try_unfold(answer, ColumnsAnswer::next_part).boxed())
}

/// Reserves the memory of an answer from these segments.
async fn reserve(memory: &Arc<Governor>, segments: &[Arc<Segment>]) -> Result<Permit, RecentError> {
    let largest = segments.iter().map(|segment| segment.memory_bytes()).max().unwrap_or(0);
    let bytes = (largest / HELD_ONE_IN).min(memory.most(Part::Answers) / ANSWER_ONE_IN);
    memory.reserve_waiting(Part::Answers, bytes, MEMORY_WAIT).await.map_err(RecentError::AnswerMemory)
}

impl ColumnsAnswer {
    async fn next_part(mut self) -> Result<Option<(RecentColumnsPart, Self)>, RecentError> {
        let arrow = match self.next_stream().await? {
            Some(stream) => stream,
            // The final part has the end of the answer and the number of searched spans.
            None if self.sent_bytes.is_none() || self.spans > 0 => Bytes::new(),
            None => return Ok(None),
        };
        let sent_bytes = *self.sent_bytes.insert(self.sent_bytes.unwrap_or(0) + arrow.len());
        if matches!(self.returned, Returned::All) && sent_bytes >= UNFILTERED_BYTES_MAX {
            self.returned = Returned::Relevant;
        }
        let spans = std::mem::take(&mut self.spans);
        let part =
            RecentColumnsPart { arrow, through_offset: self.through.0, spans, sharding: self.sharding };
        Ok(Some((part, self)))
    }

    /// The next stream, of the current source or a later one. Spans of sources without matches are counted, too.
    async fn next_stream(&mut self) -> Result<Option<Bytes>, RecentError> {
        let budget = self.scan.plan.budget();
        if let Some(streams) = self.streams.take()
            && let Some((stream, rest)) = budget.run(ANY_SIZE, move || encode(streams)).await?
        {
            self.streams = Some(rest);
            return Ok(Some(stream));
        }
        while let Some(source) = self.sources.try_next().await? {
            let (scan, returned) = (Arc::clone(&self.scan), self.returned.clone());
            let select = move || {
                let sharding = match &source {
                    Source::Records(records) => scan.sharding(records)?,
                    Source::Scanned(_) => None,
                };
                let (streams, spans) = scan.select(source, &returned)?;
                encode(streams).map(|first| (first, spans, sharding))
            };
            let (first, spans, sharding) = budget.run(ANY_SIZE, select).await?;
            self.sharding = RecentSharding::of_both(self.sharding, sharding);
            self.spans += spans;
            if let Some((stream, rest)) = first {
                self.streams = Some(rest);
                return Ok(Some(stream));
            }
        }
        Ok(None)
    }
}

/// Encodes the next stream, if there is one. CPU-bound.
fn encode(mut streams: Streams) -> Result<Option<(Bytes, Streams)>, RecentError> {
    Ok(streams.next().transpose()?.map(|stream| (stream, streams)))
}

impl Scan {
    async fn planned(request: RecentColumnsRequest, budget: &WorkBudget) -> Result<Arc<Self>, RecentError> {
        let bytes = request.search.as_ref().map_or(0, ScanPlan::planning_bytes);
        let within = budget.clone();
        Ok(Arc::new(budget.run(bytes, move || Self::new(request, &within)).await?))
    }

    fn new(request: RecentColumnsRequest, budget: &WorkBudget) -> Result<Self, RecentError> {
        let search = request.search.ok_or_else(|| RecentError::Invalid("no search".into()))?;
        let tenant = search.tenant.parse()?;
        let plan = ScanPlan::with_budget(&search, budget)?;
        let mut columns = plan.columns();
        columns.fixed.extend([TRACE_ID, START_TIME]);
        if plan.needs_full_trace() {
            columns.fixed.extend(ASSEMBLE_COLUMNS);
        }
        let range = if plan.needs_full_trace() {
            time_range(request.read_start, request.read_end)
        } else if matches!(plan.kind(), PlanKind::Traces { .. } | PlanKind::Summaries { .. }) {
            // Return all spans of a trace.
            None
        } else if plan.kind().goes_by_start() {
            time_range(search.start, search.end)
        } else {
            // A span that started earlier may still have run.
            time_range(0, search.end)
        };
        let share = TraceShare::new(request.share, request.shares);
        Ok(Self { tenant, plan, columns, range, share })
    }

    /// How these records were sharded, if the search needs full traces of their time.
    fn sharding(&self, records: &SegmentRange) -> Result<Option<RecentSharding>, RecentError> {
        if !self.plan.needs_full_trace() {
            return Ok(None);
        }

        let (is_near, _) =
            records.may_run_during(&self.tenant, self.range.as_ref().unwrap_or(self.plan.range()))?;
        if is_near { records.sharding(&self.tenant) } else { Ok(None) }
    }

    /// The limit of a search for the newest traces that have a matching span.
    fn traces_max(&self) -> Option<usize> {
        match *self.plan.kind() {
            PlanKind::Traces { limit, .. } if !self.plan.needs_full_trace() => Some(limit),
            _ => None,
        }
    }

    /// The sources of an owner's answer, what is returned of them, and the end of the answer. CPU-bound.
    fn begin(&self, mut segments: Vec<Arc<Segment>>) -> Result<(Vec<Source>, Returned, Offset), RecentError> {
        if let Some(through) = self.without_match(&segments)? {
            return Ok((Vec::new(), Returned::Relevant, through));
        }
        // Only the open segment may grow: once it was searched, the end of the answer is fixed.
        let open = segments.pop().expect("there is always an open segment");
        let (rows, through) = self.rows(&SegmentRange::all(open), &self.columns)?;
        let mut sources = Vec::new();
        for segment in segments {
            sources.extend(SegmentRange::parts(segment, &self.tenant)?.into_iter().map(Source::Records));
        }
        sources.push(Source::Scanned(rows));
        let returned = match self.traces_max() {
            // An extra trace shows the querier that there are more: some of the newest may have started long ago.
            Some(limit) => Returned::Traces(self.newest(&sources, limit.saturating_add(1))?.into()),
            None => Returned::Relevant,
        };
        Ok((sources, returned, through))
    }

    /// The end of the answer, if no span of the segments ran in the time whose spans the search needs.
    fn without_match(&self, segments: &[Arc<Segment>]) -> Result<Option<Offset>, RecentError> {
        let needed = match &self.range {
            _ if self.traces_max().is_some() || self.plan.returns_spans() => self.plan.range(),
            Some(range) if self.plan.needs_full_trace() && self.plan.limits_joins() => range,
            _ => return Ok(None),
        };

        let mut through = None;
        for segment in segments {
            let all = SegmentRange::all(Arc::clone(segment));
            match all.may_run_during(&self.tenant, needed)? {
                (true, _) => return Ok(None),
                (false, end) => through = Some(end),
            }
        }
        Ok(through)
    }

    /// The tenant's rows in records, and the end of their segment. CPU-bound.
    fn rows(&self, records: &SegmentRange, columns: &Projection) -> Result<(Batches, Offset), RecentError> {
        let range = self.range.as_ref().filter(|_| !self.plan.needs_full_trace());
        let (batches, through) = records.scan(&self.tenant, columns, range, self.share)?;
        let with_runs =
            batches.into_iter().map(|batch| trace_runs(&batch).map(|runs| (batch, Arc::new(runs))));
        Ok((with_runs.collect::<Result<_, _>>()?, through))
    }

    fn source_rows(&self, source: &Source, columns: &Projection) -> Result<Batches, RecentError> {
        match source {
            Source::Records(records) => Ok(self.rows(records, columns)?.0),
            Source::Scanned(batches) => Ok(batches.clone()),
        }
    }

    /// The newest matching traces of all sources, ascending by id. CPU-bound.
    fn newest(&self, sources: &[Source], limit: usize) -> Result<Vec<TraceKey>, RecentError> {
        let mut columns = self.plan.filter_columns().clone();
        columns.fixed.extend([TRACE_ID, START_TIME]);
        let mut matched: HashMap<TraceKey, u64> = HashMap::new();
        let mut starts = Vec::new();
        for source in sources {
            for (batch, runs) in self.source_rows(source, &columns)? {
                if let Relevant::Traces(traces) = self.plan.relevant(&Spans::new(&batch, &runs))? {
                    let ids = traces.iter().map(|trace| runs.ids()[*trace as usize]);
                    matched.extend(ids.map(|id| (id, u64::MAX)));
                }
                starts.push((first_starts(&batch, &runs)?, runs));
            }
        }
        // A trace starts with its earliest span, whether or not it matches.
        for (id, start) in &mut matched {
            for (starts, runs) in &starts {
                if let Some(trace) = runs.find(id) {
                    *start = starts[trace].min(*start);
                }
            }
        }
        let mut order: Vec<(u64, TraceKey)> = matched.into_iter().map(|(id, start)| (start, id)).collect();
        order.sort_unstable_by(|a, b| b.cmp(a));
        order.truncate(limit);
        let mut ids: Vec<_> = order.into_iter().map(|(_, id)| id).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// The rows to return of a source, and how many spans were searched. CPU-bound.
    fn select(&self, source: Source, returned: &Returned) -> Result<(Streams, u64), RecentError> {
        let batches = self.source_rows(&source, &self.columns)?;
        drop(source);
        let (mut streams, mut spans) = (Vec::new(), 0);
        for (batch, runs) in batches {
            spans += self.share.rows(&runs) as u64;
            let relevant = match returned {
                Returned::Relevant => self.plan.relevant(&Spans::new(&batch, &runs))?,
                Returned::Traces(ids) => Relevant::Traces(numbers(&runs, ids)),
                Returned::All => Relevant::All,
            };
            let rows_in_share = |mut traces: Vec<u32>| {
                traces.retain(|trace| self.share.has(&runs.ids()[*trace as usize]));
                runs.rows_of_all(&traces)
            };
            let rows = match (relevant, &self.range) {
                (Relevant::Rows(rows), _) => rows,
                (Relevant::Traces(traces), _) => rows_in_share(traces),
                (Relevant::All, Some(range)) => rows_in_share(begun_before(&batch, &runs, range.end)?),
                (Relevant::All, None) => rows_in_share((0..runs.len() as u32).collect()),
            };
            let is_all = rows.len() == batch.num_rows();
            let kept = if is_all { batch } else { take_record_batch(&batch, &UInt32Array::from(rows))? };
            streams.push(self.streams_of(kept)?);
        }
        Ok((streams.into_iter().flatten(), spans))
    }

    /// Encodes what is needed of a batch. Segments return their events and links in full, which may take far more bytes
    /// than all other columns.
    fn streams_of(&self, mut batch: RecordBatch) -> Result<BatchStreams, RecentError> {
        if self.plan.needs_only_exceptions() {
            batch = with_only_exceptions(&batch)?;
        }
        if let Some(keys) = &self.columns.element_keys {
            batch = with_element_keys(&batch, keys)?;
        }
        Ok(encode_batch(&batch, PART_BYTES_MAX)?)
    }
}

/// The numbers of the runs that have these trace ids.
fn numbers(runs: &TraceRuns, ids: &[TraceKey]) -> Vec<u32> {
    let numbers = ids.iter().filter_map(|id| runs.find(id));
    numbers.map(|number| number as u32).collect()
}

/// The start of each trace's first span: rows of a trace are sorted by start.
fn first_starts(batch: &RecordBatch, runs: &TraceRuns) -> Result<Vec<u64>, RecentError> {
    let column = batch.column_by_name(START_TIME);
    let starts = column.and_then(|column| column.as_primitive_opt::<TimestampNanosecondType>());
    let starts = starts.ok_or(RecentError::NoStarts)?;
    Ok((0..runs.len()).map(|trace| starts.value(runs.rows_of(trace).start).cast_unsigned()).collect())
}

/// The traces that may have begun before `end`: those with an earlier span, and those whose root is elsewhere.
fn begun_before(batch: &RecordBatch, runs: &TraceRuns, end: UnixNanos) -> Result<Vec<u32>, RecentError> {
    let extents = trace_extents(batch, runs)?;
    let traces = (0..).zip(extents).filter(|(_, extent)| extent.range().start < end || !extent.has_root());
    Ok(traces.map(|(trace, _)| trace).collect())
}

fn time_range(start: u64, end: u64) -> Option<TimeRange> {
    (start != 0 || end != 0).then_some(UnixNanos(start)..UnixNanos(end))
}
