//! Finds consumers that have fallen behind. No span is slower then, so it takes traces to see the waits.
//! Guarantee: it reads a small sample of the last minutes, and one of the time before only if messages wait long.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_query::{Coverage, QueryError, Sample, compute};
use vivace_trace::OutlineFlags;
use vivace_trace::roles::operation_of;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind};

use super::series::Frame;
use super::shifts::{
    BASELINE_NANOS_MIN, BASELINE_SPANS_MIN, DURATION_MIN, Shape, Shift, State, URGENT_BACKLOG,
};
use super::survey::{Survey, Symptom};
use crate::Scope;
use crate::name::Name;
use crate::namesakes::{Namesakes, ServiceKey};
use crate::plain::spans_of;
use crate::samples::outline;

/// The time at the end of the range whose waits count as the present ones.
const RECENT: u64 = 2 * MINUTE;
/// The sizes of the samples of that time, and of the time before it.
const RECENT_SPANS_MAX: usize = 3000;
const EARLIER_SPANS_MAX: usize = 10_000;
/// The time before is a day. If messages have waited for all of that, it reaches beyond where they became the norm.
const LOOKBACKS: [u64; 2] = [DAY, 6 * DAY];
/// A daily backlog may begin and end so much earlier or later.
const DAILY_SLACK: u64 = 60 * MINUTE;
/// An explanation gets at least so many of the sampled messages.
const EXPLAINED_MESSAGES_MIN: usize = 60;
/// So many backlogs that have ended are looked at.
const FORMER_MAX: usize = 3;
/// A consumer is behind if most of at least so many recent messages waited so long.
const MESSAGES_MIN: usize = 5;
const WAIT_MIN: u64 = SECOND;
const URGENT_WAIT_MIN: u64 = MINUTE;
/// They must also have waited so many times longer than this percentile of the usual waits.
const FACTOR_MIN: u64 = 3;
const USUAL_PERCENTILE: usize = 90;
const MEDIAN: usize = 50;

/// An operation that consumes messages.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Consumer {
    service: ServiceKey,
    operation: Name,
}

/// The time that one message spent in its queue. Lists of them are in time order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Wait {
    consumed_at: u64,
    nanos: u64,
}

/// The consumers that are behind at the end of the range, and those that have caught up at a time that the scope knows.
pub(super) async fn backlogs(scope: &Scope, survey: &Survey) -> Result<Vec<Symptom>, QueryError> {
    let frame = &survey.frame;
    let end = frame.steps.time(frame.active.end);
    let mut symptoms = backlogs_at(scope, survey, end).await?;
    for Symptom { shift, .. } in &mut symptoms {
        *shift = Shift { time: shift.time.start..frame.steps.end(), ..shift.clone() }.settled();
    }

    for time in scope.former_backlogs.iter().filter(|time| time.end <= end).take(FORMER_MAX) {
        for former in former_backlogs(scope, survey, time).await? {
            let is_same = |known: &Symptom| {
                known.condition() == former.condition() && known.shift.coincides_with(&former.shift)
            };
            if !symptoms.iter().any(is_same) {
                symptoms.push(former);
            }
        }
    }
    Ok(symptoms)
}

/// The consumers that were behind in the middle of a time, and whose waits were short after it.
async fn former_backlogs(
    scope: &Scope,
    survey: &Survey,
    time: &Range<u64>,
) -> Result<Vec<Symptom>, QueryError> {
    let middle = time.start.midpoint(time.end + RECENT).min(time.end);
    let mut symptoms = backlogs_at(scope, survey, middle).await?;
    if symptoms.is_empty() {
        return Ok(symptoms);
    }

    let consumers = FieldExpr::any(symptoms.iter().map(Symptom::condition));
    let after = time.end..time.end + URGENT_BACKLOG;
    let later =
        sample_waits(&scope.sampling(Coverage::Rough), survey, Some(consumers), after, RECENT_SPANS_MAX)
            .await?;

    symptoms.retain(|Symptom { service, operation, shift, .. }| {
        later.iter().any(|(consumer, waits)| {
            let is_own = consumer.service == *service && Some(&consumer.operation) == operation.as_ref();
            is_own && percentile(waits, MEDIAN) < WAIT_MIN.max(shift.after as u64 / FACTOR_MIN)
        })
    });
    for Symptom { shift, .. } in &mut symptoms {
        shift.state = State::Ended;
        shift.time.end = time.end;
        shift.is_urgent = is_urgent(time.end.saturating_sub(shift.time.start), shift.after as u64);
    }
    Ok(symptoms)
}

