//! The memory of a listener's buffers: those of each connection, and of each request with its body.
//! Owns: how much is reserved, and for how long. Does not own: the limit (vivace-memory), the memory of responses
//! (their routes).

use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::Mutex;

/// The buffers of an idle connection, with those of TLS and HTTP/2.
pub(super) const CONNECTION_BYTES: usize = 32 << 10;
/// The head of a request, the state of its handler, and a larger buffer while its body is read.
const REQUEST_BYTES: usize = 32 << 10;
/// A body is reserved in steps of this size.
const BODY_STEP_BYTES: usize = 16 << 10;
/// The most that libraries collect of a body: one gRPC message. Routes that take more reserve it themselves.
const COLLECTED_BYTES_MAX: usize = 4 << 20;

/// Reserved memory, which is released when this is dropped.
pub type Reservation = Box<dyn Debug + Send + Sync>;

/// Where listeners reserve their buffers.
pub trait BufferMemory: Debug + Send + Sync {
    /// Reserves memory without waiting; none if there is not enough.
    fn reserve(&self, bytes: usize) -> Option<Reservation>;
}

/// Grants everything, for tools and tests.
#[derive(Debug)]
pub(super) struct Uncounted;

impl BufferMemory for Uncounted {
    fn reserve(&self, _bytes: usize) -> Option<Reservation> {
        Some(Box::new(()))
    }
}

/// Why a request is refused, or its body ends early.
#[derive(Debug, thiserror::Error)]
#[error("no memory is free for the request, try again later or raise VIVACE_MEMORY_LIMIT")]
pub(super) struct NoMemory;

/// The memory of one request. It outlives the body, because the handler keeps what it has decoded.
#[derive(Debug)]
pub(super) struct RequestMemory {
    memory: Arc<dyn BufferMemory>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    reservations: Vec<Reservation>,
    body_bytes: usize,
}

impl RequestMemory {
    pub(super) fn new(memory: &Arc<dyn BufferMemory>) -> Result<Arc<Self>, NoMemory> {
        let reservations = vec![memory.reserve(REQUEST_BYTES).ok_or(NoMemory)?];
        let state = Mutex::new(State { reservations, body_bytes: 0 });
        Ok(Arc::new(Self { memory: Arc::clone(memory), state }))
    }

    /// Counts bytes of the body that have arrived.
    pub(super) fn add_body(&self, bytes: usize) -> Result<(), NoMemory> {
        let mut state = self.state.lock();
        let reserved = state.body_bytes.next_multiple_of(BODY_STEP_BYTES);
        state.body_bytes = state.body_bytes.saturating_add(bytes).min(COLLECTED_BYTES_MAX);

        let lacking = state.body_bytes.next_multiple_of(BODY_STEP_BYTES) - reserved;
        if lacking > 0 {
            state.reservations.push(self.memory.reserve(lacking).ok_or(NoMemory)?);
        }
        Ok(())
    }
}
