//! The outline of a trace: structure, times, names and services of its spans, without their attributes.
//! Owns: its limit, and which spans are the same. Does not own: order, self time and the critical path (vivace-model).
//! Guarantee: an outline does not depend on the order of its fragments, nor on what hidden spans say.

use std::collections::HashMap;
use std::ops::Range;

use vivace_block::{OutlineFlags, service_of};
use vivace_human::folding::Labelled;
use vivace_model::span_tree::{Section, SpanTree, TreeSpan};
use vivace_proto::internal::OutlineColumns;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_traceql::VisibleSpans;

use super::trace_by_id::{TraceByIdResult, TraceFinder, too_many_spans, unreadable};
use super::trace_excerpts::{AnswerMemory, Fragment, Fragments};
use super::trace_job_planner::TraceQuery;
use crate::QueryError;

/// Spans in an outline. Of a larger trace it has those that began first.
const OUTLINE_SPANS_MAX: usize = 2_000_000;
/// Memory for a span: itself, its place in the tree, and two sections of the critical path.
const SPAN_BYTES: usize = size_of::<TreeSpan<Labels>>() + 8 + 2 * size_of::<Section>();
/// Memory for a distinct text besides its bytes.
const TEXT_BYTES: usize = 96;

/// The outline of a trace.
#[derive(Debug)]
pub(crate) struct Outline {
    pub(crate) tree: SpanTree<Labels>,
    /// From the first start to the last end.
    pub(crate) time: Range<u64>,
    pub(crate) critical_path: Vec<Section>,
    /// Sorted, like the services.
    pub(crate) names: Vec<String>,
    pub(crate) services: Vec<String>,
}

/// What an outline has of a span besides its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Labels {
    pub(crate) service: u32,
    pub(crate) name: u32,
    flags: u8,
}

impl Labelled for Labels {
    fn label(&self) -> (u32, u32) {
        (self.service, self.name)
    }

    fn failed(&self) -> bool {
        self.flags & OutlineFlags::ERROR != 0
    }
}

impl Outline {
    pub(crate) fn flags(&self, row: usize) -> u8 {
        self.tree.spans()[row].data.flags | (u8::from(self.tree.is_orphan(row)) * OutlineFlags::ORPHAN)
    }

    /// Of a hidden span, the tree knows the kind only to relate a client and its server.
    pub(crate) fn kind(&self, row: usize) -> u8 {
        let span = &self.tree.spans()[row];
        if span.data.flags & OutlineFlags::HIDDEN == 0 { span.kind } else { 0 }
    }
}

impl TraceFinder {
    /// The outline of a trace, as the caller may see it.
    pub(crate) async fn outline(
        &self,
        queries: Vec<TraceQuery>,
        visible: Option<&VisibleSpans>,
    ) -> Result<(TraceByIdResult, Outline), QueryError> {
        let collect = |fragments: Fragments, memory: &mut AnswerMemory| {
            let mut spans = Collected::default();
            fragments.for_each(|fragment| spans.add(fragment, memory))?;
            Ok(spans.finish(OUTLINE_SPANS_MAX))
        };
        let (mut found, (outline, truncated)) = self.excerpt(queries, visible, collect).await?;
        if truncated {
            found.truncated.get_or_insert_with(|| too_many_spans(OUTLINE_SPANS_MAX));
        }
        found.spans = outline.tree.spans().len();
        Ok((found, outline))
    }
}

/// The spans so far, with duplicates.
#[derive(Default)]
struct Collected {
    spans: Vec<TreeSpan<Labels>>,
    names: Texts,
    services: Texts,
}

impl Collected {
    fn add(&mut self, fragment: Fragment, memory: &mut AnswerMemory) -> Result<(), QueryError> {
        let before = self.bytes();
        match fragment {
            Fragment::Outline(columns) => self.add_columns(&columns)?,
            Fragment::Spans(spans) => self.add_spans(&spans, false),
            Fragment::Hidden(spans) => self.add_spans(&spans, true),
        }
        memory.reserve(self.bytes() - before)
    }

    const fn bytes(&self) -> usize {
        self.spans.len() * SPAN_BYTES + self.names.bytes + self.services.bytes
    }

    fn add_columns(&mut self, columns: &OutlineColumns) -> Result<(), QueryError> {
        let OutlineColumns { ids, parent_ids, starts, durations, names, services, kinds, flags, texts } =
            columns;
        let lengths = [
            parent_ids.len(),
            starts.len(),
            durations.len(),
            names.len(),
            services.len(),
            kinds.len(),
            flags.len(),
        ];
        if lengths.iter().any(|length| *length != ids.len())
            || names.iter().chain(services).any(|text| *text as usize >= texts.len())
        {
            return Err(unreadable(&"its columns do not fit together"));
        }
        let (mut name_of, mut service_of) = (vec![None; texts.len()], vec![None; texts.len()]);
        for (row, &id) in ids.iter().enumerate() {
            let (name, service) = (names[row] as usize, services[row] as usize);
            let data = Labels {
                service: *service_of[service].get_or_insert_with(|| self.services.number(&texts[service])),
                name: *name_of[name].get_or_insert_with(|| self.names.number(&texts[name])),
                flags: flags[row],
            };
            let (start, end) = (starts[row], starts[row].saturating_add(durations[row]));
            self.spans.push(TreeSpan { id, parent_id: parent_ids[row], start, end, kind: kinds[row], data });
        }
        Ok(())
    }

