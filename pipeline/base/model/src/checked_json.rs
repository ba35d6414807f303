//! JSON files with a checksum: the JSON, then its CRC-32C as 32 bytes of white space.
//!
//! The checksum is not a field, so it covers the exact bytes of a value of any shape. Every JSON parser skips it.
//!
//! Guarantee: [`from_slice`] detects any flipped bit. A file without a checksum is valid, but no flip makes one: a byte
//! of the checksum that stops being white space is a syntax error.

use serde::de::Error as _;
use serde::{Deserialize, Serialize};

/// The length of the checksum: a byte for each bit, the highest first. A space is 0, and a tab is 1.
const CHECKSUM_BYTES: usize = 32;

/// Encodes a value, and appends the checksum.
///
/// # Errors
/// As [`serde_json::to_vec`].
pub fn to_vec<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(value).map(with_checksum)
}

/// Appends the checksum to encoded JSON.
#[must_use]
pub fn with_checksum(mut json: Vec<u8>) -> Vec<u8> {
    json.extend(encode_checksum(crc32c::crc32c(&json)));
    json
}

/// Verifies the checksum of a file, if it has one, and decodes the file.
///
/// # Errors
/// If the checksum does not match, and as [`serde_json::from_slice`].
pub fn from_slice<'a, T: Deserialize<'a>>(file: &'a [u8]) -> serde_json::Result<T> {
    let mut verifier = Verifier::default();
    verifier.update(file);
    verifier.finish()?;
    serde_json::from_slice(file)
}

/// Verifies a file that arrives in chunks. The caller must also parse the file to its end.
#[derive(Debug, Default)]
pub struct Verifier {
    /// The CRC of all bytes before `tail`.
    crc: u32,
    /// The last bytes so far, which may be the checksum.
    tail: Vec<u8>,
}

impl Verifier {
    /// Adds the next chunk.
    pub fn update(&mut self, chunk: &[u8]) {
        let excess = (self.tail.len() + chunk.len()).saturating_sub(CHECKSUM_BYTES);
        let from_tail = excess.min(self.tail.len());
        let (content, rest) = chunk.split_at(excess - from_tail);

        self.crc = crc32c::crc32c_append(self.crc, &self.tail[..from_tail]);
        self.crc = crc32c::crc32c_append(self.crc, content);
        self.tail.drain(..from_tail);
        self.tail.extend_from_slice(rest);
    }

    /// Compares the checksum, if the file has one.
    ///
    /// # Errors
    /// If it does not match.
    pub fn finish(&self) -> serde_json::Result<()> {
        let has_checksum = self.tail.len() == CHECKSUM_BYTES && self.tail.iter().all(u8::is_ascii_whitespace);
        if has_checksum && self.tail != encode_checksum(self.crc) {
            return Err(serde_json::Error::custom("its checksum does not match"));
        }
        Ok(())
    }
}

fn encode_checksum(crc: u32) -> [u8; CHECKSUM_BYTES] {
    std::array::from_fn(|bit| if (crc << bit) >> 31 == 0 { b' ' } else { b'\t' })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn value() -> Value {
        json!({"version": 1, "tenant": "single-tenant", "offsets": [17, 4096]})
    }

    #[test]
    fn the_format_is_as_documented() {
        // The check value of CRC-32C.
        let checksum = format!("{:032b}", 0xe306_9283_u32).replace('0', " ").replace('1', "\t");
        assert_eq!(to_vec(&123_456_789).unwrap(), format!("123456789{checksum}").as_bytes());
    }

    #[test]
    fn files_are_read_with_and_without_a_checksum() {
        let file = to_vec(&value()).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&file).unwrap(), value());

        for file in [file, value().to_string().into(), format!("{:#}\n", value()).into()] {
            assert_eq!(from_slice::<Value>(&file).unwrap(), value());
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let file = to_vec(&value()).unwrap();
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(from_slice::<Value>(&damaged).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn the_size_of_chunks_makes_no_difference() {
        let intact = to_vec(&value()).unwrap();
        let mut damaged = intact.clone();
        damaged[3] ^= 1;

        for (file, is_intact) in [(intact, true), (damaged, false)] {
            for bytes in 1..=file.len() {
                let mut verifier = Verifier::default();
                file.chunks(bytes).for_each(|chunk| verifier.update(chunk));
                assert_eq!(verifier.finish().is_ok(), is_intact, "chunks of {bytes}");
            }
        }
    }
}
