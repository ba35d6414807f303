//! Checks the machine's clock: a clock that is far ahead would expire and delete everything.
//! Owns: the comparison with other sources of time, and the alert. Does not own: what is suspended meanwhile.
//! Guarantee: while the clock is suspect or could not be checked yet, nothing is compacted, expired or deleted.
//! Time alone never clears the suspicion, because a clock that is a year ahead also runs steadily.
//!
//! A remote store has its own clock: an object is written, and its timestamp compared. A local folder uses our clock;
//! there, the content of the object has the time of the last successful check. A long gap may just mean that the
//! process was stopped, so an operator can override the result. Between two checks, the monotonic clock reveals jumps.

use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{error, info, warn};
use vivace_ledger::PartitionState;
use vivace_model::duration_text::format_duration;
use vivace_model::{UnixNanos, checked_json};

use crate::{Config, Dependencies, StoreClock};

/// Path of the object.
const PATH: &str = "compactor/clock.json";
/// How far our clock may be ahead of the store's.
const AHEAD_MAX: Duration = Duration::from_hours(1);
/// For a local folder: the longest gap between two checks that is explained by a stop of the process.
const GAP_MAX: Duration = Duration::from_hours(7 * 24);
/// Interval of checks while the clock is trusted.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// Interval of checks while the clock is suspect.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How much the clock may run ahead of the monotonic clock between two checks.
const DRIFT_MAX: Duration = Duration::from_secs(60);

/// Content of the object.
#[derive(Serialize, Deserialize)]
struct TrustedTime {
    /// When the clock was last trusted, by itself, in Unix nanoseconds.
    #[serde(rename = "believed")]
    trusted: UnixNanos,
}

/// Checks the clock periodically.
#[derive(Debug)]
pub(crate) struct ClockGuard {
    trusted: bool,
    last: Mutex<Option<ClockCheck>>,
    doubt: parking_lot::Mutex<Option<ClockDoubt>>,
}

/// Why the clock is not trusted, in words for the operator.
#[derive(Clone, Debug)]
pub(crate) enum ClockDoubt {
    /// The clock is far ahead.
    Ahead(String),
    /// The last check failed.
    Unchecked(String),
}

/// Result of a check, with its time by both clocks.
#[derive(Clone, Copy, Debug)]
struct ClockCheck {
    at: Instant,
    time: UnixNanos,
    agrees: bool,
}

impl ClockCheck {
    /// Whether the result is still valid.
    fn is_valid(&self, now: UnixNanos) -> bool {
        let (passed, moved) = (self.at.elapsed(), now.since(self.time));
        let every = if self.agrees { CHECK_INTERVAL } else { RECHECK_INTERVAL };
        passed < every && moved <= passed + DRIFT_MAX
    }
}

impl ClockGuard {
    pub(crate) fn new(config: &Config) -> Self {
        Self { trusted: config.clock_trusted, last: Mutex::default(), doubt: parking_lot::Mutex::default() }
    }

    /// Why the last check did not trust the clock.
    pub(crate) fn doubt(&self) -> Option<ClockDoubt> {
        self.doubt.lock().clone()
    }

    /// Whether the clock can be trusted. `state` tells when blocks were created.
    pub(crate) async fn agrees(&self, dependencies: &Dependencies, state: Option<&PartitionState>) -> bool {
        let mut last = self.last.lock().await;
        let now = dependencies.clock.now();
        if let Some(check) = last.filter(|check| check.is_valid(now)) {
            return check.agrees;
        }
        let known = match latest_known_time(dependencies, state, now).await {
            Ok(known) => known,
            Err(error) => {
                self.report(Some(ClockDoubt::Unchecked(format!(
                    "the clock cannot be compared with the store's, so nothing is merged, expired or deleted: {}",
                    crate::error::causes(&error)
                ))));
                return false;
            }
        };
        let ahead = known.map_or(Duration::ZERO, |known| now.since(known));
        let agrees = self.trusted || ahead <= ahead_max(dependencies.store_clock);
        // A remote store's object was already written for the comparison.
        if agrees
            && dependencies.store_clock == StoreClock::Ours
            && let Err(error) = store_trusted_time(dependencies, now).await
        {
            // The next check finds the older object.
            warn!(%error, "cannot store the time of the clock check");
        }
        *last = Some(ClockCheck { at: Instant::now(), time: now, agrees });
        dependencies.metrics.clock_suspect.set(i64::from(!agrees));
        self.report((!agrees).then(|| ClockDoubt::Ahead(describe(dependencies.store_clock, ahead))));
        agrees
    }

