//! The service map and metrics by the calling service are the same with counted calls as without them.

use vivace_block::{BlockReader, ReaderConfig};
use vivace_digest::calls::{FAR_SLACK, Update};
use vivace_digest::testing::digest_blocks;
use vivace_digest::{DigestFolder, DigestId, SectionKind, build};
use vivace_model::UnixNanos;
use vivace_testkit::{attribute, of_service};

use super::*;

const MINUTE: u64 = 60 * S;
const HOUR: u64 = 60 * MINUTE;
/// Five hours before a midnight.
const FIRST: u64 = (NOW.0 / (24 * HOUR) - 2) * 24 * HOUR - 5 * HOUR;
const MAP: &str = "/api/metrics/service-map?";
const SERVER: i32 = 2;
const CLIENT: i32 = 3;
const PRODUCER: i32 = 4;
const CONSUMER: i32 = 5;

/// A span of a trace that starts so many minutes after [`FIRST`].
fn at(minute: u64, trace: u64, service: &str, span: Span) -> ResourceSpans {
    let start_time_unix_nano = FIRST + minute * MINUTE;
    let end_time_unix_nano = start_time_unix_nano + (span.end_time_unix_nano - BEGIN) * (trace + 1);
    let trace_id = u128::from(trace + 1).to_be_bytes().to_vec();
    of_service(
        service,
        vec![Span {
            trace_id,
            trace_state: "ot=th:5".into(),
            start_time_unix_nano,
            end_time_unix_nano,
            ..span
        }],
    )
}

/// Twelve hours, with a block for each hour and one for the service `cart`. Traces cross hours, some spans are in two
/// blocks, consumers come three hours after their producers, and trace 100 lacks its root.
fn blocks() -> Vec<TracesData> {
    let mut blocks = vec![TracesData::default(); 13];
    for trace in 0..35 {
        let (minute, url) =
            (trace * 20 + 19, |host: &str| vec![attribute("http.url", format!("https://me@{host}/{trace}"))]);
        let mut spans = vec![
            (minute, "web", span(1, 0, SERVER, vec![])),
            (minute, "web", span(2, 1, CLIENT, url("cart:8080"))),
            (minute, "web", span(3, 1, CLIENT, url("bank.test"))),
            (minute + trace % 2, "cart", span(4, 2, SERVER, vec![])),
            (minute + 1, "cart", span(5, 4, CLIENT, vec![attribute("db.system", "redis")])),
        ];
        if trace == 10 {
            spans.push((minute, "web", span(6, 1, PRODUCER, vec![attribute("messaging.system", "kafka")])));
            spans.push((minute + 180, "mail", span(7, 6, CONSUMER, vec![])));
        }
        for (minute, service, span) in spans {
            let spans = at(minute, trace, service, span);
            blocks[12].resource_spans.extend((service == "cart" && trace % 3 != 0).then(|| spans.clone()));
            blocks[minute as usize / 60]
                .resource_spans
                .extend((service != "cart" || trace % 3 != 1).then_some(spans));
        }
    }
    blocks[8].resource_spans.push(at(490, 100, "mail", span(2, 1, CONSUMER, vec![])));
    blocks
}

/// The same spans without digests and with them.
struct Pair([Caller; 2]);

impl Pair {
    async fn new() -> Self {
        Self::with(vec![]).await
    }

    /// With further spans in the first block.
    async fn with(spans: Vec<ResourceSpans>) -> Self {
        let mut blocks = blocks();
        blocks[0].resource_spans.extend(spans);
        let config = || Config { result_cache_bytes: vivace_model::ByteSize(0), ..Config::default() };
        let caller = |config| Box::pin(Caller::new(config, &blocks, TracesData::default()));
        let pair = Self(
            [caller(config()).await, caller(config()).await]
                .map(|it| Caller { range: FIRST..FIRST + 11 * HOUR, ..it }),
        );
        let fixture = &pair.0[1].fixture;
        let store = Arc::clone(&fixture.store) as _;
        digest_blocks(&store, &fixture.chain(home()).load().await.unwrap(), 16).await.unwrap();
        assert_eq!(pair.count_calls(NOW).await, 2);
        pair
    }

