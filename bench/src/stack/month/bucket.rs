//! Asks a process for each stage, on Kafka and a delayed bucket. No compactor runs.
//!
//! The earlier days of a month are copies of one partition's day. Blocks and digests have absolute times, so the copies
//! cannot move to other days. Instead, each gets a partition of its own, four for each day: the ledger lists the blocks
//! there under another date, with the same catalog. The proxy finds a file by its name, while all caches know it by its
//! path. So a query reads each copy as it would read a partition of another day. The four copies of a day share one
//! count file, as a real day has. Unlike those of real days, all these files are read by one job.

use std::collections::HashMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::sync::Semaphore;
use vivace_block::{BlockReader, ReaderConfig};
use vivace_integration_tests::Stage;
use vivace_ledger::BlockMeta;
use vivace_log::{KafkaConfig, KafkaLog, Log, NewRecord};
use vivace_model::{Partition, Sharding, TenantId, UnixNanos};
use vivace_rollups::{Original, RollupFolder};

use super::blocks::Blocks;
use super::digests::{COUNTS, Digests, FIRST_COPY, in_first_copy};
use super::question::{Measured, Question};
use super::subject::{files_below, link_all, list};
use super::team::{DAY_SECONDS, MIDNIGHT, PARTITIONS};
use crate::stack::data_set::TOPIC;
use crate::stack::installation::{Installation, Pod};
use crate::stack::readers::Readers;
use crate::{Payload, fresh};

/// An installation whose bucket has all blocks and digests, and whose ingester has the recent data.
pub(super) struct Bucket<'a> {
    installation: Installation<'a>,
    ingester: Pod,
    /// What the proxy serves itself, by names without extension.
    files: HashMap<String, PathBuf>,
}

impl<'a> Bucket<'a> {
    /// Each further partition of the installation gets the copied day.
    pub(super) async fn fill(
        installation: Installation<'a>,
        blocks: &Blocks,
        digests: &Digests,
        recent: &[Arc<Payload>],
    ) -> Result<Self> {
        let store = installation.store()?;
        list(&with_copies(blocks, installation.partitions), installation.partitions, &store).await?;

        let stored = blocks.live.iter().chain(&blocks.copied);
        let mut files: HashMap<_, _> =
            stored.map(|block| (block.id.to_string(), blocks.file_of(block))).collect();
        for partition in 0..installation.partitions {
            let folder = if partition < PARTITIONS {
                digests.of_all.join(TOPIC).join(partition.to_string())
            } else {
                digests.of_copied_day.join(TOPIC).join(FIRST_COPY.0.to_string())
            };
            add_digests(&folder, &partition.to_string(), &store, &mut files).await?;
        }

        let counts = Box::pin(counts_with_copies(blocks, digests, installation.partitions)).await?;
        add_digests(&counts, COUNTS, &store, &mut files).await?;

        let mut ingester = installation.start_stage(Stage::Ingester, &[]).await?;
        append_recent(&installation, recent).await?;
        let spans = recent.iter().map(|payload| payload.spans as u64).sum();
        ingester.wait_for("vivace_ingester_spans_total", spans).await?;
        Ok(Self { installation, ingester, files })
    }

    /// Asks a new query-frontend and a new querier. The peak is the querier's: in a month, most of the
    /// query-frontend's memory is for its consumers of the further partitions.
    pub(super) async fn ask(&mut self, question: &Question, range: &Range<u64>) -> Result<Measured> {
        // The ids are spread over the first four partitions, not by the month's sharding, so a lookup must ask all.
        let prunes = !question.is_lookup() || self.installation.partitions == PARTITIONS;
        let settings = [
            ("VIVACE_QUERY_FRONTEND_PARTITION_PRUNING", prunes.to_string()),
            // Otherwise the querier would set half of its memory aside for reading the log of the copies.
            ("VIVACE_TOPICS_PARTITIONS", PARTITIONS.to_string()),
        ];
        let mut readers =
            Readers::start(&self.installation, &self.files, 1, Semaphore::MAX_PERMITS, &settings).await?;

        let counts = Arc::clone(&self.installation.counts);
        let reads_before = counts.gets.load(Relaxed);
        let bytes_before = counts.get_bytes.load(Relaxed);
        let cpu_before = self.cpu_seconds(&mut readers)?;

        let answer = question.ask(&readers.frontend.vivace.client(), range).await?;
        let cpu_seconds = self.cpu_seconds(&mut readers)? - cpu_before;
        // Reads that the query began and did not need are still in their delay.
        tokio::time::sleep(2 * self.installation.options.delay).await;

        Ok(Measured {
            answer,
            cpu_seconds,
            reads: counts.gets.load(Relaxed) - reads_before,
            bytes: counts.get_bytes.load(Relaxed) - bytes_before,
            peak_bytes: readers.queriers[0].peak_bytes()?,
        })
    }

