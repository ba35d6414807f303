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
use vivace_spans::{RecordBatch, assemble, decode_batches, decoded_bytes, to_traces_data, with_all_rows};
use vivace_trace::shared_ids::id_number;
use vivace_traceql_evaluation::{ScanPlan, Spans, Value};
use vivace_traceql_results::GroupLimit;
use vivace_traceql_syntax::ast::Intrinsic;

use super::SampledTrace;
use super::draw::{Drawn, Population};
use crate::plan::SearchQuery;
use crate::plan::scope::Portion;
use crate::query_result::Reply;
use crate::trace::mask::stripped;
use crate::{Caller, Engine, QueryError, QueryResult, compute};

/// Converting costs much for each column and resource, however few the spans are.
const TRACES_AT_ONCE: usize = 64;

/// Converts the columns that jobs have returned into full traces.
struct Converter {
    search: SearchQuery,
    /// By trace id.
    weights: HashMap<[u8; 16], f64>,
    budget: WorkBudget,
    limit: GroupLimit,
    /// Covers the converted traces.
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
            let traces = self.drawn_by_partition(&population.caller, drawn)?;
            let search = population.search().await?.for_sample(Portion::Traces(Arc::new(traces)));
            let QueryResult { value: results, warnings, totals, memory: results_memory } =
                self.all_results(&search).await?;

            // The conversion stops if nobody waits for it any more.
            let budget = WorkBudget::new(self.query_timeout(&population.caller));
            let _cancel_on_drop = budget.cancel_on_drop();

            let mut converter = Converter {
                search,
                weights: drawn.traces.iter().map(|trace| (trace.id(), trace.weight)).collect(),
                budget,
                limit: self.groups(),
                memory: self.memory.empty(Part::Answers),
            };

            compute(move || {
                // The results stay reserved until they are converted.
                let _results_memory = results_memory;

                let value = match assemble_results(results)? {
                    Some((batch, runs)) => converter.traces(&batch, &runs)?,
                    None => Vec::new(),
                };
                Ok(QueryResult { value, warnings, totals, memory: converter.memory.into() })
            })
            .await
        })
    }

    /// The traces of which each partition may have spans, in the order of their starts.
    fn drawn_by_partition(
        &self,
        caller: &Caller,
        drawn: &Drawn,
    ) -> Result<BTreeMap<Partition, Vec<DrawnTrace>>, QueryError> {
        let view = self.views.current()?;

        let mut shardings = Vec::new();
        for tenant in caller.tenants() {
            for sharding in self.views.shardings(&view, tenant) {
                shardings.push((tenant, sharding));
            }
        }
        let has_unknown_sharding = shardings.iter().any(|(_, sharding)| *sharding == Sharding::UNKNOWN);
        let may_be_anywhere = has_unknown_sharding || !self.config.partition_pruning;

        let mut traces = drawn.traces.clone();
        traces.sort_by_key(|trace| trace.start);

        let mut by_partition: BTreeMap<Partition, Vec<DrawnTrace>> = BTreeMap::new();
        for trace in traces {
            let mut partitions = BTreeSet::new();
            if let Some(found_in) = drawn.partitions.get(&trace.id()) {
                partitions.insert(*found_in);
            }

            if may_be_anywhere {
                partitions.extend(view.partitions().iter().map(|state| state.partition()));
            } else if partitions.is_empty() || shardings.len() > 1 {
                // With one sharding, all of a trace is where it was found.
                let id = TraceId::from_bytes(trace.id());
                partitions.extend(
                    shardings.iter().filter_map(|(tenant, sharding)| sharding.partition_of(tenant, &id)),
                );
            }

            for partition in partitions {
                by_partition.entry(partition).or_default().push(trace);
            }
        }

        Ok(by_partition)
    }
}

/// All fragments as one batch; none if there are none.
fn assemble_results(
    results: Vec<(Partition, Found)>,
) -> Result<Option<(RecordBatch, TraceRuns)>, QueryError> {
    let mut streams = Vec::new();
    for (_, result) in results {
        let Found::Spans(found) = result else { return Err(QueryError::unexpected_answer()) };
        streams.extend(found.streams);
    }
    // Jobs answer in any order, and the sample must not depend on it.
    streams.sort_unstable();

    let mut batches = Vec::new();
    for stream in streams {
        batches.extend(decode_batches(stream).map_err(unreadable)?);
    }
    if batches.is_empty() {
        return Ok(None);
    }

    with_all_rows(&batches, assemble).map(Some).map_err(unreadable)
}

