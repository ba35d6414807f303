//! The incidents that a view shows: the records of the watched time, and a replay of the rest.
//! Guarantee: a masked caller gets nothing of a record but its id.

mod gaps;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use vivace_api::answers::IncidentAnswer;
use vivace_api::changes::Change;
use vivace_api::changes::NOTHING_COMPARED;
use vivace_detector::{DAY, Ending, HOUR, Identity, Incident, Minute};
use vivace_model::UnixNanos;
use vivace_query::{QueryError, rfc_3339};
use vivace_summaries::Scope;
use vivace_summaries::timeline::millis;

pub use self::gaps::FilledGap;
pub(super) use self::gaps::fill_gap;
use super::counting::{aggregate, hour_of, judged_until, minute_of, nanos_of};
use super::incident_id::IncidentId;
use super::reader::{Normals, normals};
use super::replay::Replay;
use super::survey::Depth;
use super::totals::Totals;
use super::{concern, details, ignores};
use crate::records::{Detection, Recorded, Stall, time_of};

/// What an answer says if it does not cover all its time.
const EARLIER_NOT_READ: &str = "earlier incidents may be missing";
/// And if it does not reach its end.
const NEWEST_NOT_READ: &str = "the newest incidents may be missing";
/// And if it has to show a record in place of what was known at its end.
const LATER_FIGURES: &str = "the figures of some incidents include the time after the range";
/// Records stand for the present if they end at most this many minutes before it. Stored rollups trail the clock.
const RECORDS_LAG_MAX: Minute = 8;
/// The same while the watcher keeps up, and so judges each minute within the next. Beyond it, the watcher trails.
const USUAL_LAG_MAX: Minute = 1;
/// How long before the present a live view's range may end. Such a view shows the mute that was just given.
const LIVE_LAG_MAX: Duration = Duration::from_mins(2);
/// Maximum number of minutes in which incidents are looked for.
const TIME_MAX: Minute = 400 * DAY;
/// The points that a page replays at most. They take under a second.
const PAGE_POINTS_MAX: u64 = 100_000;
/// What a page says of the time that it does not replay.
const NOT_JUDGED: &str = "some incidents may be missing";
/// The minutes after the start of an incident in which its id is looked up: first a short time, in which most end.
const LOOKUP_TIMES: [Minute; 2] = [HOUR, 8 * DAY];

/// What is known about the incidents of a range.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) incidents: Vec<Incident>,
    /// They concern all services and environments.
    pub(super) stalls: Vec<Stall>,
    /// The incidents of alerts.
    pub(super) alerts: Vec<Change>,
    /// The end of the time that the watcher or a replay has judged.
    pub(super) judged_until_ms: Option<u64>,
    /// Whether that is minutes before the end of the range.
    pub(super) is_trailing: bool,
}

impl Findings {
    /// Runs a query that a view needs. What stops the watcher stops that query, too. So it is optional while people
    /// must learn of an open incident, of a stall, or that the watcher trails.
    pub(super) async fn optional_in_trouble<T>(
        &self,
        scope: &Scope,
        loss: &'static str,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<Option<T>, QueryError> {
        let is_in_trouble = self.is_trailing
            || self.alerts.iter().any(|alert| alert.trouble)
            || self.stalls.iter().any(|stall| stall.until_ms.is_none())
            || self.incidents.iter().any(|incident| incident.ending.is_none() && !incident.is_harmless());

        if is_in_trouble { Ok(scope.optional(loss, query).await) } else { query.await.map(Some) }
    }
}

/// How much of the unwatched time a view replays.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replaying {
    /// The last day at most, and only if that is quick. The watcher fills the gaps.
    Quickly,
    All,
}

/// The incidents of a time.
struct Search<'a> {
    /// Of all environments.
    scope: &'a Scope,
    time: Range<Minute>,
    recorded: Recorded,
    normals: Normals,
    replaying: Replaying,
    /// The end of the time that it has replayed.
    replayed_until: Option<Minute>,
}

