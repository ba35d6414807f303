//! Views work while all queriers are of release 0.6, which refuses our role fields.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tonic::{Request, Response, Status};
use vivace_incidents::watcher::{IncidentMetrics, IncidentsConfig};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart};
use vivace_proto::otlp::trace::{self, Span};
use vivace_query::PLAIN_ROLES;
use vivace_testkit::{attribute, of_service};

use super::fixture::{Fixture, NOW, Options, home, span, traces};
use crate::Config;

/// A querier of release 0.6, until it is upgraded.
struct WithoutRoles {
    querier: QuerierService,
    is_upgraded: AtomicBool,
}

#[tonic::async_trait]
impl Querier for WithoutRoles {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, mut request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        if !self.is_upgraded.load(Ordering::Relaxed) {
            let job = request.get_mut();
            job.counts = None;
            job.tail = None;

            let search = job.search.as_mut().unwrap();
            search.kind.take_if(|kind| matches!(kind, Kind::WithRevisedRoles(_)));
            assert!(
                search.kind.is_none() || !vivace_traceql_evaluation::has_roles(&search.query),
                "{search:?}"
            );
        }
        self.querier.search(request).await
    }

    async fn trace(&self, request: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        self.querier.trace(request).await
    }
}

#[tokio::test]
async fn requests_are_judged_by_kind_and_status_with_a_warning_until_a_querier_is_upgraded() {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let newer = Fixture::new(Options { querier, ..Options::default() }).await;
    let request = |name| Span { kind: 2, ..span(name, NOW.0 / 1_000_000_000 - 60) };
    let spans = vec![
        request("fine"),
        Span { status: Some(trace::Status { code: 2, ..Default::default() }), ..request("marked") },
        Span { attributes: vec![attribute("http.response.status_code", 500_i64)], ..request("unmarked") },
    ];
    newer.ingest(home(), 1, &traces(spans)).await;

    let older = Arc::new(WithoutRoles { querier: newer.querier.service(), is_upgraded: false.into() });
    let options = Options {
        config: Config { shared_tail_spans_min: 0, ..Config::default() },
        fake: Some(Arc::clone(&older) as _),
        store: Some(Arc::clone(&newer.store)),
        ..Options::default()
    };
    let fixture = Fixture::new(options).await;

    for (errors, warning) in [(1, PLAIN_ROLES), (2, "")] {
        let answer = fixture.get("/api/metrics/services?maxAge=30s", &[]).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert_eq!(answer.header("x-vivace-warning"), warning);
        assert_eq!(answer.json()["services"][0]["requests"], 3);
        assert_eq!(answer.json()["services"][0]["errors"], errors);

        let found = fixture.get("/api/search?since=1h&q={span:outcome=`failed`}", &[]).await;
        assert_eq!(found.header("x-vivace-warning"), warning);
        assert_eq!(found.json()["traces"][0]["spanSet"]["matched"], errors);

        for route in ["changes", "metrics/service-map", "metrics/errors", "metrics/breakdown", "explain"] {
            let answer = fixture.get(&format!("/api/{route}"), &[]).await;
            assert_eq!(answer.status, 200, "{route}: {}", answer.text());
        }
        older.is_upgraded.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn a_failure_that_passes_through_a_call_counts_once_and_the_map_has_that_call() {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let newer = Fixture::new(Options { querier, ..Options::default() }).await;
    let failed = |name, kind, parent: Option<&str>| Span {
        kind,
        parent_span_id: parent.map(|parent| span(parent, 0).span_id).unwrap_or_default(),
        status: Some(trace::Status { code: 2, message: "sold out".into() }),
        attributes: vec![attribute("server.address", "10.0.0.7")],
        ..span(name, NOW.as_secs() - 60)
    };
    let mut spans = traces(vec![failed("order", 2, None), failed("call", 3, Some("order"))]);
    spans.resource_spans.push(of_service("stock", vec![failed("take", 2, Some("call"))]));
    newer.ingest(home(), 1, &spans).await;
    newer.count_spans().await;

    let older = Arc::new(WithoutRoles { querier: newer.querier.service(), is_upgraded: false.into() });
    let store = Some(Arc::clone(&newer.store));
    let fixture = Fixture::new(Options { fake: Some(older as _), store, ..Options::default() }).await;

    let errors = fixture.get("/api/metrics/errors", &[]).await.json();
    assert_eq!(errors["total"], 1, "{errors}");
    assert_eq!(errors["groups"][0]["service"], "stock");

    let map = fixture.get("/api/metrics/service-map", &[]).await.json();
    assert_eq!(map["edges"].as_array().unwrap().len(), 1, "{map}");
    assert_eq!(map["edges"][0]["requests"], 1);
    assert_eq!(map["message"], PLAIN_ROLES);
}

/// Older queriers know an operation by another name, so it would seem to have lost its requests.
#[tokio::test]
async fn the_watcher_records_no_absence_until_a_querier_is_upgraded() {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let newer = Fixture::new(Options { querier, ..Options::default() }).await;
    let request = |age: u64| Span {
        trace_id: u128::from(age).to_be_bytes().into(),
        kind: 2,
        ..span("work", NOW.as_secs() - age)
    };
    newer.ingest(home(), 1, &traces((420..3600).map(request).collect())).await;

    let older = Arc::new(WithoutRoles { querier: newer.querier.service(), is_upgraded: false.into() });
    let store = Some(Arc::clone(&newer.store));
    let fixture =
        Fixture::new(Options { fake: Some(Arc::clone(&older) as _), store, ..Options::default() }).await;

    for (failures, incidents) in [(1, 0), (0, 1)] {
        let mut registry = Registry::default();
        let watcher = fixture.frontend.watcher(
            IncidentsConfig::default(),
            "http://localhost/".parse().unwrap(),
            IncidentMetrics::new(&mut registry),
            &fixture.readiness,
        );
        Box::pin(watcher.unwrap().round()).await;

        let mut metrics = String::new();
        encode(&mut metrics, &registry).unwrap();
        assert!(metrics.contains(&format!("look_failures_total {failures}")), "{metrics}");
        assert_eq!(metrics.matches("} 1").count(), incidents, "{metrics}");
        older.is_upgraded.store(true, Ordering::Relaxed);
    }
}
