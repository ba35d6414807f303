//! Saved views and kept traces by the API: retention, masks, tenants and mistakes.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use object_store::ObjectStoreExt;
use serde_json::{Value as Json, json};
use tower::ServiceExt;
use vivace_access::Mask;
use vivace_ledger::{BlockMeta, EntryBody, Proposal};
use vivace_model::TenantId;
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::Event;
use vivace_query::Config;
use vivace_query_fixture::status::damage_in_status;
use vivace_query_fixture::{Fixture, Options, TRACE_HEX, home, span, traces};
use vivace_saved::SavedFile;
use vivace_traceql_evaluation::VisibleSpans;

#[derive(Clone, Copy)]
struct User<'a> {
    fixture: &'a Fixture,
    tenant: &'a str,
    mask: Option<&'a str>,
}

impl<'a> User<'a> {
    const fn of(fixture: &'a Fixture) -> Self {
        Self { fixture, tenant: TenantId::DEFAULT, mask: None }
    }

    /// The status and the body. A body that is no JSON becomes a string.
    async fn send(self, method: &str, path: &str, body: &Json) -> (u16, Json) {
        let mut request = Request::builder().method(method).uri(path).header(TenantId::HEADER, self.tenant);
        if let Some(mask) = self.mask {
            request = request.extension(Mask(Arc::new(VisibleSpans::parse(mask).unwrap())));
        }
        let request =
            request.header("content-type", "application/json").body(Body::from(body.to_string())).unwrap();

        let (head, body) = self.fixture.router.clone().oneshot(request).await.unwrap().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        (
            head.status.as_u16(),
            serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into()),
        )
    }

    async fn get(self, path: &str) -> (u16, Json) {
        self.send("GET", &path.replace("{id}", TRACE_HEX), &Json::Null).await
    }

    async fn post(self, path: &str, body: Json) -> (u16, Json) {
        self.send("POST", path, &body).await
    }

    async fn keep(self) -> (u16, Json) {
        self.post("/api/keep", json!({"id": TRACE_HEX, "comment": "ticket 7"})).await
    }

    /// All answers about the trace, without what they cost.
    async fn lookups(self) -> Vec<(u16, Json)> {
        let mut answers = Vec::new();
        for route in ["", "/outline?format=json", "/events", "/spans/726f6f7401010101"] {
            let (status, mut answer) = self.get(&format!("/api/traces/{TRACE_HEX}{route}")).await;
            answer["metrics"].take();
            answers.push((status, answer));
        }
        answers
    }
}

async fn started() -> Fixture {
    let config = Config { multi_tenant_queries_enabled: true, ..Config::default() };
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    Fixture::new(Options { config, querier, multitenancy: true, ..Options::default() }).await
}

async fn store(fixture: &Fixture, name: &str, start: u64) -> BlockMeta {
    let events = vec![Event { name: name.into(), ..Event::default() }];
    let spans = traces(vec![Span { events, ..span(name, start) }]);
    fixture.append(home(), std::slice::from_ref(&spans)).await;

    let block = fixture.ingest(home(), 1, &spans).await;
    fixture.refresh().await;
    block
}

async fn expire(fixture: &Fixture, block: &BlockMeta) {
    let chain = fixture.chain(home());
    let state = chain.load().await.unwrap();
    let proposal = Proposal::new(EntryBody::Expired { blocks: vec![block.id] }, [state.sequence() as u8; 16]);
    chain.append(&state, &proposal).await.unwrap();
    fixture.refresh().await;
}

