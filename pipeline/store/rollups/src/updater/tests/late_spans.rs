//! What late spans cost a busy tenant, and that its roles end up as if all had been on time.

use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::numbered_span;

use super::*;

/// The clock of a bucket starts at midnight.
const BEGIN: u64 = MIDNIGHT + HOUR;
const MINUTES: u64 = 30;
const TRACES_PER_MINUTE: u64 = 60;
const ROLES: &str =
    "{ } | count_over_time() by (kind, span:request, span:origin, span:callee, parent.resource.service.name)";

/// Spans by the time at which they arrive.
#[derive(Default)]
struct Traffic(Vec<(u64, Span)>);

impl Traffic {
    /// The ids of a span and of its parent are those within their trace.
    fn add(
        &mut self,
        trace: u64,
        (id, parent): (u64, u64),
        kind: SpanKind,
        time: std::ops::Range<u64>,
        delay: u64,
    ) {
        let span = Span {
            trace_id: u128::from(trace).to_le_bytes().to_vec(),
            kind: kind.into(),
            start_time_unix_nano: time.start,
            end_time_unix_nano: time.end,
            status: trace.is_multiple_of(7).then(|| Status { code: 2, message: "sold out".into() }),
            ..numbered_span(id, parent, "work")
        };
        self.0.push((time.end + delay, span));
    }

    /// Requests, each with a call and its server. `delay` gets the trace, and the id of the span in it.
    fn add_requests(&mut self, mut delay: impl FnMut(u64, u64) -> u64) {
        for trace in 1..=MINUTES * TRACES_PER_MINUTE {
            let start = BEGIN + trace * MINUTE / TRACES_PER_MINUTE;
            for (id, kind) in (1..).zip([SpanKind::Server, SpanKind::Client, SpanKind::Server]) {
                self.add(trace, (id, id - 1), kind, start + id..start + 1000 - id, delay(trace, id));
            }
        }
    }

    /// Jobs of twelve minutes, whose steps arrive as they end.
    fn add_jobs(&mut self) {
        for number in 0..5 {
            let trace = 1_000_000 + number;
            let start = BEGIN + 3 * number * MINUTE;
            self.add(trace, (1, 0), SpanKind::Consumer, start..start + 12 * MINUTE, 0);
            for step in 0..12 {
                let began = start + step * MINUTE + SECOND;
                self.add(trace, (2 + step, 1), SpanKind::Internal, began..began + 50 * SECOND, 0);
            }
        }
    }

    /// Seals and counts each minute, until all is quiet. Returns the number of spans that were recounted.
    async fn play(mut self, bucket: &Bucket) -> u64 {
        let dependencies = bucket.dependencies();
        let policy = Policy {
            quiet_after: QUIET,
            settle_after: Duration::from_hours(1),
            grace: Duration::MAX,
            provisional_spans_min: Some(0),
            ..Policy::default()
        };
        let mut updater = Updater::of_states(&dependencies, &bucket.states(), policy);
        let mut progress = Progress::default();

        bucket.clock.advance(Duration::from_nanos(BEGIN - MIDNIGHT + 30 * SECOND));
        for _ in 0..MINUTES + 25 {
            bucket.clock.advance(Duration::from_mins(1));
            let now = bucket.clock.now().0;
            let arrived =
                Vec::from_iter(self.0.extract_if(.., |(arrival, _)| *arrival <= now).map(|(_, span)| span));
            if !arrived.is_empty() {
                bucket.ingest(0, &arrived).await;
            }

            updater.assign(&bucket.states());
            updater.update(&bucket.tenant, &mut progress, &|_| false).await.unwrap();
            bucket.check().await;
        }

        let activity = updater.take_activity();
        assert!(activity.failures.is_empty(), "{:?}", activity.failures);
        activity.recounted_spans
    }
}

/// The number of spans with each role, and the self time of all jobs.
async fn roles(bucket: &Bucket) -> BTreeMap<String, String> {
    let (coverage, scanned) = bucket.check().await;
    assert_eq!((scanned, coverage.lagging.len()), (0, 0));

    let mut all = BTreeMap::new();
    let files = &coverage.days[&Window::of(UnixNanos(BEGIN)).day()].files;
    for query in [ROLES, "{ kind = consumer } | sum_over_time(span:selfTime)"] {
        let (series, _) = bucket.read(query, MIDNIGHT, files).await;
        all.extend(
            series
                .iter()
                .map(|one| (format!("{:?}", one.labels), format!("{:?}", (&one.counts, &one.values)))),
        );
    }
    all
}

/// Also returns the number of spans that were recounted.
async fn assert_ends_up_right(seed: u64, traffic: Traffic) -> u64 {
    let on_time = Bucket::new(seed);
    on_time.ingest(0, &Vec::from_iter(traffic.0.iter().map(|(_, span)| span.clone()))).await;
    on_time.clock.advance(Duration::from_hours(3));
    count_all(&on_time.dependencies(), &on_time.tenant, &on_time.states(), Default::default()).await.unwrap();

    let bucket = Bucket::new(seed);
    let recounted = traffic.play(&bucket).await;
    assert_eq!(roles(&bucket).await, roles(&on_time).await, "seed {seed}");
    recounted
}

#[tokio::test]
async fn the_borders_of_blocks_cause_no_recount() {
    let mut traffic = Traffic::default();
    traffic.add_requests(|trace, id| (trace + id) % 6 * SECOND);

    assert_eq!(assert_ends_up_right(1, traffic).await, 0);
}

#[tokio::test]
async fn late_servers_and_long_jobs_are_recounted_without_the_other_spans() {
    let mut traffic = Traffic::default();
    traffic.add_requests(|trace, id| if trace % 100 == 0 && id == 3 { 3 * MINUTE } else { 0 });
    traffic.add_jobs();
    let spans = traffic.0.len() as u64;

    let recounted = assert_ends_up_right(1, traffic).await;
    assert!((1..spans / 20).contains(&recounted), "{recounted} of {spans} spans were recounted");
}

#[tokio::test]
async fn a_gap_that_was_usual_and_is_filled_has_its_window_recounted() {
    let mut traffic = Traffic::default();
    traffic.add_requests(|trace, id| if trace <= 3 * TRACES_PER_MINUTE && id == 3 { 2 * MINUTE } else { 0 });

    assert!(assert_ends_up_right(1, traffic).await >= 3 * 3 * TRACES_PER_MINUTE);
}

#[tokio::test]
async fn any_span_may_be_late() {
    for seed in 0..4 {
        let dice = Bucket::new(seed);
        let mut traffic = Traffic::default();
        traffic
            .add_requests(|_, _| if dice.below(5 << (2 * seed)) == 0 { dice.below(8 * MINUTE) } else { 0 });
        traffic.add_jobs();

        assert_ends_up_right(seed, traffic).await;
    }
}
