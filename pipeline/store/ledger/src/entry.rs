//! The format of ledger entries. `docs/reference/formats/ledger.md` describes it for other readers.

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, TooNew, UnixNanos, checked_json};

use crate::{BlockMeta, Violation};

/// Version of the entry format. Raise it with each new kind of entry, and when the meaning of a field changes.
/// Readers ignore unknown fields, so an optional field needs no new version.
pub(crate) const ENTRY_VERSION: u32 = 1;

/// One numbered entry of a chain, as it lies in object storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Version of the format.
    pub version: u32,
    /// Number in the chain, from 1.
    pub sequence: u64,
    /// The spans topic.
    pub topic: String,
    /// The partition whose chain it is.
    pub partition: Partition,
    /// UUID of the attempt that wrote it: identifies a writer's own entry if the response was lost.
    pub writer: String,
    /// The `writer` of the entry before it, which ties it to its chain. Absent in the first entry, and in those of
    /// versions that did not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// When it was written, by the writer's clock.
    pub written: UnixNanos,
    /// The change.
    pub body: EntryBody,
}

/// The change that an entry makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum EntryBody {
    /// The records of these offsets are stored in these blocks, except for the rejected ones. Written by an ingester.
    Ingested {
        /// The offsets, all tenants'; starts where the chain ends.
        offsets: OffsetRange,
        /// The blocks made of them, at least one per tenant that has spans there.
        blocks: Vec<BlockMeta>,
        /// Rejected records, or spans of them.
        rejected: Vec<Rejected>,
        /// Fingerprint of the last of these records.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last: Option<Fingerprint>,
    },
    /// The inputs are replaced by the outputs. Written by a compactor.
    Compacted {
        /// Live blocks that are retired.
        inputs: Vec<BlockId>,
        /// The new blocks. They have the same spans, except for those counted below.
        outputs: Vec<BlockMeta>,
        /// Duplicate spans that were dropped.
        duplicates: u64,
        /// Expired spans that were dropped.
        expired: u64,
    },
    /// The blocks are expired. Written by a compactor.
    Expired {
        /// Live blocks that are retired.
        blocks: Vec<BlockId>,
    },
    /// Records of these offsets were deleted from the topic before they were ingested. Written by an ingester.
    Lost {
        /// The offsets; starts where the chain ends.
        offsets: OffsetRange,
    },
    /// The records of these offsets were read from the topic again, and new blocks replace the old ones: a new
    /// generation. The old blocks are superseded and stay until they are discarded. Written by an operator.
    Replayed {
        /// The new generation: the previous one plus 1.
        generation: u32,
        /// The offsets, of all tenants; starts at the chain's end or before it, and may move the end.
        offsets: OffsetRange,
        /// Live blocks that are retired: all blocks of these offsets, and the abandoned ones.
        inputs: Vec<BlockId>,
        /// The blocks made of these offsets.
        outputs: Vec<BlockMeta>,
        /// Inputs without a replacement: neither their files nor their records exist any more.
        abandoned: Vec<BlockId>,
        /// Rejected records, or spans of them.
        rejected: Vec<Rejected>,
        /// Fingerprint of the last of these records.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last: Option<Fingerprint>,
        /// The operator's reason.
        reason: String,
    },
    /// Offsets have another meaning from here on: a new generation. All blocks stay live. Written by an operator if the
    /// topic was recreated, by an ingester if it lost its end.
    Recreated {
        /// The new generation, which is also the incarnation of all blocks from now on.
        generation: u32,
        /// The new end of the chain: the first offset of the new topic that is not ingested.
        end: Offset,
        /// Why.
        reason: String,
        /// Set if the topic lost its end: its records below `end` are the ingested ones.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        truncation: Option<Truncation>,
    },
    /// Superseded blocks are discarded; their files may be deleted. Written by an operator.
    Discarded {
        /// The blocks.
        blocks: Vec<BlockId>,
    },
    /// The inputs are replaced by outputs without the redacted traces. Written by an operator.
    Redacted {
        /// Live blocks that are retired.
        inputs: Vec<BlockId>,
        /// The new blocks with the remaining spans.
        outputs: Vec<BlockMeta>,
        /// Spans of the redacted traces.
        removed: u64,
        /// Spans left out because an equal one is in the outputs.
        duplicates: u64,
        /// The operator's reason.
        reason: String,
    },
}

