//! The access path of stored samples, which estimate a metrics query in place of blocks.
//! Owns: their jobs, the scans of what they do not cover, and the count of what they have for a query.
//! Does not own: when a query is estimated, and from which tier (`search::sampling`).

use vivace_api::plan::AccessPath;
use vivace_digest::samples::{Header, TIERS};
use vivace_digest::{Cover, Covered, SectionKind};
use vivace_model::UnixNanos;
use vivace_proto::internal::{DigestSection, StoredSamples};
use vivace_traceql_results::Omissions;

use super::estimate::Estimator;
use super::planner::{Planner, SearchQuery};
use super::scope::Window;
use super::work::{Blocks, Plan, SampleRead, SpanPart, TracePart, TraceScan, Work};
use crate::QueryError;
use crate::plan_report::Reason;
use crate::view::PlannedPartition;

/// The samples of a digest are not used if more than one in this many of its spans are in traces too large for them.
const OVERSIZED_ONE_IN: f64 = 8.0;

/// What stored samples have of the spans of a query.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    /// About the spans of its blocks.
    pub(crate) spans: f64,
    /// Those of them that no sample stands for.
    pub(crate) unsampled_spans: f64,
    /// The earliest start of those.
    pub(crate) unsampled_since: Option<UnixNanos>,
    /// What it reads with each of [`TIERS`].
    pub(crate) tiers: [TierSize; TIERS.len()],
    /// What each of them lacks.
    pub(crate) omissions: [Omissions; TIERS.len()],
}

/// A tier of all digests of a query.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TierSize {
    /// The highest usual weight; 0 if there are no samples. A small digest has only denser tiers.
    pub(crate) one_in: u32,
    /// About its spans in the time range.
    pub(crate) spans: f64,
}

/// A digest with usable samples.
struct SampledDigest {
    section: DigestSection,
    header: Header,
    /// Those that were asked for.
    blocks: Blocks,
}

impl Inventory {
    /// Adds a partition.
    pub(crate) fn add(&mut self, query: &SearchQuery, partition: &PlannedPartition) {
        let Window::Of(time) = &query.blocks else { return };
        let tenants = query.caller.tenants().iter();
        let blocks = tenants.flat_map(|tenant| partition.state.blocks(tenant, Some(time.clone())));
        let (digests, unsampled) = sampled_digests(partition, blocks.collect());

        let estimator = Estimator { query, partition };
        let unsampled_spans = estimator.spans_of_all(&unsampled);
        self.spans += unsampled_spans;
        self.unsampled_spans += unsampled_spans;
        self.unsampled_since =
            unsampled.iter().map(|block| block.start_min).chain(self.unsampled_since).min();

        for digest in digests {
            self.spans += estimator.spans_of_all(&digest.blocks);
            let share = digest.share(estimator);

            for (position, one_in) in TIERS.into_iter().enumerate() {
                self.tiers[position].add(digest.tier_size(one_in, estimator));

                if let Some(tier) = digest.header.tier(one_in) {
                    digest.header.add_omissions(
                        tier,
                        is_uniform(query),
                        share,
                        &mut self.omissions[position],
                    );
                }
            }
        }
    }

    /// Whether samples stand for any of the spans.
    pub(crate) const fn has_samples(&self) -> bool {
        self.tiers[0].one_in > 0
    }
}

impl TierSize {
    fn add(&mut self, other: Self) {
        self.one_in = self.one_in.max(other.one_in);
        self.spans += other.spans;
    }
}

impl SampledDigest {
    fn tier_size(&self, one_in: u32, estimator: Estimator<'_>) -> TierSize {
        let Some(tier) = self.header.tier(one_in) else { return TierSize::default() };
        TierSize { one_in: tier.one_in, spans: self.share(estimator) * tier.rows() as f64 }
    }

    /// The share of its spans that are in the window of the search.
    fn share(&self, estimator: Estimator<'_>) -> f64 {
        estimator.spans_of_all(&self.blocks) / self.header.rows.max(1) as f64
    }
}

