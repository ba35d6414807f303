//! Reads all spans of the drawn traces, joins their fragments, and applies the caller's mask.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::sync::Arc;

use prost::Message;
use vivace_memory::{Part, Permit};
use vivace_model::scan::TraceRuns;
use vivace_model::{Partition, Sharding, TraceId, WorkBudget};
use vivace_otlp::decoded;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DrawnTrace, Search};
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, TracesData};
use vivace_spans::{RecordBatch, assemble, decode_batches, decoded_bytes, to_traces_data};
use vivace_trace::shared_ids::id_number;
use vivace_traceql::ast::Intrinsic;
use vivace_traceql::{GroupLimit, ScanPlan, Spans, Value};

use super::SampledTrace;
use super::draw::{Drawn, Population};
use crate::answer::Reply;
use crate::jobs::planner::SearchQuery;
use crate::jobs::scope::Portion;
use crate::trace::mask::stripped;
use crate::{Answer, Caller, Engine, QueryError, compute};

/// Converting costs much for each column and resource, however few the spans are.
const TRACES_AT_ONCE: usize = 64;

/// Makes whole traces of columns.
struct Converter {
    search: SearchQuery,
    weights: HashMap<[u8; 16], f64>,
    budget: WorkBudget,
    limit: GroupLimit,
    memory: Permit,
}

impl Engine {
    /// The drawn traces with their spans, in the order of their ids.
    pub(super) fn spans_of<'a>(
        &'a self,
        population: &'a Population,
        drawn: &'a Drawn,
    ) -> Reply<'a, Vec<SampledTrace>> {
        Box::pin(async move {
            let portion = Portion::Traces(Arc::new(self.by_partition(&population.caller, drawn)?));
            let search =
                SearchQuery { portion, full_traces: false, lookup: None, ..population.search().await? };
            let Answer { value: found, warnings, totals, memory: columns } =
                self.all_results(&search).await?;
            let budget = WorkBudget::new(self.query_timeout(&population.caller));
            let _waits = budget.cancel_on_drop();
            let mut converter = Converter {
                search,
                weights: drawn.traces.iter().map(|trace| (trace.id(), trace.weight)).collect(),
                budget,
                limit: self.groups(),
                memory: self.memory.empty(Part::Answers),
            };
            compute(move || {
                let _columns = columns;
                let value = match assembled(found)? {
                    Some((batch, runs)) => converter.traces(&batch, &runs)?,
                    None => Vec::new(),
                };
                Ok(Answer { value, warnings, totals, memory: converter.memory.into() })
            })
            .await
        })
    }

    /// The traces of which each partition may have spans, by start.
    fn by_partition(
        &self,
        caller: &Caller,
        drawn: &Drawn,
    ) -> Result<BTreeMap<Partition, Vec<DrawnTrace>>, QueryError> {
        let (view, mut shardings) = (self.views.current()?, Vec::new());
        for tenant in caller.tenants() {
            shardings
                .extend(self.views.shardings(&view, tenant).into_iter().map(|sharding| (tenant, sharding)));
        }
        let anywhere =
            !self.config.partition_pruning || shardings.iter().any(|(_, it)| *it == Sharding::UNKNOWN);
        let (mut traces, mut all) = (drawn.traces.clone(), BTreeMap::<_, Vec<_>>::new());
        traces.sort_by_key(|trace| trace.start);
        for trace in traces {
            let id = trace.id();
            let mut partitions = BTreeSet::from_iter(drawn.partitions.get(&id).copied());
            if anywhere {
                partitions.extend(view.partitions().iter().map(|state| state.partition()));
            } else {
                let id = TraceId::from_bytes(id);
                partitions.extend(shardings.iter().filter_map(|(tenant, it)| it.partition_of(tenant, &id)));
            }
            partitions.into_iter().for_each(|partition| all.entry(partition).or_default().push(trace));
        }
        Ok(all)
    }
}

/// All fragments as one batch without duplicates; none if there are none.
fn assembled(found: Vec<(Partition, Found)>) -> Result<Option<(RecordBatch, TraceRuns)>, QueryError> {
    let (mut streams, mut batches) = (Vec::new(), Vec::new());
    for (_, found) in found {
        let Found::Spans(found) = found else { return Err(QueryError::unexpected_answer()) };
        streams.extend(found.streams);
    }
    // Jobs answer in any order.
    streams.sort_unstable();
    for stream in streams {
        batches.extend(decode_batches(stream).map_err(unreadable)?);
    }
    let rows: Vec<_> = batches.iter().map(|batch| 0..batch.num_rows()).collect();
    let fragments: Vec<_> = batches.iter().zip(rows.chunks(1)).collect();
    (!fragments.is_empty()).then(|| assemble(&fragments).map_err(unreadable)).transpose()
}

