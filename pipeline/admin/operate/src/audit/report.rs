//! The report of an audit, and its exit code.

use std::collections::BTreeMap;

use serde::Serialize;
use vivace_block_builder::{BuildError, TopicMatch};
use vivace_digest::DigestError;
use vivace_ledger::{Entry, EntryBody, PartitionState};
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos, causes};

use crate::LogUnavailable;

/// Most findings of a kind that are listed; others are counted.
const LISTED_MAX: usize = 50;

/// Most quarantined records that are listed; others are counted.
const QUARANTINED_MAX: usize = 1000;

/// Result of the audit of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// No rule is broken.
    Clean,
    /// The check was incomplete.
    Unknown,
    /// A rule is broken.
    Violated,
}

impl Verdict {
    pub(super) const fn of(violations: &Findings, unknown: &Findings) -> Self {
        match (violations.is_empty(), unknown.is_empty()) {
            (false, _) => Self::Violated,
            (true, false) => Self::Unknown,
            (true, true) => Self::Clean,
        }
    }
}

/// Findings of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// The first of them.
    pub listed: Vec<String>,
    /// How many there are besides.
    pub more: u64,
}

impl Findings {
    pub(crate) fn add(&mut self, finding: String) {
        if self.listed.len() < LISTED_MAX {
            self.listed.push(finding);
        } else {
            self.more += 1;
        }
    }

    /// Whether nothing was found.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }
}

/// Rejected records, completely or partly: invalid ones, and those on which work failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quarantined {
    /// The first of them, and why.
    pub records: BTreeMap<Offset, String>,
    /// How many there are besides.
    pub more: u64,
}

impl Quarantined {
    /// Adds the rejected records of an entry.
    pub(crate) fn note(&mut self, body: &EntryBody) {
        let rejected = match body {
            EntryBody::Ingested { rejected, .. } => rejected,
            EntryBody::Replayed { offsets, rejected, .. } => {
                // The records were read again; those that failed again are named again.
                self.records.retain(|offset, _| !offsets.contains(*offset));
                rejected
            }
            // From here on, offsets are those of another topic.
            EntryBody::Recreated { .. } => return *self = Self::default(),
            EntryBody::Compacted { .. }
            | EntryBody::Expired { .. }
            | EntryBody::Lost { .. }
            | EntryBody::Discarded { .. }
            | EntryBody::Redacted { .. } => return,
        };
        for rejected in rejected.iter().filter(|rejected| !rejected.is_damaged()) {
            if self.records.len() < QUARANTINED_MAX {
                self.records.insert(rejected.offset, rejected.reason.clone());
            } else {
                self.more += 1;
            }
        }
    }

    /// How many there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.records.len() as u64 + self.more
    }
}

/// The report of a partition.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionReport {
    /// Which.
    pub partition: Partition,
    /// Entries of its chain.
    pub entries: u64,
    /// Its generation.
    pub generation: u32,
    /// The first offset that no entry accounts for.
    pub end: Offset,
    /// Live blocks.
    pub blocks: u64,
    /// Spans in them.
    pub rows: u64,
    /// Size of their files in bytes.
    pub bytes: u64,
    /// Offsets that were deleted or damaged before they were ingested, since the chain began.
    pub lost_offsets: u64,
    /// Rejected records that no replay has ingested since.
    pub quarantined: Quarantined,
    /// Superseded blocks of earlier generations.
    pub kept: u64,
    /// Broken rules.
    pub violations: Findings,
    /// Parts that could not be checked.
    pub unknown: Findings,
    /// Problems that break no rule.
    pub warnings: Findings,
    /// When the last redaction was listed.
    #[serde(skip)]
    pub(crate) last_redaction: Option<UnixNanos>,
}

impl PartitionReport {
    pub(crate) fn new(partition: Partition) -> Self {
        Self {
            partition,
            entries: 0,
            generation: 0,
            end: Offset::ZERO,
            blocks: 0,
            rows: 0,
            bytes: 0,
            lost_offsets: 0,
            quarantined: Quarantined::default(),
            kept: 0,
            violations: Findings::default(),
            unknown: Findings::default(),
            warnings: Findings::default(),
            last_redaction: None,
        }
    }

