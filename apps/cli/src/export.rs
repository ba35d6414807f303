//! `vivace export`: finds all traces of a query, fetches each by its id, and writes OTLP JSON lines.

mod destination;
mod pages;

use std::collections::HashSet;
use std::io::{self, IsTerminal, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Args;
use futures::{StreamExt, stream};
use vivace_api::messages::{MASKED_TRACE, SearchResponse};
use vivace_api::{Request, Response};
use vivace_input::SimpleSearch;
use vivace_model::{TraceId, UnixNanos, counted};
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::tempopb::TraceByIdResponse;
use vivace_trace_file::for_each_line;

use self::destination::Destination;
use self::pages::{LIMIT_MAX, Page};
use crate::api::{Api, Parameters, QUERY_API, gaps};
use crate::indented::Escaping;
use crate::period::{Period, parameters};
use crate::progress::Progress;
use crate::retry::Retry;
use crate::scope::ScopeOptions;
use crate::{CODE_PARTIAL, Options, memory, query, times};

/// Traces that are fetched at the same time.
const LOOKUPS_MAX: usize = 8;
/// Fewer are fetched at once if there is not this much memory for each.
const LOOKUP_BYTES: usize = 64 << 20;
/// Different reasons that are printed for a partial export.
const REASONS_MAX: usize = 20;

/// Arguments of `vivace export`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("json", |json| json.hide(true)))]
pub struct ExportOptions {
    /// Words such as `checkout errors`, TraceQL such as `{ status = error }`, or trace ids. By default all traces
    /// match.
    query: Vec<String>,
    /// The file to write; compressed if it ends in `.gz` or `.zst`. Default: standard output.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    scope: ScopeOptions,
    #[command(flatten)]
    period: Period,
    /// Only this many of the newest traces.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=LIMIT_MAX as i64))]
    limit: Option<u32>,
    #[command(flatten)]
    options: Options,
}

/// The traces to export.
enum Selection {
    Ids(Vec<TraceId>),
    Search { search: Parameters, range: Range<UnixNanos> },
}

struct Export<'a> {
    api: &'a Api,
    retry: &'a Retry<'a>,
    progress: &'a Progress,
    /// A trace that spans two pages is found twice.
    seen: HashSet<TraceId>,
    traces: usize,
    spans: usize,
    /// Why the export is partial.
    reasons: HashSet<String>,
}

pub(super) async fn run(asked: ExportOptions) -> Result<ExitCode> {
    let api = &Api::new(QUERY_API, &asked.options)?;
    // This is not retried, so that a wrong address, token, query or id fails at once and does not overwrite the file.
    let selection = select(api, &asked.query, asked.period, asked.scope).await?;
    let mut out = Destination::create(asked.output.as_deref())?;

    let progress = &Progress::of_traces("exporting");
    // In a terminal, the spans would run into the line of the progress.
    if matches!(&out, Destination::Stdout(stdout) if stdout.is_terminal()) {
        progress.clear();
    }

    let (retry, seen, reasons) = (&Retry::new(progress), HashSet::new(), HashSet::new());
    let mut export = Export { api, retry, progress, seen, traces: 0, spans: 0, reasons };
    let written = match &selection {
        Selection::Ids(ids) => export.write_traces(ids.clone(), &mut out).await,
        Selection::Search { search, range } => {
            let first = Page::first(range.clone(), asked.limit);
            export.write_pages(search, first, asked.limit.is_none(), &mut out).await
        }
    };

    let traces = counted(export.traces, "trace");
    match written.and(out.finish().map_err(Into::into)) {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) => {
            // The reader has seen enough, as `head` does.
            return Ok(ExitCode::SUCCESS);
        }
        written => written.with_context(|| format!("the export stopped after {traces}"))?,
    }

    // Words that were misunderstood may have missed traces.
    let is_partial = !export.reasons.is_empty() || api.is_partial();
    let period = match &selection {
        Selection::Ids(_) => String::new(),
        Selection::Search { range, .. } => format!(" {}", times::during(range)),
    };
    let remark = match asked.limit {
        _ if is_partial => "; the export is partial",
        _ if matches!(selection, Selection::Ids(_)) => "",
        Some(limit) if export.traces >= limit as usize => "; more may match without --limit",
        _ if export.traces == 0 => "; --since sets a longer period",
        _ => "",
    };

    progress.clear();
    crate::print_error(&format!("exported {traces} with {}{period}{remark}", counted(export.spans, "span")));
    Ok(if is_partial { CODE_PARTIAL.into() } else { ExitCode::SUCCESS })
}

