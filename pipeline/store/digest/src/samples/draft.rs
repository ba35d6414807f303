//! Makes the section from row groups of blocks, and from the densest tiers of other digests.
//! Owns: the budgets of rare traces, which tiers there are, and the size of their files.
//! Memory: the rosters, one new file with the decoded rows of one row group, and a small previous tier.

use std::sync::Arc;

use hashbrown::HashSet;
use object_store::path::Path;
use prost::Message;
use vivace_block::{BlockReader, BlockScan};
use vivace_compaction::{ExtractInput, ExtractedBlock, SelectTraces, extract};
use vivace_ledger::BlockMeta;
use vivace_model::IndirectSort;
use vivace_model::block::BlockDescription;
use vivace_model::scan::TraceRuns;
use vivace_spans::BlockConfig;

use super::classes;
use super::embedded::EmbeddedFile;
use super::header::{Header, PART_BYTES, TIERS, Tier, TierFile};
use super::read::TierBlock;
use super::roster::{Member, Roster, is_drawn, random_number, sum_up};
use crate::section_builder::runs_within;
use crate::{DigestError, DigestFolder, DigestWriter, SectionKind, SectionReader};

/// The rare traces of a tier have at most one span for this many of its usual traces.
const USUAL_ROWS_PER_RARE_ROW: u64 = 4;
/// They may always have this many, unless that is more than the usual spans of the densest tier.
const RARE_ROWS_MIN: u64 = 2048;
/// The large values of a rare trace count as one span for this many bytes, or for its block's mean if that is more.
const VALUE_BYTES_PER_ROW_MIN: u64 = 256;
/// Large rare traces have at most one span for this many usual ones.
const USUAL_ROWS_PER_LARGE_ROW: u64 = 8;
/// In the densest tier they may always have this many, and in each further one half as many. A join cannot bring back
/// a trace that a small digest has left out.
const LARGE_ROWS_MIN: u64 = 16_384;
/// But they never have more than one in this many of all spans.
const LARGE_ONE_IN_MIN: u64 = 32;
/// A sparser tier is made only if it gets this many usual spans. With fewer, it would be no quicker to read.
const TIER_ROWS_MIN: u64 = 256;
/// A file gets no further source once it would have about this size.
const FILE_BYTES: u64 = 8 << 20;
/// A tier up to this size stays in memory, and the next one is made from it.
const KEPT_BYTES_MAX: u64 = 16 << 20;
/// A row group is decoded before it is written, so it is smaller than that of a block may be.
const ROW_GROUP_ROWS_MAX: usize = 49_152;

/// The traces from which the tiers of a new digest are drawn.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    /// The spans that they stand for.
    rows: u64,
    roster: Roster,
    sources: Vec<Source>,
    /// Whether the tier of another digest was added. It may have had no files.
    has_tiers: bool,
}

/// Row groups that have all traces of a tier, and maybe others.
#[derive(Clone, Debug)]
struct Source {
    scan: BlockScan,
    row_groups: Vec<usize>,
    description: BlockDescription,
    /// About the size of the row groups.
    bytes: u64,
    /// The usual weight of their traces.
    one_in: u32,
    /// Traces of which another source has a newer copy.
    superseded: Arc<HashSet<[u8; 16]>>,
}

/// The traces of a source that are in a tier.
#[derive(Clone, Debug)]
struct Selection {
    one_in: u32,
    rare: Arc<HashSet<[u8; 16]>>,
    oversized: Arc<HashSet<[u8; 16]>>,
    superseded: Arc<HashSet<[u8; 16]>>,
}

impl Draft {
    /// A draft for blocks with so many spans.
    pub(crate) fn new(rows: u64) -> Self {
        Self { rows, ..Self::default() }
    }

    /// Adds the traces of another digest, and the spans that they stand for.
    pub(crate) async fn add_digest(&mut self, section: &SectionReader) -> Result<(), DigestError> {
        let rows = Header::of(section)?.rows;
        self.rows += rows;
        self.add_tier_of(section).await
    }

    /// Adds the traces of the densest tier of another digest.
    pub(crate) async fn add_tier_of(&mut self, section: &SectionReader) -> Result<(), DigestError> {
        let header = Header::of(section)?;
        let densest = header.tier(TIERS[0]).ok_or_else(|| section.damaged("it lacks its densest tier"))?;
        let tier = densest.open(section).await?;

        self.has_tiers = true;
        self.roster.append(tier.roster);
        for block in &tier.blocks {
            self.sources.push(Source::of_tier(block, densest.one_in).await?);
        }
        Ok(())
    }

