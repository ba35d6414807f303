//! Checks that the store still honours `If-None-Match: *`. Ceph stops doing so when versioning is turned on.
//!
//! The check tries to create an empty canary file that exists, which a sound store refuses. It runs before each put of
//! an entry, and its result is never cached, so only a put that is already under way can miss the change.
//! Does not own: the check with concurrent writers, which a process runs at its start (`vivace_storage`).

use backon::BackoffBuilder;
use bytes::Bytes;

use super::Chain;
use crate::LedgerError;
use crate::files::{Create, unavailable};
use crate::paths::canary;
use crate::retry::{PAUSES, retry_after};

impl Chain {
    /// Refuses a store on which entries could be replaced. Call it before deleting files because of what the ledger
    /// says: a replaced entry can make a retired block live again, or a live block look like an orphan.
    ///
    /// A store that takes no writes passes. It replaces no entry, and if it is full, only deletes can mend it.
    ///
    /// # Errors
    /// [`LedgerError::ConditionIgnored`].
    pub async fn refuse_unsafe_store(&self) -> Result<(), LedgerError> {
        match self.check_store().await {
            Err(LedgerError::Unavailable { .. }) => Ok(()),
            checked => checked,
        }
    }

    /// Succeeds only if the store has just refused to create a file that exists.
    pub(super) async fn check_store(&self) -> Result<(), LedgerError> {
        let path = canary(self.partition);
        let mut pauses = PAUSES.build();
        let mut is_created = false;

        loop {
            match self.files.create(&path, Bytes::new()).await {
                Create::Exists(_) => return Ok(()),
                Create::Done if is_created => return Err(LedgerError::ConditionIgnored),
                // The file may have been absent, so only the next put proves something.
                Create::Done => is_created = true,
                Create::Unknown(error) => {
                    if !retry_after(pauses.next()).await {
                        return Err(unavailable("write", &path, error));
                    }
                    self.files.metrics.retries.inc();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
