//! Traces symptoms to their sources. Delays and errors travel up to the callers, and traffic down to the callees.

use vivace_api::changes::ChangeKind::{Errors, LessTraffic, MoreTraffic, Queue, Silent, Slower};

use super::calls::Calls;
use super::survey::Symptom;

/// A callee accounts for its caller's delay or errors if it has at least this share of them.
const SHARE_MIN: f64 = 0.3;

/// The index of each symptom's source, which may be itself. The symptoms are ordered, the worst first.
pub(super) fn sources(symptoms: &[Symptom], calls: &Calls) -> Vec<usize> {
    let mut sources: Vec<_> = (0..symptoms.len()).collect();
    for rule in [is_passed_on, is_side_effect, is_sibling] {
        for effect in (0..symptoms.len()).rev() {
            let is_cause = |cause: &usize| {
                sources[effect] == effect
                    && sources[*cause] != effect
                    && symptoms[effect].shift.is_during(&symptoms[*cause].shift)
                    && rule(&Pair {
                        symptoms,
                        calls,
                        effect,
                        cause: *cause,
                        is_source: sources[*cause] == *cause,
                    })
            };
            if let Some(source) = (0..symptoms.len()).find(is_cause).map(|cause| sources[cause]) {
                sources.iter_mut().filter(|it| **it == effect).for_each(|it| *it = source);
            }
        }
    }
    sources
}

/// Two symptoms of the same time.
struct Pair<'a> {
    symptoms: &'a [Symptom],
    calls: &'a Calls,
    effect: usize,
    cause: usize,
    /// Whether the cause has no cause itself.
    is_source: bool,
}

impl Pair<'_> {
    fn both(&self) -> (&Symptom, &Symptom) {
        (&self.symptoms[self.effect], &self.symptoms[self.cause])
    }

    fn waits_for_cause(&self) -> bool {
        self.calls.above.get(&(self.effect, self.cause)) == Some(&true)
    }

    fn is_called_by_cause(&self) -> bool {
        self.calls.above.contains_key(&(self.cause, self.effect))
    }
}

/// The same kind of symptom in a caller or callee.
fn is_passed_on(pair: &Pair<'_>) -> bool {
    let (Symptom { shift: effect, .. }, Symptom { shift: cause, .. }) = pair.both();
    match (effect.kind, cause.kind) {
        (Slower, Slower) | (Errors, Errors) => {
            pair.waits_for_cause() && cause.excess >= SHARE_MIN * effect.excess
        }
        (MoreTraffic, MoreTraffic) | (LessTraffic | Silent, LessTraffic | Silent) => {
            pair.is_called_by_cause()
        }
        _ => false,
    }
}

/// Timeouts, retries, calls in a loop, and the work that failed requests no longer reach.
fn is_side_effect(pair: &Pair<'_>) -> bool {
    let ((effect, cause), calls) = (pair.both(), pair.calls);
    let is_same = effect.service == cause.service
        && effect.operation.as_ref().zip(cause.operation.as_ref()).is_none_or(|(a, b)| a == b);
    let is_related = is_same || calls.together.contains(&(pair.effect, pair.cause));
    let is_unanswered = pair.waits_for_cause() && calls.unanswered.contains(&pair.effect);
    match (effect.shift.kind, cause.shift.kind) {
        (Errors | Slower, Silent) => is_unanswered,
        (Errors, Slower) => pair.waits_for_cause() && pair.is_source,
        (Slower, Errors) => is_same || pair.waits_for_cause(),
        (MoreTraffic, Errors) => is_same && calls.callers.contains_key(&pair.effect),
        (MoreTraffic, Slower) => pair.is_called_by_cause(),
        (LessTraffic, Errors | Slower) => is_related,
        (Queue, Errors | Slower) | (LessTraffic, Queue) => is_same,
        (Silent, Errors) => {
            let is_missed = |above: &usize| calls.above.get(&(*above, pair.effect)) == Some(&true);
            pair.is_called_by_cause() && cause.shift.after > 0.9 && !calls.unanswered.iter().any(is_missed)
        }
        _ => false,
    }
}

/// Another operation of the service, or another service that fell silent at the same time.
fn is_sibling(pair: &Pair<'_>) -> bool {
    let (effect, cause) = pair.both();
    let fell_silent = effect.shift.kind == Silent && effect.shift.time == cause.shift.time;
    pair.is_source
        && effect.shift.kind == cause.shift.kind
        && cause.shift.is_during(&effect.shift)
        && (effect.service == cause.service || fell_silent)
}