/// The incidents of the range, as they were known at its end. With a service, only those that it causes or suffers
/// from.
pub async fn incidents_in(scope: &Scope, service: Option<&str>) -> Result<Vec<Incident>, QueryError> {
    Ok(findings_in(scope, service, 0, Replaying::All).await?.incidents)
}

/// The same with those that ended within `lookback` nanoseconds of the range's end, and how far the range was judged.
pub(super) async fn findings_in(
    scope: &Scope,
    service: Option<&str>,
    lookback: u64,
    replaying: Replaying,
) -> Result<Findings, QueryError> {
    let is_wanted = |incident: &Incident| service.is_none_or(|name| involves(incident, name));
    let mut found = Box::pin(search(scope, lookback, replaying, &is_wanted)).await?;
    Box::pin(concern::retain(scope, &mut found.incidents)).await;

    // An alert without an environment concerns all.
    found.alerts.retain(|alert| {
        let environments = scope.resources.environment().zip(alert.environment.as_deref());
        service.is_none_or(|name| alert.service == name)
            && environments.is_none_or(|(shown, own)| shown == own)
    });
    Ok(found)
}

async fn search(
    scope: &Scope,
    lookback: u64,
    replaying: Replaying,
    is_wanted: &(dyn Fn(&Incident) -> bool + Sync),
) -> Result<Findings, QueryError> {
    let end = judged_until(scope);
    let range_start = minute_of(scope.range.start.0);
    let start =
        range_start.min(end.saturating_sub(minute_of(lookback).max(1))).max(end.saturating_sub(TIME_MAX));
    if end <= DAY {
        return Ok(Findings::default());
    }

    let all = scope.part().in_environment(None).estimating(false).extrapolating(true);
    let recorded = recorded(scope, time_of(&(start..end + 1))).await;
    let normals = normals(scope, &recorded.answers, end);
    let mut search =
        Search { scope: &all, time: start..end, recorded, normals, replaying, replayed_until: None };
    let (mut records, mut replayed) = Box::pin(search.run()).await?;

    let is_shown = |incident: &Incident| {
        let shown_since = if incident.is_harmless() { range_start } else { start };
        let last = if incident.ending == Some(Ending::Recovered) {
            Some(incident.until)
        } else {
            incident.closed_at
        };
        last.is_none_or(|last| last > shown_since)
            && scope.resources.environment().is_none_or(|name| incident.environment.as_deref() == Some(name))
            && is_wanted(incident)
    };
    records.retain(is_shown);
    replayed.retain(is_shown);
    replayed.extend(Box::pin(search.replay_cut_records(&mut records)).await);
    Box::pin(details::add(&all, &mut replayed)).await;
    Box::pin(ignores::mark(&all, &mut replayed, &search.recorded.answers)).await;
    scope.note_warnings_of(&all);

    replayed.extend(records);
    Ok(search.findings(replayed))
}

/// Makes the answer say if no span of the last days has its environment, which is then probably misspelt.
pub(super) async fn check_environment(scope: &Scope) {
    let Some(name) = scope.resources.environment() else { return };
    let time = minute_of(scope.range.start.0.min(scope.range.end.0))..minute_of(scope.range.end.0) + 1;
    let time = time.start.max(time.end.saturating_sub(TIME_MAX))..time.end;

    let local = scope.without_remote().in_environment(Some(name));
    let totals = scope.optional("the environment is not checked", Depth::Days.totals(&local, &time)).await;
    if totals.is_some_and(|totals| totals.senders.is_empty()) {
        scope.note_unsent(format!("{NOTHING_COMPARED}: no span has the environment {name:?}"));
    }
}

/// The stall of the watcher with an id.
pub(super) async fn find_stall(scope: &Scope, id: &IncidentId) -> Option<Stall> {
    let stalls = recorded(scope, scope.range.end..scope.range.end).await.stalls;
    stalls.into_iter().rfind(|stall| stall.id() == id.as_str())
}

/// The incident of an alert with an id.
pub(super) async fn find_alert(scope: &Scope, id: &IncidentId) -> Option<Change> {
    let alerts = recorded(scope, scope.range.end..scope.range.end).await.alerts;
    alerts.into_iter().find(|alert| alert.id.as_deref() == Some(id.as_str()))
}

