//! Plays the senders, ingesters and compactor of a query-frontend whose clock moves.

use vivace_model::time_units::MINUTE;
use vivace_model::{Clock, ManualClock, partition_of};
use vivace_proto::otlp::trace::ResourceSpans;
use vivace_testkit::{attribute, of_resource};

use super::*;
use crate::tests::fixture::PARTITIONS;

/// The start of the minute 60 minutes before [`NOW`]. Every history ends before `NOW`.
pub(super) const BEGIN: UnixNanos = UnixNanos(NOW.0 / MINUTE * MINUTE - 60 * MINUTE);
pub(super) const SERVER: i32 = 2;
pub(super) const CLIENT: i32 = 3;

pub(super) struct Site {
    pub(super) fixture: Fixture,
    pub(super) clock: Arc<ManualClock>,
    /// The records of each partition that are in no block.
    recent: Vec<Vec<ResourceSpans>>,
    pub(super) acknowledged: Vec<AcknowledgedSpan>,
    last_trace: u128,
}

pub(super) struct AcknowledgedSpan {
    pub(super) kind: i32,
    pub(super) start: UnixNanos,
    pub(super) arrival: UnixNanos,
}

impl Site {
    pub(super) async fn new(options: Options) -> Self {
        let clock = Arc::new(ManualClock::new(BEGIN.after(Duration::from_mins(10))));
        let options = Options {
            config: Config { shared_tail_spans_min: 0, ..Config::default() },
            querier: vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() },
            clock: Some(Arc::clone(&clock) as _),
            ..options
        };
        let fixture = Box::pin(Fixture::new(options)).await;

        let recent = vec![Vec::new(); PARTITIONS as usize];
        Self { fixture, clock, recent, acknowledged: Vec::new(), last_trace: 0 }
    }

    /// A request and its call, which started this many seconds ago, in a new trace of the partition.
    pub(super) fn trace(&mut self, partition: u32, age: u64) -> Vec<Span> {
        let is_in_partition = |id: &u128| partition_of(&id.to_be_bytes(), PARTITIONS) == Partition(partition);
        self.last_trace = (self.last_trace + 1..).find(is_in_partition).unwrap();

        let start = self.clock.now().0 - age * SECOND;
        let request = Span {
            trace_id: self.last_trace.to_be_bytes().to_vec(),
            span_id: vec![1; 8],
            name: "reserve".into(),
            kind: SERVER,
            start_time_unix_nano: start,
            end_time_unix_nano: start + SECOND / 2,
            ..Span::default()
        };
        let call = Span { span_id: vec![2; 8], parent_span_id: vec![1; 8], kind: CLIENT, ..request.clone() };
        vec![request, call]
    }

    /// Appends a record, whose resource names the collector that has forwarded it.
    pub(super) async fn send(&mut self, partition: u32, collector: &str, spans: Vec<Span>) {
        let arrival = self.clock.now();
        for span in &spans {
            let start = UnixNanos(span.start_time_unix_nano);
            self.acknowledged.push(AcknowledgedSpan { kind: span.kind, start, arrival });
        }

        let record =
            of_resource(vec![attribute("service.name", "shop"), attribute("collector", collector)], spans);
        self.fixture
            .append(Partition(partition), &[TracesData { resource_spans: vec![record.clone()] }])
            .await;
        self.recent[partition as usize].push(record);
    }

    /// Makes a block of the recent data.
    pub(super) async fn store(&mut self, partition: u32) {
        let recent = std::mem::take(&mut self.recent[partition as usize]);
        if recent.is_empty() {
            return;
        }

        let block = TracesData { resource_spans: recent };
        self.fixture.ingest(Partition(partition), block.resource_spans.len() as u64, &block).await;
    }

    pub(super) async fn advance(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        self.fixture.refresh().await;
    }

    /// A total, and the time that its answer names.
    pub(super) async fn total(&self, filter: &str, max_age: &str) -> (usize, Option<UnixNanos>) {
        let query: String =
            format!("{{{filter}}}|count_over_time()").bytes().map(|byte| format!("%{byte:02x}")).collect();
        let range = format!("start={}&end={}", BEGIN.as_secs(), self.clock.now().as_secs());
        let path = format!("/api/metrics/query_range?q={query}&{range}&step=60s&maxAge={max_age}");
        let answer = self.fixture.get(&path, &[]).await;
        assert_eq!(
            (answer.status.as_u16(), answer.header("x-vivace-warning")),
            (200, ""),
            "{}",
            answer.text()
        );

        let json = answer.json();
        let samples = json["series"][0]["samples"].as_array().into_iter().flatten();
        let total: f64 = samples.filter_map(|sample| sample["value"].as_f64()).sum();

        let mut seconds = (BEGIN.as_secs()..=self.clock.now().as_secs()).rev().map(UnixNanos::from_secs);
        let header = Some(answer.header("x-vivace-as-of")).filter(|header| !header.is_empty());
        (total as usize, header.map(|header| seconds.find(|time| rfc_3339(*time) == header).unwrap()))
    }
}
