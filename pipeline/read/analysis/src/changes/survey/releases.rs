//! The versions of a service, and whether one may be the cause of a shift.

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_query::Stats;

use super::Survey;
use crate::changes::presence::arrival;
use crate::changes::series::Series;
use crate::changes::shifts::{Shape, Shift};
use crate::name::Name;
use crate::namesakes::ServiceKey;

/// A version may take so long to reach enough requests.
pub(crate) const ROLLOUT: u64 = 5 * MINUTE;
/// Former versions have a fault, too, with so many times their usual errors, and so many more.
const FORMER_ERRORS_FACTOR: f64 = 2.0;
const FORMER_ERRORS_MIN: f64 = 15.0;

/// A value of `service.version`.
pub(crate) struct Release<'a> {
    pub(crate) name: &'a Name,
    pub(crate) spans: &'a Series,
    /// The step in which it last arrived; none if it ran from the first data on.
    pub(crate) arrival: Option<usize>,
}

impl<'a> Release<'a> {
    pub(crate) fn text(self) -> &'a str {
        &self.name.text
    }

    /// Whether it had run before it last arrived.
    pub(crate) fn is_rollback(&self) -> bool {
        self.arrival.is_some_and(|step| self.spans.active().start < step)
    }
}

impl Survey {
    /// The versions of a service, the newest last.
    pub(crate) fn releases(&self, service: &ServiceKey) -> Vec<Release<'_>> {
        let all_spans = self.counts.spans.get(service);
        let release =
            |(name, spans)| Release { name, spans, arrival: all_spans.and_then(|all| arrival(spans, all)) };

        let mut releases: Vec<_> =
            self.counts.versions.get(service).into_iter().flatten().map(release).collect();
        releases.indirect_sort_by_key(|release| (release.arrival, release.spans.active().end));
        releases
    }

    /// The newest version of a service that arrived at about this time.
    pub(crate) fn release_near(&self, service: &ServiceKey, start: u64) -> Option<Release<'_>> {
        let steps = &self.frame.steps;
        let step = steps.length(steps.step_of(start));
        let time =
            start.saturating_sub(ROLLOUT.max(step))..=start.saturating_add(step.clamp(MINUTE, ROLLOUT));

        let arrived_then =
            |release: &Release<'_>| release.arrival.is_some_and(|step| time.contains(&steps.time(step)));
        self.releases(service).into_iter().rfind(arrived_then)
    }

    /// The release with which a shift began, unless a long first step hides that the shift is older.
    pub(crate) fn release_behind(&self, service: &ServiceKey, shift: &Shift) -> Option<Release<'_>> {
        let release = self.release_near(service, shift.time.start)?;
        let is_later = release.arrival > Some(self.frame.steps.step_of(shift.time.start));
        let is_cleared =
            shift.first_step_nanos >= ROLLOUT && (is_later || self.failed_without(&release, service, shift));
        (!is_cleared).then_some(release)
    }

    /// Whether the version in the window of a shift came after its baseline, but not with its present level. A ramp or
    /// a backlog may begin long after its cause.
    pub(crate) fn has_unrelated_release(&self, service: &ServiceKey, shift: &Shift) -> bool {
        if matches!(shift.shape, Shape::Ramp | Shape::Waits(_)) {
            return false;
        }

        let since_baseline = self.frame.steps.during(&(shift.baseline.end..shift.window.end));
        let came_meanwhile =
            |release: &Release<'_>| release.arrival.is_some_and(|step| since_baseline.contains(&step));
        let Some(newest) = self.releases(service).into_iter().rfind(came_meanwhile) else { return false };

        // A fault grows with the rollout of its version.
        let is_rolled_out = |time: u64| {
            let steps =
                self.frame.steps.during(&(time.saturating_sub(3 * ROLLOUT)..time.saturating_sub(ROLLOUT)));
            let all = self.counts.spans.get(service).map_or(0, |spans| spans.count(steps.clone()));
            newest.spans.count(steps) >= all
        };
        let is_newest =
            |release: Option<Release<'_>>| release.is_some_and(|release| release.name == newest.name);

        // A rare operation shows a fault only at its next request.
        let came_first = newest.arrival < Some(self.frame.steps.step_of(shift.time.start));
        let brought_it = (came_first || is_newest(self.release_behind(service, shift)))
            && shift.surge.is_none_or(|surge| !is_rolled_out(surge.start));
        let worsened_it =
            is_newest(shift.escalation.as_ref().and_then(|time| self.release_near(service, time.end)));
        !brought_it && !worsened_it
    }

    /// Whether the former versions of a service had the errors of a shift, too, in its first step.
    fn failed_without(&self, release: &Release<'_>, service: &ServiceKey, shift: &Shift) -> bool {
        let steps = &self.frame.steps;
        let former = self.counts.versions.get(service).into_iter().flatten().filter(|(name, spans)| {
            *name != release.name && spans.active().start < steps.step_of(shift.time.start)
        });
        let totals = |time: &Range<u64>| -> Stats {
            let all = former.clone().flat_map(|(_, spans)| spans.steps.range(steps.during(time)));
            all.map(|(_, stats)| stats).sum()
        };

        let usual = totals(&shift.baseline);
        let first = totals(&(shift.time.start..shift.time.start + shift.first_step_nanos));
        let expected = first.count as f64 * usual.errors as f64 / usual.count.max(1) as f64;
        shift.kind == ChangeKind::Errors
            && first.errors as f64 >= FORMER_ERRORS_MIN + FORMER_ERRORS_FACTOR * expected
    }
}
