//! Caches an aggregate that needs full traces by half hours. The results of subjobs are cached, too, but finding the
//! subjobs takes the trace ids of the whole range, and each merge replaces some.
//! Owns: when the result of a period is valid. That is while the number of spans is the same in the period, in the
//! next one, and in each of the day before. Merges keep these numbers; late spans and deletions change them. They are
//! cheap to count, as they are cached by block. A redaction ends the validity of all periods, because its traces may be
//! sent again with other values.
//! It is for service maps that the calls of digests cannot answer: of a caller with a mask or several tenants, of spans
//! that are weighted by sampling ratios, and where digests are off or not built yet.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use tokio::time::timeout;
use tracing::debug;
use vivace_memory::Permit;
use vivace_model::UnixNanos;
use vivace_model::time_units::MINUTE;
use vivace_proto::internal::LabelValue;
use vivace_traceql::ast::Pipeline;
use vivace_traceql::{Grid, LabelKey};

use super::groups::Groups;
use super::request::{Aggregate, Grouping};
use super::stats::Stats;
use crate::cache::CacheKey;
use crate::plan::calls;
use crate::request::check_metrics_range;
use crate::{Answer, Caller, Engine, QueryError, compute};

/// Nanoseconds of a period. Periods are numbered from 1970 on.
const PERIOD: u64 = 30 * MINUTE;
/// In how many periods before and after that of a span its parent may have started.
const PERIODS_BEFORE: u64 = 48;
const PERIODS_AFTER: u64 = 1;
/// Ranges with fewer or more periods that can be cached are scanned as a whole.
const CACHED_PERIODS: Range<u64> = 4..2000;
/// Periods of one scan at most: each takes memory in every series.
const SCAN_PERIODS_MAX: usize = 32;
/// Counting the spans of the periods may take the query's timeout divided by this.
const COUNT_TIMEOUT_DIVISOR: u32 = 3;
/// The layer of calls with the fewest dimensions.
const COARSEST_LAYER: usize = 0;

/// The cache keys of periods, by their numbers.
type PeriodKeys = BTreeMap<u64, CacheKey>;

/// The groups of one period, as the cache has them.
#[derive(Clone, Message)]
struct Period {
    #[prost(message, repeated)]
    rows: Vec<Row>,
    #[prost(bool)]
    sampled: bool,
}

/// One group of a period.
#[derive(Clone, Message)]
struct Row {
    #[prost(uint32)]
    grouping: u32,
    #[prost(message, repeated)]
    labels: Vec<LabelValue>,
    #[prost(message, required)]
    stats: Stats,
}

