//! Sign-in by OpenID Connect.
//! Owns: waiting for the provider, which may be down at the start. Does not own: what a browser keeps (`login`).

pub(crate) mod admission;
pub(crate) mod google;
pub(crate) mod http;
pub(crate) mod provider;
mod user_info;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::warn;

use self::provider::Provider;
use crate::Config;

const RETRY: Duration = Duration::from_secs(5);

/// The provider, once it has answered.
#[derive(Debug, Default)]
pub(crate) struct Oidc {
    /// Only a process that serves the page asks the provider.
    is_needed: Notify,
    last_try: watch::Sender<Option<Result<Arc<Provider>, String>>>,
}

impl Oidc {
    pub(crate) fn start(&self) {
        self.is_needed.notify_one();
    }

    /// Discovers the provider, and then keeps its keys up to date.
    pub(crate) async fn follow(&self, config: &Config, multitenancy_enabled: bool) {
        if !config.has_oidc() {
            return pending().await;
        }

        self.is_needed.notified().await;
        loop {
            let found = Box::pin(Provider::discover(config, multitenancy_enabled)).await.map(Arc::new);
            let before = self.last_try.send_replace(Some(found.clone()));
            match found {
                Ok(provider) => return provider.tokens.keys.follow().await,
                Err(error) if before.and_then(Result::err).as_ref() != Some(&error) => {
                    warn!(error, "nobody can sign in at VIVACE_ACCESS_OIDC_ISSUER, trying again");
                }
                Err(_) => {}
            }
            sleep(RETRY).await;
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
