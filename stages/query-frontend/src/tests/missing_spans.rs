//! Answers name the losses and deletions that may concern them, and no others.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::json;
use vivace_ledger::{EntryBody, Fingerprint, Proposal, Rejected, Truncation};
use vivace_log::Notification;
use vivace_model::block::BlockDescription;
use vivace_model::{
    Limits, Offset, OffsetRange, Overrides, Partition, Sharding, TenantId, TenantLimits, TenantShard,
    UnixNanos,
};
use vivace_proto::otlp::trace::Span;

use super::fixture::{
    Fixture, HttpResponse, LEDGER, NOW, Options, PARTITIONS, SPANS, TRACE_HEX, home, span, traces,
};

const WARNING: &str = "x-vivace-warning";
const DELETED: &str = "x-vivace-deleted-before";
const COUNT: &str = "/api/metrics/query?q=%7B%7D%7Ccount_over_time()";
const EXPLAIN: &str = "/api/explain?baseline=before";
const ROUTES: [&str; 4] = ["/api/search?limit=20", COUNT, "/api/metrics/services?", "/api/tables/spans?"];
/// The warning of a loss from 50 to 30 minutes ago.
const LOSS: &str = "Vivace may have lost some spans that arrived \
    between 2026-05-28T19:36:40Z and 2026-05-28T19:56:41Z";

fn ago(minutes: u64) -> UnixNanos {
    NOW.before(Duration::from_mins(minutes))
}

/// A query-frontend, and the ledger of one partition.
struct Site {
    fixture: Fixture,
    partition: Partition,
    tenant: TenantId,
    sharding: Sharding,
}

impl Site {
    async fn new(options: Options) -> Self {
        let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
        let fixture = Fixture::new(Options { querier, ..options }).await;
        settle().await;
        Self { fixture, partition: home(), tenant: TenantId::default(), sharding: Sharding::all(PARTITIONS) }
    }

    async fn restarted(&self) -> Self {
        Self::new(Options { store: Some(Arc::clone(&self.fixture.store)), ..Options::default() }).await
    }

    async fn append(&self, body: EntryBody) {
        let chain = self.fixture.chain(self.partition);
        let state = chain.load().await.unwrap();
        let proposal = Proposal::new(body, [state.sequence() as u8; 16]);
        let sequence = chain.append(&state, &proposal).await.unwrap().sequence();

        Notification { partition: self.partition, sequence }.send(&*self.fixture.log, LEDGER).await;
        settle().await;
    }

    /// Appends two empty records to the log.
    async fn next_offsets(&self) -> OffsetRange {
        self.fixture.append(self.partition, &[traces(vec![]), traces(vec![])]).await;
        let start = self.fixture.chain(self.partition).load().await.unwrap().end();
        OffsetRange::new(start, Offset(start.0 + 2))
    }

    /// Stores a span of a trace that arrived this long ago, a second after its start.
    async fn ingest(&self, trace: u8, minutes: u64) {
        let offsets = self.next_offsets().await;
        let Self { partition, sharding, .. } = *self;
        let description = BlockDescription {
            tenant: self.tenant.clone(),
            partition,
            sharding,
            offsets,
            level: 0,
            created: NOW,
        };
        let span =
            Span { trace_id: vec![trace; 16], ..span(&minutes.to_string(), ago(minutes).as_secs() - 1) };

        let mut block = self.fixture.store_block(description, &traces(vec![span])).await;
        block.incarnation = self.fixture.chain(partition).load().await.unwrap().incarnation();
        let last = Some(Fingerprint { timestamp: ago(minutes), crc: 0 });
        self.append(EntryBody::Ingested { offsets, blocks: vec![block], rejected: vec![], last }).await;
    }

    async fn lose(&self) {
        self.append(EntryBody::Lost { offsets: self.next_offsets().await }).await;
    }

    /// Rejects a record of 30 minutes ago.
    async fn reject(&self, reason: &str) -> OffsetRange {
        let offsets = self.next_offsets().await;
        let rejected = vec![Rejected { offset: offsets.start, reason: reason.into(), spans: 0 }];
        let last = Some(Fingerprint { timestamp: ago(30), crc: 0 });
        self.append(EntryBody::Ingested { offsets, blocks: vec![], rejected, last }).await;
        offsets
    }

    async fn ask(&self, route: &str, from: u64, to: u64) -> HttpResponse {
        let path = format!("{route}&start={}&end={}", ago(from).as_secs(), ago(to).as_secs());
        let answer = self.fixture.get(&path, &[(TenantId::HEADER, self.tenant.as_str())]).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer
    }

    /// The warning of the last two hours.
    async fn warning(&self) -> String {
        self.ask(COUNT, 120, 0).await.header(WARNING).to_owned()
    }
}

