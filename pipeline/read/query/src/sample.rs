//! A weighted sample of the whole traces that match a query: see docs/design/samples.md.
//!
//! ```text
//! draw: ids and outcomes, of all row groups or of a few ─► census: exact counts, and what the few lack
//!                                                          ─► thin to the budget ─► spans: reads and masks them
//! ```
//!
//! Guarantee: the same blocks give the same sample while memory suffices, and the row groups that are read grow neither
//! with the range nor with the number of partitions. Its limits are no warning of the answer: [`Sample::describe`]
//! names them.

mod census;
mod draw;
mod links;
mod partitions;
mod spans;

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use vivace_model::quantity::estimated_count;
use vivace_model::{TraceId, UnixNanos};
use vivace_proto::internal::DrawnTrace;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_traceql_results::draw::thin;

use self::draw::{Drawn, Population};
use crate::query_result::Reply;
use crate::request::check_range;
use crate::search::series::is_too_large;
use crate::{Caller, Engine, ParsedQuery, QueryError, QueryResult, compute};

const SPANS_DEFAULT: usize = 20_000;
/// A trace counts as at least this many spans: it has costs of its own.
const TRACE_SPANS_MIN: usize = 8;
/// A trace counts as at most this many spans, because margins depend on the number of traces, not on their size.
const TRACE_SPANS_MAX: usize = 64;
/// Maximum number of spans that are read, however large the traces are.
const READ_SPANS_MAX: usize = 32_768;
/// A trace of more spans is in no sample. This is half a row group, because a draw may see no more than one of them.
const OVERSIZED_SPANS: usize = 16_384;
/// Traces are drawn from this many times the spans of the sample.
const SCANNED_PER_SAMPLED: f64 = 16.0;
/// If fewer traces than this are drawn, more spans are scanned. Row groups without a match cost little.
const DRAWN_MIN: usize = 100;
/// Such a second draw scans this many times the spans of the first. So may the census.
const WIDER_SCAN_FACTOR: f64 = 8.0;
/// If the spans of a sample exceed a limit of memory, it is made this many times smaller, and read again.
const SHRINK_FACTOR: usize = 4;
/// While other queries have the memory, a sample shrinks only this often. A smaller one would be worse than a retry.
const BUSY_RETRIES_MAX: usize = 2;

/// A request for the traces with a matching span that starts in a time range.
#[derive(Clone, Debug)]
pub struct SampleRequest {
    /// A query without a metrics function.
    pub query: ParsedQuery,
    /// When the matching spans started.
    pub range: Range<UnixNanos>,
    /// The budget. A trace counts as 8 to 64 spans of it, so large traces do not displace the others.
    pub spans_max: usize,
    /// How well it covers a range that is too large to read.
    pub coverage: Coverage,
}

/// Where the traces of a sample are looked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// In slices of all parts of the range, and where most are slow or have failed.
    #[default]
    Even,
    /// Only in a few slices. That costs about a quarter.
    Rough,
}

/// Some traces that stand for all that match.
#[derive(Debug, Default)]
pub struct Sample {
    /// In the order of their ids.
    pub traces: Vec<SampledTrace>,
    /// Whether these are all traces that match.
    pub complete: bool,
    /// Whether traces were drawn that are too large to read. No other trace stands for them.
    pub lacks_oversized: bool,
    /// About the share of the range's slices of time that they were drawn from.
    pub time_share: f64,
    /// Whether slow and failed traces were looked for in the whole range.
    pub covers_rare: bool,
    /// By trace and id of a consumer: the end of the span that it links to. [`Engine::follow_links`] adds them.
    pub sent: HashMap<TraceId, HashMap<u64, u64>>,
    /// The links of the sample that each of those stands for.
    pub link_weight: f64,
    /// The followed links whose producer was not found, so that the waits of their messages are unknown.
    pub unfound_producers: usize,
    /// Whether the range begins in the time of which only Tempo has traces. No sample has those.
    pub reaches_into_history: bool,
    /// The attributes in which the senders of the tenants record their sampling ratio.
    pub ratio_keys: Vec<String>,
}

/// A whole trace.
#[derive(Clone, Debug)]
pub struct SampledTrace {
    /// The id that all its spans have.
    pub id: TraceId,
    /// The stored traces that it stands for. Rare durations, outcomes and operations have lower weights.
    pub weight: f64,
    /// The ids of the spans that match and start in the range, as big-endian numbers.
    pub matched: Vec<u64>,
    /// The spans that the caller may see.
    pub spans: TracesData,
    /// The ids, times and services of the others.
    pub hidden: TracesData,
}

impl SampleRequest {
    /// A request with the default size.
    pub const fn new(query: ParsedQuery, range: Range<UnixNanos>) -> Self {
        Self { query, range, spans_max: SPANS_DEFAULT, coverage: Coverage::Even }
    }
}

impl SampledTrace {
    /// The spans that the caller may see, without their resources.
    fn visible_spans(&self) -> impl Iterator<Item = &Span> {
        let scopes = self.spans.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
        scopes.flat_map(|scope| &scope.spans)
    }
}

