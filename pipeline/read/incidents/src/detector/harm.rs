//! How much harm a minute does. A second CUSUM adds it up, and decides what is urgent.

use super::baseline::{Habits, SLOW_DOUBLINGS};
use super::expectation::Expectation;
use super::measure::Measure;
use crate::history::HOUR;
use crate::point::Point;

/// Minutes of a total outage from which a symptom is urgent. So 20 % errors take three minutes, and 5 % a quarter hour.
pub(super) const HARM_LIMIT: f32 = 0.5;
/// Share of failed or slow requests, beyond the usual ones, that never becomes urgent.
const SHARE_TOLERATED: f32 = 0.02;
/// Highest harm of a minute in which no request fails. So slowdowns, refusals and silences take at least five minutes.
pub(super) const MILD_HARM_MAX: f32 = 0.11;

/// Share of the least usual traffic below which a loss does harm.
const TRAFFIC_LEFT: f32 = 0.3;
/// Harm of a slow request, or of each further doubling of its latency, where that of a failure is 1.
const SLOW_HARM: f32 = 0.5;
/// Power of two of the nanoseconds from which a span may be a stream that no attribute marks: 137 seconds,
/// which is beyond the usual timeouts of requests.
const STREAM_OCTAVE: u8 = 37;

/// The harm from which a symptom is urgent. A nightly burst of errors must be twice as bad as usual.
pub(super) fn harm_limit(expectation: &Expectation) -> f32 {
    let minutes_with_requests = HOUR as f32 * expectation.baseline.habits.rate.min(1.0);
    HARM_LIMIT.max(2.0 * expectation.burst * minutes_with_requests)
}

/// The harm of a minute in which a measure has a value. It is negative if that value is tolerated.
pub(super) fn harm(expectation: &Expectation, point: &Point, value: f32) -> f32 {
    let Expectation { measure, bound, usual, baseline, .. } = *expectation;
    let excess = value - bound - SHARE_TOLERATED;

    let harm = match measure {
        Measure::Errors => excess,
        Measure::Refusals => {
            // The refusals of a crawler come on top of the usual requests, which are still served.
            let unserved = 1.0 - usual - (point.count - point.refused) / baseline.habits.rate;
            excess.min(unserved) - MILD_HARM_MAX
        }
        Measure::Tail => SLOW_HARM * (excess - stream_share(point, &baseline.habits)).min(MILD_HARM_MAX),
        Measure::Latency => {
            let longest = f32::from(point.octave_above(0.0));
            let of_requests = value - stream_share(point, &baseline.habits) * (longest - usual);
            // The first doubling is tolerated.
            SLOW_HARM * (measure.score(of_requests) - measure.score(bound) - 1.0)
        }
        Measure::Loss if bound > 0.0 => {
            // A loss that came slowly may be a holiday, so it must be up to twice as deep.
            TRAFFIC_LEFT - value / measure.value(baseline.bound).clamp(bound / 2.0, bound)
        }
        Measure::Loss | Measure::Surge => 0.0,
    };
    harm.min(1.0)
}

/// The share of spans that last until a client leaves or a deploy cuts them, so that their duration harms nobody.
/// Requests that hang are as long, but they take the place of quick ones.
fn stream_share(point: &Point, habits: &Habits) -> f32 {
    let long = point.slower_than(STREAM_OCTAVE);
    let are_usual = habits.slow_octave > STREAM_OCTAVE + SLOW_DOUBLINGS as u8;

    // Streams come on top of the usual requests, whose number varies by its Poisson noise.
    let surplus = (point.count - habits.rate + habits.rate.sqrt()).max(0.0);
    let streams = if are_usual { long } else { long.min(surplus) };
    if habits.is_job { 0.0 } else { streams / point.timed }
}

/// The part of a minute's harm that counts for urgency.
pub(super) fn urgency(measure: Measure, harm: f32) -> f32 {
    if measure == Measure::Errors { harm } else { harm.min(MILD_HARM_MAX) }
}
