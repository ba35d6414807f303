//! Finds consumers that have fallen behind. No span is slower then, so it takes traces to see the waits.
//! Guarantee: it reads a small sample of the last minutes, and one of the time before only if messages wait long.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_query::{QueryError, compute};
use vivace_trace::OutlineFlags;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind};
use vivace_traceql::rollup::MINUTE;

use super::series::Frame;
use super::shifts::{LASTING, SPANS_MIN, Shift};
use super::survey::{Survey, Symptom};
use crate::Scope;
use crate::name::Name;
use crate::samples::outline;
use crate::timeline::{DAY, SECOND};

/// The time at the end of the range whose waits count as the present ones.
const RECENT: u64 = 2 * MINUTE;
/// The sizes of the samples of that time, and of the time before it.
const RECENT_SPANS_MAX: usize = 3000;
const EARLIER_SPANS_MAX: usize = 10_000;
/// A consumer is behind if most of so many recent messages waited so long, and so many times longer than 90 % did.
const MESSAGES_MIN: usize = 5;
const WAIT_MIN: u64 = SECOND;
const FACTOR_MIN: u64 = 3;

/// When a consumer took each message, and the nanoseconds that it had waited. They are in time order.
type Waits = Vec<(u64, u64)>;

/// The consumers that are behind at the end of the range.
pub(super) async fn backlogs(scope: &Scope, survey: &Survey) -> Result<Vec<Symptom>, QueryError> {
    let (frame, consumers) = (&survey.frame, &survey.counts.consumers);
    let Range { start, end } = frame.axis.times(&frame.active);
    let border = end.min(frame.settled).saturating_sub(RECENT);
    if consumers.is_empty() || border <= start {
        return Ok(Vec::new());
    }
    let only = consumers.first().filter(|_| consumers.len() == 1).map(|it| it.is_in(&Attribute::service()));
    let mut recent = waits(scope, only, border..end, RECENT_SPANS_MAX).await?;
    recent.retain(|_, waits| waits.len() >= MESSAGES_MIN && percentile(waits, 50) >= WAIT_MIN);
    if recent.is_empty() {
        return Ok(Vec::new());
    }
    let names = FieldExpr::any(recent.keys().map(|[_, name]| name.is_in(&Intrinsic::Name.into())));
    let earlier =
        waits(scope, Some(names), start.max(end.saturating_sub(DAY))..border, EARLIER_SPANS_MAX).await?;
    let symptom = |(consumer, recent): ([Name; 2], Waits)| {
        let (shift, [service, operation]) = (growth(earlier.get(&consumer)?, &recent, frame)?, consumer);
        Some(Symptom { service, operation: Some(operation), shift })
    };
    Ok(recent.into_iter().filter_map(symptom).collect())
}

/// A sample of waits, by the service and the name of their consumer.
async fn waits(
    scope: &Scope,
    condition: Option<FieldExpr>,
    time: Range<u64>,
    spans_max: usize,
) -> Result<BTreeMap<[Name; 2], Waits>, QueryError> {
    let consumers = FieldExpr::all(condition.into_iter().chain([Intrinsic::Kind.equals(Kind::Consumer)]));
    let sample = scope.sample(consumers, time, spans_max).await?;
    let mut sample = scope.note(scope.engine.follow_links(&scope.caller, sample).await?);
    compute(move || {
        let mut all = BTreeMap::<_, Waits>::new();
        sample.traces.iter_mut().for_each(|trace| trace.matched.sort_unstable());
        for trace in &sample.traces {
            let outline = outline(&sample, trace);
            for (row, wait) in outline.tree.spans().iter().enumerate() {
                if wait.data.has(OutlineFlags::WAIT) && trace.matched.binary_search(&!wait.id).is_ok() {
                    let consumer = [outline.service(row), &outline.names[wait.data.name as usize]];
                    let consumer = consumer.map(|it| Name::of(&LabelKey::Text(it.into())));
                    all.entry(consumer).or_default().push((wait.end, wait.duration()));
                }
            }
        }
        all.values_mut().for_each(|waits| waits.sort_unstable());
        Ok(all)
    })
    .await
}

fn percentile(waits: &[(u64, u64)], percent: usize) -> u64 {
    let mut nanos: Vec<_> = waits.iter().map(|(_, nanos)| *nanos).collect();
    nanos.sort_unstable();
    nanos.get(nanos.len() * percent / 100).copied().unwrap_or(0)
}

/// Compares the recent waits with the first quarter of the earlier ones.
fn growth(earlier: &[(u64, u64)], recent: &[(u64, u64)], frame: &Frame) -> Option<Shift> {
    let (usual, all) =
        (earlier.get(..(earlier.len() / 4).max(SPANS_MIN as usize))?, [earlier, recent].concat());
    let (limit, after) = (percentile(usual, 90).saturating_mul(FACTOR_MIN), percentile(recent, 50));
    // It began where long waits outnumber the others most, counting from the end.
    let leads = all[usual.len()..].iter().rev().scan(0, |lead, &(time, nanos)| {
        *lead += if nanos > limit { 1 } else { -1 };
        Some((*lead, time))
    });
    let ((_, since), axis) = (leads.max()?, frame.axis);
    if after <= limit || recent.last()?.0.saturating_sub(since) < LASTING {
        return None;
    }
    let (last_usual, _) = *all.iter().rfind(|(time, _)| *time < since)?;
    let steps = all.chunk_by(|a, b| axis.step_of(a.0) == axis.step_of(b.0));
    Some(Shift {
        kind: ChangeKind::Queue,
        time: since..frame.range.end,
        is_over: false,
        window: since..frame.range.end,
        baseline: last_usual.saturating_sub(10 * MINUTE)..last_usual,
        before: percentile(usual, 50) as f64,
        after: after as f64,
        excess: after as f64,
        waits: steps.map(|step| (step[0].0, percentile(step, 50))).collect(),
    })
}
