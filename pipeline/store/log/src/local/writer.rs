//! The writer thread of a topic: `batches -> frames -> write -> sync -> publish -> answer`.
//! Owns: the offsets, the open segment, group commit. Does not own: the queue, the readable state.
//! Guarantee: a batch is acknowledged only after its frames are synced. A failed write is undone and can be retried; a
//! failed sync stops the log, because the state of the disk is unknown.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tracing::{debug, error, warn};
use vivace_model::{Offset, Partition, UnixNanos};

use super::disk::{Disk, is_gone, write_all};
use super::frame::{FrameHeader, PendingFrame};
use super::index::Segment;
use super::queue::{Batch, Work};
use super::segment::{self, CreateError};
use super::topic::Topic;
use crate::LogError;

/// Values up to this size are copied next to their header; larger ones are written without a copy.
const COPY_BYTES_MAX: usize = 4 << 10;
/// Larger staging buffers are not reused.
const STAGING_BYTES_KEPT: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) topic: Arc<Topic>,
    pub(super) disk: Arc<dyn Disk>,
    /// The last segment, open for appending.
    pub(super) file: File,
    pub(super) sequence: u64,
    /// Its length, completely synced.
    pub(super) length: u64,
    /// The next offset of each partition.
    pub(super) next: Vec<u64>,
    pub(super) staging: Vec<u8>,
    /// Whether the last attempt to close an old segment failed. Only the first failure is logged.
    pub(super) is_roll_failing: bool,
}

/// The frames of one group commit, ready to be written.
#[derive(Debug, Default)]
struct Group {
    headers: Vec<FrameHeader>,
    chunks: Vec<Chunk>,
    /// The offsets of each batch.
    offsets: Vec<Vec<Offset>>,
    next: Vec<u64>,
}

#[derive(Debug)]
enum Chunk {
    Staged(Range<usize>),
    Value(Bytes),
}

/// Why a group commit failed.
#[derive(Clone, Debug)]
struct CommitError {
    action: String,
    kind: io::ErrorKind,
    code: Option<i32>,
}

impl CommitError {
    fn new(action: String, error: &io::Error) -> Self {
        Self { action, kind: error.kind(), code: error.raw_os_error() }
    }

    fn error(&self) -> LogError {
        let source = self.code.map_or_else(|| self.kind.into(), io::Error::from_raw_os_error);
        LogError::Storage { action: self.action.clone(), source }
    }
}

impl Writer {
    /// The thread's loop; ends when the queue is closed and empty.
    pub(super) fn run(mut self) {
        while let Some(work) = self.topic.queue.take() {
            match work {
                Work::Commit(batches) => self.commit_and_answer(batches),
                Work::Roll => self.roll(),
            }
        }
    }

    fn commit_and_answer(&mut self, batches: Vec<Batch>) {
        let bytes = batches.iter().map(|batch| batch.bytes).sum();
        let result = self.commit(&batches);
        // Release the bytes before the responses: producers may append again immediately.
        self.topic.queue.done(bytes);
        match result {
            Ok(offsets) => {
                for (batch, offsets) in batches.into_iter().zip(offsets) {
                    drop(batch.answer.send(Ok(offsets)));
                }
            }
            Err(refusal) => {
                for batch in batches {
                    drop(batch.answer.send(Err(refusal.error())));
                }
            }
        }
    }

    /// Closes the open segment if it is old, so that it can be deleted. After a failure, housekeeping asks again.
    fn roll(&mut self) {
        if !self.topic.is_due_to_roll() {
            return;
        }

        let rolled = self.check_file().and_then(|()| self.begin_segment());
        if let (Err(error), false) = (&rolled, self.is_roll_failing) {
            let error = error.error();
            warn!(
                topic = self.topic.name,
                error = &error as &dyn std::error::Error,
                "failed to close an old segment"
            );
        }
        self.is_roll_failing = rolled.is_err();
    }

    /// Writes a group and returns the offsets of each batch.
    fn commit(&mut self, batches: &[Batch]) -> Result<Vec<Vec<Offset>>, CommitError> {
        self.check_file()?;
        let is_full = self.length >= self.topic.config.segment_bytes.as_u64();
        let is_closing = batches.iter().any(|batch| batch.records.is_empty());
        if is_full || (is_closing && self.topic.index.read().last().oldest.is_some()) {
            self.begin_segment()?;
        }
        let group = self.place(batches);
        self.write(&group)?;
        if let Err(error) = self.disk.sync(&self.file) {
            return Err(self.stop_log("sync", &error));
        }
        self.check_file()?;
        Ok(self.publish(group))
    }

    /// Fails if the log has stopped, or if a restart would not find the open segment.
    fn check_file(&self) -> Result<(), CommitError> {
        let path = segment::path(&self.topic.dir, self.sequence);
        if is_gone(&self.file, &path) {
            self.topic.stop_without(&path);
        }
        let stopped = |error: LogError| CommitError {
            action: error.to_string(),
            kind: io::ErrorKind::Other,
            code: None,
        };
        self.topic.fatal.check().map_err(stopped)
    }

