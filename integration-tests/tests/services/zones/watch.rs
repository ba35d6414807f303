//! Asks the query-frontend of each zone all the time, and compares its answers with what was acknowledged before.
//! No question waits for an earlier one, so some are pending when a fault begins or ends.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};
use tokio_util::sync::CancellationToken;
use vivace_api::Client;
use vivace_integration_tests::{Acknowledged, SHOP_SECONDS, Zones, whole};

use super::faults::FAULTY;

pub(super) const COUNT: &str = "{ } | count_over_time()";
const ASK_EVERY: Duration = Duration::from_millis(500);
/// One question in so many is a count, and the others are lookups.
const COUNT_ONE_IN: u64 = 6;
/// The lookups are for one of the traces that have most recently got spans.
const NEWEST_TRACES: usize = 200;

/// The questions to all zones.
pub(super) struct Watch {
    tasks: JoinSet<anyhow::Result<Seen>>,
    stop: CancellationToken,
}

/// What the questions have met.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// All of them were right.
    pub(super) answers: u64,
    pub(super) errors: u64,
    /// Those in the zones without a fault.
    pub(super) other_errors: u64,
    /// The longest time that an answer or error has taken there.
    pub(super) other_wait: Duration,
}

impl Watch {
    pub(super) fn start(zones: &Zones, noted: &Arc<Acknowledged>) -> Self {
        let mut tasks = JoinSet::new();
        let stop = CancellationToken::new();
        for (number, zone) in zones.zones.iter().enumerate() {
            tasks.spawn(watch(number, zone.frontend.client(), Arc::clone(noted), stop.clone()));
        }
        Self { tasks, stop }
    }

    /// Waits for the pending answers. It fails if any answer was wrong.
    pub(super) async fn finish(mut self) -> anyhow::Result<Seen> {
        self.stop.cancel();

        let mut all = Seen::default();
        while let Some(seen) = self.tasks.join_next().await {
            let seen = seen??;
            all.answers += seen.answers;
            all.errors += seen.errors;
            all.other_errors += seen.other_errors;
            all.other_wait = all.other_wait.max(seen.other_wait);
        }
        Ok(all)
    }
}

async fn watch(
    zone: usize,
    client: Client,
    noted: Arc<Acknowledged>,
    stop: CancellationToken,
) -> anyhow::Result<Seen> {
    let mut seen = Seen::default();
    let mut pending = FuturesUnordered::new();
    let mut ticks = interval(ASK_EVERY);
    let mut asked = 0;
    let timed = async |number| {
        let began = Instant::now();
        (ask(&client, &noted, number).await, began.elapsed())
    };

    loop {
        tokio::select! {
            _ = ticks.tick(), if !stop.is_cancelled() => {
                asked += 1;
                pending.push(timed(asked));
            }
            Some((is_answered, wait)) = pending.next() => {
                let is_answered = is_answered.with_context(|| format!("zone {zone}"))?;
                seen.answers += u64::from(is_answered);
                seen.errors += u64::from(!is_answered);
                if zone != FAULTY {
                    seen.other_errors = seen.errors;
                    seen.other_wait = seen.other_wait.max(wait);
                }
            }
            else => break,
        }
    }

    ensure!(seen.answers > 0, "zone {zone} has never answered");
    Ok(seen)
}

/// Whether there was an answer. A wrong one is an error.
async fn ask(client: &Client, noted: &Acknowledged, number: u64) -> anyhow::Result<bool> {
    if number.is_multiple_of(COUNT_ONE_IN) {
        let least = noted.span_count() as u64;
        let Ok(count) = client.count(COUNT, SHOP_SECONDS).await else { return Ok(false) };
        let most = noted.sent_count() as u64;
        ensure!(
            (least..=most).contains(&count),
            "{count} spans counted where {least} were acknowledged and {most} sent"
        );
        return Ok(true);
    }

    let trace = noted.newest(number as usize % NEWEST_TRACES).context("no trace is acknowledged")?;
    let acknowledged = noted.acknowledged_of(trace);
    let Ok(found) = client.trace(trace).await else { return Ok(false) };
    whole(&acknowledged, &noted.sent_of(trace), &found).map_err(|fault| anyhow!("trace {trace}: {fault}"))?;
    Ok(true)
}
