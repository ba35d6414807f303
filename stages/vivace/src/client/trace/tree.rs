//! A trace as a tree with times, bars, errors and the critical path.
//! Owns: the layout. Does not own: which spans matter (vivace-human), which attributes (`details`).
//! Guarantee: time and output grow with the spans, however deep they are.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use anyhow::{Context, Result};
use prost::Message;
use vivace_human::folding::{self, Fold, Folding, Labelled, Sums, shares};
use vivace_model::span_tree::{Section, SpanTree, TreeSpan};
use vivace_model::{SpanId, TraceId, UnixNanos};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::ResourceSpans;

use super::super::measure::{counted, rounded_duration};
use super::super::terminal::{Line, Style, Terminal, shortened, without_package};
use super::bar::{Axis, CRITICAL};
use super::details;
use super::layout::{Layout, Rows, TIME_COLUMNS, guides};
use super::node::{Node, tree_of};
use crate::typed::shown;

/// Spans of a folded trace.
const SPANS_MAX: usize = 40;
/// In a trace of more spans than this, details are left out of what takes less than this part of its time.
const SMALL_TRACE: usize = 15;
const MINOR_ONE_IN: u64 = 50;
/// Columns to lay out for if the output is not a terminal.
const COLUMNS_DEFAULT: usize = 160;
/// From this width on there is room for the start and the id of each span.
const WIDE: usize = 140;
const ID_COLUMNS: usize = 18;
/// What the line of a fold may need besides a name.
const FOLD_COLUMNS: usize = 24;
const BAR_COLUMNS_MAX: usize = 60;
const BAR_COLUMNS_DEFAULT: usize = 20;
/// Bars get at least one in this many columns; and there is a level of indentation for so many columns of names.
const BAR_ONE_IN: usize = 5;
const LEVEL_ONE_IN: usize = 5;
/// A span that has this part of the critical path shows the application's own attributes, too.
const NOTABLE_ONE_IN: u64 = 10;
/// Operations that are named below the tree.
const SHARES_MAX: usize = 3;

/// What is drawn of a trace, and where.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct View {
    pub(super) terminal: Terminal,
    /// Everything that spans have.
    pub(super) attributes: bool,
    /// Nothing is folded.
    pub(super) all: bool,
    /// Only this span and those below it.
    pub(super) span: Option<SpanId>,
}

pub(super) struct Tree<'a> {
    tree: SpanTree<Node<'a>>,
    path: Vec<Section>,
    /// For each row: its parts of that path.
    critical: Vec<Vec<Range<u64>>>,
    /// The colour of each service, by its number.
    colors: HashMap<u32, Style>,
    time: Range<u64>,
}

impl<'a> Tree<'a> {
    pub(super) fn new(resources: &'a [ResourceSpans]) -> Self {
        let tree = tree_of(resources);
        let path = tree.critical_path();
        let mut critical = vec![Vec::new(); tree.spans().len()];
        path.iter().for_each(|section| critical[section.row as usize].push(section.start..section.end));
        let mut colors = HashMap::new();
        for span in tree.spans() {
            let next = Style::Color(colors.len());
            colors.entry(span.data.label().0).or_insert(next);
        }
        Self { time: tree.time_range(), tree, path, critical, colors }
    }