    /// The result.
    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        Verdict::of(&self.violations, &self.unknown)
    }

    /// Counts the records that the ingester found damaged.
    pub(crate) fn note_damaged_records(&mut self, entry: &Entry) {
        let EntryBody::Ingested { rejected, .. } = &entry.body else { return };
        for record in rejected.iter().filter(|record| record.is_damaged()) {
            self.lost_offsets += 1;
            self.warnings.add(format!(
                "entry {}: offset {} was damaged in the log on {}, and its spans are lost",
                entry.sequence,
                record.offset,
                entry.written.date()
            ));
        }
    }

    /// No answer depends on a digest, but a deep audit that passes means that no stored byte is damaged.
    pub(crate) fn note_digest(&mut self, fault: &DigestError, deep: bool) {
        let finding = format!("{}; queries read blocks instead, which is slower", causes(fault));
        if deep && matches!(fault, DigestError::Damaged { .. }) {
            self.violations.add(format!("{finding}. Delete the file, and the compactor replaces it"));
        } else {
            self.warnings.add(finding);
        }
    }

    pub(crate) fn tell(&mut self, state: &PartitionState) {
        self.entries = state.sequence();
        self.generation = state.generation();
        self.end = state.end();
        self.blocks = state.live().len() as u64;
        self.rows = state.live().iter().map(|block| block.rows).sum();
        self.bytes = state.live().iter().map(|block| block.bytes).sum();
        self.lost_offsets += state.totals().lost_offsets;
        self.kept = state.superseded().len() as u64;
    }

    pub(crate) fn compare_records(&mut self, compared: Result<TopicMatch, BuildError>) {
        match compared {
            Ok(TopicMatch::Same | TopicMatch::Unknown) => {}
            Ok(TopicMatch::Truncated(cut)) => {
                self.violations.add(format!(
                    "the topic lost offsets {}, and no ingester has noted that yet",
                    cut.offsets
                ));
            }
            Ok(TopicMatch::Other) => self.violations.add(
                "the topic is not the one that was ingested; `vivace replay --new-topic` confirms a new one"
                    .into(),
            ),
            Err(error) => self.unknown.add(causes(&error)),
        }
    }

    /// Compares the chain with the topic: it cannot be ahead, and offsets that the topic lost before they were ingested
    /// are lost. The watermarks must be read after the chain.
    pub(crate) fn compare_log(
        &mut self,
        state: &PartitionState,
        log: Result<Option<OffsetRange>, LogUnavailable>,
    ) {
        let end = state.end();
        let log = match log {
            Ok(Some(log)) => log,
            Ok(None) => return,
            Err(error) => return self.unknown.add(causes(&error)),
        };
        if end > log.end {
            self.violations
                .add(format!("it ends at offset {end}, but the topic holds only {log}: another topic?"));
        } else if end < log.start {
            let lost = OffsetRange::new(end, log.start);
            self.warnings
                .add(format!("offsets {lost} were deleted from the topic before they were ingested"));
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_ledger::Rejected;

    use super::*;

    fn ingested(offsets: std::ops::Range<u64>, reasons: &[(u64, &str)]) -> EntryBody {
        let rejected = |(offset, reason): &(u64, &str)| Rejected {
            offset: Offset(*offset),
            reason: (*reason).into(),
            spans: 0,
        };
        EntryBody::Ingested {
            offsets: OffsetRange::new(Offset(offsets.start), Offset(offsets.end)),
            blocks: vec![],
            rejected: reasons.iter().map(rejected).collect(),
            last: None,
        }
    }

    #[test]
    fn quarantined_records_are_noted_until_a_replay_takes_them_in() {
        let mut quarantined = Quarantined::default();
        quarantined.note(&ingested(0..10, &[(3, "quarantined: it panicked"), (4, "no OTLP")]));
        quarantined.note(&ingested(10..20, &[(12, "quarantined: it panicked")]));
        let offsets = |quarantined: &Quarantined| quarantined.records.keys().map(|offset| offset.0).collect();
        let noted: Vec<u64> = offsets(&quarantined);
        assert_eq!((noted, quarantined.count()), (vec![3, 4, 12], 3));
        quarantined.note(&EntryBody::Replayed {
            generation: 1,
            offsets: OffsetRange::new(Offset(0), Offset(10)),
            inputs: vec![],
            outputs: vec![],
            abandoned: vec![],
            rejected: vec![],
            last: None,
            reason: "mended".into(),
        });
        let noted: Vec<u64> = offsets(&quarantined);
        assert_eq!(noted, [12]);
    }
}
