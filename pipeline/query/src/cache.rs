//! Caches the search results of single blocks; they never expire, because a block never changes.
//! Owns: splitting a job by blocks, the cache key, the size of the cache.
//! Does not own: running jobs that are not cached.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use prost::Message;
use vivace_ledger::BlockMeta;
use vivace_memory::{CountedCache, Governor};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SearchJob, SearchJobPart, SeriesKind, Weighting};

use crate::jobs::planner::PlannedJob;
use crate::memory_budget::MemoryBudget;
use crate::queriers::SearchJobAnswer;
use crate::{Caller, Config, Metrics, QueryError};

/// Answers by job, as length-delimited `SearchJobPart`s.
#[derive(Clone, Debug)]
pub(crate) struct ResultCache {
    answers: Option<Arc<CountedCache<Vec<u8>, Bytes>>>,
    metrics: Metrics,
}

/// The part of a job that covers one block.
#[derive(Debug)]
pub(crate) struct BlockJob {
    /// Independent of the time range of the query, as far as the block allows, so that more queries share the result.
    pub(crate) message: SearchJob,
    /// Offset of its intervals against those of the query.
    shift: u32,
    key: CacheKey,
}

/// The key of a result. In the key of a block, the search has the tenant and the mask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CacheKey(Vec<u8>);

impl CacheKey {
    pub(crate) fn new(caller: &Caller, has_remote: bool, request: &[u8]) -> Self {
        let mask = caller.mask.as_ref().map(|mask| mask.to_query().to_string());
        // Keys of blocks are protobuf messages, which never begin with 0.
        Self([format!("\0{:?}", (&caller.tenants, mask, has_remote)).as_bytes(), request].concat())
    }
}

impl ResultCache {
    pub(crate) fn new(config: &Config, memory: &Arc<Governor>, metrics: Metrics) -> Self {
        let bytes_max = config.result_cache_bytes.as_u64();
        let weigh = |key: &Vec<u8>, answer: &Bytes| key.len() + answer.len();
        let answers = (bytes_max > 0).then(|| Arc::new(CountedCache::new(memory, bytes_max, weigh)));
        Self { answers, metrics }
    }

    /// Splits the job by blocks. None if its results cannot be merged from those of single blocks, or are not cached.
    pub(crate) fn by_block(&self, job: &PlannedJob, message: &SearchJob) -> Option<Vec<BlockJob>> {
        self.answers.as_ref()?;
        if job.recent || !job.finds() {
            return None;
        }
        let search = message.search.as_ref()?;
        let parts = job.blocks.iter().zip(&message.blocks).filter_map(|(block, requested)| {
            // A block outside all intervals of the query has no results.
            let (search, shift) = within(search, block)?;
            let mut key = search.encode_to_vec();
            key.extend_from_slice(block.path().as_ref().as_bytes());
            let message =
                SearchJob { search: Some(search), blocks: vec![requested.clone()], ..SearchJob::default() };
            Some(BlockJob { message, shift, key: CacheKey(key) })
        });
        Some(parts.collect())
    }

    /// Whether all results of a job are cached.
    pub(crate) fn contains(&self, job: &PlannedJob, message: &SearchJob) -> bool {
        let parts = self.by_block(job, message);
        self.answers
            .as_ref()
            .zip(parts)
            .is_some_and(|(answers, parts)| parts.iter().all(|part| answers.contains(&part.key.0)))
    }

    /// A hit reserves as much memory as the answer of a querier.
    pub(crate) async fn get(
        &self,
        job: &BlockJob,
        budget: &MemoryBudget,
    ) -> Result<Option<SearchJobAnswer>, QueryError> {
        let Some(bytes) = self.get_encoded(&job.key).await else { return Ok(None) };
        let answer = SearchJobAnswer::reserved(budget, bytes.len())?;
        Ok(decoded(bytes).map(|found| SearchJobAnswer { found, ..answer }))
    }