    pub(super) fn draw(&self, id: TraceId, view: View) -> Result<String> {
        let row_of = |span: SpanId| {
            let row = self.tree.spans().iter().position(|it| it.id.to_be_bytes() == *span.as_bytes());
            row.with_context(|| format!("there is no span {span} in trace {id}"))
        };
        let folding = Folding::new(&self.tree, &self.path, view.span.map(row_of).transpose()?);
        let rows = self.rows(&folding, view.all);
        let layout = self.layout(&folding, &rows, view);
        let mut out = String::new();
        self.head(id, &layout, &mut out);
        let mut resources = HashSet::new();
        for (position, ((depth, line), (guide, below))) in
            rows.iter().zip(guides(&rows, layout.levels)).enumerate()
        {
            let guide = Line::styled(Style::Dim, &guide);
            match *line {
                folding::Line::Fold(ref fold) => self.fold(guide, fold, &layout).end(view.terminal, &mut out),
                folding::Line::Span { row, closed } => {
                    let hidden = closed.then(|| folding.sums(row));
                    self.span(guide, row, (*depth == 0, hidden), &layout).end(view.terminal, &mut out);
                    let is_minor = !view.all && self.is_minor(self.tree.spans()[row].duration(), &folding);
                    let has_children = rows.get(position + 1).is_some_and(|(next, _)| next > depth);
                    let below = below + if has_children { "│ " } else { "  " };
                    let terminal = if view.attributes { view.terminal.uncut() } else { view.terminal };
                    for line in self.details(row, (closed, is_minor), view, &mut resources) {
                        Line::styled(Style::Dim, &below).append(line).end(terminal, &mut out);
                    }
                }
            }
        }
        let drawn = rows.iter().filter(|(_, line)| matches!(line, folding::Line::Span { .. })).count();
        self.foot(&folding, folding.rows().len() - drawn, view.terminal, &mut out);
        Ok(out)
    }

    fn rows(&self, folding: &Folding<'_, Node<'a>>, all: bool) -> Rows {
        if !all {
            let mut longest: Vec<_> = self.tree.spans().iter().map(TreeSpan::duration).collect();
            for row in (0..longest.len()).rev() {
                if let Some(parent) = self.tree.parent(row) {
                    longest[parent] = longest[parent].max(longest[row]);
                }
            }
            let is_open = |row| folding.sums(row).errors > 0 || !self.is_minor(longest[row], folding);
            let is_shown =
                |row: &usize| folding.top == Some(*row) || self.tree.parent(*row).is_none_or(is_open);
            return folding.lines(&folding.choose(SPANS_MAX).into_iter().filter(is_shown).collect());
        }
        let (mut rows, first) = (Rows::new(), folding.rows().start);
        for row in folding.rows() {
            let parent = self.tree.parent(row).and_then(|parent| parent.checked_sub(first));
            rows.push((
                parent.map_or(0, |parent| rows[parent].0 + 1),
                folding::Line::Span { row, closed: false },
            ));
        }
        rows
    }

    fn layout(&self, folding: &Folding<'_, Node<'a>>, rows: &Rows, view: View) -> Layout {
        let columns = view.terminal.columns.unwrap_or(COLUMNS_DEFAULT);
        let is_wide = columns >= WIDE;
        let numbers = 2 * TIME_COLUMNS + 2 + if is_wide { TIME_COLUMNS + ID_COLUMNS } else { 0 };
        let room = columns.saturating_sub(numbers);
        let most = room.saturating_sub(columns / BAR_ONE_IN).max(2 * TIME_COLUMNS);
        let needed = rows.iter().map(|(depth, line)| {
            let (row, more) = match *line {
                folding::Line::Span { row, closed } => {
                    (row, if closed && folding.sums(row).spans > 1 { 4 } else { 0 })
                }
                folding::Line::Fold(ref fold) => (fold.longest, FOLD_COLUMNS),
            };
            2 * depth + self.title(row, *depth == 0, usize::MAX, is_wide).columns() + more
        });
        let names = needed.max().unwrap_or(0).min(most);
        let spans = &self.tree.spans()[folding.rows()];
        let start = spans.iter().map(|span| span.start).min().unwrap_or(0);
        let time = start..spans.iter().map(|span| span.end).max().unwrap_or(0);
        let bars = if view.terminal.columns.is_some() { BAR_COLUMNS_MAX } else { BAR_COLUMNS_DEFAULT };
        let axis = Axis { time, columns: room.saturating_sub(names).clamp(1, bars) };
        Layout { terminal: view.terminal, names, levels: most / LEVEL_ONE_IN, is_wide, axis }
    }

