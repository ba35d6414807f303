//! A round of the watcher: judges the minutes of a tenant that are new, or have gained spans.
//! Owns: how far back the checkpoint stays, and when it is rewound. Does not own: ids between rounds, and storage.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_api::answers::IncidentAnswer;
use vivace_detector::{DAY, HOUR, Incident, Minute};
use vivace_memory::Part;
use vivace_model::{TenantId, UnixNanos};
use vivace_query::{Caller, Engine, Omission, QueryError};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::FieldExpr;

use super::counting::{hour_of, is_too_large, judged_until, minute_of, nanos_of};
use super::details;
use super::findings::{FilledGap, fill_gap};
use super::ignores;
use super::lateness::Lateness;
use super::reader::{Checkpoints, Reader, normals};
use super::replay::Replay;
use super::survey::{Depth, SharedNames, Survey};
use super::totals::Totals;
use super::upgrade::Upgrade;
use crate::records::{Detection, Recorded, StallCause, Watched, WithDetection, time_of};

/// The last minutes that each round judges again, because their late spans still arrive.
const UNSETTLED: Minute = 15;
/// The points that rewinds may read in a minute on average, so that a steady back-fill takes a small share of a core.
const REWOUND_POINTS: u64 = 200_000;
/// The end of an import that no live span has followed yet.
const STILL_IMPORTING: Minute = Minute::MAX;

/// The histories of a tenant, between the rounds of its watcher.
pub struct Watch {
    engine: Arc<Engine>,
    caller: Caller,
    detection: Detection,
    reader: Option<Reader>,
    /// The hour in which the series of the reader were chosen.
    surveyed: Minute,
    /// The checkpoint that the last round returned.
    checkpoint: Minute,
    /// The spans before it, and the minutes after it, as the reader has them.
    settled: Watched,
    unsettled: Totals,
    /// The first hour that has gained spans, while the rewind has to wait.
    back_filled: Option<Minute>,
    next_rewind: Minute,
    /// Until this minute, earlier days are not read, because that has just failed.
    shallow_until: Minute,
    last: Option<Round>,
}

/// What a watcher stores, so that any process can go on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    #[serde(default, rename = "detector")]
    checkpoints: Checkpoints,
    #[serde(default, rename = "checkpoints", skip_serializing)]
    old_checkpoints: OldCheckpoints,
    #[serde(default)]
    lateness: Lateness,
    /// The filter of the spans that were left out. With another, the open incidents are judged again.
    ignored: Option<String>,
    /// The format of the counts, which stands for the roles of its series.
    #[serde(default)]
    format: String,
    upgrade: Option<Upgrade>,
    /// For a tenant that had only old spans at first: the end of the first round with spans of the last hour.
    #[serde(default)]
    import_end: Minute,
}

/// The checkpoints that release 0.6 has stored. Their roles are outdated, so only their minute is read.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
struct OldCheckpoints {
    next: Minute,
}

impl Progress {
    /// What a process goes on from after it has read this progress and its `records`. It notes an upgrade.
    pub(crate) fn resumed<'a>(&self, records: impl Iterator<Item = &'a Incident>, now: UnixNanos) -> Self {
        let mut progress = self.clone();
        if self.has_other_roles() {
            let checkpoint = self.checkpoints.next.max(self.old_checkpoints.next);
            progress.upgrade = Some(Upgrade::new(checkpoint, records, minute_of(now.0)));
        }
        progress
    }

    fn has_other_roles(&self) -> bool {
        self.format != vivace_rollups::FORMAT
    }

    /// Takes the upgrade that affects a round. Drops the checkpoints if that round has to start afresh.
    fn upgraded(self, depth: Depth, now: Minute) -> (Option<Checkpoints>, Option<Upgrade>) {
        let mut starts_afresh = self.has_other_roles();
        let mut upgrade = self.upgrade.filter(|upgrade| !upgrade.is_over(now));

        if let Some(upgrade) = upgrade.as_mut().filter(|_| depth == Depth::Days) {
            starts_afresh |= upgrade.awaits_recount(now);
            upgrade.is_recounted = true;
        }
        ((!starts_afresh).then_some(self.checkpoints), upgrade)
    }
}

