//! Serves searches of recent data, with columns.
//! Owns: which rows are returned, and the order in which segments are searched. Does not own: matching (TraceQL), the
//! data (`recent_buffer`).
//! Guarantee: as for every request for recent data. In addition, an answer keeps at most one segment in memory.

use std::collections::{HashMap, VecDeque};
use std::iter::Flatten;
use std::sync::Arc;
use std::time::Duration;
use std::vec::IntoIter;

use arrow::array::{AsArray, PrimitiveArray, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use tonic::Status;
use vivace_block::schema::{START_TIME, TRACE_ID};
use vivace_block::{ASSEMBLE_COLUMNS, BatchStreams, encode_batch, trace_extents, trace_runs};
use vivace_build::{Rows, Segment};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::scan::{Projection, TimeRange, TraceRuns, TraceShare};
use vivace_model::{CancelOnDrop, ErrorKind, Offset, Partition, TenantId, UnixNanos, WorkBudget};
use vivace_proto::internal::{RecentColumnsPart, RecentColumnsRequest};
use vivace_traceql::{EvalError, PlanKind, Relevant, ScanPlan, Spans};

use crate::compute::{answer, answer_over, ended};
use crate::recent_parts::{Parts, intact};
use crate::shared::Shared;

/// Largest size of a part of an answer.
const PART_BYTES_MAX: usize = 2 << 20;
/// Part of a segment's memory that an answer needs: its columns, and their encoding.
const HELD_ONE_IN: usize = 2;
/// Largest part of the memory for answers that one answer may reserve.
const ANSWER_ONE_IN: usize = 4;
/// How long an answer waits for memory.
const MEMORY_WAIT: Duration = Duration::from_secs(10);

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
    /// A frozen segment.
    Frozen(Arc<Segment>),
    /// A snapshot of the tenant's rows in the last segment.
    Scanned(Batches),
}

/// What an answer begins with.
type Begun = (VecDeque<Source>, Option<Vec<TraceKey>>, Offset);

/// The state of an answer.
pub(crate) struct Columns {
    /// Cancels the work if the answer is dropped.
    _waits: CancelOnDrop,
    scan: Arc<Scan>,
    sources: VecDeque<Source>,
    /// Ids of the traces to return, ascending; `None`: all that match.
    newest: Option<Arc<Vec<TraceKey>>>,
    through: Offset,
    /// The streams of the current source.
    streams: Option<Streams>,
    /// Searched spans that no part has counted yet.
    spans: u64,
    /// The first part is sent even without spans: it carries `through_offset`.
    first: bool,
    _memory: Permit,
}

impl Columns {
    /// Validates a request and takes the snapshot that answers it.
    pub(crate) async fn new(shared: &Shared, request: RecentColumnsRequest) -> Result<Self, Status> {
        let (partition, from) = (Partition(request.partition), Offset(request.from_offset));
        let incarnation = request.incarnation;
        let budget = WorkBudget::new(shared.config.answer_cpu_max);
        let waits = budget.cancel_on_drop();
        let bytes = request.search.as_ref().map_or(0, ScanPlan::planning_bytes);
        let within = budget.clone();
        let scan = Arc::new(answer_over(&budget, bytes, move || Scan::new(request, &within)).await?);
        let buffer = shared.buffers.get(partition);
        let buffer =
            buffer.ok_or_else(|| Status::not_found(format!("partition {partition} is not held here")))?;
        let segments = buffer
            .snapshot(from, incarnation)
            .map_err(|refused| Status::failed_precondition(refused.to_string()))?;
        let largest = segments.iter().map(|segment| segment.memory_bytes()).max().unwrap_or(0);
        let memory = reserve(&shared.dependencies.memory, largest / HELD_ONE_IN).await?;
        let work = Arc::clone(&scan);
        let (sources, newest, through) = answer(&budget, move || work.begin(segments)).await?;
        Ok(Self {
            _waits: waits,
            scan,
            sources,
            newest: newest.map(Arc::new),
            through,
            streams: None,
            spans: 0,
            first: true,
            _memory: memory,
        })
    }
}

/// Reserves the memory of an answer.
async fn reserve(memory: &Arc<Governor>, bytes: usize) -> Result<Permit, Status> {
    let bytes = bytes.min(memory.most(Part::Answers) / ANSWER_ONE_IN);
    let reserved = memory.reserve_waiting(Part::Answers, bytes, MEMORY_WAIT).await;
    reserved.map_err(|short| Status::resource_exhausted(format!("recent data of the ingester: {short}")))
}