/// The result of one scan of consecutive periods.
struct ScannedPeriods {
    /// One encoded [`Period`] for each.
    encoded: Vec<Bytes>,
    /// Whether they may be cached.
    complete: bool,
    /// Whether some spans could not be extrapolated.
    unweighted: bool,
    /// The permit of the groups covers their encoded form.
    _memory: Permit,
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
            match self.period_keys(&caller, &aggregate).await {
                Some(keys) => self.sum_of_periods(&caller, &aggregate, keys).await,
                None => self.groups_of(&caller, aggregate.during(aggregate.time(), None)).await,
            }
        };
        let answer = self.as_one_query(caller, "aggregate", run).await?;
        Ok(answer.map(Groups::rounded))
    }

    /// Adds up the cached periods, then scans the others, and caches those that have a key.
    async fn sum_of_periods(
        &self,
        caller: &Caller,
        aggregate: &Aggregate,
        keys: Answer<PeriodKeys>,
    ) -> Result<Answer<Groups>, QueryError> {
        let mut answer = Answer::new(());
        let keys = answer.absorb(keys);
        let mut sum = Groups::new(aggregate, &self.memory);

        let time = aggregate.time();
        let mut missing = Vec::new();
        for period in time.start / PERIOD..time.end.div_ceil(PERIOD) {
            match self.cached_period(&keys, period).await {
                Some(encoded) => sum = compute(move || add_period(sum, encoded)).await?,
                None => missing.push(period),
            }
        }

        for periods in scans_for(&missing) {
            let scanned = answer.absorb(self.scan_periods(caller, aggregate, periods).await?);
            sum.sampling.unweighted |= scanned.unweighted;

            for (period, encoded) in periods.iter().zip(scanned.encoded) {
                if scanned.complete
                    && let Some(key) = keys.get(period)
                {
                    self.cache.insert_encoded(key, encoded.clone()).await;
                }
                sum = compute(move || add_period(sum, encoded)).await?;
            }
        }

        answer.warnings.unweighted = sum.has_unweighted_spans();
        Ok(answer.map(|()| sum))
    }

    async fn cached_period(&self, keys: &PeriodKeys, period: u64) -> Option<Bytes> {
        let key = keys.get(&period)?;
        self.cache.get_encoded(key).await
    }

    /// Runs the aggregate for consecutive periods, as far as they are in its range.
    async fn scan_periods(
        &self,
        caller: &Caller,
        aggregate: &Aggregate,
        periods: &[u64],
    ) -> Result<Answer<ScannedPeriods>, QueryError> {
        let grid = grid_of(periods[0], periods.len() as u32);
        let grid_end = grid.timestamp(grid.intervals - 1);
        let whole_time = aggregate.time();
        let time = whole_time.start.max(grid.start)..whole_time.end.min(grid_end);

        let found = self.groups_of(caller, aggregate.during(time, Some(grid))).await?;
        let unweighted = found.value.sampling.unweighted;
        let complete = found.warnings.is_empty() && !unweighted;

        compute(move || {
            Ok(found.map(|groups| ScannedPeriods {
                encoded: encode_periods(&groups, grid),
                complete,
                unweighted,
                _memory: groups.into_memory(),
            }))
        })
        .await
    }

    /// The keys of the periods that lie within the range and are over; none if caching does not pay or cannot be done.
    async fn period_keys(&self, caller: &Caller, aggregate: &Aggregate) -> Option<Answer<PeriodKeys>> {
        let has_cache = self.config.result_cache_bytes.0 > 0;
        if !has_cache || aggregate.groupings.is_empty() {
            return None;
        }

        let first = aggregate.range.start.0.div_ceil(PERIOD).max(PERIODS_BEFORE);
        let current = self.now().0 / PERIOD;
        let end = (aggregate.range.end.0 / PERIOD).min(current.saturating_sub(PERIODS_AFTER));
        if !CACHED_PERIODS.contains(&end.saturating_sub(first)) || self.has_calls(caller, aggregate).await {
            return None;
        }

        // The empty answers of a dry run must not be cached.
        if caller.dry_run.is_some() {
            return Some(Answer::new(PeriodKeys::new()));
        }

        // A span that arrives after this count is at worst in a result whose key no later request has.
        let span_counts = self.spans_by_period(caller, first - PERIODS_BEFORE..end + PERIODS_AFTER).await?;
        let prefix = self.period_key_prefix(caller, aggregate)?;

        Some(span_counts.map(|span_counts| {
            let counts_around = span_counts.windows((PERIODS_BEFORE + 1 + PERIODS_AFTER) as usize);

            let mut keys = PeriodKeys::new();
            for (period, counts) in (first..end).zip(counts_around) {
                keys.insert(period, self.period_key(caller, &prefix, period, counts));
            }
            keys
        }))
    }

    /// What the keys of all periods share: the extrapolation, the last redactions and the groupings.
    fn period_key_prefix(&self, caller: &Caller, aggregate: &Aggregate) -> Option<String> {
        let extrapolation = aggregate.extrapolate.then(|| self.extrapolation(caller));
        let mut prefix = format!("{extrapolation:?}\n");

        for state in self.views.current().ok()?.partitions() {
            prefix += &format!("{} ", state.last_redaction());
        }
        for Grouping { spans, by, measures } in &aggregate.groupings {
            prefix += &format!("{spans} {by:?} {measures:?}\n");
        }

        Some(prefix)
    }

    /// `span_counts` are those of the periods on which the result of this one depends.
    fn period_key(&self, caller: &Caller, prefix: &str, period: u64, span_counts: &[u64]) -> CacheKey {
        let mut request = prefix.as_bytes().to_vec();
        for count in span_counts {
            request.extend(count.to_le_bytes());
        }
        request.extend(period.to_le_bytes());

        self.cache_key(caller, UnixNanos(period * PERIOD), &request)
    }

    /// Whether the calls of digests answer for some hours of the aggregate.
    async fn has_calls(&self, caller: &Caller, aggregate: &Aggregate) -> bool {
        let has_ratios = aggregate.extrapolate && !self.extrapolation(caller).ratio_keys.is_empty();
        if !aggregate.accepts_calls || has_ratios {
            return false;
        }
        let Ok(view) = self.views.current() else { return false };

        let reads: Vec<_> = view
            .partitions()
            .iter()
            .map(|state| self.catalogs.planned(state.clone(), &caller.tenants, None))
            .collect();
        let partitions = join_all(reads).await;

        let time = aggregate.time();
        partitions.iter().any(|partition| {
            calls::counted_hours(partition, caller, &time, COARSEST_LAYER, &self.config).is_ok()
        })
    }

    /// The number of spans, hidden ones too, that started in each period; none if they cannot all be counted.
    async fn spans_by_period(&self, caller: &Caller, periods: Range<u64>) -> Option<Answer<Vec<u64>>> {
        let period_count = periods.end - periods.start;
        let mut counting = Aggregate::new(UnixNanos(periods.start * PERIOD)..UnixNanos(periods.end * PERIOD));
        counting.grid = Some(grid_of(periods.start, period_count as u32));
        let all_spans = counting.count(Pipeline::filter([]), &[]);

        // The spans of the remote source do not change, so they are not counted.
        let unmasked = caller.without_mask().without_remote();
        // The day before the range must not make the request fail. A fault that lasts shows in the range itself.
        let count_timeout = self.config.query_timeout / COUNT_TIMEOUT_DIVISOR;
        let found = match timeout(count_timeout, self.groups_of(&unmasked, counting)).await.ok()? {
            Ok(found) => found,
            Err(error) => {
                debug!(%error, "spans were not counted, so no period is cached");
                return None;
            }
        };
        if !found.warnings.is_empty() {
            return None;
        }

        let mut span_counts = vec![0; period_count as usize];
        for (interval, stats) in found.value.of(all_spans).flat_map(|group| group.intervals) {
            span_counts[*interval as usize] = stats.count;
        }

        let totals = if caller.is_masked() { found.totals.without_contents() } else { found.totals };
        Some(Answer { totals, ..Answer::new(span_counts) })
    }
}

