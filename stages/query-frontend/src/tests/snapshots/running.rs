//! Running rollups have each span once, and give it the role that a scan would.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::{StreamExt, TryStreamExt};
use vivace_memory::{Governor, Part, Shares};
use vivace_model::{Clock, ManualClock, Random};

use super::site::{BEGIN, SERVER, Site};
use super::*;

const ALL: &str = "name = `reserve`";

/// The jobs of the tail that a querier has run, the spans that they have counted, and what they have read.
#[derive(Default)]
struct Meter {
    jobs: AtomicU64,
    spans: AtomicU64,
    block_bytes: AtomicU64,
    all_bytes: AtomicU64,
}

struct Metered(QuerierService, Arc<Meter>);

#[tonic::async_trait]
impl Querier for Metered {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, job: Request<SearchJob>) -> tonic::Result<Response<Self::SearchStream>> {
        let counted = matches!(job.get_ref().task, Some(Task::Tail(_))).then(|| Arc::clone(&self.1));
        let parts = self.0.search(job).await?.into_inner().inspect_ok(move |part| {
            if let Some((counted, metrics)) = counted.as_ref().zip(part.metrics) {
                counted.jobs.fetch_add(1, Ordering::Relaxed);
                counted.spans.fetch_add(metrics.spans_inspected, Ordering::Relaxed);
                counted.all_bytes.fetch_add(metrics.bytes_read, Ordering::Relaxed);

                let costs = metrics.costs.unwrap_or_default();
                counted.block_bytes.fetch_add(costs.store_bytes + costs.memory_bytes, Ordering::Relaxed);
            }
        });
        Ok(Response::new(parts.boxed()))
    }

    async fn trace(&self, job: Request<TraceJob>) -> tonic::Result<Response<Self::TraceStream>> {
        self.0.trace(job).await
    }
}

/// A site with a counted trace, whose running rollups have begun.
async fn watched_site(options: Options) -> Site {
    let mut site = Site::new(options).await;
    site.send_trace(0, 500).await;
    site.store(0).await;
    site.fixture.count_spans().await;
    site.fixture.refresh().await;

    assert_eq!(site.total(ALL, "30s").await, (2, Some(site.clock.now())));
    site
}

/// A further query-frontend of the site's querier.
async fn metered_frontend(site: &Site, counted: &Arc<Meter>) -> Fixture {
    metered_frontend_at(site, counted, Arc::clone(&site.clock)).await
}

async fn metered_frontend_at(site: &Site, counted: &Arc<Meter>, clock: Arc<ManualClock>) -> Fixture {
    let options = Options {
        config: Config { shared_tail_spans_min: 0, ..Config::default() },
        fake: Some(Arc::new(Metered(site.fixture.querier.service(), Arc::clone(counted)))),
        store: Some(Arc::clone(&site.fixture.store)),
        clock: Some(clock),
        ..Options::default()
    };
    Box::pin(Fixture::new(options)).await
}

#[tokio::test(start_paused = true)]
async fn each_span_is_counted_once_however_often_two_query_frontends_ask() {
    let mut site = Site::new(Options::default()).await;
    site.send_trace(0, 500).await;
    site.store(0).await;
    site.fixture.count_spans().await;
    let counted = Arc::new(Meter::default());
    let frontends = [metered_frontend(&site, &counted).await, metered_frontend(&site, &counted).await];

    let path = format!("/api/metrics/query?q={{}}|count_over_time()&start={}&maxAge=30s", BEGIN.as_secs());
    let mut totals = Vec::new();
    for step in 0..56 {
        if step < 52 {
            site.send_trace(step % 4, 1).await;
        }
        if step % 5 == 0 {
            site.store(step / 5 % 4).await;
            site.fixture.add_counts().await;
        }

        join_all(frontends.iter().map(Fixture::refresh)).await;
        site.advance(9).await;
        let answers = join_all(frontends.iter().map(|frontend| frontend.get(&path, &[]))).await;
        totals = answers.iter().map(|answer| answer.json()["series"][0]["value"].clone()).collect();
    }

    assert_eq!(totals, [106.0, 106.0]);
    assert_eq!(counted.spans.load(Ordering::Relaxed), 104);
    assert!(frontends.iter().all(|frontend| frontend.metrics.spans_inspected.get() == 0));
}

