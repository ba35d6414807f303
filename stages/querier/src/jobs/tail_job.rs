//! Counts the spans that a tenant's rollup files lack, for a snapshot of the query-frontend.
//! Owns: the spans that are counted afresh for each answer. Does not own: counting (vivace-rollups), the spans after
//! the split (`running_tails`), which spans the rollup files lack (vivace-query).

use std::collections::BTreeSet;
use std::time::Duration;

use vivace_job::JobOutcome;
use vivace_model::{Partition, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    self, Extrapolation, FoundCounts, PartitionTail, SearchJobMetrics, SeriesKind, Stretch, Stretches,
    TailJob,
};
use vivace_rollups::{Held, Part, PartitionSpans, RollupCounter, Rows, Times};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use crate::JobError;
use crate::recent::RecentSources;
use crate::recent_rows::{StretchReader, StretchRows};
use crate::running_tails::{CONTEXT, Counting, RunningTails, source_of, tail_file};
use crate::search::{Search, path_of};

/// The memory of a counter, unless that is more than one in [`COUNTER_ONE_IN`] of the memory for reads.
const COUNTER_BYTES_MAX: usize = 128 << 20;
/// Two jobs run at the same time, and leave half of it to scans.
const COUNTER_ONE_IN: usize = 4;
/// How long a job waits for that memory.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);

/// Advances the running rollups. If the job names tails, it also returns all counts.
pub(super) async fn count(
    search: &Search<'_>,
    sources: &RecentSources,
    running_tails: &RunningTails,
    tenant: TenantId,
    request: internal::Search,
    job: TailJob,
) -> Result<(JobOutcome, SearchJobMetrics), JobError> {
    let now = request.end;
    let mut group = match &job.round {
        Some(round) => Some((running_tails.lock(tenant, round).await?, round)),
        None => None,
    };

    let _turn = running_tails.turn().await?;
    let memory = search.memory.governor();
    let counter_bytes = COUNTER_BYTES_MAX.min(memory.most(vivace_memory::Part::Decode) / COUNTER_ONE_IN);
    let _permit = memory.reserve_waiting(vivace_memory::Part::Decode, counter_bytes, MEMORY_WAIT_MAX).await?;
    let reader = StretchReader { search, sources, columns: search_for_columns(request, &job.attributes) };
    let mut counting =
        Counting { reader, attributes: &job.attributes, counter_bytes, metrics: SearchJobMetrics::default() };

    let mut found = FoundCounts { as_of: now, ..FoundCounts::default() };
    let mut held = Vec::new();
    if let Some((group, round)) = &mut group {
        let wants_counts = !job.partitions.is_empty();
        (found, held) = Box::pin(group.run_round(&mut counting, round, now, wants_counts)).await?;
    }
    drop(group);

    if !job.partitions.is_empty() {
        let split = job.round.as_ref().map_or(now, |round| round.split);
        Box::pin(count_afresh(&mut counting, &job.partitions, held, split, &mut found)).await?;
    }
    search.memory.reserve_groups(found.files.iter().map(|file| file.file.len()).sum())?;
    Ok((JobOutcome::complete(Found::Counts(found)), counting.metrics))
}

/// Adds a file with the held spans, and with those that started before the split and are in no stored file.
async fn count_afresh(
    counting: &mut Counting<'_>,
    tails: &[PartitionTail],
    held: Vec<(Partition, Held)>,
    split: u64,
    found: &mut FoundCounts,
) -> Result<(), JobError> {
    let memory = counting.reader.search.memory.governor();
    let mut counter = counting.new_counter();
    let mut lagging = BTreeSet::new();

    for tail in tails {
        let source = source_of(tail.recent)?;
        let stretches = vec![Stretch { end_offset: u64::MAX, start: 0, end: split }];
        let request = Stretches { stretches, context_offset: source.offset.0 };
        let StretchRows { stretches, memory: _rows_memory, .. } =
            counting.reader.read(source, request, &mut counting.metrics).await?;

        let batches: Vec<_> = stretches.into_iter().flat_map(|stretch| stretch.batches).collect();
        if batches.is_empty() && tail.counted.is_empty() && tail.uncounted.is_empty() {
            continue;
        }

        // While compactors are behind, there may be any number of these. Their trace ids take about their size.
        let id_bytes: u64 = tail.uncounted.iter().map(|block| block.bytes).sum();
        let _id_memory =
            memory.reserve_waiting(vivace_memory::Part::Decode, id_bytes as usize, MEMORY_WAIT_MAX).await?;

        let mut parts = block_parts(tail, split)?;
        parts.push(Part { rows: Rows::Batches(batches), counted: Times::from(0..split), is_new: true });
        let context = Times::from(tail.context_start..UnixNanos(split).after(CONTEXT).0);
        let spans = PartitionSpans { parts, context, ..PartitionSpans::default() };
        (counter, _) = counting.add(counter, source.partition, spans, &mut lagging).await?;
    }

    for (partition, held) in held {
        let part =
            Part { rows: Rows::Batches(held.batches), counted: Times::from(split..u64::MAX), is_new: true };
        let spans = PartitionSpans { parts: vec![part], ..PartitionSpans::default() };
        (counter, _) = counting.add(counter, partition, spans, &mut lagging).await?;
    }

    found.lagging_windows.extend(lagging.into_iter().map(|window| window.0));
    found.files.extend(tail_file(counter.finish().await.map_err(JobError::Counting)?).await?);
    Ok(())
}

/// A search for which ingesters return all spans, with the columns that a counter reads.
fn search_for_columns(request: internal::Search, configured: &[String]) -> internal::Search {
    let mut attributes = RollupCounter::attributes(configured);
    attributes.extend(Intrinsic::ROLES.into_iter().chain([Intrinsic::SelfTime]).map(Attribute::from));
    let names: BTreeSet<_> = attributes.iter().map(ToString::to_string).collect();
    let query = format!("{{ }} | max_over_time(duration) by ({})", Vec::from_iter(names).join(", "));

    // Extrapolation adds the trace state.
    let extrapolation = Some(Extrapolation::default());
    let kind = SeriesKind { step: request.end, intervals: 1, extrapolation, ..SeriesKind::default() };
    internal::Search { query, kind: Some(Kind::Series(kind)), ..request }
}

/// The blocks of a tail, oldest first, each with the starts that count.
fn block_parts(tail: &PartitionTail, end: u64) -> Result<Vec<Part>, JobError> {
    let kinds = [
        (&tail.context, Times::default(), false),
        (&tail.counted, Times::from(tail.watermark.min(end)..end), false),
        (&tail.uncounted, Times::from(0..end), true),
    ];

    let mut parts = Vec::new();
    for (blocks, counted, is_new) in kinds {
        for block in blocks {
            let rows = Rows::Block { path: path_of(block)?, bytes: block.bytes };
            parts.push(Part { rows, counted: counted.clone(), is_new });
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use vivace_spans::ASSEMBLE_COLUMNS;
    use vivace_traceql_evaluation::ScanPlan;

    use super::*;

    #[test]
    fn ingesters_are_asked_for_all_columns_that_a_counter_reads() {
        let configured = ["team".to_owned(), "cost centre".to_owned()];
        let request = internal::Search { end: 1, ..internal::Search::default() };

        let search = search_for_columns(request, &configured);
        let mut sent = ScanPlan::new(&search).unwrap().columns();
        sent.fixed.extend(ASSEMBLE_COLUMNS);

        let mut with_needed = sent.clone();
        with_needed.merge(RollupCounter::new(&configured, COUNTER_BYTES_MAX).projection());
        assert_eq!(sent, with_needed);
    }
}
