//! Finds the times in which the spans of all services are missing. Their way to Vivace has failed then.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::{MINUTE, SECOND};

use super::{Survey, Symptom};
use crate::changes::presence::{EXPECTED_SPANS_MIN, PAUSES_MIN, last_silence, silence};
use crate::changes::series::Series;
use crate::changes::shifts::{Shape, Shift, URGENT_SILENCE, shifts};

/// If at most this share of all spans arrives, the way of the spans has failed, and not each service.
const GAP_SHARE_MAX: f64 = 0.1;
/// Fewer spans of a service may be stragglers.
const GOING_ON_SPANS_MIN: u64 = 5;

/// A dip is a gap that fills no whole step. Until its end is proven, it may seem to have so many steps, or this length.
const DIP_STEPS_MAX: usize = 6;
const DIP_MAX: u64 = 10 * MINUTE;
/// Its lowest step has at most this share of all spans.
const DIP_SHARE_MAX: f64 = 0.65;
/// A service is untouched with such a share of its requests, by so many standard deviations more than a dip leaves.
const UNTOUCHED_SHARES: Range<f64> = 0.7..2.0;
const UNTOUCHED_SCORE_MIN: f64 = 3.5;

impl Survey {
    /// Puts one symptom in the place of the absences of each gap.
    pub(super) fn join_gaps(&self, symptoms: &mut Vec<Symptom>) {
        for gap in self.gaps() {
            let is_urgent = gap.time.end - gap.time.start >= URGENT_SILENCE;
            replace_by_gap(symptoms, Shift { is_urgent, ..gap });
        }

        let mut dips: Vec<_> = symptoms.iter().filter_map(|symptom| self.as_dip(&symptom.shift)).collect();
        dips.indirect_sort_by_key(|dip| Reverse(dip.time.end - dip.time.start));
        for dip in dips {
            let explains_it = |Symptom { shift, .. }: &Symptom| match shift.kind {
                ChangeKind::Errors | ChangeKind::Refusals => dip.began_with(shift),
                _ => shift.shape == Shape::Gap && shift.coincides_with(&dip),
            };
            if !symptoms.iter().any(explains_it) {
                replace_by_gap(symptoms, dip);
            }
        }
    }

    /// The times in which hardly any spans have arrived.
    fn gaps(&self) -> impl Iterator<Item = Shift> {
        let is_gap = |shift: &Shift| {
            shift.kind == ChangeKind::LessTraffic
                && shift.after <= GAP_SHARE_MAX * shift.before
                && !self.any_goes_on(shift)
        };
        let silence = silence(&self.all_spans, self.frame.settled, &self.frame);
        let losses = shifts(&self.all_spans, &self.frame).into_iter().filter(is_gap);
        let losses = losses.map(|loss| self.as_silence(&loss, &self.all_spans).unwrap_or(loss));
        silence.into_iter().chain(last_silence(&self.all_spans, &self.frame)).chain(losses)
    }

    /// Whether a service sends about as much as before during a loss of spans, which shows that their way works.
    fn any_goes_on(&self, loss: &Shift) -> bool {
        let steps = self.frame.steps.during(&loss.time);
        let inner = steps.start + 1..steps.end.saturating_sub(1).max(steps.start + 1);

        self.counts.spans.values().any(|spans| {
            let rate = self.rate_during(spans, &self.frame.steps.times(&inner));
            spans.count(inner.clone()) >= GOING_ON_SPANS_MIN
                && 2.0 * rate >= self.rate_during(spans, &loss.baseline)
        })
    }

    /// A short loss of one service as one of all spans, if all services have had it, as when a collector restarts.
    fn as_dip(&self, loss: &Shift) -> Option<Shift> {
        let steps = self.frame.steps.during(&loss.time);
        let is_short = steps.len() <= DIP_STEPS_MAX && self.frame.steps.nanos(&steps) <= DIP_MAX;
        if !matches!(loss.kind, ChangeKind::LessTraffic | ChangeKind::Silent) || !is_short {
            return None;
        }

        let rates = steps.filter_map(|step| Some((step, self.all_spans.rate(step, &self.frame)?)));
        let (lowest, after) = rates.min_by(|(_, left), (_, right)| left.total_cmp(right))?;
        let before = self.rate_during(&self.all_spans, &loss.baseline);
        if after > DIP_SHARE_MAX * before {
            return None;
        }

        // A gateway whose first callee is dead has fewer spans, too, but all its requests.
        let seconds = self.frame.seconds(lowest)?;
        let is_untouched = |requests: &Series| {
            let count = requests.stored(requests.count(lowest..lowest + 1));
            let usual = requests.stored(1) * self.rate_during(requests, &loss.baseline) * seconds;
            let in_dip = usual * after / before;
            UNTOUCHED_SHARES.contains(&(count / usual))
                && count > in_dip + UNTOUCHED_SCORE_MIN * in_dip.sqrt()
        };
        let dip = Shift { before, after, excess: before - after, is_urgent: false, ..loss.clone() };
        (!self.counts.requests.values().any(is_untouched)).then_some(dip)
    }
}

/// Puts one symptom in the place of the absences of several services during a gap in all spans.
fn replace_by_gap(symptoms: &mut Vec<Symptom>, gap: Shift) {
    let is_part = |symptom: &Symptom| {
        symptom.shift.kind.is_absence()
            && symptom.shift.shape != Shape::Gap
            && is_owed_to(&symptom.shift, &gap)
    };
    let services: BTreeSet<_> =
        symptoms.iter().filter(|part| is_part(part)).map(|part| &part.service).collect();
    if services.len() < 2 {
        return;
    }

    // Its explanation is that of the service that sent most.
    let parts: Vec<_> = symptoms.extract_if(.., |symptom| is_part(symptom)).collect();
    let Some(largest) = parts.iter().max_by(|left, right| left.shift.excess.total_cmp(&right.shift.excess))
    else {
        return;
    };

    let shift = Shift { kind: ChangeKind::Silent, shape: Shape::Gap, affected: 0.0, ..gap };
    symptoms.push(Symptom::new(largest.service.clone(), None, shift));
}

/// Whether a gap explains an absence. After it, a job or a quiet service needs some time to show that it is there.
fn is_owed_to(absence: &Shift, gap: &Shift) -> bool {
    let grace = match absence.shape {
        Shape::Period(period) => PAUSES_MIN * period,
        _ => (EXPECTED_SPANS_MIN / absence.before * SECOND as f64) as u64,
    };
    let began_in_gap =
        absence.time.start.saturating_add(grace) >= gap.time.start && absence.time.start < gap.time.end;
    absence.is_during(gap) || (began_in_gap && absence.time.end < gap.time.end.saturating_add(grace))
}