/// The result of a round.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// What the next round needs.
    pub progress: Progress,
    /// From the checkpoint at which it began to the last minute whose spans have arrived.
    pub judged: Range<UnixNanos>,
    /// All that were open at some time of that.
    pub incidents: Vec<Incident>,
    /// The hours that it has touched.
    pub watched: Watched,
    /// Whether it began without a checkpoint. Spans of the past may then still be arriving.
    pub is_rewound: bool,
    /// An open record that began earlier stays open if the round lacks it, because the days before are being recounted.
    pub judgeable_since: Minute,
    /// The environments that had spans in the last days.
    pub environments: BTreeSet<String>,
}

impl Round {
    /// Whether it has judged all minutes before an end, and no back-fill was under way.
    const fn has_judged(&self, end: Minute) -> bool {
        !self.is_rewound && end <= minute_of(self.judged.end.0)
    }
}

impl Watch {
    /// A watch of all spans of a tenant but the `ignored` ones.
    pub fn new(engine: &Arc<Engine>, tenant: TenantId, ignored: Option<FieldExpr>) -> Self {
        Self {
            engine: Arc::clone(engine),
            caller: Caller::new(vec![tenant], None).without_remote().with_max_age(Caller::AGE_MAX),
            detection: Detection { records: None, ignored },
            reader: None,
            surveyed: 0,
            checkpoint: 0,
            settled: Watched::default(),
            unsettled: Totals::default(),
            back_filled: None,
            next_rewind: 0,
            shallow_until: 0,
            last: None,
        }
    }

    /// How far a round would come that began now, unless it had to wait for the counts.
    pub fn due_until(&self) -> UnixNanos {
        let scope = Scope::new(&self.engine, &self.caller, UnixNanos(0)..self.engine.now());
        UnixNanos(nanos_of(judged_until(&scope)))
    }