    fn begin_segment(&mut self) -> Result<(), CommitError> {
        let sequence = self.sequence + 1;
        match segment::create(&*self.disk, &self.topic.dir, sequence, &self.next) {
            Ok(file) => {
                self.file = file;
                self.sequence = sequence;
                self.length = segment::header_len(self.next.len());
                self.topic.index.write().begin(Segment::new(sequence, self.length, &self.next));
                self.topic.keeper.work();
                debug!(topic = self.topic.name, sequence, "segment begun");
                Ok(())
            }
            Err(CreateError::Refused(error)) => Err(CommitError::new(
                format!("failed to begin segment {sequence} of {}", self.topic.name),
                &error,
            )),
            Err(CreateError::Unknown(error)) => Err(self.stop_log("begin the next segment after", &error)),
        }
    }

    /// Assigns an offset to every record. Records of one partition are stored next to each other, so that readers fetch
    /// them at once.
    fn place(&mut self, batches: &[Batch]) -> Group {
        let mut order: Vec<(Partition, usize, usize)> = Vec::new();
        for (batch_at, batch) in batches.iter().enumerate() {
            let records = batch.records.iter().enumerate();
            order.extend(records.map(|(record_at, record)| (record.partition, batch_at, record_at)));
        }
        order.sort_by_key(|(partition, ..)| *partition);
        let offsets = batches.iter().map(|batch| vec![Offset::ZERO; batch.records.len()]).collect();
        let mut group = Group { offsets, next: self.next.clone(), ..Group::default() };
        self.staging.clear();
        let now = self.topic.clock.now();
        for (partition, batch_at, record_at) in order {
            let next = &mut group.next[partition.0 as usize];
            let offset = *next;
            *next += 1;
            group.offsets[batch_at][record_at] = Offset(offset);
            self.stage(&mut group, &batches[batch_at].records[record_at], offset, now);
        }
        group
    }

    fn stage(&mut self, group: &mut Group, record: &PendingFrame, offset: u64, now: UnixNanos) {
        let start = self.staging.len();
        let header = record.header(offset, now);
        header.encode(&mut self.staging);
        self.staging.extend_from_slice(&record.lead);
        let copied = record.value.len() <= COPY_BYTES_MAX;
        if copied {
            self.staging.extend_from_slice(&record.value);
        }
        match group.chunks.last_mut() {
            Some(Chunk::Staged(range)) => range.end = self.staging.len(),
            _ => group.chunks.push(Chunk::Staged(start..self.staging.len())),
        }
        if !copied {
            group.chunks.push(Chunk::Value(record.value.clone()));
        }
        group.headers.push(header);
    }

    fn write(&mut self, group: &Group) -> Result<(), CommitError> {
        let bytes = |chunk| match chunk {
            &Chunk::Staged(Range { start, end }) => &self.staging[start..end],
            Chunk::Value(value) => &value[..],
        };
        let mut slices: Vec<_> = group.chunks.iter().map(|chunk| IoSlice::new(bytes(chunk))).collect();
        let result = write_all(&*self.disk, &self.file, &mut slices);
        drop(slices);
        if self.staging.capacity() > STAGING_BYTES_KEPT {
            self.staging = Vec::new();
        }
        let Err(error) = result else { return Ok(()) };
        if let Err(error) = self.disk.cut(&self.file, self.length) {
            return Err(self.stop_log("cut off a failed write in", &error));
        }
        let action =
            format!("failed to write to {}", segment::path(&self.topic.dir, self.sequence).display());
        // Callers get the error. A warning for each append would fill what is left of a full disk.
        debug!(topic = self.topic.name, %error, "{action}");
        Err(CommitError::new(action, &error))
    }

    fn stop_log(&self, what: &str, error: &io::Error) -> CommitError {
        let path = segment::path(&self.topic.dir, self.sequence);
        let action = format!("failed to {what} {}", path.display());
        error!(topic = self.topic.name, %error, "{action}; the log stops");
        self.topic.fatal.set(format!("{action}: {error}"));
        self.topic.wake_all();
        CommitError::new(action, error)
    }

    /// Publishes a synced group to readers.
    fn publish(&mut self, group: Group) -> Vec<Vec<Offset>> {
        {
            let mut index = self.topic.index.write();
            let segment = index.last_mut();
            for header in &group.headers {
                assert!(segment.push(self.length, header), "offsets are given densely");
                self.length += header.frame_len() as u64;
            }
            segment.length = self.length;
        }
        let mut last = None;
        for header in &group.headers {
            if last.replace(header.partition) != Some(header.partition) {
                self.topic.news[header.partition as usize].notify_waiters();
            }
        }
        self.next = group.next;
        group.offsets
    }
}
