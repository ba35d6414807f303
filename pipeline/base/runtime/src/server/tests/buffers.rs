//! Connections and requests while memory is short.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;

use super::{fetch, start_with};
use crate::server::{BufferMemory, Reservation, ServerOptions};

/// Has room for this many reservations at a time.
#[derive(Debug)]
struct Slots {
    count: usize,
    taken: Arc<()>,
}

impl BufferMemory for Slots {
    fn reserve(&self, _bytes: usize) -> Option<Reservation> {
        let has_room = Arc::strong_count(&self.taken) <= self.count;
        has_room.then(|| Box::new(Arc::clone(&self.taken)) as Reservation)
    }
}

async fn answer_with(slots: usize, path: &str) -> String {
    let health = Router::new().route("/ready", get(|| async { "ready" }));
    let routes = health.clone().route("/", get(|| async { "served" }));
    let memory = Arc::new(Slots { count: slots, taken: Arc::default() });

    let server = start_with(routes, Some(health), ServerOptions { memory, ..ServerOptions::default() }).await;
    fetch(server.address, path).await
}

#[tokio::test]
async fn a_request_needs_memory_beside_that_of_its_connection() {
    assert!(answer_with(2, "/").await.ends_with("served"));

    let refusal = answer_with(1, "/").await;
    assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("VIVACE_MEMORY_LIMIT"), "{refusal}");
}

#[tokio::test]
async fn only_health_checks_pass_without_memory() {
    assert!(answer_with(0, "/ready").await.ends_with("ready"));
    assert!(answer_with(1, "/ready").await.ends_with("ready"));
    assert!(answer_with(0, "/").await.starts_with("HTTP/1.1 503"));
}
