//! The entries of caches outside of the process: a part of a file, with the proof that it is this part.
//! Owns: cutting ranges into entries, their names and their format. Does not own: where they are kept.
//! Guarantee: an entry that is cut off, damaged or of another part counts as missing.

use std::ops::Range;

use bytes::Bytes;
use object_store::path::Path;
use xxhash_rust::xxh3::xxh3_128;

/// Longest part of a file in an entry. With its key it fits into an item of memcached, which has 1 MiB by default.
const PART_BYTES_MAX: u64 = 1_000_000;
const CHECKSUM_BYTES: usize = 4;

/// The part of a file that an entry has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Key {
    text: String,
    part_bytes: usize,
}

impl Key {
    pub(super) fn new(path: &Path, part: &Range<u64>) -> Self {
        let part_bytes = usize::try_from(part.end - part.start).unwrap_or(usize::MAX);
        Self { text: format!("{path} {}-{}\n", part.start, part.end), part_bytes }
    }

    /// A short name. If two keys have the same by chance, the entry says whose it is.
    pub(super) fn name(&self) -> u128 {
        xxh3_128(self.text.as_bytes())
    }

    /// An entry: a checksum of the rest, the key, the part.
    pub(super) fn encode(&self, part: &[u8]) -> Bytes {
        let mut entry = Vec::with_capacity(CHECKSUM_BYTES + self.text.len() + part.len());
        entry.extend_from_slice(&[0; CHECKSUM_BYTES]);
        entry.extend_from_slice(self.text.as_bytes());
        entry.extend_from_slice(part);
        let checksum = crc32c::crc32c(&entry[CHECKSUM_BYTES..]);
        entry[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
        entry.into()
    }

    /// The part in an entry; none unless everything is right.
    pub(super) fn decode(&self, entry: &Bytes) -> Option<Bytes> {
        let (checksum, rest) = entry.split_first_chunk::<CHECKSUM_BYTES>()?;
        let part = rest.strip_prefix(self.text.as_bytes())?;
        let right = part.len() == self.part_bytes && crc32c::crc32c(rest) == u32::from_le_bytes(*checksum);
        right.then(|| entry.slice(entry.len() - part.len()..))
    }
}

/// Cuts a range of a file into parts for one entry each.
pub(super) fn parts(range: &Range<u64>) -> impl Iterator<Item = Range<u64>> + use<> {
    let Range { start, end } = range.clone();
    let starts = (start..end).step_by(PART_BYTES_MAX as usize);
    starts.map(move |start| start..end.min(start + PART_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(path: &str, part: Range<u64>) -> Key {
        Key::new(&Path::from(path), &part)
    }

    #[test]
    fn ranges_are_cut_into_parts_that_fit() {
        let cut = |range| parts(&range).collect::<Vec<_>>();
        assert_eq!((cut(7..7).len(), cut(7..8).len()), (0, 1));
        assert_eq!(cut(5..2_000_006), [5..1_000_005, 1_000_005..2_000_005, 2_000_005..2_000_006]);
    }

    #[test]
    fn only_the_right_part_is_accepted() {
        let own = key("a/b.parquet", 10..15);
        let entry = own.encode(b"12345");
        assert_eq!(own.decode(&entry).as_deref(), Some(b"12345".as_slice()));
        for other in [key("a/b.parquet", 10..16), key("a/b.parquet", 11..15), key("a/c.parquet", 10..15)] {
            assert_eq!(other.decode(&entry), None, "{other:?}");
            assert_ne!(other.name(), own.name());
        }
        for length in 0..entry.len() {
            assert_eq!(own.decode(&entry.slice(..length)), None, "cut off at {length}");
        }
        for flipped in 0..entry.len() {
            let mut damaged = entry.to_vec();
            damaged[flipped] ^= 1;
            assert_eq!(own.decode(&damaged.into()), None, "byte {flipped} is wrong");
        }
    }
}
