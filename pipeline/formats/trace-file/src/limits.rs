//! The resource limits for reading one file.

use std::cell::Cell;
use std::fmt;

use vivace_model::ByteSize;

/// Largest part that cannot be divided: a span, a trace in Jaeger's JSON, a data frame, a line of a container.
pub(crate) const UNDIVIDED_MAX: ByteSize = ByteSize::mib(128);
/// Most compressions, encodings and framings within each other.
pub(crate) const LAYERS_MAX: usize = 9;

/// The limits of reading one file. By default there are none.
pub struct ReadLimits<'a> {
    /// A larger message is divided. Fields that follow its spans then come too late for them.
    pub(crate) part_bytes: usize,
    bytes_max: u64,
    bytes_by_layer: [Cell<u64>; LAYERS_MAX],
    reserve: &'a dyn Fn(usize) -> bool,
    /// Memory that stays in use from one step to the next.
    retained: Cell<usize>,
    /// Memory of the copies of the zip archives that are being read.
    pub(crate) archive_memory: Cell<usize>,
    is_stopped: Cell<bool>,
}

impl<'a> ReadLimits<'a> {
    /// Reading stops after `bytes_max` decompressed bytes, or when `reserve` refuses the memory of the next step.
    pub fn new(bytes_max: u64, reserve: &'a dyn Fn(usize) -> bool) -> Self {
        Self {
            part_bytes: 16 << 20,
            bytes_max,
            bytes_by_layer: Default::default(),
            reserve,
            retained: Cell::new(0),
            archive_memory: Cell::new(0),
            is_stopped: Cell::new(false),
        }
    }

    /// Whether the file has exceeded `bytes_max`.
    pub fn is_too_large(&self) -> bool {
        self.bytes_by_layer.iter().any(|bytes| bytes.get() > self.bytes_max)
    }

    pub(crate) fn count(&self, layer: usize, bytes: usize) {
        self.bytes_by_layer[layer].update(|before| before + bytes as u64);
        if self.is_too_large() {
            self.stop();
        }
    }

    pub(crate) fn set_retained(&self, memory: usize) {
        self.retained.set(memory);
    }

    /// Whether a step that needs this much memory may begin.
    pub(crate) fn allows(&self, memory: usize) -> bool {
        if !self.is_stopped() && !(self.reserve)(self.retained.get() + self.archive_memory.get() + memory) {
            self.stop();
        }
        !self.is_stopped()
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.set(true);
    }

    pub(crate) const fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }
}

impl Default for ReadLimits<'_> {
    fn default() -> Self {
        Self::new(u64::MAX, &|_| true)
    }
}

impl fmt::Debug for ReadLimits<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limits").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}
