//! Reads a partition from the files of an embedded log that another process may have open, for operators' commands.
//! Guarantee: nothing is written or locked. It returns every record that was acknowledged before it was opened, unless
//! the segment is deleted first, and perhaps later ones. Every call blocks.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use vivace_model::{Offset, Partition};

use super::disk::storage;
use super::frame::FrameHeader;
use super::{recover, segment};
use crate::{LogError, Record};

/// Reads one partition from the segments that exist when it is opened.
#[derive(Debug)]
pub struct FileReader {
    dir: PathBuf,
    partitions: u32,
    partition: Partition,
    unread: VecDeque<u64>,
    /// The current segment, and the positions of its frames that are still to be returned.
    file: Option<(PathBuf, File)>,
    frames: VecDeque<(u64, FrameHeader)>,
    position: Offset,
    skipped_to: Offset,
}

impl FileReader {
    /// The number of partitions of a topic of the log in `dir`.
    ///
    /// # Errors
    /// [`LogError::TopicMissing`], [`LogError::Storage`], [`LogError::Corrupt`].
    pub fn partitions(dir: &Path, topic: &str) -> Result<u32, LogError> {
        recover::partitions(&dir.join(topic))?.ok_or_else(|| LogError::TopicMissing(topic.to_owned()))
    }

    /// The offset of the next record of each partition. It is above every record that was acknowledged before.
    ///
    /// # Errors
    /// As [`Self::partitions`].
    pub fn ends(dir: &Path, topic: &str) -> Result<Vec<Offset>, LogError> {
        let partitions = Self::partitions(dir, topic)? as usize;
        let dir = dir.join(topic);
        let failed = || storage(format!("failed to read {}", dir.display()));

        // The process may begin a segment and delete the previous one meanwhile.
        let mut tried = None;
        let (path, file) = loop {
            let last = segment::sequences(&dir).map_err(failed())?.pop();
            let Some(sequence) = last.filter(|_| last != tried) else {
                return Err(LogError::Corrupt(format!("{} lacks its last segment", dir.display())));
            };
            let path = segment::path(&dir, sequence);
            match File::open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => tried = last,
                opened => break (path, opened.map_err(failed())?),
            }
        };

        let mut ends = vec![0; partitions];
        let scan = segment::scan(&file, partitions, false, |_, header| {
            ends[header.partition as usize] = header.offset + 1;
        });
        let scan = scan.map_err(failed())?.ok_or_else(|| damaged(&path, 0))?;
        if scan.damage.is_some() && !scan.is_cut_off() {
            return Err(damaged(&path, scan.good_len));
        }
        Ok(ends.into_iter().zip(scan.bases).map(|(end, base)| Offset(end.max(base))).collect())
    }

    /// Opens a reader at an offset.
    ///
    /// # Errors
    /// As [`Self::partitions`]; [`LogError::PartitionMissing`].
    pub fn open(dir: &Path, topic: &str, partition: Partition, from: Offset) -> Result<Self, LogError> {
        let partitions = Self::partitions(dir, topic)?;
        if partition.0 >= partitions {
            return Err(LogError::PartitionMissing { topic: topic.to_owned(), partition });
        }
        let dir = dir.join(topic);
        let unread =
            segment::sequences(&dir).map_err(storage(format!("failed to list {}", dir.display())))?;
        let (unread, frames) = (unread.into(), VecDeque::new());
        Ok(Self { dir, partitions, partition, unread, file: None, frames, position: from, skipped_to: from })
    }

    /// The offset from which no record was skipped because its segment was gone.
    #[must_use]
    pub const fn skipped_to(&self) -> Offset {
        self.skipped_to
    }

    /// The next records, up to about `bytes_max`; none at the end.
    ///
    /// # Errors
    /// [`LogError::Storage`]; [`LogError::Corrupt`], also if the log ends before the offset that was asked for.
    pub fn read(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        while self.frames.is_empty()
            && let Some(sequence) = self.unread.pop_front()
        {
            self.scan(segment::path(&self.dir, sequence))?;
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let (Some((path, file)), Some((position, header))) = (&self.file, self.frames.pop_front())
        {
            let mut body = vec![0; header.body_len as usize];
            let read = file.read_exact_at(&mut body, position + FrameHeader::LEN as u64);
            read.map_err(storage(format!("failed to read {}", path.display())))?;
            records.push(header.record(body.into()).ok_or_else(|| damaged(path, position))?);
            bytes += header.frame_len();
        }
        Ok(records)
    }

    fn scan(&mut self, path: PathBuf) -> Result<(), LogError> {
        let action = || storage(format!("failed to read {}", path.display()));
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(action())?,
        };
        let mut end = None;
        let scan = segment::scan(&file, self.partitions as usize, false, |position, header| {
            if header.partition == self.partition.0 {
                end = Some(Offset(header.offset).next());
                self.frames.extend((header.offset >= self.position.0).then_some((position, *header)));
            }
        });
        let scan = scan.map_err(action())?.ok_or_else(|| damaged(&path, 0))?;
        let is_last = self.unread.is_empty();
        // The writer may be in the middle of a frame. Any other damage could hide acknowledged records.
        if scan.damage.is_some() && !(is_last && scan.is_cut_off()) {
            return Err(damaged(&path, scan.good_len));
        }
        let base = Offset(scan.bases[self.partition.0 as usize]);
        let end = end.unwrap_or(base);
        if base > self.position {
            self.skipped_to = base;
        }
        if is_last && end < self.position {
            let (dir, partition, position) = (self.dir.display(), self.partition, self.position);
            let text =
                format!("partition {partition} in {dir} ends at offset {end}, before offset {position}");
            return Err(LogError::Corrupt(text));
        }
        self.position = self.position.max(end);
        self.file = Some((path, file));
        Ok(())
    }
}

fn damaged(path: &Path, position: u64) -> LogError {
    LogError::Corrupt(format!(
        "{} is damaged at position {position}. If a power cut tore its end, a start of Vivace repairs it",
        path.display()
    ))
}
