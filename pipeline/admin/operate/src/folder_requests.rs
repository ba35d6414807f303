//! How a command asks the process of the same data folder for work, such as reading the ledger. It cannot send a
//! notification, because only one process can open the embedded log.
//! Owns: the files `<data folder>/{refresh,flush,purge,reset}-*`. The command writes one, and the process deletes it.
//! Does not own: the work that is requested.
//! Guarantee: the process deletes a file only after the work, which it begins after it has seen the file.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::fs;
use tokio::time::{Instant, sleep};
use tracing::warn;
use vivace_model::Random;
use vivace_runtime::BoxError;

use crate::admin_error::explain;
use crate::installation::Locations;

/// How often the process looks for requests, and the command for the answer.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long the command waits. A process that hangs, or has another ledger, never answers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause of the process after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The requests of one kind in a data folder.
#[derive(Debug)]
pub struct FolderRequests {
    folder: PathBuf,
    /// The beginning of their file names.
    prefix: &'static str,
    /// The beginning of a request: bucket and topic. A process with another ledger must not answer.
    ledger: String,
}

/// The file of a request could not be written, read or deleted.
#[derive(Debug, thiserror::Error)]
#[error("failed to {action} {}", path.display())]
pub struct FolderRequestError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> FolderRequestError {
    move |source| FolderRequestError { action, path: path.to_owned(), source }
}

impl FolderRequests {
    /// Requests to refresh the View.
    #[must_use]
    pub fn refresh(locations: &Locations) -> Self {
        Self::new("refresh-", locations)
    }

    /// Requests to begin storing the open blocks.
    #[must_use]
    pub fn flush(locations: &Locations) -> Self {
        Self::new("flush-", locations)
    }

    /// Requests to run a [`LogPurge`](crate::LogPurge). Their argument is the encoded traces.
    #[must_use]
    pub fn purge_log(locations: &Locations) -> Self {
        Self::new("purge-", locations)
    }

    /// Requests to restart the series of the metrics-generator.
    #[must_use]
    pub fn reset_series(locations: &Locations) -> Self {
        Self::new("reset-", locations)
    }

    fn new(prefix: &'static str, locations: &Locations) -> Self {
        let ledger = format!("{}\n{}\n", locations.storage_url, locations.log.topics.spans);
        Self { folder: locations.data_dir.clone(), prefix, ledger }
    }

    /// Asks the process, and returns whether it answered.
    ///
    /// # Errors
    /// If the data folder does not take the request.
    pub async fn ask(&self, argument: &str, random: &Random) -> Result<bool, FolderRequestError> {
        let name = format!("{}{:016x}", self.prefix, u64::from_le_bytes(random.bytes()));
        let file = self.folder.join(&name);
        let unasked = failed("ask the running process by", &file);

        // The process must not read half an argument.
        let draft = self.folder.join(format!(".{name}"));
        fs::write(&draft, format!("{}{argument}", self.ledger)).await.map_err(&unasked)?;
        fs::rename(&draft, &file).await.map_err(&unasked)?;

        let deadline = Instant::now() + ANSWER_TIMEOUT;
        while Instant::now() < deadline && fs::try_exists(&file).await.map_err(&unasked)? {
            sleep(LOOK_EVERY).await;
        }
        match fs::remove_file(&file).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
            withdrawn => withdrawn.map(|()| false).map_err(&unasked),
        }
    }

    /// Answers requests until it is dropped. `work` gets their argument.
    pub async fn answer<F: Future<Output = Result<(), BoxError>>>(&self, work: impl Fn(Vec<u8>) -> F) {
        let mut was_failing = false;
        loop {
            sleep(if was_failing { RETRY_PAUSE } else { LOOK_EVERY }).await;
            let answered = self.answer_waiting(&work).await;
            if let (Err(error), false) = (&answered, was_failing) {
                warn!(error = explain(&**error), "failed to answer a command; trying again");
            }
            was_failing = answered.is_err();
        }
    }

    async fn answer_waiting<F: Future<Output = Result<(), BoxError>>>(
        &self,
        work: &impl Fn(Vec<u8>) -> F,
    ) -> Result<(), BoxError> {
        let unlisted = failed("look for requests in", &self.folder);
        let mut files = fs::read_dir(&self.folder).await.map_err(&unlisted)?;
        while let Some(file) = files.next_entry().await.map_err(&unlisted)? {
            if file.file_name().to_string_lossy().starts_with(self.prefix) {
                let file = file.path();
                let unanswered = failed("answer", &file);
                let content = unless_withdrawn(fs::read(&file).await).map_err(&unanswered)?;
                if let Some(argument) = content.unwrap_or_default().strip_prefix(self.ledger.as_bytes()) {
                    work(argument.to_vec()).await?;
                    unless_withdrawn(fs::remove_file(&file).await).map_err(&unanswered)?;
                }
            }
        }
        Ok(())
    }
}

/// A command that has given up deletes its file.
fn unless_withdrawn<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use vivace_doubles::store::{Faults, FaultyStore};
    use vivace_ledger::ViewKeeper;
    use vivace_model::SystemClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_process_that_has_read_the_same_ledger_answers() {
        for (ledger, faults, expected) in
            [("ours", Faults::NONE, true), ("other", Faults::NONE, false), ("ours", Faults::OUTAGE, false)]
        {
            let (folder, random) = (tempfile::tempdir().unwrap(), Random::seeded(1));
            let of = |ledger: &str| FolderRequests {
                folder: folder.path().into(),
                prefix: "refresh-",
                ledger: ledger.into(),
            };
            let (command, process) = (of("ours"), of(ledger));
            let store = Arc::new(FaultyStore::new(1, faults));
            let views = ViewKeeper::new(store, "spans", 2, Arc::new(SystemClock));
            let refresh = |_| async { views.refresh_all().await.map(drop).map_err(Into::into) };
            tokio::select! {
                answered = command.ask("", &random) => assert_eq!(answered.unwrap(), expected, "{ledger}"),
                () = Box::pin(process.answer(refresh)) => panic!("it answers until it is dropped"),
            }
            assert_eq!(folder.path().read_dir().unwrap().count(), 0, "no request is left");
        }
    }
}