impl Converter {
    fn traces(&mut self, batch: &RecordBatch, runs: &TraceRuns) -> Result<Vec<SampledTrace>, QueryError> {
        let (spans, SearchQuery { search, caller, .. }) = (Spans::new(batch, runs), &self.search);
        let matches = self.selected(search, &spans)?;
        let visible = match &caller.mask {
            Some(mask) => self
                .selected(&Search { query: mask.to_string(), start: 0, end: 0, ..search.clone() }, &spans)?,
            None => vec![true; batch.num_rows()],
        };
        let ids = spans.values(&Intrinsic::SpanId.into()).map_err(QueryError::of_evaluation)?;
        let id_of = |row| if let Some(Value::Id(id)) = ids.first(row) { Some(id_number(id)) } else { None };
        let row_bytes = decoded_bytes(batch).map_err(unreadable)?;

        let mut traces = Vec::with_capacity(runs.len());
        for chunk in runs.ids().iter().enumerate().collect::<Vec<_>>().chunks(TRACES_AT_ONCE) {
            let rows = chunk.iter().flat_map(|(number, _)| runs.rows_of(*number));
            let mut of_chunk = self.memory.split(0);
            of_chunk.grow(rows.clone().map(|row| row_bytes[row]).sum())?;

            let (seen, unseen): (Vec<_>, Vec<_>) = rows.partition(|row| visible[*row]);
            let mut seen = by_trace(converted(batch, &seen)?);
            let mut unseen = by_trace(converted(batch, &unseen)?.into_iter().map(stripped).collect());
            for &(number, id) in chunk {
                let matched: Vec<_> =
                    runs.rows_of(number).filter(|row| matches[*row]).filter_map(id_of).collect();
                // A fragment may meet a query that its whole trace does not.
                let Some(&weight) = self.weights.get(id).filter(|_| !matched.is_empty()) else { continue };
                let [spans, hidden] =
                    [&mut seen, &mut unseen].map(|it| it.remove(id.as_slice()).unwrap_or_default());
                // Each trace has its own copies of resources.
                self.memory.grow(
                    [&spans, &hidden].map(|part| decoded::of_traces(&part.encode_to_vec())).iter().sum(),
                )?;
                traces.push(SampledTrace { id: TraceId::from_bytes(*id), weight, matched, spans, hidden });
            }
            self.limit.check_traces(self.memory.bytes()).map_err(QueryError::of_evaluation)?;
        }
        Ok(traces)
    }

    /// For each span, whether the search finds it.
    fn selected(&self, search: &Search, spans: &Spans<'_>) -> Result<Vec<bool>, QueryError> {
        let selected = ScanPlan::with_budget(search, &self.budget).and_then(|plan| plan.select(spans));
        let mut found = vec![false; spans.rows()];
        for row in selected.map_err(QueryError::of_evaluation)?.into_iter().flat_map(|it| it.rows) {
            found[row as usize] = true;
        }
        Ok(found)
    }
}

/// These rows as messages. They ascend.
fn converted(batch: &RecordBatch, rows: &[usize]) -> Result<Vec<ResourceSpans>, QueryError> {
    let ranges: Vec<_> = rows.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..run[0] + run.len()).collect();
    let taken = match ranges.as_slice() {
        [] => return Ok(Vec::new()),
        [all] => batch.slice(all.start, all.len()),
        several => assemble(&[(batch, several)]).map_err(unreadable)?.0,
    };
    Ok(to_traces_data(&[taken]).map_err(unreadable)?.resource_spans)
}

/// Gives each trace its spans, with copies of their resources and scopes.
fn by_trace(resources: Vec<ResourceSpans>) -> BTreeMap<Vec<u8>, TracesData> {
    let mut traces = BTreeMap::<_, TracesData>::new();
    for mut resource in resources {
        let mut scopes = BTreeMap::<_, Vec<_>>::new();
        for mut scope in std::mem::take(&mut resource.scope_spans) {
            let mut rest = std::mem::take(&mut scope.spans).into_iter();
            while let Some(id) = rest.as_slice().first().map(|span| span.trace_id.clone()) {
                let count = rest.as_slice().iter().take_while(|span| span.trace_id == id).count();
                let spans = rest.by_ref().take(count).collect();
                scopes.entry(id).or_default().push(ScopeSpans { spans, ..scope.clone() });
            }
        }
        for (id, scope_spans) in scopes {
            traces
                .entry(id)
                .or_default()
                .resource_spans
                .push(ResourceSpans { scope_spans, ..resource.clone() });
        }
    }
    traces
}

fn unreadable(error: impl Display) -> QueryError {
    QueryError::Job(tonic::Status::data_loss(format!("failed to read the spans of a sample: {error}")))
}