    pub(crate) async fn insert(&self, job: &BlockJob, answer: &SearchJobAnswer) {
        // An older querier does not extrapolate. Its answer must not outlast the update.
        let extrapolates = job.message.search.as_ref().is_some_and(Search::extrapolates);
        if extrapolates && answer.found.iter().any(is_unweighted) {
            return;
        }
        let mut bytes = Vec::new();
        for found in &answer.found {
            let part = SearchJobPart { found: Some(found.clone()), ..SearchJobPart::default() };
            bytes.extend(part.encode_length_delimited_to_vec());
        }
        self.insert_encoded(&job.key, bytes.into()).await;
    }

    /// An encoded result.
    pub(crate) async fn get_encoded(&self, key: &CacheKey) -> Option<Bytes> {
        let known = self.answers.as_ref()?.get(&key.0).await;
        let counter = if known.is_some() { &self.metrics.cache_hits } else { &self.metrics.cache_misses };
        counter.inc();
        known
    }

    pub(crate) async fn insert_encoded(&self, key: &CacheKey, result: Bytes) {
        let Some(answers) = &self.answers else { return };
        answers.insert(key.0.clone(), result).await;
        self.metrics.cache_bytes.set(i64::try_from(answers.bytes()).unwrap_or(i64::MAX));
    }
}

impl BlockJob {
    /// Converts the answer back to the intervals of the query.
    pub(crate) fn restore(&self, mut answer: SearchJobAnswer) -> SearchJobAnswer {
        for found in &mut answer.found {
            if let Found::Series(series) = found {
                let intervals = series.series.iter_mut().flat_map(|series| &mut series.intervals);
                intervals.for_each(|interval| *interval = interval.saturating_add(self.shift));
            }
        }
        answer
    }
}

/// The search limited to the time range of the block, and the offset of its intervals.
fn within(search: &Search, block: &BlockMeta) -> Option<(Search, u32)> {
    let mut search = search.clone();
    // `end_max` also bounds the starts of spans.
    let (first, last) = (block.start_min.0, block.end_max.0);
    let mut shift = 0;
    if let Some(Kind::Series(kind)) = &mut search.kind {
        shift = narrowed(kind, first, last)?;
    }
    if (search.start, search.end) != (0, 0) {
        let inside = search.start <= first && last < search.end;
        let clipped = (search.start.max(first), search.end.min(last.saturating_add(1)));
        (search.start, search.end) = if inside { (0, 0) } else { clipped };
    }
    Some((search, shift))
}

/// Limits the intervals to those of the block; returns how many came before. None if there are none.
fn narrowed(kind: &mut SeriesKind, first: u64, last: u64) -> Option<u32> {
    if kind.step == 0 {
        return Some(0);
    }
    let interval = |time: u64| time.saturating_sub(kind.grid_start) / kind.step;
    let (from, to) = (interval(first), interval(last).min(u64::from(kind.intervals).checked_sub(1)?));
    let intervals = u32::try_from(to.checked_sub(from)?).ok()? + 1;
    kind.grid_start += from * kind.step;
    kind.intervals = intervals;
    u32::try_from(from).ok()
}

fn is_unweighted(found: &Found) -> bool {
    matches!(found, Found::Series(found) if found.series.iter().any(|it| it.weighting() == Weighting::Stored))
}

fn decoded(mut bytes: Bytes) -> Option<Vec<Found>> {
    let mut found = Vec::new();
    while bytes.has_remaining() {
        found.extend(SearchJobPart::decode_length_delimited(&mut bytes).ok()?.found);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use vivace_traceql::VisibleSpans;

    use super::*;

    #[test]
    fn tenants_masks_and_the_remote_source_have_keys_of_their_own() {
        let key = |tenants: &str, mask: &str, has_remote| {
            let tenants = tenants.split('|').map(|name| name.parse().unwrap()).collect();
            let mask = (!mask.is_empty()).then(|| Arc::new(VisibleSpans::parse(mask).unwrap()));
            CacheKey::new(&Caller::new(tenants, mask), has_remote, b"request")
        };
        let mask = "{ span.team = 1 }";
        assert_eq!(key("ab", mask, false), key("ab", mask, false));
        for other in [
            key("a|b", mask, false),
            key("ab", "", false),
            key("ab", "{ span.team = 2 }", false),
            key("ab", mask, true),
        ] {
            assert_ne!(key("ab", mask, false), other);
        }
    }
}
