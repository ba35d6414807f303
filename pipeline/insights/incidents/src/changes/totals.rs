//! The number of stored spans of each service over time. It is cheap to count, and tells what the series would cost,
//! and whether a time has gained spans since it was judged.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_detector::{HOUR, Minute};
use vivace_query::{Aggregate, QueryError, compute};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::Pipeline;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::counting::{Sender, exact_groups, hour_of, minute_of};
use crate::records::{GROWTH_ONE_IN, Watched};

/// Typical number of series of a busy service, for estimates of costs.
const SERIES_PER_SERVICE: u64 = 20;
/// The number of spans whose scan costs about as much CPU time as judging one point. It is an estimate.
const SCANNED_SPANS_PER_POINT: u64 = 2;

/// Spans by service, and by the first minute of their step.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    pub(super) senders: BTreeMap<Sender, BTreeMap<Minute, u64>>,
    /// Without long spans, further queries of the time save the pass for their ends.
    pub(super) has_long_spans: bool,
    /// The points of earlier minutes take scans.
    coarse_until: Minute,
}

impl Totals {
    /// Counts the steps of an aggregate that has no groupings yet.
    pub(super) async fn of(scope: &Scope, mut aggregate: Aggregate) -> Result<Self, QueryError> {
        let Some(grid) = aggregate.grid.filter(|grid| grid.intervals > 0) else { return Ok(Self::default()) };
        aggregate.extrapolate = false;
        let all = aggregate.count(Pipeline::filter([]), &Sender::attributes_and([]));
        let groups = exact_groups(scope, aggregate).await?;
        let coarse_until = minute_of(scope.engine.coarse_until(&scope.caller).await.0);

        compute(move || {
            let mut totals =
                Self { has_long_spans: groups.has_long_spans(), coarse_until, ..Self::default() };
            for group in groups.of(all) {
                let steps = totals.senders.entry(Sender::of(group)).or_default();
                for (step, stats) in group.intervals {
                    *steps.entry(minute_of(grid.start + u64::from(*step) * grid.step)).or_default() +=
                        stats.count;
                }
            }
            Ok(totals)
        })
        .await
    }

    /// The hours that a time touches, with their spans. The totals must end with it.
    pub(super) fn watched(&self, time: &Range<Minute>) -> Watched {
        let mut watched = Watched::new(time);
        for (sender, steps) in &self.senders {
            watched.apply(&sender.service.name, steps.iter(), u64::saturating_add);
        }
        watched
    }

    /// For totals by the minute: the hours without their spans from `start` on.
    pub(super) fn subtracted_from(&self, mut hours: Watched, start: Minute) -> Watched {
        for (sender, steps) in &self.senders {
            hours.apply(&sender.service.name, steps.range(start..), u64::saturating_sub);
        }
        hours
    }

    /// The first step with spans.
    pub(super) fn first(&self) -> Option<Minute> {
        self.senders.values().filter_map(|steps| steps.keys().next().copied()).min()
    }

    /// For totals by the hour: about how many points all series have in each hour, at a step. Where these take a
    /// scan, they count for more.
    pub(super) fn points(&self, step: Minute) -> BTreeMap<Minute, u64> {
        let points_max = SERIES_PER_SERVICE * u64::from(HOUR / step);
        let mut points = BTreeMap::new();
        for (hour, spans) in self.senders.values().flatten() {
            let scanned = if step < HOUR && *hour < self.coarse_until { *spans } else { 0 };
            *points.entry(*hour).or_default() +=
                points_max.min(*spans).max(scanned / SCANNED_SPANS_PER_POINT);
        }
        points
    }

    /// The earliest hour from which the minutes until `end` have at most `points_max` points.
    pub(super) fn start_within(&self, points_max: u64, end: Minute) -> Minute {
        let mut sum = 0;
        for (hour, points) in self.points(1).range(..end).rev() {
            sum += points;
            if sum > points_max {
                return hour_of(end).min(hour + HOUR);
            }
        }
        0
    }

    /// For each step with spans, a hash of the totals up to and including it.
    pub(super) fn fingerprints(&self) -> BTreeMap<Minute, u64> {
        let mut steps = BTreeMap::<Minute, u64>::new();
        for (step, spans) in self.senders.values().flatten() {
            *steps.entry(*step).or_default() += spans;
        }

        let mut hash = 0;
        for (step, value) in &mut steps {
            hash = xxh3_64_with_seed(&value.to_le_bytes(), hash ^ u64::from(*step));
            *value = hash;
        }
        steps
    }

    /// The services that have clearly more spans than they had, each with the first such step.
    pub(super) fn grown<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a Sender, Minute)> {
        self.senders.iter().filter_map(|(sender, steps)| {
            let known = before.senders.get(sender);
            let (step, _) = steps.iter().find(|(step, spans)| {
                let known = known.and_then(|known| known.get(*step)).copied().unwrap_or_default();
                **spans > known + known / GROWTH_ONE_IN
            })?;
            Some((sender, *step))
        })
    }

    /// Takes the steps of `before` in place of its own ones before a minute.
    pub(super) fn restore(&mut self, before: &Self, end: Minute) {
        for (sender, steps) in &mut self.senders {
            let Some(known) = before.senders.get(sender) else { continue };
            for (step, spans) in steps.range_mut(..end) {
                *spans = known.get(step).copied().unwrap_or_default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_detector::Service;

    use super::*;

    fn totals(services: &[(&str, [u64; 3])]) -> Totals {
        let senders = services.iter().map(|(name, spans)| {
            let service = Service { name: (*name).to_owned(), namespace: None };
            (Sender { environment: None, service }, [0, HOUR, 2 * HOUR].into_iter().zip(*spans).collect())
        });
        Totals { senders: senders.collect(), ..Totals::default() }
    }

    #[test]
    fn a_back_filled_service_outdates_its_hours_but_late_spans_do_not() {
        let time = 0..2 * HOUR + 1;
        let mut watched = totals(&[("shop", [6000, 6000, 70])]).watched(&time);
        let now = totals(&[("shop", [6100, 6000, 100]), ("mail", [0, 50, 0])]);

        assert_eq!(watched.remove_grown(&now.watched(&time)), [HOUR]);
        assert_eq!(
            [0, HOUR, 2 * HOUR, 2 * HOUR + 1].map(|at| watched.contains(at)),
            [true, false, true, false]
        );
    }

    #[test]
    fn a_span_changes_the_fingerprints_from_its_hour_on() {
        let before = totals(&[("shop", [5, 5, 5])]).fingerprints();
        let after = totals(&[("shop", [5, 6, 5])]).fingerprints();

        assert_eq!([0, HOUR, 2 * HOUR].map(|hour| before[&hour] == after[&hour]), [true, false, false]);
    }
}