/// Divides blocks among the digests whose samples stand for them. Returns the other blocks, too.
fn sampled_digests(partition: &PlannedPartition, blocks: Blocks) -> (Vec<SampledDigest>, Blocks) {
    let Cover { covered, mut rest } = partition.cover(SectionKind::Samples, blocks);
    let is_usable = |header: &Header| {
        let oversized_spans = header.oversized.unwrap_or_default().all.spans.total;
        header.tier(TIERS[0]).is_some() && oversized_spans <= header.rows as f64 / OVERSIZED_ONE_IN
    };

    let mut digests = Vec::new();
    for Covered { section, blocks, .. } in covered {
        let blocks = blocks.into_iter().map(|(_, block)| block);
        match Header::parse(&section.header).filter(is_usable) {
            Some(header) => digests.push(SampledDigest { section, header, blocks: blocks.collect() }),
            None => rest.extend(blocks),
        }
    }
    (digests, rest)
}

/// Whether rare traces get no better chance. Their weights would tell a caller with a mask that a hidden span has
/// failed. And a full trace that is rare in one tenant would lack its spans in the others.
fn is_uniform(query: &SearchQuery) -> bool {
    query.caller.is_masked() || (query.full_traces && query.caller.tenants().len() > 1)
}

impl Planner<'_> {
    /// Reads the tier with at least one trace in `one_in` where digests have samples, and scans the rest.
    pub(super) fn stored_samples_plan(&self, one_in: u32) -> Plan {
        let mut plan = Plan::default();

        let unsampled = if self.query.full_traces {
            let window = self.query.blocks.widened(self.config.trace_slack);
            let (digests, unsampled) = sampled_digests(self.partition, self.blocks(&window));
            // A trace may be in any digest, so one job has them all.
            if !digests.is_empty() {
                plan.jobs.push(self.sample_read(digests, one_in));
            }
            unsampled
        } else {
            let (digests, unsampled) = sampled_digests(self.partition, self.blocks(&self.query.blocks));
            plan.jobs.extend(digests.into_iter().map(|digest| self.sample_read(vec![digest], one_in)));
            plan.jobs.push(Work::Recent { during: None });
            unsampled
        };

        if !unsampled.is_empty() {
            plan.reject(AccessPath::StoredSamples, self.without_digest());
        }
        plan.jobs.extend(self.scans_beside_samples(unsampled));
        plan
    }

    /// Scans the blocks of samples that a querier has declined.
    pub(super) fn after_declined_samples(&self, read: &SampleRead) -> Result<Plan, QueryError> {
        // A second scan of full traces would count the recent data again, so the attempt is given up.
        if self.query.full_traces {
            return Err(QueryError::GivenUp);
        }

        let mut plan = Plan::of(self.span_scans(read.blocks.clone(), &SpanPart::All));
        plan.reject(AccessPath::StoredSamples, Reason::Declined);
        Ok(plan)
    }

    /// Scans blocks. It does not follow a full trace into others: samples stand for its spans there.
    fn scans_beside_samples(&self, blocks: Blocks) -> Vec<Work> {
        if self.query.full_traces {
            vec![Work::FullTraces(TraceScan { blocks, out_of_range: Vec::new(), part: TracePart::All })]
        } else {
            self.span_scans(blocks, &SpanPart::All)
        }
    }

    fn sample_read(&self, digests: Vec<SampledDigest>, one_in: u32) -> Work {
        let mut size = TierSize::default();
        let mut sections = Vec::new();
        let mut blocks = Vec::new();
        for digest in digests {
            size.add(digest.tier_size(one_in, self.estimator()));
            sections.push(digest.section);
            blocks.extend(digest.blocks);
        }

        let samples = StoredSamples { sections, one_in: size.one_in, uniform: is_uniform(self.query) };
        Work::Samples(SampleRead { samples, blocks, spans: size.spans })
    }
}
