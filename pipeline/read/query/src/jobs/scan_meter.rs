//! Measures what the scans of one search cost.
//! Owns: how many spans a long search scans at once, and the highest speed that it can reach.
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
/// Queriers of earlier releases do not say how many processors they have. Too many refuse nothing.
const PROCESSORS_ASSUMED: u32 = 64;

/// The running scans of a search, and the costs of those that have answered.
#[derive(Debug, Default)]
pub(super) struct ScanMeter {
    queriers: usize,
    /// Those of the largest querier.
    processors: u32,
    running_scans: usize,
    running_spans: f64,
    measured_spans: f64,
    measured_time: Duration,
    /// `measured_time` when the speed was last reported.
    reported_time: Duration,
}

impl ScanMeter {
    pub(super) fn new(queriers: usize) -> Self {
        Self { queriers: queriers.max(1), ..Self::default() }
    }

    /// Whether a long search may start a job with so many spans now.
    pub(super) fn admits(&self, spans: f64) -> bool {
        if spans == 0.0 || self.running_scans < SCANS_MIN * self.queriers {
            return true;
        }

        let by_growth = FIRST_SPANS * self.queriers as f64 + GROWTH * self.measured_spans;
        let by_cost = self.spans_per_second().map_or(f64::INFINITY, |speed| speed * SECONDS_AT_ONCE);
        self.running_spans + spans <= by_growth.min(by_cost)
    }

    pub(super) fn start(&mut self, spans: f64) {
        self.running_scans += usize::from(spans > 0.0);
        self.running_spans += spans;
    }

    /// Ends a job. It has no metrics if it has failed, and empty ones if its results were cached.
    pub(super) fn finish(&mut self, spans: f64, metrics: Option<&SearchJobMetrics>) {
        if spans == 0.0 {
            return;
        }
        self.running_scans -= 1;
        self.running_spans -= spans;
        self.measure(spans, metrics);
    }

    /// Counts the cost of a scan that has ended.
    pub(super) fn measure(&mut self, spans: f64, metrics: Option<&SearchJobMetrics>) {
        let is_cached = |metrics: &&SearchJobMetrics| metrics.costs.unwrap_or_default().cpu == 0;
        let Some(metrics) = metrics.filter(|metrics| !is_cached(metrics)) else { return };

        let processors = if metrics.processors == 0 { PROCESSORS_ASSUMED } else { metrics.processors };
        self.processors = self.processors.max(processors);
        self.measured_time += Duration::from_nanos(metrics.costs.unwrap_or_default().cpu);
        // A job for a short time reads whole row groups, which would make each of its spans look costly.
        self.measured_spans += spans.max(metrics.spans_inspected as f64);
    }

    /// The spans of the scans that run, or have taken processor time.
    pub(super) fn started_spans(&self) -> f64 {
        self.measured_spans + self.running_spans
    }

    /// The spans in a second that idle queriers would reach, if enough was measured since the last time.
    pub(super) fn take_speed(&mut self) -> Option<f64> {
        if self.measured_time < self.reported_time + MEASURED_TIME {
            return None;
        }

        self.reported_time = self.measured_time;
        self.spans_per_second()
    }

    /// The spans in a second that idle queriers would reach; none if nothing was measured.
    pub(super) fn spans_per_second(&self) -> Option<f64> {
        let processors = f64::from(self.processors) * self.queriers as f64;
        let seconds = self.measured_time.as_secs_f64();
        (seconds > 0.0).then(|| self.measured_spans / seconds * processors)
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
                meter.finish(BLOCK, Some(metrics));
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
    fn an_earlier_querier_is_not_taken_for_a_small_one() {
        assert_eq!(rounds(&metrics(800, 0)), [2, 18, 162]);
    }

    #[test]
    fn the_speed_needs_enough_processor_time_and_ignores_cached_jobs() {
        let mut meter = ScanMeter::new(3);
        let mut speed_after = |metrics: SearchJobMetrics| {
            meter.start(BLOCK);
            meter.finish(BLOCK, Some(&metrics));
            meter.take_speed()
        };

        assert_eq!(speed_after(metrics(1000, 2)), None);
        assert_eq!(speed_after(SearchJobMetrics::default()), None);
        assert_eq!(speed_after(metrics(1000, 2)), Some(6.0 * BLOCK));
        assert_eq!(speed_after(metrics(1000, 2)), None);
    }
}
