//! Lists the segments of an embedded log that another process may have open, for operators' commands.
//! Guarantee: nothing is written or locked. Every call blocks.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use vivace_model::{Offset, OffsetRange, Partition};

use super::disk::storage;
use super::groups::stored_commits;
use super::scan::scan;
use super::{FileReader, segment};
use crate::LogError;

/// A segment that has records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentFile {
    /// Where it is.
    pub path: PathBuf,
    /// The offsets of its records, by partition.
    pub offsets: Vec<OffsetRange>,
    /// The consumer groups that have not committed it, or a segment before it.
    pub needed_by: Vec<String>,
}

/// The segments of a topic of the log in `dir` that have records, oldest first.
///
/// # Errors
/// [`LogError::TopicMissing`], [`LogError::Storage`], [`LogError::Corrupt`].
pub fn segment_files(dir: &Path, topic: &str) -> Result<Vec<SegmentFile>, LogError> {
    let partitions = FileReader::partitions(dir, topic)?;
    let dir = dir.join(topic);
    let groups = stored_commits(&dir)?;
    let failed = || storage(format!("failed to read {}", dir.display()));

    let mut files: Vec<SegmentFile> = Vec::new();
    for sequence in segment::sequences(&dir).map_err(failed())? {
        let path = segment::path(&dir, sequence);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.map_err(failed())?,
        };
        let segment = scan(&file, &dir, sequence, partitions)?.segment;
        let offsets: Vec<_> = (0..partitions).map(|number| segment.offsets(Partition(number))).collect();
        if offsets.iter().all(|offsets| offsets.is_empty()) {
            continue;
        }

        let mut needed_by = Vec::new();
        for (group, commits) in &groups {
            let needs_earlier = files.last().is_some_and(|earlier| earlier.needed_by.contains(group));
            if needs_earlier || !has_committed(commits, &offsets) {
                needed_by.push(group.clone());
            }
        }
        files.push(SegmentFile { path, offsets, needed_by });
    }
    Ok(files)
}

fn has_committed(commits: &[Option<Offset>], offsets: &[OffsetRange]) -> bool {
    offsets.iter().enumerate().all(|(partition, offsets)| {
        offsets.is_empty() || commits.get(partition).copied().flatten() >= Some(offsets.end)
    })
}
