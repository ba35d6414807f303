//! Appends entries to the chain of a partition, and reads them.
//! Guarantee: of several writers that append the same sequence number, one succeeds and the others learn of it. What
//! a process remembers counts only while the store has its last entry, and no chain begins before the rest of another.
//! An entry is put only if its number was just seen to be free, and the store has just passed `store_check`.

mod copy;
mod salvage;
mod store_check;

use std::collections::BTreeSet;
use std::sync::Arc;

use backon::BackoffBuilder;
use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use object_store::ObjectStore;
use object_store::path::Path;
use tracing::{debug, warn};
use vivace_model::{Clock, Partition};

pub use self::salvage::Remains;
use crate::entry::ENTRY_VERSION;
use crate::files::{Create, Files, ReadError, unavailable};
use crate::paths::ChainPaths;
use crate::retry::{PAUSES, retry_after};
use crate::snapshots::Newest;
use crate::state::rules;
use crate::{Entry, LedgerError, LedgerMemory, Metrics, PartitionState, Proposal, Violation, snapshots};

/// Largest entry that is written or read: enough for tens of thousands of blocks or rejected records.
const ENTRY_BYTES_MAX: u64 = 16 << 20;
/// Most entries that are read concurrently when many are new.
const FETCH_AHEAD_MAX: u64 = 16;
/// Fewer are read if they would have more blocks than this, judging by the entries before them.
const FETCH_AHEAD_BLOCKS: u64 = 1024;

/// The chain of one partition in object storage. It holds no state of its own: any number of chains, in any number of
/// processes, may work on the same partition.
///
/// ```text
/// ledger/<topic>/<partition>/<sequence, 20 digits>.json            created once, never changed
/// ledger/<topic>/<partition>/snapshot-<sequence, 20 digits>.json   only saves time
/// ```
///
/// Why a proposal is in the chain at most once: an attempt to write entry `N + 1` needs a state that ends with `N`, and
/// that exists only once entry `N` does. So a delayed put can only succeed for a number that is still free; and once a
/// writer has seen that it lost a number, no later put of its proposal can take it.
#[derive(Clone, Debug)]
pub struct Chain {
    files: Files,
    paths: ChainPaths,
    topic: Arc<str>,
    partition: Partition,
    clock: Arc<dyn Clock>,
}

impl Chain {
    /// The chain of a partition. Nothing is read or written yet.
    ///
    /// # Panics
    /// If the topic has no name.
    #[must_use]
    pub fn new(
        store: Arc<dyn ObjectStore>,
        topic: &str,
        partition: Partition,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let paths = ChainPaths::new(topic, partition);
        Self { files: Files::new(store), paths, topic: topic.into(), partition, clock }
    }

    /// Sets the metrics.
    #[must_use]
    pub fn with_metrics(mut self, metrics: Metrics) -> Self {
        self.files.metrics = metrics;
        self
    }

    /// Counts its states in this memory, and shares them with the other chains that use it.
    #[must_use]
    pub fn with_memory(mut self, memory: LedgerMemory) -> Self {
        self.files.memory = memory;
        self
    }

    /// The partition.
    #[must_use]
    pub const fn partition(&self) -> Partition {
        self.partition
    }

