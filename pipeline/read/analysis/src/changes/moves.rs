//! Tells a service that has moved to another namespace from two services of one name. A pure function of counts.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_traceql::LabelKey;

use super::series::Series;
use super::shifts::BASELINE_STEPS_MIN;
use super::steps::Steps;
use crate::namesakes::{Namesakes, ServiceKey};

/// During a move, both namespaces may be in use for so long, or neither for so long.
const OVERLAP_MAX: u64 = 10 * MINUTE;
const PAUSE_MAX: u64 = 2 * MINUTE;
/// This time before and after the end of a service shows whether another has taken over. In a longer one, the evening
/// would hide that. It must have had this share of that one's spans, and the difference so many standard deviations.
const COMPARED: u64 = 20 * MINUTE;
const GONE_SHARE_MIN: f64 = 0.25;
const DEVIATIONS_MIN: f64 = 3.0;

/// The services that have run beside another of their name. Each may have a series for each tier.
pub(super) fn namesakes<'a>(
    all: impl Iterator<Item = (&'a ServiceKey, &'a Series)>,
    steps: &Steps,
) -> Namesakes {
    let mut tiers = BTreeMap::<&ServiceKey, Vec<&Series>>::new();
    for (service, spans) in all {
        tiers.entry(service).or_default().push(spans);
    }
    let all: BTreeMap<_, _> =
        tiers.into_iter().map(|(service, tiers)| (service, Series::sum_of(tiers.into_iter()))).collect();

    let mut namesakes = Namesakes::among(all.keys().copied().cloned());
    namesakes.retain(|services| {
        let mut times: Vec<_> = services.iter().map(|service| all[service].active()).collect();
        times.indirect_sort_by_key(|time| time.start);
        !times.windows(2).all(|pair| follows(&pair[1], &pair[0], steps))
    });

    // Spans without a namespace mostly belong to the only one with their name. They may be those of production, too.
    for (service, spans) in all.iter().filter(|(service, _)| !service.lacks_namespace()) {
        let without_namespace = all.get(&ServiceKey::new(service.name.clone(), Some(LabelKey::Nil)));
        if without_namespace.is_some_and(|gone| has_gone_beside(gone, spans, steps)) {
            namesakes.add((*service).clone());
        }
    }
    namesakes
}

/// Whether one series has ended beside another, which has clearly not taken over its spans.
fn has_gone_beside(gone: &Series, other: &Series, steps: &Steps) -> bool {
    let end = gone.active().end;
    let last = end.saturating_sub(1);
    let before = steps.step_of(steps.time(last).saturating_sub(COMPARED)).max(other.active().start)..last;
    let after = end..steps.step_of(steps.time(end) + COMPARED).min(other.active().end.saturating_sub(1));
    if steps.nanos(&before) <= OVERLAP_MAX || steps.length(last) > COMPARED || after.is_empty() {
        return false;
    }

    // All are numbers of spans in the shorter of both times.
    let nanos = steps.nanos(&before).min(steps.nanos(&after)) as f64;
    let spans = |series: &Series, run: &Range<usize>| {
        series.count(run.clone()) as f64 * nanos / steps.nanos(run) as f64
    };
    let lost = spans(gone, &before);
    let usual = spans(other, &before);

    let is_clear =
        lost >= GONE_SHARE_MIN * usual && lost / 2.0 >= DEVIATIONS_MIN * (2.0 * usual + lost).sqrt();
    is_clear && spans(other, &after) - usual < lost / 2.0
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
