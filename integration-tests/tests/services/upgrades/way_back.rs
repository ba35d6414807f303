//! The way back from an upgrade: the previous version restores its own backup into an empty place.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use vivace_integration_tests::{
    Acknowledged, Checker, Load, LoadOptions, SHOP_SECONDS, Vivace, VivaceOptions, bounded,
};

use super::{TEST_LIMIT, previous_binary, restart};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn the_previous_version_restores_its_backup_from_before_the_upgrade() {
    bounded(TEST_LIMIT, Box::pin(upgrade_and_restore())).await.unwrap();
}

async fn upgrade_and_restore() -> Result<()> {
    let options = VivaceOptions::embedded().binary(previous_binary().as_deref());
    let backup = tempfile::tempdir()?;
    let backup_path = backup.path().to_str().context("the path is not UTF-8")?;

    let mut vivace = Vivace::start(options.clone()).await?;
    let before = send(&vivace, 1).await?;
    ensure!(vivace.operate(&["backup", backup_path]).await?.status.success(), "the backup failed");

    restart(&mut vivace, None).await?;
    let after = send(&vivace, 2).await?;
    has_spans(&vivace, before.span_count() + after.span_count()).await.context("after the upgrade")?;
    vivace.sigterm().await?;

    let mut restored = Vivace::prepare(options)?;
    ensure!(restored.operate(&["restore", backup_path]).await?.status.success(), "the restore failed");
    restored.spawn()?;
    restored.wait_ready().await?;

    has_spans(&restored, before.span_count()).await.context("after the restore")?;
    Checker::new(restored.client(), before).check("after the restore", 50).await
}

async fn send(vivace: &Vivace, seed: u64) -> Result<Arc<Acknowledged>> {
    let sent = Arc::default();
    let options = LoadOptions { senders: 1, spans: 1000, spans_per_second: 20_000, seed };
    Load::start(&vivace.otlp_grpc(), &sent, options)?.finished().await?;
    Ok(sent)
}

async fn has_spans(vivace: &Vivace, expected: usize) -> Result<()> {
    let count = vivace.client().count("{ } | count_over_time()", SHOP_SECONDS).await?;
    ensure!(count == expected as u64, "{count} of {expected} spans are counted");
    Ok(())
}
