//! Runs queries of every kind, continuously and in bursts, and checks their results.
//! Owns: detecting wrong results, counting errors by status.
//! Does not own: the queries (`query_kinds.rs`).
//! Guarantee: a result that lacks an acknowledged span, or has one too many, counts as wrong; queries are not retried.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use vivace_api::{ApiError, Client};
use vivace_integration_tests::{Acknowledged, SHOP_SECONDS, whole};
use vivace_proto::tempopb::streaming_querier_client::StreamingQuerierClient;
use vivace_proto::tempopb::{QueryRangeRequest, SearchRequest};

use crate::limits::query_kinds::{Query, by_value, every_kind, heavy};

/// Client timeout, longer than the server's, so that the server must respond.
const ANSWER_LIMIT: Duration = Duration::from_secs(150);
/// Concurrent clients, and the shortest pause of each between two queries.
const ASKERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(400);
/// Most wrong results to report.
const SHOWN_MAX: usize = 5;

/// Results of all queries so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) answers: u64,
    pub(crate) errors: BTreeMap<String, u64>,
    pub(crate) wrong: u64,
    /// The first wrong results, and the first text of each kind of error.
    pub(crate) shown: Vec<String>,
}

/// Queries one server.
#[derive(Clone, Debug)]
pub(crate) struct QueryClient {
    api: Client,
    grpc: StreamingQuerierClient<Channel>,
    noted: Arc<Acknowledged>,
    tally: Arc<Mutex<Tally>>,
}