impl Columns {
    /// The next stream, of the current source or a later one. Spans of sources without matches are counted, too.
    async fn stream(&mut self) -> Result<Option<Bytes>, Status> {
        let budget = self.scan.plan.budget();
        if let Some(streams) = self.streams.take()
            && let (Some(stream), rest) = answer(budget, move || encode(streams)).await?
        {
            self.streams = Some(rest);
            return Ok(Some(stream));
        }
        while let Some(source) = self.sources.pop_front() {
            let (scan, newest) = (Arc::clone(&self.scan), self.newest.clone());
            let select = move || {
                let (streams, spans) = scan.select(source, newest.as_deref().map(Vec::as_slice))?;
                Ok((encode(streams)?, spans))
            };
            let ((stream, rest), spans) = answer(budget, select).await?;
            self.spans += spans;
            if stream.is_some() {
                self.streams = Some(rest);
                return Ok(stream);
            }
        }
        Ok(None)
    }
}

/// Encodes the next stream; none if there is no more. CPU-bound.
fn encode(mut streams: Streams) -> Result<(Option<Bytes>, Streams), Status> {
    let stream = streams.next().transpose().map_err(|error| Status::internal(error.to_string()))?;
    Ok((stream, streams))
}

impl Parts for Columns {
    type Part = RecentColumnsPart;

    async fn next(&mut self) -> Option<Result<Vec<RecentColumnsPart>, Status>> {
        let arrow = match self.stream().await {
            Ok(Some(stream)) => stream,
            // The final part has the end of the answer and the number of searched spans.
            Ok(None) if self.first || self.spans > 0 => Bytes::new(),
            Ok(None) => return None,
            Err(status) => {
                // Nothing comes after a failure.
                self.sources.clear();
                (self.first, self.spans) = (false, 0);
                return Some(Err(status));
            }
        };
        self.first = false;
        let spans = std::mem::take(&mut self.spans);
        Some(Ok(vec![RecentColumnsPart { arrow, through_offset: self.through.0, spans }]))
    }
}

