//! Which of the claims `verbs` and `tenants` the provider uses to let people read, while no setting says so.
//! Providers omit an empty claim, so a person who has lost their last role looks like one whose provider has none.
//! The first person who has such a role tells the two apart. An empty file `access/<issuer>/<claim>` in the store keeps
//! that over restarts, and tells the other query-frontends.

use std::collections::BTreeSet;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};
use vivace_model::causes;

use crate::config::{TENANTS_CLAIM, VERBS_CLAIM};

/// Interval at which a process reads what the others have recorded.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Time for the store's answers. A start waits for them.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// The claims that every person needs. The set only grows.
#[derive(Debug, Default)]
pub(crate) struct ClaimsInUse {
    issuer: String,
    names: watch::Sender<BTreeSet<&'static str>>,
}

impl ClaimsInUse {
    pub(super) fn new(issuer: &str) -> Self {
        Self { issuer: issuer.to_owned(), ..Self::default() }
    }

    pub(super) fn contains(&self, claim: &str) -> bool {
        self.names.borrow().contains(claim)
    }

    pub(super) fn insert(&self, claim: &'static str) {
        if self.names.send_if_modified(|names| names.insert(claim)) {
            info!(
                "people have the claim {claim}, so a person without it is refused: \
                 VIVACE_ACCESS_OIDC_CLAIMS_OPTIONAL=true lets them read"
            );
        }
    }

    /// Reads what the store has, and adds what it lacks. A failure is logged, and the next call makes up for it.
    pub(crate) async fn sync(&self, store: &dyn ObjectStore) {
        let error = match timeout(SYNC_TIMEOUT, self.try_sync(store)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(error, "failed to read or record in the store which claims people need, trying again");
    }

    /// Syncs after each change, and regularly. It never ends.
    pub(crate) async fn follow(&self, store: &dyn ObjectStore) {
        let mut names = self.names.subscribe();
        loop {
            self.sync(store).await;
            // The end of the interval is no failure.
            drop(timeout(SYNC_INTERVAL, names.changed()).await);
        }
    }

    async fn try_sync(&self, store: &dyn ObjectStore) -> object_store::Result<()> {
        for claim in [VERBS_CLAIM, TENANTS_CLAIM] {
            let path = Path::from_iter(["access", &self.issuer, claim]);
            match store.head(&path).await {
                Ok(_) => self.insert(claim),
                Err(object_store::Error::NotFound { .. }) => {
                    if self.contains(claim) {
                        store.put(&path, PutPayload::new()).await?;
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_processes_learn_a_claim_of_their_own_issuer() {
        let store = InMemory::new();
        let [first, replica, moved] =
            ["https://a.example/realm", "https://a.example/realm", "https://b.example"].map(ClaimsInUse::new);

        let follow =
            async { tokio::join!(first.follow(&store), replica.follow(&store), moved.follow(&store)) };
        let sign_in = async {
            tokio::time::sleep(SYNC_INTERVAL / 2).await;
            first.insert(VERBS_CLAIM);
            tokio::time::sleep(SYNC_INTERVAL).await;
        };
        tokio::select! {
            _ = follow => unreachable!(),
            () = sign_in => {}
        }

        assert!(replica.contains(VERBS_CLAIM) && !replica.contains(TENANTS_CLAIM));
        assert!(!moved.contains(VERBS_CLAIM));
    }
}
