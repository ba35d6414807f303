//! Startup between opening the ports and starting the stages.
//! Owns: opening the log, and HTTP responses meanwhile.
//! Does not own: the stages, the use of the log afterwards.

use std::io;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use tokio::sync::watch;
use tower::ServiceExt;
use vivace_disk::Room;
use vivace_log::{KafkaLog, SharedLog};
use vivace_runtime::{
    ConnectionMetrics, Dependency, Listener, Readiness, ReadinessCheck, Server, ServerOptions,
    SharedRegistry, Supervisor, log_routes, route_paths,
};

use crate::kafka_tokens;
use crate::monitored_log::{MonitoredLog, TrafficMetrics};
use crate::settings::Settings;
use crate::stages::{Phase, Stages};
use crate::topics::{self, Follower, Reports, TopicMetrics};

/// Routes that are not known yet when the port is opened.
#[derive(Clone, Debug)]
pub(crate) struct LateRoutes {
    /// Name of the port in metrics and log lines.
    port: &'static str,
    routes: Arc<OnceLock<Router>>,
}

impl LateRoutes {
    pub(crate) fn new(port: &'static str) -> Self {
        Self { port, routes: Arc::default() }
    }

    /// A server of `first` immediately and even while all connections are busy, and of the late routes once they are
    /// set.
    pub(crate) fn server(
        &self,
        listener: Listener,
        first: Router,
        options: ServerOptions,
        metrics: ConnectionMetrics,
    ) -> Server {
        Server::new(self.port, listener, self.after(first.clone()), options, metrics).reserve(first)
    }

    /// Adds the late routes to those of `first`.
    fn after(&self, first: Router) -> Router {
        let late = self.clone();
        first.fallback(move |request: Request| late.answer(request))
    }

    /// Sets the routes. Requests get them from now on.
    pub(crate) fn set(&self, routes: Router) {
        log_routes(self.port, &routes);
        let set = self.routes.set(routes);
        assert!(set.is_ok(), "a process starts once");
    }

    /// A line for each route of the port: those of `first`, and the late ones once they are set.
    pub(crate) fn endpoints(&self, first: &Router) -> String {
        let paths: Vec<_> = self.routes.get().into_iter().chain([first]).map(route_paths).collect();
        // The query API has each path with a doubled slash, too.
        let paths =
            paths.iter().flat_map(|paths| paths.split_whitespace()).filter(|path| !path.contains("//"));
        let mut lines: Vec<_> = paths.map(|path| format!("{:5} {path}\n", self.port)).collect();
        lines.sort();
        lines.concat()
    }

    async fn answer(self, request: Request) -> Response {
        match self.routes.get() {
            Some(routes) => match routes.clone().oneshot(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            },
            None => vivace_access::STARTING.into_response(),
        }
    }
}

/// The log of a process, and its numbers of partitions.
pub(crate) struct OpenLog {
    pub(crate) log: SharedLog,
    /// The log takes spans only while this has room for them.
    pub(crate) room: Room,
    pub(crate) partitions: watch::Receiver<u32>,
    pub(crate) written_partitions: watch::Receiver<u32>,
}

/// Opens the log, creates its topics and follows them. Waits for Kafka if it does not answer, and logs that. Afterwards
/// the settings have the topic's number of partitions.
pub(crate) async fn open_log(
    settings: &mut Settings,
    stages: Stages,
    registry: &SharedRegistry,
    readiness: &Readiness,
    starting: &ReadinessCheck,
    supervisor: &mut Supervisor,
) -> Result<OpenLog> {
    let answers = Dependency::new("message log", "log", readiness.dependency("log"), &mut registry.lock());
    let metrics = vivace_log::Metrics::new(&mut registry.lock());
    let tokens = kafka_tokens::start(&settings.kafka)?;
    let is_kafka = settings.log().is_kafka();
    let runs = |name| stages.iter().any(|stage| stage.name == name);
    let appends = runs("distributor") || stages.iter().any(|stage| stage.writes_ledger);
    let log: SharedLog = if is_kafka && !appends {
        KafkaLog::read_only(settings.kafka.clone(), settings.topics.partitions, tokens)?
    } else {
        settings.log().open(&settings.process.data_dir.join("log"), &metrics, tokens)?
    };

    let waiting = |reason: String| {
        answers.failed(&io::Error::other("the start waits for it"));
        starting.not_ready(reason);
    };
    let ensured = topics::ensure_all(log.as_ref(), &settings.log(), waiting).await?;
    let traffic = TrafficMetrics::new(&mut registry.lock());
    let room = Room::default();
    let log = MonitoredLog::new(log, &settings.topics.spans, room.clone(), &answers, traffic);
    let (takes_spans, takes_queries) = (runs("distributor"), runs("query-frontend"));
    let is_useful_without_log = is_kafka && takes_queries && settings.querier.answer_without_log;
    let follows_zone = is_kafka && (takes_queries || runs("querier")) && !settings.querier.answer_without_log;
    let reports = Reports {
        metrics: TopicMetrics::new(&mut registry.lock()),
        answers,
        intake: (takes_spans && !is_useful_without_log).then(|| readiness.check("intake")),
        zone: follows_zone.then(|| readiness.check("zone")),
        weak: readiness.dependency("topics"),
        lag_of: (takes_spans || takes_queries).then(|| settings.ingester.group.clone()),
    };
    let follower = Follower::new(Arc::clone(&log), settings, ensured.counts, reports);
    let [partitions, written_partitions] = follower.partitions();
    supervisor.spawn_ordered(Phase::Report as u8, "topics", |shutdown| follower.run(shutdown));
    if takes_spans {
        ensured.settle().await;
    }
    settings.topics.partitions = ensured.counts.spans;
    Ok(OpenLog { log, room, partitions, written_partitions })
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;

    use super::*;

    #[tokio::test]
    async fn late_routes_are_answered_once_they_are_there() {
        let late = LateRoutes::new("http");
        let router = late.after(Router::new().route("/live", get("alive")));
        let status = async |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
            router.clone().oneshot(request).await.unwrap().status().as_u16()
        };
        assert_eq!((status("GET", "/live").await, status("GET", "/api/echo").await), (200, 503));
        late.set(Router::new().route("/api/echo", get("echo")));
        assert_eq!(status("GET", "/api/echo").await, 200);
        assert_eq!(status("DELETE", "/api/echo").await, 405);
        assert_eq!((status("GET", "/live").await, status("GET", "/nothing").await), (200, 404));
    }
}