    fn cpu_seconds(&mut self, readers: &mut Readers) -> Result<f64> {
        Ok(readers.frontend.cpu()? + readers.queriers[0].cpu()? + self.ingester.cpu()?)
    }
}

/// Appends recent data to the partitions that have its traces. A distributor would spread it over the copies, too.
async fn append_recent(installation: &Installation<'_>, recent: &[Arc<Payload>]) -> Result<()> {
    let log =
        KafkaLog::connect(KafkaConfig { brokers: installation.kafka.brokers(), ..KafkaConfig::default() })?;
    let sharding = Sharding::all(installation.partitions).to_string();

    for (partition, payload) in (0..).map(Partition).zip(recent) {
        for request in &payload.requests {
            let headers = vec![(Sharding::HEADER.into(), sharding.clone().into())];
            log.append(TOPIC, vec![NewRecord { partition, key: None, headers, value: request.clone() }])
                .await?;
        }
    }
    Ok(())
}

/// The live blocks and the copies.
fn with_copies(blocks: &Blocks, partitions: u32) -> Vec<BlockMeta> {
    let mut listed = blocks.live.clone();

    for partition in PARTITIONS..partitions {
        let days_back = u64::from(partition / PARTITIONS + 1);
        let date = UnixNanos::from_secs(MIDNIGHT - days_back * DAY_SECONDS).date();
        listed.extend(blocks.copied.iter().map(|block| BlockMeta {
            partition: Partition(partition),
            date: date.clone(),
            ..block.clone()
        }));
    }

    // With several shardings, searches would look for the rest of each trace in further partitions.
    for block in &mut listed {
        block.sharding = Sharding::all(partitions);
    }
    listed
}

/// Makes a folder with the counts of the live blocks and of the copies.
async fn counts_with_copies(blocks: &Blocks, digests: &Digests, partitions: u32) -> Result<PathBuf> {
    let tenant = TenantId::default();
    let (store, folder) = store_with_counts(&digests.of_all)?;

    let further = Vec::from_iter((PARTITIONS..partitions).map(Partition));
    let (days, _) = further.as_chunks::<{ PARTITIONS as usize }>();
    if !days.is_empty() {
        let (of_copied_day, _) = store_with_counts(&digests.of_copied_day)?;
        let original = Original {
            blocks: &Vec::from_iter(blocks.copied.iter().map(in_first_copy)),
            folder: &RollupFolder::new(&of_copied_day, TOPIC, &tenant),
            reader: &BlockReader::new(of_copied_day, ReaderConfig::default(), Default::default()),
        };
        original.copy(&store, &RollupFolder::new(&store, TOPIC, &tenant), days).await?;
    }
    Ok(folder)
}

/// A new store with the counts among some digests, and their folder in it.
fn store_with_counts(digests: &Path) -> Result<(Arc<dyn ObjectStore>, PathBuf)> {
    let root = digests.with_extension("store");
    fresh(&root)?;

    let folder = root.join("digests").join(TOPIC).join(COUNTS);
    link_all(&digests.join(TOPIC).join(COUNTS), &folder)?;
    Ok((Arc::new(LocalFileSystem::new_with_prefix(root)?), folder))
}

/// Uploads the catalogs of a folder as those of a partition or of counts, and leaves the digests to the proxy.
async fn add_digests(
    folder: &Path,
    partition: &str,
    store: &dyn ObjectStore,
    files: &mut HashMap<String, PathBuf>,
) -> Result<()> {
    for file in files_below(folder)? {
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();

        if name.starts_with("catalog") {
            let key = Key::parse(format!("digests/{TOPIC}/{partition}/{}", file.display()))?;
            store.put(&key, fs::read(folder.join(&file))?.into()).await?;
        } else {
            files.insert(name, folder.join(&file));
        }
    }
    Ok(())
}
