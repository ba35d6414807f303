//! While no querier has the version of the query-frontend, queries fail with an error that can be retried.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tonic::{Request, Response, Status};
use vivace_incidents::watcher::{IncidentMetrics, IncidentsConfig};
use vivace_model::TenantId;
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::{PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart};
use vivace_proto::otlp::trace::Span;
use vivace_proto::version::{OTHER_VERSION, refusal};
use vivace_query::{Caller, QueryError};
use vivace_summaries::Scope;

use super::fixture::{Fixture, NOW, Options, TRACE_HEX, home, span, traces};

/// A querier of another version, until it is upgraded.
struct Upgrading {
    querier: QuerierService,
    is_upgraded: AtomicBool,
}

impl Upgrading {
    fn check_version(&self) -> Result<(), Status> {
        if self.is_upgraded.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(refusal("/vivace.internal.v0.Querier/Search"))
    }
}

#[tonic::async_trait]
impl Querier for Upgrading {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        self.check_version()?;
        self.querier.search(request).await
    }

    async fn trace(&self, request: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        self.check_version()?;
        self.querier.trace(request).await
    }
}

/// A query-frontend, and its only querier.
struct Upgrade {
    fixture: Fixture,
    querier: Arc<Upgrading>,
    /// It runs the querier behind the other one.
    _upgraded: Fixture,
}

impl Upgrade {
    async fn with_spans(spans: Vec<Span>) -> Self {
        let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
        let upgraded = Fixture::new(Options { querier, ..Options::default() }).await;
        upgraded.ingest(home(), 1, &traces(spans)).await;

        let querier = Arc::new(Upgrading { querier: upgraded.querier.service(), is_upgraded: false.into() });
        let fake = Some(Arc::clone(&querier) as _);
        let store = Some(Arc::clone(&upgraded.store));
        let fixture = Fixture::new(Options { fake, store, ..Options::default() }).await;
        Self { fixture, querier, _upgraded: upgraded }
    }

    fn finish(&self) {
        self.querier.is_upgraded.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn queries_fail_until_a_querier_is_upgraded_even_if_partial_answers_are_allowed() {
    let upgrade = Upgrade::with_spans(vec![Span { kind: 2, ..span("work", NOW.as_secs() - 60) }]).await;
    let trace = format!("/api/v2/traces/{TRACE_HEX}");
    let paths = [
        trace.as_str(),
        "/api/search?since=1h&q={span:request}",
        "/api/metrics/services",
        "/api/metrics/service-map",
        "/api/metrics/errors",
    ];

    for path in paths {
        let answer = upgrade.fixture.get(path, &[("x-vivace-partial", "allow")]).await;
        assert_eq!(answer.status, 503, "{path}: {}", answer.text());
        assert_eq!(answer.text(), OTHER_VERSION, "{path}");
    }

    upgrade.finish();
    for path in paths {
        let answer = upgrade.fixture.get(path, &[]).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    }
}

#[tokio::test]
async fn an_analysis_fails_if_only_an_optional_part_meets_another_version() {
    let fixture = Fixture::new(Options::default()).await;
    let caller = Caller::new(vec![TenantId::default()], None);
    let scope = Scope::new(&fixture.engine, &caller, NOW.before(Duration::from_secs(60))..NOW);

    let analysis = scope.run("analysis", |scope| async move {
        Ok(scope.optional("a part is missing", async { Err::<(), _>(QueryError::OtherVersion) }).await)
    });
    assert!(matches!(analysis.await, Err(QueryError::OtherVersion)));
}

#[tokio::test]
async fn the_watcher_judges_no_round_until_a_querier_is_upgraded() {
    let request = |age: u64| Span {
        trace_id: u128::from(age).to_be_bytes().into(),
        kind: 2,
        ..span("work", NOW.as_secs() - age)
    };
    let upgrade = Upgrade::with_spans((420..3600).map(request).collect()).await;

    for (failures, incidents) in [(1, 0), (0, 1)] {
        let mut registry = Registry::default();
        let watcher = upgrade.fixture.frontend.watcher(
            IncidentsConfig::default(),
            "http://localhost/".parse().unwrap(),
            IncidentMetrics::new(&mut registry),
            &upgrade.fixture.readiness,
        );
        Box::pin(watcher.unwrap().round()).await;

        let mut metrics = String::new();
        encode(&mut metrics, &registry).unwrap();
        assert!(metrics.contains(&format!("look_failures_total {failures}")), "{metrics}");
        assert_eq!(metrics.matches("} 1").count(), incidents, "{metrics}");
        upgrade.finish();
    }
}
