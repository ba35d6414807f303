//! The id of an incident: `20261230-0825-1f3a9c`.
//! It has the minute of its start in UTC, and a hash of its service and kind.
//! So an incident can be found again without any record, also if a later look puts its start a little earlier.

use std::ops::Range;

use vivace_api::changes::{Change, ChangeKind, START_SLACK_MS};
use vivace_model::UnixNanos;
use vivace_model::time_units::MILLISECOND;
use xxhash_rust::xxh3::xxh3_64;

use super::AROUND_START;
use crate::namesakes::ServiceKey;

const MINUTE_FORMAT: &str = "%Y%m%d-%H%M";
const HASHES_LENGTH: usize = 6;

/// What an id says.
#[derive(Clone, Debug)]
pub struct IncidentId {
    text: String,
    pub(super) start: UnixNanos,
    service_hash: String,
}

impl IncidentId {
    /// None if it is no id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (minute, hashes) = text.rsplit_once('-')?;
        let time = jiff::civil::DateTime::strptime(MINUTE_FORMAT, minute).ok()?;
        let nanos = jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_nanosecond();

        let is_hash = hashes.len() == HASHES_LENGTH && hashes.bytes().all(|digit| digit.is_ascii_hexdigit());
        let service_hash = is_hash.then(|| hashes[..4].to_owned())?;
        Some(Self { text: text.to_owned(), start: UnixNanos(nanos.try_into().ok()?), service_hash })
    }

    /// As links have it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The range from a little before its start on.
    #[must_use]
    pub fn range_until(&self, end: UnixNanos) -> Range<UnixNanos> {
        self.start.min(end).before(AROUND_START)..end
    }

    /// The incident with this id, or else that of its service which began nearest to it. Its source may have moved to
    /// another service, which then affects the first.
    pub(super) fn select(&self, incidents: Vec<Change>) -> Option<Change> {
        let start_ms = self.start.0 / MILLISECOND;
        let is_candidate = |change: &Change| {
            let mut services = change.affected.iter().chain([&change.service]);
            let time = change.since_ms.saturating_sub(START_SLACK_MS)..change.until_ms.unwrap_or(u64::MAX);
            time.contains(&start_ms) && services.any(|service| hash_of_service(service) == self.service_hash)
        };
        let distance = |change: &Change| (!self.is_alike(change), change.since_ms.abs_diff(start_ms));
        incidents.into_iter().filter(is_candidate).min_by_key(distance)
    }

    /// Whether an incident has its service, kind and operation.
    pub(super) fn is_alike(&self, change: &Change) -> bool {
        let hashes = &self.text[self.text.len() - HASHES_LENGTH..];
        change.id.as_ref().is_some_and(|id| id.ends_with(hashes))
    }
}

/// The id of an incident that is seen for the first time.
pub(super) fn incident_id(
    start: u64,
    service: &ServiceKey,
    kind: ChangeKind,
    operation: Option<&str>,
) -> String {
    let time = jiff::Timestamp::from_nanosecond(start.into()).expect("64 bits end in the year 2554");
    format!("{}-{}", time.strftime(MINUTE_FORMAT), hashes(service, kind, operation))
}

/// The last part of an id.
pub(super) fn hashes(service: &ServiceKey, kind: ChangeKind, operation: Option<&str>) -> String {
    let namespace = service.namespace_text().unwrap_or_default();
    let rest = xxh3_64(format!("{namespace}{kind:?} {}", operation.unwrap_or_default()).as_bytes()) & 0xff;
    format!("{}{rest:02x}", hash_of_service(&service.name.text))
}

fn hash_of_service(service: &str) -> String {
    format!("{:04x}", xxh3_64(service.as_bytes()) & 0xffff)
}
