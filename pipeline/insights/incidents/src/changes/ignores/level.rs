//! How frequent a kind of error is, and whether it has outgrown the level at which it was ignored. Pure.
//!
//! The share of its service shows an error that spreads to further operations. That of the worst operation shows the
//! outage of a small one. Counts do not know which request an error has failed, so the second is an upper bound.
//! The operations that it breaks are compared by rank (order statistics), so that one broken route does not excuse the
//! next. Ranks are far less noisy than the shares of single small operations.

use std::cmp::Reverse;

use vivace_api::answers::ErrorLevel;
use vivace_detector::Service;
use vivace_model::IndirectSort;

use super::failures::Failures;

/// Standard deviations by which a count must exceed its usual value. The detector's bounds have as many.
pub(super) const NOISE_DEVIATIONS: f64 = 3.5;
/// Number of errors that are never evidence, because one request and its retry may have them.
pub(super) const STRAY_ERRORS: f64 = 2.0;
/// Factor by which an ignored error may grow. An incident whose harm grows as much is sent again, too.
const GROWTH_MAX: f64 = 3.0;
/// Minimum level of an operation that the error has spread to. Three times this share of failures is an outage.
const SPREAD_PPM_MIN: u32 = 100_000;
/// Maximum number of broken operations in a level, so that a full list of answers fits into its file.
const BROKEN_MAX: usize = 50;
const MILLION: f64 = 1e6;

/// The errors of a kind among some requests.
#[derive(Clone, Copy)]
struct Share {
    errors: f64,
    requests: f64,
}

/// The level of a kind, without its environment.
pub(super) fn level_of(failures: &Failures, service: &Service, kind: &str) -> ErrorLevel {
    let service_ppm = Share::of_service(failures, service, kind).ppm();
    let ranked = ranked_operations(failures, service, kind).into_iter().map(Share::ppm);

    ErrorLevel {
        environment: None,
        service_ppm,
        operation_ppm: Share::of_operations(failures, service, kind)
            .map(Share::ppm)
            .max()
            .unwrap_or_default(),
        broken_ppm: ranked.filter(|ppm| *ppm > service_ppm.max(SPREAD_PPM_MIN)).take(BROKEN_MAX).collect(),
    }
}

/// Whether a kind is far more frequent than its level. Without requests that cannot be ruled out.
pub(super) fn has_outgrown(level: &ErrorLevel, failures: &Failures, service: &Service, kind: &str) -> bool {
    let of_service = Share::of_service(failures, service, kind);

    // If the list is full, its last level bounds those that it lacks.
    let others_ppm =
        level.broken_ppm.get(BROKEN_MAX - 1).copied().unwrap_or(level.service_ppm.max(SPREAD_PPM_MIN));
    let levels = level.broken_ppm.iter().copied().chain(std::iter::repeat(others_ppm));
    let mut ranked = ranked_operations(failures, service, kind).into_iter().zip(levels);

    of_service.requests == 0.0
        || of_service.exceeds(level.service_ppm)
        || Share::of_operations(failures, service, kind).any(|share| share.exceeds(level.operation_ppm))
        || ranked.any(|(share, level_ppm)| share.exceeds(level_ppm))
}

/// Divides the errors of a kind among the operations, and returns their shares, the worst first.
fn ranked_operations(failures: &Failures, service: &Service, kind: &str) -> Vec<Share> {
    let worst_first = |share: &Share| Reverse(share.ppm());
    let mut shares: Vec<_> = Share::of_operations(failures, service, kind).collect();
    shares.indirect_sort_by_key(worst_first);

    let mut unassigned = failures.errors_of(kind, false);
    for share in &mut shares {
        // Failures beyond the errors of this kind have another cause.
        share.errors = share.errors.min(unassigned);
        unassigned -= share.errors;
    }

    shares.indirect_sort_by_key(worst_first);
    shares
}

impl Share {
    fn of_service(failures: &Failures, service: &Service, kind: &str) -> Self {
        let requests = failures.operations_of(service).map(|(_, requests)| requests.all).sum();
        // A request may have several errors.
        Self { errors: failures.errors_of(kind, true).min(requests), requests }
    }

