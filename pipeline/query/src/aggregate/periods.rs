//! Caches an aggregate that needs full traces by half hours. The results of subjobs are cached, too, but finding the
//! subjobs takes the trace ids of the whole range, and each merge replaces some.
//! Owns: when the result of a period is valid. That is while the number of spans is the same in the period, in the
//! next one, and in each of the day before. Merges keep these numbers; late spans and deletions change them. They are
//! cheap to count, as they are cached by block. A redaction ends the validity of all periods, because its traces may be
//! sent again with other values.
//! It serves callers for whom digests have no calls: those with a mask or several tenants, for example.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use tokio::time::timeout;
use tracing::debug;
use vivace_model::UnixNanos;
use vivace_proto::internal::LabelValue;
use vivace_traceql::ast::Pipeline;
use vivace_traceql::{Grid, LabelKey};

use super::groups::Groups;
use super::request::{Aggregate, Grouping};
use super::stats::Stats;
use crate::cache::CacheKey;
use crate::jobs::calls;
use crate::request::check_metrics_range;
use crate::{Answer, Caller, Engine, QueryError, compute};

/// Nanoseconds of a period. Periods are numbered from 1970 on.
const PERIOD: u64 = 1800 * 1_000_000_000;
/// Periods before and after that of a span in which its parent may have started.
const BEFORE: u64 = 48;
const AFTER: u64 = 1;
/// Ranges with fewer or more periods that can be cached are scanned as a whole.
const CACHED: Range<u64> = 4..2000;
/// Periods of one scan at most: each takes memory in every series.
const SCANNED_MAX: usize = 32;

/// The groups of one period, as the cache has them.
#[derive(Clone, Message)]
struct Period {
    #[prost(message, repeated)]
    rows: Vec<Row>,
    #[prost(bool)]
    sampled: bool,
}

#[derive(Clone, Message)]
struct Row {
    #[prost(uint32)]
    grouping: u32,
    #[prost(message, repeated)]
    labels: Vec<LabelValue>,
    #[prost(message, required)]
    stats: Stats,
}

impl Engine {
    /// As [`Self::aggregate`] without a grid, but reads only the periods that are not cached. The groupings may depend
    /// on a span's parent and children, and on no other span.
    pub async fn aggregate_by_periods(
        &self,
        caller: &Caller,
        aggregate: Aggregate,
    ) -> Result<Answer<Groups>, QueryError> {
        check_metrics_range(&aggregate.range, &self.settings_for(caller))?;
        // Rounding each period would make the answer depend on which ones are cached.
        let aggregate = Aggregate { in_millionths: aggregate.extrapolate, ..aggregate };
        let run = |caller| async move {
            let (Range { start, end }, mut answer) = (aggregate.time(), Answer::new(()));
            let Some(keys) = self.period_keys(&caller, &aggregate).await else {
                return self.groups_of(&caller, aggregate.during(start..end, None)).await;
            };
            let (keys, mut missing) = (answer.absorb(keys), Vec::new());
            let mut sum = Groups::new(&aggregate, &self.memory);
            for period in start / PERIOD..end.div_ceil(PERIOD) {
                match if let Some(key) = keys.get(&period) { self.cache.get_encoded(key).await } else { None }
                {
                    Some(cached) => sum = compute(move || add(sum, cached)).await?,
                    None => missing.push(period),
                }
            }
            for periods in missing.chunk_by(|a, b| a + 1 == *b).flat_map(|run| run.chunks(SCANNED_MAX)) {
                let grid = grid(periods[0], periods.len() as u32);
                let time = start.max(grid.start)..end.min(grid.timestamp(grid.intervals - 1));
                let found = self.groups_of(&caller, aggregate.during(time, Some(grid))).await?;
                let is_complete = found.warnings.is_empty() && !found.value.sampling.unweighted;
                let groups = answer.absorb(found);
                sum.sampling.unweighted |= groups.sampling.unweighted;
                let (results, _memory) =
                    compute(move || Ok((encoded(&groups, grid), groups.into_memory()))).await?;
                for (period, result) in periods.iter().zip(results) {
                    if let Some(key) = keys.get(period).filter(|_| is_complete) {
                        self.cache.insert_encoded(key, result.clone()).await;
                    }
                    sum = compute(move || add(sum, result)).await?;
                }
            }
            answer.warnings.unweighted = sum.sampling.sampled && sum.sampling.unweighted;
            Ok(answer.map(|()| sum))
        };
        Ok(self.as_one_query(caller, "aggregate", run).await?.map(Groups::rounded))
    }

