//! Sign-in by OpenID Connect.
//! Owns: waiting for the provider, which may be down at the start, and watching its health.
//! Does not own: what a browser keeps (`login`).

pub(crate) mod authorization;
mod http;
mod metadata;
pub(crate) mod provider;
mod revocation;
mod token_health;
mod user_info;

use std::future::pending;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::warn;
use vivace_runtime::Dependency;

use self::provider::Provider;
use crate::Config;
use crate::policy::Policy;

const RETRY: Duration = Duration::from_secs(5);
/// How often a healthy provider is checked. An outage should show before a person has to renew a login.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The provider, once it has answered.
#[derive(Debug, Default)]
pub(crate) struct Oidc {
    /// Only a process that serves the page, or gets spans from a person, asks the provider.
    is_needed: Notify,
    last_try: watch::Sender<Option<Result<Arc<Provider>, String>>>,
    pub(crate) health: OnceLock<Dependency>,
}

impl Oidc {
    pub(crate) fn start(&self) {
        self.is_needed.notify_one();
    }

    /// Discovers the provider, and then keeps its keys up to date.
    pub(crate) async fn follow(&self, config: &Config, policy: &Arc<Policy>) {
        if !config.has_oidc() {
            return pending().await;
        }

        self.is_needed.notified().await;
        loop {
            let discovery = Provider::discover(config, Arc::clone(policy), self.health.get());
            let found = Box::pin(discovery).await.map(Arc::new);
            self.report(found.as_ref().err().cloned());

            let before = self.last_try.send_replace(Some(found.clone()));
            match found {
                Ok(provider) => {
                    tokio::join!(provider.tokens.keys.follow(), Box::pin(self.watch(&provider)));
                }
                Err(error) if before.and_then(Result::err).as_ref() != Some(&error) => {
                    warn!(error, "nobody can sign in at VIVACE_ACCESS_OIDC_ISSUER, trying again");
                }
                Err(_) => {}
            }
            sleep(RETRY).await;
        }
    }

    async fn watch(&self, provider: &Provider) {
        let mut pause = RETRY;
        loop {
            sleep(pause).await;
            let problem = provider.check().await.err();
            pause = if problem.is_some() { RETRY } else { CHECK_INTERVAL };
            self.report(problem);
        }
    }

    fn report(&self, problem: Option<String>) {
        let Some(health) = self.health.get() else { return };
        match problem {
            Some(problem) => {
                health.failed(&io::Error::other(format!(
                    "{problem}. People cannot sign in or renew their logins"
                )));
            }
            None => health.answered(),
        }
    }

    /// The error says why the provider cannot be used now.
    pub(crate) async fn provider(&self) -> Result<Arc<Provider>, String> {
        let mut tries = self.last_try.subscribe();
        let first = timeout(http::TIMEOUT, tries.wait_for(Option::is_some)).await;
        first
            .ok()
            .and_then(|found| found.ok()?.clone())
            .unwrap_or_else(|| Err("it has not answered yet".into()))
    }
}
