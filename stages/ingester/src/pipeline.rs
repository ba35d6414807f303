//! One partition, from its assignment to its revocation: load the chain, read the log from its end, ingest, store,
//! list. It starts over if another ingester was faster.
//! Owns: when work on a partition restarts and when the partition is refused. Panics are caught here.
//! Does not own: membership of the group (`group`); the steps (`fetch`, `store`, `upkeep`, `vivace_block_builder`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info, warn};
use vivace_block_builder::{BuildError, RecentBuffer, SetError, find_start};
use vivace_log::StopSignal;
use vivace_model::{ErrorKind, Offset, Partition, backoff, causes};
use vivace_runtime::caught;

use crate::fetch::{FetchEnd, Fetcher};
use crate::handover::hand_over;
use crate::quarantine::Quarantine;
use crate::shared::Shared;
use crate::store::Storer;
use crate::upkeep::Upkeep;

/// Delay after another ingester listed our offsets, so that two supposed owners do not race at full speed.
const FENCED_PAUSE: Duration = Duration::from_secs(1);
/// Delay before a failed set is built again, possibly smaller.
const SUSPECT_PAUSE: Duration = Duration::from_millis(50);
/// Pauses between checks whether a refused partition was repaired.
const REFUSED_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_secs(2), Duration::from_secs(60));
/// Work that lasted this long did not fail in a row with the work before it.
const STEADY: Duration = Duration::from_secs(60);

/// Restarts in a row, between which the chain did not move.
#[derive(Debug)]
struct Restarts {
    pauses: ExponentialBackoff,
    refused_pauses: ExponentialBackoff,
    /// The last reason that is in the log.
    logged: Option<String>,
    after_gap: bool,
}

impl Restarts {
    fn new() -> Self {
        Self {
            pauses: backoff::UNTIL_SUCCESS.build(),
            refused_pauses: REFUSED_PAUSES.build(),
            logged: None,
            after_gap: false,
        }
    }

    /// Whether the reason has yet to be logged.
    fn is_news(&mut self, reason: &str) -> bool {
        // Offsets and numbers of entries in it may move.
        let kind: String = reason.chars().filter(|letter| !letter.is_ascii_digit()).collect();
        self.logged.replace(kind) != self.logged
    }
}

/// Ingests one partition until it is drained or lost. An upload or append in flight may still succeed after that; the
/// chain decides whether it counts.
#[derive(Debug)]
pub(crate) struct Pipeline {
    shared: Arc<Shared>,
    partition: Partition,
    upkeep: Upkeep,
    quarantine: Quarantine,
    restarts: Restarts,
    /// The chain's end at the last restart.
    start: Offset,
    stop: StopSignal,
}

impl Pipeline {
    pub(crate) fn new(shared: Arc<Shared>, partition: Partition, stop: StopSignal) -> Self {
        let since = shared.dependencies.clock.now();
        let upkeep = Upkeep::new(Arc::clone(&shared), partition, since);
        let quarantine = Quarantine::new(Arc::clone(&shared), partition);
        Self { shared, partition, upkeep, quarantine, restarts: Restarts::new(), start: Offset::ZERO, stop }
    }

    pub(crate) async fn run(mut self) {
        if self.stop.lost.is_cancelled() {
            return;
        }
        self.shared.status.starting(self.partition);
        while !self.stop.finish.is_cancelled() {
            self.shared.undrained.insert(self.partition);

            let mut other_topic_since = None;
            let pause = match caught(Box::pin(self.session())).await {
                Ok(Ok(FetchEnd::Drained)) => {
                    self.shared.undrained.remove(self.partition);
                    return;
                }
                Ok(Ok(FetchEnd::Gap)) => self.handle_gap(),
                Ok(Err(error)) => {
                    if let BuildError::Recreated { end, .. } | BuildError::Replaced { end, .. } = error {
                        other_topic_since = Some(end);
                    }
                    self.handle_error(&error)
                }
                Err(panicked) => {
                    self.shared.metrics().panics.inc();
                    self.start_over(causes(&panicked))
                }
            };

            // An announcement that does not get through must not delay the next session.
            let announce = async {
                if let Some(ledger_end) = other_topic_since {
                    self.upkeep.announce_other_topic(ledger_end).await;
                }
                pending().await
            };
            tokio::select! {
                biased;
                () = self.stop.finish.cancelled() => {}
                () = sleep(pause) => {}
                () = announce => {}
            }
        }
    }

    /// The next start finds out what the topic has lost. If it finds nothing, the gap comes again.
    fn handle_gap(&mut self) -> Duration {
        if std::mem::replace(&mut self.restarts.after_gap, true) {
            return self.start_over("the next records are missing from the topic".into());
        }
        warn!(partition = %self.partition, "the next records are missing from the topic, restarting the partition");
        backoff::next_jittered(&mut self.restarts.pauses, self.shared.random())
    }

    /// Records a failure that no retry policy covers. Returns the delay before the restart.
    fn start_over(&mut self, error: String) -> Duration {
        let pause = backoff::next_jittered(&mut self.restarts.pauses, self.shared.random());
        if self.restarts.is_news(&error) {
            error!(partition = %self.partition, error, ?pause, "partition failed, restarting it");
        }
        self.shared.status.panicked(self.partition, error);
        pause
    }

