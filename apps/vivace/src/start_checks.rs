//! The checks of the store that a start must pass, in their order.
//!
//! ```text
//! before the log is opened    the store answers, and belongs to the data folder
//! before the gates open       it can keep a ledger, and belongs to the log
//! ```
//!
//! A store that does not answer does not fail the start, since spans can wait in the log. The checks then go on in the
//! background. Guarantee: until they pass, no stage stores anything, and on Kafka only a distributor works.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use backon::{BackoffBuilder, ExponentialBuilder};
use object_store::ObjectStore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_log::{SharedLog, TopicsConfig};
use vivace_model::{backoff, causes};
use vivace_operate::installation::{
    InstallationRole, ROLL_CALL_WAIT_MAX, Site, Standing, admit, answer_roll_calls, refuse_conflict,
    refuse_unmoved_log,
};
use vivace_operate::{AdminError, Bucket};
use vivace_runtime::{LogThrottle, ReadinessCheck};

use crate::settings::{Settings, host_name};
use crate::stages::{COMPACTOR, INGESTER, Phase, Stages, Wiring};
use crate::start_gates::Gate;
use crate::store_check::{ANSWER_WAIT, check_store, refuse_unfit, refuse_unusable};

/// Pauses between the checks of a start whose bucket does not answer, or has no claim yet.
const PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_millis(200), Duration::from_secs(5));

/// Returns whether the store has answered.
pub(crate) async fn before_log(
    settings: &mut Settings,
    stages: Stages,
    store: &Arc<dyn ObjectStore>,
) -> Result<bool> {
    if !refuse_unusable(stages, &**store).await? {
        return Ok(false);
    }
    let site = settings.locations().site(Arc::clone(store))?;
    let check = async {
        refuse_conflict(&site).await?;
        fit_partitions(settings, &site.bucket).await
    };
    Ok(passed(timeout(ANSWER_WAIT, Box::pin(check)).await.ok())?.is_some())
}

/// Gives a log that is yet to be created as many partitions as the ledger has, or queries would miss blocks.
async fn fit_partitions(settings: &mut Settings, bucket: &Bucket) -> Result<(), AdminError> {
    let needed = bucket.partitions().await?.last().map_or(0, |last| last.0 + 1);
    if needed > settings.topics.partitions {
        info!("the ledger has {needed} partitions, more than VIVACE_TOPICS_PARTITIONS; all are used");
        settings.topics.partitions = needed;
        settings.topics.grow |= !settings.log().is_kafka();
    }
    Ok(())
}

/// The result of a check that has passed. One that got no answer has none, and does not fail the start either.
fn passed<T>(outcome: Option<Result<T, AdminError>>) -> Result<Option<T>, AdminError> {
    match outcome {
        Some(Err(error)) if error.is_refusal() => Err(error),
        Some(Err(_)) | None => Ok(None),
        Some(Ok(result)) => Ok(Some(result)),
    }
}

/// Runs the last checks, and arranges for the gate of the store to open with that of the start, or once they pass.
pub(crate) async fn before_gates(wiring: &mut Wiring, has_answered: bool) -> Result<()> {
    let site = wiring.settings.locations().site(Arc::clone(&wiring.store))?;
    refuse_unmoved_log(&site, &*wiring.log).await?;
    let stages = wiring.stages;
    if !stages.iter().any(|stage| stage.needs_store) {
        return Ok(());
    }

    let runs = |name| stages.iter().any(|stage| stage.name == name);
    let writes_ledger = stages.iter().any(|stage| stage.writes_ledger);
    let answers_roll_calls = runs(COMPACTOR.name) && !site.store_url.is_empty();
    let admission = Admission {
        site,
        log: Arc::clone(&wiring.log),
        topics: wiring.settings.topics.clone(),
        group: wiring.settings.ingester.group.clone(),
        role: if runs(INGESTER.name) { InstallationRole::Claims } else { InstallationRole::Checks },
        report: wiring.readiness.dependency("installation"),
    };

    let is_fit = has_answered && writes_ledger && refuse_unfit(&*wiring.store).await?;
    let standing = match has_answered {
        true => passed(timeout(ANSWER_WAIT + ROLL_CALL_WAIT_MAX, admission.attempt()).await.ok())?,
        false => None,
    };

    let gates = wiring.gates.clone();
    let host = host_name();
    let check = move |shutdown: CancellationToken| async move {
        if !gates.started.pass(&shutdown).await {
            return Ok(());
        }
        if standing.is_some() {
            gates.store_checked.open();
        }
        if standing != Some(Standing::Own) {
            let repeated = admission.repeat(&gates.store_checked);
            let Some(admitted) = shutdown.run_until_cancelled(repeated).await else { return Ok(()) };
            admitted?;
        }
        if !writes_ledger {
            shutdown.cancelled().await;
            return Ok(());
        }

        // This marks the bucket as used, which would pass for a proof while it has no claim.
        let checks = check_store(Arc::clone(&admission.site.bucket.store), is_fit, shutdown);
        tokio::select! {
            checked = Box::pin(checks) => checked,
            () = Box::pin(answer_roll_calls(&admission.site, &host)), if answers_roll_calls => Ok(()),
        }
    };
    wiring.supervisor.spawn_ordered(Phase::Intake as u8, "store-check", check);
    Ok(())
}

/// The check that bucket and log belong together.
struct Admission {
    site: Site,
    log: SharedLog,
    topics: TopicsConfig,
    group: String,
    role: InstallationRole,
    report: ReadinessCheck,
}

impl Admission {
    async fn attempt(&self) -> Result<Standing, AdminError> {
        Box::pin(admit(&self.site, &*self.log, &self.topics, &self.group, self.role)).await
    }

    /// Repeats the check until its result is final. Opens the gate as soon as nothing speaks against that.
    async fn repeat(&self, gate: &Gate) -> Result<(), AdminError> {
        let mut pauses = PAUSES.build();
        let log_lines = LogThrottle::every_minute();
        loop {
            match self.attempt().await {
                Ok(standing) => {
                    self.report.ready();
                    gate.open();
                    if standing == Standing::Own {
                        return Ok(());
                    }
                }
                Err(error) if error.is_refusal() => return Err(error),
                Err(error) => {
                    let problem = format!(
                        "it is not known yet whether bucket and log belong together: {}",
                        causes(&error)
                    );
                    if log_lines.is_due("waiting") {
                        warn!("{problem}");
                    }
                    self.report.not_ready(problem);
                }
            }
            sleep(backoff::next_jittered(&mut pauses, &self.site.bucket.random)).await;
        }
    }
}
