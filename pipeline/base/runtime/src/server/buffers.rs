//! What the buffers of a connection take, and those of a request with its body.
//! Owns: how much is reserved, and for how long. Does not own: making room (`pool`), the memory of responses (their
//! routes). docs/design/ports.md has the measurements.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::pool::{NoMemory, Place};

/// An HTTP/1 connection without its read buffer: its task, the buffer for the heads of responses, and one request.
const HTTP1_BYTES: usize = 16 << 10;
/// An HTTP/2 connection without its read buffer: its task, its write buffer, and the tables of headers and streams.
/// That covers one request, too: acknowledgements never touch three of the write buffer's four pages.
const HTTP2_BYTES: usize = 26 << 10;
/// The keys and buffers of TLS.
const TLS_BYTES: usize = 6 << 10;
/// The read buffer of a new connection. Large heads enlarge it for good, as do bodies on a port's first connections.
pub(super) const READ_BUFFER_BYTES: usize = 8 << 10;
/// The head of each further request of a connection, and the state of its handler.
const REQUEST_BYTES: usize = 16 << 10;
/// A body is reserved in steps of this size.
const BODY_STEP_BYTES: usize = 16 << 10;
/// The most that libraries collect of a body: one gRPC message. Routes that take more reserve it themselves.
const COLLECTED_BYTES_MAX: usize = 4 << 20;

/// The buffers of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Buffers {
    pub(super) has_tls: bool,
    pub(super) is_http2: bool,
    pub(super) read_buffer_bytes: usize,
}

impl Buffers {
    /// Those of a new connection. Until its first bytes arrive, it counts as the larger protocol.
    pub(super) const fn new(has_tls: bool) -> Self {
        Self { has_tls, is_http2: true, read_buffer_bytes: READ_BUFFER_BYTES }
    }

    pub(super) const fn bytes(self) -> usize {
        let protocol = if self.is_http2 { HTTP2_BYTES } else { HTTP1_BYTES };
        let tls = if self.has_tls { TLS_BYTES } else { 0 };
        protocol + tls + self.read_buffer_bytes
    }
}

/// The memory of one request. It outlives the body, because the handler keeps what it has decoded.
#[derive(Debug)]
pub(super) struct RequestMemory {
    place: Arc<Place>,
    head_bytes: usize,
    /// Bytes of the body that have arrived, and have a reservation.
    body_bytes: AtomicUsize,
}

impl RequestMemory {
    /// The memory of a request whose head is covered by the buffers of its connection.
    pub(super) fn covered(place: &Arc<Place>) -> Arc<Self> {
        Arc::new(Self { place: Arc::clone(place), head_bytes: 0, body_bytes: AtomicUsize::new(0) })
    }

    /// The memory of a request beside others of its connection.
    pub(super) fn further(place: &Arc<Place>) -> Result<Arc<Self>, NoMemory> {
        place.reserve(REQUEST_BYTES)?;
        Ok(Arc::new(Self {
            place: Arc::clone(place),
            head_bytes: REQUEST_BYTES,
            body_bytes: AtomicUsize::new(0),
        }))
    }

    /// Counts bytes of the body that have arrived. Only the reader of the body calls it.
    pub(super) fn add_body(&self, bytes: usize) -> Result<(), NoMemory> {
        let before = self.body_bytes.load(Relaxed);
        let after = before.saturating_add(bytes).min(COLLECTED_BYTES_MAX);

        let lacking = after.next_multiple_of(BODY_STEP_BYTES) - before.next_multiple_of(BODY_STEP_BYTES);
        if lacking > 0 {
            self.place.reserve(lacking)?;
        }
        self.body_bytes.store(after, Relaxed);
        Ok(())
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        let bytes = self.head_bytes + self.body_bytes.get_mut().next_multiple_of(BODY_STEP_BYTES);
        if bytes > 0 {
            self.place.correct(bytes, 0);
        }
    }
}