    /// Whether another round would only repeat the last.
    pub fn is_current(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.has_judged(minute_of(self.due_until().0)))
    }

    /// Frees the histories. The next round reads them again.
    pub fn drop_histories(&mut self) {
        self.reader = None;
    }

    /// Judges the time since the `progress`; without one, as much as a replay of the last day would.
    ///
    /// # Errors
    /// When the spans cannot be read completely. Nothing is judged then, and a later round catches up.
    pub async fn advance(
        &mut self,
        progress: Option<Progress>,
        answers: &[IncidentAnswer],
    ) -> Result<Round, QueryError> {
        let range = UnixNanos(0)..self.engine.now();
        let caller = self.engine.with_as_of(&self.caller, &range).await?;
        let scope = Scope::new(&self.engine, &caller, range).with_detection(self.detection.clone());
        let mut scope = scope.extrapolating(true);

        // A read costs by its series and partitions, so late spans wait for the next minute.
        let last = self.last.as_ref().filter(|last| progress.as_ref() == Some(&last.progress));
        if let Some(last) = last.filter(|last| last.has_judged(judged_until(&scope))) {
            return Ok(last.clone());
        }

        if let Some(progress) = progress.as_ref().filter(|progress| progress.ignored != self.ignored()) {
            self.back_filled.get_or_insert(progress.checkpoints.next);
            self.next_rewind = 0;
        }

        match Box::pin(self.engine.without_empty_partitions(&scope.caller, &scope.range)).await {
            // The round may still succeed with all partitions, for a shorter time.
            Err(error) if is_too_large(&error) => {}
            caller => scope.caller = caller?,
        }
        let round = self.deepest_round(&scope, progress, answers).await?;
        self.last = Some(round.clone());
        Ok(round)
    }

    /// Replays the newest time that the records lack, within `time`.
    ///
    /// # Errors
    /// When the spans cannot be read completely.
    pub async fn fill_gap(
        &self,
        recorded: Recorded,
        time: Range<UnixNanos>,
    ) -> Result<Option<FilledGap>, QueryError> {
        let scope = Scope::new(&self.engine, &self.caller, UnixNanos(0)..self.engine.now());
        let scope = scope.with_detection(self.detection.clone()).extrapolating(true);

        let filled =
            Box::pin(fill_gap(&scope, recorded, minute_of(time.start.0)..minute_of(time.end.0))).await?;
        require_complete(&scope)?;
        Ok(filled)
    }

    fn ignored(&self) -> Option<String> {
        self.detection.ignored.as_ref().map(FieldExpr::to_string)
    }

    async fn deepest_round(
        &mut self,
        scope: &Scope,
        progress: Option<Progress>,
        answers: &[IncidentAnswer],
    ) -> Result<Round, QueryError> {
        let until = judged_until(scope);
        if until >= self.shallow_until {
            match Box::pin(self.round(scope, Depth::Days, progress.clone(), answers)).await {
                // The counts are being rebuilt, or the days do not fit into memory.
                Err(error) if is_too_large(&error) => {
                    warn!(tenant = %self.caller.tenants()[0], %error, "looking for incidents without the earlier days");
                    self.shallow_until = until + UNSETTLED;
                }
                round => return round,
            }
        }
        Box::pin(self.round(scope, Depth::shortest(until.saturating_sub(HOUR)), progress, answers)).await
    }

    async fn round(
        &mut self,
        scope: &Scope,
        depth: Depth,
        progress: Option<Progress>,
        answers: &[IncidentAnswer],
    ) -> Result<Round, QueryError> {
        let mut lateness = progress.as_ref().map(|progress| progress.lateness.clone()).unwrap_or_default();
        let import_end = progress.as_ref().map(|progress| progress.import_end);
        let (stored, upgrade) =
            progress.map(|progress| progress.upgraded(depth, judged_until(scope))).unwrap_or_default();
        let stored_next = stored.as_ref().map(|checkpoints| checkpoints.next);
        let until = judged_until(scope).max(stored_next.unwrap_or_default());
        let settled = until.saturating_sub(UNSETTLED).max(stored_next.unwrap_or_default());

        // Totals are read before the series, so that the next round notices any span that these lack.
        let recent = stored_next.unwrap_or(settled).max(until.saturating_sub(DAY))..until;
        let mut hours = depth.totals(scope, &recent).await?;
        let mut by_minute = depth.aggregate(scope, &recent, 1);
        by_minute.by_end = hours.has_long_spans;
        let mut minutes = Totals::of(scope, by_minute).await?;
        require_complete(scope)?;

        let all_hours = hours.watched(&(depth.first_hour(recent.start)..until));
        if recent.start == self.checkpoint {
            let grown = self.settled.remove_grown(&minutes.subtracted_from(all_hours.clone(), recent.start));
            self.back_filled = self.back_filled.into_iter().chain(grown).min();
        } else {
            self.reader = None;
        }

        let shared_names = SharedNames::of(scope, &hours, until).await?;
        let origin = self.origin(scope, depth, stored.as_ref(), &shared_names, until).await?;
        let mut checkpoints = origin.map(Checkpoints::at).or(stored).unwrap_or(Checkpoints::at(settled));
        let judged = checkpoints.next..until;
        if judged.start < recent.start {
            hours = depth.totals(scope, &judged).await?;
        }

        // A back-fill says nothing about the delay of live spans.
        if let Some(last) = self.last.as_ref().filter(|_| origin.is_none()) {
            lateness.learn(&self.unsettled, &minutes, minute_of(last.judged.end.0));
        }
        lateness.retain(&hours);

        let mut reader = self.take_reader(scope, depth, shared_names, &judged).await?;
        reader.watermarks = lateness.advance(&reader.survey.shared_names, &(settled..until));
        let changed = minutes.grown(&self.unsettled).map(|(_, minute)| minute).min().unwrap_or(until);
        minutes.restore(&self.unsettled, changed);
        reader.forget_from(changed);

        let mut normals = normals(scope, answers, until);
        if let Some(upgrade) = upgrade.as_ref().filter(|_| stored_next.is_none() && depth == Depth::Days) {
            upgrade.repeat_normals(&mut normals, judged.start);
        }

        let mut incidents = Vec::new();
        while checkpoints.next + HOUR < settled {
            let read_until = reader.read_some(scope, &hours, checkpoints.next..settled).await?;
            incidents.extend(reader.advance(&mut checkpoints, read_until, &normals).await?);
        }

        // A reader that has dropped nothing that the stored checkpoint needs outlives a passing failure.
        let read = reader.read(scope, &hours, checkpoints.next..until).await;
        require_complete(scope)?;
        if let Err(error) = read {
            self.reader = (stored_next == Some(checkpoints.next) && !is_too_large(&error)).then_some(reader);
            return Err(error);
        }

        incidents.extend(reader.advance(&mut checkpoints, settled, &normals).await?);
        let mut present = checkpoints.clone();
        incidents.extend(reader.advance(&mut present, until, &normals).await?);
        incidents.extend(present.open().filter(|incident| reader.is_credible(incident)).cloned());

        Box::pin(self.complete(scope, &mut incidents, answers, upgrade.as_ref(), until)).await;
        let import_end = Box::pin(end_of_import(scope, depth, import_end, until)).await?;
        for incident in &mut incidents {
            incident.is_withheld |= is_of_import(incident, import_end);
        }
        require_complete(scope)?;

        if origin.is_some() {
            let points: u64 = hours.points(1).range(judged.start..).map(|(_, points)| points).sum();
            self.next_rewind = until + (points / REWOUND_POINTS) as Minute;
            self.back_filled = None;
        }
        self.reader = Some(reader);
        self.checkpoint = checkpoints.next;
        self.note_settled(minutes.subtracted_from(all_hours, checkpoints.next), &judged);
        self.unsettled = minutes;

        let format = vivace_rollups::FORMAT.to_owned();
        Ok(Round {
            judgeable_since: upgrade.as_ref().map_or(0, |upgrade| upgrade.judgeable_since(until)),
            progress: Progress {
                checkpoints,
                lateness,
                ignored: self.ignored(),
                format,
                upgrade,
                import_end,
                ..Progress::default()
            },
            judged: time_of(&judged),
            incidents,
            watched: hours.watched(&judged),
            is_rewound: origin.is_some(),
            environments: hours.senders.into_keys().filter_map(|sender| sender.environment).collect(),
        })
    }

    /// Adds what the detector does not know of incidents.
    async fn complete(
        &self,
        scope: &Scope,
        incidents: &mut [Incident],
        answers: &[IncidentAnswer],
        upgrade: Option<&Upgrade>,
        now: Minute,
    ) {
        details::add(scope, incidents).await;
        Box::pin(ignores::mark(scope, incidents, answers)).await;
        for Omission { loss, cause, .. } in scope.warnings().omitted {
            warn!(tenant = %self.caller.tenants()[0], loss, cause, "a look for incidents is incomplete");
        }

        for incident in incidents {
            incident.is_withheld = upgrade.is_some_and(|upgrade| upgrade.withholds(incident, now));
        }
    }

    /// Where a round begins without a checkpoint; none if it goes on from the stored one.
    async fn origin(
        &mut self,
        scope: &Scope,
        depth: Depth,
        stored: Option<&Checkpoints>,
        shared_names: &SharedNames,
        until: Minute,
    ) -> Result<Option<Minute>, QueryError> {
        // A service that gets a namesake has other series from then on, also for its open symptoms.
        let is_renamed =
            self.reader.as_ref().is_some_and(|reader| reader.survey.shared_names != *shared_names);
        let changed = self.back_filled.or(is_renamed.then_some(self.checkpoint));
        let changed = changed.filter(|_| is_renamed || until >= self.next_rewind);
        if changed.is_none() && stored.is_some_and(|stored| stored.next + HOUR >= until) {
            return Ok(None);
        }

        let earliest = Replay::plan(scope, depth, until.saturating_sub(DAY)..until).await?.origin;
        let wanted = match (stored, changed) {
            (Some(stored), None) if stored.next >= earliest => return Ok(None),
            (Some(stored), Some(changed)) => {
                stored.open().map(|incident| incident.since).fold(changed, Minute::min)
            }
            _ => 0,
        };

        self.reader = None;
        let origin = hour_of(wanted).saturating_sub(HOUR).max(earliest);
        Ok(Some(origin.min(hour_of(until.saturating_sub(UNSETTLED)))))
    }

    /// The reader of the last round, unless other series are to be read. That is checked once an hour.
    async fn take_reader(
        &mut self,
        scope: &Scope,
        depth: Depth,
        shared_names: SharedNames,
        judged: &Range<Minute>,
    ) -> Result<Reader, QueryError> {
        let hour = hour_of(judged.end);
        if let Some(reader) =
            self.reader.take_if(|reader| reader.survey.depth == depth && self.surveyed == hour)
        {
            return Ok(reader);
        }

        let time = depth.first_hour(judged.start)..judged.end;
        let own_bytes = self.reader.as_ref().map_or(0, Reader::bytes);
        let others_bytes = self.engine.memory().used(Part::Histories).saturating_sub(own_bytes);
        let survey = Survey::of(scope, depth, shared_names, &time, others_bytes).await?;
        require_complete(scope)?;
        self.surveyed = hour;
        if let Some(reader) = self.reader.take().filter(|reader| *reader.survey == survey) {
            return Ok(reader);
        }

        survey.note_limits(scope, judged);
        self.settled = Watched::default();
        self.unsettled = Totals::default();
        Ok(Reader::new(scope, survey))
    }

    /// The hours before the judged ones keep the spans that they had when they were read, so that slow growth adds up.
    fn note_settled(&mut self, mut now: Watched, judged: &Range<Minute>) {
        let first_hour = now.minutes().unwrap_or_default().start;
        now.merge(self.settled.during(&time_of(&(first_hour..hour_of(judged.start)))));
        self.settled = now;
    }
}