/// The incident with an id, and how far it was judged unless it is over. The range of the scope does not matter.
pub(super) async fn find(scope: &Scope, id: &IncidentId) -> Result<Findings, QueryError> {
    let now = scope.now();
    let mut found = None;
    let mut present = Findings::default();
    let records = recorded(scope, id.range_until(now)).await.incidents;
    let record = records.into_iter().find(|record| record.has_id(id.as_str()));

    for length in LOOKUP_TIMES {
        let recorded_end = record.as_ref().map(|record| record.closed_at.map_or(now.0, nanos_of));
        let end =
            now.min(UnixNanos(id.start.0.saturating_add(nanos_of(length)).max(recorded_end.unwrap_or(0))));
        let is_wanted = |incident: &Incident| record.is_none() || incident.has_id(id.as_str());
        let findings =
            Box::pin(search(&scope.during(id.range_until(end)), 0, Replaying::All, &is_wanted)).await?;
        found = id.select(findings.incidents).or(found);

        let is_over =
            found.as_ref().is_some_and(|incident| incident.ending.is_some() && incident.has_id(id.as_str()));
        if is_over {
            break;
        }
        if end == now {
            present.judged_until_ms = findings.judged_until_ms;
            present.is_trailing = findings.is_trailing;
            break;
        }
    }

    // A link that was sent still opens after back-filled spans have disproved its incident.
    if let Some(own) = found.take_if(|incident| incident.has_id(id.as_str())).or(record) {
        return Ok(Findings { incidents: vec![own], ..present });
    }

    if let Some(nearest) = &mut found {
        nearest.aliases.push(std::mem::replace(&mut nearest.id, id.as_str().to_owned()));
    }
    Ok(Findings { incidents: Vec::from_iter(found), ..present })
}

/// The time whose answers and stalls a view shows: the end of its range, or the present if it is live.
pub(super) fn present_ms(scope: &Scope) -> u64 {
    let now = scope.engine.now();
    if now.since(scope.range.end) <= LIVE_LAG_MAX { now } else { scope.range.end }.as_millis()
}

/// What people have said about the incidents of the caller's tenant.
pub(crate) async fn answers(scope: &Scope) -> Result<Arc<[IncidentAnswer]>, QueryError> {
    Ok(recorded(scope, scope.range.end..scope.range.end).await.answers)
}

/// Several tenants have no common records. Without records, all time is replayed.
async fn recorded(scope: &Scope, time: Range<UnixNanos>) -> Recorded {
    let (Some(records), [tenant]) = (&Detection::of(scope).records, scope.caller.tenants()) else {
        return Recorded::default();
    };
    let read = scope.optional(
        "recorded incidents and mutes are not known",
        records.read(tenant, time, scope.engine.now()),
    );
    let mut recorded = read.await.unwrap_or_default();
    scope.note_damaged_records(std::mem::take(&mut recorded.damage));

    recorded.stalls.retain(|stall| !stall.is_abandoned(scope.engine.now().as_millis()));
    recorded.identities.extend(recorded.incidents.iter().map(Incident::identity));
    if scope.caller.is_masked() {
        return Recorded {
            identities: recorded.identities,
            stalls: recorded.stalls,
            answers: recorded.answers,
            ..Recorded::default()
        };
    }
    recorded
}

fn involves(incident: &Incident, service: &str) -> bool {
    incident.cause.culprits.iter().any(|culprit| culprit.service().name == service)
        || incident.symptoms().any(|symptom| symptom.key.service.name == service)
}