    /// The keys of the periods that lie within the range and are over; none if caching does not pay or cannot be done.
    async fn period_keys(
        &self,
        caller: &Caller,
        aggregate: &Aggregate,
    ) -> Option<Answer<BTreeMap<u64, CacheKey>>> {
        let first = aggregate.range.start.0.div_ceil(PERIOD).max(BEFORE);
        let end = (aggregate.range.end.0 / PERIOD).min((self.now().0 / PERIOD).saturating_sub(AFTER));
        let is_off = self.config.result_cache_bytes.0 == 0 || aggregate.groupings.is_empty();
        if is_off || !CACHED.contains(&end.saturating_sub(first)) || self.has_calls(caller, aggregate).await {
            return None;
        }
        // A span that arrives after this count is at worst in a result whose key no later request has.
        let spans = self.spans_by_period(caller, first - BEFORE..end + AFTER).await?;
        let mut name = format!("{:?}\n", aggregate.extrapolate.then(|| self.extrapolation(caller)));
        for state in self.views.current().ok()?.partitions() {
            name += &format!("{} ", state.last_redaction());
        }
        for Grouping { spans, by, measures } in &aggregate.groupings {
            name += &format!("{spans} {by:?} {measures:?}\n");
        }
        let key = |(period, around): (u64, &[u64])| {
            let numbers = around.iter().chain([&period]).flat_map(|number| number.to_le_bytes());
            let request: Vec<_> = name.bytes().chain(numbers).collect();
            (period, self.cache_key(caller, UnixNanos(period * PERIOD), &request))
        };
        let window = (BEFORE + 1 + AFTER) as usize;
        Some(spans.map(|spans| (first..end).zip(spans.windows(window)).map(key).collect()))
    }

    /// Whether the calls of digests answer for some hours of the aggregate.
    async fn has_calls(&self, caller: &Caller, aggregate: &Aggregate) -> bool {
        let has_ratios = aggregate.extrapolate && !self.extrapolation(caller).ratio_keys.is_empty();
        let (true, Ok(view)) = (aggregate.accepts_calls && !has_ratios, self.views.current()) else {
            return false;
        };
        let reads: Vec<_> = view
            .partitions()
            .iter()
            .map(|it| self.catalogs.planned(it.clone(), &caller.tenants, None))
            .collect();
        join_all(reads)
            .await
            .iter()
            .any(|it| calls::plan(it, caller, &aggregate.time(), 0, &self.config).is_some())
    }

    /// The number of spans, hidden ones too, that started in each period; none if they cannot all be counted.
    async fn spans_by_period(&self, caller: &Caller, periods: Range<u64>) -> Option<Answer<Vec<u64>>> {
        let mut spans = vec![0; (periods.end - periods.start) as usize];
        let mut counting = Aggregate::new(UnixNanos(periods.start * PERIOD)..UnixNanos(periods.end * PERIOD));
        counting.grid = Some(grid(periods.start, spans.len() as u32));
        let all = counting.count(Pipeline::filter([]), &[]);
        // The spans of the remote source do not change, so they are not counted.
        let unmasked = caller.without_mask().without_remote();
        // The day before the range must not make the request fail. A fault that lasts shows in the range itself.
        let found = timeout(self.config.query_timeout / 3, self.groups_of(&unmasked, counting)).await.ok()?;
        let found = found
            .inspect_err(|error| debug!(%error, "spans were not counted, so no period is cached"))
            .ok()?;
        for (interval, stats) in found.value.of(all).flat_map(|group| group.intervals) {
            spans[*interval as usize] = stats.count;
        }
        let totals = if caller.is_masked() { found.totals.without_contents() } else { found.totals };
        found.warnings.is_empty().then(|| Answer { totals, ..Answer::new(spans) })
    }
}

const fn grid(first: u64, periods: u32) -> Grid {
    Grid { start: first * PERIOD, step: PERIOD, intervals: periods }
}

/// The groups of each interval.
fn encoded(groups: &Groups, grid: Grid) -> Vec<Bytes> {
    let mut periods =
        vec![Period { rows: Vec::new(), sampled: groups.sampling.sampled }; grid.intervals as usize];
    for (grouping, table) in (0..).zip(&groups.tables) {
        for (labels, intervals) in &table.rows {
            for (interval, stats) in intervals.iter().cloned() {
                let labels = labels.iter().map(|label| label.message().unwrap_or_default()).collect();
                periods[interval as usize].rows.push(Row { grouping, labels, stats });
            }
        }
    }
    periods.into_iter().map(|period| period.encode_to_vec().into()).collect()
}

fn add(mut sum: Groups, period: Bytes) -> Result<Groups, QueryError> {
    let Period { rows, sampled } = Period::decode(period).expect("this process has encoded it");
    sum.sampling.sampled |= sampled;
    for Row { grouping, labels, stats } in rows {
        let labels = labels.into_iter().map(|label| LabelKey::of_message(Some(label))).collect();
        sum.add(grouping as usize, labels, std::iter::once((0, stats)))?;
    }
    Ok(sum)
}
