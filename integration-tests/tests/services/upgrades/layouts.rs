//! A data folder switches from blocks by id (version 2) to blocks by time (version 3): under load, and between starts
//! of the previous version and the current one.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use vivace_integration_tests::{
    Acknowledged, Checker, Counter, Load, LoadOptions, SHOP_SECONDS, Vivace, VivaceOptions, all_stored_once,
    bounded, eventually, live_versions, read_ledger,
};

use super::{BLOCK_AGE, TEST_LIMIT, previous_binary};

/// Processes notice a switch within a minute.
const WAIT: Duration = Duration::from_secs(150);
const COUNT: &str = "{ } | count_over_time()";

/// One partition, in whose blocks a few spans make several row groups.
fn options() -> VivaceOptions {
    VivaceOptions::embedded()
        .partitions(1)
        .blocks_every(BLOCK_AGE)
        .set("VIVACE_BLOCK_ROW_GROUP_ROWS_MAX", "400")
        .set("VIVACE_COMPACTOR_LOOK_EVERY", "1s")
        .set("VIVACE_COMPACTOR_LEVELS_MAX", "64")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn counts_stay_exact_through_a_switch_under_load() {
    bounded(TEST_LIMIT, Box::pin(async { switch_under_load().await.expect("it switches") })).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn two_versions_take_turns_before_and_after_the_switch() {
    bounded(TEST_LIMIT, Box::pin(async { take_turns().await.expect("both do their part") })).await;
}

async fn switch_under_load() -> Result<()> {
    let mut folder = Folder::new()?;
    folder.operate(&["layout", "by-id"], 0).await?;
    folder.start(None, true).await?;
    let load = LoadOptions { senders: 2, spans: usize::MAX, spans_per_second: 300, seed: 1 };
    let load = Load::start(&folder.vivace.otlp_grpc(), &folder.sent, load)?;
    let counter = Counter::start(&folder.vivace.api(), SHOP_SECONDS, &folder.sent)?;
    folder.until(|versions| versions.len() > 2).await?;
    ensure!(folder.versions().await? == [2].into());
    folder.operate(&["layout", "by-time"], 0).await?;
    folder.until(|versions| versions.contains(&3)).await?;
    load.stop().await?;
    folder.merged(3).await?;
    ensure!(counter.finish().await? > 0);
    folder.check_and_stop().await
}

/// Without a previous version, the current one takes both parts.
async fn take_turns() -> Result<()> {
    let previous = previous_binary();
    let (previous, mut folder) = (previous.as_deref(), Folder::new()?);
    folder.vivace.reconfigure(|options| options.binary(previous));
    let knows_layouts = folder.vivace.operate(&["layout", "by-id"]).await?.status.success();

    // Before the switch, each reads and merges what the other wrote.
    for (binary, merges) in [(previous, false), (None, true), (None, false), (previous, true)] {
        folder.start(binary, merges).await?;
        folder.send().await?;
        if merges {
            folder.merged(2).await?;
        }
        folder.check_and_stop().await?;
        ensure!(folder.versions().await? == [2].into());
    }

    folder.vivace.reconfigure(|options| options.binary(None));
    folder.operate(&["layout", "by-time"], 0).await?;
    folder.start(None, false).await?;
    folder.send().await?;
    folder.check_and_stop().await?;
    ensure!(folder.versions().await? == [2, 3].into());

    if !knows_layouts {
        folder.start(previous, true).await?;
        folder.refuses_and_deletes_nothing().await?;
    }
    folder.start(None, true).await?;
    folder.merged(3).await?;
    folder.check_and_stop().await
}

/// A data folder, and all that was sent to it.
struct Folder {
    vivace: Vivace,
    sent: Arc<Acknowledged>,
}

impl Folder {
    fn new() -> Result<Self> {
        Ok(Self { vivace: Vivace::prepare(options())?, sent: Arc::default() })
    }

    async fn start(&mut self, binary: Option<&Path>, merges: bool) -> Result<()> {
        let (inputs_min, settle_after) = if merges { ("8", "3s") } else { ("32", "1h") };
        self.vivace.reconfigure(|options| {
            let options = options.binary(binary).set("VIVACE_COMPACTOR_INPUTS_MIN", inputs_min);
            options.set("VIVACE_COMPACTOR_SETTLE_AFTER", settle_after)
        });
        self.vivace.spawn()?;
        self.vivace.wait_ready().await
    }

    /// Sends the spans of a few blocks, and waits until they are stored.
    async fn send(&self) -> Result<()> {
        let seed = self.sent.span_count() as u64;
        let load = LoadOptions { senders: 1, spans: 2000, spans_per_second: 1000, seed };
        Load::start(&self.vivace.otlp_grpc(), &self.sent, load)?.finished().await?;
        all_stored_once(&self.vivace.store()?, &self.sent, 1).await
    }

    /// Runs a command that must end with this exit code.
    async fn operate(&self, arguments: &[&str], code: i32) -> Result<()> {
        let status = self.vivace.operate(arguments).await?.status;
        ensure!(status.code() == Some(code), "{arguments:?} ended with {status}");
        Ok(())
    }

    async fn versions(&self) -> Result<BTreeSet<u32>> {
        Ok(live_versions(&self.vivace.store()?).await?.into_iter().collect())
    }

    /// Waits until the versions of the live blocks are as `expected`.
    async fn until(&self, expected: impl Fn(&[u32]) -> bool) -> Result<()> {
        eventually(WAIT, || async {
            let versions = live_versions(&self.vivace.store()?).await?;
            ensure!(expected(&versions), "live blocks have the versions {versions:?}");
            Ok(())
        })
        .await
    }

    /// Waits until the blocks are merged into one of this version. Those of a day that has ended meanwhile stay apart.
    async fn merged(&self, version: u32) -> Result<()> {
        let store = self.vivace.store()?;
        eventually(WAIT, || async {
            let live: Vec<_> =
                read_ledger(&store).await?.into_values().flat_map(|chain| chain.live).collect();
            let days: BTreeSet<_> = live.iter().map(|path| path.parent()).collect();
            ensure!(live.len() == days.len(), "{} blocks are live", live.len());
            ensure!(live_versions(&store).await?.last() == Some(&version));
            Ok(())
        })
        .await
    }

    async fn count(&self) -> Result<u64> {
        Ok(self.vivace.client().count(COUNT, SHOP_SECONDS).await?)
    }

    async fn check_and_stop(&mut self) -> Result<()> {
        let (counted, sent) = (self.count().await?, self.sent.span_count() as u64);
        ensure!(counted == sent, "{counted} of {sent} spans are counted");
        Checker::new(self.vivace.client(), Arc::clone(&self.sent)).check("before the stop", 50).await?;
        self.vivace.sigterm().await?;
        all_stored_once(&self.vivace.store()?, &self.sent, 1).await?;
        self.operate(&["audit", "--deep"], 0).await
    }

    /// A version that does not know blocks by time goes on storing spans, and leaves these blocks alone.
    async fn refuses_and_deletes_nothing(&mut self) -> Result<()> {
        let store = self.vivace.store()?;
        let by_time =
            async || anyhow::Ok(live_versions(&store).await?.iter().filter(|found| **found == 3).count());
        let before = by_time().await?;
        self.send().await?;
        let refusal = format!("{:?}", self.count().await);
        ensure!(refusal.contains(".parquet") && refusal.contains("upgrade"), "{refusal}");
        self.vivace.process()?.printed("upgrade", WAIT).await?;
        self.vivace.sigterm().await?;
        self.operate(&["audit", "--deep"], 2).await?;
        ensure!(by_time().await? == before);
        ensure!(self.vivace.storage_folder().join("ledger/layout.json").is_file());
        all_stored_once(&store, &self.sent, 1).await
    }
}