/// The consumers that were behind at a time.
async fn backlogs_at(scope: &Scope, survey: &Survey, end: u64) -> Result<Vec<Symptom>, QueryError> {
    let frame = &survey.frame;
    let services = &survey.counts.consumers;
    let start = frame.steps.time(frame.active.start);
    let recent_start = end.min(frame.settled).saturating_sub(RECENT);
    if services.is_empty() || recent_start <= start {
        return Ok(Vec::new());
    }

    let only_service = services.first().filter(|_| services.len() == 1);
    let of_service = only_service.map(|service| service.is_in(&Attribute::service()));
    let mut recent = sample_waits(
        &scope.sampling(Coverage::Rough),
        survey,
        of_service,
        recent_start..end,
        RECENT_SPANS_MAX,
    )
    .await?;
    recent.retain(|_, waits| waits.len() >= MESSAGES_MIN && percentile(waits, MEDIAN) >= WAIT_MIN);
    if recent.is_empty() {
        return Ok(Vec::new());
    }

    let mut symptoms = Vec::new();
    for lookback in LOOKBACKS {
        let operations = recent.keys().map(|consumer| consumer.operation.is_in(&Intrinsic::Operation.into()));
        let of_operations = FieldExpr::any(operations);
        let earlier_start = start.max(end.saturating_sub(lookback));
        let earlier =
            sample_waits(scope, survey, Some(of_operations), earlier_start..recent_start, EARLIER_SPANS_MAX)
                .await?;

        for (consumer, earlier_waits) in earlier {
            if let Some(shift) =
                recent.get(&consumer).and_then(|waits| growth(&earlier_waits, waits, end, frame))
            {
                recent.remove(&consumer);
                let backlog = Symptom::new(consumer.service, Some(consumer.operation), shift);
                if !Box::pin(is_daily(scope, survey, &backlog)).await? {
                    symptoms.push(backlog);
                }
            }
        }
        if recent.is_empty() || earlier_start == start {
            break;
        }
    }
    Ok(symptoms)
}

/// Whether the days before had a like backlog at this time, as after a nightly batch.
async fn is_daily(scope: &Scope, survey: &Survey, backlog: &Symptom) -> Result<bool, QueryError> {
    let Shift { time, after, .. } = &backlog.shift;
    if time.start + DAY / 2 < time.end {
        return Ok(false);
    }

    for offset in [DAY, 2 * DAY] {
        let then = time.start.saturating_sub(offset)..time.end.saturating_sub(offset);
        let around = then.start.saturating_sub(DAILY_SLACK)..then.end + DAILY_SLACK;
        let sample = sample_waits(scope, survey, Some(backlog.condition()), around, RECENT_SPANS_MAX).await?;
        let waits = || sample.values().flatten();

        let as_long = waits()
            .filter(|wait| 2.0 * wait.nanos as f64 >= *after && wait.consumed_at + DAILY_SLACK >= then.end);
        let began_alike =
            waits().any(|wait| wait.nanos >= WAIT_MIN && wait.consumed_at <= then.start + DAILY_SLACK);
        if as_long.count() < MESSAGES_MIN || !began_alike {
            return Ok(false);
        }
    }
    Ok(true)
}

const fn is_urgent(lasted: u64, median_wait: u64) -> bool {
    lasted >= URGENT_BACKLOG && median_wait >= URGENT_WAIT_MIN
}

/// A sample of the waits before the consumers that meet a condition.
async fn sample_waits(
    scope: &Scope,
    survey: &Survey,
    condition: Option<FieldExpr>,
    time: Range<u64>,
    spans_max: usize,
) -> Result<BTreeMap<Consumer, Vec<Wait>>, QueryError> {
    let consumers = FieldExpr::all(condition.into_iter().chain([Intrinsic::Kind.equals(Kind::Consumer)]));
    let sample = scope.sample(consumers, time, spans_max).await?;
    let sample = scope.note(scope.engine.follow_links(&scope.caller, sample).await?);
    let namesakes = Arc::clone(&survey.counts.namesakes);
    compute(move || Ok(waits_by_consumer(sample, &namesakes))).await
}

