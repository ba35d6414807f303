//! Leaves out the spans of an import that the server already has.
//! Owns: when two spans are the same, and the queries that find them. A span is known by its ids and its start, because
//! each format keeps other details. One query lists all spans of a batch's time range. If the server has too many
//! others then, further queries name the traces, and then the spans.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use vivace_api::table::{Row, Table};
use vivace_api::{Request, Response};
use vivace_model::conventions::SERVER;
use vivace_model::span_time::is_timed;
use vivace_model::{ErrorCode, TraceId, UnixNanos};
use vivace_trace::shared_ids::{id_number, separated_id};
use vivace_trace_file::{Batch, FileSpan, spans_of};

use crate::api::Api;
use crate::memory;
use crate::progress::Progress;
use crate::retry::Retry;

pub(super) const TABLE_OF_SPANS: &str = "/api/tables/spans";
/// Maximum number of rows in that table.
const ROWS_MAX: usize = 10_000;
/// Maximum number of ids in a query. A pattern of twice as many is too large for the server.
const IDS_MAX: usize = 500;
/// Maximum number of concurrent requests.
const REQUESTS_MAX: usize = 4;
/// Milliseconds by which the starts of two copies may differ, as formats round times.
const ROUNDING_MILLIS: u64 = 1;

/// What tells a span from others in every format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct SpanKey {
    trace: TraceId,
    span: u64,
    /// In Zipkin, a client and a server share their id.
    is_server: bool,
    /// None if the sender gave no time, so that the server has stored the time of arrival.
    start_millis: Option<u64>,
}

/// What a query names besides its time range.
#[derive(Clone, Copy)]
enum Filter {
    Nothing,
    Traces,
    Spans,
}

/// A query for some spans, which are sorted by their start.
type Question<'a> = (Filter, &'a [SpanKey]);

/// Finds the duplicates of one import.
pub(super) struct Duplicates<'a> {
    api: &'a Api,
    progress: &'a Progress,
    retry: Retry<'a>,
    /// All spans that the server had in the time range of the import, if one query has listed them.
    listed: Option<HashSet<SpanKey>>,
    /// The spans without a time that were sent. Zipkin sends a span in several such parts, which are no copies.
    sent_parts: HashSet<SpanKey>,
    /// The number of spans that were left out.
    pub(super) removed: usize,
}

impl SpanKey {
    fn new(trace: TraceId, span_id: &[u8], kind: i32, start: u64, end: u64) -> Self {
        let start_millis = is_timed(start, end.saturating_sub(start)).then(|| UnixNanos(start).as_millis());
        Self { trace, span: id_number(span_id), is_server: kind == i32::from(SERVER), start_millis }
    }

    /// The keys under which the server may have a span. Answers for display give a server that shares its client's id
    /// another one, and either form may have been saved or stored.
    fn of_span(span: &FileSpan<'_>) -> Vec<Self> {
        let fields = &span.fields;
        let key = Self::new(span.trace_id, fields.span_id, fields.kind, fields.start, fields.end);
        let parent = id_number(fields.parent_span_id);

        match key.is_server {
            true if key.span == separated_id(parent) => vec![key, Self { span: parent, ..key }],
            true => vec![key, Self { span: separated_id(key.span), ..key }],
            false => vec![key],
        }
    }

    /// The first column of a row is the start, and the last one the kind.
    fn of_row(row: &Row) -> Option<Self> {
        Some(Self {
            trace: row.trace_id.as_ref()?.parse().ok()?,
            span: u64::from_str_radix(row.span_id.as_ref()?, 16).unwrap_or_default(),
            is_server: row.cells.last()?.text.as_deref() == Some("server"),
            start_millis: Some(row.cells.first()?.number? as u64),
        })
    }

    fn is_among(self, stored: &HashSet<Self>) -> bool {
        let Some(start) = self.start_millis else { return stored.contains(&self) };
        let mut starts = start.saturating_sub(ROUNDING_MILLIS)..=start + ROUNDING_MILLIS;
        starts.any(|start| stored.contains(&Self { start_millis: Some(start), ..self }))
    }
}

