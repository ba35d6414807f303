//! Plans the digests of a tenant in a partition.
//! Owns: which blocks get a digest, and which digests are joined.
//! Pure functions of blocks, a catalog and a time.
//! Does not own: running the jobs.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use vivace_digest::{DigestCatalog, DigestMeta};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, UnixNanos};

use crate::Config;
use crate::plan::is_mergeable;
use crate::retention::{Retention, day_end, end_of};

/// A block that was merged once gets a digest if it has one part in this many of the target size. For a smaller one,
/// two more PUT requests cost more than they save.
const SMALL_BLOCK_PARTS: u64 = 64;
/// By default, queries read a block of up to one part in this many with one request, as they would read its digest.
const TINY_BLOCK_PARTS: u64 = 512;
/// A digest is rarely larger than that.
const BLOCK_BYTES_PER_DIGEST_BYTE: u64 = 4;
/// Bounds of the blocks that share a build.
const BUILD_ROWS_MAX: u64 = 1_000_000;
const BUILD_BLOCKS_MAX: usize = 64;
/// Fewer digests are joined only when their day has settled.
const JOIN_INPUTS_MIN: usize = 4;
pub(super) const JOIN_INPUTS_MAX: usize = 16;
/// Bounds of the result of a join.
const JOIN_BYTES_MAX: u64 = 2 << 30;
const JOIN_BLOCKS_MAX: usize = 4096;

/// A job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DigestJob {
    /// Makes one digest of these blocks.
    Build(Vec<Arc<BlockMeta>>),
    /// As `Build`, without names and samples. Those of a tiny block would be about as large as the block.
    Index(Vec<Arc<BlockMeta>>),
    /// Replaces these digests by one.
    Join(Vec<Arc<DigestMeta>>),
}

impl DigestJob {
    /// The bytes that it writes, approximately.
    pub(super) fn output_bytes(&self) -> u64 {
        match self {
            Self::Build(blocks) | Self::Index(blocks) => {
                blocks.iter().map(|block| block.bytes / BLOCK_BYTES_PER_DIGEST_BYTE).sum()
            }
            Self::Join(digests) => digests.iter().map(|digest| digest.bytes).sum(),
        }
    }
}

/// A block that should have a digest.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) block: Arc<BlockMeta>,
    pub(super) stability: Stability,
}

/// What will become of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stability {
    /// A job is about to replace it, so it gets no new digest.
    Busy,
    /// It will be merged, or retention has reached its day. It shares its digest with no other block.
    Temporary,
    /// It is tiny, and temporary or alone in its day. It gets only indexes.
    Tiny,
    /// It stays, but its day still gets blocks.
    Final,
    /// Its day has settled.
    Settled,
}

/// The blocks of a tenant that should have a digest, in the order given. Those in `busy` are about to be replaced.
pub(super) fn candidates(
    blocks: &[Arc<BlockMeta>],
    busy: &HashSet<BlockId>,
    now: UnixNanos,
    config: &Config,
    retention: &Retention,
) -> Vec<Candidate> {
    let changes =
        |block: &&Arc<BlockMeta>| busy.contains(&block.id) || now.since(block.created) < config.settle_after;
    let open_days: HashSet<_> = blocks.iter().filter(changes).map(|block| &block.date).collect();
    let mut day_blocks = HashMap::<_, usize>::new();
    blocks.iter().for_each(|block| *day_blocks.entry(&block.date).or_default() += 1);
    let candidate = |block: &Arc<BlockMeta>| {
        if busy.contains(&block.id) {
            return Some(Candidate { block: Arc::clone(block), stability: Stability::Busy });
        }
        let is_large = block.bytes >= config.block_bytes_max.0 / SMALL_BLOCK_PARTS;
        let stability = match block.level {
            _ if !open_days.contains(&block.date) => Stability::Settled,
            _ if !is_mergeable(block, config) => Stability::Final,
            1 if is_large => Stability::Temporary,
            2.. => Stability::Temporary,
            _ => return None,
        };
        let is_temporary = stability == Stability::Temporary || is_day_expiring(block, now, retention);
        let is_tiny = block.bytes <= config.block_bytes_max.0 / TINY_BLOCK_PARTS;
        let stability = match stability {
            _ if is_tiny && (is_temporary || day_blocks[&block.date] == 1) => Stability::Tiny,
            _ if is_temporary => Stability::Temporary,
            stability => stability,
        };
        Some(Candidate { block: Arc::clone(block), stability })
    };
    blocks.iter().filter_map(candidate).collect()
}