    /// Adds the traces of some row groups of a block. They supersede those that tiers have added before.
    pub(crate) async fn add_row_groups(
        &mut self,
        block: &BlockMeta,
        scan: &BlockScan,
        row_groups: Vec<usize>,
    ) -> Result<(), DigestError> {
        let Roster { rare, oversized, large, .. } = &self.roster;
        let listed: HashSet<_> = rare.iter().chain(oversized).chain(large).map(Member::id).collect();
        let mut superseded = HashSet::new();

        let row_bytes = block.bytes / block.rows.max(1);
        let mut added = Roster::default();
        let mut rows = 0;
        for &number in &row_groups {
            let (runs, roster) = draw_rare(scan, number, row_bytes).await?;
            added.append(roster);
            rows += runs.rows() as u64;

            let may_be_in_tier = |id: &&[u8; 16]| listed.contains(*id) || is_drawn(id, TIERS[0]);
            if self.has_tiers {
                superseded.extend(runs.ids().iter().filter(may_be_in_tier));
            }
        }

        self.supersede(superseded);
        self.roster.append(added);
        self.sources.push(Source {
            scan: scan.clone(),
            row_groups,
            description: block.description(block.created),
            bytes: row_bytes * rows,
            one_in: 1,
            superseded: Arc::default(),
        });
        Ok(())
    }

    fn supersede(&mut self, traces: HashSet<[u8; 16]>) {
        self.roster.rare.retain(|member| !traces.contains(&member.id()));
        self.roster.oversized.retain(|member| !traces.contains(&member.id()));
        self.roster.large.retain(|member| !traces.contains(&member.id()));

        let random_numbers: HashSet<_> = traces.iter().map(random_number).collect();
        self.roster.usual.retain(|fragment| !random_numbers.contains(&fragment.trace));

        let traces = Arc::new(traces);
        for source in self.sources.iter_mut().filter(|source| source.is_tier()) {
            source.superseded = Arc::clone(&traces);
        }
    }

    /// Writes and ends the section.
    pub(crate) async fn write(mut self, writer: &mut DigestWriter) -> Result<(), DigestError> {
        let mut header = Header {
            rows: self.rows,
            tiers: Vec::new(),
            oversized: sum_up(&self.roster.oversized),
            large: sum_up(&self.roster.large),
        };

        // Neighbours in time share a file.
        self.sources.indirect_sort_by_key(Source::latest_start);
        let (_, scratch_reader) = DigestFolder::in_memory();

        for (position, one_in) in TIERS.into_iter().enumerate() {
            if one_in > TIERS[0] && self.rows / u64::from(one_in) < TIER_ROWS_MIN {
                break;
            }

            let rare_rows_max = rare_rows_max(self.rows, one_in);
            let large_rows_max = large_rows_max(self.rows, position);
            self = vivace_compute::run(move || {
                self.roster.thin(rare_rows_max);
                self.roster.thin_large(large_rows_max);
                self.roster.usual.retain(|fragment| fragment.is_drawn(one_in));
                self
            })
            .await;
            header.tiers.push(self.write_tier(one_in, &scratch_reader, writer).await?);
        }

        writer.end_section(SectionKind::Samples, header.encode_to_vec());
        Ok(())
    }

    /// Appends a tier. If it is small, it becomes the only source of the next.
    async fn write_tier(
        &mut self,
        one_in: u32,
        scratch_reader: &BlockReader,
        writer: &mut DigestWriter,
    ) -> Result<Tier, DigestError> {
        let roster = writer.append(&self.encoded_roster(one_in));
        let mut tier = Tier { one_in, roster_start: roster.start, roster_end: roster.end, ..Tier::default() };

        let ids = |members: &[Member]| Arc::new(members.iter().map(Member::id).collect());
        let selection = Selection {
            one_in,
            rare: ids(&self.roster.rare),
            oversized: ids(&self.roster.oversized),
            superseded: Arc::default(),
        };

        tier.large = sum_up(self.roster.ordinary_large());
        tier.ordinary = self.roster.ordinary;

        let mut kept = Vec::new();
        for sources in divide_among_files(&self.sources, one_in) {
            for ExtractedBlock { file: content, stats } in selection.extract(sources).await? {
                let file = TierFile {
                    start: writer.section_bytes(),
                    bytes: content.len() as u64,
                    rows: stats.rows,
                    start_min: stats.start_min.0,
                    end_max: stats.end_max.0,
                };
                for part in content.chunks(PART_BYTES as usize) {
                    writer.append(part);
                }
                writer.flush().await?;
                tier.files.push(file);

                if tier.bytes() <= KEPT_BYTES_MAX {
                    let content = EmbeddedFile::InMemory(content);
                    kept.push(TierBlock::new(scratch_reader, &Path::default(), file, content));
                }
            }
        }

        if kept.len() == tier.files.len() {
            self.sources.clear();
            for block in &kept {
                self.sources.push(Source::of_tier(block, one_in).await?);
            }
        }
        Ok(tier)
    }

    /// Only joins need the list of large traces, and they read the densest tier.
    fn encoded_roster(&self, one_in: u32) -> Vec<u8> {
        if one_in == TIERS[0] {
            return self.roster.encode_to_vec();
        }
        Roster { large: Vec::new(), ..self.roster.clone() }.encode_to_vec()
    }
}

