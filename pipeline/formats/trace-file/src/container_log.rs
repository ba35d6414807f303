//! Reads the log of containers, in which spans stand between log lines, and the lines of containers interleave.
//! Owns: joining partial lines and indented JSON for each container, and telling log lines from damaged spans.
//! Does not own: the prefixes (`log_prefixes`), and reading the JSON (`json`).

use std::collections::HashMap;
use std::iter::repeat_n;

use memchr::{memchr, memchr_iter, memchr2, memchr3, memmem};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::json;
use crate::limits::UNDIVIDED_MAX;
use crate::log_prefixes::{Prefixed, begins_console_span, without_logger};
use crate::output::{Output, Place};
use crate::window::Window;

/// Docker divides longer lines.
const DOCKER_PART_BYTES: usize = 16 << 10;
/// Memory of an unfinished text, besides its bytes and its source.
const ENTRY_BYTES: usize = 128;
/// Most empty lines that stand in for the lines of other containers. After a longer gap, line numbers are too low.
const GAP_LINES_MAX: u64 = 64;
/// Spans have one of these, also in formats that are not read. Ids are no sign, because log lines have them, too.
const SPAN_MARKS: [&str; 18] = [
    "resourceSpans",
    "scopeSpans",
    "endTimeUnixNano",
    "end_time_unix_nano",
    // The console exporters of Python, Go, JavaScript, .NET, Java, Ruby, C++ and Rust.
    "\"trace_state\"",
    "\"SpanContext\"",
    "traceState: ",
    "Activity.TraceId:",
    "[tracer: ",
    "SDK::Trace::SpanData",
    "tracestate    :",
    "Span #0",
    // Zipkin, and the collector's debug exporter.
    "\"localEndpoint\"",
    "ResourceSpans #",
    "ResourceTraces #",
    // Within the message of a JSON logger, quotes are escaped.
    r#"\"trace_state\""#,
    r#"\"SpanContext\""#,
    r#"\"localEndpoint\""#,
];
/// How gzip, zstd and zip begin, and the tags of a span id in the protobuf of OTLP and Zipkin.
const BINARY_MARKS: [&[u8]; 5] =
    [b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd", b"PK\x03\x04", b"\x12\x08", b"\x1a\x08"];

/// The JSON of a span has all fields of one of these lists, in any spelling. A log line has only some.
const SPAN_FIELDS: [&[&str]; 3] = [
    &["spanid", "starttime", "endtime"],
    &["spanid", "starttime", "operationname"],
    &["spanid", "start", "duration", "parent"],
];
const ZIPKIN_KEYS: [&str; 4] = ["\"traceId\"", "\"id\"", "\"timestamp\"", "\"duration\""];

/// Whether the start of a text has a line that a container runtime wrote, or logged spans among other text.
pub(crate) fn is_container_log(head: &[u8]) -> bool {
    let lines = || head.split(|byte| matches!(byte, b'\n' | b'\r'));
    let is_of_runtime = |line: &[u8]| Prefixed::of(line).is_of_container() || DockerLine::of(line).is_some();

    lines().any(is_of_runtime) || (lines().any(is_logged_span) && !is_reformatted_json(lines()))
}

/// Whether it is all JSON, but not laid out as exporters and loggers do it: they begin each object on a new line, and
/// indent its members. Such a text cannot be read by lines. Its last value may be cut.
fn is_reformatted_json<'a>(lines: impl Iterator<Item = &'a [u8]>) -> bool {
    let messages: Vec<_> = lines.map(|line| without_logger(Prefixed::of(line).message)).collect();
    let text = messages.join(&b'\n');

    let mut values = 0;
    for value in serde_json::Deserializer::from_slice(&text).into_iter::<IgnoredAny>() {
        if value.is_err_and(|error| !error.is_eof()) {
            return false;
        }
        values += 1;
    }

    let first_lines = messages.iter().filter(|line| line.starts_with(b"{")).count();
    first_lines != values
        || !messages.iter().all(|line| matches!(line, [] | [b'}'] | [b'{' | b' ' | b'\t', ..]))
}

