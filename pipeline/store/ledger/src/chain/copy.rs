//! Copies a chain without its history, for backups and moves: a chain grows with each entry, but a copy must not grow.
//!
//! ```text
//! entry 1      marks the chain as a copy
//! snapshot N   the live blocks
//! entry N      as in the original, so that the copy is recognised as its continuation
//! ```
//!
//! The mark breaks the rules. So a reader without the snapshot reports damage instead of an empty partition, and a
//! writer that believes the partition to be empty cannot begin a second chain.

use bytes::Bytes;
use object_store::path::Path;
use uuid::Uuid;

use super::Chain;
use crate::{Entry, EntryBody, LedgerError, PartitionState, snapshots};

impl Chain {
    /// The files with which another bucket continues from `state`, in the order in which to write them. They name only
    /// its live blocks.
    ///
    /// # Errors
    /// As [`Self::entry`]; [`LedgerError::Unavailable`] also if the last entry is gone.
    pub async fn files_of_copy(&self, state: &PartitionState) -> Result<Vec<(Path, Bytes)>, LedgerError> {
        let (sequence, mut files) = (state.sequence(), Vec::new());
        if sequence == 0 {
            return Ok(files);
        }
        let last = self.entry(sequence).await?.ok_or_else(|| self.not_there(sequence))?;
        if sequence > 1 {
            let (nil, body) = (Uuid::nil().to_string(), EntryBody::Expired { blocks: Vec::new() });
            let mark = Entry { sequence: 1, writer: nil.clone(), previous: Some(nil), body, ..last.clone() };
            files.push((self.paths.entry(1), mark.encode().into()));
            files.push((self.paths.snapshot(sequence), snapshots::encode(&state.only_live())));
        }
        files.push((self.paths.entry(sequence), last.encode().into()));
        Ok(files)
    }
}

impl Entry {
    /// Whether it stands for the entries that the copy of a chain leaves out.
    #[must_use]
    pub const fn marks_copy(&self) -> bool {
        self.sequence == 1 && self.previous.is_some()
    }
}
