//! The tool `trace_outline`.
//! Owns: its lines. Does not own: which spans matter (vivace-human).
//! Guarantee: every span of a trace can be reached, by `span_id` and `offset`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use vivace_block::OutlineFlags;
use vivace_human::folding::{self, Line};
use vivace_model::{SpanId, TraceId, UnixNanos};
use vivace_traceql::ast::Kind;

use crate::QueryError;
use crate::api::mcp::answer::Answer;
use crate::api::mcp::arguments::Parameter;
use crate::api::mcp::call::{Call, TRACE_ID, absent};
use crate::api::mcp::data::data;
use crate::api::mcp::measure::{counted, duration, time};
use crate::api::mcp::tool::Tool;
use crate::compute::compute_over;
use crate::query::{Labels, Outline};

type Folding<'a> = folding::Folding<'a, Labels>;

const SPAN_ID: Parameter = Parameter::text("span_id", "Only this span and those below it");
const OFFSET: Parameter = Parameter::position(
    "offset",
    "List all children of span_id, or all roots, by start, from this one on; 0 is the first",
);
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
    parameters: &[TRACE_ID, SPAN_ID, OFFSET, LIMIT],
    run: |call| Box::pin(outline(call)),
};

async fn outline(call: Call) -> Result<Answer, QueryError> {
    let lookup = call.lookup().await?;
    let span_id = call.arguments.text(SPAN_ID).map(|_| call.span_id(SPAN_ID)).transpose()?;
    let (found, outline, memory) = call.outline(&lookup, ROW_BYTES).await?;
    let write = move || {
        let (found, _memory) = (found, memory);
        let row_of = |id: SpanId| {
            let row = outline.tree.spans().iter().position(|span| span.id.to_be_bytes() == *id.as_bytes());
            row.ok_or_else(|| absent(&found, format!("there is no span {id} in trace {}", lookup.trace_id)))
        };
        let folding = Folding::new(&outline.tree, &outline.critical_path, span_id.map(row_of).transpose()?);
        let mut answer = Answer::new(&title(lookup.trace_id, &outline), found.message());
        let limit = call.arguments.number(LIMIT);
        if call.arguments.text(OFFSET).is_some() {
            children(&mut answer, &outline, &folding, call.arguments.number(OFFSET), limit);
        } else {
            origins(&mut answer, &outline, &folding);
            tree(&mut answer, &outline, &folding, limit);
        }
        Ok(answer)
    };
    compute_over(vivace_compute::ANY_SIZE, write).await
}

/// The first line of an answer about a trace.
pub(super) fn title(id: TraceId, outline: &Outline) -> String {
    let rows = 0..outline.tree.spans().len();
    let failed = rows.clone().filter(|row| outline.flags(*row) & OutlineFlags::ERROR != 0).count();
    format!(
        "trace {id} at {} took {}: {} of {}, {failed} failed.",
        time(UnixNanos(outline.time.start)),
        duration(outline.time.end - outline.time.start),
        counted(rows.len(), "span"),
        counted(outline.services.len(), "service"),
    )
}

/// The service and the name of a span.
pub(super) fn operation(outline: &Outline, row: usize) -> String {
    format!(
        "{} {}",
        data(&outline.services[outline.tree.spans()[row].data.service as usize]),
        name(outline, row)
    )
}

fn name(outline: &Outline, row: usize) -> String {
    match outline.flags(row) & OutlineFlags::HIDDEN {
        0 => data(&outline.names[outline.tree.spans()[row].data.name as usize]),
        _ => "(hidden)".to_owned(),
    }
}

/// Adds the operations whose spans failed by themselves. Those whose error reached most callers come first.
fn origins(answer: &mut Answer, outline: &Outline, folding: &Folding<'_>) {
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
        format!(
            "An error began in {id:016x} {operation}{others}; {} above it failed.",
            counted(callers, "span")
        )
    });
    answer.list(lines, operations.len(), "operations in which errors began; open a part with span_id");
}

/// Adds as many of the spans that matter as there is room for.
fn tree(answer: &mut Answer, outline: &Outline, folding: &Folding<'_>, limit: usize) {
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
    let all = folding.rows().len();
    if chosen.len() < all {
        answer.leave_out(format!(
            "{} of {all} spans, which are folded; span_id opens a span, and with offset=0 lists all its children",
            all - chosen.len()
        ));
    }
}

/// Adds children by their start, whether they matter or not.
fn children(answer: &mut Answer, outline: &Outline, folding: &Folding<'_>, offset: usize, limit: usize) {
    let rows = folding.children(folding.top);
    let whose =
        folding.top.map_or("Roots".to_owned(), |row| format!("Children of {}", operation(outline, row)));
    answer.add(&format!("{whose}: {}, here from offset {offset}.\n{LEGEND}", rows.len()));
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
            let mut text = format!("{:016x} +{after} {} {label}", span.id, duration(span.duration()));
            let kind = Kind::from_number(outline.kind(row).into());
            let is_error = flags & OutlineFlags::ERROR != 0;
            let words = [
                (!matches!(kind, Kind::Unspecified | Kind::Internal), kind.name()),
                (sums.critical > 0, "*"),
                (is_error, "ERROR"),
                (flags & OutlineFlags::EVENTS != 0, "+events"),
                (flags & OutlineFlags::LINKS != 0, "+links"),
                (flags & OutlineFlags::ORPHAN != 0, "(its parent is missing)"),
            ];
            text.extend(words.into_iter().filter(|(applies, _)| *applies).flat_map(|(_, word)| [" ", word]));
            if closed && sums.spans > 1 {
                text += &format!(" [{} below{}]", sums.spans - 1, failed(sums.errors - u32::from(is_error)));
            }
            text
        }
        Line::Fold(ref fold) => {
            let what =
                if fold.alike { operation(outline, fold.longest) } else { "of other names".to_owned() };
            let below = fold.sums.spans as usize - fold.siblings;
            let below = if below == 0 { String::new() } else { format!(", {below} below") };
            let (longest, errors) = (&spans[fold.longest], failed(fold.sums.errors));
            let (count, total, most) = (fold.siblings, duration(fold.duration), duration(longest.duration()));
            format!(
                "[{count} more {what}: {total} together, longest {:016x} {most}{below}{errors}]",
                longest.id
            )
        }
    }
}
