//! Measures what the scans of one search cost.
//! Owns: how many spans a long search scans at once, the highest speed that it can reach, and which scans probe that.
//!
//! Jobs that run together share the processors, and so they all end late. With a few seconds of work at a time, answers
//! come steadily: a search knows early whether it can finish, and loses little when it has to stop.
//!
//! Pure. It goes by processor time, so neither other queries nor a slow bucket make a search look costly.

use std::time::Duration;

use vivace_proto::internal::SearchJobMetrics;

/// The spans that each querier gets before their cost is known.
const FIRST_SPANS: f64 = 4e6;
/// For each span that was measured, this many more may run. So one cheap job does not start all others.
const GROWTH: f64 = 8.0;
/// The running scans have work for all processors for about this many seconds.
const SECONDS_AT_ONCE: f64 = 3.0;
/// Each querier may run this many scans, however large they are.
const SCANS_MIN: usize = 2;
/// A speed is reported each time that scans have taken this much more processor time.
const MEASURED_TIME: Duration = Duration::from_secs(2);
/// Number of scans that are measured to estimate the cost of all waiting ones.
pub(super) const PROBES: usize = 4;

/// The running scans of a search, and the costs of those that have answered.
#[derive(Debug, Default)]
pub(super) struct ScanMeter {
    queriers: usize,
    /// Those of the largest querier.
    processors: u32,
    running_scans: usize,
    running_spans: f64,
    measured: Cost,
    /// The part of that which probes have had.
    of_probes: Cost,
    has_probed: bool,
    /// The measured time when the speed was last reported.
    reported_time: Duration,
}

/// A scan that has not started, and whose results are not cached.
#[derive(Debug)]
pub(super) struct WaitingScan {
    /// Its position among the waiting jobs.
    pub(super) position: usize,
    pub(super) spans: f64,
    pub(super) is_tentative: bool,
}

/// The spans of some scans, and the processor time that they have taken.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    spans: f64,
    time: Duration,
}

impl ScanMeter {
    pub(super) fn new(queriers: usize) -> Self {
        Self { queriers: queriers.max(1), ..Self::default() }
    }

    /// Whether a long search may start a job with `spans` spans now.
    pub(super) fn admits(&self, spans: f64) -> bool {
        if spans == 0.0 || self.running_scans < SCANS_MIN * self.queriers {
            return true;
        }

        let by_growth = FIRST_SPANS * self.queriers as f64 + GROWTH * self.measured.spans;
        let by_cost =
            self.spans_per_second(self.measured).map_or(f64::INFINITY, |speed| speed * SECONDS_AT_ONCE);
        self.running_spans + spans <= by_growth.min(by_cost)
    }

    pub(super) fn start(&mut self, spans: f64) {
        self.running_scans += usize::from(spans > 0.0);
        self.running_spans += spans;
    }

    /// Ends a job. It has no metrics if it has failed, and empty ones if its results were cached.
    pub(super) fn finish(&mut self, spans: f64, metrics: Option<&SearchJobMetrics>, is_probe: bool) {
        if spans == 0.0 {
            return;
        }
        self.running_scans -= 1;
        self.running_spans -= spans;

        let Some(metrics) = metrics else { return };
        let time = Duration::from_nanos(metrics.costs.unwrap_or_default().cpu);
        if time.is_zero() {
            return;
        }

        self.processors = self.processors.max(metrics.processors);

        // A job for a short time reads whole row groups, which would make each of its spans look costly.
        let cost = Cost { spans: spans.max(metrics.spans_inspected as f64), time };
        self.measured.add(cost);
        if is_probe {
            self.of_probes.add(cost);
        }
    }

    /// The spans in a second that idle queriers would reach, if enough was measured since the last time. If probes are
    /// faster than the other scans, so will be those that wait.
    pub(super) fn take_speed(&mut self) -> Option<f64> {
        if self.measured.time < self.reported_time + MEASURED_TIME {
            return None;
        }
        self.reported_time = self.measured.time;

        let of_probes = self.spans_per_second(self.of_probes).unwrap_or_default();
        self.spans_per_second(self.measured).map(|speed| speed.max(of_probes))
    }

