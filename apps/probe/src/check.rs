//! Checks of one trace, and of all: retries until there is a response, and validates it.

use std::collections::VecDeque;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use parking_lot::Mutex;
use reqwest::StatusCode;
use tokio::time::{Instant, sleep};
use tracing::{debug, error, warn};
use vivace_api::{ApiError, Client};
use vivace_model::{Clock, backoff};

use crate::journal::Journal;
use crate::metrics::Metrics;
use crate::sender::TENANT_ADVICE;
use crate::spans::{Comparison, SLACK_SECONDS, Sent, count_query};

/// Pauses between two attempts.
const PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_millis(50), Duration::from_secs(1));
/// Most wrong responses to keep for the report.
const FAULTS_MAX: usize = 20;

/// Queries traces and checks the responses.
#[derive(Debug)]
pub(crate) struct Checker {
    pub(crate) api: Client,
    pub(crate) journal: Journal,
    pub(crate) metrics: Metrics,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) instance: String,
    pub(crate) patience: Duration,
    pub(crate) missing_after: Duration,
    pub(crate) faults: Mutex<VecDeque<String>>,
    /// The last error.
    pub(crate) last_error: Mutex<String>,
}

/// How a trace is looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Id,
    Search,
}

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Correct,
    /// Wrong or timed out; already counted.
    Incorrect,
}