impl<'a> Duplicates<'a> {
    pub(super) fn new(api: &'a Api, progress: &'a Progress) -> Self {
        Self {
            api,
            progress,
            retry: Retry::new(progress),
            listed: None,
            sent_parts: HashSet::new(),
            removed: 0,
        }
    }

    /// Lists the spans of the whole import's time range, if they are few, so that batches need no queries. These would
    /// also have to list the earlier batches of a file that is not sorted by time.
    pub(super) async fn list_once(&mut self, range: Range<UnixNanos>) -> Result<()> {
        let response = self.send(self.table("{}", range.start.as_millis(), range.end.as_millis())?).await?;
        if !exceeds_limit(&response) {
            self.listed = self.complete_rows(response)?.map(HashSet::from_iter);
        }
        Ok(())
    }

    /// The spans of a batch that the server lacks. Earlier batches must have been acknowledged.
    pub(super) async fn remove_from(&mut self, batch: Batch) -> Result<Batch> {
        let request = batch.finish();
        let keys: Vec<_> = spans_of(&request).flat_map(|span| SpanKey::of_span(&span)).collect();
        let mut stored = match &self.listed {
            Some(listed) => listed.clone(),
            None => {
                self.search(keys.iter().copied().filter(|key| key.start_millis.is_some()).collect()).await?
            }
        };

        // No time range is sure to have a span without a time. And a table has one row for a client and a server that
        // share both id and start.
        let is_unsure = |key: &&SpanKey| {
            let twin = SpanKey { is_server: !key.is_server, ..**key };
            key.start_millis.is_none() || (twin.is_among(&stored) && !key.is_among(&stored))
        };
        let found = self.look_up(keys.iter().filter(is_unsure).map(|key| key.trace).collect()).await?;
        stored.extend(found.into_iter().filter(|key| !self.sent_parts.contains(key)));

        let mut new = Batch::default();
        for span in spans_of(&request) {
            let keys = SpanKey::of_span(&span);
            if keys.iter().any(|key| key.is_among(&stored)) {
                self.removed += 1;
            } else {
                self.sent_parts.extend(keys.iter().filter(|key| key.start_millis.is_none()));
                new.add(&span);
            }
        }
        Ok(new)
    }

    /// Stored spans, which include all of these that the server has.
    async fn search(&self, mut spans: Vec<SpanKey>) -> Result<HashSet<SpanKey>> {
        spans.sort_by_key(|key| (key.start_millis, key.trace));
        // Half of the rows are left for other spans of that time.
        let mut questions: Vec<Question<'_>> =
            spans.chunks(ROWS_MAX / 2).map(|spans| (Filter::Nothing, spans)).collect();

        let mut stored = HashSet::new();
        while !questions.is_empty() {
            let asked = stream::iter(std::mem::take(&mut questions)).map(|question| self.ask(question));
            let mut answers = asked.buffer_unordered(REQUESTS_MAX);
            while let Some((found, narrower)) = answers.try_next().await? {
                stored.extend(found);
                questions.extend(narrower);
            }
        }
        Ok(stored)
    }

