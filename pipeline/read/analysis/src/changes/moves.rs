//! Tells a service that has moved to another namespace from two services of one name. A pure function of counts.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::time_units::MINUTE;

use super::series::Series;
use super::shifts::BASELINE_STEPS_MIN;
use super::steps::Steps;
use crate::namesakes::{Namesakes, ServiceKey};

/// During a move, both namespaces may be in use for so long, or neither for so long.
const OVERLAP_MAX: u64 = 10 * MINUTE;
const PAUSE_MAX: u64 = 2 * MINUTE;

/// The services that have run beside another of their name. Each may have a series for each tier.
pub(super) fn namesakes<'a>(
    all: impl Iterator<Item = (&'a ServiceKey, &'a Series)>,
    steps: &Steps,
) -> Namesakes {
    let mut active = BTreeMap::<&ServiceKey, Range<usize>>::new();
    for (service, spans) in all {
        let own = spans.active();
        let known = active.entry(service).or_insert_with(|| own.clone());
        *known = known.start.min(own.start)..known.end.max(own.end);
    }

    let mut namesakes = Namesakes::among(active.keys().copied().cloned());
    namesakes.retain(|services| {
        let mut times: Vec<_> = services.iter().map(|service| &active[service]).collect();
        times.sort_by_key(|time| time.start);
        !times.windows(2).all(|pair| follows(pair[1], pair[0], steps))
    });
    namesakes
}

/// Whether one run of steps began when another ended.
pub(super) fn follows(next: &Range<usize>, former: &Range<usize>, steps: &Steps) -> bool {
    let pause = steps.nanos(&(former.end..next.start));
    let overlap = steps.nanos(&(next.start..former.end.saturating_sub(1)));
    next.start >= former.start + BASELINE_STEPS_MIN
        && next.end > former.end
        && overlap <= OVERLAP_MAX
        && pause <= PAUSE_MAX
}
