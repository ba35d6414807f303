//! A look-ahead buffer over a stream. An error ends the stream like the end of a file, so that all bytes before it are
//! still used.

use std::io::{self, Read};

use crate::limits::ReadLimits;

const CHUNK_BYTES: u64 = 64 << 10;
/// Memory for each buffered byte: itself, its copy in an envelope, and its protobuf.
pub(crate) const MEMORY_FACTOR: usize = 4;

pub(crate) struct Window<'a> {
    input: &'a mut dyn Read,
    limits: &'a ReadLimits<'a>,
    layer: usize,
    buffer: Vec<u8>,
    /// Where the unread bytes begin in the buffer.
    start: usize,
    has_ended: bool,
    /// Where they begin in the stream.
    pub(crate) offset: u64,
    pub(crate) error: Option<io::Error>,
}

impl<'a> Window<'a> {
    pub(crate) fn new(input: &'a mut dyn Read, limits: &'a ReadLimits<'a>, layer: usize) -> Self {
        Self { input, limits, layer, buffer: Vec::new(), start: 0, has_ended: false, offset: 0, error: None }
    }

    /// The unread bytes: at least `bytes` of them, unless the stream ends before.
    pub(crate) fn ahead(&mut self, bytes: usize) -> &[u8] {
        while self.buffer.len() - self.start < bytes && !self.has_ended {
            self.read_chunk();
        }
        &self.buffer[self.start..]
    }

    /// Consumes bytes that [`Self::ahead`] has returned.
    pub(crate) fn advance(&mut self, bytes: usize) -> &[u8] {
        self.start += bytes;
        self.offset += bytes as u64;
        &self.buffer[self.start - bytes..self.start]
    }

    fn read_chunk(&mut self) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let before = self.buffer.len();
        if self.limits.allows(before * MEMORY_FACTOR) {
            self.error = (&mut self.input).take(CHUNK_BYTES).read_to_end(&mut self.buffer).err();
        }
        let read = self.buffer.len() - before;
        self.limits.count(self.layer, read);
        self.has_ended = (read as u64) < CHUNK_BYTES;
    }
}

impl Read for Window<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.ahead(1).read(out)?;
        self.advance(read);
        Ok(read)
    }
}
