//! Caches the search results of single blocks and of subjobs; they never expire, because a block never changes.
//! Owns: splitting a job by blocks, and the size of the cache.
//! Does not own: the keys of blocks (`block_job`), running jobs that are not cached.

pub(crate) mod block_job;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use prost::Message;
use vivace_job::{FollowUp, Job, JobOutcome, Task};
use vivace_memory::{CountedCache, Governor};
use vivace_proto::internal::SearchJobPart;
use vivace_proto::internal::search_job_part::Found;

use self::block_job::{BlockJob, start_of};
use crate::memory_budget::MemoryBudget;
use crate::plan::Work;
use crate::queriers::SearchJobAnswer;
use crate::{Config, Metrics, QueryError};

/// Answers by job, as length-delimited `SearchJobPart`s.
#[derive(Clone, Debug)]
pub(crate) struct ResultCache {
    answers: Option<Arc<CountedCache<Vec<u8>, Entry>>>,
    metrics: Metrics,
}

/// A cached result.
#[derive(Debug)]
pub(crate) struct CachedAnswer {
    pub(crate) answer: SearchJobAnswer,
    /// The start of the search that found it. Some keys leave it out.
    start: u64,
}

#[derive(Clone)]
struct Entry {
    encoded: Bytes,
    start: u64,
    /// The metrics that lead to warnings.
    far_traces_skipped: bool,
    has_unjoined_trace: bool,
    assembled_start_min: Option<u64>,
}

/// The key of a result. The search in it has the tenant and the mask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CacheKey(Vec<u8>);

impl ResultCache {
    pub(crate) fn new(config: &Config, memory: &Arc<Governor>, metrics: Metrics) -> Self {
        let bytes_max = config.result_cache_bytes.as_u64();
        let weigh = |key: &Vec<u8>, entry: &Entry| key.len() + entry.encoded.len();
        let answers = (bytes_max > 0).then(|| Arc::new(CountedCache::new(memory, bytes_max, weigh)));
        Self { answers, metrics }
    }

    /// Splits a job by blocks. None if its results cannot be merged from those of single blocks, or are not cached.
    pub(crate) fn by_block(&self, work: &Work, job: &Job, is_comparison: bool) -> Option<Vec<BlockJob>> {
        self.answers.as_ref()?;

        match (work, &job.task) {
            (Work::Spans(scan), Task::Spans(sources)) => {
                let blocks = scan.blocks.iter().zip(&sources.blocks);
                Some(
                    blocks
                        .filter_map(|(block, scanned)| {
                            BlockJob::of_block(&job.search, block, scanned, is_comparison)
                        })
                        .collect(),
                )
            }
            (Work::Subjob(planned), Task::Subjob(subjob)) => {
                Some(Vec::from_iter(BlockJob::of_subjob(&job.search, &planned.block, subjob, is_comparison)))
            }
            (Work::Rollups(read), Task::Rollups(counts)) => {
                Some(vec![BlockJob::of_counts(&job.search, counts, &read.time)?])
            }
            (Work::Samples(read), Task::Samples(scan)) => {
                Some(vec![BlockJob::of_samples(&job.search, scan, &read.time())?])
            }
            _ => None,
        }
    }

    /// Whether all results of a job are cached.
    pub(crate) fn contains(&self, work: &Work, job: &Job, is_comparison: bool) -> bool {
        let (Some(answers), Some(parts)) = (&self.answers, self.by_block(work, job, is_comparison)) else {
            return false;
        };
        parts.iter().all(|part| answers.contains(&part.key.0))
    }

    /// A hit reserves as much memory as the answer of a querier.
    pub(crate) async fn get(
        &self,
        key: &CacheKey,
        budget: &MemoryBudget,
    ) -> Result<Option<CachedAnswer>, QueryError> {
        let Some(Entry { encoded, start, far_traces_skipped, has_unjoined_trace, assembled_start_min }) =
            self.entry(key).await
        else {
            return Ok(None);
        };
        let reserved = SearchJobAnswer::reserved(budget, encoded.len())?;
        let Some(parts) = decoded(encoded) else { return Ok(None) };

        let mut answer = reserved.with_outcome(JobOutcome::of_parts(parts), budget)?;
        answer.metrics.far_traces_skipped = far_traces_skipped;
        answer.metrics.has_unjoined_trace = has_unjoined_trace;
        answer.metrics.assembled_start_min = assembled_start_min;
        Ok(Some(CachedAnswer { answer, start }))
    }

    pub(crate) async fn insert(&self, key: &CacheKey, job: &Job, answer: &SearchJobAnswer) {
        let SearchJobAnswer { outcome, metrics, .. } = answer;

        // A failure to read counts must not outlast its cause.
        if matches!(outcome.follow_up, Some(FollowUp::Declined | FollowUp::TooLarge)) {
            return;
        }

        let mut encoded = Vec::new();
        for found in outcome.clone().into_parts() {
            let part = SearchJobPart { found: Some(found), ..SearchJobPart::default() };
            encoded.extend(part.encode_length_delimited_to_vec());
        }

        let entry = Entry {
            encoded: encoded.into(),
            start: start_of(&job.search),
            far_traces_skipped: metrics.far_traces_skipped,
            has_unjoined_trace: metrics.has_unjoined_trace,
            assembled_start_min: metrics.assembled_start_min,
        };
        self.insert_entry(key, entry).await;
    }

    async fn entry(&self, key: &CacheKey) -> Option<Entry> {
        let known = self.answers.as_ref()?.get(&key.0).await;
        let counter = if known.is_some() { &self.metrics.cache_hits } else { &self.metrics.cache_misses };
        counter.inc();
        known
    }

    async fn insert_entry(&self, key: &CacheKey, entry: Entry) {
        let Some(answers) = &self.answers else { return };
        answers.insert(key.0.clone(), entry).await;
        self.metrics.cache_bytes.set(i64::try_from(answers.bytes()).unwrap_or(i64::MAX));
    }
}

fn decoded(mut bytes: Bytes) -> Option<Vec<Found>> {
    let mut found = Vec::new();
    while bytes.has_remaining() {
        found.extend(SearchJobPart::decode_length_delimited(&mut bytes).ok()?.found);
    }
    Some(found)
}