/// The [`Progress::import_end`] after a round, given the `stored` one.
async fn end_of_import(
    scope: &Scope,
    depth: Depth,
    stored: Option<Minute>,
    until: Minute,
) -> Result<Minute, QueryError> {
    if let Some(end) = stored.filter(|end| *end != STILL_IMPORTING) {
        return Ok(end);
    }

    let last_hour = depth.aggregate(scope, &(until.saturating_sub(HOUR)..until), 1);
    if Totals::of(scope, last_hour).await?.first().is_none() {
        return Ok(STILL_IMPORTING);
    }
    Ok(if stored.is_some() { until } else { 0 })
}

/// Whether no live span shows an incident. The end of an import is no outage, even if its services never return.
fn is_of_import(incident: &Incident, import_end: Minute) -> bool {
    incident.symptoms().all(|symptom| {
        symptom.until <= import_end || (symptom.signal.is_absence() && symptom.since < import_end)
    })
}

/// Spans that cannot be read for now would look like silent services. If an optional part has met another version, its
/// incidents would lack their details, and those of ignored errors would be sent.
fn require_complete(scope: &Scope) -> Result<(), QueryError> {
    let warnings = scope.warnings();
    if warnings.without_log || warnings.other_topic {
        return warnings.require_complete();
    }
    scope.require_own_version()
}

impl From<&QueryError> for StallCause {
    fn from(error: &QueryError) -> Self {
        match error {
            QueryError::Busy(_) | QueryError::Timeout(_) | QueryError::GivenUp => Self::Behind,
            error if is_too_large(error) => Self::TooManySeries,
            _ => Self::Unreadable,
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("checkpoint", &self.checkpoint).finish_non_exhaustive()
    }
}