    fn head(&self, id: TraceId, layout: &Layout, out: &mut String) {
        let (spans, terminal) = (self.tree.spans(), layout.terminal);
        let began = format!("  {}", shown(UnixNanos(self.time.start)));
        Line::new("trace ")
            .add(Style::Bold, &id.to_string())
            .add(Style::Dim, &began)
            .end(terminal.uncut(), out);
        let user = spans.iter().find_map(|span| details::user(span.data.span));
        let errors = spans.iter().filter(|span| span.data.failed()).count();
        Line::styled(Style::Bold, &rounded_duration(self.time.end - self.time.start))
            .add(
                Style::Plain,
                &format!(", {}, {}, ", counted(spans.len(), "span"), counted(self.colors.len(), "service")),
            )
            .add(if errors > 0 { Style::Red } else { Style::Plain }, &counted(errors, "error"))
            .add(Style::Plain, &user.map(|user| format!(", user {user}")).unwrap_or_default())
            .end(terminal, out);
        out.push('\n');
        let legend = Line::styled(Style::Dim, &format!("{CRITICAL} critical path"));
        let times =
            [(Style::Dim, "start".into()), (Style::Dim, "duration".into()), (Style::Dim, "self".into())];
        layout.line(Line::default(), times, legend.cut(layout.axis.columns), "span").end(terminal, out);
    }

    /// The service, where it is another than the parent's, and the name in so many columns.
    fn title(&self, row: usize, is_top: bool, columns: usize, with_package: bool) -> Line {
        let node = &self.tree.spans()[row].data;
        let parent = self.tree.parent(row).filter(|_| !is_top).map(|parent| &self.tree.spans()[parent].data);
        let mut line = Line::styled(Style::Red, if node.failed() { "✗ " } else { "" });
        if parent.is_none_or(|parent| parent.label().0 != node.label().0) {
            line = line.add(self.color(row), &shortened(node.service, columns / 2)).add(Style::Plain, " ");
        }
        let name = if with_package { node.name() } else { without_package(node.name()) };
        let name = shortened(name, columns.saturating_sub(line.columns()));
        line.add(Style::Plain, &name)
    }

    fn color(&self, row: usize) -> Style {
        self.colors[&self.tree.spans()[row].data.label().0]
    }

    /// `hidden` are the sums of the span, if nothing below it has a line.
    fn span(&self, guide: Line, row: usize, (is_top, hidden): (bool, Option<Sums>), layout: &Layout) -> Line {
        let span = &self.tree.spans()[row];
        let more = hidden.filter(|sums| sums.spans > 1).map_or_else(Line::default, |sums| {
            let mark = if sums.errors > u32::from(span.data.failed()) { " ✗" } else { "" };
            Line::styled(Style::Dim, &format!(" +{}", sums.spans - 1)).add(Style::Red, mark)
        });
        let room = layout.terminal.columns.map_or(usize::MAX, |_| layout.names);
        let title =
            self.title(row, is_top, room.saturating_sub(guide.columns() + more.columns()), layout.is_wide);
        let times = [
            (Style::Dim, format!("+{}", rounded_duration(span.start - self.time.start))),
            (Style::Plain, rounded_duration(span.duration())),
            (
                if self.is_notable(row) { Style::Bold } else { Style::Dim },
                rounded_duration(self.tree.self_time(row)),
            ),
        ];
        let style = if span.data.failed() { Style::Red } else { self.color(row) };
        let bar = layout.axis.bar(&(span.start..span.end), &self.critical[row], style);
        layout.line(guide.append(title).append(more), times, bar, &format!("{:016x}", span.id))
    }

    fn fold(&self, guide: Line, fold: &Fold, layout: &Layout) -> Line {
        let failed = if fold.sums.errors > 0 { format!(" {} ✗", fold.sums.errors) } else { String::new() };
        let line = guide.add(Style::Dim, &format!("{} more ", fold.siblings));
        let room = layout.names.saturating_sub(line.columns() + failed.chars().count());
        let what = if fold.alike { self.tree.spans()[fold.longest].data.name() } else { "of other names" };
        let what = if layout.is_wide { what } else { without_package(what) };
        let line = line.add(Style::Dim, &shortened(what, room)).add(Style::Red, &failed);
        let times = [
            (Style::Dim, format!("+{}", rounded_duration(fold.time.start - self.time.start))),
            (Style::Dim, format!("Σ{}", rounded_duration(fold.duration))),
            (Style::Dim, String::new()),
        ];
        let is_critical = fold.sums.critical > (fold.time.end - fold.time.start) / 2;
        let critical: Vec<_> = is_critical.then(|| fold.time.clone()).into_iter().collect();
        layout.line(line, times, layout.axis.bar(&fold.time, &critical, Style::Dim), "")
    }

