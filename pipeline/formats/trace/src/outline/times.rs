//! The self times and critical times that the outline of a trace has, without the cost of its strings.

use std::collections::HashMap;

use vivace_model::conventions::Endpoint;

use super::queues::WaitRows;
use super::rows::{Labels, Row, sort_by_start};
use super::{clocks, copies, orphans, queues};
use crate::OutlineFlags;
use crate::span_tree::{SpanTree, TreeSpan};

/// The tree of an outline. Of the copies of a span only one has a time, so that sums are right.
#[derive(Debug)]
pub struct OutlineTimes(SpanTree<Labels>);

/// What the times of an outline depend on, besides the place of a span.
#[derive(Clone, Copy, Debug)]
pub struct BareSpan {
    /// Equal for the spans of one service; 0 without one.
    pub service: u32,
    /// Equal for spans of one name.
    pub name: u32,
    /// Whether its outcome is a failure.
    pub has_failed: bool,
    /// Whether it is a client with a status code.
    pub is_answered: bool,
    /// Whether it has the name of a listener.
    pub may_listen: bool,
    /// What it asks for.
    pub endpoint: Endpoint,
}

impl OutlineTimes {
    /// Shapes the spans of one trace.
    pub fn new(spans: impl Iterator<Item = TreeSpan<BareSpan>>) -> Self {
        let mut listeners = Vec::new();
        let rows = spans.zip(0..).map(|(span, source)| {
            let TreeSpan { id, parent_id, start, end, kind, data } = span;
            let BareSpan { service, name, has_failed, is_answered, may_listen, endpoint } = data;
            listeners.extend(may_listen.then_some(source));

            let flags = OutlineFlags::of(has_failed, false, false);
            let data = Labels { service, name, endpoint, is_answered, flags, source, ..Labels::default() };
            Row { id, parent_id, start, end, kind, data }
        });
        let mut tree = SpanTree::new(rows.collect());
        if tree.has_repeated_id() {
            let mut rows = tree.into_spans();
            sort_by_start(&mut rows);
            copies::merge(&mut rows, |service| service != 0);
            tree = SpanTree::new(rows);
        }

        let (tree, _) = orphans::join(tree);
        let (tree, _) = clocks::adjust(tree);
        let (mut tree, _) =
            queues::add_waits(tree, &HashMap::new(), &mut vec![String::new()], WaitRows::Included);
        if !listeners.is_empty() {
            tree.find_listeners(|labels| listeners.binary_search(&labels.source).is_ok());
        }
        Self(tree)
    }

    /// Sets the self time of each span, in the order in which they were given.
    pub fn write_self_times(&self, times: &mut [Option<u64>]) {
        self.write(times, |row| self.0.self_time(row));
    }

    /// The same for their times on the critical path.
    pub fn write_critical_times(&self, times: &mut [Option<u64>]) {
        let mut by_row = vec![0; self.0.spans().len()];
        for section in self.0.critical_path() {
            by_row[section.row as usize] += section.end - section.start;
        }
        self.write(times, |row| by_row[row]);
    }

    fn write(&self, times: &mut [Option<u64>], time_of: impl Fn(usize) -> u64) {
        for (row, span) in self.0.spans().iter().enumerate() {
            if !span.data.has(OutlineFlags::WAIT) {
                times[span.data.source as usize] = Some(time_of(row));
            }
        }
    }
}
