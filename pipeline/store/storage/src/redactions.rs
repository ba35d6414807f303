//! The files of the journal of redactions: their names and their format.
//! Does not own: writing them, and removing the traces (`vivace_operate`).
//! Guarantee: a file has only tenants and trace ids, never a query or a reason.

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::{TenantId, TooNew, TraceId};

/// The top-level folder of the bucket that has the journal.
pub const FOLDER: &str = "redactions";

const VERSION: u32 = 1;
const VERSION_PREFIX: &str = "vivace-redaction ";
const CHECKSUM_PREFIX: &str = "crc32c ";
/// Ending of the file that a redaction writes before it changes a block.
pub const STARTED: &str = ".started";
/// Ending of the file that it writes after it has deleted the old blocks.
pub const FINISHED: &str = ".finished";

/// The ids of traces to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedactedTraces {
    by_tenant: BTreeMap<TenantId, BTreeSet<[u8; 16]>>,
    /// Ids that were given without a tenant. A backup may have tenants that the ledger no longer has.
    of_all_tenants: BTreeSet<[u8; 16]>,
}

/// Why a file of the journal cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// A newer release has written it.
    #[error("{0}")]
    TooNew(TooNew),
    /// It is damaged, as the text says.
    #[error("{0}")]
    Damaged(String),
}

impl JournalError {
    fn damaged(problem: impl ToString) -> Self {
        Self::Damaged(problem.to_string())
    }
}

impl RedactedTraces {
    /// Adds the traces of another redaction.
    pub fn extend(&mut self, other: Self) {
        self.of_all_tenants.extend(other.of_all_tenants);
        for (tenant, ids) in other.by_tenant {
            self.by_tenant.entry(tenant).or_default().extend(ids);
        }
    }

    /// Adds a trace of one tenant, or of all.
    pub fn insert(&mut self, tenant: Option<&TenantId>, id: [u8; 16]) {
        match tenant {
            Some(tenant) => self.by_tenant.entry(tenant.clone()).or_default().insert(id),
            None => self.of_all_tenants.insert(id),
        };
    }

    /// Whether it has this trace of the tenant.
    pub fn contains(&self, tenant: &TenantId, id: &[u8; 16]) -> bool {
        self.of_all_tenants.contains(id) || self.by_tenant.get(tenant).is_some_and(|ids| ids.contains(id))
    }

    /// Whether it has this trace of any tenant.
    pub fn contains_id(&self, id: &[u8; 16]) -> bool {
        self.of_all_tenants.contains(id) || self.by_tenant.values().any(|ids| ids.contains(id))
    }

    /// Whether any of the traces may belong to the tenant.
    pub fn concerns(&self, tenant: &TenantId) -> bool {
        !self.of_all_tenants.is_empty() || self.by_tenant.contains_key(tenant)
    }

    /// The number of traces.
    pub fn len(&self) -> usize {
        self.of_all_tenants.len() + self.by_tenant.values().map(BTreeSet::len).sum::<usize>()
    }

    /// Whether it has no trace.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The content of a file.
    pub fn encode(&self) -> String {
        let mut text = format!("{VERSION_PREFIX}{VERSION}\n");
        for id in &self.of_all_tenants {
            text += &format!("{}\n", TraceId::from_bytes(*id));
        }
        for (tenant, ids) in &self.by_tenant {
            for id in ids {
                text += &format!("{} {tenant}\n", TraceId::from_bytes(*id));
            }
        }

        let checksum = checksum_line(&text);
        text + &checksum
    }

    /// Reads a file of the journal.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn decode(file: &[u8]) -> Result<Self, JournalError> {
        let text = std::str::from_utf8(file).map_err(|_| JournalError::damaged("it is not UTF-8"))?;
        let version = text.lines().next().and_then(|line| line.strip_prefix(VERSION_PREFIX));
        let version = version
            .and_then(|version| version.parse().ok())
            .ok_or_else(|| JournalError::damaged("it has no version"))?;
        TooNew::check(version, VERSION).map_err(JournalError::TooNew)?;

        let (content, checksum) =
            text.split_at(text.rfind(CHECKSUM_PREFIX).ok_or_else(|| JournalError::damaged("it is cut off"))?);
        if checksum != checksum_line(content) {
            return Err(JournalError::damaged("its checksum is wrong"));
        }

        let mut traces = Self::default();
        for line in content.lines().skip(1) {
            let (id, tenant) = match line.split_once(' ') {
                Some((id, tenant)) => (id, Some(tenant.parse::<TenantId>().map_err(JournalError::damaged)?)),
                None => (line, None),
            };
            let id = id.parse::<TraceId>().map_err(JournalError::damaged)?;
            traces.insert(tenant.as_ref(), *id.as_bytes());
        }
        Ok(traces)
    }
}

fn checksum_line(content: &str) -> String {
    format!("{CHECKSUM_PREFIX}{:08x}\n", crc32c::crc32c(content.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> RedactedTraces {
        let mut traces = RedactedTraces::default();
        traces.insert(None, [1; 16]);
        traces.insert(Some(&"shop".parse().unwrap()), [2; 16]);
        traces
    }

    #[test]
    fn a_file_has_a_version_ids_tenants_and_a_checksum() {
        let file = example().encode();
        let ones = "01".repeat(16);
        let twos = "02".repeat(16);
        assert!(file.starts_with(&format!("vivace-redaction 1\n{ones}\n{twos} shop\ncrc32c ")), "{file}");

        let decoded = RedactedTraces::decode(file.as_bytes()).unwrap();
        assert_eq!(decoded, example());
        let other = "other".parse().unwrap();
        assert!(decoded.contains(&other, &[1; 16]) && !decoded.contains(&other, &[2; 16]));
    }

    #[test]
    fn damaged_and_newer_files_are_refused() {
        let file = example().encode().into_bytes();
        for position in 0..file.len() {
            assert!(RedactedTraces::decode(&file[..position]).is_err(), "cut off at {position}");

            let mut damaged = file.clone();
            damaged[position] ^= 1;
            assert!(RedactedTraces::decode(&damaged).is_err(), "byte {position} is wrong");
        }

        let newer = RedactedTraces::decode(b"vivace-redaction 2\n").unwrap_err().to_string();
        assert!(newer.contains("upgrade"), "{newer}");
    }
}