#[tokio::test(start_paused = true)]
async fn a_span_of_a_fast_clock_is_counted_when_its_time_has_come_even_from_a_block() {
    let mut site = watched_site(Options::default()).await;
    let mut spans = site.trace(1, 0);
    for span in &mut spans {
        span.start_time_unix_nano += 100 * SECOND;
        span.end_time_unix_nano += 100 * SECOND;
    }
    site.send(1, "first", spans).await;
    site.store(1).await;

    for expected in [2, 2, 4, 4] {
        site.advance(45).await;
        assert_eq!(site.total(ALL, "30s").await.0, expected);
    }
    assert_eq!(site.fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_steps_of_a_long_request_wait_for_it() {
    let mut site = watched_site(Options::default()).await;
    let [mut request, mut step] = site.trace(1, 1).try_into().unwrap();
    request.name = "GET /export".into();
    request.end_time_unix_nano += 90 * SECOND;
    step.kind = 1;

    site.send(1, "first", vec![step]).await;
    site.advance(45).await;
    assert_eq!(site.total(ALL, "30s").await.0, 3);
    site.advance(45).await;
    site.send(1, "first", vec![request]).await;
    site.advance(45).await;

    assert_eq!(site.total(ALL, "30s").await.0, 3);
    // Without its parent, the step would have been taken for a request.
    assert_eq!(site.total("span:request", "30s").await.0, 2);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_has_its_wait_although_its_producer_is_in_a_block() {
    let mut site = watched_site(Options::default()).await;
    let [mut producer, mut consumer] = site.trace(1, 1).try_into().unwrap();
    producer.kind = 4;
    consumer.kind = 5;
    consumer.start_time_unix_nano += 60 * SECOND;
    consumer.end_time_unix_nano += 60 * SECOND;

    site.send(1, "first", vec![producer]).await;
    site.store(1).await;
    site.advance(60).await;
    site.send(1, "first", vec![consumer]).await;
    site.advance(45).await;

    assert_eq!(site.total("span:waitSeconds = 60", "30s").await.0, 1);
    assert_eq!(site.fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_timed_out_waits_for_its_server() {
    let mut site = watched_site(Options::default()).await;
    let mut spans = site.trace(1, 3);
    for span in &mut spans {
        span.end_time_unix_nano += 2 * SECOND;
        span.status = Some(Status { code: 2, ..Default::default() });
    }
    let mut server = Span { span_id: vec![3; 8], parent_span_id: vec![2; 8], ..spans[0].clone() };
    server.end_time_unix_nano += 40 * SECOND;

    site.send(1, "first", spans).await;
    site.advance(40).await;
    assert_eq!(site.total("span:origin", "30s").await.0, 1);
    site.send(1, "first", vec![server]).await;
    site.advance(45).await;

    assert_eq!(site.total("span:origin", "30s").await.0, 1);
    assert_eq!(site.total("span:origin && kind = server", "30s").await.0, 1);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_of_the_future_after_the_clock_was_set_back() {
    let site = watched_site(Options::default()).await;
    let before = site.clock.now();
    site.advance(120).await;

    let frontend = metered_frontend_at(&site, &Arc::default(), Arc::new(ManualClock::new(before))).await;
    let answer = frontend.get("/api/metrics/query?q={}|count_over_time()&since=1h&maxAge=30s", &[]).await;
    assert_eq!(answer.header("x-vivace-as-of"), rfc_3339(before));
}

#[tokio::test(start_paused = true)]
async fn rounds_end_when_nobody_asks() {
    let site = watched_site(Options::default()).await;
    let counted = Arc::new(Meter::default());
    let frontend = metered_frontend(&site, &counted).await;
    frontend.get("/api/metrics/query?q={}|count_over_time()&since=1h&maxAge=30s", &[]).await;

    for _ in 0..2 {
        site.advance(200).await;
        assert!((18..=19).contains(&counted.jobs.load(Ordering::Relaxed)), "a round every ten seconds");
    }
}

#[tokio::test(start_paused = true)]
async fn rounds_read_no_block_whenever_it_is_sealed() {
    let mut site = watched_site(Options::default()).await;
    let counted = Arc::new(Meter::default());
    let frontend = metered_frontend(&site, &counted).await;
    frontend.get("/api/metrics/query?q={}|count_over_time()&since=1h&maxAge=30s", &[]).await;
    counted.block_bytes.store(0, Ordering::Relaxed);

    for partition in 0..10 {
        site.send_trace(partition % 4, 1).await;
        site.store(partition % 4).await;
        frontend.refresh().await;
        site.advance(11).await;
    }
    site.advance(30).await;
    assert_eq!([&counted.spans, &counted.block_bytes].map(|sum| sum.load(Ordering::Relaxed)), [20, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_round_reads_no_more_of_the_log_after_many_blocks_in_quick_succession() {
    let mut site = watched_site(Options::default()).await;
    let counted = Arc::new(Meter::default());
    let frontend = metered_frontend(&site, &counted).await;
    frontend.get("/api/metrics/query?q={}|count_over_time()&since=1h&maxAge=30s", &[]).await;

    let mut bytes_by_round = Vec::new();
    for _ in 0..16 {
        site.send_trace(0, 1).await;
        site.store(0).await;
        frontend.refresh().await;
        site.advance(10).await;
        bytes_by_round.push(counted.all_bytes.swap(0, Ordering::Relaxed));
    }
    assert!(bytes_by_round[15] <= bytes_by_round[5], "{bytes_by_round:?}");
}

#[tokio::test(start_paused = true)]
async fn the_scan_of_a_cut_period_finds_late_spans_in_recent_data() {
    let mut site = Site::new(Options::default()).await;
    site.send_trace(0, 500).await;
    site.send_trace(0, 499).await;
    site.store(0).await;
    site.fixture.count_spans().await;
    for _ in 0..10 {
        site.send_trace(0, 1).await;
    }
    site.fixture.refresh().await;

    let range = format!("start={}&end={}", BEGIN.as_secs(), site.clock.now().as_secs() - 499);
    let path = format!("/api/metrics/query?q={{span:request}}|count_over_time()&{range}&maxAge=30s");
    assert_eq!(site.fixture.get(&path, &[]).await.json()["series"][0]["value"], 1.0);

    site.send_trace(0, 500).await;
    site.advance(40).await;
    assert_eq!(site.fixture.get(&path, &[]).await.json()["series"][0]["value"], 2.0);
}

/// A site whose querier has 8 MiB for running rollups.
async fn cramped_site() -> Site {
    let mut parts = Part::ALL.map(|part| (part, 1 << 30, 1 << 30));
    parts[Part::Tail as usize] = (Part::Tail, 24 << 20, 24 << 20);
    let memory = Governor::new(Shares::exact(16 << 30, &parts));
    watched_site(Options { memory: Some(memory), ..Options::default() }).await
}

/// Sends and stores a request with each name, and waits until rounds have counted them.
async fn send_operations(site: &mut Site, names: impl Iterator<Item = String>) {
    let spans: Vec<_> = names.map(|name| Span { name, ..site.trace(1, 1).remove(0) }).collect();
    for spans in spans.chunks(50) {
        site.send(1, "first", spans.to_vec()).await;
        site.store(1).await;
        site.advance(1).await;
    }
    site.advance(40).await;
}

/// Long names that do not compress.
fn noise(random: &Random, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|_| random.bytes::<3900>().iter().map(|byte| char::from(b'0' + byte % 64)).collect())
}

/// What a plan says, and how old an answer is. That answer must have all requests.
async fn obstacle_and_age(site: &Site) -> (serde_json::Value, Duration) {
    let (total, as_of) = site.total("span:request", "30s").await;
    assert_eq!(total, site.acknowledged.iter().filter(|span| span.kind == SERVER).count());
    let age = site.clock.now().since(as_of.unwrap());

    let plan = "/api/plan/metrics/query?q={}|count_over_time()&since=600s&maxAge=30s";
    (site.fixture.get(plan, &[]).await.json()["obstacles"][0]["reason"].clone(), age)
}

#[tokio::test(start_paused = true)]
async fn open_tables_that_do_not_fit_become_a_file() {
    let mut site = cramped_site().await;
    send_operations(&mut site, (0..3000).map(|number| format!("{number} {}", "long ".repeat(780)))).await;

    assert_ne!(obstacle_and_age(&site).await.0, "tail_memory");
}

#[tokio::test(start_paused = true)]
async fn the_counts_before_the_split_make_room_for_newer_ones() {
    let mut site = cramped_site().await;
    let random = Random::seeded(1);
    send_operations(&mut site, noise(&random, 1500)).await;

    // The split passes the first operations by less than the window for which their counts stay.
    for _ in 0..7 {
        site.fixture.count_spans().await;
        site.advance(60).await;
        assert_ne!(obstacle_and_age(&site).await.0, "tail_memory");
    }

    send_operations(&mut site, noise(&random, 1500)).await;
    assert_ne!(obstacle_and_age(&site).await.0, "tail_memory");
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_does_not_fit_is_counted_for_each_snapshot_and_its_plan_says_so() {
    let mut site = cramped_site().await;
    send_operations(&mut site, noise(&Random::seeded(1), 3000)).await;

    assert_eq!(obstacle_and_age(&site).await, ("tail_memory".into(), Duration::ZERO));
}