    /// Whether so short a span is not worth its details.
    fn is_minor(&self, duration: u64, folding: &Folding<'_, Node<'a>>) -> bool {
        let all =
            folding.top.map_or(self.time.end - self.time.start, |top| self.tree.spans()[top].duration());
        folding.rows().len() > SMALL_TRACE && duration < all / MINOR_ONE_IN
    }

    /// Whether the trace waited long for this very span.
    fn is_notable(&self, row: usize) -> bool {
        let waited: u64 = self.critical[row].iter().map(|part| part.end - part.start).sum();
        waited > (self.time.end - self.time.start) / NOTABLE_ONE_IN
    }

    /// The lines below a span. `resources` are those that were shown.
    fn details(
        &self,
        row: usize,
        (closed, is_minor): (bool, bool),
        view: View,
        resources: &mut Resources,
    ) -> Vec<Line> {
        let node = &self.tree.spans()[row].data;
        let orphan = self.tree.is_orphan(row).then(|| Line::styled(Style::Dim, "its parent is missing"));
        if view.attributes {
            let is_new = resources.insert(Resource::Place(node.resource.as_ptr()))
                && resources.insert(Resource::Content(
                    node.resource.iter().flat_map(KeyValue::encode_to_vec).collect(),
                ));
            return orphan.into_iter().chain(details::everything(node, self.time.start, is_new)).collect();
        }
        let mut failures = details::failures(node);
        if !closed && !failures.is_empty() {
            // An error that is passed upwards is told where it began.
            for child in self.tree.children(row) {
                let told = details::failures(&self.tree.spans()[child].data);
                failures.retain(|text| !told.iter().any(|it| it.ends_with(text)));
            }
        }
        let with_own = self.tree.parent(row).is_none() || self.is_notable(row) || !failures.is_empty();
        let summary = if is_minor && !with_own { Vec::new() } else { details::summary(node.span, with_own) };
        let summary = (!summary.is_empty()).then(|| Line::styled(Style::Dim, &summary.join("  ")));
        let failures = failures.iter().map(|text| Line::styled(Style::Red, text));
        orphan.into_iter().chain(summary).chain(failures).collect()
    }

    /// The operations that the trace waited for longest, and how to see more.
    fn foot(&self, folding: &Folding<'_, Node<'a>>, folded: usize, terminal: Terminal, out: &mut String) {
        let shares = shares(&self.path, |row| folding.label(row));
        let all = shares.iter().map(|share| share.nanos as f64).sum::<f64>();
        if shares.len() > 1 && folding.top.is_none() {
            out.push('\n');
            Line::styled(Style::Dim, "The trace waited longest for").end(terminal, out);
            for share in shares.iter().take(SHARES_MAX).filter(|share| share.nanos as f64 >= all / 100.0) {
                let times = if share.spans > 1 { format!(" ×{}", share.spans) } else { String::new() };
                let (percent, took) = (share.nanos as f64 * 100.0 / all, rounded_duration(share.nanos));
                let line = Line::styled(Style::Bold, &format!("{percent:>3.0}%"))
                    .add(Style::Plain, &format!("{took:>TIME_COLUMNS$}  "));
                let room =
                    terminal.columns.unwrap_or(usize::MAX).saturating_sub(line.columns() + times.len());
                line.append(self.title(share.most.1, true, room, false))
                    .add(Style::Dim, &times)
                    .end(terminal, out);
            }
        }
        if folded > 0 {
            out.push('\n');
            let note = format!(
                "{} folded: --all shows every span, --attributes all that they have",
                counted(folded, "span")
            );
            Line::styled(Style::Dim, &note).end(terminal, out);
        }
    }
}

/// Resources by their place in the answer, which is quick, and by their content, as equal ones may come apart.
type Resources = HashSet<Resource>;

#[derive(PartialEq, Eq, Hash)]
enum Resource {
    Place(*const KeyValue),
    Content(Vec<u8>),
}