impl Search<'_> {
    /// The records that hold, and the incidents that only a replay has.
    async fn run(&mut self) -> Result<(Vec<Incident>, Vec<Incident>), QueryError> {
        let end = self.time.end;
        let unwatched = Box::pin(self.unwatched()).await;
        let mut records: Vec<_> =
            self.recorded.incidents.iter().filter_map(|record| record.as_of(end)).collect();

        let mut replayed = Vec::new();
        if let Some(unwatched) = unwatched {
            let (time, incidents) = Box::pin(self.replay(unwatched, &records)).await?;
            replayed = incidents;
            self.replayed_until = (time != (0..0)).then_some(time.end);
            adopt_ids(&mut replayed, &self.recorded.identities);
            self.join(&mut records, &mut replayed, &time);
        }

        // The watcher learns of an answer only in its next round.
        accept_normals(&mut records, &self.normals);
        Ok((records, replayed))
    }

    fn findings(&self, incidents: Vec<Incident>) -> Findings {
        let judged_until = self.judged_until();
        Findings {
            incidents,
            stalls: self.stalls(),
            alerts: self.alerts(),
            judged_until_ms: judged_until.map(|minute| millis(nanos_of(minute))),
            is_trailing: judged_until.is_some_and(|minute| minute + USUAL_LAG_MAX < self.time.end),
        }
    }

    fn judged_until(&self) -> Option<Minute> {
        let watched_until = self.recorded.watched.minutes().map(|watched| watched.end);
        Some(watched_until.max(self.replayed_until)?.min(self.time.end))
    }

    /// The stalls that are open at the end of the range, and those that ended in its time.
    fn stalls(&self) -> Vec<Stall> {
        let start_ms = millis(nanos_of(self.time.start));
        let end_ms = present_ms(self.scope);

        let known = self.recorded.stalls.iter().filter_map(|stall| stall.as_of(end_ms));
        known.filter(|stall| stall.until_ms.is_none_or(|until_ms| until_ms > start_ms)).collect()
    }

    /// The incidents of alerts that overlap its time.
    fn alerts(&self) -> Vec<Change> {
        let start_ms = millis(nanos_of(self.time.start));
        let end_ms = present_ms(self.scope);

        let overlaps = |alert: &&Change| {
            alert.since_ms < end_ms && alert.until_ms.is_none_or(|until_ms| until_ms > start_ms)
        };
        self.recorded.alerts.iter().filter(overlaps).cloned().collect()
    }

    /// How far records may end before the range, and still stand for all of it.
    const fn records_lag_max(&self) -> Minute {
        if self.recorded.is_idle { USUAL_LAG_MAX } else { RECORDS_LAG_MAX }
    }

    /// A record has only its final figures. So those that went on after a past end are taken out, and replayed.
    async fn replay_cut_records(&self, records: &mut Vec<Incident>) -> Vec<Incident> {
        let end = self.time.end;
        // The range of a live view may end a minute before the last round.
        let longer = self.recorded.incidents.iter().filter(|record| record.until > end + 1);
        let cut: Vec<_> = longer.filter(|record| records.iter().any(|own| own.id == record.id)).collect();
        let Some(start) = cut.iter().map(|record| record.since).min() else { return Vec::new() };

        let scope = &self.scope.without_remote();
        let replay = async {
            let replay = Replay::plan(scope, Depth::Days, start..end).await?;
            if replay.origin > start || self.is_too_long(&replay) {
                Ok(Vec::new())
            } else {
                replay.run(scope, &self.normals).await
            }
        };
        let mut replayed = scope.optional(LATER_FIGURES, Box::pin(replay)).await.unwrap_or_default();
        adopt_ids(&mut replayed, &self.recorded.identities);
        replayed.retain(|incident| cut.iter().any(|record| record.id == incident.id));

        if replayed.len() < cut.len() {
            scope.note_omission(LATER_FIGURES, "they cannot be replayed".to_owned());
        }
        records.retain(|record| replayed.iter().all(|incident| incident.id != record.id));
        replayed
    }

    /// From the first to the last hour that the watcher has not judged with the spans that it has now.
    async fn unwatched(&mut self) -> Option<Range<Minute>> {
        let Range { start, end } = self.time;
        let lag_max = self.records_lag_max();
        let watched = &mut self.recorded.watched;
        let Some(known) =
            watched.minutes().filter(|known| known.start < end && hour_of(start) < known.end + HOUR)
        else {
            return Some(start..end);
        };

        let compared = hour_of(start.min(known.end))..known.end.min(end.next_multiple_of(HOUR));
        let local = self.scope.without_remote();
        let totals = Totals::of(&local, aggregate(&local, &compared, HOUR));

        let mut first_hour = hour_of(start);
        if let Some(totals) = local.optional("spans that came late may not be judged", totals).await {
            watched.remove_grown(&totals.watched(&compared));
            if !self.scope.engine.asks_remote(&self.scope.caller, self.scope.range.start) {
                first_hour = first_hour.max(totals.first().unwrap_or(known.start).min(known.start));
            }
        }

        let required_end = if known.end + lag_max >= end { known.end.min(end) } else { end };
        let hours = (first_hour.min(hour_of(required_end - 1))..required_end).step_by(HOUR as usize);
        let missing: Vec<_> =
            hours.filter(|hour| !watched.contains(required_end.min(hour + HOUR) - 1)).collect();

        // An incident of the last such hour may end in the next.
        Some(start.max(*missing.first()?)..end.min(missing.last()? + 2 * HOUR))
    }

    /// Returns the time that it has covered, too.
    async fn replay(
        &self,
        wanted: Range<Minute>,
        records: &[Incident],
    ) -> Result<(Range<Minute>, Vec<Incident>), QueryError> {
        let scope = self.scope;
        let has_records_of_end =
            self.recorded.watched.contains(self.time.end.saturating_sub(self.records_lag_max()));

        let mut found =
            scope.optional(EARLIER_NOT_READ, Box::pin(self.replay_all(&wanted, has_records_of_end))).await;
        if found.is_none() && !has_records_of_end {
            let depth = Depth::shortest(wanted.end);
            let shortest = Box::pin(async {
                let replay = Replay::plan(scope, depth, depth.first_hour(wanted.end)..wanted.end).await?;
                if self.is_too_long(&replay) {
                    return Ok(Default::default());
                }
                Ok((replay.time.clone(), Box::pin(replay.run(scope, &self.normals)).await?))
            });

            let recorded = self.findings(records.to_vec());
            found = recorded.optional_in_trouble(scope, NEWEST_NOT_READ, shortest).await?;
        }

        Ok(found.unwrap_or_default())
    }

    async fn replay_all(
        &self,
        wanted: &Range<Minute>,
        has_records_of_end: bool,
    ) -> Result<(Range<Minute>, Vec<Incident>), QueryError> {
        // A remote source is not asked for days that the caller has not asked for.
        let shortly_before =
            hour_of(minute_of(self.scope.range.start.0).min(wanted.end)).saturating_sub(HOUR);
        let asks_remote =
            self.scope.engine.asks_remote(&self.scope.caller, UnixNanos(nanos_of(shortly_before)));
        let scope = &if asks_remote { self.scope.clone() } else { self.scope.without_remote() };
        let depth = if asks_remote { Depth::Since(shortly_before) } else { Depth::Days };

        let minutes = if self.replaying == Replaying::Quickly { DAY } else { Minute::MAX };
        let replay = Replay::plan_last(scope, depth, wanted.clone(), minutes).await?;

        if !asks_remote && self.is_too_long(&replay) {
            let [start, end] = [wanted.start, wanted.end].map(|minute| rfc_3339(UnixNanos(nanos_of(minute))));
            let cause = format!(
                "the time from {start} to {end} is not judged yet; `vivace incidents` lists them all"
            );
            // The records of an idle tenant end with its spans.
            let is_after_spans = self.recorded.is_idle && self.recorded.watched.contains(wanted.start);
            if !is_after_spans && self.has_unwatched_spans(scope, wanted).await? {
                scope.note_omission(NOT_JUDGED, cause);
            }
            return Ok(Default::default());
        }

        let left_out = wanted.start..replay.time.start;
        if !left_out.is_empty() && (replay.is_large || self.has_unwatched_spans(scope, &left_out).await?) {
            let start = if has_records_of_end { wanted.end } else { replay.time.start };
            let time = rfc_3339(UnixNanos(nanos_of(start)));
            let cause = if replay.is_large || self.replaying == Replaying::All {
                format!("the time before {time} has too many series to replay; ask for an hour of it")
            } else {
                format!("a page replays no time before {time}; ask for an earlier day")
            };
            scope.note_omission(EARLIER_NOT_READ, cause);
            if has_records_of_end {
                return Ok(Default::default());
            }
        }
        Ok((replay.time.clone(), Box::pin(replay.run(scope, &self.normals)).await?))
    }

    /// Whether a page does without a replay. A caller who cannot get records has to wait for it.
    fn is_too_long(&self, replay: &Replay) -> bool {
        let caller = &self.scope.caller;
        let gets_records = !caller.is_masked() && caller.tenants().len() == 1;
        self.replaying == Replaying::Quickly && gets_records && replay.points() > PAGE_POINTS_MAX
    }

    /// Whether an hour of the time may have spans that the watcher has not judged.
    async fn has_unwatched_spans(&self, scope: &Scope, time: &Range<Minute>) -> Result<bool, QueryError> {
        let is_unwatched = |hour: &Minute| !self.recorded.watched.contains(hour + HOUR - 1);

        // The last day mostly decides, and a month has thirty times its totals.
        let last_day = hour_of(time.start.max(time.end.saturating_sub(DAY)));
        for part in [last_day..time.end, hour_of(time.start)..last_day] {
            let totals = match Totals::of(scope, aggregate(scope, &part, HOUR)).await {
                Err(QueryError::GivenUp) => return Ok(true),
                totals => totals?,
            };
            if totals.points(HOUR).keys().any(is_unwatched) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Keeps each incident once: as its record if the watcher saw all of it, and otherwise as it was replayed.
    fn join(&self, records: &mut Vec<Incident>, replayed: &mut Vec<Incident>, time: &Range<Minute>) {
        let Recorded { watched, sent, .. } = &self.recorded;
        let is_until_end = time.end == self.time.end;

        records.retain(|record| {
            let last = record
                .closed_at
                .unwrap_or(self.time.end.saturating_sub(RECORDS_LAG_MAX))
                .max(record.opened_at);
            let is_outdated =
                (record.since.max(time.start)..last.min(time.end)).any(|minute| !watched.contains(minute));
            match replayed.iter().find(|incident| incident.id == record.id) {
                _ if !is_outdated => true,
                Some(incident) => incident.ending.is_none() && !is_until_end,
                None => sent.contains(&record.id) || last > time.end,
            }
        });

        replayed.retain(|incident| {
            let is_recorded = self.recorded.incidents.iter().any(|record| record.id == incident.id);
            let was_watched = watched.contains(incident.since) && watched.contains(incident.opened_at);
            (is_recorded || !was_watched) && records.iter().all(|record| record.id != incident.id)
        });
        for incident in replayed.iter_mut().filter(|incident| incident.ending.is_none() && !is_until_end) {
            incident.close(Ending::Recovered, time.end);
        }
    }
}

/// Closes the open ones that somebody has declared normal.
fn accept_normals(incidents: &mut [Incident], normals: &Normals) {
    for incident in incidents.iter_mut().filter(|incident| incident.ending.is_none()) {
        if let Some(normal) = normals.values().flatten().find(|normal| incident.has_id(&normal.id)) {
            incident.close(Ending::Norm, normal.at);
        }
    }
}

/// Gives incidents the ids under which they are known, one to one and the nearest first.
fn adopt_ids(incidents: &mut [Incident], known: &[Identity]) {
    let mut pairs = Vec::new();
    for (position, incident) in incidents.iter().enumerate() {
        pairs.extend(
            known.iter().filter_map(|identity| Some((incident.distance(identity)?, position, &identity.id))),
        );
    }
    pairs.sort_unstable();

    let mut adopted = vec![None; incidents.len()];
    for (_, position, id) in pairs {
        if adopted[position].is_none() && !adopted.contains(&Some(id)) {
            adopted[position] = Some(id);
        }
    }

    for (incident, id) in incidents.iter_mut().zip(adopted) {
        if let Some(id) = id.filter(|id| **id != incident.id) {
            incident.aliases.push(std::mem::replace(&mut incident.id, id.clone()));
        }
    }
}