/// Without flags, `kubectl logs` and `docker logs` write no prefix, so only the spans tell that it is a log.
fn is_logged_span(line: &[u8]) -> bool {
    let is_of_indented_span =
        line.starts_with(br#"    "kind": "SpanKind."#) || line == b"\t\"SpanContext\": {";

    is_of_indented_span || begins_console_span(line) || without_logger(line).len() < line.len()
}

pub(crate) fn read(text: &mut Window<'_>, layer: usize, output: &mut Output<'_>) {
    let before = (output.report.spans, output.report.problem_count);
    let mut log = ContainerLog {
        partial_lines: Unfinished::default(),
        openings: Unfinished::default(),
        documents: Unfinished::default(),
        layer,
        output,
    };

    let mut number = 0;
    while !text.ahead(1).is_empty() && log.output.limits.allows(0) {
        number += 1;
        if let Some(bytes) = line_bytes(text) {
            log.add_line(text.advance(bytes), number);
        } else {
            let reason = format_args!("a line of a log has more than {UNDIVIDED_MAX}");
            log.output.problem(Place::Lines(number, 0), reason);
        }
        skip_line_end(text);
    }
    log.read_unfinished();
    output.limits.set_retained(0);

    if (output.report.spans, output.report.problem_count) == before {
        output.problem(Place::Lines(1, number), "these lines have no spans");
    }
}

struct ContainerLog<'r, 'o> {
    partial_lines: Unfinished,
    /// Other output that ends with a brace. It begins JSON only if a member follows.
    openings: Unfinished,
    /// Indented JSON whose last line has not come yet.
    documents: Unfinished,
    layer: usize,
    output: &'r mut Output<'o>,
}

impl ContainerLog<'_, '_> {
    fn add_line(&mut self, line: &[u8], number: u64) {
        if self.unfinished_bytes() > UNDIVIDED_MAX.as_usize() {
            self.read_unfinished();
        }
        // Buffers double, and the line is copied.
        self.output.limits.set_retained(2 * (self.unfinished_bytes() + line.len()));
        if !self.output.limits.allows(0) {
            return;
        }

        let Part { source, bytes, is_last } = Part::of(line);
        let mut joined = self.partial_lines.take(&source).unwrap_or_else(|| Lines::at(number));
        joined.bytes.extend(bytes);

        if is_last {
            self.add_joined(source, joined);
        } else {
            self.partial_lines.put(source, joined);
        }
    }

    /// Exporters indent all but the first and the last line of a span, so log lines may come between them.
    fn add_joined(&mut self, source: Vec<u8>, line: Lines) {
        if let Some(opening) = self.openings.take(&source) {
            if line.bytes.trim_ascii_start().starts_with(b"\"") {
                self.documents.put(source.clone(), opening);
            } else {
                self.read_lines(&opening);
            }
        }

        let goes_on = matches!(line.bytes.trim_ascii_end(), [.., b'{' | b'[' | b',']);
        match without_logger(&line.bytes).first() {
            Some(b'{' | b'[') if goes_on => {
                if let Some(truncated) = self.documents.take(&source) {
                    self.read_lines(&truncated);
                }
                self.documents.put(source, line);
            }
            Some(&first @ (b' ' | b'\t' | b'}' | b']'))
                if let Some(mut document) = self.documents.take(&source) =>
            {
                document.append(&line);
                if goes_on || first.is_ascii_whitespace() {
                    self.documents.put(source, document);
                } else {
                    self.read_lines(&document);
                }
            }
            _ if from_late_brace(&line.bytes).is_some() && !self.documents.has(&source) => {
                self.openings.put(source, line);
            }
            _ => self.read_lines(&line),
        }
    }

    const fn unfinished_bytes(&self) -> usize {
        self.partial_lines.bytes + self.openings.bytes + self.documents.bytes
    }

    fn read_unfinished(&mut self) {
        for (source, line) in self.partial_lines.take_all() {
            self.add_joined(source, line);
        }
        for (_, lines) in self.openings.take_all().into_iter().chain(self.documents.take_all()) {
            self.read_lines(&lines);
        }
    }

    /// What cannot be read is a problem only if it may be a span.
    fn read_lines(&mut self, lines: &Lines) {
        let output = &mut *self.output;
        if lines.bytes.ends_with(b" blob data]") {
            let reason = "journalctl has left out this message, which may have spans: run it with --all";
            output.report.is_recognised = true;
            return output.problem(Place::Lines(lines.first, 0), reason);
        }

        let spans = output.report.spans;
        let problems = output.report.problem_count;
        let was_recognised = std::mem::take(&mut output.report.is_recognised);

        let mut text = from_late_brace(&lines.bytes).unwrap_or_else(|| without_logger(&lines.bytes));
        json::read(&mut Window::new(&mut text, output.limits, self.layer + 1), lines.first, output);

        let report = &mut output.report;
        let is_unread = report.spans == spans && report.problem_count > problems;
        if is_unread && !report.is_recognised && !may_be_span(&lines.bytes) {
            report.forget_problems_after(problems);
            report.log_lines += lines.count;
        }
        report.is_recognised |= was_recognised;
    }
}

/// The text from its first brace on, if that ends a line of other output, as in `^C{` or pytest's `test_pay.py .{`.
fn from_late_brace(text: &[u8]) -> Option<&[u8]> {
    let (before, rest) = text.split_at(memchr3(b'{', b'"', b'\n', text)?);
    let is_after_output = before.iter().any(|byte| !b" \t[]},".contains(byte));

    (is_after_output && matches!(rest, [b'{'] | [b'{', b'\n', ..])).then_some(rest)
}

/// Whether it has a mark of spans, or is a part of some JSON whose rest is missing.
fn may_be_span(text: &[u8]) -> bool {
    let has = |mark: &str| memmem::find(text, mark.as_bytes()).is_some();
    let is_unbalanced = memchr_iter(b'{', text).count() != memchr_iter(b'}', text).count();
    let is_cut = is_unbalanced && (has("\"") || has("}]") || text.trim_ascii() == b"{");
    let is_member = text.trim_ascii_start().starts_with(b"\"") && has("\":");
    let is_binary = BINARY_MARKS.iter().any(|mark| memmem::find(text, mark).is_some());

    is_cut || is_member || is_binary || has_span_mark(text) || has_span_fields(text)
}

fn has_span_fields(text: &[u8]) -> bool {
    let Some(start) = memchr(b'{', text) else { return false };
    let letters = lowercase_letters(&text[start..]);

    SPAN_FIELDS.iter().any(|fields| fields.iter().all(|field| letters.contains(field)))
        || ZIPKIN_KEYS.iter().all(|key| memmem::find(text, key.as_bytes()).is_some())
}

/// The letters alone are the same in `traceId`, `trace_id` and `Trace ID`, also in UTF-16.
pub(crate) fn lowercase_letters(text: &[u8]) -> String {
    text.iter().map(u8::to_ascii_lowercase).filter(u8::is_ascii_lowercase).map(char::from).collect()
}

pub(crate) fn has_span_mark(text: &[u8]) -> bool {
    SPAN_MARKS.into_iter().any(|mark| memmem::find(text, mark.as_bytes()).is_some())
}

/// What a line of the file has of a line that a container wrote.
struct Part {
    /// The container and its stream, as far as the line names them.
    source: Vec<u8>,
    bytes: Vec<u8>,
    is_last: bool,
}

impl Part {
    fn of(line: &[u8]) -> Self {
        if let Some(DockerLine { log, stream, .. }) = DockerLine::of(line) {
            let is_last = log.ends_with('\n');
            let bytes = if is_last { log.trim_end_matches(['\n', '\r']) } else { &log };
            return Self { source: stream.into(), bytes: bytes.into(), is_last };
        }

        let Prefixed { container, time, stream, is_partial, mut message } = Prefixed::of(line);
        // Compose pads names to the longest one so far.
        let source = container.iter().chain(stream).copied().filter(|byte| *byte != b' ').collect();

        // `docker logs --timestamps` repeats the time before each part of a long line.
        let mut bytes = Vec::with_capacity(message.len());
        while let Some((part, rest)) = message.split_at_checked(DOCKER_PART_BYTES) {
            bytes.extend(part);
            message = rest.strip_prefix(time).unwrap_or(rest);
        }
        bytes.extend(message);

        Self { source, bytes, is_last: !is_partial }
    }
}

/// A line of Docker's `*-json.log`. Only the last part of a long line has a line feed in `log`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DockerLine {
    log: String,
    stream: String,
    #[serde(rename = "time")]
    _time: IgnoredAny,
    #[serde(rename = "attrs")]
    _attributes: Option<IgnoredAny>,
}