async fn select(api: &Api, words: &[String], period: Period, scope: ScopeOptions) -> Result<Selection> {
    let meaning = query::meaning_of(api, words, &period, &scope.resolve()?, SimpleSearch::default()).await?;
    if !meaning.traces.is_empty() {
        return Ok(Selection::Ids(meaning.traces));
    }

    meaning.ignore_order();
    let (search, range) = query::search_of(api, &meaning, period, scope).await?;
    let trial = Page { range: range.clone(), limit: 1 };
    let response = request(api, &search, &trial).send().await.map_err(|error| api.explain(error))?;

    if let Some(id) = meaning.absent_trace {
        let SearchResponse { traces, .. } = response.json()?;
        ensure!(
            !traces.is_empty(),
            "there is no trace {id}, and no name or message {} has this text: check the id and the tenant",
            times::during(&range)
        );
    }

    Ok(Selection::Search { search, range })
}

fn request(api: &Api, search: &Parameters, page: &Page) -> Request {
    let size = [("limit", page.limit.to_string()), ("spss", "1".into())];
    api.client.get("/api/search").query(search).query(&parameters(Some(&page.range))).query(&size)
}

async fn fetch(api: &Api, retry: &Retry<'_>, request: Request) -> Result<Response> {
    let response = retry.send(async || request.send_unchecked().await).await;
    response.and_then(Response::error_for_status).map_err(|error| api.explain(error))
}

impl Export<'_> {
    async fn write_pages(
        &mut self,
        search: &Parameters,
        first: Page,
        wants_all: bool,
        out: &mut Destination,
    ) -> Result<()> {
        let mut pages = vec![first];
        while let Some(page) = pages.pop() {
            let response = fetch(self.api, self.retry, request(self.api, search, &page)).await?;
            gaps(&response).for_each(|gap| self.partial(gap));
            let SearchResponse { traces, .. } = response.json()?;
            let starts: Vec<_> = traces.iter().map(|trace| trace.start_time_unix_nano.0).collect();
            match page.followers(&starts) {
                _ if !wants_all => {}
                Some(followers) => pages.extend(followers),
                None => self.partial(format!(
                    "more than {LIMIT_MAX} traces ran at {}",
                    times::shown(page.range.start)
                )),
            }
            let mut ids = traces.iter().map(|trace| trace.id.parse()).collect::<Result<Vec<TraceId>, _>>()?;
            ids.retain(|id| self.seen.insert(*id));
            self.write_traces(ids, out).await?;
        }
        Ok(())
    }

    async fn write_traces(&mut self, ids: Vec<TraceId>, out: &mut Destination) -> Result<()> {
        let (api, retry) = (self.api, self.retry);
        let fetch_trace = async |id: TraceId| {
            (id, fetch(api, retry, api.trace_request(id).query(&[("stored", "true")])).await)
        };
        let lookups = (memory::budget() / LOOKUP_BYTES).clamp(1, LOOKUPS_MAX);
        let mut responses = stream::iter(ids).map(fetch_trace).buffered(lookups);
        while let Some((id, response)) = responses.next().await {
            let response = response?;
            let TraceByIdResponse { trace, status, message, .. } =
                memory::decode_trace(&response).with_context(|| format!("trace {id} cannot be read"))?;
            let trace = TracesData { resource_spans: trace.unwrap_or_default().resource_spans };
            let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
            let spans: usize = scopes.map(|scope| scope.spans.len()).sum();
            if message == MASKED_TRACE {
                // It holds for most traces, and must not crowd out other reasons.
                self.partial(message);
            } else if status != 0 || spans == 0 {
                self.partial(format!("trace {id}: {message}"));
            } else {
                gaps(&response).for_each(|gap| self.partial(gap));
            }
            if spans > 0 {
                // Escapes keep the meaning, also for a file that somebody prints later.
                for_each_line(&trace, &mut |line| Escaping(out.writer()).write_all(line))?;
                self.traces += 1;
                self.spans += spans;
                self.progress.add(1);
            }
        }
        Ok(())
    }

    fn partial(&mut self, reason: String) {
        if self.reasons.len() < REASONS_MAX && !self.reasons.contains(&reason) {
            self.progress.warn(&reason);
            self.reasons.insert(reason);
        }
    }
}