fn waits_by_consumer(mut sample: Sample, namesakes: &Namesakes) -> BTreeMap<Consumer, Vec<Wait>> {
    for trace in &mut sample.traces {
        trace.matched.sort_unstable();
    }

    let mut waits = BTreeMap::<Consumer, Vec<Wait>>::new();
    for trace in &sample.traces {
        let outline = outline(&sample, trace);
        let mut spans = HashMap::new();
        for resource in &trace.spans.resource_spans {
            let service = namesakes.text_of(resource);
            spans.extend(spans_of(resource).map(|span| (&*span.span_id, (service, span))));
        }

        for row in outline.tree.spans() {
            // A wait is no span, so the outline gives it the id of its consumer with all bits inverted.
            let consumer_id = !row.id;
            if row.data.has(OutlineFlags::WAIT)
                && trace.matched.binary_search(&consumer_id).is_ok()
                && let Some((service, span)) = spans.get(&consumer_id.to_be_bytes()[..])
            {
                let consumer = Consumer {
                    service: namesakes.with_text(service),
                    operation: Name::of_text(&operation_of(span)),
                };
                waits.entry(consumer).or_default().push(Wait { consumed_at: row.end, nanos: row.duration() });
            }
        }
    }

    for waits_of_consumer in waits.values_mut() {
        waits_of_consumer.sort_unstable();
    }
    waits
}

/// In nanoseconds; 0 without waits.
fn percentile(waits: &[Wait], percent: usize) -> u64 {
    let mut nanos: Vec<_> = waits.iter().map(|wait| wait.nanos).collect();
    nanos.sort_unstable();
    nanos.get(nanos.len() * percent / 100).copied().unwrap_or(0)
}

/// Compares the recent waits with the first quarter of the earlier ones.
fn growth(earlier: &[Wait], recent: &[Wait], end: u64, frame: &Frame) -> Option<Shift> {
    let usual_count = (earlier.len() / 4).max(BASELINE_SPANS_MIN as usize);
    let usual = earlier.get(..usual_count)?;
    let long_wait = percentile(usual, USUAL_PERCENTILE).saturating_mul(FACTOR_MIN);
    let recent_median = percentile(recent, MEDIAN);

    let all = [earlier, recent].concat();
    let since = start_of_long_waits(&all[usual_count..], long_wait)?;
    let lasted = recent.last()?.consumed_at.saturating_sub(since);
    if recent_median <= long_wait || lasted < DURATION_MIN {
        return None;
    }

    let last_usual = all.iter().rfind(|wait| wait.consumed_at < since)?.consumed_at;
    let step_of = |wait: &Wait| frame.steps.step_of(wait.consumed_at);
    let steps = all.chunk_by(|left, right| step_of(left) == step_of(right));

    // Waits grow, so only the last ones explain the figure.
    let last_ones =
        all[all.len().saturating_sub(EXPLAINED_MESSAGES_MIN)].consumed_at.min(recent[0].consumed_at);
    let window = last_ones.max(since)..end;
    let baseline = last_usual.saturating_sub(BASELINE_NANOS_MIN)..last_usual;
    Some(Shift {
        before: percentile(usual, MEDIAN) as f64,
        after: recent_median as f64,
        excess: recent_median as f64,
        is_urgent: is_urgent(lasted, recent_median),
        shape: Shape::Waits(steps.map(|step| (step[0].consumed_at, percentile(step, MEDIAN))).collect()),
        ..Shift::during(ChangeKind::Queue, since..end, window, baseline)
    })
}

/// The time from which on the waits above `long_wait` outnumber the others most; of several such times, the latest.
fn start_of_long_waits(waits: &[Wait], long_wait: u64) -> Option<u64> {
    let mut lead = 0;
    let mut best = None;
    for wait in waits.iter().rev() {
        lead += if wait.nanos > long_wait { 1 } else { -1 };
        best = best.max(Some((lead, wait.consumed_at)));
    }
    best.map(|(_, time)| time)
}