impl Converter {
    /// The drawn traces of the batch that match the query.
    fn traces(&mut self, batch: &RecordBatch, runs: &TraceRuns) -> Result<Vec<SampledTrace>, QueryError> {
        let spans = Spans::new(batch, runs);
        let is_match = self.selected_rows(&self.search.search, &spans)?;
        let is_visible = self.visible_rows(&spans)?;

        let span_ids = spans.values(&Intrinsic::SpanId.into()).map_err(QueryError::of_evaluation)?;
        let span_id_of = |row| match span_ids.first(row) {
            Some(Value::Id(id)) => Some(id_number(id)),
            _ => None,
        };
        let row_bytes = decoded_bytes(batch).map_err(unreadable)?;

        let numbered_ids: Vec<_> = runs.ids().iter().enumerate().collect();
        let mut traces = Vec::with_capacity(runs.len());

        for chunk in numbered_ids.chunks(TRACES_AT_ONCE) {
            let rows = chunk.iter().flat_map(|(number, _)| runs.rows_of(*number));
            let mut chunk_memory = self.memory.split(0);
            chunk_memory.grow(rows.clone().map(|row| row_bytes[row]).sum())?;

            let (visible_rows, hidden_rows): (Vec<_>, Vec<_>) = rows.partition(|row| is_visible[*row]);
            let mut visible = by_trace(to_messages(batch, &visible_rows)?);
            let mut hidden = by_trace(to_messages(batch, &hidden_rows)?.into_iter().map(stripped).collect());

            for &(number, id) in chunk {
                let Some(&weight) = self.weights.get(id) else { continue };

                let matching_rows = runs.rows_of(number).filter(|row| is_match[*row]);
                let matched: Vec<_> = matching_rows.filter_map(span_id_of).collect();
                // A fragment may meet a query that its full trace does not.
                if matched.is_empty() {
                    continue;
                }

                let trace = SampledTrace {
                    id: TraceId::from_bytes(*id),
                    weight,
                    matched,
                    spans: visible.remove(id.as_slice()).unwrap_or_default(),
                    hidden: hidden.remove(id.as_slice()).unwrap_or_default(),
                };
                // The sizes of its rows are not enough, as each trace has its own copies of resources.
                self.memory.grow(message_bytes(&trace.spans) + message_bytes(&trace.hidden))?;
                traces.push(trace);
            }

            self.limit.check_traces(self.memory.bytes()).map_err(QueryError::of_evaluation)?;
        }

        Ok(traces)
    }

    /// For each span, whether the caller may see it.
    fn visible_rows(&self, spans: &Spans<'_>) -> Result<Vec<bool>, QueryError> {
        let Some(mask) = &self.search.caller.mask else { return Ok(vec![true; spans.rows()]) };

        // The mask applies to spans of any time.
        let search = Search { query: mask.to_string(), start: 0, end: 0, ..self.search.search.clone() };
        self.selected_rows(&search, spans)
    }

    /// For each span, whether the search finds it.
    fn selected_rows(&self, search: &Search, spans: &Spans<'_>) -> Result<Vec<bool>, QueryError> {
        let plan = ScanPlan::with_budget(search, &self.budget).map_err(QueryError::of_evaluation)?;
        let selections = plan.select(spans).map_err(QueryError::of_evaluation)?;

        let mut is_selected = vec![false; spans.rows()];
        for row in selections.into_iter().flat_map(|selection| selection.rows) {
            is_selected[row as usize] = true;
        }
        Ok(is_selected)
    }
}

/// Converts rows to OTLP. They must ascend.
fn to_messages(batch: &RecordBatch, rows: &[usize]) -> Result<Vec<ResourceSpans>, QueryError> {
    let consecutive_rows = rows.chunk_by(|row, next| row + 1 == *next);
    let ranges: Vec<_> = consecutive_rows.map(|run| run[0]..run[0] + run.len()).collect();

    let selected = match ranges.as_slice() {
        [] => return Ok(Vec::new()),
        [range] => batch.slice(range.start, range.len()),
        several => {
            let (joined, _) = assemble(&[(batch, several)]).map_err(unreadable)?;
            joined
        }
    };

    Ok(to_traces_data(&[selected]).map_err(unreadable)?.resource_spans)
}

/// Gives each trace its spans, with copies of their resources and scopes.
fn by_trace(resources: Vec<ResourceSpans>) -> BTreeMap<Vec<u8>, TracesData> {
    let mut traces: BTreeMap<Vec<u8>, TracesData> = BTreeMap::new();

    for mut resource in resources {
        // The spans are taken out first, so that the copies have none.
        let scopes = std::mem::take(&mut resource.scope_spans);

        for (trace_id, scope_spans) in scopes_by_trace(scopes) {
            let trace = traces.entry(trace_id).or_default();
            trace.resource_spans.push(ResourceSpans { scope_spans, ..resource.clone() });
        }
    }

    traces
}

fn scopes_by_trace(scopes: Vec<ScopeSpans>) -> BTreeMap<Vec<u8>, Vec<ScopeSpans>> {
    let mut by_trace: BTreeMap<Vec<u8>, Vec<ScopeSpans>> = BTreeMap::new();

    for mut scope in scopes {
        let mut remaining = std::mem::take(&mut scope.spans).into_iter();

        // The spans of a trace are next to each other.
        while let Some(first) = remaining.as_slice().first() {
            let trace_id = first.trace_id.clone();
            let count = remaining.as_slice().iter().take_while(|span| span.trace_id == trace_id).count();
            let spans = remaining.by_ref().take(count).collect();
            by_trace.entry(trace_id).or_default().push(ScopeSpans { spans, ..scope.clone() });
        }
    }

    by_trace
}

/// The memory that decoded spans take.
fn message_bytes(spans: &TracesData) -> usize {
    decoded::of_traces(&spans.encode_to_vec())
}

fn unreadable(error: impl Display) -> QueryError {
    QueryError::Job(tonic::Status::data_loss(format!("failed to read the spans of a sample: {error}")))
}
