//! Caches a scan that needs full traces by half hours: the parent of a span may be in any block, so the results of
//! single blocks are of no use.
//! Owns: when the result of a period still holds. That is while the number of spans is the same in the period, in the
//! next one, and in each of the day before. Merges keep these numbers; late spans and deletions change them. They are
//! cheap to count, as they are cached by block.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;
use vivace_model::UnixNanos;
use vivace_traceql::{Grid, SeriesMerger};

use super::{Scan, Scanner, VisibleSelection};
use crate::QueryError;
use crate::compute::compute;

/// Nanoseconds of a period. Periods are numbered from 1970 on.
const PERIOD: u64 = 1800 * 1_000_000_000;
/// Periods before and after that of a span in which its parent may have started.
const BEFORE: u64 = 48;
const AFTER: u64 = 1;
/// Ranges with fewer or more periods that can be cached are scanned as a whole.
const CACHED: Range<u64> = 4..2000;
/// Periods of one scan at most: each takes memory in every series.
const SCANNED_MAX: usize = 32;

impl Scanner {
    /// Runs a scan for those periods of the range whose results are not cached, and adds up the results of all. `split`
    /// returns them by interval. They must depend on other spans no further than parents do.
    pub(in super::super) async fn run_by_periods<P, T>(
        &self,
        scan: &Scan,
        split: impl Fn(&SeriesMerger) -> BTreeMap<u32, P> + Copy + Send + 'static,
        add: fn(&mut T, P),
    ) -> Result<T, QueryError>
    where
        P: Default + Serialize + DeserializeOwned + 'static,
        T: Default + Send + 'static,
    {
        let encoded = move |periods: u32| {
            move |merger: &SeriesMerger| {
                let mut results = split(merger);
                let encode = |period| serde_json::to_vec(&results.remove(&period).unwrap_or_default());
                (0..periods).map(encode).collect::<Result<Vec<_>, _>>().map_err(broken)
            }
        };
        let keys = self.keys(scan).await;
        let (mut results, mut missing) = (Vec::<Bytes>::new(), Vec::new());
        let (start, end, cache) = (self.range.start.0, self.range.end.0, &self.api.queries.searcher.cache);
        // Results stay in memory until they are added up, also if the cache evicts them meanwhile.
        let mut memory = self.api.queries.searcher.memory.empty(vivace_memory::Part::Answers);
        if keys.is_empty() {
            results.extend(self.run(scan.clone(), encoded(1)).await??.into_iter().map(Bytes::from));
        } else {
            for period in start / PERIOD..end.div_ceil(PERIOD) {
                let known = if let Some(key) = keys.get(&period) { cache.get_other(key).await } else { None };
                missing.extend(known.is_none().then_some(period));
                memory.grow(known.as_ref().map_or(0, Bytes::len))?;
                results.extend(known);
            }
        }
        for periods in missing.chunk_by(|a, b| a + 1 == *b).flat_map(|run| run.chunks(SCANNED_MAX)) {
            let grid = grid(periods[0], periods.len() as u32);
            let range = start.max(grid.start)..end.min(grid.timestamp(grid.intervals - 1));
            let scan = Scan { grid: Some(grid), range: Some(range), ..scan.clone() };
            for (period, result) in periods.iter().zip(self.run(scan, encoded(grid.intervals)).await??) {
                let result = Bytes::from(result.into_boxed_slice());
                if let Some(key) = keys.get(period).filter(|_| self.is_complete()) {
                    cache.insert_other(key, result.clone()).await;
                }
                memory.grow(result.len())?;
                results.push(result);
            }
        }
        compute(move || {
            let mut sum = T::default();
            for result in results {
                add(&mut sum, serde_json::from_slice(&result).map_err(broken)?);
            }
            Ok(sum)
        })
        .await
    }

    /// The keys of the periods that lie within the range and are over; none if caching does not pay or cannot be done.
    async fn keys(&self, scan: &Scan) -> BTreeMap<u64, Vec<u8>> {
        let first = self.range.start.0.div_ceil(PERIOD).max(BEFORE);
        let end = (self.range.end.0 / PERIOD).min((self.api.now().0 / PERIOD).saturating_sub(AFTER));
        if !CACHED.contains(&end.saturating_sub(first)) || self.api.config.result_cache_bytes.0 == 0 {
            return BTreeMap::new();
        }
        // A span that arrives after this count is at worst in a result whose key no later request has.
        let Some(spans) = self.spans_by_period(first - BEFORE..end + AFTER).await else {
            return BTreeMap::new();
        };
        let tenants: Vec<_> = self.tenants.iter().map(|tenant| tenant.as_str()).collect();
        let weights = self.extrapolate.then(|| self.api.queries.searcher.extrapolation(&self.tenants));
        let name = format!("{}\n{weights:?}\n{}\n", tenants.join("|"), scan.query());
        let history = self.api.queries.searcher.history.as_deref();
        let key = |(period, around): (u64, &[u64])| {
            let numbers = around.iter().chain([&period]).flat_map(|number| number.to_le_bytes());
            // A request may turn history off.
            let is_earlier = history.is_some_and(|it| it.covers(&self.tenants, UnixNanos(period * PERIOD)));
            (period, name.bytes().chain(numbers).chain(is_earlier.then_some(1)).collect())
        };
        (first..end).zip(spans.windows((BEFORE + 1 + AFTER) as usize)).map(key).collect()
    }

    /// The number of spans, hidden ones too, that started in each period; none if they cannot all be counted.
    async fn spans_by_period(&self, periods: Range<u64>) -> Option<Vec<u64>> {
        let grid = grid(periods.start, (periods.end - periods.start) as u32);
        let range = Some(periods.start * PERIOD..periods.end * PERIOD);
        let mut scan = Scan { grid: Some(grid), range, ..Scan::default() };
        let all = scan.add(&VisibleSelection("{ }".into()), "count_over_time()");
        let finish = move |merger: &SeriesMerger| {
            let mut spans = vec![0; grid.intervals as usize];
            for (interval, count, _) in merger.tallies(all).flat_map(|tally| tally.steps) {
                spans[interval as usize] += count;
            }
            spans
        };
        // The day before the range must not make the request fail. A fault that lasts shows in the scan of the range.
        // What the old Tempo has does not change, so it is not counted.
        match timeout(self.api.config.query_timeout / 3, crate::history::without(self.merged(scan, finish)))
            .await
        {
            Ok(Ok(found)) => found.damaged.is_empty().then_some(found.finished),
            Ok(Err(error)) => {
                debug!(%error, "spans were not counted, so no period is cached");
                None
            }
            Err(_late) => None,
        }
    }

    fn is_complete(&self) -> bool {
        let notes = self.notes.lock();
        notes.damaged.is_empty() && !notes.truncated && !notes.rough && !notes.sampling.unweighted
    }
}

const fn grid(first: u64, periods: u32) -> Grid {
    Grid { start: first * PERIOD, step: PERIOD, intervals: periods }
}

fn broken(error: serde_json::Error) -> QueryError {
    QueryError::Job(Status::internal(format!("failed to keep the result of a period: {error}")))
}
