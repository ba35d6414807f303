//! Tells of damaged answers, records and saved items: in the warning of a view, and as a problem of the status.
//! Does not own: detecting damage, and the fallback (vivace-storage, vivace-saved).

use std::time::Duration;

use tokio::time::sleep;
use vivace_runtime::ReadinessCheck;
use vivace_saved::SavedFile;
use vivace_storage::Damage;

use crate::api::Api;

/// Interval of updating the status. Without damage, that sends no request.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of files that the status names.
const NAMED_FILES_MAX: usize = 5;

pub(crate) fn of_answers(damage: &Damage) -> String {
    format!(
        "the last change of mutes and acknowledgements may be missing: {damage}. Repeat that change, or copy the file \
         from a backup, or delete the file"
    )
}

pub(super) fn of_records(damage: &Damage) -> String {
    format!(
        "the newest records of incidents may be missing, and open ones may be sent again: {damage}. The watcher \
         replaces the file while the tenant gets spans; otherwise delete it"
    )
}

/// The warning for whoever has changed a damaged list. Nobody is told after that.
pub(crate) fn superseded(damage: &Damage) -> String {
    format!("the change before yours may be lost, so check the list of answers: {damage}")
}

/// Keeps `check` up to date. It runs until it is dropped.
pub(crate) async fn report(api: &Api, check: ReadinessCheck) {
    loop {
        match problem(api).await {
            Some(problem) => check.not_ready(problem),
            None => check.ready(),
        }
        sleep(REPORT_EVERY).await;
    }
}

/// The damaged files that this process has met, each with its remedy.
async fn problem(api: &Api) -> Option<String> {
    let mut problems: Vec<String> = api.answers.all_damage().await.iter().map(of_answers).collect();
    problems.extend(api.records.all_damage().await.iter().map(of_records));
    problems.extend(api.engine.saved().damaged_files().await.iter().map(of_saved));

    if problems.len() > NAMED_FILES_MAX {
        problems.truncate(NAMED_FILES_MAX);
        problems.push("more files are damaged, and `vivace audit --deep` finds all".to_owned());
    }
    (!problems.is_empty()).then(|| problems.join("; "))
}

fn of_saved(file: &SavedFile) -> String {
    let item = if file.trace_id().is_some() { "kept trace" } else { "saved view" };
    format!(
        "a {item} cannot be opened: {} is damaged. Copy the file from a backup, or delete it",
        file.path()
    )
}