    /// Does what the compactor does, and returns the number of updates.
    async fn count_calls(&self, now: UnixNanos) -> u8 {
        let fixture = &self.0[1].fixture;
        let (store, state) = (Arc::clone(&fixture.store) as _, fixture.chain(home()).load().await.unwrap());
        let blocks = state.live().by_tenant().next().unwrap();
        let folder = DigestFolder::new(&store, state.topic(), home(), &blocks[0].tenant);
        let reader = BlockReader::new(store, ReaderConfig::default(), Default::default());
        let (mut catalog, mut updates) = (folder.catalog().await.unwrap(), 0);
        let is_new = |id| catalog.digests.iter().all(|digest| !digest.blocks.contains(&id));
        let new: Vec<_> = blocks.iter().filter(|block| is_new(block.id)).cloned().collect();
        let id = |number| DigestId::new(UnixNanos(now.0 + state.sequence() * S), [number; 10]);
        if !new.is_empty() {
            catalog
                .digests
                .push(Arc::new(build(&folder, &reader, id(0), &new, &SectionKind::OF_BLOCKS).await.unwrap()));
        }
        while let Some(update) = Update::next(&blocks, &catalog, 0, now) {
            updates += 1;
            update.run(&folder, &reader, &mut catalog, id(updates), 8 << 20).await.unwrap();
        }
        folder.save(&catalog).await.unwrap();
        updates
    }

    /// Compares the answers. Returns the map, and how many spans were read for it in spite of digests.
    async fn compare(&self) -> (Json, u64) {
        let series =
            |query, step| format!("/api/metrics/query_range?q={}&step={step}&exemplars=0", encoded(query));
        let paths = [
            series("{ } | count_over_time() by (parent.resource.service.name, resource.service.name)", "2h"),
            series(
                "{ parent.resource.service.name = \"web\" } | quantile_over_time(duration, .9) by (kind)",
                "1h",
            ),
            series("{ parent.resource.service.name = nil } | max_over_time(duration)", "1h"),
            format!("{MAP}extrapolate=true"),
            MAP.to_owned(),
        ];
        let (inspected, mut last) = (&self.0[1].fixture.metrics.spans_inspected, Default::default());
        for path in paths {
            let before = inspected.get();
            let [without, with] =
                [self.0[0].get(&path).await, self.0[1].get(&path).await].map(|mut answer| {
                    answer["metrics"].take();
                    answer["series"]
                        .as_array_mut()
                        .into_iter()
                        .flatten()
                        .for_each(|it| it["exemplars"] = Json::Null);
                    answer
                });
            assert_eq!(without, with, "{path}");
            last = (with, inspected.get() - before);
        }
        last
    }

    async fn add_block(&self, resource_spans: Vec<ResourceSpans>) {
        let block = TracesData { resource_spans };
        for Caller { fixture, .. } in &self.0 {
            fixture.append(home(), &[TracesData::default()]).await;
            fixture.ingest(home(), 1, &block).await;
            fixture.refresh().await;
        }
    }
}

fn requests(map: &Json, from: &str, to: &str) -> Option<u64> {
    list(map, "edges").iter().find(|edge| edge["from"] == from && edge["to"] == to)?["requests"].as_u64()
}

/// The root of trace 100, six hours before its child.
fn late_parent() -> Vec<ResourceSpans> {
    vec![at(130, 100, "cron", span(1, 0, SERVER, vec![]))]
}

#[tokio::test]
async fn whole_hours_need_no_spans() {
    let mut pair = Pair::new().await;
    let (map, inspected) = pair.compare().await;
    let edges = ["cart", "bank.test", "mail", "kafka"].map(|to| requests(&map, "web", to));
    assert_eq!(
        (edges, requests(&map, "cart", "redis"), inspected),
        ([Some(33), Some(33), Some(1), None], Some(32), 0)
    );
    pair.0.iter_mut().for_each(|caller| caller.range = FIRST + 20 * MINUTE..FIRST + 14 * HOUR);
    assert!(pair.compare().await.1 > 0);
}

#[tokio::test]
async fn a_late_parent_counts_from_recent_data() {
    let pair = Pair::new().await;
    for caller in &pair.0 {
        caller.fixture.append(home(), &[TracesData { resource_spans: late_parent() }]).await;
    }
    assert_eq!(requests(&pair.compare().await.0, "cron", "mail"), Some(1));
}

#[tokio::test]
async fn a_late_parent_counts_from_a_block() {
    let pair = Pair::new().await;
    pair.add_block(late_parent()).await;
    assert_eq!(requests(&pair.compare().await.0, "cron", "mail"), Some(1));
}

#[tokio::test]
async fn a_wrong_clock_makes_no_other_hour_stale() {
    let pair = Pair::new().await;
    let of_1970 = Span { start_time_unix_nano: S, end_time_unix_nano: 2 * S, ..span(1, 0, SERVER, vec![]) };
    pair.add_block(vec![of_service("web", vec![of_1970]), at(800, 101, "web", span(1, 0, SERVER, vec![]))])
        .await;
    assert_eq!(pair.compare().await.1, 0);
}