    /// The spans of the scans that have taken processor time, run, or wait. None once all have started: a refusal would
    /// save nothing.
    pub(super) fn spans_in_all(&self, waiting: &[WaitingScan]) -> Option<f64> {
        let waiting_spans: f64 = waiting.iter().map(|scan| scan.spans).sum();
        (!waiting.is_empty()).then_some(self.measured.spans + self.running_spans + waiting_spans)
    }

    /// The positions of a few evenly spread scans, whose cost stands for that of all. A search probes once.
    pub(super) fn take_probes(&mut self, waiting: &[WaitingScan]) -> Vec<usize> {
        let scans: Vec<_> = waiting.iter().filter(|scan| !scan.is_tentative).collect();
        if self.has_probed || scans.is_empty() {
            return Vec::new();
        }
        self.has_probed = true;

        let middle_of = |part: usize| (2 * part + 1) * scans.len() / (2 * PROBES);
        (0..PROBES).map(|part| scans[middle_of(part)].position).collect()
    }

    /// What idle queriers would reach with scans of this cost; none if nothing was measured.
    fn spans_per_second(&self, cost: Cost) -> Option<f64> {
        let processors = f64::from(self.processors) * self.queriers as f64;
        let seconds = cost.time.as_secs_f64();
        (seconds > 0.0).then(|| cost.spans / seconds * processors)
    }
}

impl Cost {
    fn add(&mut self, other: Self) {
        self.spans += other.spans;
        self.time += other.time;
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::nanos;
    use vivace_proto::internal::JobCosts;

    use super::*;

    const BLOCK: f64 = 2e6;

    fn metrics(millis: u64, processors: u32) -> SearchJobMetrics {
        let costs = JobCosts { cpu: nanos(Duration::from_millis(millis)), ..JobCosts::default() };
        SearchJobMetrics { costs: Some(costs), processors, ..SearchJobMetrics::default() }
    }

    /// The blocks that run at once in each round, if all answer alike.
    fn rounds(metrics: &SearchJobMetrics) -> [usize; 3] {
        let mut meter = ScanMeter::new(1);

        [(); 3].map(|()| {
            let mut scans = 0;
            while meter.admits(BLOCK) {
                meter.start(BLOCK);
                scans += 1;
            }

            for _ in 0..scans {
                meter.finish(BLOCK, Some(metrics), false);
            }
            scans
        })
    }

    #[test]
    fn the_cheaper_scans_are_the_more_run_at_once() {
        assert_eq!(rounds(&metrics(10_000, 2)), [2, 2, 2]);
        assert_eq!(rounds(&metrics(800, 2)), [2, 7, 7]);
        assert_eq!(rounds(&metrics(1, 2)), [2, 18, 162]);
    }

    #[test]
    fn the_speed_needs_enough_processor_time_and_ignores_cached_jobs() {
        let mut meter = ScanMeter::new(3);
        let mut speed_after = |metrics: SearchJobMetrics| {
            meter.start(BLOCK);
            meter.finish(BLOCK, Some(&metrics), false);
            meter.take_speed()
        };

        assert_eq!(speed_after(metrics(1000, 2)), None);
        assert_eq!(speed_after(SearchJobMetrics::default()), None);
        assert_eq!(speed_after(metrics(1000, 2)), Some(6.0 * BLOCK));
        assert_eq!(speed_after(metrics(1000, 2)), None);
    }

    #[test]
    fn probes_are_spread_over_the_waiting_scans_once() {
        let scan = |position| WaitingScan { position, spans: BLOCK, is_tentative: position >= 16 };
        let waiting: Vec<_> = (0..20).map(scan).collect();

        let mut meter = ScanMeter::new(1);
        assert!(meter.take_probes(&waiting[16..]).is_empty(), "a tentative scan may be needless");
        assert_eq!(meter.take_probes(&waiting), [2, 6, 10, 14]);
        assert!(meter.take_probes(&waiting).is_empty());
    }

    #[test]
    fn fast_probes_set_the_speed() {
        let mut meter = ScanMeter::new(1);
        for (millis, is_probe) in [(4000, false), (500, true)] {
            meter.start(BLOCK);
            meter.finish(BLOCK, Some(&metrics(millis, 1)), is_probe);
        }

        assert_eq!(meter.take_speed(), Some(2.0 * BLOCK));
    }
}
