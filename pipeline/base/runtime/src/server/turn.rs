//! Lets only a few connections read at a time. The input of the others waits in the kernel.
//! Owns: who may read, and for how long. Does not own: the memory of what a route has read (its route).
//! Guarantee: a connection has a turn only while it reads, so a slow client holds up nobody.
//!
//! Before a route can reserve memory for a body or refuse it, parts of it lie in the buffers of TLS and hyper. Without
//! turns, a burst would fill these buffers of all connections at once.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// Connections of a process that read at a time.
const TURNS_MAX: usize = 64;
/// After this many bytes, a connection lets other tasks run, such as the routes of its requests.
const SLICE_BYTES: usize = 32 << 10;
/// After this many slices, it waits for another turn.
const SLICES_MAX: usize = 32;

/// The turns that connections share.
#[derive(Debug)]
pub(super) struct Turns(Arc<Semaphore>);

impl Turns {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(TURNS_MAX)))
    }

    /// The share of one more connection.
    pub(super) fn join(&self) -> Turn {
        let queue = PollSemaphore::new(Arc::clone(&self.0));
        Turn { queue, permit: None, is_exempt: false, is_waiting: false, slice_bytes: 0, slices: 0 }
    }
}

/// Whether one connection may read. A slice is one poll of the connection.
#[derive(Debug)]
pub(super) struct Turn {
    queue: PollSemaphore,
    permit: Option<OwnedSemaphorePermit>,
    /// Whether this slice reads without a turn.
    is_exempt: bool,
    /// Whether the last read of this slice has waited in the queue.
    is_waiting: bool,
    slice_bytes: usize,
    slices: usize,
}

impl Turn {
    /// Whether input may have arrived that the connection could not read yet. The queue wakes its task.
    pub(super) const fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Must precede each poll of the connection.
    pub(super) const fn begin_slice(&mut self, is_exempt: bool) {
        self.is_exempt = is_exempt;
        self.is_waiting = false;
    }

    /// Ready if the connection may read now.
    pub(super) fn poll_may_read(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.permit.is_none() && !self.is_exempt {
            let polled = self.queue.poll_acquire(cx);
            self.is_waiting = polled.is_pending();
            self.permit = ready!(polled);
        }
        // `end_slice` wakes the task.
        if self.slice_bytes < SLICE_BYTES { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) const fn record_read(&mut self, bytes: usize) {
        self.slice_bytes += bytes;
    }

    /// Must follow each poll of the connection. One that has read keeps its turn while its routes take the data.
    pub(super) fn end_slice(&mut self, cx: &Context<'_>) {
        let has_read = std::mem::take(&mut self.slice_bytes) > 0;
        if has_read {
            self.slices += 1;
            cx.waker().wake_by_ref();
        }
        if !has_read || self.slices == SLICES_MAX {
            self.permit = None;
            self.slices = 0;
        }
        if !self.is_waiting {
            // That leaves the queue, and passes on a turn that came when hyper no longer wanted to read.
            self.queue = self.queue.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// Polls a connection once. Returns whether it could read these bytes.
    fn slice(turn: &mut Turn, bytes: usize) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        turn.begin_slice(false);
        let may_read = turn.poll_may_read(&mut cx).is_ready();
        if may_read {
            turn.record_read(bytes);
        }
        turn.end_slice(&cx);
        may_read
    }

    /// Connections that have all turns, and two that wait.
    fn crowd() -> (Vec<Turn>, Turn, Turn) {
        let turns = Turns::new();
        let mut readers: Vec<_> = (0..TURNS_MAX).map(|_| turns.join()).collect();
        assert!(readers.iter_mut().all(|reader| slice(reader, 1)));
        let [mut first, mut second] = [turns.join(), turns.join()];
        assert!(!slice(&mut first, 1) && !slice(&mut second, 1));
        (readers, first, second)
    }

    #[test]
    fn a_connection_without_input_passes_its_turn_to_the_next() {
        let (mut readers, mut first, mut second) = crowd();
        assert!(slice(&mut readers[0], 0));
        assert!(!slice(&mut second, 1) && slice(&mut first, 1));
        assert!(second.is_waiting() && !first.is_waiting());
    }

    #[test]
    fn a_connection_with_endless_input_passes_its_turn_on() {
        let (mut readers, mut first, _second) = crowd();
        assert!((1..SLICES_MAX).all(|_| slice(&mut readers[0], 1)));
        assert!(!slice(&mut readers[0], 1) && slice(&mut first, 1));
    }

    #[test]
    fn a_connection_that_no_longer_reads_keeps_no_turn() {
        let (mut readers, mut first, mut second) = crowd();
        let cx = Context::from_waker(Waker::noop());
        readers[0].end_slice(&cx);
        first.begin_slice(false);
        first.end_slice(&cx);
        assert!(slice(&mut second, 1));
    }

    #[test]
    fn even_an_exempt_connection_lets_its_routes_run() {
        let (_readers, mut first, _second) = crowd();
        let mut cx = Context::from_waker(Waker::noop());
        first.begin_slice(true);
        assert!(first.poll_may_read(&mut cx).is_ready());
        first.record_read(SLICE_BYTES);
        assert!(first.poll_may_read(&mut cx).is_pending());
        first.end_slice(&cx);
        first.begin_slice(true);
        assert!(first.poll_may_read(&mut cx).is_ready());
    }
}