    /// Keeps the result of a check, and logs it if it is of another kind than the last.
    fn report(&self, doubt: Option<ClockDoubt>) {
        let mut last = self.doubt.lock();
        match (&*last, &doubt) {
            (None, None)
            | (Some(ClockDoubt::Ahead(_)), Some(ClockDoubt::Ahead(_)))
            | (Some(ClockDoubt::Unchecked(_)), Some(ClockDoubt::Unchecked(_))) => {}
            (_, Some(ClockDoubt::Ahead(problem))) => error!("{problem}"),
            (_, Some(ClockDoubt::Unchecked(problem))) => warn!("{problem}"),
            (Some(_), None) => info!("the machine's clock agrees with the store again"),
        }
        *last = doubt;
    }
}

/// Says that the clock is far ahead of a known time, and what to do if it is right.
fn describe(store_clock: StoreClock, ahead: Duration) -> String {
    let (source, example) = match store_clock {
        StoreClock::Own => ("the bucket's", ""),
        StoreClock::Ours => ("the compactor's last run", ", as after a long pause"),
    };
    format!(
        "the machine's clock is far ahead of {source}, by {}, so nothing is merged, expired or deleted. If the clock is \
         right{example}, start once with VIVACE_COMPACTOR_CLOCK_TRUSTED=true",
        format_duration(Duration::from_hours(ahead.as_secs() / 3600))
    )
}

const fn ahead_max(store_clock: StoreClock) -> Duration {
    match store_clock {
        StoreClock::Own => AHEAD_MAX,
        StoreClock::Ours => GAP_MAX,
    }
}

/// The latest time that another source knows, if any.
async fn latest_known_time(
    dependencies: &Dependencies,
    state: Option<&PartitionState>,
    now: UnixNanos,
) -> Result<Option<UnixNanos>, object_store::Error> {
    let path = Path::from(PATH);
    match dependencies.store_clock {
        StoreClock::Own => {
            store_trusted_time(dependencies, now).await?;
            let written = dependencies.store.head(&path).await?.last_modified.timestamp_nanos_opt();
            Ok(written.and_then(|nanos| u64::try_from(nanos).ok()).map(UnixNanos))
        }
        StoreClock::Ours => {
            let content = match dependencies.store.get(&path).await {
                Ok(found) => found.bytes().await?,
                Err(object_store::Error::NotFound { .. }) => return Ok(newest(state)),
                Err(error) => return Err(error),
            };
            let content = checked_json::from_slice::<TrustedTime>(&content);
            Ok(content.ok().map(|content| content.trusted).or_else(|| newest(state)))
        }
    }
}

/// When the newest block was made.
fn newest(state: Option<&PartitionState>) -> Option<UnixNanos> {
    state?.live().iter().map(|block| block.created).max()
}

async fn store_trusted_time(dependencies: &Dependencies, now: UnixNanos) -> Result<(), object_store::Error> {
    let content = checked_json::to_vec(&TrustedTime { trusted: now });
    let content =
        content.map_err(|source| object_store::Error::Generic { store: "clock", source: source.into() })?;
    dependencies.store.put(&Path::from(PATH), PutPayload::from(content)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(60 * 60);

    fn later(by: Duration) -> UnixNanos {
        UnixNanos(UnixNanos::from_secs(1_780_000_000).0 + u64::try_from(by.as_nanos()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_counts_until_it_is_old_or_the_clock_jumps() {
        let check = |agrees| ClockCheck { at: Instant::now(), time: later(Duration::ZERO), agrees };
        let (good, bad) = (check(true), check(false));
        assert!(good.is_valid(later(Duration::ZERO)) && bad.is_valid(later(Duration::ZERO)));
        assert!(!good.is_valid(later(HOUR)), "the clock jumped");
        tokio::time::advance(RECHECK_INTERVAL).await;
        assert!(good.is_valid(later(RECHECK_INTERVAL)) && !bad.is_valid(later(RECHECK_INTERVAL)));
        tokio::time::advance(CHECK_INTERVAL).await;
        assert!(!good.is_valid(later(CHECK_INTERVAL + RECHECK_INTERVAL)));
    }

    #[test]
    fn a_remote_store_allows_less_deviation() {
        assert!(ahead_max(StoreClock::Own) < ahead_max(StoreClock::Ours));
    }
}