#[tokio::test]
async fn a_kept_trace_is_the_same_before_and_after_its_blocks_expire() {
    let fixture = started().await;
    let user = User::of(&fixture);
    let masked = User { mask: Some(r#"{ name = "root" }"#), ..user };
    assert_eq!(user.keep().await.0, 404);

    let blocks = [store(&fixture, "root", 1).await, store(&fixture, "secret", 2).await];
    let before = [user.lookups().await, masked.lookups().await];
    assert!(before.iter().flatten().all(|(status, _)| *status == 200), "{before:?}");

    let kept = user.keep().await.1;
    assert_eq!(
        json!([kept["service"], kept["name"], kept["spans"], kept["durationNanos"]]),
        json!(["shop", "root", 2, 1_000_000_001])
    );
    assert_eq!([user.lookups().await, masked.lookups().await], before);
    for block in &blocks {
        expire(&fixture, block).await;
        assert_eq!([user.lookups().await, masked.lookups().await], before);
    }

    let other = User { tenant: "other", ..user };
    assert_eq!(other.get("/api/traces/{id}").await.0, 404);
    for (stranger, status) in
        [(masked, 403), (other, 404), (User { tenant: "single-tenant|other", ..user }, 400)]
    {
        assert_eq!(stranger.get("/api/saved/traces").await.1["traces"], json!([]));
        assert_eq!(stranger.keep().await.0, status);
        assert_eq!(stranger.post("/api/keep/undo", json!({"id": TRACE_HEX})).await.0, status);
    }

    assert_eq!(user.get("/api/saved/traces?id={id}").await.1["traces"], json!([kept]));
    assert_eq!(user.post("/api/keep/undo", json!({"id": TRACE_HEX})).await.0, 200);
    assert_eq!(user.get("/api/traces/{id}").await.0, 404);
}

#[tokio::test]
async fn keeping_again_adds_spans_but_never_replaces_a_damaged_copy() {
    let fixture = started().await;
    let user = User::of(&fixture);
    for (name, spans) in [("root", 1), ("late", 2)] {
        let block = store(&fixture, name, spans).await;
        assert_eq!(user.keep().await.1["spans"], spans);
        expire(&fixture, &block).await;
    }

    let copies = SavedFile::list(&*fixture.store, None).await.unwrap();
    assert_eq!(copies.len(), 1);
    fixture.store.put(&copies[0].path(), "damaged".into()).await.unwrap();

    let (status, message) = user.get("/api/traces/{id}").await;
    assert!(status == 500 && message.to_string().contains("copy it from a backup"), "{message}");
    store(&fixture, "last", 3).await;
    assert_eq!(user.keep().await.0, 500);
}

#[tokio::test]
async fn a_damaged_view_or_copy_is_a_problem_of_the_status_until_it_is_deleted() {
    let fixture = started().await;
    let user = User::of(&fixture);
    store(&fixture, "root", 1).await;
    user.keep().await;
    let (_, view) = user.post("/api/save", json!({"name": "Slow", "url": "search"})).await;

    let files = SavedFile::list(&*fixture.store, None).await.unwrap();
    assert_eq!(files.len(), 2);
    for file in &files {
        let mut content = file.read(&*fixture.store).await.unwrap().to_vec();
        *content.last_mut().unwrap() ^= 1;
        fixture.store.put(&file.path(), content.into()).await.unwrap();
    }

    assert_eq!(user.get("/api/saved/views").await.1["views"][0]["damaged"], true);
    assert_eq!(user.keep().await.0, 500);
    let problem = damage_in_status(&fixture.frontend).await;
    assert!(files.iter().all(|file| problem.contains(file.path().as_ref())), "{problem}");

    user.post("/api/save/undo", json!({"id": view["id"]})).await;
    user.post("/api/keep/undo", json!({"id": TRACE_HEX})).await;
    assert_eq!(damage_in_status(&fixture.frontend).await, "");
}

#[tokio::test]
async fn a_mask_hides_the_views_of_all_others() {
    let fixture = started().await;
    let user = User::of(&fixture);
    let masked = User { mask: Some(r#"{ resource.team = "pay" }"#), ..user };
    let of_all = user.post("/api/save", json!({"name": "acme", "url": "search?words=acme"})).await.1;
    let of_team = masked.post("/api/save", json!({"name": "Pay", "url": "", "pinned": true})).await.1;

    assert_eq!(user.get("/api/saved/views").await.1["views"], json!([of_all, of_team]));
    for (stranger, views) in [
        (masked, json!([of_team])),
        (User { mask: Some(r#"{ resource.team = "ship" }"#), ..user }, json!([])),
        (User { tenant: "single", ..user }, json!([])),
    ] {
        assert_eq!(stranger.get("/api/saved/views").await.1["views"], views);
        assert_eq!(stranger.post("/api/save/pin", json!({"id": of_all["id"], "pinned": true})).await.0, 404);
        assert_eq!(stranger.post("/api/save/undo", json!({"id": of_all["id"]})).await.0, 404);
    }
}

#[tokio::test]
async fn a_view_has_a_name_and_stays_on_the_page() {
    let fixture = started().await;
    let user = User::of(&fixture);
    let long = format!("search?q={}", "a".repeat(9000));

    for url in [
        "//a.test",
        "https://a.test",
        "javascript:1",
        "\\a.test",
        "../a",
        "api/login",
        "search?\n",
        long.as_str(),
    ] {
        assert_eq!(user.post("/api/save", json!({"name": "a", "url": url})).await.0, 400, "{url}");
    }
    assert_eq!(user.post("/api/save", json!({"name": " ", "url": "search"})).await.0, 400);
    assert_eq!(user.get("/api/saved/views").await.1["views"], json!([]));
}