    /// Reads the newest state: the newest readable snapshot, then entry by entry up to the first that does not exist.
    ///
    /// # Errors
    /// [`LedgerError::Unavailable`]; [`LedgerError::Corrupt`] if an entry is damaged, missing or out of place;
    /// [`LedgerError::TooNew`]; [`LedgerError::Memory`].
    pub fn load(&self) -> BoxFuture<'_, Result<PartitionState, LedgerError>> {
        Box::pin(async move {
            let in_use = self.files.memory.states_of(&self.topic, self.partition);
            let _loading = in_use.loading.lock().await;
            let known = match in_use.newest() {
                Some(known) if self.has_head_of(&known).await? => Some(known),
                Some(_) | None => None,
            };
            let Newest { mut state, mut seen } =
                snapshots::newest(&self.files, &self.paths, &self.topic, self.partition, known).await?;
            let from = state.sequence();
            if state.head().is_none() {
                state.set_head(self.head_at(from).await?);
            }
            // Without this, a chain whose first entries were deleted would look empty.
            let note = |path: &Path| seen = seen.max(self.paths.entry_sequence(path).unwrap_or(0));
            self.files.list(self.paths.folder(), &self.paths.entry(from), note).await?;
            let state = self.walk(state, seen).await?;
            debug!(
                topic = %self.topic, partition = %self.partition, snapshot = from, sequence = state.sequence(),
                blocks = state.live().len(), end = %state.end(), "chain loaded"
            );
            Ok(state)
        })
    }

    /// Reads the entries after `known`. If the store has another chain now, returns the state of that one, which may be
    /// shorter.
    ///
    /// # Errors
    /// As [`Self::load`]; [`LedgerError::Invalid`] if `known` is of another chain.
    pub fn refresh<'a>(
        &'a self,
        known: &'a PartitionState,
    ) -> BoxFuture<'a, Result<PartitionState, LedgerError>> {
        Box::pin(async move {
            self.check_ours(known)?;
            let state = match self.entry(known.sequence() + 1).await? {
                Some(entry) if self.follows(known, &entry).await? => self.after(known, &entry)?,
                None if self.has_head_of(known).await? => return Ok(known.clone()),
                Some(_) | None => return self.load_instead_of(known).await,
            };
            match self.walk(state, known.sequence()).await {
                Err(LedgerError::Corrupt { source: Violation::OtherChain { .. }, .. }) => {
                    self.load_instead_of(known).await
                }
                walked => walked,
            }
        })
    }

    /// Reads the entry after `known`; `None` if it does not exist yet, or is of another chain.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub fn next<'a>(
        &'a self,
        known: &'a PartitionState,
    ) -> BoxFuture<'a, Result<Option<PartitionState>, LedgerError>> {
        Box::pin(async move {
            self.check_ours(known)?;
            match self.entry(known.sequence() + 1).await? {
                Some(entry) if self.follows(known, &entry).await? => self.after(known, &entry).map(Some),
                Some(_) | None => Ok(None),
            }
        })
    }

    fn after(&self, known: &PartitionState, entry: &Entry) -> Result<PartitionState, LedgerError> {
        let mut state = known.clone();
        self.fold(&mut state, entry)?;
        Ok(self.files.memory.share(state))
    }

    /// Folds an entry that was read.
    fn fold(&self, state: &mut PartitionState, entry: &Entry) -> Result<(), LedgerError> {
        self.check_room(entry)?;
        let path = self.paths.entry(state.sequence() + 1);
        state.fold(entry).map_err(|source| LedgerError::of_object(&path, source))?;
        self.files.metrics.read.inc();
        Ok(())
    }

    /// Only entries that add blocks are refused when memory is short: merges and expiry make room in the end.
    fn check_room(&self, entry: &Entry) -> Result<(), LedgerError> {
        if entry.body.added().len() > entry.body.removed().len() {
            self.files.memory.account.check()?;
        }
        Ok(())
    }

    /// Whether the entry with the next number is of the chain of `known`.
    async fn follows(&self, known: &PartitionState, entry: &Entry) -> Result<bool, LedgerError> {
        match entry.previous.as_deref() {
            None => self.has_head_of(known).await,
            previous => Ok(previous == known.head()),
        }
    }

    /// Whether the store still has the last entry of `known`.
    async fn has_head_of(&self, known: &PartitionState) -> Result<bool, LedgerError> {
        Ok(match known.head() {
            None => known.sequence() == 0,
            head => self.head_at(known.sequence()).await?.as_deref() == head,
        })
    }

    /// What identifies an entry; `None` if it is missing or damaged, which a snapshot may make up for.
    async fn head_at(&self, sequence: u64) -> Result<Option<String>, LedgerError> {
        if sequence == 0 {
            return Ok(None);
        }
        match self.entry(sequence).await {
            Err(LedgerError::Corrupt { .. }) => Ok(None),
            read => Ok(read?.map(|entry| entry.writer)),
        }
    }

    async fn load_instead_of(&self, known: &PartitionState) -> Result<PartitionState, LedgerError> {
        let state = self.load().await?;
        if known.head().is_some() {
            self.files.metrics.replaced.inc();
            warn!(
                topic = %self.topic, partition = %self.partition, entries_before = known.sequence(), entries = state.sequence(),
                "the bucket has another ledger than before: it was emptied, restored or repaired. Going on with what it has now"
            );
        }
        Ok(state)
    }

    /// Reads one entry; `None` if the chain is shorter.
    ///
    /// # Errors
    /// [`LedgerError::Unavailable`], or [`LedgerError::Corrupt`] or [`LedgerError::TooNew`] if it cannot be read. The
    /// rules are not checked.
    pub fn entry(&self, sequence: u64) -> BoxFuture<'_, Result<Option<Entry>, LedgerError>> {
        Box::pin(async move {
            let path = self.paths.entry(sequence);
            match self.files.read(&path, ENTRY_BYTES_MAX).await? {
                Some(json) => self.decode(&path, &json).map(Some),
                None => Ok(None),
            }
        })
    }

    /// The state in a snapshot; `None` if there is no such snapshot. It is not checked against the entries.
    ///
    /// # Errors
    /// [`LedgerError::Unavailable`], or [`LedgerError::Corrupt`] if it cannot be read.
    pub fn snapshot(&self, sequence: u64) -> BoxFuture<'_, Result<Option<PartitionState>, LedgerError>> {
        Box::pin(async move {
            snapshots::read(&self.files, &self.paths, &self.topic, self.partition, sequence).await
        })
    }

    /// Numbers of the entries and snapshots in a listing, ascending. Stale listings may lack some.
    ///
    /// # Errors
    /// [`LedgerError::Unavailable`].
    pub async fn listed(&self) -> Result<(Vec<u64>, Vec<u64>), LedgerError> {
        let (mut entries, mut snapshots) = (BTreeSet::new(), BTreeSet::new());
        let folder = self.paths.folder();
        self.files
            .list(folder, folder, |path| {
                entries.extend(self.paths.entry_sequence(path));
                snapshots.extend(self.paths.snapshot_sequence(path));
            })
            .await?;
        Ok((entries.into_iter().collect(), snapshots.into_iter().collect()))
    }

    /// Appends the proposed entry after `known` and returns the new state. Dropping the future early is like
    /// [`LedgerError::Unavailable`].
    ///
    /// # Errors
    /// - [`LedgerError::Conflict`]: another writer's entry took the number (also if `known` is just old), or the store
    ///   has another chain now. The proposal is not in the chain and will never be; it may be proposed again on top of
    ///   `current`, if that still makes sense.
    /// - [`LedgerError::Unavailable`]: the outcome is unknown. Append the same proposal to the same `known`
    ///   again; and until that says more, delete no block that the proposal names.
    /// - [`LedgerError::Invalid`]: it breaks a rule, nothing was written.
    /// - [`LedgerError::Memory`], [`LedgerError::ConditionIgnored`]: this attempt has not written it.
    /// - [`LedgerError::Corrupt`]: what lies under the number cannot be right.
    /// - [`LedgerError::TooNew`]: a newer version took the number. The proposal will never be in the chain.
    pub fn append<'a>(
        &'a self,
        known: &'a PartitionState,
        proposal: &'a Proposal,
    ) -> BoxFuture<'a, Result<PartitionState, LedgerError>> {
        Box::pin(async move {
            self.check_ours(known)?;
            let entry = self.next_entry(known, proposal);
            let path = self.paths.entry(entry.sequence);
            let content = check_before_writing(known, &entry)
                .map_err(|source| LedgerError::Invalid { path: path.to_string(), source })?;
            self.check_room(&entry)?;
            // If the number is taken, `put` finds out by whom: it may be an earlier attempt of ours.
            if !self.has_head_of(known).await? && self.entry(entry.sequence).await?.is_none() {
                let current = self.load_instead_of(known).await?;
                if !current.is_same(known) {
                    return Err(LedgerError::Conflict { path: path.to_string(), current });
                }
            }
            let entry = self.put(&path, content, entry, known).await?;
            let mut state = known.clone();
            state.fold(&entry).map_err(|source| LedgerError::of_object(&path, source))?;
            let state = self.files.memory.share(state);
            self.files.metrics.appended.inc();
            snapshots::write_if_due(&self.files, &self.paths, &state).await;
            Ok(state)
        })
    }

    /// Creates the entry and returns it as stored, by this attempt or an earlier one of the same proposal.
    async fn put(
        &self,
        path: &Path,
        content: Bytes,
        entry: Entry,
        known: &PartitionState,
    ) -> Result<Entry, LedgerError> {
        let mut pauses = PAUSES.build();
        let mut unanswered_put = None;
        loop {
            // Writers often have an old state. Without this read, only the store's refusal would protect the entry.
            if let Some(found) = self.entry(entry.sequence).await? {
                return self.own_or_conflict(path, found, &entry, known).await;
            }

            if let Err(error) = self.check_store().await {
                // An earlier put may still arrive, so the caller must not conclude that nothing was written.
                return Err(unanswered_put.map_or(error, |put| unavailable("append", path, put)));
            }

            let error = match self.files.create(path, content.clone()).await {
                Create::Done => return Ok(entry),
                // "Exists" may refer to our own entry: the store client repeats requests whose responses were lost.
                Create::Exists(error) | Create::Unknown(error) => error,
            };
            match self.files.read_once(path, ENTRY_BYTES_MAX).await {
                Ok(Some(json)) => {
                    return self.own_or_conflict(path, self.decode(path, &json)?, &entry, known).await;
                }
                Err(ReadError::Damaged(source)) => {
                    return Err(LedgerError::of_object(path, source));
                }
                Ok(None) | Err(ReadError::Store(_)) => {}
            }
            if !retry_after(pauses.next()).await {
                self.files.metrics.unanswered.inc();
                return Err(unavailable("append", path, error));
            }
            self.files.metrics.retries.inc();
            // One failed attempt is routine: MinIO silently closes the connection after it has refused the canary.
            if unanswered_put.is_some() {
                warn!(%path, %error, "entry not written yet, retrying");
            } else {
                debug!(%path, %error, "entry not written yet, retrying");
            }
            unanswered_put = Some(error);
        }
    }

    /// Returns the entry that has taken the number if it is the proposed one, and a conflict otherwise.
    async fn own_or_conflict(
        &self,
        path: &Path,
        found: Entry,
        proposed: &Entry,
        known: &PartitionState,
    ) -> Result<Entry, LedgerError> {
        if found.writer == proposed.writer {
            return self.check_same(path, found, proposed);
        }

        self.files.metrics.conflicts.inc();
        let current = self.refresh(known).await?;
        Err(LedgerError::Conflict { path: path.to_string(), current })
    }

    fn next_entry(&self, known: &PartitionState, proposal: &Proposal) -> Entry {
        Entry {
            version: ENTRY_VERSION,
            sequence: known.sequence() + 1,
            topic: self.topic.to_string(),
            partition: self.partition,
            writer: proposal.writer().to_owned(),
            previous: known.head().map(str::to_owned),
            written: self.clock.now(),
            body: proposal.body().clone(),
        }
    }

    /// The error for an entry that should exist but does not appear.
    pub(crate) fn not_there(&self, sequence: u64) -> LedgerError {
        let path = self.paths.entry(sequence);
        let source = "nobody has written it in time".into();
        unavailable("find", &path, object_store::Error::NotFound { path: path.to_string(), source })
    }

    /// Only the time may differ between two attempts.
    fn check_same(&self, path: &Path, found: Entry, proposed: &Entry) -> Result<Entry, LedgerError> {
        if found == (Entry { written: found.written, ..proposed.clone() }) {
            return Ok(found);
        }
        let source = Violation::Twice { first: found.sequence, second: proposed.sequence };
        Err(LedgerError::of_object(path, source))
    }

    fn check_ours(&self, known: &PartitionState) -> Result<(), LedgerError> {
        if known.topic() == &*self.topic && known.partition() == self.partition {
            return Ok(());
        }
        let source =
            Violation::OtherPartition { topic: known.topic().to_owned(), partition: known.partition() };
        Err(LedgerError::Invalid { path: self.paths.entry(known.sequence() + 1).to_string(), source })
    }

    /// Folds all entries after `state`. `seen` is the number of an entry that exists: if reading ends before it, an
    /// entry in between is missing, and writing into that gap would break the chain.
    async fn walk(&self, mut state: PartitionState, mut seen: u64) -> Result<PartitionState, LedgerError> {
        let (mut ahead, mut several) = (1, false);
        let mut pauses = PAUSES.build();
        loop {
            let first = state.sequence() + 1;
            let found = try_join_all((first..first + ahead).map(|sequence| self.entry(sequence))).await?;
            let last_found = (first..).zip(&found).filter(|(_, entry)| entry.is_some()).last();
            seen = seen.max(last_found.map_or(0, |(sequence, _)| sequence));
            let mut blocks_max = 1;
            for entry in found.into_iter().map_while(|entry| entry) {
                self.fold(&mut state, &entry)?;
                blocks_max = blocks_max.max(entry.body.added().len() as u64);
            }
            let missing = state.sequence() + 1;
            if missing == first + ahead {
                // Usually one entry is new, so prefetching starts only after a second.
                let most = (FETCH_AHEAD_BLOCKS / blocks_max).clamp(1, FETCH_AHEAD_MAX);
                ahead = if several { (ahead * 2).min(most) } else { 1 };
                several = true;
            } else if seen < missing {
                return Ok(self.files.memory.share(state));
            } else if missing > first {
                // Entries are read concurrently, so a later one may have been written just after an earlier one was not
                // found.
                ahead = 1;
            } else if !retry_after(pauses.next()).await {
                let path = self.paths.entry(missing).to_string();
                return Err(LedgerError::Corrupt { path, source: Violation::Missing { seen } });
            }
        }
    }

    fn decode(&self, path: &Path, json: &[u8]) -> Result<Entry, LedgerError> {
        Entry::decode(json).map_err(|source| LedgerError::of_object(path, source))
    }
}

/// Nothing that breaks a rule reaches the store.
fn check_before_writing(known: &PartitionState, entry: &Entry) -> Result<Bytes, Violation> {
    rules::check(known, entry)?;
    let content = entry.encode();
    let bytes = content.len() as u64;
    if bytes > ENTRY_BYTES_MAX {
        return Err(Violation::TooLarge { bytes, bytes_max: ENTRY_BYTES_MAX });
    }
    Ok(content.into())
}

#[cfg(test)]
mod replaced_tests;
#[cfg(test)]
mod tests;
