//! The compression of batches: the one that is set, or else the best that brokers take.
//! Guarantee: a process only steps down, from zstd to lz4 to none, so an append is repeated twice at most.

use parking_lot::Mutex;
use rdkafka::error::RDKafkaErrorCode;
use tracing::warn;

use super::client::COMPRESSED_ONE_IN;
use crate::{Compression, NewRecord};

/// Records of this size are checked for repetitions, in a sample from their middle.
const SAMPLED_RECORD_BYTES: usize = 64 << 10;
const SAMPLE_BYTES: usize = 8 << 10;

/// The compression of all producer clients of a log.
pub(super) struct Codec {
    current: Mutex<Compression>,
    is_set: bool,
}

impl Codec {
    pub(super) fn new(set: Option<Compression>) -> Self {
        Self { current: Mutex::new(set.unwrap_or(Compression::Zstd)), is_set: set.is_some() }
    }

    pub(super) fn current(&self) -> Compression {
        *self.current.lock()
    }

    /// Whether these records get lz4 although zstd is in use. zstd shrinks a repetitive value several thousand times,
    /// and a reader decompresses a whole fetch at once: a backlog of them would take gigabytes. lz4 stays below 255:1.
    pub(super) fn needs_lz4(&self, records: &[NewRecord]) -> bool {
        let is_repetitive = |NewRecord { value, .. }: &NewRecord| {
            value.len() >= SAMPLED_RECORD_BYTES
                && lz4_flex::block::compress(&value[value.len() / 2..][..SAMPLE_BYTES]).len()
                    < SAMPLE_BYTES / COMPRESSED_ONE_IN as usize
        };
        !self.is_set && self.current() == Compression::Zstd && records.iter().any(is_repetitive)
    }

    /// Takes the error that brokers gave for a batch with the compression `used`. True if another one may succeed.
    pub(super) fn step_down(&self, used: Compression, error: RDKafkaErrorCode) -> bool {
        // Event Hubs answer with the last. A broker that cannot load its native library for zstd answers `Unknown`.
        use RDKafkaErrorCode::{Unknown, UnsupportedCompressionType, UnsupportedForMessageFormat};
        let next = match (used, error) {
            _ if self.is_set => return false,
            (Compression::Zstd, Unknown | UnsupportedCompressionType | UnsupportedForMessageFormat) => {
                Compression::Lz4
            }
            (Compression::Lz4, UnsupportedCompressionType | UnsupportedForMessageFormat) => Compression::None,
            _ => return false,
        };
        let mut current = self.current.lock();
        if [used, Compression::Zstd].contains(&*current) {
            *current = next;
            let (used, next) = (used.name(), next.name());
            warn!(%error, "brokers refuse {used}; going on as with VIVACE_KAFKA_COMPRESSION={next}");
        }
        true
    }
}