/// The records that a topic lost at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truncation {
    /// The ingested offsets that it lost. Their spans stay in blocks; what came after them is gone.
    pub offsets: OffsetRange,
    /// Fingerprint of the record before them, unless an earlier entry has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<Fingerprint>,
}

/// Identifies a record, to detect whether the topic is still the one that was ingested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The record's timestamp.
    pub timestamp: UnixNanos,
    /// CRC-32C of its value.
    pub crc: u32,
}

impl EntryBody {
    /// The offsets of entries that always extend the chain.
    #[must_use]
    pub const fn offsets(&self) -> Option<OffsetRange> {
        match self {
            Self::Ingested { offsets, .. } | Self::Lost { offsets } => Some(*offsets),
            Self::Compacted { .. }
            | Self::Expired { .. }
            | Self::Replayed { .. }
            | Self::Recreated { .. }
            | Self::Discarded { .. }
            | Self::Redacted { .. } => None,
        }
    }

    /// The blocks that the entry makes live.
    #[must_use]
    pub fn added(&self) -> &[BlockMeta] {
        match self {
            Self::Ingested { blocks, .. }
            | Self::Compacted { outputs: blocks, .. }
            | Self::Replayed { outputs: blocks, .. }
            | Self::Redacted { outputs: blocks, .. } => blocks,
            Self::Expired { .. } | Self::Lost { .. } | Self::Recreated { .. } | Self::Discarded { .. } => &[],
        }
    }

    /// The live blocks that the entry retires.
    #[must_use]
    pub fn removed(&self) -> &[BlockId] {
        match self {
            Self::Compacted { inputs: blocks, .. }
            | Self::Expired { blocks }
            | Self::Replayed { inputs: blocks, .. }
            | Self::Redacted { inputs: blocks, .. } => blocks,
            Self::Ingested { .. } | Self::Lost { .. } | Self::Recreated { .. } | Self::Discarded { .. } => {
                &[]
            }
        }
    }
}

/// A rejected record, or one with rejected spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejected {
    /// The record.
    pub offset: Offset,
    /// Why.
    pub reason: String,
    /// Rejected spans; 0 if unknown.
    pub spans: u64,
}

impl Rejected {
    /// Prefix of the reason of quarantined records.
    pub const QUARANTINED: &str = "quarantined: ";
    /// The reason of a record that the log could not read, also on Kafka. Stored entries fix its wording.
    pub const DAMAGED: &str = "lost: damaged in the embedded log";

    /// Whether the record is lost because it was damaged. The topic of rejected records does not have it.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.reason == Self::DAMAGED
    }

    /// Whether the record was quarantined because work on it failed. It may be valid and ingestible after a fix.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.reason.starts_with(Self::QUARANTINED)
    }
}

/// An entry to be appended. It has a UUID, so that appending it again after [`crate::LedgerError::Unavailable`] cannot
/// add it twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    body: EntryBody,
    writer: String,
}

impl Proposal {
    /// A proposal with a new UUID, made of 16 random bytes (an argument, so that simulations are reproducible).
    #[must_use]
    pub fn new(body: EntryBody, random: [u8; 16]) -> Self {
        Self { body, writer: uuid::Builder::from_random_bytes(random).into_uuid().to_string() }
    }

    /// The change of the entry.
    #[must_use]
    pub const fn body(&self) -> &EntryBody {
        &self.body
    }

    /// The UUID of the attempt, [`Entry::writer`] of the entry.
    #[must_use]
    pub fn writer(&self) -> &str {
        &self.writer
    }
}

impl Entry {
    pub(crate) fn encode(&self) -> Vec<u8> {
        checked_json::to_vec(self).expect("an entry has only string keys and plain values")
    }

    /// Decodes an entry. The rules check whether it belongs to its place.
    pub(crate) fn decode(json: &[u8]) -> Result<Self, Violation> {
        let parsed = checked_json::from_slice::<Self>(json);
        // Check the version first: a newer format would only give an obscure parse error.
        let version = parsed.as_ref().map_or_else(|_| version_of(json), |entry| Some(entry.version));
        TooNew::check(version.unwrap_or(ENTRY_VERSION), ENTRY_VERSION)?;
        let entry = parsed.map_err(|error| Violation::Unreadable { reason: error.to_string() })?;
        match Uuid::parse_str(&entry.writer) {
            Ok(_) => Ok(entry),
            Err(_) => Err(Violation::Writer { writer: entry.writer }),
        }
    }
}

