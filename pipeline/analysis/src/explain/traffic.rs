//! Finds changes in the requests themselves: their rate, their end, and their mix of operations.

use std::ops::Range;

use vivace_api::explain::{Finding, FindingKind};
use vivace_model::UnixNanos;

use super::candidate::{Candidate, Groups, MINOR};
use super::requests::{BEFORE, NOW, Requests};
use super::statistics::{Observation, Observations, SIGNIFICANT, Shift, quantile, ratio, weight};
use super::words::{clock, from, number, percent, signed};
use crate::timeline::SECOND;

/// Traffic always varies, so a change must have this factor.
const FACTOR_MIN: f64 = 2.0;
/// The least change in the share of an operation that is reported.
const SHARE_MIN: f64 = 0.1;
/// Requests have stopped after this time, and after this many times their longest pause.
const SILENCE_MIN: u64 = 45 * SECOND;
const PAUSES_MIN: u64 = 3;

/// The requests as they came, with their operation as the value.
fn arrivals(requests: &Requests<'_>) -> Observations {
    requests.observe_with(
        &requests.tops(),
        |request| request.trace.weight,
        |top| requests.calls[top].place as f64,
    )
}

/// Requests per second from the first to the last, as a range may begin before the data or end in the future. Also the
/// variance of its logarithm, for requests that come in bursts.
fn rate_of(requests: &Requests<'_>, side: &[Observation]) -> Option<(f64, f64)> {
    let nanos = requests.all[side.last()?.request].start - requests.all[side[0].request].start;
    let squares: f64 = side.chunk_by(|a, b| a.moment == b.moment).map(|it| weight(it).powi(2)).sum();
    let seconds = nanos as f64 / SECOND as f64;
    (nanos > 0).then(|| (weight(side) / seconds, squares / weight(side).powi(2)))
}

pub(super) fn rate(requests: &Requests<'_>) -> Option<Candidate> {
    let sides = arrivals(requests);
    let ((now, a), (before, b)) = (rate_of(requests, &sides[NOW])?, rate_of(requests, &sides[BEFORE])?);
    let (factor, score) = (now / before, (now / before).ln().abs() / (a + b).sqrt());
    let clause = match factor > 1.0 {
        true => format!("There are {} times as many requests", number(factor)),
        false => format!("There are {} fewer requests", percent(1.0 - factor)),
    };
    let finding = Finding {
        kind: FindingKind::Traffic,
        service: requests.place_of(quantile(&sides[NOW], 0.5)?.call).service.into(),
        summary: format!("{clause}: {} a second, {}.", number(now), from(now, before, number)),
        significant: score >= SIGNIFICANT && factor.max(1.0 / factor) >= FACTOR_MIN,
        figure: format!("× {}", number(factor)),
        ..Finding::default()
    };
    // More traffic may cause the other findings; less is rather their effect.
    let impact = if factor >= FACTOR_MIN { 1.0 - 1.0 / factor } else { MINOR * MINOR * (1.0 - factor).abs() };
    let groups = Groups::new(&sides, |_| true);
    Some(Candidate { finding, clause, score, impact, groups, ..Candidate::default() })
}

/// The requests end long before the window does: for much longer than any earlier pause.
pub(super) fn stop(requests: &Requests<'_>, window: &Range<UnixNanos>) -> Option<Candidate> {
    let (sides, start) = (arrivals(requests), |it: &Observation| requests.all[it.request].start);
    let ((rate, _), last) = (rate_of(requests, &sides[BEFORE])?, sides.iter().find_map(|side| side.last())?);
    let pause =
        sides.iter().flat_map(|side| side.windows(2)).map(|it| start(&it[1]) - start(&it[0])).max()?;
    let (service, silence) =
        (requests.place_of(last.call).service, window.end.0.saturating_sub(start(last).max(window.start.0)));
    if silence < SILENCE_MIN.max(pause.saturating_mul(PAUSES_MIN)) {
        return None;
    }
    let score = (rate * (silence / SECOND) as f64).min(sides[BEFORE].len() as f64).sqrt();
    let is_known = (window.start.0.saturating_sub(pause)..window.end.0).contains(&start(last));
    let (since, doubt) = if is_known { (start(last), "") } else { (window.start.0, " or earlier") };
    let clause = format!("{service} has sent no spans of these requests since {}{doubt}", clock(since));
    let finding = Finding {
        kind: FindingKind::Silent,
        service: service.into(),
        summary: format!("{clause}; the baseline has {} a second.", number(rate)),
        significant: score >= SIGNIFICANT,
        figure: "silent".into(),
        since_ms: Some(UnixNanos(since).as_millis()),
        ..Finding::default()
    };
    let groups = Groups::new(&sides, |_| true);
    // What happened to the requests before they stopped comes first.
    Some(Candidate { finding, clause, score, impact: MINOR * MINOR, groups, ..Candidate::default() })
}

/// The operation whose share has changed most, and what the whole new mix does to the mean duration.
pub(super) fn mix(requests: &Requests<'_>) -> Option<Candidate> {
    let distance = |[now, before]: [f64; 2]| (now - before).powi(2) / (now + 2.0 * before);
    let (operation, _) =
        requests.shares().into_iter().max_by(|a, b| distance(a.1).total_cmp(&distance(b.1)))?;
    let (sides, place, is_it) = (arrivals(requests), requests.places[operation], |it| it == operation as f64);
    let shift = Shift::of_shares(&sides, is_it);
    let [now, before] = [NOW, BEFORE].map(|side| {
        ratio(
            requests.of(side).map(|it| (it.trace.weight - it.weight) * it.ms).sum(),
            requests.population[side],
        )
    });
    let earlier = from(shift.now, shift.before, percent);
    let clause =
        format!("{} {} is {} of the requests, {earlier}", place.service, place.name, percent(shift.now));
    let finding = Finding {
        kind: FindingKind::Mix,
        service: place.service.into(),
        summary: format!("The mix of operations differs: {clause}."),
        significant: shift.score >= SIGNIFICANT
            && shift.change().abs() >= SHARE_MIN * if shift.is_clear { 1.0 } else { 2.0 },
        figure: signed(now - before),
        change_ms: now - before,
        ..Finding::default()
    };
    let mut groups = Groups::new(&sides, is_it);
    groups.spared.clear();
    groups.baseline.retain(|it| is_it(it.value));
    let (impact, calls) = (MINOR * shift.change().abs(), requests.calls_at[operation].clone());
    Some(Candidate { finding, clause, score: shift.score, impact, calls, groups, ..Candidate::default() })
}