    fn of_operations<'a>(
        failures: &'a Failures,
        service: &'a Service,
        kind: &str,
    ) -> impl Iterator<Item = Self> {
        let errors = failures.errors_of(kind, false);
        let operations = failures.operations_of(service);
        operations
            .map(move |(_, requests)| Self { errors: errors.min(requests.failed), requests: requests.all })
    }

    /// The failure of a single request is not a level of 100 %.
    fn ppm(self) -> u32 {
        (MILLION * self.errors / (self.requests + STRAY_ERRORS)).ceil() as u32
    }

    fn exceeds(self, level_ppm: u32) -> bool {
        let level = (f64::from(level_ppm) / MILLION).min(1.0);

        // A share above a third cannot triple, so it also counts if half of the remaining requests fail.
        let limit = (GROWTH_MAX * level).min(level.midpoint(1.0));
        let noise = STRAY_ERRORS + NOISE_DEVIATIONS * (self.requests * level * (1.0 - level)).sqrt();
        self.errors > limit * self.requests && self.errors > level * self.requests + noise
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::ignores::failures::{Origins, Requests};

    /// The failed and all requests of each operation. Each failure is a timeout, and so many more were healed.
    fn timeouts(operations: &[(u32, u32)], healed: u32) -> Failures {
        let mut failures = Failures::default();
        let mut origins = Origins { all: healed.into(), healed: healed.into() };
        for (number, (failed, all)) in operations.iter().copied().enumerate() {
            let requests = Requests { all: all.into(), failed: failed.into() };
            failures.requests.insert((Service::default(), number.to_string()), requests);
            origins.all += requests.failed;
        }
        failures.origins.insert("timeout".into(), origins);
        failures
    }

    fn outgrows(when_ignored: &Failures, later: &Failures) -> bool {
        let level = level_of(when_ignored, &Service::default(), "timeout");
        has_outgrown(&level, later, &Service::default(), "timeout")
    }

    #[test]
    fn no_error_outgrows_its_own_level() {
        for requests in [1, 3, 50, 1000, 1_000_000] {
            for failed in [1, requests / 100, requests / 2, requests] {
                let failures = timeouts(&[(failed, requests), (0, 700)], 0);
                assert!(!outgrows(&failures, &failures), "{failed} of {requests}");
            }
        }
    }

    #[test]
    fn an_error_may_double_but_not_become_an_outage() {
        for (when_ignored, later, expected) in [
            ((10, 10_000), (20, 10_000), false),
            ((10, 10_000), (100, 100_000), false),
            ((10, 10_000), (50, 10_000), true),
            ((10, 10_000), (10_000, 10_000), true),
            ((30, 50), (35, 50), false),
            ((30, 50), (50, 50), true),
            ((1, 1), (50, 50), true),
        ] {
            let outgrown = outgrows(&timeouts(&[when_ignored], 0), &timeouts(&[later], 0));
            assert_eq!(outgrown, expected, "{when_ignored:?}, then {later:?}");
        }
    }

    #[test]
    fn the_outage_of_a_small_operation_counts_and_so_does_one_that_spreads() {
        let rare = timeouts(&[(100, 100_000), (0, 50)], 0);
        assert!(outgrows(&rare, &timeouts(&[(100, 100_000), (50, 50)], 0)));

        let broken_route = timeouts(&[(0, 600), (400, 400)], 0);
        assert!(outgrows(&broken_route, &timeouts(&[(600, 600), (400, 400)], 0)));
    }

    #[test]
    fn a_broken_route_does_not_excuse_the_outage_of_another() {
        let broken_route = timeouts(&[(400, 400), (0, 50), (0, 600), (0, 9000)], 0);
        assert!(outgrows(&broken_route, &timeouts(&[(400, 400), (50, 50), (0, 600), (0, 9000)], 0)));
        assert!(outgrows(&broken_route, &timeouts(&[(400, 400), (0, 50), (600, 600), (0, 9000)], 0)));
        assert!(!outgrows(&broken_route, &timeouts(&[(800, 800), (1, 50), (6, 600), (0, 9000)], 0)));
    }

    #[test]
    fn a_route_that_fails_a_little_excuses_no_outage() {
        let when_ignored = timeouts(&[(400, 400), (12, 100), (0, 600), (0, 9000)], 0);
        assert!(!outgrows(&when_ignored, &timeouts(&[(400, 400), (25, 100), (0, 600), (0, 9000)], 0)));
        assert!(outgrows(&when_ignored, &timeouts(&[(400, 400), (12, 100), (600, 600), (0, 9000)], 0)));
        assert!(outgrows(&when_ignored, &timeouts(&[(400, 400), (100, 100), (0, 600), (0, 9000)], 0)));
    }

    #[test]
    fn chance_may_move_the_errors_among_small_routes() {
        let when_ignored = timeouts(&[(1, 15), (5, 15), (9, 15), (0, 9000)], 0);
        assert!(!outgrows(&when_ignored, &timeouts(&[(10, 15), (1, 15), (4, 15), (0, 9000)], 0)));
    }

    #[test]
    fn more_broken_routes_than_a_level_lists_stay_excused() {
        let mut operations = vec![(10, 10); BROKEN_MAX + 1];
        operations.push((0, 20_000));

        let failures = timeouts(&operations, 0);
        assert!(!outgrows(&failures, &failures));
    }

    #[test]
    fn routes_that_were_broken_stay_excused_when_the_traffic_changes() {
        let two_routes = timeouts(&[(400, 400), (10, 10), (0, 30), (0, 9000)], 0);
        for (first, second, healthy) in [(400, 10, 9000), (460, 10, 9000), (400, 50, 9000), (400, 10, 6000)] {
            let later = timeouts(&[(first, first), (second, second), (0, 30), (0, healthy)], 0);
            assert!(!outgrows(&two_routes, &later), "{first}, {second}, {healthy}");
        }

        assert!(outgrows(&two_routes, &timeouts(&[(400, 400), (10, 10), (30, 30), (0, 9000)], 0)));
    }

    #[test]
    fn an_error_that_was_healed_counts_once_it_fails_requests() {
        assert!(outgrows(&timeouts(&[(0, 1000)], 300), &timeouts(&[(300, 1000)], 0)));
    }
}
