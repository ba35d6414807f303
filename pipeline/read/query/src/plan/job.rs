//! Turns planned work into the job that a querier gets. That happens when it starts, as most work of a search for the
//! newest traces never does.

use vivace_job::{Draw, FullTraceScan, Job, SampleScan, Sources, Subjob, Task, TraceFetch, TraceSeeds};
use vivace_model::UnixNanos;
use vivace_model::reach::ReachRule;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{
    NamedTrace, RareTraces, ScanBlock, Search, SeriesKind, StartWindow, SummariesKind,
};

use super::planner::Planner;
use super::references::{out_of_range_blocks, recent_source, whole_blocks};
use super::scope::Window;
use super::slowest::SLACK;
use super::work::{SpanPart, SpanScan, Summaries, TracePart, TraceScan, Work};

/// Counts all spans.
const COUNT_QUERY: &str = "{ } | count_over_time()";
/// The same for several tenants, which one job reads only for a query of full traces.
const JOINT_COUNT_QUERY: &str = "{ } && { } | count_over_time()";

impl Planner<'_> {
    /// `limit` is the number of traces that a search for traces returns.
    pub(crate) fn job(&self, work: &Work, limit: u32) -> Job {
        Job { search: self.search(work, limit), task: self.task(work) }
    }

    fn search(&self, work: &Work, limit: u32) -> Search {
        let mut search = self.query.search.clone();
        search.tenant = self.tenants.first().map(|tenant| tenant.as_str().to_owned()).unwrap_or_default();

        if let Some(Kind::Traces(kind) | Kind::SlowestTraces(kind)) = &mut search.kind {
            kind.limit = limit;
        }
        if let Some(Kind::Series(kind)) = &mut search.kind
            && matches!(work, Work::Rollups(_) | Work::Samples(_))
        {
            // The rate is that of the scans beside it.
            kind.sample = None;
            kind.from_samples = matches!(work, Work::Samples(_));
        }
        if let Some(time) = work.during() {
            search.start = time.start.0;
            search.end = time.end.0;
        }

        match work {
            Work::LateCheck(time) => {
                search.query = if self.tenants.len() > 1 { JOINT_COUNT_QUERY } else { COUNT_QUERY }.into();
                search.start = time.start.0;
                search.end = time.end.0;
                search.kind = Some(Kind::Series(SeriesKind {
                    step: time.end.0,
                    intervals: 1,
                    ..SeriesKind::default()
                }));
            }
            Work::Fetch { ids, .. } => search.kind = Some(Kind::Spans(naming(ids))),
            Work::Summaries(Summaries { ids, .. }) => {
                search.kind = Some(Kind::Summaries(naming(ids)));
                search.query.clear();
                (search.start, search.end) = self.query.blocks.widened(self.config.trace_slack).bounds();
            }
            _ => {}
        }
        search
    }

    fn task(&self, work: &Work) -> Task {
        match work {
            Work::Recent { .. } | Work::LateCheck(_) => Task::Spans(self.with_recent(Vec::new())),
            Work::Spans(scan) => Task::Spans(Sources { blocks: scanned_blocks(scan), ..Sources::default() }),
            Work::FullTraces(scan) => Task::FullTraces(self.full_trace_scan(scan, self.near(work))),
            Work::Subjob(planned) => Task::Subjob(Subjob {
                blocks: planned.subjob.blocks.clone(),
                subset: planned.subjob.subset.clone().unwrap_or_default(),
                may_split: planned.subjob.duration_max.is_none(),
            }),
            Work::Rollups(read) => Task::Rollups(read.job.clone()),
            // The engine answers it itself.
            Work::Deferred(_) => Task::Spans(Sources::default()),
            Work::Samples(read) => {
                // The job is its own cache key, so it must not have the current time.
                let rule = ReachRule { arriving_since: UnixNanos(0), ..*self.rule };
                Task::Samples(SampleScan {
                    samples: read.samples.clone(),
                    near: self.near(work),
                    out_of_range: self
                        .query
                        .full_traces
                        .then(|| out_of_range_blocks(self.partition, &[], &rule)),
                })
            }
            Work::Lookup(lookup) => Task::Lookup(lookup.digests.clone()),
            Work::Draw { blocks, picks } => Task::Draw(Draw { blocks: whole_blocks(blocks), picks: *picks }),
            Work::Fetch { .. } | Work::Summaries(_) => {
                let has_far_blocks = self.query.full_traces || !work.out_of_range().is_empty();
                Task::Fetch(TraceFetch {
                    sources: self.with_recent(whole_blocks(work.blocks())),
                    near: self.near(work),
                    out_of_range: has_far_blocks
                        .then(|| out_of_range_blocks(self.partition, work.out_of_range(), self.rule)),
                })
            }
        }
    }

    fn full_trace_scan(&self, scan: &TraceScan, near: Option<TimeRange>) -> FullTraceScan {
        let is_for_a_time = matches!(scan.part, TracePart::Slowest { .. } | TracePart::Ongoing(_));
        let other_blocks = is_for_a_time.then(|| self.other_blocks(&Window::Any, &scan.blocks));
        let other_blocks = other_blocks.as_ref().unwrap_or(&scan.out_of_range);

        // The seeds have the blocks of a named trace, so that only those with its spans are opened.
        let is_named = matches!(scan.part, TracePart::Named { .. });
        let blocks = if is_named { Vec::new() } else { whole_blocks(&scan.blocks) };

        FullTraceScan {
            sources: self.with_recent(blocks),
            near,
            out_of_range: Some(self.far_blocks(scan, other_blocks)),
            seeds: self.seeds(scan),
            is_gap: matches!(&scan.part, TracePart::During(time) if self.is_gap(time)),
            // Subjobs would have all traces of the blocks.
            may_split: !is_for_a_time && !is_named,
        }
    }

    fn with_recent(&self, blocks: Vec<ScanBlock>) -> Sources {
        Sources { blocks, recent: Some(recent_source(self.partition)), joint_tenants: self.joint_tenants() }
    }

    /// The tenants of a job, if it has several.
    fn joint_tenants(&self) -> Vec<String> {
        match self.tenants {
            [] | [_] => Vec::new(),
            several => several.iter().map(|tenant| tenant.as_str().to_owned()).collect(),
        }
    }

    /// The time in which all spans of full traces are read; none: any time.
    fn near(&self, work: &Work) -> Option<TimeRange> {
        let window = work.scanned_time().cloned().map_or_else(|| self.query.blocks.clone(), Window::Of);
        match window.widened(self.trace_slack()) {
            Window::Of(time) if self.query.full_traces => Some(time),
            _ => None,
        }
    }

    fn seeds(&self, scan: &TraceScan) -> TraceSeeds {
        match &scan.part {
            TracePart::All | TracePart::During(_) => TraceSeeds::All,
            TracePart::Slowest { time, .. } => TraceSeeds::During(time.clone()),
            TracePart::Ongoing(instant) => TraceSeeds::Ongoing(instant.start.before(SLACK)..instant.start),
            TracePart::Named { id, time, .. } => TraceSeeds::Named(Box::new(NamedTrace {
                trace_id: id.clone(),
                start: time.start.0,
                end: time.end.0,
                blocks: Some(out_of_range_blocks(self.partition, &scan.blocks, self.rule)),
            })),
            TracePart::Window(window) => TraceSeeds::Window(StartWindow {
                first: window.first.0,
                // On the wire, recent data has the greatest time.
                last: window.last.map_or(u64::MAX, |last| last.0),
            }),
            TracePart::Rare(remaining) => {
                let all_blocks = scan.blocks.iter().chain(&scan.out_of_range);
                TraceSeeds::Rare(RareTraces {
                    matching: all_blocks.filter_map(|block| remaining.scan_block(block)).collect(),
                    blocks: Some(out_of_range_blocks(self.partition, &scan.blocks, self.rule)),
                })
            }
        }
    }
}

fn scanned_blocks(scan: &SpanScan) -> Vec<ScanBlock> {
    match &scan.part {
        SpanPart::All | SpanPart::During(_) => whole_blocks(&scan.blocks),
        SpanPart::RowGroups(remaining) => {
            scan.blocks.iter().filter_map(|block| remaining.scan_block(block)).collect()
        }
    }
}

fn naming(ids: &[[u8; 16]]) -> SummariesKind {
    SummariesKind { trace_ids: ids.iter().map(|id| id.to_vec()).collect() }
}