impl DockerLine {
    fn of(line: &[u8]) -> Option<Self> {
        let text = str::from_utf8(line).ok()?.trim_start_matches('\u{feff}');
        text.starts_with("{\"log\":").then(|| json::parse(text.as_bytes()).ok())?
    }
}

/// Lines of one source, with an empty line for each other line between them, so that problems name the right line.
struct Lines {
    bytes: Vec<u8>,
    first: u64,
    last: u64,
    count: u64,
}

impl Lines {
    const fn at(number: u64) -> Self {
        Self { bytes: Vec::new(), first: number, last: number, count: 1 }
    }

    fn append(&mut self, line: &Self) {
        let line_feeds = line.first.saturating_sub(self.last).clamp(1, GAP_LINES_MAX);
        self.bytes.extend(repeat_n(b'\n', line_feeds as usize));
        self.bytes.extend(&line.bytes);
        self.last = line.last;
        self.count += line.count;
    }
}

/// For each source, the text that waits for its rest.
#[derive(Default)]
struct Unfinished {
    by_source: HashMap<Vec<u8>, Lines>,
    bytes: usize,
}

impl Unfinished {
    fn put(&mut self, source: Vec<u8>, lines: Lines) {
        self.bytes += ENTRY_BYTES + source.len() + lines.bytes.len();
        self.by_source.insert(source, lines);
    }