/// The traces of a row group, and those of them that may become rare traces of a tier. A span of its block takes
/// `row_bytes` on average.
async fn draw_rare(
    scan: &BlockScan,
    number: usize,
    row_bytes: u64,
) -> Result<(Arc<TraceRuns>, Roster), DigestError> {
    let projection = classes::projection();
    let pinned = scan.pin(number).await?;
    let with_trace_ids = true;
    pinned.prefetch(&[&projection], with_trace_ids, None).await?;
    let runs = scan.runs(number).await?;

    let mut value_rows = scan.large_value_bytes(number).await?;
    for bytes in value_rows.iter_mut().flatten() {
        *bytes /= row_bytes.max(VALUE_BYTES_PER_ROW_MIN) as f64;
    }

    let mut roster = Roster::default();
    for rows in scan.bounded_reads(number, &projection).await? {
        let batch = scan.columns(number, &projection, Some(std::slice::from_ref(&rows))).await?;
        let runs = runs_within(&runs, &rows);
        let value_rows = value_rows.as_ref().map(|by_row| by_row[rows].to_vec());

        let draw = move || -> Result<Roster, DigestError> {
            let mut roster =
                classes::roster(&batch, &runs, value_rows.as_deref()).map_err(DigestError::build)?;
            // This bounds the memory. It leaves more than a tier takes, so that all row groups have a chance.
            roster.thin(RARE_ROWS_MIN);

            // Large traces are few, and only the budget of a tier shows whether they fit.
            roster.rare.extend(&roster.large);
            Ok(roster)
        };
        roster.append(vivace_compute::run(draw).await?);
    }
    Ok((runs, roster))
}

/// The budget of the small rare traces in a tier of a digest with so many spans.
pub(super) fn rare_rows_max(rows: u64, one_in: u32) -> u64 {
    let share = rows / u64::from(one_in) / USUAL_ROWS_PER_RARE_ROW;
    let at_least = RARE_ROWS_MIN.min(rows / u64::from(TIERS[0]));
    share.max(at_least)
}

/// The same for the large ones, in the tier that has this position.
fn large_rows_max(rows: u64, position: usize) -> u64 {
    let share = rows / u64::from(TIERS[position]) / USUAL_ROWS_PER_LARGE_ROW;
    let at_least = (LARGE_ROWS_MIN >> position).min(rows / LARGE_ONE_IN_MIN);
    share.max(at_least)
}

/// The sources of each file of a tier.
fn divide_among_files(sources: &[Source], one_in: u32) -> Vec<&[Source]> {
    let mut files = Vec::new();
    let mut first = 0;
    let mut file_bytes = 0;

    for (position, source) in sources.iter().enumerate() {
        let bytes = source.bytes * u64::from(source.one_in) / u64::from(one_in);
        if position > first && file_bytes + bytes > FILE_BYTES {
            files.push(&sources[first..position]);
            first = position;
            file_bytes = 0;
        }
        file_bytes += bytes;
    }

    if first < sources.len() {
        files.push(&sources[first..]);
    }
    files
}

impl Source {
    async fn of_tier(block: &TierBlock, one_in: u32) -> Result<Self, DigestError> {
        let scan = block.reader.open(&block.path, block.file.bytes).await.map_err(DigestError::of_tier)?;
        Ok(Self {
            row_groups: (0..scan.row_groups()).collect(),
            description: scan.describe()?.0,
            bytes: block.file.bytes,
            one_in,
            superseded: Arc::default(),
            scan,
        })
    }

    const fn is_tier(&self) -> bool {
        self.one_in > 1
    }

    fn latest_start(&self) -> Option<u64> {
        self.row_groups
            .iter()
            .filter_map(|group| self.scan.start_bounds(*group))
            .map(|(_, last)| last.0)
            .max()
    }
}

impl Selection {
    /// The selected traces of the sources. There is at least one source.
    async fn extract(&self, sources: &[Source]) -> Result<Vec<ExtractedBlock>, DigestError> {
        let input = |source: &Source| ExtractInput {
            scan: source.scan.clone(),
            row_groups: source.row_groups.clone(),
            selection: Arc::new(Self { superseded: Arc::clone(&source.superseded), ..self.clone() }),
            selects_most: source.one_in == self.one_in,
        };
        let inputs = sources.iter().map(input).collect();

        let config = BlockConfig { row_group_rows_max: ROW_GROUP_ROWS_MAX, ..BlockConfig::default() };
        extract(inputs, sources[0].description.clone(), config).await.map_err(DigestError::of_tier)
    }
}

impl SelectTraces for Selection {
    fn selects(&self, trace_id: &[u8; 16]) -> bool {
        let is_in_tier = is_drawn(trace_id, self.one_in) || self.rare.contains(trace_id);
        is_in_tier && !self.oversized.contains(trace_id) && !self.superseded.contains(trace_id)
    }
}
