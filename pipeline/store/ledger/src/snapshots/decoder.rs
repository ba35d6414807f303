//! Decodes a snapshot while it arrives, so that neither its JSON nor its unpacked blocks are in memory at once.
//! Owns: finding the three lists of blocks in the JSON. Their items are decoded one by one, and all else at the end.

use std::ops::Range;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use vivace_model::checked_json::Verifier;
use vivace_model::{Partition, UnixNanos};

use crate::account::Account;
use crate::entry::version_of;
use crate::state::{Folded, List};
use crate::{BlockMeta, PartitionState, Retired, Violation};

/// Version of the snapshot format. Raise it with every change of the state, unless that only adds a field whose absence
/// from stored snapshots has a safe meaning.
pub(super) const SNAPSHOT_VERSION: u32 = 1;
/// Most bytes of JSON besides the blocks that are decoded.
const REST_BYTES_MAX: u64 = 4 << 20;

#[derive(Deserialize)]
struct Read {
    version: u32,
    state: Folded,
}

pub(crate) struct Decoder {
    /// Has the blocks so far.
    state: PartitionState,
    /// Received and not decoded yet.
    pending: Vec<u8>,
    verifier: Verifier,
    outline: Outline,
}

/// The JSON without the items of the lists.
#[derive(Default)]
struct Outline {
    json: Vec<u8>,
    /// The last string, as a range of `json`.
    string: Range<usize>,
    in_string: bool,
    escaped: bool,
    depth: usize,
    in_state: bool,
    /// The list that is open.
    list: Option<List>,
}

impl Decoder {
    pub(crate) fn new(topic: &str, partition: Partition, account: &Account) -> Self {
        let state = PartitionState::counted(topic, partition, account);
        Self { state, pending: Vec::new(), verifier: Verifier::default(), outline: Outline::default() }
    }

    /// Adds the next bytes of the snapshot.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.verifier.update(bytes);
        self.pending.extend_from_slice(bytes);
    }

    pub(crate) const fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// Decodes what is pending, except for an incomplete block at its end.
    pub(crate) fn decode_pending(&mut self) -> Result<(), Violation> {
        let mut rest = self.pending.as_slice();
        loop {
            if let Some(list) = self.outline.list {
                let added =
                    take_blocks(&mut rest, list).and_then(|blocks| self.state.restore_blocks(list, blocks));
                added.map_err(|violation| {
                    other_version(version_of(&[&self.outline.json[..], b"]}}"].concat())).unwrap_or(violation)
                })?;
                if rest.first() != Some(&b']') {
                    break;
                }
            }
            let Some(byte) = rest.split_off_first() else { break };
            self.outline.push(*byte);
        }
        self.pending.drain(..self.pending.len() - rest.len());
        match (self.outline.json.len() + self.pending.len()) as u64 {
            0..=REST_BYTES_MAX => Ok(()),
            bytes => Err(Violation::TooLarge { bytes, bytes_max: REST_BYTES_MAX }),
        }
    }

    /// The state, if all that was received is a valid snapshot of this number.
    pub(crate) fn finish(mut self, sequence: u64) -> Result<PartitionState, Violation> {
        self.verifier.finish().map_err(unreadable)?;
        self.decode_pending()?;

        // The checksum at the end is that of the whole snapshot, not of the outline.
        let json = self.outline.json.trim_ascii_end();
        let parsed = serde_json::from_slice::<Read>(json);
        let version = parsed.as_ref().map_or_else(|_| version_of(json), |read| Some(read.version));
        other_version(version).map_or(Ok(()), Err)?;
        self.state.restore(parsed.map_err(unreadable)?.state, sequence)
    }
}

impl Outline {
    fn push(&mut self, byte: u8) {
        let end = self.json.len();
        self.json.push(byte);
        match byte {
            _ if self.escaped => self.escaped = false,
            b'"' if self.in_string => (self.in_string, self.string.end) = (false, end),
            _ if self.in_string => self.escaped = byte == b'\\',
            b'"' => (self.in_string, self.string) = (true, end + 1..end + 1),
            b'{' | b'[' => {
                self.depth += 1;
                match (self.depth, byte, &self.json[self.string.clone()]) {
                    (2, _, key) => self.in_state = key == b"state",
                    (3, b'[', b"live") if self.in_state => self.list = Some(List::Live),
                    (3, b'[', b"retired") if self.in_state => self.list = Some(List::Retired),
                    (3, b'[', b"kept") if self.in_state => self.list = Some(List::Superseded),
                    _ => {}
                }
            }
            b'}' | b']' => (self.depth, self.list) = (self.depth.saturating_sub(1), None),
            _ => {}
        }
    }
}

/// Takes the complete items of a list from the start of `rest`. Only retired blocks have a time.
fn take_blocks(rest: &mut &[u8], list: List) -> Result<Vec<Retired>, Violation> {
    let timeless = |block: Arc<BlockMeta>| Retired { block, at: UnixNanos(0) };
    let next = || match list {
        List::Retired => take_item(rest),
        List::Live | List::Superseded => take_item(rest).map(|block| block.map(timeless)),
    };
    std::iter::from_fn(next).collect()
}

/// `None` at the end of the list, or if the next item is incomplete.
fn take_item<T: DeserializeOwned>(rest: &mut &[u8]) -> Option<Result<T, Violation>> {
    while let [b',' | b' ' | b'\t' | b'\r' | b'\n', after @ ..] = *rest {
        *rest = after;
    }
    rest.first().filter(|byte| **byte != b']')?;
    let mut items = serde_json::Deserializer::from_slice(rest).into_iter();
    let item = items.next().filter(|item| !item.as_ref().is_err_and(serde_json::Error::is_eof))?;
    *rest = &rest[items.byte_offset()..];
    Some(item.map_err(unreadable))
}

/// It goes before other errors: another format would only give an obscure one.
fn other_version(version: Option<u32>) -> Option<Violation> {
    version.filter(|version| *version != SNAPSHOT_VERSION).map(|found| Violation::Version { found })
}

fn unreadable(error: serde_json::Error) -> Violation {
    Violation::Unreadable { reason: error.to_string() }
}