/// Divides ascending periods into runs of consecutive ones, each short enough for one scan.
fn scans_for(periods: &[u64]) -> Vec<&[u64]> {
    let runs = periods.chunk_by(|period, next| period + 1 == *next);
    runs.flat_map(|run| run.chunks(SCAN_PERIODS_MAX)).collect()
}

const fn grid_of(first_period: u64, period_count: u32) -> Grid {
    Grid { start: first_period * PERIOD, step: PERIOD, intervals: period_count }
}

/// One encoded [`Period`] for each interval of the grid.
fn encode_periods(groups: &Groups, grid: Grid) -> Vec<Bytes> {
    let empty = Period { rows: Vec::new(), sampled: groups.sampling.sampled };
    let mut periods = vec![empty; grid.intervals as usize];

    for (grouping, table) in (0..).zip(&groups.tables) {
        for (labels, intervals) in &table.rows {
            for (interval, stats) in intervals {
                let labels = labels.iter().map(|label| label.message().unwrap_or_default()).collect();
                periods[*interval as usize].rows.push(Row { grouping, labels, stats: stats.clone() });
            }
        }
    }

    periods.into_iter().map(|period| period.encode_to_vec().into()).collect()
}

/// Adds an encoded [`Period`] to groups that have a single interval.
fn add_period(mut sum: Groups, encoded: Bytes) -> Result<Groups, QueryError> {
    let Period { rows, sampled } = Period::decode(encoded).expect("this process has encoded it");
    sum.sampling.sampled |= sampled;

    for Row { grouping, labels, stats } in rows {
        let labels = labels.into_iter().map(|label| LabelKey::of_message(Some(label))).collect();
        sum.add(grouping as usize, labels, std::iter::once((0, stats)))?;
    }
    Ok(sum)
}
