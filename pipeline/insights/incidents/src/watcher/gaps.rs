//! Fills the gaps in a tenant's records, newest first, so that no page has to replay them. It sends nothing.
//! Does not own: the replay (`changes`).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use vivace_api::answers::IncidentAnswer;
use vivace_model::{TenantId, UnixNanos, causes};

use super::notices::millis;
use super::records::TenantRecords;
use super::retention;
use super::shared::{Shared, TURN_EVERY};
use crate::changes::{FilledGap, Recorded, Watch};

/// The interval of looking for a gap. While there are any, each round is followed by one, which takes a few seconds.
pub(super) const FILL_EVERY: Duration = Duration::from_mins(15);

/// Replays the newest gap, if there is one. A replay that fails or runs out of time goes on in the next attempt.
pub(super) async fn replay_newest(
    shared: &Shared,
    tenant: &TenantId,
    watch: &Watch,
    records: &TenantRecords,
    answers: Arc<[IncidentAnswer]>,
) -> Result<Option<FilledGap>, String> {
    // The state replaces the incidents of the snapshot from then on.
    let end = records.recent().map(|recent| UnixNanos::from_millis(millis(recent.since)));
    let Some((start, end)) = retention::first_span(&shared.api.engine, tenant).zip(end) else {
        return Ok(None);
    };
    let time = start..end;
    let recorded = Recorded {
        incidents: records.incidents().cloned().collect(),
        identities: records.identities().cloned().collect(),
        watched: records.watched(&time),
        sent: records.sent(),
        answers,
        ..Recorded::default()
    };

    let _permit = shared.looks.acquire().await;
    let filled = timeout(TURN_EVERY, Box::pin(watch.fill_gap(recorded, time))).await;
    filled.map_err(|elapsed| causes(&elapsed))?.map_err(|error| causes(&error))
}
