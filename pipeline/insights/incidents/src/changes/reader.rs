//! Advances checkpoints over the counts. The watcher and replays both do it here.
//! Owns: the histories in memory, and the size of each query.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivace_api::answers::{Action, IncidentAnswer};
use vivace_detector::{
    Checkpoint, Gaps, HOUR, History, Incident, MINUTES_BEFORE, Minute, Normal, Series, SeriesKey, Service,
};
use vivace_memory::{Part, Permit};
use vivace_model::WorkBudget;
use vivace_model::time_units::MILLISECOND;
use vivace_query::{QueryError, compute};
use vivace_summaries::Scope;

use super::counting::{Environment, complete_minutes, exact_groups, hour_of, is_too_large, minute_of};
use super::lateness::Watermarks;
use super::points::{Counted, Pass, Source};
use super::survey::{Survey, kept_spans};
use super::totals::Totals;

/// The number of points that one query should return. Each has a sketch until it is added to its series.
const QUERY_POINTS: u64 = 100_000;
/// The bytes of a series without its points, with an allowance for its names.
const SERIES_BYTES: usize = 2 * size_of::<(SeriesKey, Series)>();

/// The checkpoints of all environments, at one minute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Checkpoints {
    /// The first minute that is not judged.
    pub(super) next: Minute,
    environments: Vec<(Environment, Checkpoint)>,
}

/// The histories of a caller. It stays usable if a query fails.
pub(super) struct Reader {
    pub(super) survey: Arc<Survey>,
    /// Only the watcher sees spans arrive, so a replay has none.
    pub(super) watermarks: Watermarks,
    counted: Arc<Mutex<BTreeMap<Environment, Counted>>>,
    /// The end of the time that it has read.
    until: Minute,
    /// No earlier minute is read, because traces have expired there. What it read while they were complete stays.
    complete_since: Minute,
    /// The times of lost spans.
    losses: Gaps,
    /// As in its latest totals.
    has_long_spans: bool,
    /// It shrinks if a query proves too large.
    query_points: u64,
    /// The minutes that lack the spans of damaged files.
    damaged: Option<Range<Minute>>,
    memory: Permit,
}

/// What people have declared normal, by environment.
pub(super) type Normals = BTreeMap<Environment, Vec<Normal>>;

/// The answers that change detection. One that came after the last judged minute applies at its end, to show at once.
pub(super) fn normals(scope: &Scope, answers: &[IncidentAnswer], judged_until: Minute) -> Normals {
    let mut normals = Normals::new();
    for answer in
        answers.iter().filter(|answer| answer.action == Action::Normal && answer.undone_ms.is_none())
    {
        let given = answer.since_ms.saturating_mul(MILLISECOND);
        if minute_of(given) > minute_of(scope.range.end.0) {
            continue;
        }

        let namespace = answer.scope.namespace.clone();
        normals.entry(answer.scope.environment.clone().filter(|name| !name.is_empty())).or_default().push(
            Normal {
                at: minute_of(given).min(judged_until),
                id: answer.incident.clone().unwrap_or_default(),
                service: answer.scope.service.clone().map(|name| Service { name, namespace }),
            },
        );
    }
    normals
}

impl Checkpoints {
    pub(super) const fn at(next: Minute) -> Self {
        Self { next, environments: Vec::new() }
    }

    pub(super) fn open(&self) -> impl Iterator<Item = &Incident> {
        self.environments.iter().flat_map(|(_, checkpoint)| checkpoint.open())
    }

    /// Returns the incidents that have closed. After an error, the checkpoints are of no use.
    fn advance(
        &mut self,
        all: &BTreeMap<Environment, Counted>,
        until: Minute,
        gaps: &Gaps,
        normals: &Normals,
        budget: &WorkBudget,
    ) -> Result<Vec<Incident>, QueryError> {
        let mut checkpoints = BTreeMap::from_iter(std::mem::take(&mut self.environments));
        for name in all.keys() {
            checkpoints.entry(name.clone()).or_insert_with(|| Checkpoint::new(name.clone(), self.next));
        }

        let empty = History { gaps: gaps.clone(), ..History::default() };
        let mut closed = Vec::new();
        for (name, mut checkpoint) in checkpoints {
            let history = all.get(&name).map_or(&empty, |counted| &counted.history);
            let others = all.iter().filter(|(other, _)| **other != name);
            let others: Vec<_> = others.map(|(_, counted)| &counted.history).collect();
            let normals = normals.get(&name).map_or(&[][..], Vec::as_slice);
            let mut ended =
                checkpoint.advance_beside(history, &others, until, normals, &|| budget.check().is_ok());
            if checkpoint.next() < until {
                return Err(QueryError::Stopped);
            }

            if let Some(counted) = all.get(&name) {
                ended
                    .iter_mut()
                    .chain(checkpoint.open_mut())
                    .for_each(|incident| counted.add_hosts(incident));
            }
            closed.extend(ended);

            if all.contains_key(&name) || checkpoint.open().next().is_some() {
                self.environments.push((name, checkpoint));
            }
        }

        self.next = until;
        Ok(closed)
    }
}

