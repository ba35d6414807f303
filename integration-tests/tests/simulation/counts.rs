//! Compares the count files of a store with its blocks, at any moment.
//!
//! The invariant: the files have the spans that a query does not scan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use vivace_block::{BlockReader, ReaderConfig};
use vivace_ledger::BlockMeta;
use vivace_model::time_units::DAY;
use vivace_model::{BlockId, TenantId, UnixNanos};
use vivace_operate::Bucket;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_rollups::{
    Coverage, Input, Metrics, Reading, RollupFile, RollupFolder, Times, UsableFile, Window,
};
use vivace_spans::to_traces_data;
use vivace_traceql_evaluation::{Grid, ScanPlan};
use vivace_traceql_results::GroupLimit;

use crate::damage::files;
use crate::sabotage::Sabotage;
use crate::world::World;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The start of a span.
type Row = UnixNanos;

/// Remembers the blocks that it has read.
#[derive(Debug, Default)]
pub(crate) struct CountsCheck {
    blocks: Mutex<BTreeMap<BlockId, Vec<Row>>>,
}

/// Checks the counts until the time is over; returns the number of compared spans.
pub(crate) async fn watch_counts(world: &World, until: Instant) -> usize {
    let check = CountsCheck::default();
    let mut compared = 0;

    loop {
        // Sabotage has to show in answers.
        match world.plan.sabotage {
            None => {
                let spans = Box::pin(check.run(&world.true_bucket())).await;
                compared += spans.unwrap_or_else(|wrong| world.fail(format_args!("{wrong}")));
            }
            Some(Sabotage::CountsSkipSpans) => forget_pending_spans(world).await,
            Some(_) => {}
        }

        if Instant::now() + CHECK_EVERY > until {
            return compared;
        }
        sleep(CHECK_EVERY).await;
    }
}

async fn forget_pending_spans(world: &World) {
    for (path, file) in files(world, &format!("digests/{}/{}", world.topics.spans, RollupFolder::NAME)).await
    {
        if path.extension() == Some("zst") {
            let text = zstd::decode_all(&file[..]).expect("the catalog is whole");
            let text = String::from_utf8_lossy(&text).replace("pending", "ignored");
            let file = zstd::encode_all(text.as_bytes(), 1).expect("memory takes it");
            world.store.inner().put(&path, file.into()).await.expect("the true store answers");
        }
    }
}

impl CountsCheck {
    /// Returns the number of compared spans. A tenant with a missing or damaged file is skipped.
    pub(crate) async fn run(&self, bucket: &Bucket) -> Result<usize, String> {
        let mut compared = 0;

        for tenant in RollupFolder::tenants(&bucket.store, &bucket.topic).await.unwrap_or_default() {
            let Some((counted, rows)) = Box::pin(self.read(bucket, &tenant)).await else { continue };
            if counted != rows.len() {
                return Err(format!(
                    "the count files of {tenant} have {counted} spans, expected {}",
                    rows.len()
                ));
            }
            compared += counted;
        }
        Ok(compared)
    }

    /// The number of spans in the files, and the rows that these stand for.
    async fn read(&self, bucket: &Bucket, tenant: &TenantId) -> Option<(usize, Vec<Row>)> {
        let folder = RollupFolder::new(&bucket.store, &bucket.topic, tenant);
        let catalog = folder.catalog().await.ok()?;
        let states = bucket.states(None).await.ok()?;
        let coverage = Coverage::new(&catalog, tenant, &states)?;
        let reader = BlockReader::new(
            Arc::clone(&bucket.store),
            ReaderConfig::default(),
            vivace_block::Metrics::default(),
        );

        let mut counted = 0;
        for (day, files) in &coverage.days {
            counted += Box::pin(spans_of_day(&reader, &folder, *day, &files.files)).await?;
        }

        let mut rows = Vec::new();
        for block in states.iter().flat_map(|state| state.blocks(tenant, None)) {
            let tail = &coverage.tails[&block.partition];
            if tail.uncounted.contains(&block) {
                continue;
            }

            let end = if tail.counted.contains(&block) { tail.watermark } else { UnixNanos(u64::MAX) };
            let of_block = Box::pin(self.rows_of(&reader, &block)).await?.into_iter();
            rows.extend(
                of_block.filter(|start| *start < end && !coverage.stale.contains(Window::of(*start))),
            );
        }
        Some((counted, rows))
    }

    async fn rows_of(&self, reader: &BlockReader, block: &BlockMeta) -> Option<Vec<Row>> {
        if let Some(rows) = self.blocks.lock().get(&block.id) {
            return Some(rows.clone());
        }

        let scan = reader.open_in_memory(&block.path(), block.bytes).await.ok()?;
        let mut rows = Vec::new();
        for group in 0..scan.row_groups() {
            let batch = scan.all_columns(group, 0..scan.rows(group)).await.ok()?;
            let resources = to_traces_data(&[batch]).ok()?.resource_spans.into_iter();
            let spans = resources.flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans);
            rows.extend(spans.map(|span| UnixNanos(span.start_time_unix_nano)));
        }

        self.blocks.lock().insert(block.id, rows.clone());
        Some(rows)
    }
}

async fn spans_of_day(
    reader: &BlockReader,
    folder: &RollupFolder,
    day: u32,
    files: &[UsableFile],
) -> Option<usize> {
    let start = u64::from(day) * DAY;
    let end = start + DAY;
    let Grid { start: grid_start, step, intervals } = Grid::range(start, end, DAY);
    let kind =
        Kind::Series(SeriesKind { grid_start, step, intervals, series_max: 1, ..SeriesKind::default() });
    let search =
        Search { query: "{ } | count_over_time()".into(), start, end, kind: Some(kind), ..Search::default() };
    let plan = Arc::new(ScanPlan::new(&search).expect("the query is valid"));
    let metrics = Metrics::new(&plan, &[], GroupLimit::default()).expect("counts answer it");

    let inputs = files.iter().map(|file| Input {
        file: RollupFile::stored(reader, folder.path(file.id), file.meta.bytes, file.meta.footer_bytes),
        times: file.valid.ranges().collect(),
    });
    let reading = Reading::new(metrics, Times::from(start..end), Vec::new(), inputs.collect());
    let (metrics, gaps) = reading.run().await.ok()?;

    let Found::Series(found) = metrics.finish() else { panic!("the answer has no series") };
    let spans: u64 = found.series.iter().flat_map(|series| &series.counts).sum();
    gaps.is_empty().then_some(spans as usize)
}