    fn has(&self, source: &[u8]) -> bool {
        self.by_source.contains_key(source)
    }

    fn take(&mut self, source: &[u8]) -> Option<Lines> {
        let lines = self.by_source.remove(source)?;
        self.bytes -= ENTRY_BYTES + source.len() + lines.bytes.len();
        Some(lines)
    }

    /// In the order of the file.
    fn take_all(&mut self) -> Vec<(Vec<u8>, Lines)> {
        let mut all = Vec::from_iter(std::mem::take(self).by_source);
        all.sort_by_key(|(_, lines)| lines.first);
        all
    }
}

/// The length of the next line without its end. A line that is too long is skipped, and has none.
fn line_bytes(text: &mut Window<'_>) -> Option<usize> {
    let mut searched = 0;
    let mut is_too_long = false;
    loop {
        let ahead = text.ahead(searched + 1);
        let end = memchr2(b'\n', b'\r', &ahead[searched..]).map(|at| searched + at);
        let is_complete = end.is_some() || ahead.len() == searched;
        searched = end.unwrap_or(ahead.len());

        is_too_long |= searched > UNDIVIDED_MAX.as_usize();
        if is_too_long {
            text.advance(std::mem::take(&mut searched));
        }
        if is_complete {
            return (!is_too_long).then_some(searched);
        }
    }
}

fn skip_line_end(text: &mut Window<'_>) {
    let ahead = text.ahead(2);
    let bytes = if ahead.starts_with(b"\r\n") { 2 } else { ahead.len().min(1) };
    text.advance(bytes);
}
