//! The figures of a symptom that people read: its levels, and the requests that it has harmed.

use serde::{Deserialize, Serialize};

use super::expectation::Expectation;
use super::measure::Measure;
use crate::point::Point;

/// Minutes in a row at twice the level so far, after which only the new level is reported.
const WORSE_MINUTES: u8 = 3;

/// Minutes that the present level averages over. It also keeps the square of that in requests.
const PRESENT_MINUTES: f32 = 10.0;

/// Sums over the minutes since a CUSUM left zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tally {
    /// In minutes of a total outage.
    pub(super) harm: f32,
    minutes: u32,
    expected: Mean,
    /// The requests that failed, were refused, were slow or came, beyond the expected ones.
    pub(super) harmed: f32,
    /// Since it last became worse, without the last minute, of which the fault may have only a part.
    worst: Mean,
    last: Mean,
    /// An exponential moving average since then.
    present: Mean,
    /// The latest minutes, while they are worse than that, without the first.
    worse: Mean,
    worse_minutes: u8,
}

/// A mean by requests; for traffic, by minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Mean {
    sum: f32,
    weight: f32,
}

impl Tally {
    /// Adds a minute in which the measure has a value.
    pub(super) fn add(&mut self, expectation: &Expectation, point: &Point, value: f32, harm: f32) {
        let Expectation { measure, usual, baseline, .. } = *expectation;
        let (weight, observed, expected) = match measure {
            Measure::Errors | Measure::Refusals => (point.count, value, usual),
            Measure::Tail => (point.timed, value, usual),
            // The test has the geometric mean, but people read the arithmetic one.
            Measure::Latency => {
                let usual_nanos = baseline.habits.mean_nanos * (usual - baseline.usual).exp2();
                (point.timed, point.nanos / point.timed, usual_nanos)
            }
            Measure::Loss | Measure::Surge => (1.0, value, usual),
        };
        // A fault has only a part of its first minute.
        self.minutes += 1;
        if self.minutes == 2 {
            self.present = Mean::default();
            self.last = Mean::default();
        }

        self.harm += harm.max(0.0);
        self.expected.add(expected, weight);
        self.worst.add(self.last.value(), self.last.weight);
        self.last = Mean { sum: observed * weight, weight };
        self.harmed += weight
            * match measure {
                Measure::Latency => f32::from(value > expectation.bound),
                _ => observed - expected,
            };
        if !measure.is_traffic() && self.present.weight > PRESENT_MINUTES.powi(2) {
            self.present.add(self.present.value(), -self.present.weight / PRESENT_MINUTES);
        }

        let is_worse = self.minutes > 2 && !measure.is_traffic() && observed > 2.0 * self.present.value();
        self.present.add(observed, weight);
        if self.worse_minutes > 0 {
            self.worse.add(observed, weight);
        }
        self.worse_minutes += 1;
        if !is_worse || self.worse_minutes == WORSE_MINUTES {
            if is_worse {
                self.present = self.worse;
                if self.worse.value() > self.worst.value() {
                    self.worst = self.worse;
                    self.last = Mean::default();
                }
            }
            self.worse = Mean::default();
            self.worse_minutes = 0;
        }
    }

    pub(super) fn expected(&self) -> f32 {
        self.expected.value()
    }

    pub(super) fn observed(&self) -> f32 {
        self.present.value()
    }

    pub(super) fn worst(&self) -> f32 {
        if self.worst.weight > 0.0 { self.worst } else { self.last }.value()
    }
}

impl Mean {
    fn add(&mut self, value: f32, weight: f32) {
        self.sum += value * weight;
        self.weight += weight;
    }

    fn value(self) -> f32 {
        if self.weight > 0.0 { self.sum / self.weight } else { 0.0 }
    }
}
