//! A querier that answers by a script, and builders of its answers.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tonic::{Request, Response, Status};
use vivace_model::{Partition, UnixNanos};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job::Task;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    Declined, FoundRoot, FoundSpan, FoundSpanset, FoundTrace, FoundTraces, PartStream, SearchJob,
    SearchJobMetrics, SearchJobPart, ServiceStats, Sources, TraceJob, TraceJobPart, TraceSummary,
};
use vivace_query::Config;

use crate::{Fixture, Options, span, traces};

type Script = Box<dyn Fn(&SearchJob) -> Result<Found, Status> + Send + Sync>;
type Pause = Box<dyn Fn(&SearchJob) -> Duration + Send + Sync>;

/// A querier that answers searches by a script, and records the jobs.
pub struct Scripted {
    pub script: Mutex<Script>,
    pub jobs: Mutex<Vec<SearchJob>>,
    /// What each answer reports.
    pub metrics: Mutex<SearchJobMetrics>,
    /// How long each job takes.
    pause: Pause,
}

impl Scripted {
    pub fn new(script: impl Fn(&SearchJob) -> Result<Found, Status> + Send + Sync + 'static) -> Arc<Self> {
        Self::slow(Duration::ZERO, script)
    }

    pub fn slow(
        pause: Duration,
        script: impl Fn(&SearchJob) -> Result<Found, Status> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Self::with_pause(move |_| pause, script)
    }

    pub fn with_pause(
        pause: impl Fn(&SearchJob) -> Duration + Send + Sync + 'static,
        script: impl Fn(&SearchJob) -> Result<Found, Status> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let (script, pause) = (Mutex::new(Box::new(script) as Script), Box::new(pause));
        let metrics =
            SearchJobMetrics { bytes_read: 10, spans_inspected: 100, ..SearchJobMetrics::default() };
        Arc::new(Self { script, jobs: Mutex::default(), metrics: Mutex::new(metrics), pause })
    }

    /// Jobs that find results.
    pub fn finds(&self) -> Vec<SearchJob> {
        let jobs = self.jobs.lock();
        jobs.iter().filter(|job| !is_summaries(job)).cloned().collect()
    }

    /// A query-frontend that uses this querier.
    pub async fn fixture(self: &Arc<Self>, config: Config) -> Fixture {
        let fake = Some(Arc::clone(self) as _);
        Fixture::new(Options { config, fake, ..Options::default() }).await
    }
}

#[tonic::async_trait]
impl Querier for Scripted {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        let job = request.into_inner();
        self.jobs.lock().push(job.clone());
        tokio::time::sleep((self.pause)(&job)).await;

        // A script that does not care about digests leaves their blocks to scans.
        let mut found = (self.script.lock())(&job)?;
        let reads_digests = matches!(job.task, Some(Task::Lookup(_) | Task::Samples(_) | Task::Rollups(_)));
        if reads_digests && !matches!(found, Found::Gaps(_) | Found::LookedUp(_) | Found::DurationBounds(_)) {
            found = Found::Declined(Declined::default());
        }

        let metrics = *self.metrics.lock();
        let part = SearchJobPart { found: Some(found), metrics: Some(metrics), through_offset: 0 };
        Ok(Response::new(stream::iter([Ok(part)]).boxed()))
    }

    async fn trace(&self, _: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        Err(Status::unimplemented("one trace"))
    }
}

pub fn is_summaries(job: &SearchJob) -> bool {
    matches!(job.search.as_ref().and_then(|search| search.kind.as_ref()), Some(Kind::Summaries(_)))
}

/// What a job scans, unless it reads only digests or some traces of blocks.
pub fn sources(job: &SearchJob) -> Option<&Sources> {
    match job.task.as_ref()? {
        Task::Spans(sources) => Some(sources),
        Task::FullTraces(scan) => scan.sources.as_ref(),
        Task::Fetch(fetch) => fetch.sources.as_ref(),
        _ => None,
    }
}

/// Paths of the blocks that a job scans.
pub fn paths(job: &SearchJob) -> Vec<String> {
    let blocks = sources(job).into_iter().flat_map(|sources| &sources.blocks);
    blocks.filter_map(|block| block.block.as_ref()).map(|block| block.path.clone()).collect()
}

/// The partition whose recent data a job reads.
pub fn partition(job: &SearchJob) -> Option<u32> {
    sources(job)?.recent.map(|recent| recent.partition)
}

pub fn nothing() -> Found {
    Found::Traces(FoundTraces::default())
}

/// The result for a trace with one span that matches; times in seconds.
pub fn found(id: u8, start: u64) -> FoundTrace {
    let start = start * 1_000_000_000;
    FoundTrace {
        trace_id: vec![id; 16],
        spansets: vec![FoundSpanset {
            matched: 1,
            spans: vec![FoundSpan {
                span_id: vec![id; 8],
                name: format!("span {id}"),
                start,
                duration: 1_000_000,
                ..FoundSpan::default()
            }],
            attributes: vec![],
        }],
        summary: Some(summary(id, start, start + 5_000_000)),
    }
}

pub fn summary(id: u8, start: u64, end: u64) -> TraceSummary {
    TraceSummary {
        start,
        end,
        root: Some(FoundRoot {
            service: "shop".into(),
            name: format!("root {id}"),
            start,
            span_id: vec![id; 8],
            ..FoundRoot::default()
        }),
        server: None,
        timed: None,
        services: vec![ServiceStats { service: "shop".into(), spans: 2, errors: 1 }],
    }
}

pub fn traces_of(traces: Vec<FoundTrace>) -> Found {
    Found::Traces(FoundTraces { traces, more: false })
}

/// Stores a block whose only span starts at that second. Returns its path.
pub async fn block_at(fixture: &Fixture, partition: u32, second: u64) -> String {
    let block = fixture.ingest(Partition(partition), 1, &traces(vec![span("x", second)])).await;
    assert_eq!(block.start_min, UnixNanos::from_secs(second));
    block.path().to_string()
}

/// The same settings with Tempo's limits of time ranges: a week for searches, a day for metrics.
pub fn with_range_limits(config: Config) -> Config {
    let day = Duration::from_secs(24 * 3600);
    Config { search_range_max: 7 * day, metrics_range_max: day, ..config }
}
