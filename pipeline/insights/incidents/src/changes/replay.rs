//! Finds the incidents of a time that has no records.
//! Owns: where a replay begins, and its cache. A replay that runs out of time leaves checkpoints for the next.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use vivace_detector::{DAY, HOUR, Incident, Minute, NORM_AFTER};
use vivace_query::QueryError;
use vivace_summaries::Scope;
use xxhash_rust::xxh3::xxh3_128;

use super::counting::{complete_minutes, hour_of};
use super::reader::{Checkpoints, Normals, Reader};
use super::survey::{Depth, SharedNames, Survey};
use super::totals::Totals;
use crate::records::Detection;

/// The minutes before the first UTC day of a time that are judged, too. Any older incident has become the norm, so all
/// ranges show the same incidents.
const WARM_UP: Minute = NORM_AFTER + DAY;
/// Maximum number of points of the warm-up, and of a day that is replayed whole. They take a few seconds.
pub(super) const POINTS_MAX: u64 = 1_500_000;

/// A replay that is about to begin.
pub(super) struct Replay {
    depth: Depth,
    /// By the hour.
    totals: Totals,
    /// The part of the wanted time that it covers.
    pub(super) time: Range<Minute>,
    /// The first minute that it judges.
    pub(super) origin: Minute,
    /// Whether a day has too many points.
    pub(super) is_large: bool,
}

/// How far a replay has come.
#[derive(Serialize, Deserialize)]
struct State {
    checkpoints: Checkpoints,
    closed: Vec<Incident>,
}

/// The names under which the states of a replay are cached.
struct CacheKeys {
    replay: String,
    fingerprints: BTreeMap<Minute, u64>,
}

impl Replay {
    /// Plans to replay a time. Of a large tenant, that covers only the last hours.
    pub(super) async fn plan(scope: &Scope, depth: Depth, wanted: Range<Minute>) -> Result<Self, QueryError> {
        Self::plan_last(scope, depth, wanted, Minute::MAX).await
    }

    /// The same for only the last minutes of the time. It also covers those that its warm-up judges.
    pub(super) async fn plan_last(
        scope: &Scope,
        depth: Depth,
        wanted: Range<Minute>,
        minutes: Minute,
    ) -> Result<Self, QueryError> {
        let first_day = wanted.start.max(wanted.end.saturating_sub(minutes)) / DAY * DAY;
        let earliest = first_day.saturating_sub(WARM_UP);
        let totals = depth.totals(scope, &(earliest..wanted.end)).await?;

        let affordable = totals.start_within(POINTS_MAX, wanted.end);
        let is_large = affordable + DAY > wanted.end;
        let origin = if is_large { affordable } else { totals.start_within(POINTS_MAX, first_day) };
        let origin = origin.max(earliest).min(hour_of(wanted.end).saturating_sub(HOUR));

        let time = wanted.start.max(origin)..wanted.end;
        let origin = origin.max(totals.first().unwrap_or(hour_of(wanted.end)));
        Ok(Self { depth, totals, time, origin, is_large })
    }

    /// About how many points it judges, with those of its warm-up.
    pub(super) fn points(&self) -> u64 {
        self.totals.points(1).range(hour_of(self.origin)..).map(|(_, points)| points).sum()
    }

    /// The incidents from its origin on, as they were known at its end.
    pub(super) async fn run(&self, scope: &Scope, normals: &Normals) -> Result<Vec<Incident>, QueryError> {
        let end = self.time.end;
        let Some(first_hour) = self.totals.first() else { return Ok(Vec::new()) };

        // The requests of one page wait for each other here, and then find the result in the cache.
        let _turn = scope.engine.memo_turn(&scope.caller, &self.origin.to_string()).await?;
        let shared_names = SharedNames::of(scope, &self.totals, end).await?;
        let survey = Survey::of(scope, self.depth, shared_names, &(first_hour..end), 0).await?;
        survey.note_limits(scope, &self.time);

        let repairs = scope.engine.repairs_fingerprint(&scope.caller)?;
        let (_, losses) = complete_minutes(scope, &(first_hour..end));
        let replay = format!(
            "{} {repairs} {losses:?} {survey:?} {normals:?} {:?}",
            self.origin,
            Detection::of(scope).ignored
        );
        let keys = CacheKeys {
            replay: format!("replay {:x}", xxh3_128(replay.as_bytes())),
            fingerprints: self.totals.fingerprints(),
        };

        let part = scope.part();
        let mut state = self.latest_state(scope, &keys).await?;
        let mut reader = Reader::new(scope, survey);
        while state.checkpoints.next < end {
            let read_until = reader.read_some(&part, &self.totals, state.checkpoints.next..end).await?;

            // The next request has a later end, and its last hour has more spans.
            for until in [read_until.min(hour_of(end).saturating_sub(HOUR)), read_until] {
                state.closed.extend(reader.advance(&mut state.checkpoints, until, normals).await?);
                if part.warnings().is_empty() {
                    scope.remember(&keys.at(state.checkpoints.next), &state).await?;
                }
            }
        }
        scope.note_part(&part);

        state
            .closed
            .extend(state.checkpoints.open().filter(|incident| reader.is_credible(incident)).cloned());
        Ok(state.closed)
    }

    async fn latest_state(&self, scope: &Scope, keys: &CacheKeys) -> Result<State, QueryError> {
        let mut minute = self.time.end;
        while minute > self.origin {
            if let Some(state) = scope.recall(&keys.at(minute)).await? {
                return Ok(state);
            }
            minute = hour_of(minute - 1);
        }
        Ok(State { checkpoints: Checkpoints::at(self.origin), closed: Vec::new() })
    }
}

impl CacheKeys {
    /// Any span that is added to the time before the minute changes it.
    fn at(&self, minute: Minute) -> String {
        let fingerprint = self.fingerprints.range(..minute).next_back().map_or(0, |(_, hash)| *hash);
        format!("{} {minute} {fingerprint:x}", self.replay)
    }
}