    /// The stored spans that a question finds; or else the narrower questions that replace it.
    async fn ask<'k>(&self, (filter, spans): Question<'k>) -> Result<(Vec<SpanKey>, Vec<Question<'k>>)> {
        let response = self.send(self.request(filter, spans)?).await?;
        let halves = || spans.chunks(spans.len().div_ceil(2)).map(|half| (filter, half)).collect();
        if spans.len() > 1 && exceeds_limit(&response) {
            return Ok((Vec::new(), halves()));
        }

        let narrower = match (self.complete_rows(response)?, filter) {
            (Some(found), _) => return Ok((found, Vec::new())),
            (None, Filter::Nothing) => by_traces(spans),
            (None, Filter::Traces) => spans.chunks(IDS_MAX).map(|spans| (Filter::Spans, spans)).collect(),
            (None, Filter::Spans) => {
                let traces = spans.iter().map(|key| key.trace).collect();
                return Ok((self.look_up(traces).await?, Vec::new()));
            }
        };
        Ok((Vec::new(), narrower))
    }

    /// The spans of a table; none if it lacks some.
    fn complete_rows(&self, response: Response) -> Result<Option<Vec<SpanKey>>> {
        let response = self.accept(response)?;
        let table: Table = response.json()?;
        if table.more || response.header("x-vivace-truncated").is_some() {
            return Ok(None);
        }
        let keys: Option<_> = table.rows.iter().map(SpanKey::of_row).collect();
        keys.context("the server has listed a span without ids or start").map(Some)
    }

    fn request(&self, filter: Filter, spans: &[SpanKey]) -> Result<Request> {
        // One pattern is matched in one pass, while each comparison would take its own.
        let any_of = |field: &str, ids: BTreeSet<String>| {
            format!("{{{field}=~\"{}\"}}", Vec::from_iter(ids).join("|"))
        };
        let query = match filter {
            Filter::Nothing => "{}".to_owned(),
            Filter::Traces => any_of("trace:id", spans.iter().map(|key| key.trace.to_string()).collect()),
            Filter::Spans => {
                any_of("span:id", spans.iter().map(|key| format!("{:016x}", key.span)).collect())
            }
        };

        let start_of = |key: Option<&SpanKey>| key.and_then(|key| key.start_millis).unwrap_or_default();
        self.table(&query, start_of(spans.first()), start_of(spans.last()))
    }

    /// The request for the matching spans that start in these milliseconds, or between them.
    fn table(&self, query: &str, first_millis: u64, last_millis: u64) -> Result<Request> {
        let time = |millis: u64| jiff::Timestamp::from_millisecond(millis.cast_signed());
        let start = time(first_millis.saturating_sub(ROUNDING_MILLIS))?;
        let end = time(last_millis + ROUNDING_MILLIS + 1)?;

        Ok(self.api.client.get(TABLE_OF_SPANS).query(&[
            ("q", query.to_owned()),
            ("start", start.to_string()),
            ("end", end.to_string()),
            ("column", "span:kind".into()),
            ("limit", ROWS_MAX.to_string()),
        ]))
    }

    /// The stored spans of these traces.
    async fn look_up(&self, traces: BTreeSet<TraceId>) -> Result<Vec<SpanKey>> {
        let look_up = async |id: TraceId| {
            let response = self.send(self.api.trace_request(id).query(&[("stored", "true")])).await?;
            let trace = memory::decode_trace(&self.accept(response)?)?.trace.unwrap_or_default();
            let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
            let keys = scopes.flat_map(|scope| &scope.spans).map(|span| {
                SpanKey::new(id, &span.span_id, span.kind, span.start_time_unix_nano, span.end_time_unix_nano)
            });
            Ok(keys.collect::<Vec<_>>())
        };
        stream::iter(traces).map(look_up).buffer_unordered(REQUESTS_MAX).try_concat().await
    }

    /// Spans that only the old Tempo has are to be imported.
    async fn send(&self, request: Request) -> Result<Response> {
        let request = request.header(vivace_api::REMOTE_HEADER, "off");
        self.retry
            .send(async || request.send_unchecked().await)
            .await
            .map_err(|error| self.api.explain(error))
    }

    /// An answer that lacks lost or damaged spans will do, because an import may be meant to replace them.
    fn accept(&self, response: Response) -> Result<Response> {
        let response = response.error_for_status().map_err(|error| self.api.explain(error))?;
        if let Some(warning) = response.warnings().next()
            && !self.api.is_partial()
        {
            self.api.note_partial();
            self.progress.warn(&format!("spans that the server cannot find are imported again: {warning}"));
        }
        Ok(response)
    }
}

/// Whether the server has refused a query that may work with a shorter time range.
fn exceeds_limit(response: &Response) -> bool {
    let limits = [ErrorCode::RangeTooLong, ErrorCode::TooLarge].map(ErrorCode::name);
    response.header(ErrorCode::HEADER).is_some_and(|code| limits.contains(&code.as_str()))
}

/// Divides spans into questions of [`IDS_MAX`] traces.
fn by_traces(spans: &[SpanKey]) -> Vec<Question<'_>> {
    let mut traces = HashSet::new();
    let fits = |previous: &SpanKey, next: &SpanKey| {
        traces.extend([previous.trace, next.trace]);
        let fits = traces.len() <= IDS_MAX;
        if !fits {
            traces.clear();
        }
        fits
    };
    spans.chunk_by(fits).map(|spans| (Filter::Traces, spans)).collect()
}
