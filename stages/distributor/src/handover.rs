//! Shares the history of layouts with other distributors, also later ones, over the usage topic. A change of settings
//! comes with restarts, and these make senders retry at another process.
//! Guarantee: no request waits for the topic. A distributor without spans writes records only for a change.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use vivace_log::{LogError, NewRecord};
use vivace_model::{Offset, Partition, RESEND_WINDOW, UnixNanos, backoff, causes};

use crate::intake::Intake;
use crate::shards::{LayoutHistory, SPAN_AGE_MAX};

/// A change of the layout is noticed at this interval, also while no request comes.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The history is repeated, so that it stays among the last records of the topic.
const REPEAT_EVERY: Duration = Duration::from_secs(10);
/// Where nobody else writes, that only keeps it young enough for the retries after a crash.
const REPEAT_ALONE_EVERY: Duration = SPAN_AGE_MAX.saturating_sub(RESEND_WINDOW);
/// Timeout after which a distributor that has not repeated its history counts as gone, or as having no spans.
const SILENCE_MAX: Duration = REPEAT_EVERY.saturating_mul(3);
const RECALLED_RECORDS: u64 = 256;
/// Pauses after failures in a row. The topic may be forbidden, and each refusal may cost a new client of Kafka.
const FAILED_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_secs(5), Duration::from_mins(5));
const TOPIC_TIMEOUT: Duration = Duration::from_secs(5);
const READ_BYTES_MAX: usize = 1 << 20;
const PARTITION: Partition = Partition(0);

/// The usage topic.
#[derive(Debug)]
pub(crate) struct LayoutTopic {
    pub(crate) name: String,
    /// Whether other processes may write to it at the same time.
    pub(crate) is_shared: bool,
}

/// A record of the usage topic, as JSON.
#[derive(Serialize, Deserialize)]
struct Report {
    layouts: LayoutHistory,
}

/// What the distributors that ran last have published.
struct Recalled {
    history: LayoutHistory,
    /// Whether one of them may still take spans.
    has_peers: bool,
}

/// Gives the intake the history that others have published. Call it before the first request.
pub(crate) async fn inherit_layouts(intake: &Intake, topic: &LayoutTopic) {
    match timeout(TOPIC_TIMEOUT, recall(intake, topic)).await {
        Ok(Ok(Some(Recalled { history, has_peers }))) => {
            // In a rollout, the old pods go on with their shard sizes. Alone, it has nobody to wait for.
            let settle = if has_peers { intake.config.overrides_settle } else { Duration::ZERO };
            intake.layouts.inherit(history);
            intake.layouts.update(intake.clock.now(), settle, || intake.configured_layout());
        }
        Ok(Ok(None)) => {}
        Ok(Err(error)) => warn_of(intake, &topic.name, &error),
        Err(elapsed) => warn_of(intake, &topic.name, &elapsed),
    }
}

/// Follows the layout, and publishes its history if there is a topic. Runs until it is dropped.
pub(crate) async fn follow_layouts(intake: &Intake, topic: Option<&LayoutTopic>) -> Infallible {
    let follow = async {
        loop {
            intake.layout_history(intake.clock.now());
            sleep(FOLLOW_EVERY).await;
        }
    };
    let Some(topic) = topic else { follow.await };

    tokio::select! {
        biased;
        never = follow => never,
        never = keep_publishing(intake, topic) => never,
    }
}

async fn keep_publishing(intake: &Intake, topic: &LayoutTopic) -> Infallible {
    let repeat_every = if topic.is_shared { REPEAT_EVERY } else { REPEAT_ALONE_EVERY };
    let mut pauses = FAILED_PAUSES.build();
    let mut published = None;
    let mut published_at = Instant::now();
    let mut records = 0;
    let mut last_spans = None;

    loop {
        let appended = intake.metrics.records_appended.get();
        if std::mem::replace(&mut records, appended) != appended {
            last_spans = Some(Instant::now());
        }

        let history = intake.layout_history(intake.clock.now());
        let may_be_resent = last_spans.is_some_and(|time| time.elapsed() < SPAN_AGE_MAX);
        let is_new = published.as_ref() != Some(&history);
        let matters = may_be_resent || history.is_pending(intake.clock.now());
        if is_new || (matters && published_at.elapsed() >= repeat_every) {
            if let Err(error) = publish(intake, topic, &history, is_new).await {
                warn_of(intake, &topic.name, &*error);
                sleep(pauses.next().unwrap_or_default()).await;
                continue;
            }

            pauses = FAILED_PAUSES.build();
            published = Some(history);
            published_at = Instant::now();
        }
        sleep(FOLLOW_EVERY).await;
    }
}

/// After a new history with a pending change, it looks whether another distributor has published that change first.
async fn publish(
    intake: &Intake,
    topic: &LayoutTopic,
    history: &LayoutHistory,
    is_new: bool,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let value = serde_json::to_vec(&Report { layouts: history.clone() })?.into();
    let record = NewRecord { partition: PARTITION, key: None, headers: Vec::new(), value };
    timeout(TOPIC_TIMEOUT, intake.log().append(&topic.name, vec![record])).await??;

    if is_new
        && history.is_pending(intake.clock.now())
        && let Some(recalled) = timeout(TOPIC_TIMEOUT, recall(intake, topic)).await??
    {
        intake.layouts.agree(recalled.history, intake.clock.now());
    }
    Ok(())
}

/// None if no distributor has had spans that may still be resent.
async fn recall(intake: &Intake, topic: &LayoutTopic) -> Result<Option<Recalled>, LogError> {
    let log = intake.log();
    let kept = log.watermarks(&topic.name, PARTITION).await?;
    if kept.is_empty() {
        return Ok(None);
    }

    let from = kept.start.max(Offset(kept.end.0.saturating_sub(RECALLED_RECORDS)));
    let mut reader = log.read(&topic.name, PARTITION, from).await?;
    let mut published: Vec<(UnixNanos, LayoutHistory)> = Vec::new();
    while reader.position() < kept.end {
        for record in reader.next(READ_BYTES_MAX).await? {
            // The other records of the topic are about rates and automatic shards.
            if intake.clock.now().since(record.timestamp) <= SPAN_AGE_MAX
                && let Ok(Report { layouts }) = serde_json::from_slice(&record.value)
            {
                // The change of a pod that has gone since, as in an aborted rollout, must not outlast it.
                published.retain(|(time, _)| topic.is_shared && record.timestamp.since(*time) <= SILENCE_MAX);
                published.push((record.timestamp, layouts));
            }
        }
    }

    let (times, histories): (Vec<_>, Vec<_>) = published.into_iter().unzip();
    let has_peers =
        topic.is_shared && times.iter().any(|time| intake.clock.now().since(*time) <= SILENCE_MAX);
    Ok(LayoutHistory::choose(histories, &intake.limits.current())
        .map(|history| Recalled { history, has_peers }))
}

fn warn_of(intake: &Intake, topic: &str, error: &(dyn Error + 'static)) {
    if intake.warnings.is_due("layouts") {
        warn!(
            topic,
            error = causes(error),
            "if a restart changes partitions or shards, resent spans may count twice. Check that distributors may \
             read and write the topic; this is logged once an hour"
        );
    }
}

#[cfg(test)]
mod tests;