/// Time is paused, so this returns when all tasks are idle.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_loss_shows_in_the_answers_for_its_time_also_after_a_restart() {
    let site = Site::new(Options::default()).await;
    site.ingest(1, 50).await;
    assert_eq!(site.warning().await, "");

    site.lose().await;
    assert!(site.warning().await.ends_with("and 2026-05-28T20:26:41Z"), "it lasts until its entry");

    site.ingest(2, 30).await;
    site.ingest(3, 10).await;
    for site in [&site, &site.restarted().await] {
        for route in ROUTES {
            assert_eq!(site.ask(route, 45, 40).await.header(WARNING), LOSS, "{route}");
            assert_eq!(site.ask(route, 90, 55).await.header(WARNING), "", "{route}");
            assert_eq!(site.ask(route, 25, 0).await.header(WARNING), "", "{route}");
        }
    }

    assert_eq!(site.ask(COUNT, 60, 0).await.json()["message"], LOSS, "Grafana reads only the body");
    assert_eq!(site.ask(EXPLAIN, 25, 0).await.header(WARNING), LOSS, "it is in the baseline");
    assert_eq!(site.ask(EXPLAIN, 10, 0).await.header(WARNING), "");
    assert_eq!(site.ask("/api/search?limit=1", 60, 0).await.header(WARNING), "");
    assert_eq!(site.ask("/api/search?limit=1&order=slowest", 60, 0).await.header(WARNING), LOSS);
}

#[tokio::test(start_paused = true)]
async fn without_an_ingester_answers_have_the_blocks_and_the_rest_of_the_log_and_warn() {
    const OPEN_LOSS: &str = "Vivace may have lost some spans that arrived \
        between 2026-05-28T19:36:40Z and 2026-05-28T20:26:41Z";
    let trace = format!("/api/traces/{TRACE_HEX}?");

    let site = Site::new(Options::default()).await;
    site.ingest(2, 90).await;
    site.ingest(1, 50).await;
    site.fixture.count_spans().await;
    let lost = site.next_offsets().await;
    for name in ["deleted later", "left"] {
        site.fixture.append(home(), &[traces(vec![span(name, ago(10).as_secs())])]).await;
    }

    // Any kind of query may be the first to meet the loss. The retention moves on meanwhile.
    let log_starts = [Offset(lost.start.0 + 1), lost.end, lost.end.next()];
    for (log_start, route) in log_starts.into_iter().zip([trace.as_str(), ROUTES[0], COUNT]) {
        site.fixture.handle.truncate(SPANS, home(), log_start);
        assert_eq!(site.ask(route, 120, 0).await.header(WARNING), OPEN_LOSS, "{route}");
    }

    let replans = site.fixture.metrics.stale_views.get();
    for route in ROUTES {
        assert_eq!(site.ask(route, 120, 0).await.header(WARNING), OPEN_LOSS, "{route}");
        assert_eq!(site.ask(route, 120, 55).await.header(WARNING), "", "{route}");
    }
    assert_eq!(site.ask(COUNT, 120, 0).await.json()["series"][0]["value"], 3.0);
    assert_eq!(site.fixture.names().await, ["50", "left"]);
    assert_eq!(
        site.fixture.metrics.stale_views.get(),
        replans,
        "later queries skip the lost offsets at once"
    );

    // An ingester starts, and its entries take the place of what the queries have found.
    site.append(EntryBody::Lost { offsets: OffsetRange::new(lost.start, lost.end.next()) }).await;
    assert_eq!(site.fixture.names().await, ["50", "left"]);
    site.ingest(3, 30).await;
    assert_eq!(site.warning().await, LOSS);
}

#[tokio::test(start_paused = true)]
async fn records_that_the_log_has_deleted_after_they_were_stored_are_no_loss() {
    let site = Site::new(Options::default()).await;
    site.ingest(2, 50).await;

    // No notification tells the query-frontend of this block.
    let stored = site.next_offsets().await;
    site.fixture.ingest(home(), stored.len(), &traces(vec![span("stored", ago(10).as_secs())])).await;
    site.fixture.handle.truncate(SPANS, home(), stored.end);

    let answer = site.ask(COUNT, 120, 0).await;
    assert_eq!(answer.header(WARNING), "");
    assert_eq!(answer.json()["series"][0]["value"], 2.0);
}

#[tokio::test(start_paused = true)]
async fn a_trace_warns_only_if_it_ran_during_a_loss_of_its_partition() {
    let elsewhere = Partition((home().0 + 1) % PARTITIONS);
    for (minutes, partition, expected) in [(50, home(), LOSS), (90, home(), ""), (50, elsewhere, "")] {
        let mut site = Site::new(Options::default()).await;
        site.ingest(1, minutes).await;
        site.partition = partition;
        site.ingest(2, 50).await;
        site.lose().await;
        site.ingest(3, 30).await;

        for route in [format!("/api/traces/{TRACE_HEX}?"), format!("/api/traces/{TRACE_HEX}/outline?")] {
            assert_eq!(site.ask(&route, 120, 0).await.header(WARNING), expected, "{route}");
        }
        assert_eq!(site.fixture.get("/api/traces/abcdef", &[]).await.status, 404);

        let pair = json!({"base": {"traceId": TRACE_HEX}, "compare": {"traceId": TRACE_HEX}});
        let request = Request::post("/api/v2/traces/diff").body(Body::from(pair.to_string())).unwrap();
        let diff = site.fixture.send(request).await;
        assert_eq!(diff.status(), 200);
        assert_eq!(diff.headers().contains_key(WARNING), expected == LOSS);
    }
}