impl Reader {
    pub(super) fn new(scope: &Scope, survey: Survey) -> Self {
        Self {
            survey: Arc::new(survey),
            watermarks: Watermarks::new(),
            counted: Arc::default(),
            until: 0,
            complete_since: 0,
            losses: Gaps::default(),
            has_long_spans: false,
            query_points: QUERY_POINTS,
            damaged: None,
            memory: scope.engine.memory().empty(Part::Histories),
        }
    }

    /// The memory of its histories.
    pub(super) const fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// Makes it read the time from a minute on again. That must not lie before the checkpoint of the last read.
    pub(super) fn forget_from(&mut self, minute: Minute) {
        self.until = self.until.min(minute);
    }

    /// Reads what it takes to judge the start of a time, and returns how far that reaches: to an hour, or to its end.
    /// The totals are by the hour.
    pub(super) async fn read_some(
        &mut self,
        scope: &Scope,
        totals: &Totals,
        judged: Range<Minute>,
    ) -> Result<Minute, QueryError> {
        let end = self.query_end(&totals.points(1), &judged, HOUR);
        self.read(scope, totals, judged.start..end).await?;
        Ok(end)
    }

    /// Reads what it takes to judge a time, and drops what is older.
    pub(super) async fn read(
        &mut self,
        scope: &Scope,
        totals: &Totals,
        judged: Range<Minute>,
    ) -> Result<(), QueryError> {
        let first_hour = self.survey.depth.first_hour(judged.start);
        let first_minute = first_hour.max(hour_of(judged.start).saturating_sub(MINUTES_BEFORE));
        if self.until < first_minute {
            self.until = first_hour.max(hour_of(self.until));
        }
        self.has_long_spans = totals.has_long_spans;
        (self.complete_since, self.losses) = complete_minutes(scope, &(first_hour..judged.end));

        for (step, end) in [(HOUR, first_minute), (1, judged.end)] {
            let points = if self.until < end { totals.points(step) } else { continue };
            while self.until < end {
                let time = self.until..self.query_end(&points, &(self.until..end), step);
                self.keep(first_hour, first_minute..time.start).await?;

                let has_spans = points.range(hour_of(time.start)..time.end).next().is_some();
                let complete = time.start.max(self.complete_since.next_multiple_of(step))..time.end;
                let read = if has_spans && !complete.is_empty() {
                    Box::pin(self.add(scope, &complete, step)).await
                } else {
                    Ok(())
                };
                match read {
                    Ok(()) => self.until = time.end,
                    Err(error)
                        if is_too_large(&error) && self.query_points > QUERY_POINTS / u64::from(HOUR) =>
                    {
                        self.query_points /= 4;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        self.keep(first_hour, first_minute..self.until).await
    }

    /// Judges the minutes up to `until`, which must have been read. Returns the incidents that have closed.
    pub(super) async fn advance(
        &self,
        checkpoints: &mut Checkpoints,
        until: Minute,
        normals: &Normals,
    ) -> Result<Vec<Incident>, QueryError> {
        if until <= checkpoints.next {
            return Ok(Vec::new());
        }

        // Hours without spans are one step, which stops if nobody waits for it any more.
        let budget = WorkBudget::unlimited();
        let _cancel_on_drop = budget.cancel_on_drop();

        let counted = Arc::clone(&self.counted);
        let read_until = self.until;
        let normals = normals.clone();
        let mut advanced = checkpoints.clone();
        let mut watermarks = self.watermarks.clone();
        let mut gaps = self.losses.clone();
        gaps.0.push(checkpoints.next..self.complete_since);

        let (mut closed, advanced) = compute(move || {
            let mut all = counted.lock();
            for (environment, Counted { history, .. }) in &mut *all {
                history.watermarks = watermarks.remove(environment).unwrap_or_default();
                history.gaps = gaps.clone();
                history.derive_waits(read_until);
            }
            Ok((advanced.advance(&all, until, &gaps, &normals, &budget)?, advanced))
        })
        .await?;

        *checkpoints = advanced;
        closed.retain(|incident| self.is_credible(incident));
        Ok(closed)
    }

    /// Spans that cannot be read look like a loss of traffic.
    pub(super) fn is_credible(&self, incident: &Incident) -> bool {
        !incident.lead.signal.is_absence()
            || !self.damaged.as_ref().is_some_and(|time| time.contains(&incident.since))
    }

    /// Where a query from the start of a time has enough points: at a multiple of `unit`, or at the end of the time.
    fn query_end(
        &self,
        points_by_hour: &BTreeMap<Minute, u64>,
        time: &Range<Minute>,
        unit: Minute,
    ) -> Minute {
        let mut left = self.query_points;
        for (hour, points) in points_by_hour.range(hour_of(time.start)..time.end) {
            if *points > left {
                let end = time.start.max(*hour) + (left * u64::from(HOUR) / points) as Minute;
                return time.end.min(end.max(time.start + unit) / unit * unit);
            }
            left -= points;
        }
        time.end
    }

    /// Drops all other time and that of losses, adds up the hours that its minutes have completed, and reserves the
    /// memory.
    async fn keep(&mut self, first_hour: Minute, minutes: Range<Minute>) -> Result<(), QueryError> {
        let counted = Arc::clone(&self.counted);
        let losses = self.losses.clone();
        let bytes = compute(move || {
            let mut bytes = 0;
            counted.lock().retain(|_, Counted { history, .. }| {
                history.series.retain(|_, series| {
                    trim(series, first_hour, &minutes);
                    series.hours.remove(&losses, HOUR);
                    series.minutes.remove(&losses, 1);
                    bytes += SERIES_BYTES + series.hours.bytes() + series.minutes.bytes();
                    !series.hours.all().is_empty() || !series.minutes.all().is_empty()
                });
                !history.series.is_empty()
            });
            Ok(bytes)
        });
        Ok(self.memory.resize(bytes.await?)?)
    }

    async fn add(&mut self, scope: &Scope, time: &Range<Minute>, step: Minute) -> Result<(), QueryError> {
        let part = scope.part();
        self.add_sources(&part, Source::OF_SERVICES, time, step).await?;

        let of_graph = time.start.max(self.survey.graph_since)..time.end;
        if !of_graph.is_empty() {
            self.add_sources(&part.without_remote(), Source::OF_GRAPH, &of_graph, step).await?;
            self.add_sources(&part.without_remote(), Source::OF_WORK, &of_graph, step).await?;
        }

        if step < HOUR && part.warnings().lacks_spans() {
            let start = self.damaged.as_ref().map_or(time.start, |known| known.start.min(time.start));
            self.damaged = Some(start..time.end);
        }
        scope.note_part(&part);
        Ok(())
    }

    /// Only stored spans are evidence, so extrapolated counts take a second pass.
    async fn add_sources(
        &self,
        scope: &Scope,
        sources: &[Source],
        time: &Range<Minute>,
        step: Minute,
    ) -> Result<(), QueryError> {
        let is_of_graph = sources == Source::OF_GRAPH;
        for is_unweighted in [false, true] {
            let mut aggregate = self.survey.depth.aggregate(scope, time, step);
            aggregate.by_end = self.has_long_spans;
            aggregate.extrapolate = !is_unweighted;
            aggregate.accepts_calls = is_of_graph;
            aggregate.within = if is_of_graph { self.survey.graph_filter.clone() } else { kept_spans(scope) };

            let mut pass = Pass { start: time.start, step, is_unweighted, groupings: Vec::new() };
            for source in sources {
                if let Some(grouping) = source.group(&mut aggregate, &pass, &self.survey) {
                    pass.groupings.push((*source, grouping));
                }
            }

            let groups = exact_groups(scope, aggregate).await?;
            let is_extrapolated = groups.is_extrapolated();
            let counted = Arc::clone(&self.counted);
            let survey = Arc::clone(&self.survey);
            compute(move || {
                pass.add(&groups, &survey, &mut counted.lock());
                Ok(())
            })
            .await?;

            if !is_extrapolated {
                break;
            }
        }
        Ok(())
    }
}

fn trim(series: &mut Series, first_hour: Minute, minutes: &Range<Minute>) {
    let whole_hours = first_hour..hour_of(minutes.end);
    series.hours.keep(whole_hours.clone());

    let first_missing = series.hours.all().last().map_or(first_hour, |(hour, _)| hour + HOUR);
    for (minute, point) in series.minutes.during(first_missing..whole_hours.end) {
        series.hours.entry(hour_of(*minute)).add(point);
    }
    series.minutes.keep(minutes.clone());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancelled_step_fails_instead_of_judging_its_minutes() {
        let all = BTreeMap::from([(None, Counted::default())]);
        let budget = WorkBudget::unlimited();
        let mut checkpoints = Checkpoints::at(0);
        assert_eq!(checkpoints.advance(&all, HOUR, &Gaps::default(), &Normals::new(), &budget).unwrap(), []);

        budget.cancel();
        let cancelled = checkpoints.advance(&all, 2 * HOUR, &Gaps::default(), &Normals::new(), &budget);
        assert!(matches!(cancelled, Err(QueryError::Stopped)), "{cancelled:?}");
    }
}