/// The version that JSON of any format names, unless it is damaged.
pub(crate) fn version_of(json: &[u8]) -> Option<u32> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u32,
    }
    checked_json::from_slice::<Versioned>(json).ok().map(|found| found.version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{block, entry, ingested};

    #[test]
    fn json_is_as_documented() {
        let rejected = vec![Rejected { offset: Offset(3), reason: "truncated".into(), spans: 2 }];
        let offsets = OffsetRange::new(Offset(0), Offset(9));
        let entry =
            entry(1, EntryBody::Ingested { offsets, blocks: vec![block(1, 0..9)], rejected, last: None });
        let json: serde_json::Value = serde_json::from_slice(&entry.encode()).unwrap();
        assert_eq!(json["version"], 1);
        assert_eq!(json["sequence"], 1);
        assert_eq!(json["topic"], "vivace.spans");
        assert_eq!(json["partition"], 0);
        assert_eq!(json["body"]["kind"], "ingested");
        assert_eq!(json["body"]["offsets"]["end"], 9);
        assert_eq!(json["body"]["blocks"][0]["tenant"], "single-tenant");
        assert_eq!(json["body"]["rejected"][0]["reason"], "truncated");
        assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
    }

    #[test]
    fn json_of_a_merge_says_what_was_left_out() {
        let (inputs, outputs) = (vec![block(1, 0..9).id], vec![block(2, 0..9)]);
        let body = EntryBody::Compacted { inputs, outputs, duplicates: 3, expired: 4 };
        let json: serde_json::Value = serde_json::from_slice(&entry(1, body).encode()).unwrap();
        assert_eq!(json["body"]["kind"], "compacted");
        assert_eq!(json["body"]["inputs"][0], block(1, 0..9).id.to_string());
        assert_eq!(json["body"]["outputs"][0]["rows"], 10);
        assert_eq!((&json["body"]["duplicates"], &json["body"]["expired"]), (&3.into(), &4.into()));
    }

    #[test]
    fn unreadable_json_is_refused() {
        let whole = entry(1, EntryBody::Lost { offsets: OffsetRange::new(Offset(0), Offset(9)) });
        let json = whole.encode();
        for length in 0..json.trim_ascii_end().len() {
            assert!(matches!(Entry::decode(&json[..length]), Err(Violation::Unreadable { .. })), "{length}");
        }
        let nameless = Entry { writer: String::new(), ..whole };
        assert_eq!(Entry::decode(&nameless.encode()), Err(Violation::Writer { writer: String::new() }));
    }

    #[test]
    fn every_flipped_bit_is_damage() {
        let json = entry(1, ingested(vec![block(1, 0..9)], 0..9)).encode();
        for bit in 0..json.len() * 8 {
            let mut damaged = json.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(Entry::decode(&damaged), Err(Violation::Unreadable { .. })), "bit {bit}");
        }
    }

    #[test]
    fn additional_fields_are_ignored_and_newer_versions_refused() {
        let offsets = OffsetRange::new(Offset(0), Offset(9));
        let known = entry(
            1,
            EntryBody::Ingested { offsets, blocks: vec![block(1, 0..9)], rejected: vec![], last: None },
        );
        let mut json: serde_json::Value = serde_json::from_slice(&known.encode()).unwrap();
        for place in ["", "/body", "/body/offsets", "/body/blocks/0"] {
            json.pointer_mut(place).unwrap()["later"] = true.into();
        }
        assert_eq!(Entry::decode(json.to_string().as_bytes()), Ok(known));
        let too_new = |found| Err(Violation::TooNew(TooNew { found, known: 1 }));
        json["version"] = 2.into();
        assert_eq!(Entry::decode(json.to_string().as_bytes()), too_new(2));
        assert_eq!(Entry::decode(br#"{"version": 3, "surprise": true}"#), too_new(3));
    }

    #[test]
    fn proposals_are_named_by_their_random_bytes() {
        let body = EntryBody::Expired { blocks: vec![] };
        assert_ne!(Proposal::new(body.clone(), [1; 16]).writer(), Proposal::new(body, [2; 16]).writer());
    }
}