/// Whether retention would remove or rewrite the block by now, if it had ended when its day began.
fn is_day_expiring(block: &BlockMeta, now: UnixNanos, retention: &Retention) -> bool {
    let is_expired = |time| retention.is_over(block, time) || retention.is_due(block, time);
    let day = Duration::from_hours(24);
    let time_of_day = day_end(&block.date).map_or(day, |end| end_of(block).since(end.before(day)));
    is_expired(now.after(time_of_day))
}

/// The jobs that can run now, newest day first. All blocks of the catalog are live.
pub(super) fn plan(candidates: &[Candidate], catalog: &DigestCatalog) -> Vec<DigestJob> {
    let digested: HashSet<_> = catalog.digests.iter().flat_map(|digest| &digest.blocks).copied().collect();

    let mut days: BTreeMap<&str, Vec<&Candidate>> = BTreeMap::new();
    for candidate in candidates.iter().filter(|candidate| candidate.stability != Stability::Busy) {
        days.entry(&candidate.block.date).or_default().push(candidate);
    }

    let mut jobs = Vec::new();
    for day in days.into_values().rev() {
        let undigested = day.iter().copied().filter(|candidate| !digested.contains(&candidate.block.id));
        let (tiny, others): (Vec<_>, Vec<_>) =
            undigested.partition(|candidate| candidate.stability == Stability::Tiny);

        jobs.extend(tiny.iter().map(|candidate| DigestJob::Index(vec![Arc::clone(&candidate.block)])));
        if others.is_empty() {
            jobs.extend(join(&day, catalog));
        } else {
            jobs.extend(builds(&others).into_iter().map(DigestJob::Build));
        }
    }
    jobs
}

/// Divides blocks among builds. Neighbours share one, unless one of them is temporary.
fn builds(candidates: &[&Candidate]) -> Vec<Vec<Arc<BlockMeta>>> {
    let mut builds: Vec<Vec<Arc<BlockMeta>>> = Vec::new();
    let mut rows_left = None;

    for Candidate { block, stability } in candidates {
        let may_share = *stability != Stability::Temporary;
        let fits = rows_left.is_some_and(|rows_left| block.rows <= rows_left);

        let rows_available = match builds.last_mut() {
            Some(build) if may_share && fits && build.len() < BUILD_BLOCKS_MAX => {
                build.push(Arc::clone(block));
                rows_left
            }
            _ => {
                builds.push(vec![Arc::clone(block)]);
                may_share.then_some(BUILD_ROWS_MAX)
            }
        };
        rows_left = rows_available.and_then(|rows| rows.checked_sub(block.rows));
    }
    builds
}

/// Joins the smallest digests of a day. Until it has settled, a join at least doubles each of its inputs, so both the
/// number of digests and the joins of each span grow with the logarithm of the day's blocks.
fn join(day: &[&Candidate], catalog: &DigestCatalog) -> Option<DigestJob> {
    let inputs = joinable(day, catalog);
    let is_settled = day.iter().any(|candidate| candidate.stability == Stability::Settled);

    let mut count = 0;
    let mut smaller_rows = 0;
    let mut bytes = 0;
    let mut blocks = 0;
    for (number, (rows, digest)) in (1..=JOIN_INPUTS_MAX).zip(&inputs) {
        bytes += digest.bytes;
        blocks += digest.blocks.len();

        let fits = bytes <= JOIN_BYTES_MAX && blocks <= JOIN_BLOCKS_MAX;
        let doubles_each = number >= JOIN_INPUTS_MIN && *rows <= smaller_rows;
        if fits && (is_settled || doubles_each) {
            count = number;
        }
        smaller_rows += rows;
    }

    let digests = inputs[..count].iter().map(|(_, digest)| Arc::clone(digest));
    (count > 1).then(|| DigestJob::Join(digests.collect()))
}

/// The complete digests whose blocks are all of this day, and stay. Each comes with its rows, the smallest first.
fn joinable<'a>(day: &[&Candidate], catalog: &'a DigestCatalog) -> Vec<(u64, &'a Arc<DigestMeta>)> {
    let staying =
        day.iter().filter(|candidate| matches!(candidate.stability, Stability::Final | Stability::Settled));
    let rows_by_block: HashMap<_, _> =
        staying.map(|candidate| (candidate.block.id, candidate.block.rows)).collect();

    let mut joinable = Vec::new();
    for digest in catalog.digests.iter().filter(|digest| digest.is_complete()) {
        let rows: Option<u64> = digest.blocks.iter().map(|id| rows_by_block.get(id)).sum();
        joinable.extend(rows.map(|rows| (rows, digest)));
    }

    joinable.sort_by_key(|(rows, digest)| (*rows, digest.id));
    joinable
}