impl Sample {
    /// A producer is looked for this long before its consumer, besides the slack of all samples.
    pub const LINK_LOOKBACK: Duration = Duration::from_mins(20);

    /// About how many traces match.
    pub fn population(&self) -> f64 {
        self.traces.iter().fold(0.0, |sum, trace| sum + trace.weight)
    }

    /// Says how the traces were chosen.
    pub fn describe(&self) -> String {
        let count = self.traces.len();
        if self.complete {
            return format!("All matching traces were read: {count}.");
        }

        let population = estimated_count(self.population());
        let source = if self.time_share < 1.0 { ", from evenly spaced slices of time" } else { "" };
        let rare_traces = if self.covers_rare {
            "Slow and failed traces were preferred, and weighted accordingly"
        } else {
            "What happened only between these slices is missing"
        };
        let mut description =
            format!("The sample has {count} of about {population} traces{source}. {rare_traces}.");
        if self.lacks_oversized {
            description += &format!(" Traces of more than {OVERSIZED_SPANS} spans are left out.");
        }
        description
    }
}

impl Engine {
    /// A sample of the matching traces, as the caller may see them; all of them if they are few.
    pub fn sample<'a>(&'a self, caller: &'a Caller, request: SampleRequest) -> Reply<'a, Sample> {
        let text = request.query.text.clone();
        self.as_one_query(
            caller,
            &text,
            move |caller| async move { self.take_sample(&caller, request).await },
        )
    }

    async fn take_sample(
        &self,
        caller: &Caller,
        request: SampleRequest,
    ) -> Result<QueryResult<Sample>, QueryError> {
        let SampleRequest { query, range, spans_max, coverage } = request;
        check_range(Some(&range), &self.settings_for(caller))?;

        // It collects the warnings, costs and memory of all steps.
        let mut answer = QueryResult::new(());
        let reaches_into_history = self.asks_remote(caller, range.start);
        if reaches_into_history {
            answer.warnings.remote =
                Some(crate::RemoteGap::partial("traces that only Tempo has are not in the sample"));
        }

        let population = Population { coverage, ..Population::new(caller.without_remote(), &query, range)? };
        let scan_spans = spans_max.max(1) as f64 * SCANNED_PER_SAMPLED;
        let wider_scan_spans = scan_spans * WIDER_SCAN_FACTOR;

        let mut drawn = answer.absorb(self.draw(&population, scan_spans).await?);
        if drawn.skips_row_groups() && drawn.traces.len() < DRAWN_MIN {
            drawn = answer.absorb(self.draw(&population, wider_scan_spans).await?);
        }

        let covers_rare = !drawn.skips_row_groups()
            || (coverage != Coverage::Rough
                && answer.absorb(self.add_census(&population, &mut drawn, wider_scan_spans).await?));

        let drawn_traces = drawn.traces.len();
        drawn.traces.retain(|trace| trace.spans as usize <= OVERSIZED_SPANS);
        let lacks_oversized = drawn.traces.len() < drawn_traces;

        let traces = answer.absorb(self.thin_and_read(&population, &mut drawn, spans_max).await?);

        let has_all_drawn = drawn.traces.len() == drawn_traces;
        let is_unweighted = traces.iter().all(|trace| trace.weight <= 1.0);
        let complete = !drawn.skips_row_groups() && has_all_drawn && is_unweighted;

        let sample = Sample {
            traces,
            complete,
            lacks_oversized,
            time_share: drawn.time_share,
            covers_rare,
            reaches_into_history,
            ratio_keys: self.extrapolation(caller).ratio_keys,
            ..Sample::default()
        };
        Ok(answer.map(|()| sample))
    }

    /// Thins the drawn traces to their budget, or further if those do not fit into memory, and reads them.
    async fn thin_and_read(
        &self,
        population: &Population,
        drawn: &mut Drawn,
        spans_max: usize,
    ) -> Result<QueryResult<Vec<SampledTrace>>, QueryError> {
        let mut read_spans_max = READ_SPANS_MAX;
        let mut busy_retries = 0;

        loop {
            let mut traces = std::mem::take(&mut drawn.traces);
            drawn.traces = compute(move || {
                thin(&mut traces, spans_max, |trace| {
                    (trace.spans as usize).clamp(TRACE_SPANS_MIN, TRACE_SPANS_MAX)
                });
                thin(&mut traces, read_spans_max, read_cost);
                Ok(traces)
            })
            .await?;

            let error = match self.spans_of(population, drawn).await {
                Err(error) if drawn.traces.len() >= SHRINK_FACTOR => error,
                result => return result,
            };
            if error.lacks_memory() && busy_retries < BUSY_RETRIES_MAX {
                busy_retries += 1;
            } else if !is_too_large(&error) {
                return Err(error);
            }

            read_spans_max = drawn.traces.iter().map(read_cost).sum::<usize>() / SHRINK_FACTOR;
        }
    }
}

/// What a trace takes of the budget for reading, in spans.
fn read_cost(trace: &DrawnTrace) -> usize {
    TRACE_SPANS_MIN.max(trace.spans as usize)
}
