//! The runbooks for bucket and ledger. After each, the ledger grows past its old length, and the query-frontend, the
//! querier and the compactor are never restarted.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_integration_tests::{Cluster, SPANS_TOPIC, Stage, Vivace, bounded, eventually};
use vivace_ledger::Chain;
use vivace_model::{Partition, SystemClock};

use super::{STEP_LIMIT, TEST_LIMIT, counts, operate, send, shows};

struct Site {
    cluster: Cluster,
    compactor: Vivace,
    store: Arc<dyn ObjectStore>,
    sent: u64,
    entries: u64,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn the_runbooks_bring_every_span_back() -> Result<()> {
    let test = async {
        let cluster = Cluster::start(1, 1, Duration::from_millis(100)).await?;
        let compactor = Vivace::start(cluster.options("compactor", Stage::Compactor)).await?;
        let mut site = Site { store: cluster.store()?, cluster, compactor, sent: 0, entries: 2 };
        site.outgrow().await?;

        site.empty().await?;
        site.outgrow().await.context("emptied while all runs")?;

        site.cluster.ingesters[0].sigterm().await?;
        site.empty().await?;
        operate(&site.compactor, "topics adopt --yes").await?;
        site.cluster.ingesters[0].spawn()?;
        site.outgrow().await.context("emptied while the ingester is stopped")?;

        site.store.put(&entry(4), "damaged".into()).await?;
        site.restart_refusing("04.json is damaged").await?;
        let last = site.chain().listed().await?.0.last().copied().context("no entries")?;
        site.delete((4..=last).rev().map(entry).collect()).await?;
        operate(&site.compactor, "replay --partition 0 --keep-missing").await?;
        site.outgrow().await.context("a damaged entry")?;

        site.delete((1..site.entries - 1).map(entry).collect()).await?;
        site.restart_refusing("vivace replay --salvage").await?;
        operate(&site.compactor, "replay --partition all --salvage").await?;
        operate(&site.compactor, "replay --partition all --keep-missing").await?;
        site.outgrow().await.context("a lifecycle rule")
    };
    bounded(TEST_LIMIT, Box::pin(test)).await
}

fn entry(sequence: u64) -> Path {
    format!("ledger/{SPANS_TOPIC}/0/{sequence:020}.json").into()
}

impl Site {
    fn chain(&self) -> Chain {
        Chain::new(Arc::clone(&self.store), SPANS_TOPIC, Partition(0), Arc::new(SystemClock))
    }

    /// Sends spans until the ledger is longer than ever, then checks counts, health and bucket.
    async fn outgrow(&mut self) -> Result<()> {
        let (before, chain) = (self.entries, self.chain());
        while self.entries < before + 3 {
            send(&self.cluster.distributor, 1).await?;
            self.sent += 1;
            self.entries = eventually(STEP_LIMIT, async || {
                let state = chain.load().await?;
                let stored: u64 = state.live().iter().map(|block| block.rows).sum();
                ensure!(stored == self.sent, "{stored} of {} spans are stored", self.sent);
                Ok(state.sequence())
            })
            .await?;
            counts(&self.cluster.frontend, self.sent).await?;
        }
        self.cluster.ingesters[0].wait_ready().await?;
        self.cluster.frontend.wait_ready().await?;
        shows(&self.compactor, "/ready?detail", "working").await?;
        operate(&self.compactor, "audit --deep").await.map(drop)
    }

    async fn restart_refusing(&mut self, reason: &str) -> Result<()> {
        let ingester = &mut self.cluster.ingesters[0];
        ingester.sigterm().await?;
        ingester.spawn()?;
        shows(ingester, "/ready", reason).await
    }

    async fn empty(&self) -> Result<()> {
        self.delete(self.store.list(None).map_ok(|file| file.location).try_collect().await?).await
    }

    async fn delete(&self, files: Vec<Path>) -> Result<()> {
        let files = futures::stream::iter(files).map(Ok).boxed();
        Ok(self.store.delete_stream(files).map_ok(drop).try_collect().await?)
    }
}