#[tokio::test(start_paused = true)]
async fn a_truncated_log_is_a_loss_but_another_log_is_not() {
    let cut = Truncation { offsets: OffsetRange::new(Offset(1), Offset(2)), last: None };

    for (truncation, end, expected) in [(Some(cut), Offset(1), LOSS), (None, Offset(2), "")] {
        let site = Site::new(Options::default()).await;
        site.ingest(1, 50).await;
        site.append(EntryBody::Recreated { generation: 1, end, reason: "changed".into(), truncation }).await;
        site.ingest(2, 30).await;

        assert_eq!(site.warning().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_record_shows_if_it_was_acknowledged_and_tells_nothing_of_another_tenant() {
    for (reason, multitenancy, expected) in [
        (Rejected::DAMAGED, true, LOSS),
        (Rejected::QUARANTINED, false, LOSS),
        (Rejected::QUARANTINED, true, ""),
        ("not OTLP", false, ""),
    ] {
        let site = Site::new(Options { multitenancy, ..Options::default() }).await;
        site.ingest(1, 50).await;
        site.reject(reason).await;

        assert_eq!(site.warning().await, expected, "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_ends_the_warning_of_a_quarantine() {
    let site = Site::new(Options::default()).await;
    site.ingest(1, 50).await;
    let offsets = site.reject(Rejected::QUARANTINED).await;
    site.ingest(2, 10).await;
    assert_eq!(site.warning().await, LOSS);

    site.append(EntryBody::Replayed {
        generation: 1,
        offsets,
        inputs: vec![],
        outputs: vec![],
        abandoned: vec![],
        rejected: vec![],
        last: None,
        reason: "fixed".into(),
    })
    .await;
    assert_eq!(site.warning().await, "");
    assert_eq!(site.restarted().await.warning().await, "");
}

#[tokio::test(start_paused = true)]
async fn a_loss_concerns_only_the_tenants_of_its_partition() {
    let limits =
        Limits::new(&TenantLimits { shard_size: 1, ..TenantLimits::default() }, Overrides::default());
    let mut site = Site::new(Options { multitenancy: true, limits, ..Options::default() }).await;
    site.sharding = Sharding::new(PARTITIONS, 1);

    let sharding = site.sharding;
    let partition_of = |tenant: &TenantId| TenantShard::new(sharding, tenant).partition_of(&[0; 16]);
    let tenants = (0..50).map(|number| format!("t{number}").parse::<TenantId>().unwrap());
    let (here, elsewhere): (Vec<_>, Vec<_>) = tenants.partition(|tenant| partition_of(tenant) == home());

    site.tenant = here[0].clone();
    site.ingest(1, 50).await;
    site.lose().await;
    site.ingest(2, 30).await;
    assert_eq!(site.warning().await, LOSS);

    site.tenant = here[1].clone();
    assert_eq!(site.warning().await, LOSS, "it may have lost all its spans");

    site.tenant = elsewhere[0].clone();
    site.partition = partition_of(&site.tenant);
    site.ingest(3, 50).await;
    assert_eq!(site.warning().await, "");
}

#[tokio::test(start_paused = true)]
async fn losses_and_deletions_expire_with_the_retention() {
    for (minutes, is_named) in [(40, true), (20, false)] {
        let mut own = TenantLimits::default();
        own.retention.keep = Duration::from_mins(minutes);
        let site =
            Site::new(Options { limits: Limits::new(&own, Overrides::default()), ..Options::default() })
                .await;
        site.lose().await;
        site.ingest(1, 30).await;
        site.fixture.engine.record_deletion(&site.tenant, ago(30));

        let answer = site.ask(COUNT, 120, 0).await;
        let names_loss = answer.header(WARNING).contains("may have lost");
        assert_eq!([names_loss, answer.headers.contains_key(DELETED)], [is_named; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_by_the_disk_limit_is_a_note_for_its_tenant_and_time() {
    let site = Site::new(Options { multitenancy: true, ..Options::default() }).await;
    site.ingest(1, 10).await;
    site.fixture.engine.record_deletion(&site.tenant, ago(50));
    site.fixture.engine.record_deletion(&"other".parse().unwrap(), ago(5));

    for route in ROUTES {
        let answer = site.ask(route, 60, 0).await;
        assert_eq!([answer.header(DELETED), answer.header(WARNING)], ["2026-05-28T19:36:40Z", ""], "{route}");
        assert_eq!(site.ask(route, 40, 0).await.header(DELETED), "", "{route}");
    }
}