    /// Records an error. Returns the delay before the restart.
    fn handle_error(&mut self, error: &BuildError) -> Duration {
        let partition = self.partition;
        if let BuildError::Record { .. } | BuildError::Set { source: SetError::Panicked(_), .. } = error {
            self.shared.metrics().panics.inc();
        }
        let leads_on = match error {
            BuildError::Record { offset, source } => {
                self.quarantine.record_failed(*offset, &source.to_string());
                Some(true)
            }
            BuildError::Set { set, source } => Some(self.quarantine.set_failed(*set, &causes(source))),
            _ => None,
        };
        match leads_on {
            Some(true) => {
                warn!(%partition, error = causes(error), "records cannot be stored, restarting the partition");
                self.shared.status.panicked(partition, causes(error));
                return self.shared.random().jitter(SUSPECT_PAUSE);
            }
            Some(false) => return self.start_over(causes(error)),
            None => {}
        }
        if matches!(error, BuildError::OriginalsGone) {
            info!(%partition, reason = causes(error), "ingesting again from the end of the ledger");
            return Duration::ZERO;
        }
        match error.kind() {
            ErrorKind::Unavailable => {
                self.shared.record_retry(partition, "cannot work on the partition", error);
                backoff::next_jittered(&mut self.restarts.pauses, self.shared.random())
            }
            ErrorKind::Fenced => {
                self.shared.metrics().conflicts.inc();
                if matches!(error, BuildError::Fenced { start, end } if end <= start) {
                    warn!(%partition, error = causes(error), "ingesting again from the end of the ledger");
                } else {
                    warn!(%partition, error = causes(error), "another ingester already stored these offsets, dropping our work");
                }
                self.shared.random().jitter(FENCED_PAUSE)
            }
            ErrorKind::Invalid | ErrorKind::Corrupt => {
                let reason =
                    if let BuildError::Ledger(error) = error { error.explain() } else { causes(error) };
                if self.restarts.is_news(&reason) {
                    error!(%partition, error = reason, "partition refused: nothing of it is stored until the problem is fixed");
                }
                self.shared.status.refused(partition, reason);
                self.shared.metrics().set_refused(partition, true);
                backoff::next_jittered(&mut self.restarts.refused_pauses, self.shared.random())
            }
        }
    }

    /// Ingests from the end of the chain on, until the partition is drained or an error occurs. Records that are not
    /// listed by then are dropped; they are still in the log.
    async fn session(&mut self) -> Result<FetchEnd, BuildError> {
        let open = async {
            let (chain, state) = find_start(&self.shared.builder, self.partition).await?;
            let memory = self.shared.budget.reader(self.shared.log().reader_bytes()).await;
            let reader =
                self.shared.log().read_nearby(&self.shared.topics.spans, self.partition, state.end()).await;
            let reader = reader.map_err(|source| BuildError::Log { action: "read the topic", source })?;
            Ok::<_, BuildError>((chain, state, memory, reader))
        };
        let (chain, state, memory, reader) = tokio::select! {
            biased;
            () = self.stop.lost.cancelled() => return Ok(FetchEnd::Drained),
            opened = open => opened?,
        };
        let start = state.end();
        if std::mem::replace(&mut self.start, start) != start {
            self.restarts = Restarts::new();
            // The group may have another offset, by which others measure the lag.
            self.shared.commits.note(self.partition, start);
        }
        let began = Instant::now();
        let buffer = RecentBuffer::new(start, state.incarnation());
        let serving = self.shared.buffers.serve(self.partition, &buffer);
        self.shared.status.serving(self.partition);
        self.shared.metrics().set_refused(self.partition, false);
        let (shared, partition) = (&self.shared, self.partition);
        let (poison, limit) = self.quarantine.plan(start);
        let (fetcher, sets) = Fetcher::new(
            Arc::clone(shared),
            partition,
            Arc::clone(&buffer),
            reader,
            poison,
            limit,
            self.stop.finish.clone(),
        );
        let fetching = fetcher.run(state.clone());
        let storer = Storer::new(Arc::clone(shared), partition, Arc::clone(&buffer), chain, state, sets);
        let mut work = Box::pin(async { tokio::try_join!(fetching, storer.run()) });
        let ended = tokio::select! {
            biased;
            () = self.stop.lost.cancelled() => {
                hand_over(shared, partition, &buffer, work).await;
                Ok(FetchEnd::Drained)
            }
            ended = &mut work => ended.map(|(end, ())| {
                debug!(%partition, gap = end == FetchEnd::Gap, "work on the partition ended");
                if end == FetchEnd::Drained {
                    // Keep serving: other partitions may take longer, and there is no new owner before we leave the
                    // group.
                    serving.keep();
                }
                end
            }),
            () = self.upkeep.run(&buffer, start) => unreachable!("upkeep goes on until it is dropped"),
        };
        drop(memory);
        if began.elapsed() >= STEADY {
            self.restarts = Restarts::new();
        }
        ended
    }
}
