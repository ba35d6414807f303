//! The tool `trace_outline`.
//! Owns: its lines. Does not own: which spans matter (vivace-trace).
//! Guarantee: every span of a trace can be reached, by `span_id` and `offset`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use vivace_model::{SpanId, TraceId, UnixNanos, counted};
use vivace_query::{QueryError, compute};
use vivace_trace::OutlineFlags;
use vivace_trace::find::{Matcher, Needle};
use vivace_trace::folding::{Folding, Line};
use vivace_trace::outline::Outline;
use vivace_traceql_syntax::ast::Kind;

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, TRACE_ID, absent};
use crate::mcp::data::data;
use crate::mcp::measure::{duration, time};
use crate::mcp::tool::Tool;

const SPAN_ID: Parameter = Parameter::text("span_id", "Only this span and those below it");
const OFFSET: Parameter = Parameter::position(
    "offset",
    "List all children of span_id, or all roots, by start, from this one on; 0 is the first",
);
const FIND: Parameter = Parameter::text("find", "List the spans with this text, or key=value");
const LIMIT: Parameter = Parameter::count("limit", 40, 200, "Spans");
/// Memory for each span: its sums, and its place among its siblings.
const ROW_BYTES: usize = 64;
/// Operations that are named as origins of errors.
const ORIGINS_MAX: usize = 5;
const LEGEND: &str =
    "Each line: span id, start, duration, service if it changes, name; * is on the critical path.";

pub(super) const OUTLINE: Tool = Tool {
    name: "trace_outline",
    description: "A trace as a tree without attributes, and where its errors began. A large one is folded to the slow \
                  and failed spans; span_id opens a part.",
    parameters: &[TRACE_ID, SPAN_ID, FIND, OFFSET, LIMIT],
    run: |call| Box::pin(outline(call)),
};

async fn outline(call: Call) -> Result<ToolOutput, QueryError> {
    let lookup = call.lookup().await?;
    let span_id = call.arguments.text(SPAN_ID).map(|_| call.span_id(SPAN_ID)).transpose()?;
    let needle = call.arguments.text(FIND).map(str::parse::<Needle>).transpose();
    let needle = needle.map_err(|error| QueryError::Invalid(error.to_string()))?;

    let found = call.outline(&lookup, ROW_BYTES).await?;
    let search = match needle {
        Some(needle) => {
            Some((Matcher::new(&needle), call.api.engine.matches(&call.caller, &lookup, needle).await?))
        }
        None => None,
    };

    let write = move || {
        let found = &found;
        let outline = &found.value.data;
        let row_of = |id: SpanId| {
            let row = outline.tree.spans().iter().position(|span| span.id.to_be_bytes() == *id.as_bytes());
            row.ok_or_else(|| absent(found, format!("there is no span {id} in trace {}", lookup.trace_id)))
        };
        let folding = Folding::new(outline, span_id.map(row_of).transpose()?);
        let mut answer = ToolOutput::new(&title(lookup.trace_id, outline), found.warnings.message());
        let limit = call.arguments.number(LIMIT);
        let offset = call.arguments.number(OFFSET);
        // Proxies fill in offset=0, which asks for a list only where the tree cannot show all.
        let needs_list = offset > 0 || span_id.is_some() || outline.tree.roots().count() > 1;
        if let Some((matcher, matches)) = &search {
            if let Some(reason) = matches.warnings.message() {
                answer.note_partial(reason);
            }
            let mut rows = matcher.rows(outline, matches.value.data.iter().copied());
            rows.retain(|row| folding.rows().contains(row));
            list(&mut answer, outline, &folding, "Matches", &rows, offset, limit);
        } else if call.arguments.text(OFFSET).is_some() && needs_list {
            children(&mut answer, outline, &folding, offset, limit);
        } else {
            remarks(&mut answer, outline);
            origins(&mut answer, outline, &folding);
            tree(&mut answer, outline, &folding, limit);
        }
        Ok(answer)
    };
    compute(write).await
}

/// The first line of an answer about a trace.
pub(super) fn title(id: TraceId, outline: &Outline) -> String {
    let failed = outline.count(OutlineFlags::ERROR);
    format!(
        "trace {id} at {} took {}: {} of {}, {failed} failed.",
        time(UnixNanos(outline.time.start)),
        duration(outline.time.end - outline.time.start),
        counted(outline.span_count(), "span"),
        counted(outline.services.len(), "service"),
    )
}

/// Adds what happened after the response, and what was adjusted.
pub(super) fn remarks(answer: &mut ToolOutput, outline: &Outline) {
    let timing = outline.timing(data).map(|timing| format!("Timing: {timing}."));
    answer.add_all(timing.into_iter().chain(outline.notes(data)));
}

/// The service and the name of a span.
pub(super) fn operation(outline: &Outline, row: usize) -> String {
    format!("{} {}", data(outline.service(row)), name(outline, row))
}

/// The id of a span, or what stands in its place for a wait.
pub(super) fn id_of(outline: &Outline, row: usize) -> String {
    match outline.flags(row) & OutlineFlags::WAIT {
        0 => format!("{:016x}", outline.tree.spans()[row].id),
        _ => "(no span)".to_owned(),
    }
}

fn name(outline: &Outline, row: usize) -> String {
    match outline.flags(row) & OutlineFlags::HIDDEN {
        0 => data(outline.label(row)),
        _ => "(hidden)".to_owned(),
    }
}

