//! Looks up acknowledged traces by id continuously while a test injects faults.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};
use vivace_api::Client;
use vivace_model::{SpanId, TraceId};

use crate::acknowledged::Acknowledged;
use crate::check::whole;

/// Concurrent lookups.
const CONCURRENCY: usize = 8;

/// How long errors are tolerated, while owners change and brokers recover. Wrong responses are never tolerated.
const ERRORS_LIMIT: Duration = Duration::from_secs(60);

/// Looks up acknowledged traces repeatedly while faults are injected.
#[derive(Debug)]
pub struct Checker {
    client: Client,
    noted: Arc<Acknowledged>,
    /// Traces that were complete earlier, with their acknowledged spans at that time.
    known: Vec<Expected>,
    checks: u64,
}

/// A trace and its spans that had been acknowledged.
type Expected = (TraceId, HashSet<SpanId>);

/// Result of a lookup.
#[derive(Debug)]
struct LookupResult {
    errors: u32,
    took: Duration,
}

impl Checker {
    /// Looks up recorded traces with that client.
    #[must_use]
    pub const fn new(client: Client, noted: Arc<Acknowledged>) -> Self {
        Self { client, noted, known: Vec::new(), checks: 0 }
    }

    /// Looks up `count` traces with acknowledged spans, and those of the previous check again. Errors are tolerated for
    /// a while. A response is wrong if it lacks a span that was acknowledged before the request, or has a duplicate or
    /// unknown span.
    ///
    /// # Errors
    /// Names an incomplete trace.
    pub async fn check(&mut self, when: &str, count: usize) -> anyhow::Result<()> {
        self.checks += 1;
        self.ask_all(&format!("{when}, asked before"), &self.known).await?;
        let sample = self.noted.sample(count, self.checks).into_iter();
        let fresh: Vec<_> = sample.map(|trace| (trace, self.noted.acknowledged_of(trace))).collect();
        self.ask_all(&format!("{when}, not asked before"), &fresh).await?;
        self.known = fresh;
        Ok(())
    }

    async fn ask_all(&self, when: &str, traces: &[Expected]) -> anyhow::Result<()> {
        if traces.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        let results: Vec<LookupResult> = stream::iter(traces)
            .map(|expected| async move {
                self.ask(expected).await.with_context(|| format!("{when}: trace {}", expected.0))
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await?;
        let slowest = results.iter().map(|one| one.took).max().unwrap_or_default();
        let errors: u32 = results.iter().map(|one| one.errors).sum();
        let (whole, took) = (results.len(), started.elapsed());
        eprintln!(
            "check: {when}: {whole} traces whole in {took:.1?}; slowest {slowest:.1?}, {errors} errors"
        );
        Ok(())
    }

    async fn ask(&self, (trace, acknowledged): &Expected) -> anyhow::Result<LookupResult> {
        let started = Instant::now();
        let mut errors = 0;
        loop {
            match self.client.trace(*trace).await {
                Ok(found) => {
                    if let Err(fault) = whole(acknowledged, &self.noted.sent_of(*trace), &found) {
                        bail!("{fault}: {fault:?}");
                    }
                    return Ok(LookupResult { errors, took: started.elapsed() });
                }
                Err(error) if started.elapsed() > ERRORS_LIMIT => {
                    return Err(error).with_context(|| format!("no answer in {ERRORS_LIMIT:?}"));
                }
                Err(_) => errors += 1,
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}
