//! Asks the indexes of digests which row groups a search has to read.
//! Guarantee: a digest that cannot be read is left out of the answer, so that its blocks are searched.

use futures::{StreamExt, stream};
use vivace_block::BlockReader;
use vivace_digest::attributes::{self, TagLookup, ValueLookup};
use vivace_digest::hash_index::Location;
use vivace_digest::{SectionKind, SectionReader, trace_ids};
use vivace_job::{FollowUp, JobOutcome};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    self, DigestLookup, DigestSection, FoundTags, JobCosts, RemainingRowGroups, SearchJobMetrics,
};
use vivace_traceql_evaluation::{PlanKind, ScanPlan};
use vivace_traceql_results::TagsMerger;

use super::reported;
use crate::compute::compute;
use crate::search::Search;
use crate::{JobError, costs};

/// Digests that are read at the same time, and about the memory of each.
const DIGESTS_AT_ONCE: usize = 64;
const DIGEST_BYTES: usize = 64 << 10;
/// An answer names at most this many row groups. The blocks of further digests are searched whole.
const ROW_GROUPS_MAX: usize = 100_000;

/// What a search asks of each digest.
struct Lookups<'a> {
    reader: &'a BlockReader,
    plan: &'a ScanPlan,
    tags: Option<TagLookup>,
    values: Option<ValueLookup>,
}

/// What the indexes of one digest have answered.
#[derive(Default)]
struct DigestAnswer {
    /// The row groups that have to be searched; none if the digest has no answer.
    remaining: Option<Vec<Location>>,
    tags: Option<FoundTags>,
    /// The sections that were opened. They know what was read.
    sections: Vec<SectionReader>,
}

impl Search<'_> {
    /// The tags that the digests have, and the row groups that remain to be searched.
    pub(crate) async fn look_up(
        &self,
        request: &internal::Search,
        digests: Vec<DigestLookup>,
    ) -> Result<(JobOutcome, SearchJobMetrics), JobError> {
        let lookups = Lookups {
            reader: self.blocks,
            plan: &self.plan,
            tags: TagLookup::of(request),
            values: ValueLookup::of(self.plan.condition()),
        };
        let reading_bytes = digests.len().min(DIGESTS_AT_ONCE) * DIGEST_BYTES;
        self.memory.reserve_groups(reading_bytes)?;

        let mut merger = tags_merger(self.plan.kind());
        let mut metrics = SearchJobMetrics::default();
        let mut remaining = Vec::new();
        let mut named_row_groups = 0;

        let reads = stream::iter(digests).map(|digest| lookups.read(digest));
        let mut answers = reads.buffered(DIGESTS_AT_ONCE).enumerate().boxed();
        while let Some((digest, answer)) = answers.next().await {
            for stats in answer.sections.iter().map(SectionReader::stats) {
                metrics.bytes_read += stats.bytes;
                JobCosts::add(&mut metrics.costs, costs::of_block(stats));
            }

            if let Some(tags) = answer.tags {
                let merge = move || {
                    merger.add(tags)?;
                    Ok(merger)
                };
                merger = compute(self.plan.budget(), merge).await?;
                self.memory.reserve_groups(reading_bytes + merger.bytes())?;
            }

            if let Some(locations) = answer.remaining
                && named_row_groups + locations.len() <= ROW_GROUPS_MAX
            {
                named_row_groups += locations.len();
                remaining.push(RemainingRowGroups {
                    digest: digest as u32,
                    blocks: locations.iter().map(|location| location.block).collect(),
                    row_groups: locations.iter().map(|location| location.row_group).collect(),
                });
            }
        }

        let mut outcome = JobOutcome { results: Vec::new(), follow_up: Some(FollowUp::RowGroups(remaining)) };
        if lookups.tags.is_some() {
            outcome.results.push(Found::Tags(merger.finish()));
        }
        Ok((outcome, metrics))
    }
}

fn tags_merger(kind: &PlanKind) -> TagsMerger {
    match *kind {
        PlanKind::TagNames { names_max, .. } => TagsMerger::new(names_max, 0),
        PlanKind::TagValues { values_max, .. } => TagsMerger::new(0, values_max),
        _ => TagsMerger::new(0, 0),
    }
}

impl Lookups<'_> {
    /// Asks the first index that applies: of names, of trace ids, or of values.
    async fn read(&self, digest: DigestLookup) -> DigestAnswer {
        let names = self.open(digest.names, SectionKind::Names);
        let values = self.open(digest.values, SectionKind::Values);
        let traces = self.open(digest.trace_ids, SectionKind::TraceIds);

        let mut answer = DigestAnswer::default();
        if let Some((lookup, names)) = self.tags.as_ref().zip(names.as_ref()) {
            let tags = attributes::tags(lookup, names, self.plan.range()).await;
            answer.tags = reported(names, tags).flatten();
            if answer.tags.is_some() {
                // The digest has all tags of its blocks, so no row group is left to search.
                answer.remaining = Some(Vec::new());
            }
        } else if let Some((ids, traces)) = self.plan.condition().trace_ids().zip(traces.as_ref()) {
            answer.remaining = reported(traces, trace_ids::find(traces, &ids).await);
        } else if let Some((lookup, values)) = self.values.as_ref().zip(values.as_ref()) {
            let locations = attributes::row_groups(lookup, values, names.as_ref()).await;
            answer.remaining = reported(values, locations).map(Vec::from_iter);
        }

        answer.sections = names.into_iter().chain(values).chain(traces).collect();
        answer
    }

    /// A section that cannot be opened reports that itself.
    fn open(&self, section: Option<DigestSection>, kind: SectionKind) -> Option<SectionReader> {
        SectionReader::open(self.reader, &section?, kind).ok()
    }
}
