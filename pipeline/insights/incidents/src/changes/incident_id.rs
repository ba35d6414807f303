//! Reads the id of an incident: `20261230-0825-1f3a9c`. It has the minute of its start and a hash of a service.
//! So a link finds its incident without any record.

use std::ops::Range;
use std::time::Duration;

use vivace_detector::{HOUR, Incident, Minute, service_hash};
use vivace_model::UnixNanos;

use super::counting::minute_of;

/// The time before its start that is shown of an incident.
const AROUND_START: Duration = Duration::from_mins(30);
/// Maximum time by which the minute in an id may precede the start of its incident. A replay may find a later start.
const START_SLACK: Minute = 2 * HOUR;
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
    pub(super) fn select(&self, incidents: Vec<Incident>) -> Option<Incident> {
        let start = minute_of(self.start.0);

        let candidates = incidents.into_iter().filter(|incident| {
            let own = incident.service().map_or("", |service| service.name.as_str());
            let mut services =
                incident.symptoms().map(|symptom| symptom.key.service.name.as_str()).chain([own]);
            let is_near = (incident.since.saturating_sub(START_SLACK)..=incident.until).contains(&start)
                && !incident.is_harmless()
                && services.any(|name| service_hash(name) == self.service_hash);
            is_near || incident.has_id(&self.text)
        });
        candidates.min_by_key(|incident| (!incident.has_id(&self.text), incident.since.abs_diff(start)))
    }
}
