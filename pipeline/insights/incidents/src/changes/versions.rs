//! When each service and each of its versions had spans, in a range and in the days before it.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND, WEEK};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Groups, QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::namesakes::{Namesakes, ServiceKey};
use vivace_summaries::timeline::Axis;
use vivace_traceql_syntax::ast::{Attribute, Pipeline};

use super::counting::{label, minute_of};
use super::presence::arrival;
use super::series::Series;
use super::steps::Steps;
use super::survey::may_scan;

/// Minimum length of the data in which a change can be found, in nanoseconds.
const COMPARED_MIN: u64 = 5 * MINUTE;

/// The services of a scope.
pub(super) struct Versions {
    /// Those with spans in the range or in the week before its end.
    pub(super) services: BTreeMap<ServiceKey, Presence>,
    /// From the first to the last step with spans; empty if there are none.
    pub(super) data: Range<u64>,
    /// The time by which the data had begun; none if there is too little to find a change.
    pub(super) compared_since: Option<u64>,
}

/// When a service had spans.
pub(super) struct Presence {
    /// The end of its first step with spans.
    pub(super) first_seen: u64,
    /// The end of its last step with spans.
    pub(super) last_seen: u64,
    /// The newest last.
    pub(super) releases: Vec<Release>,
    /// The end of each step with spans, and their number.
    spans: Vec<(u64, u64)>,
}

/// A value of `service.version`.
pub(super) struct Release {
    pub(super) name: String,
    /// The start of the step in which it last arrived; none if it ran from the first data on.
    pub(super) arrival: Option<u64>,
    pub(super) last_seen: u64,
    /// Whether it had run before it last arrived.
    pub(super) is_rollback: bool,
}

/// The spans of a service with its namespace, of one version or of none.
type Row = (ServiceKey, Option<String>, Series);

impl Versions {
    /// Those of all services, or of one.
    pub(super) async fn of(scope: &Scope, only: Option<&str>) -> Result<Self, QueryError> {
        let range = &scope.range;
        let end = if range.start < scope.now() { range.end.min(scope.now()) } else { range.end };
        let time = end.0.saturating_sub(WEEK).min(range.start.0)..end.0;
        let complete_since = scope.complete_time(&time).since.0;
        let tiers = tiers(&time);

        let mut rows = Vec::new();
        for (position, axis) in tiers.iter().enumerate().rev() {
            let first_step = tiers[..position].iter().map(|axis| axis.len()).sum();
            let tier = Box::pin(count(scope, *axis, first_step));
            let Some(tier) = scope.optional("earlier versions and services may be missing", tier).await
            else {
                break;
            };
            rows.extend(tier);
        }

        let only = only.map(str::to_owned);
        compute(move || {
            // A version whose traces have expired would seem to arrive where they end.
            let steps = Steps::of(&tiers);
            for (.., spans) in &mut rows {
                spans.steps.retain(|step, _| steps.time(*step) >= complete_since);
            }
            rows.retain(|(.., spans)| !spans.steps.is_empty());

            Ok(Self::new(rows, &steps, only.as_deref()))
        })
        .await
    }

    fn new(rows: Vec<Row>, steps: &Steps, only: Option<&str>) -> Self {
        let active = Series::sum_of(rows.iter().map(|(.., spans)| spans)).active();
        let namesakes = Namesakes::among(rows.iter().map(|(service, ..)| service.clone()));

        let mut services = BTreeMap::<ServiceKey, BTreeMap<Option<String>, Series>>::new();
        for (service, version, spans) in rows {
            if only.is_none_or(|name| name == service.name.text) {
                services
                    .entry(namesakes.shortest(service))
                    .or_default()
                    .entry(version)
                    .or_default()
                    .absorb(spans);
            }
        }

        Self {
            services: services
                .into_iter()
                .map(|(key, versions)| (key, Presence::of(versions, steps)))
                .collect(),
            data: steps.times(&active),
            compared_since: (steps.nanos(&active) >= COMPARED_MIN).then(|| steps.time(active.start + 1)),
        }
    }
}

impl Presence {
    fn of(versions: BTreeMap<Option<String>, Series>, steps: &Steps) -> Self {
        let all = Series::sum_of(versions.values());

        let mut releases = Vec::new();
        for (name, spans) in versions {
            let Some(name) = name else { continue };
            let arrival = arrival(&spans, &all);
            releases.push(Release {
                name,
                arrival: arrival.map(|step| steps.time(step)),
                last_seen: steps.time(spans.active().end),
                is_rollback: arrival.is_some_and(|step| spans.active().start < step),
            });
        }

        releases.indirect_sort_by_key(|release| (release.arrival, release.last_seen));
        Self {
            first_seen: steps.time(all.active().start + 1),
            last_seen: steps.time(all.active().end),
            releases,
            spans: all.steps.iter().map(|(step, stats)| (steps.time(step + 1), stats.count)).collect(),
        }
    }

    /// The share of its spans that are in the step with this time, or later.
    pub(super) fn share_since(&self, time: u64) -> f64 {
        let all: u64 = self.spans.iter().map(|(_, spans)| spans).sum();
        let earlier: u64 = self.spans.iter().filter(|(end, _)| *end <= time).map(|(_, spans)| spans).sum();
        1.0 - earlier as f64 / all.max(1) as f64
    }
}

async fn count(scope: &Scope, axis: Axis, first_step: usize) -> Result<Vec<Row>, QueryError> {
    let time = axis.times(&(0..axis.len()));
    let is_near_range = time.start + 2 * HOUR >= scope.range.start.0;
    let scope = if is_near_range { scope.clone() } else { scope.without_remote() }.extrapolating(false);

    let version = Attribute::resource("service.version");
    let by: Vec<_> = ServiceKey::attributes().into_iter().chain([version.clone()]).collect();
    let mut aggregate = scope.aggregate_of(axis);
    aggregate.needs_rollups = !is_near_range;
    let all = aggregate.count(Pipeline::filter([]), &by);

    let is_affordable = is_near_range || may_scan(&scope, &(minute_of(time.start)..minute_of(time.end)));
    if !is_affordable && !scope.engine.suits_rollups(&scope.caller, aggregate.clone()).await? {
        return Err(QueryError::GivenUp);
    }

    let read = move |groups: &Groups| {
        let rows = groups.of(all).map(|group| {
            let mut spans = Series::default();
            spans.add_from(first_step, group);
            (ServiceKey::of(group), label(group, &version), spans)
        });
        rows.collect()
    };
    scope.read(aggregate, read).await
}

/// Steps that are the longer the older they are, the oldest first. Their borders seldom move, so results stay cached.
fn tiers(time: &Range<u64>) -> Vec<Axis> {
    let oldest_step = Axis::new(&(UnixNanos(time.start)..UnixNanos(time.end)), 2 * HOUR).step;
    let last_day = time.end.saturating_sub(DAY) / oldest_step * oldest_step;
    let last_hour = time.end.saturating_sub(HOUR) / HOUR * HOUR;
    let last_minutes = time.end.saturating_sub(15 * MINUTE) / (5 * MINUTE) * (5 * MINUTE);

    let all = [
        (time.start..last_day, oldest_step),
        (last_day..last_hour, 5 * MINUTE),
        (last_hour..last_minutes, MINUTE),
        (last_minutes..time.end, 15 * SECOND),
    ];
    all.into_iter()
        .filter(|(tier, _)| !tier.is_empty())
        .map(|(tier, step)| Axis::with_step(tier, step))
        .collect()
}
