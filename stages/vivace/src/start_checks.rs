//! The checks of the store that a start must pass, in their order.
//!
//! ```text
//! before the log is opened    the store answers, and belongs to the data folder
//! before the gates open       it can keep a ledger, and that continues on the log
//! ```
//!
//! A store that does not answer does not fail the start, since spans can wait in the log. The checks then go on in the
//! background.

use std::sync::Arc;

use anyhow::Result;
use object_store::ObjectStore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use vivace_operate::backup::BackupError;
use vivace_operate::installation::{Moved, ROLL_CALL_WAIT_MAX, answer_roll_calls};

use crate::installation::{
    fit_partitions, refuse_conflict, refuse_unmoved_log, settle, settle_patiently, site,
};
use crate::moved::folder_of;
use crate::settings::{Settings, host_name};
use crate::stages::{Phase, Stages, Wiring};
use crate::store_check::{ANSWER_WAIT, check_store, refuse_unfit, refuse_unusable};

/// Returns whether the store has answered.
pub(crate) async fn before_log(
    settings: &mut Settings,
    stages: Stages,
    store: &Arc<dyn ObjectStore>,
) -> Result<bool> {
    if !refuse_unusable(stages, &**store).await? {
        return Ok(false);
    }
    let site = site(settings, Arc::clone(store))?;
    let check = async {
        refuse_conflict(&site).await?;
        fit_partitions(settings, &site.bucket).await
    };
    Ok(passed(timeout(ANSWER_WAIT, Box::pin(check)).await.ok())?)
}

/// Whether a check has passed. One that got no answer has not, and does not fail the start either.
fn passed(outcome: Option<Result<(), BackupError>>) -> Result<bool, BackupError> {
    match outcome {
        Some(Err(error)) if error.is_refusal() => Err(error),
        Some(Err(_)) | None => Ok(false),
        Some(Ok(())) => Ok(true),
    }
}

/// Runs the last checks, and arranges for the gate of the ledger to open with that of the start, or once they pass.
pub(crate) async fn before_gates(wiring: &mut Wiring, has_answered: bool) -> Result<()> {
    let site = site(&wiring.settings, Arc::clone(&wiring.store))?;
    refuse_unmoved_log(&site, &*wiring.log).await?;
    if !wiring.stages.iter().any(|stage| stage.writes_ledger) {
        return Ok(());
    }

    let log = Arc::clone(&wiring.log);
    let group = wiring.settings.ingester.group.clone();
    let is_fit = has_answered && refuse_unfit(&*wiring.store).await?;
    let is_settled = has_answered
        && passed(
            timeout(ANSWER_WAIT + ROLL_CALL_WAIT_MAX, Box::pin(settle(&site, &*log, &group))).await.ok(),
        )?;
    // A stage without a data folder has nothing that could mix with the bucket.
    let has_folder =
        [Moved::Store, Moved::Log].iter().any(|part| folder_of(*part, &wiring.settings).exists());

    let gates = wiring.gates.clone();
    let layout = wiring.layout.clone();
    let host = host_name();
    let check = move |shutdown: CancellationToken| async move {
        if !gates.started.pass(&shutdown).await {
            return Ok(());
        }
        if !has_folder {
            gates.ledger_checked.open();
        }
        if !is_settled {
            let settling = Box::pin(settle_patiently(&site, &*log, &group));
            let Some(settled) = shutdown.run_until_cancelled(settling).await else { return Ok(()) };
            settled?;
        }

        gates.ledger_checked.open();
        let checks = check_store(Arc::clone(&site.bucket.store), layout, is_fit, shutdown);
        let may_be_shared = !site.is_on_kafka && !site.store_url.is_empty();
        tokio::select! {
            checked = Box::pin(checks) => checked,
            () = Box::pin(answer_roll_calls(&site, &host)), if may_be_shared => Ok(()),
        }
    };
    wiring.supervisor.spawn_ordered(Phase::Intake as u8, "store-check", check);
    Ok(())
}