fn changed(mut spans: ResourceSpans, change: impl FnOnce(&mut Span)) -> ResourceSpans {
    change(&mut spans.scope_spans[0].spans[0]);
    spans
}

/// A trace with a span at time 0, and one with only its start at time 0.
fn with_unset_times(minute: u64) -> Vec<ResourceSpans> {
    let of_trace = |id| at(minute, 101, "web", span(id, id - 1, SERVER, vec![]));
    vec![
        of_trace(1),
        changed(of_trace(2), |it| (it.start_time_unix_nano, it.end_time_unix_nano) = (0, S)),
        changed(of_trace(3), |it| it.start_time_unix_nano = 0),
    ]
}

#[tokio::test]
async fn unset_times_in_a_later_trace_make_no_hour_stale() {
    let pair = Pair::new().await;
    pair.add_block(with_unset_times(800)).await;
    assert_eq!(pair.compare().await.1, 0);
}

#[tokio::test]
async fn days_without_spans_get_no_digest() {
    // It checks that only two days are written.
    let pair = Pair::with(with_unset_times(10)).await;
    assert_eq!(pair.compare().await.1, 0);
}

#[tokio::test]
async fn a_late_child_answers_a_long_call_at_once() {
    let call = at(10, 102, "job", span(1, 0, CLIENT, vec![attribute("peer.service", "x")]));
    let pair = Pair::with(vec![changed(call, |it| it.end_time_unix_nano += 3 * HOUR)]).await;
    assert_eq!(requests(&pair.compare().await.0, "job", "x"), Some(1));
    pair.add_block(vec![at(130, 102, "worker", span(2, 1, SERVER, vec![]))]).await;
    let map = pair.compare().await.0;
    assert_eq!(["x", "worker"].map(|to| requests(&map, "job", to)), [None, Some(1)]);
}

/// A message without its consumer, and a span without its parent.
fn open_traces() -> Vec<ResourceSpans> {
    let message = span(1, 0, PRODUCER, vec![attribute("messaging.system", "kafka")]);
    vec![at(10, 9002, "job", message), at(70, 9003, "early", span(2, 1, SERVER, vec![]))]
}

/// The rest of [`open_traces`], nine and ten hours later.
fn continuations() -> Vec<ResourceSpans> {
    vec![
        at(610, 9002, "worker", span(2, 1, CONSUMER, vec![])),
        at(610, 9003, "job", span(1, 0, SERVER, vec![])),
    ]
}

/// Checks that the map has the [`continuations`], and returns how many spans were read for it.
async fn assert_continued(pair: &Pair) -> u64 {
    let (map, inspected) = pair.compare().await;
    assert_eq!(["kafka", "worker", "early"].map(|to| requests(&map, "job", to)), [None, Some(1), Some(1)]);
    inspected
}

#[tokio::test]
async fn open_traces_go_on_in_recent_data() {
    let pair = Pair::with(open_traces()).await;
    for caller in &pair.0 {
        caller.fixture.append(home(), &[TracesData { resource_spans: continuations() }]).await;
    }
    assert_continued(&pair).await;
}

#[tokio::test]
async fn open_traces_go_on_in_a_block() {
    let pair = Pair::with(open_traces()).await;
    pair.add_block(continuations()).await;
    assert_continued(&pair).await;
}

#[tokio::test]
async fn hours_whose_open_traces_went_on_are_counted_again() {
    let pair = Pair::with(open_traces()).await;
    pair.add_block(continuations()).await;
    pair.count_calls(NOW).await;
    assert_eq!(assert_continued(&pair).await, 0);
}

#[tokio::test]
async fn an_hour_with_too_many_open_traces_is_counted_once_more() {
    let others = (200..4400).map(|trace| at(10, trace, "log", span(1, 0, PRODUCER, vec![])));
    let pair = Pair::with(others.chain(open_traces()).collect()).await;
    let next_day = NOW.after(FAR_SLACK);
    assert_eq!(pair.count_calls(next_day).await, 0, "nothing has arrived");
    pair.add_block(continuations()).await;
    pair.count_calls(next_day).await;
    assert_continued(&pair).await;
    pair.add_block(vec![at(800, 104, "web", span(1, 0, SERVER, vec![]))]).await;
    pair.count_calls(next_day).await;
    assert_eq!(pair.count_calls(next_day.after(FAR_SLACK)).await, 0);
}
