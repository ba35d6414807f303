//! `vivace trace FILE`: draws the trace of a file, or lists its traces.

use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use serde_json::json;
use vivace_api::Number;
use vivace_api::messages::{Stats, Trace};
use vivace_input::PastedTrace;
use vivace_model::{Clock, SystemClock, counted};
use vivace_trace_file::{Contents, EncodedTrace, TraceSummary, for_each_line};

use super::tree::{Tree, View};
use crate::output::{Output, print_with};
use crate::progress::Progress;
use crate::terminal::{Terminal, printable};
use crate::trace_list::Table;
use crate::{file, indented, memory, response};

/// Traces that are listed in a terminal, and with `--all` or in a pipe.
const LISTED_DEFAULT: usize = 20;
const LISTED_MAX: usize = 10_000;
/// A trace is in a buffer that doubles, and then its strings are in its messages.
const ENCODED_COPIES: usize = 3;
/// Memory of a span in the tree, with its line.
const DRAWN_SPAN_BYTES: usize = 512;
/// Dividing a trace into lines encodes it, its halves and their halves. A line of one span takes as much.
const JSON_ENCODED_COPIES: usize = 5;

/// Whether the argument names a file. A missing one counts if it looks like a file, and has no trace id in its name.
pub(super) fn is_meant(input: &str) -> bool {
    let path = Path::new(input);
    let has_id = PastedTrace::read(input).is_ok();
    input == file::STDIN
        || path.exists() && !(has_id && path.is_dir())
        || !has_id && !input.contains(':') && path.extension().is_some()
}

pub(super) fn show(path: &Path, id: Option<&PastedTrace>, view: View, json: bool) -> Result<Output> {
    let (name, progress) = (file::name(path), Progress::of_bytes("reading", file::size(path)));
    ensure!(!path.is_dir(), "{name} is a folder: name a file in it, or store all with `vivace import`");
    let mut contents = Contents::new(if view.all { LISTED_MAX } else { LISTED_DEFAULT });
    let report = file::read(path, &progress, &mut |span| {
        if id.is_none_or(|id| id.matches(span.trace_id)) {
            contents.add(span);
        }
        let fits = contents.only.bytes() * ENCODED_COPIES <= memory::budget();
        if fits { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    memory::check(&format!("the trace in {name}"), contents.only.bytes() * ENCODED_COPIES)?;
    ensure!(report.spans > 0, "{}", printable(&report.no_spans(&name)));
    file::warn_of_skipped(&report, &name, &progress);
    drop(progress);

    // With --all or in a pipe, the list is meant to have all traces.
    let is_partial = report.problem_count > 0 || (view.all && contents.has_more);
    Ok(Output { text: render(contents, &name, view, json)?, page: None, is_partial })
}

fn render(mut contents: Contents, name: &str, view: View, json: bool) -> Result<String> {
    match contents.take_only() {
        Some(trace) if json => print_json(trace, name).map(|()| String::new()),
        Some(trace) => draw(trace, name, view),
        None if contents.traces().is_empty() => {
            bail!("{name} has no such trace: leave out --id to list its traces")
        }
        None if view.find.is_some() => bail!("{name} has several traces: choose one with --id to use --find"),
        None if json => {
            Ok(response::json(&json!({"traces": contents.traces(), "hasMore": contents.has_more})))
        }
        None => Ok(list(&contents, view)),
    }
}

fn draw(trace: EncodedTrace, name: &str, view: View) -> Result<String> {
    // With all attributes, the text is about as large as the messages.
    let copies = if view.attributes { 2 } else { 1 };
    let bytes = trace.protobuf.len() + trace.decoded_bytes() * copies + trace.spans * DRAWN_SPAN_BYTES;
    memory::check(&format!("the trace in {name}"), bytes)?;

    let id = trace.id;
    Tree::new(&trace.decode()?.resource_spans).draw(id, view)
}

fn print_json(trace: EncodedTrace, name: &str) -> Result<()> {
    // Dividing it into lines decodes it again.
    let bytes = 2 * trace.decoded_bytes() + trace.protobuf.len() * JSON_ENCODED_COPIES;
    memory::check(&format!("the trace in {name}"), bytes)?;

    let trace = trace.decode()?;
    print_with(|out| for_each_line(&trace, &mut |line| indented::write(out, serde_json::from_slice(line)?)))
}

fn list(contents: &Contents, view: View) -> String {
    let (traces, mut out): (Vec<_>, _) = (contents.traces().into_iter().map(row).collect(), String::new());
    Table { terminal: view.terminal, now: SystemClock.now(), ..Table::default() }.draw(&traces, &mut out);
    let first = if contents.has_more { "the first " } else { "" };
    let more = if contents.has_more && !view.all { ", --all lists more" } else { "" };
    let note = format!("{first}{}: --id ID shows one{more}", counted(traces.len(), "trace"));
    if view.terminal.columns.is_some() {
        return out + &view.terminal.note(&note);
    }
    // This goes to stderr, because scripts read stdout.
    crate::print_error(Terminal::of_stderr().note(&note).trim_end());
    out
}

fn row(trace: &TraceSummary) -> Trace {
    Trace {
        id: trace.trace_id.clone(),
        root_service_name: trace.service.clone(),
        root_trace_name: trace.name.clone(),
        start_time_unix_nano: Number(trace.start_unix_nano),
        duration_nanos: Some(Number(trace.duration_nanos)),
        service_stats: [(String::new(), Stats { span_count: trace.spans, error_count: trace.errors })].into(),
        ..Trace::default()
    }
}
