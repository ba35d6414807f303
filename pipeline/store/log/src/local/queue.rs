//! Records that wait to be written to a topic.
//! Owns: the limit, and passing records from producers to the writer. Does not own: writing, responses.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;
use vivace_model::Offset;

use super::frame::PendingFrame;
use crate::LogError;

/// Target size of a group commit: large enough for few syncs, small enough for a low latency.
const GROUP_BYTES_MAX: usize = 8 << 20;

/// The records of one append. A batch without records closes the open segment.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) records: Vec<PendingFrame>,
    pub(super) bytes: usize,
    pub(super) answer: oneshot::Sender<Result<Vec<Offset>, LogError>>,
}

/// What the writer does next.
#[derive(Debug)]
pub(super) enum Work {
    /// Writes these batches as one group.
    Commit(Vec<Batch>),
    /// Begins a new segment.
    Roll,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Batch>,
    /// Bytes that wait or are being written.
    bytes: usize,
    is_roll_requested: bool,
    closed: bool,
}

#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<State>,
    filled: Condvar,
    bytes_max: usize,
}

impl Queue {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { state: Mutex::default(), filled: Condvar::new(), bytes_max }
    }

    /// Adds a batch.
    ///
    /// # Errors
    /// [`LogError::Full`] if too much waits; [`LogError::TooLarge`] if it would not even fit alone.
    pub(super) fn push(&self, batch: Batch) -> Result<(), LogError> {
        if batch.bytes > self.bytes_max {
            return Err(LogError::TooLarge { bytes: batch.bytes });
        }
        let mut state = self.state.lock();
        if state.closed {
            return Err(LogError::Unavailable {
                action: "the embedded log is being closed".into(),
                source: "closed".into(),
            });
        }
        if state.bytes + batch.bytes > self.bytes_max {
            return Err(LogError::Full);
        }
        state.bytes += batch.bytes;
        state.waiting.push_back(batch);
        drop(state);
        self.filled.notify_one();
        Ok(())
    }

    /// Asks the writer to begin a new segment.
    pub(super) fn request_roll(&self) {
        self.state.lock().is_roll_requested = true;
        self.filled.notify_one();
    }

    /// Waits for work. A commit has at least one batch, and up to about [`GROUP_BYTES_MAX`]. `None` if closed and
    /// empty.
    pub(super) fn take(&self) -> Option<Work> {
        let mut state = self.state.lock();
        while state.waiting.is_empty() && !state.is_roll_requested {
            if state.closed {
                return None;
            }
            self.filled.wait(&mut state);
        }
        if std::mem::take(&mut state.is_roll_requested) {
            return Some(Work::Roll);
        }

        let mut bytes = 0;
        let fits = |batch: &Batch| {
            let first = bytes == 0;
            bytes += batch.bytes;
            first || bytes <= GROUP_BYTES_MAX
        };
        let count = state.waiting.iter().map(fits).take_while(|fits| *fits).count();
        Some(Work::Commit(state.waiting.drain(..count).collect()))
    }

    /// Releases the bytes of written batches.
    pub(super) fn done(&self, bytes: usize) {
        self.state.lock().bytes -= bytes;
    }

    /// Refuses new batches and drops waiting ones, if there is no writer.
    pub(super) fn abandon(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.waiting)
        };
        drop(waiting);
    }

    /// Refuses new batches; waiting ones are still written.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.filled.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &Queue, bytes: usize) -> Result<(), LogError> {
        let (answer, _) = oneshot::channel();
        queue.push(Batch { records: Vec::new(), bytes, answer })
    }

    /// The number of batches in the next commit.
    fn take(queue: &Queue) -> Option<usize> {
        let Work::Commit(batches) = queue.take()? else { panic!("no roll was requested") };
        Some(batches.len())
    }

    #[test]
    fn what_is_being_written_counts_until_it_is_done() {
        let queue = Queue::new(100);
        push(&queue, 60).unwrap();
        assert!(matches!(push(&queue, 60), Err(LogError::Full)));
        assert_eq!(take(&queue), Some(1));
        assert!(matches!(push(&queue, 60), Err(LogError::Full)));
        queue.done(60);
        push(&queue, 100).unwrap();
        assert!(matches!(push(&queue, 101), Err(LogError::TooLarge { bytes: 101 })));
    }

    #[test]
    fn groups_are_bounded_and_a_closed_queue_is_emptied() {
        let queue = Queue::new(1 << 30);
        for bytes in [GROUP_BYTES_MAX + 1, 1, GROUP_BYTES_MAX - 1, 1] {
            push(&queue, bytes).unwrap();
        }
        queue.close();
        assert!(push(&queue, 1).is_err());
        let groups: Vec<_> = std::iter::from_fn(|| take(&queue)).collect();
        assert_eq!(groups, [1, 2, 1]);
    }
}