/// Adds the operations whose spans failed by themselves. Those whose error reached most callers come first.
fn origins(answer: &mut ToolOutput, outline: &Outline, folding: &Folding<'_>) {
    let mut operations: BTreeMap<_, (Reverse<u32>, usize, usize)> = BTreeMap::new();
    for (row, callers) in folding.origins() {
        let (most, example, spans) =
            operations.entry(folding.label(row)).or_insert((Reverse(callers), row, 0));
        (*most, *example) = (*most, *example).min((Reverse(callers), row));
        *spans += 1;
    }
    let mut operations: Vec<_> = operations.into_values().collect();
    operations.sort_unstable();
    let lines = operations.iter().take(ORIGINS_MAX).map(|&(Reverse(callers), row, spans)| {
        let (id, operation) = (outline.tree.spans()[row].id, operation(outline, row));
        let others = if spans > 1 { format!(" (one of {spans})") } else { String::new() };
        let reason = match outline.reason(row) {
            "" => String::new(),
            reason => format!(" with {}", data(reason)),
        };
        format!(
            "An error began in {id:016x} {operation}{others}{reason}; {} above it failed.",
            counted(callers, "span")
        )
    });
    answer.list(lines, operations.len(), "operations in which errors began; open a part with span_id");
}

/// Adds as many of the spans that matter as there is room for.
fn tree(answer: &mut ToolOutput, outline: &Outline, folding: &Folding<'_>, limit: usize) {
    answer.add(LEGEND);
    let mut chosen = folding.choose(limit);
    loop {
        let lines = folding.lines(&chosen.iter().copied().collect::<HashSet<_>>());
        let lines: Vec<_> = lines
            .into_iter()
            .map(|(depth, it)| "  ".repeat(depth) + &line(outline, folding, depth, &it))
            .collect();
        // One span and its folds always fit.
        if answer.add(&lines.join("\n")) || chosen.len() == 1 {
            break;
        }
        chosen.truncate((chosen.len() * 4 / 5).max(1));
    }
    let (all, folded) = (folding.spans_besides(0..0), folding.spans_besides(chosen.into_iter()));
    if folded > 0 {
        answer.leave_out(format!(
            "{folded} of {all} spans, which are folded; span_id opens a span, and with offset=0 lists all its children"
        ));
    }
}

/// Adds children by their start, whether they matter or not.
fn children(answer: &mut ToolOutput, outline: &Outline, folding: &Folding<'_>, offset: usize, limit: usize) {
    let rows = folding.children(folding.top);
    let whose =
        folding.top.map_or("Roots".to_owned(), |row| format!("Children of {}", operation(outline, row)));
    list(answer, outline, folding, &whose, &rows, offset, limit);
}

/// Adds one page of these rows.
fn list(
    answer: &mut ToolOutput,
    outline: &Outline,
    folding: &Folding<'_>,
    heading: &str,
    rows: &[usize],
    offset: usize,
    limit: usize,
) {
    answer.add(&format!("{heading}: {}, here from offset {offset}.\n{LEGEND}", rows.len()));
    let lines = rows
        .iter()
        .skip(offset)
        .take(limit)
        .map(|&row| line(outline, folding, 0, &Line::Span { row, closed: true }));
    let next = offset + answer.add_all(lines);
    if next < rows.len() {
        answer.leave_out(format!("{} later ones; go on with offset={next}", rows.len() - next));
    }
}

fn line(outline: &Outline, folding: &Folding<'_>, depth: usize, line: &Line) -> String {
    let spans = outline.tree.spans();
    let failed = |errors: u32| if errors == 0 { String::new() } else { format!(", {errors} failed") };
    match *line {
        Line::Span { row, closed } => {
            let (span, flags, sums) = (&spans[row], outline.flags(row), folding.sums(row));
            let same = depth > 0
                && outline.tree.parent(row).is_some_and(|it| spans[it].data.service == span.data.service);
            let label = if same { name(outline, row) } else { operation(outline, row) };
            let after = duration(span.start - outline.time.start);
            let mut text = format!("{} +{after} {} {label}", id_of(outline, row), duration(span.duration()));
            let kind = Kind::from_number(outline.kind(row).into());
            let is_error = flags & OutlineFlags::ERROR != 0;
            let words = [
                (!matches!(kind, Kind::Unspecified | Kind::Internal), kind.name()),
                (sums.critical > 0, "*"),
                (is_error, "ERROR"),
                (!outline.reason(row).is_empty(), &data(outline.reason(row))),
                (flags & OutlineFlags::EVENTS != 0, "+events"),
                (flags & OutlineFlags::LINKS != 0, "+links"),
                (flags & OutlineFlags::ORPHAN != 0, "(its parent is missing)"),
            ];
            text.extend(words.into_iter().filter(|(applies, _)| *applies).flat_map(|(_, word)| [" ", word]));
            if let Some(rows) = outline.attempts_until(row) {
                text += &format!(" (last of {})", outline.attempts_summary(rows, data));
            }
            if closed && sums.spans > 1 {
                text += &format!(" [{} below{}]", sums.spans - 1, failed(sums.errors - u32::from(is_error)));
            }
            text
        }
        Line::Fold(ref fold) => {
            let what =
                if fold.alike { operation(outline, fold.longest) } else { "of other names".to_owned() };
            let below = (fold.sums.spans as usize).saturating_sub(fold.siblings);
            let below = if below == 0 { String::new() } else { format!(", {below} below") };
            let (longest, errors) = (&spans[fold.longest], failed(fold.sums.errors));
            let (count, total, most) = (fold.siblings, duration(fold.duration), duration(longest.duration()));
            format!(
                "[{count} more {what}: {total} together, longest {} {most}{below}{errors}]",
                id_of(outline, fold.longest)
            )
        }
    }
}