impl Checker {
    /// Looks up an acknowledged trace until it is complete. A trace without all its spans is late, or missing if it
    /// stays incomplete.
    pub(crate) async fn find(&self, sent: &Sent, lookup: Lookup) -> Verdict {
        let started = Instant::now();
        let mut late = false;
        let mut pauses = PAUSES.build();
        loop {
            match self.ask(sent, lookup).await {
                Ok(seen) if seen == Comparison::default() => return Verdict::Correct,
                Ok(Comparison { missing, twice, strange }) if twice + strange > 0 => {
                    let text = format!("{missing} spans missing, {twice} twice, {strange} never sent");
                    self.fault(&format!("trace {} by {lookup:?}: {text}", sent.id));
                    self.metrics.twice.inc_by(u64::from(twice > 0));
                    self.metrics.strange.inc_by(u64::from(strange > 0));
                    return Verdict::Incorrect;
                }
                Ok(seen) => {
                    let text =
                        format!("trace {} by {lookup:?}: {} acknowledged spans", sent.id, seen.missing);
                    if !late {
                        late = true;
                        self.metrics.late.inc();
                        self.fault(&format!("{text} are not there yet"));
                    }
                    if started.elapsed() > self.missing_after {
                        self.metrics.missing.inc();
                        self.fault(&format!("{text} are missing"));
                        return Verdict::Incorrect;
                    }
                }
                Err(error) => {
                    if self.give_up(started, &error) {
                        return Verdict::Incorrect;
                    }
                }
            }
            sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    /// Compares the count of all spans with the journal; `None` if there are none, or the count took too long for a
    /// comparison.
    pub(crate) async fn count(&self) -> Option<Verdict> {
        let started = Instant::now();
        let mut pauses = PAUSES.build();
        loop {
            let asked = self.journal.countable()?;
            let from = asked.started.as_secs().saturating_sub(SLACK_SECONDS);
            let seconds = from..self.clock.now().as_secs() + SLACK_SECONDS;
            match self.api.count(&count_query(&self.instance, asked.since), seconds).await {
                Ok(count) => {
                    // The count must include all spans acknowledged before the query, and none that were not sent.
                    let attempted = self.journal.attempted(asked.since)?;
                    if (asked.acknowledged..=attempted).contains(&count) {
                        self.metrics.counts.inc();
                        return Some(Verdict::Correct);
                    }
                    self.metrics.miscounts.inc();
                    let least = asked.acknowledged;
                    self.fault(&format!(
                        "{count} spans counted where {least} were acknowledged and {attempted} sent"
                    ));
                    return Some(Verdict::Incorrect);
                }
                Err(error) => {
                    if self.give_up(started, &error) {
                        return Some(Verdict::Incorrect);
                    }
                }
            }
            sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    async fn ask(&self, sent: &Sent, lookup: Lookup) -> Result<Comparison, ApiError> {
        match lookup {
            Lookup::Id => Ok(sent.compare(&self.api.trace(sent.id).await?)),
            Lookup::Search => {
                let found = self.api.search(&sent.query(), sent.seconds()).await?;
                let id = sent.id.to_string();
                // Tempo leaves out leading zeros in answers to searches.
                let ours = |found: &str| found.trim_start_matches('0') == id.trim_start_matches('0');
                let spansets =
                    found.iter().filter(|trace| ours(&trace.id)).flat_map(|trace| &trace.span_sets);
                let matched: u64 = spansets.map(|set| u64::from(set.matched)).sum();
                let others = found.iter().filter(|trace| !ours(&trace.id)).count();
                let spans = u64::from(sent.spans);
                let narrow = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
                Ok(Comparison {
                    missing: narrow(spans.saturating_sub(matched)),
                    twice: narrow(matched.saturating_sub(spans)),
                    strange: narrow(others as u64),
                })
            }
        }
    }

    /// Records an error; returns whether to give up.
    fn give_up(&self, started: Instant, error: &ApiError) -> bool {
        self.metrics.errors.inc();
        debug!(error = error as &dyn Error, "no answer yet");
        self.failed(error);
        if let (ApiError::Refused { status: StatusCode::UNAUTHORIZED, .. }, None) = (error, &self.api.tenant)
        {
            *self.last_error.lock() = format!("{error}; {TENANT_ADVICE}");
        }
        let over = started.elapsed() > self.patience;
        if over {
            self.metrics.unanswered.inc();
            warn!(error = error as &dyn Error, after = ?self.patience, "no answer, given up");
        }
        over
    }

    /// Keeps an error for the report, with its innermost cause.
    pub(crate) fn failed(&self, error: &dyn Error) {
        let innermost = std::iter::successors(error.source(), |&cause| cause.source()).last();
        let cause = innermost.map(|cause| format!(": {cause}")).unwrap_or_default();
        *self.last_error.lock() = format!("{error}{cause}");
    }

    fn fault(&self, text: &str) {
        error!("{text}");
        let mut faults = self.faults.lock();
        faults.push_back(text.to_owned());
        if faults.len() > FAULTS_MAX {
            faults.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use axum::Router;
    use axum::extract::State;
    use axum::routing::get;
    use prometheus_client::registry::Registry;
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;
    use vivace_model::{SystemClock, TraceId};

    use super::*;

    /// A server that finds and counts the given number of spans.
    async fn checker(spans: &Arc<AtomicU64>, tasks: &mut JoinSet<()>) -> Checker {
        let search = |State(spans): State<Arc<AtomicU64>>| async move {
            let (id, matched) = (TraceId::from_bytes([7; 16]), spans.load(Ordering::SeqCst));
            format!(r#"{{"traces":[{{"traceID":"{id}","spanSets":[{{"spans":[],"matched":{matched}}}]}}]}}"#)
        };
        let count = |State(spans): State<Arc<AtomicU64>>| async move {
            format!(r#"{{"series":[{{"labels":[],"value":{}}}]}}"#, spans.load(Ordering::SeqCst))
        };
        let routes = Router::new().route("/api/search", get(search)).route("/api/metrics/query", get(count));
        let no_tenant = || async { (StatusCode::UNAUTHORIZED, "no org id") };
        let routes = routes.route("/api/v2/traces/{id}", get(no_tenant));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let routes = routes.with_state(Arc::clone(spans));
        tasks.spawn(async move { axum::serve(listener, routes).await.unwrap() });
        Checker {
            api: Client::new(&format!("http://{address}")).unwrap(),
            journal: Journal::new(10, 10),
            metrics: Metrics::new(&mut Registry::default()),
            clock: Arc::new(SystemClock),
            instance: "test".into(),
            patience: Duration::ZERO,
            missing_after: Duration::ZERO,
            faults: Mutex::default(),
            last_error: Mutex::default(),
        }
    }

    #[tokio::test]
    async fn answers_are_right_only_if_they_are_exact() {
        let (spans, mut tasks) = (Arc::new(AtomicU64::new(4)), JoinSet::new());
        let checker = checker(&spans, &mut tasks).await;
        let sent = Sent { id: TraceId::from_bytes([7; 16]), round: 0, spans: 4, started: SystemClock.now() };
        assert_eq!(checker.count().await, None, "nothing was sent");
        checker.journal.sending(&sent);
        checker.journal.acknowledged(&sent);
        assert_eq!(checker.count().await, Some(Verdict::Correct));
        assert_eq!(checker.find(&sent, Lookup::Search).await, Verdict::Correct);
        for (found, tally) in [(3, [1, 1, 1, 0]), (5, [2, 1, 1, 1])] {
            spans.store(found, Ordering::SeqCst);
            assert_eq!(checker.count().await, Some(Verdict::Incorrect));
            assert_eq!(checker.find(&sent, Lookup::Search).await, Verdict::Incorrect);
            let now = checker.metrics.tally();
            assert_eq!([now.miscounts, now.late, now.missing, now.twice], tally);
        }
        assert_eq!(
            checker.find(&sent, Lookup::Id).await,
            Verdict::Incorrect,
            "the server requires a tenant for traces by id"
        );
        assert_eq!(checker.metrics.tally().unanswered, 1);
        let error = checker.last_error.lock().clone();
        assert!(
            error.ends_with("401 Unauthorized: no org id; set --tenant (header X-Scope-OrgID)"),
            "{error}"
        );
        tasks.shutdown().await;
    }
}