/// The running clients. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct RunningQueries {
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl QueryClient {
    /// Queries the API at `http://host:port` for recorded spans.
    pub(crate) fn new(base: &str, noted: &Arc<Acknowledged>) -> anyhow::Result<Self> {
        let mut api = Client::new(base)?;
        api.timeout = ANSWER_LIMIT;
        Ok(Self {
            api,
            // The same port speaks both.
            grpc: StreamingQuerierClient::new(
                Endpoint::from_shared(base.to_owned())?.timeout(ANSWER_LIMIT).connect_lazy(),
            ),
            noted: Arc::clone(noted),
            tally: Arc::default(),
        })
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally.lock().clone()
    }

    /// Starts to send queries of every kind in turn. Each client sends one in every interval, if it is answered in
    /// time.
    pub(crate) fn start(&self, interval: Duration) -> RunningQueries {
        let (mut tasks, stop) = (JoinSet::new(), CancellationToken::new());
        for index in 0..ASKERS {
            let (client, stop) = (self.clone(), stop.clone());
            tasks.spawn(async move {
                let query_kinds = every_kind();
                // Not all the same at the same moment.
                let turns = query_kinds.iter().cycle().skip(index * query_kinds.len() / ASKERS);
                sleep(interval.mul_f64(index as f64 / ASKERS as f64)).await;
                for query in turns {
                    if stop.is_cancelled() {
                        return;
                    }
                    let next = Instant::now() + interval;
                    client.ask(query).await;
                    sleep_until(next.max(Instant::now() + PAUSE)).await;
                }
            });
        }
        RunningQueries { tasks, stop }
    }

    /// Counts all spans; returns the count if it is exact.
    pub(crate) async fn count(&self) -> Option<u64> {
        let least = self.noted.span_count() as u64;
        let answer = self.api.count("{ } | count_over_time()", SHOP_SECONDS).await;
        let count = self.note(answer)?;
        let most = self.noted.attempted() as u64;
        if (least..=most).contains(&count) {
            return Some(count);
        }
        self.wrong(&format!("{count} spans counted where {least} were acknowledged and {most} sent"));
        None
    }

    /// Runs queries one after another.
    pub(crate) async fn in_turn(&self, queries: Vec<Query>) {
        for query in queries {
            self.ask(&query).await;
        }
    }

    /// Runs queries with one series per value, this many at once.
    pub(crate) async fn group_by_all(self, times: usize) {
        self.at_once(vec![by_value(); times]).await;
    }

    /// Sends `count` expensive queries at once.
    pub(crate) async fn heavy(self, count: usize) {
        let query_kinds = heavy();
        self.at_once(query_kinds.iter().cycle().take(count).cloned().collect()).await;
    }

    async fn at_once(self, queries: Vec<Query>) {
        let mut tasks = JoinSet::new();
        for query in queries {
            let client = self.clone();
            tasks.spawn(async move { client.ask(&query).await });
        }
        tasks.join_all().await;
    }

    async fn ask(&self, query: &Query) {
        match query {
            Query::Count => {
                self.count().await;
            }
            Query::Trace => self.trace().await,
            Query::Streamed(query) => self.streamed(query).await,
            Query::Other { path, parameters } => {
                self.note(self.api.get(path).query(parameters).send().await);
            }
        }
    }

    async fn trace(&self) {
        let Some(id) = self.noted.sample(1, rand::random()).first().copied() else { return };
        let acknowledged = self.noted.acknowledged_of(id);
        let Some(found) = self.note(self.api.trace(id).await) else { return };
        if let Err(fault) = whole(&acknowledged, &self.noted.sent_of(id), &found) {
            let twice = fault.repeated.iter().any(|span| !self.noted.was_resent(&(id, *span)));
            if twice || !fault.missing.is_empty() || !fault.strange.is_empty() {
                self.wrong(&format!("trace {id}: {fault}"));
            }
        }
    }

    /// Reads both kinds of streams that Grafana uses to their ends.
    async fn streamed(&self, query: &str) {
        let result = if query.contains('|') { self.series(query).await } else { self.search(query).await };
        let mut tally = self.tally.lock();
        match result {
            Ok(()) => tally.answers += 1,
            Err(status) => tally.error(format!("{:?}", status.code()), status.message()),
        }
    }

    async fn search(&self, query: &str) -> Result<(), Status> {
        let (start, end) = (SHOP_SECONDS.start as u32, SHOP_SECONDS.end as u32);
        let request = SearchRequest { query: query.to_owned(), start, end, ..SearchRequest::default() };
        let mut stream = self.grpc.clone().search(request).await?.into_inner();
        while stream.message().await?.is_some() {}
        Ok(())
    }

    async fn series(&self, query: &str) -> Result<(), Status> {
        let [start, end] = [SHOP_SECONDS.start, SHOP_SECONDS.end].map(|second| second * 1_000_000_000);
        let request =
            QueryRangeRequest { query: query.to_owned(), start, end, ..QueryRangeRequest::default() };
        let mut stream = self.grpc.clone().metrics_query_range(request).await?.into_inner();
        while stream.message().await?.is_some() {}
        Ok(())
    }

    fn note<T>(&self, result: Result<T, ApiError>) -> Option<T> {
        let mut tally = self.tally.lock();
        match result {
            Ok(answer) => {
                tally.answers += 1;
                Some(answer)
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
                tally.error(code(&error), &format!("{error}{}", cause.unwrap_or_default()));
                None
            }
        }
    }

    fn wrong(&self, what: &str) {
        let mut tally = self.tally.lock();
        tally.wrong += 1;
        if tally.wrong as usize <= SHOWN_MAX {
            eprintln!("limits: wrong: {what}");
            tally.shown.push(format!("wrong: {what}"));
        }
    }
}

impl Tally {
    fn error(&mut self, code: String, text: &str) {
        let times = self.errors.entry(code.clone()).or_default();
        *times += 1;
        if *times == 1 {
            eprintln!("limits: first {code}: {text}");
            self.shown.push(format!("{code}: {text}"));
        }
    }
}

impl RunningQueries {
    /// Waits for running queries.
    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        self.stop.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended.context("a client panicked")?;
        }
        Ok(())
    }
}

/// The name of an error in the table.
fn code(error: &ApiError) -> String {
    match error {
        ApiError::Refused { status, .. } => status.as_u16().to_string(),
        ApiError::Transport { source, .. } if source.is_timeout() => "no answer".to_owned(),
        ApiError::Transport { .. } => "broken off".to_owned(),
        ApiError::Partial { .. } => "partial".to_owned(),
        ApiError::Malformed { .. } => "malformed".to_owned(),
        ApiError::TooLarge { .. } => "too large".to_owned(),
        ApiError::Url(_) | ApiError::Login(_) => "not asked".to_owned(),
    }
}

#[test]
fn every_error_has_a_code() {
    let refused = ApiError::Refused {
        path: "/".into(),
        status: reqwest::StatusCode::CONFLICT,
        code: None,
        text: "".into(),
    };
    assert_eq!(code(&refused), "409");
    assert_eq!(code(&ApiError::Partial { path: "/".into(), text: "more".into() }), "partial");
}
