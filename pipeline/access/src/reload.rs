//! Reloads the credentials file.
//! Guarantee: only what the file says now counts. Unlike other files, it has no last valid version to fall back on,
//! because that would still have the logins that were revoked since.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::sleep;
use tracing::{error, info};
use vivace_model::causes;
use vivace_runtime::{ReadinessCheck, WatchedError, read_file};

use crate::credentials::Credentials;

/// The reload interval while the file has a problem. An editor may just have been writing it.
const RELOAD_AFTER_PROBLEM: Duration = Duration::from_secs(1);

/// The credentials that count now; by default none.
#[derive(Debug, Default)]
pub(crate) struct CurrentCredentials {
    path: Option<PathBuf>,
    current: RwLock<Arc<Credentials>>,
    check: OnceLock<ReadinessCheck>,
    reads: Counter,
    failures: Counter,
    wrong: Gauge,
}

impl CurrentCredentials {
    /// Reads the file, which must have at least one valid entry.
    pub(crate) fn open(path: PathBuf) -> Result<Self, WatchedError> {
        let credentials = Credentials::read(&read_file(&path)?);
        if let Some(problem) = credentials.problem() {
            if credentials.entries.is_empty() {
                return Err(WatchedError::Content { path, problem });
            }
            log(&path, &credentials);
        }

        let opened =
            Self { path: Some(path), current: RwLock::new(Arc::new(credentials)), ..Self::default() };
        opened.report();
        Ok(opened)
    }

    pub(crate) fn current(&self) -> Arc<Credentials> {
        Arc::clone(&self.current.read())
    }

    pub(crate) fn has_problem(&self) -> bool {
        self.wrong.get() == 1
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("vivace_access_credentials_reads", "Reloads with new content", self.reads.clone());

        let help = "Reloads that found a mistake, or no file";
        registry.register("vivace_access_credentials_failures", help, self.failures.clone());

        let help = "1 while the file has a mistake or cannot be read, and only its valid entries count";
        registry.register("vivace_access_credentials_wrong", help, self.wrong.clone());
    }

    pub(crate) fn report_to(&self, check: ReadinessCheck) {
        self.check.get_or_init(|| check);
        self.report();
    }

    pub(crate) async fn follow(&self, interval: Duration) -> Infallible {
        let Some(path) = &self.path else { std::future::pending::<Infallible>().await };
        loop {
            sleep(if self.has_problem() { interval.min(RELOAD_AFTER_PROBLEM) } else { interval }).await;
            self.reload(path);
        }
    }

    fn reload(&self, path: &Path) {
        let credentials = match read_file(path) {
            Ok(text) => Credentials::read(&text),
            Err(error) => Credentials::unreadable(causes(&error)),
        };
        if credentials.problem().is_some() {
            self.failures.inc();
        }

        if credentials != *self.current() {
            log(path, &credentials);
            *self.current.write() = Arc::new(credentials);
            self.reads.inc();
            self.report();
        }
    }

    fn report(&self) {
        let problem = self.current().problem();
        self.wrong.set(problem.is_some().into());

        match (self.check.get(), problem) {
            (Some(check), Some(problem)) => check.not_ready(format!("only valid entries count: {problem}")),
            (Some(check), None) => check.ready(),
            (None, _) => {}
        }
    }
}

fn log(path: &Path, credentials: &Credentials) {
    let path = path.display();
    let valid_entries = credentials.entries.len();

    match credentials.problem() {
        Some(problem) => {
            error!(%path, problem, valid_entries, "the credentials file is wrong: only valid entries count")
        }
        None => info!(%path, "file reloaded"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use axum::http::Request;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{Access, Config, Mode, Port, Surroundings, Verb, new_entry};

    async fn status(access: &Access, port: Port, secret: &str) -> u16 {
        let request =
            Request::builder().uri("/api/search").header("authorization", format!("Bearer {secret}"));
        let (mut request, ()) = request.body(()).unwrap().into_parts();
        let admitted = access.guard(port).unwrap().admit(&mut request).await;
        admitted.map_or_else(|response| response.status().as_u16(), |()| 200)
    }

    #[tokio::test(start_paused = true)]
    async fn no_mistake_keeps_a_revoked_login_alive() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials.yaml");
        let (kept_secret, kept) = new_entry("kept", &[], &Verb::ALL, None).unwrap();
        let (revoked_secret, revoked) = new_entry("revoked", &[], &Verb::ALL, None).unwrap();
        let (_, twice) = new_entry("twice", &[], &Verb::ALL, None).unwrap();

        // A mistake does not prevent the start.
        fs::write(&path, format!("{kept}{twice}{twice}")).unwrap();
        let config =
            Config { modes: vec![Mode::Tokens], credentials_file: path.clone(), ..Config::default() };
        let interval = config.reload;
        let access = Access::open(config, Surroundings::default()).await.unwrap();

        let edits = async {
            for (content, status_of_kept) in [
                (Some(format!("{kept}{twice}{twice}").into_bytes()), 200),
                (Some(format!("{kept}broken: [\n").into_bytes()), 200),
                (Some([kept.as_bytes(), b"# M\xfcller left\n"].concat()), 401),
                (
                    Some(
                        format!("\u{feff}{kept}broken: [\n")
                            .encode_utf16()
                            .flat_map(u16::to_le_bytes)
                            .collect(),
                    ),
                    200,
                ),
                (Some(Vec::new()), 401),
                (Some(vec![0xff, 0xfe]), 401),
                (None, 401),
            ] {
                fs::write(&path, format!("{kept}{revoked}")).unwrap();
                sleep(2 * interval).await;
                assert_eq!(status(&access, Port::Http, &revoked_secret).await, 200);
                assert_eq!(status(&access, Port::Otlp, "unknown").await, 401);

                match content {
                    Some(content) => fs::write(&path, content).unwrap(),
                    None => fs::remove_file(&path).unwrap(),
                }
                sleep(2 * interval).await;
                assert_eq!(status(&access, Port::Http, &revoked_secret).await, 401);
                assert_eq!(status(&access, Port::Http, &kept_secret).await, status_of_kept);
                assert_eq!(
                    status(&access, Port::Otlp, &revoked_secret).await,
                    503,
                    "senders keep their spans"
                );
            }
        };
        tokio::select! {
            _ = access.clone().follow(CancellationToken::new()) => panic!("it runs until shutdown"),
            () = edits => {}
        }
    }

    #[test]
    fn a_file_without_a_valid_entry_prevents_the_start() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = CurrentCredentials::open(file.path().to_owned()).unwrap_err();
        assert!(error.to_string().ends_with("it names no caller"), "{error}");
    }
}
