//! Consumer groups of one topic of the embedded log.
//! Owns: the groups and their commits, in memory and in the file `groups.json`; which groups are abandoned.
//! Does not own: when the file is written (housekeeping), what is deleted because of it.
//! Guarantee: a group is on disk before its first join returns, a commit soon after. If a crash loses a commit, the
//! group processes some records again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use vivace_model::{Offset, Partition, checked_json};

use super::disk::{replace_file, storage, sync_dir};
use super::repair::{read_json, recover_json};
use crate::LogError;
use crate::coordinator::{Coordinator, MemberHandle};

pub(super) const GROUPS_FILE: &str = "groups.json";

/// The file's content.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Committed {
    /// Of each group that joined and was not abandoned since: the offset committed for each partition, if any.
    groups: BTreeMap<String, Vec<Option<Offset>>>,
}

#[derive(Debug)]
struct State {
    committed: Committed,
    coordinators: BTreeMap<String, Arc<Coordinator>>,
    /// Since when housekeeping has found a group without members. Only time in which the log is open counts: after a
    /// long stop of the process, its consumers have the whole time to come back.
    empty_since: BTreeMap<String, Instant>,
    /// Whether the file must be written.
    dirty: bool,
}

#[derive(Debug)]
pub(super) struct Groups {
    path: PathBuf,
    partitions: u32,
    state: Mutex<State>,
    /// Locked while the file is written, so that an older state never replaces a newer one.
    saving: Mutex<()>,
}

impl Groups {
    /// Reads the file of a topic's folder.
    pub(super) fn open(dir: &Path, partitions: u32) -> Result<Self, LogError> {
        let path = dir.join(GROUPS_FILE);
        let mut committed: Committed = recover_json(&path)?.unwrap_or_default();
        for offsets in committed.groups.values_mut() {
            if offsets.len() > partitions as usize {
                return Err(LogError::Corrupt(format!("{} is of more partitions", path.display())));
            }
            // The topic may have gained partitions since.
            offsets.resize(partitions as usize, None);
        }
        let state =
            State { committed, coordinators: BTreeMap::new(), empty_since: BTreeMap::new(), dirty: false };
        Ok(Self { path, partitions, state: Mutex::new(state), saving: Mutex::new(()) })
    }

    /// Joins a group. A new one is stored first, because records are kept for it from now on.
    pub(super) fn join(&self, group: &str) -> Result<MemberHandle, LogError> {
        let (new, member) = {
            let mut state = self.state.lock();
            let new = !state.committed.groups.contains_key(group);
            if new {
                state.committed.groups.insert(group.to_owned(), vec![None; self.partitions as usize]);
                state.dirty = true;
            }
            state.empty_since.remove(group);
            let coordinator = state
                .coordinators
                .entry(group.to_owned())
                .or_insert_with(|| Coordinator::new(group, self.partitions));
            (new, coordinator.join())
        };
        if new {
            self.save().map_err(storage(format!("failed to write {}", self.path.display())))?;
        }
        Ok(member)
    }

    /// Removes the groups that have had no member for longer than `empty_max`, with their commits, and returns their
    /// names.
    pub(super) fn remove_abandoned(&self, now: Instant, empty_max: Duration) -> Vec<String> {
        let mut state = self.state.lock();
        let State { committed, coordinators, empty_since, dirty } = &mut *state;
        let is_abandoned = |group: &&String| {
            if coordinators.get(*group).is_some_and(|coordinator| !coordinator.is_empty()) {
                empty_since.remove(*group);
                return false;
            }
            let since = *empty_since.entry((*group).clone()).or_insert(now);
            now.duration_since(since) > empty_max
        };
        let abandoned: Vec<String> = committed.groups.keys().filter(is_abandoned).cloned().collect();
        for group in &abandoned {
            committed.groups.remove(group);
            coordinators.remove(group);
            empty_since.remove(group);
            *dirty = true;
        }
        abandoned
    }

    pub(super) fn commit(&self, group: &str, partition: Partition, offset: Offset) {
        let mut state = self.state.lock();
        let offsets = state.committed.groups.get_mut(group).expect("it joined");
        offsets[partition.0 as usize] = Some(offset);
        state.dirty = true;
    }

    /// The last commit of a group for a partition.
    pub(super) fn committed(&self, group: &str, partition: Partition) -> Option<Offset> {
        self.state.lock().committed.groups.get(group)?.get(partition.0 as usize).copied().flatten()
    }

    /// The offsets that every group has committed, per partition; `None` if there is no group.
    pub(super) fn floors(&self) -> Option<Vec<u64>> {
        let state = self.state.lock();
        self.fold(&state, |lowest, offset| lowest.min(offset))
    }

    /// The highest that any group has committed, per partition; `None` if there is no group.
    pub(super) fn ceilings(&self) -> Option<Vec<u64>> {
        let state = self.state.lock();
        self.fold(&state, |highest, offset| highest.max(offset))
    }

    fn fold(&self, state: &State, pick: fn(u64, u64) -> u64) -> Option<Vec<u64>> {
        let of_partition = |partition: usize| {
            let offsets = state.committed.groups.values().map(|group| group[partition].unwrap_or_default().0);
            offsets.reduce(pick)
        };
        (0..self.partitions as usize).map(of_partition).collect()
    }

    /// Writes the file if needed.
    pub(super) fn save(&self) -> io::Result<()> {
        let _saving = self.saving.lock();
        let bytes = {
            let mut state = self.state.lock();
            if !state.dirty {
                return Ok(());
            }
            state.dirty = false;
            checked_json::to_vec(&state.committed)?
        };
        let result = replace_file(&self.path, &bytes)
            .and_then(|()| sync_dir(self.path.parent().expect("it lies in the topic's folder")));
        if result.is_err() {
            self.state.lock().dirty = true;
        }
        result
    }
}

/// As [`Groups::ceilings`], from the file of a topic's folder, which is not changed.
pub(super) fn stored_ceilings(dir: &Path, partitions: u32) -> Result<Vec<u64>, LogError> {
    let groups = stored_commits(dir)?;
    let ceilings = (0..partitions as usize).map(|partition| {
        let commits = groups.values().filter_map(|offsets| *offsets.get(partition)?);
        commits.max().unwrap_or_default().0
    });
    Ok(ceilings.collect())
}

/// The commits of each group by partition, from the file of a topic's folder, which is not changed.
pub(super) fn stored_commits(dir: &Path) -> Result<BTreeMap<String, Vec<Option<Offset>>>, LogError> {
    Ok(read_json::<Committed>(&dir.join(GROUPS_FILE))?.map(|file| file.value.groups).unwrap_or_default())
}