    fn add_spans(&mut self, spans: &TracesData, hidden: bool) {
        for group in &spans.resource_spans {
            let service = group.resource.as_ref().map_or("", |resource| service_of(&resource.attributes));
            for span in group.scope_spans.iter().flat_map(|scope| &scope.spans) {
                let code = span.status.as_ref().map_or(0, |status| status.code);
                let (name, flags) = match hidden {
                    true => ("", OutlineFlags::HIDDEN),
                    false => {
                        (&*span.name, OutlineFlags::of(code, !span.events.is_empty(), !span.links.is_empty()))
                    }
                };
                let data =
                    Labels { service: self.services.number(service), name: self.names.number(name), flags };
                self.spans.push(placed(span, data));
            }
        }
    }

    /// Spans that are equal in all that an outline has count as one. True if there were more than `spans_max`.
    fn finish(self, spans_max: usize) -> (Outline, bool) {
        let Self { mut spans, names, services } = self;
        let ((names, name_of), (services, service_of)) = (names.sorted(), services.sorted());
        for TreeSpan { data, .. } in &mut spans {
            (data.name, data.service) = (name_of[data.name as usize], service_of[data.service as usize]);
        }
        // The spans of each block are sorted, and a stable sort only merges such runs.
        spans.sort_by(|a, b| {
            let rest = |span: &TreeSpan<Labels>| (span.end, span.parent_id, span.data, span.kind);
            (a.start, a.id).cmp(&(b.start, b.id)).then_with(|| rest(a).cmp(&rest(b)))
        });
        spans.dedup();
        let truncated = spans.len() > spans_max;
        spans.truncate(spans_max);
        forget_hidden_kinds(&mut spans);
        let tree = SpanTree::new(spans);
        (
            Outline { time: tree.time_range(), critical_path: tree.critical_path(), tree, names, services },
            truncated,
        )
    }
}

/// The span as it would come in columns.
fn placed(span: &Span, data: Labels) -> TreeSpan<Labels> {
    let number = |id: &[u8]| id.try_into().map_or(0, u64::from_be_bytes);
    let start = span.start_time_unix_nano;
    TreeSpan {
        id: number(&span.span_id),
        parent_id: number(&span.parent_span_id),
        start,
        end: span.end_time_unix_nano.clamp(start, start.saturating_add(i64::MAX as u64)),
        kind: u8::try_from(span.kind).unwrap_or(0),
        data,
    }
}

/// The critical path depends on kinds, so it would tell those of hidden spans. They stay only where they are structure:
/// for a client and a server that share an id.
fn forget_hidden_kinds(spans: &mut [TreeSpan<Labels>]) {
    let is_hidden = |span: &TreeSpan<Labels>| span.data.flags & OutlineFlags::HIDDEN != 0;
    if !spans.iter().any(is_hidden) {
        return;
    }
    let (client, server) = (SpanKind::Client as u8, SpanKind::Server as u8);
    let halves = spans.iter().filter(|span| span.kind == client || span.kind == server);
    let mut halves: Vec<(u64, u8)> = halves.map(|span| (span.id, span.kind)).collect();
    halves.sort_unstable();
    for span in spans.iter_mut().filter(|span| is_hidden(span)) {
        let has = |kind| halves.binary_search(&(span.id, kind)).is_ok();
        if !(has(client) && has(server)) {
            span.kind = 0;
        }
    }
}

/// Distinct texts, numbered as they come.
#[derive(Default)]
struct Texts {
    numbers: HashMap<String, u32>,
    bytes: usize,
}

impl Texts {
    fn number(&mut self, text: &str) -> u32 {
        self.numbers.get(text).copied().unwrap_or_else(|| {
            let number = self.numbers.len() as u32;
            self.numbers.insert(text.to_owned(), number);
            self.bytes += text.len() + TEXT_BYTES;
            number
        })
    }

    /// The texts in their order, and the position of each number in it.
    fn sorted(self) -> (Vec<String>, Vec<u32>) {
        let mut texts: Vec<(String, u32)> = self.numbers.into_iter().collect();
        texts.sort_unstable();
        let mut positions = vec![0; texts.len()];
        texts.iter().zip(0..).for_each(|((_, number), position)| positions[*number as usize] = position);
        (texts.into_iter().map(|(text, _)| text).collect(), positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(starts: &[u64]) -> OutlineColumns {
        let count = starts.len();
        OutlineColumns {
            ids: starts.to_vec(),
            parent_ids: vec![0; count],
            starts: starts.to_vec(),
            durations: vec![1; count],
            names: vec![0; count],
            services: vec![0; count],
            kinds: vec![0; count],
            flags: vec![0; count],
            texts: vec!["a".into()],
        }
    }

    #[test]
    fn the_limit_keeps_the_first_spans_and_counts_no_duplicates() {
        for (spans_max, expected) in [(3, (vec![1, 2, 3], false)), (2, (vec![1, 2], true))] {
            let mut spans = Collected::default();
            spans.add_columns(&columns(&[3, 1, 2, 1])).unwrap();
            let (outline, truncated) = spans.finish(spans_max);
            assert_eq!((outline.tree.spans().iter().map(|span| span.id).collect(), truncated), expected);
        }
    }

    #[test]
    fn columns_that_do_not_fit_together_are_an_error() {
        let short = OutlineColumns { flags: Vec::new(), ..columns(&[1]) };
        let unknown_text = OutlineColumns { names: vec![1], ..columns(&[1]) };
        for wrong in [short, unknown_text] {
            assert_eq!(Collected::default().add_columns(&wrong).unwrap_err().status(), 500);
        }
    }
}
