//! The queries of an upgrade: a count, a trace and a summary by roles. Each gets its exact answer, or an error that can
//! be retried.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use reqwest::StatusCode;
use serde_json::Value;
use tokio::time::sleep;
use vivace_api::{ApiError, Client};
use vivace_integration_tests::{Acknowledged, SHOP_SECONDS, whole};

/// Pause between two rounds of queries.
const PAUSE: Duration = Duration::from_millis(100);
/// What each version says if it has judged spans without their roles.
const WITHOUT_ROLES: &str = "does not know the roles of spans";

pub(super) struct Questions {
    api: Client,
    sent: Arc<Acknowledged>,
}

impl Questions {
    pub(super) fn new(api: Client, sent: &Arc<Acknowledged>) -> Self {
        Self { api, sent: Arc::clone(sent) }
    }

    /// Returns the first wrong answer, or the first error that cannot be retried.
    pub(super) async fn ask_until_wrong(&self) -> anyhow::Error {
        loop {
            if let Err(error) = self.ask().await {
                return error;
            }
            sleep(PAUSE).await;
        }
    }

    /// Runs each query once. Returns the text of an error that can be retried, if one had that.
    pub(super) async fn ask(&self) -> Result<Option<String>> {
        let mut retryable = None;

        for asked in [self.count().await, self.newest_trace().await, self.services().await] {
            let Err(error) = asked else { continue };
            match error.downcast_ref() {
                // The only query-frontend cannot be reached while it restarts.
                Some(
                    ApiError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. }
                    | ApiError::Transport { .. },
                ) => retryable = Some(error.to_string()),
                _ => return Err(error),
            }
        }
        Ok(retryable)
    }

    /// The count has all spans that were acknowledged before the query, and none twice.
    async fn count(&self) -> Result<()> {
        let least = self.sent.span_count() as u64;
        let count = self.api.count("{ } | count_over_time()", SHOP_SECONDS).await?;
        let most = self.sent.sent_count() as u64;

        ensure!((least..=most).contains(&count), "{count} spans counted, {least} acknowledged, {most} sent");
        Ok(())
    }

    async fn newest_trace(&self) -> Result<()> {
        let Some(trace) = self.sent.newest(0) else { return Ok(()) };
        let acknowledged = self.sent.acknowledged_of(trace);
        let found = self.api.trace(trace).await?;

        if let Err(fault) = whole(&acknowledged, &self.sent.sent_of(trace), &found) {
            bail!("trace {trace}: {fault}: {fault:?}");
        }
        Ok(())
    }

    /// Roles are never given up, even for a client that accepts partial answers.
    async fn services(&self) -> Result<()> {
        let request = self.api.get("/api/metrics/services").header("x-vivace-partial", "allow");
        let answer: Value = request.during(&SHOP_SECONDS).send().await?.json()?;

        ensure!(!answer.to_string().contains(WITHOUT_ROLES), "the answer lacks roles: {answer}");
        Ok(())
    }
}