impl Scan {
    fn new(request: RecentColumnsRequest, budget: &WorkBudget) -> Result<Self, Status> {
        let search = request.search.ok_or_else(|| Status::invalid_argument("no search"))?;
        if search.kind.is_none() {
            // The querier reads the log instead.
            return Err(Status::unimplemented("only newer versions know this kind of search"));
        }
        let tenant =
            search.tenant.parse().map_err(|error| Status::invalid_argument(format!("tenant: {error}")))?;
        let plan = ScanPlan::with_budget(&search, budget).map_err(|error| failed(&error))?;
        let mut columns = plan.columns();
        columns.fixed.extend([TRACE_ID, START_TIME]);
        // Queriers that do not know the hint for facets assemble full traces.
        if plan.needs_full_trace() || plan.hints().facets {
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

    /// The sources of an answer, the traces to return as in [`Columns`], and the end of the answer. CPU-bound.
    fn begin(&self, mut segments: Vec<Arc<Segment>>) -> Result<Begun, Status> {
        // Only the last segment may grow: once it was searched, the end of the answer is fixed.
        let last = segments.pop().ok_or_else(|| Status::internal("a cut has no segment"))?;
        let (rows, through) = self.rows(&last, &self.columns)?;
        let frozen = segments.into_iter().map(Source::Frozen);
        let sources: VecDeque<_> = frozen.chain([Source::Scanned(rows)]).collect();
        let newest = match *self.plan.kind() {
            PlanKind::Traces { limit, .. } if !self.plan.needs_full_trace() => {
                // One more tells the querier that there are more: some of the newest may have started long ago.
                Some(self.newest(&sources, limit.saturating_add(1))?)
            }
            _ => None,
        };
        Ok((sources, newest, through))
    }

    /// The tenant's rows in a segment, and the offset through which they are complete. CPU-bound.
    fn rows(&self, segment: &Segment, columns: &Projection) -> Result<(Batches, Offset), Status> {
        // Rows and end under one lock: the segment may be growing.
        let content = segment.content.read();
        intact(&content)?;
        let end = content.through();
        let range = self.range.as_ref().filter(|_| !self.plan.needs_full_trace());
        let batches = match content.tenants.get(&self.tenant) {
            Some(Rows::Open(block)) => block.scan(columns, range).into_iter().collect(),
            Some(Rows::Sealed(block)) => block.scan(columns, range),
            None => Vec::new(),
        };
        drop(content);
        let runs = batches.into_iter().map(|batch| {
            let runs = trace_runs(&batch).map_err(|error| Status::internal(error.to_string()))?;
            Ok((batch, Arc::new(runs)))
        });
        Ok((runs.collect::<Result<_, Status>>()?, end))
    }

    fn source_rows(&self, source: &Source, columns: &Projection) -> Result<Batches, Status> {
        match source {
            Source::Frozen(segment) => Ok(self.rows(segment, columns)?.0),
            Source::Scanned(batches) => Ok(batches.clone()),
        }
    }

    /// The newest matching traces of all sources, ascending by id. CPU-bound.
    fn newest(&self, sources: &VecDeque<Source>, limit: usize) -> Result<Vec<TraceKey>, Status> {
        let mut columns = self.plan.filter_columns().clone();
        columns.fixed.extend([TRACE_ID, START_TIME]);
        let mut matched: HashMap<TraceKey, u64> = HashMap::new();
        let mut starts = Vec::new();
        for source in sources {
            for (batch, runs) in self.source_rows(source, &columns)? {
                let relevant = self.plan.relevant(&Spans::new(&batch, &runs));
                if let Relevant::Traces(traces) = relevant.map_err(|error| failed(&error))? {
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
    fn select(&self, source: Source, newest: Option<&[TraceKey]>) -> Result<(Streams, u64), Status> {
        let batches = self.source_rows(&source, &self.columns)?;
        drop(source);
        let (mut streams, mut spans) = (Vec::new(), 0);
        for (batch, runs) in batches {
            spans += self.share.rows(&runs) as u64;
            let relevant = match newest {
                Some(ids) => Relevant::Traces(numbers(&runs, ids)),
                None => self.plan.relevant(&Spans::new(&batch, &runs)).map_err(|error| failed(&error))?,
            };
            let traces = match (relevant, &self.range) {
                (Relevant::Rows(rows), _) => Err(rows),
                (Relevant::Traces(traces), _) => Ok(traces),
                (Relevant::All, Some(range)) => Ok(begun_before(&batch, &runs, range.end)?),
                (Relevant::All, None) => Ok((0..runs.len() as u32).collect()),
            };
            let rows = traces.map_or_else(
                |rows| rows,
                |mut traces| {
                    traces.retain(|trace| self.share.has(&runs.ids()[*trace as usize]));
                    runs.rows_of_all(&traces)
                },
            );
            let kept = if rows.len() == batch.num_rows() {
                batch
            } else {
                let rows = UInt32Array::from(rows);
                take_record_batch(&batch, &rows).map_err(|error| Status::internal(error.to_string()))?
            };
            let encoded = encode_batch(&kept, PART_BYTES_MAX);
            streams.push(encoded.map_err(|error| Status::internal(error.to_string()))?);
        }
        Ok((streams.into_iter().flatten(), spans))
    }
}

/// Those of the given traces that are present.
fn numbers(runs: &TraceRuns, ids: &[TraceKey]) -> Vec<u32> {
    let numbers = ids.iter().filter_map(|id| runs.find(id));
    numbers.map(|number| number as u32).collect()
}

fn starts(batch: &RecordBatch) -> Result<&PrimitiveArray<TimestampNanosecondType>, Status> {
    let column = batch.column_by_name(START_TIME);
    let starts = column.and_then(|column| column.as_primitive_opt());
    starts.ok_or_else(|| Status::internal("rows come without their start"))
}

/// The start of each trace's first span: rows of a trace are sorted by start.
fn first_starts(batch: &RecordBatch, runs: &TraceRuns) -> Result<Vec<u64>, Status> {
    let starts = starts(batch)?;
    Ok((0..runs.len()).map(|trace| starts.value(runs.rows_of(trace).start).cast_unsigned()).collect())
}

/// The traces that may have begun before `end`: those with an earlier span, and those whose root is elsewhere.
fn begun_before(batch: &RecordBatch, runs: &TraceRuns, end: UnixNanos) -> Result<Vec<u32>, Status> {
    let extents = trace_extents(batch, runs).map_err(|error| Status::internal(error.to_string()))?;
    let traces = (0..).zip(extents).filter(|(_, extent)| extent.range().start < end || !extent.has_root());
    Ok(traces.map(|(trace, _)| trace).collect())
}

fn time_range(start: u64, end: u64) -> Option<TimeRange> {
    (start != 0 || end != 0).then_some(UnixNanos(start)..UnixNanos(end))
}

fn failed(error: &EvalError) -> Status {
    if let EvalError::Ended(end) = error {
        return ended(*end);
    }
    match (error, error.kind()) {
        // As queriers say it: the search is sound but larger than a limit.
        (EvalError::TooLarge(_), _) => Status::out_of_range(error.to_string()),
        (_, ErrorKind::Invalid) => Status::invalid_argument(error.to_string()),
        _ => Status::internal(error.to_string()),
    }
}
