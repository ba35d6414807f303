//! `vivace layout`.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use object_store::ObjectStore;
use vivace_cli::{PartlyDone, print};
use vivace_ledger::{LayoutFile, LedgerError};
use vivace_model::block::BlockLayout;
use vivace_operate::installation::Locations;
use vivace_operate::{BlockFilter, Bucket, LayoutCounts, count_layouts, live_blocks};

use crate::host::require_own_topics;
use crate::open::bucket;
use crate::settings::CommandSettings;
use crate::wording::explain;

const BY_TIME: &str = "\
New blocks are laid out by time: a search reads only the part of a block that is in its range.
Release 0.2 (7d3ece8) and earlier ones cannot read these blocks, and their queries fail.
";
const BY_ID: &str = "\
New blocks are laid out by trace id: a search reads all of each block that reaches into its range.
Release 0.2 (7d3ece8) reads these blocks. Once you no longer need it, `vivace layout by-time` makes searches of the past faster.
";
const NEW_BUCKET: &str = "\
Nothing is stored here yet. The first start lays blocks out by time, which release 0.2 (7d3ece8) and earlier ones cannot read.
To run such a release here, too, run `vivace layout by-id` first.
";
const SWITCHED: &str = "\
Running processes follow within a minute. Existing blocks stay as they are until they expire, or until a merge or a
redaction rewrites them in this layout.
";
const SWITCHED_BACK: &str = "\
Restart all ingesters and compactors: until then they go on by time.
Blocks that are laid out by time stay until they expire, and so do the blocks that a merge or a redaction makes of them.
Release 0.2 (7d3ece8) cannot read them: start it only once its `vivace audit` ends with exit code 0 (docs/reference/older-releases.md).
";
const UNUSED: &str = "\
Nothing is stored here yet. If you meant an existing installation, it is unchanged: check VIVACE_DATA_DIR and
VIVACE_STORAGE_URL.
";
const CREATED: &str = "This folder did not exist, and was CREATED for a first start.\n";
/// More blocks are counted only on demand: each takes a request.
const COUNTED_MAX: usize = 1000;

/// Arguments of the command.
#[derive(clap::Args, Clone, Debug)]
pub struct Arguments {
    /// The layout of new blocks. Without it, nothing is changed.
    layout: Option<Choice>,
    /// Count the blocks of each layout even if there are more than 1000. It reads the end of each file.
    #[arg(long, conflicts_with = "layout")]
    count: bool,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Choice {
    /// Searches of the past are faster. Earlier versions cannot read new blocks.
    ByTime,
    /// Release 0.2 (7d3ece8) can read new blocks.
    ById,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let Locations { storage_url, data_dir, .. } = &settings.locations;
    let existing = || vivace_storage::open_existing(storage_url, data_dir);
    let report = |text: &str| print(&format!("{}: {text}", settings.locations.store_name()?));

    // A new bucket is pinned before its first start, when the topics may not exist yet.
    if arguments.layout.is_some()
        && settings.locations.log.is_kafka()
        && let Ok(store) = existing()
        && !LayoutFile::new(Arc::clone(&store)).is_bucket_new().await?
    {
        Box::pin(require_own_topics(&settings.locations.site(store)?, settings)).await?;
    }

    let text = match arguments.layout {
        None => {
            let bucket = bucket(settings)?;
            // The layout comes first: it is of use while a ledger is damaged, too.
            report(&show(Arc::clone(&bucket.store)).await?)?;
            return count(&bucket, if arguments.count { usize::MAX } else { COUNTED_MAX }).await;
        }
        Some(Choice::ByTime) => switch(existing()?, BlockLayout::ByTime).await?,
        Some(Choice::ById) => match existing() {
            Ok(store) => switch(store, BlockLayout::ById).await?,
            // A data folder is pinned before its first start. Any other error comes again.
            Err(_) => {
                switch(vivace_storage::open(storage_url, data_dir)?, BlockLayout::ById).await? + CREATED
            }
        },
    };
    report(&text)
}

async fn show(store: Arc<dyn ObjectStore>) -> Result<String> {
    let file = LayoutFile::new(store);
    match file.read().await {
        Ok(None) if file.is_bucket_new().await? => Ok(format!("no layout yet\n{NEW_BUCKET}")),
        Ok(layout) => Ok(describe(layout.unwrap_or(BlockLayout::ById))),
        Err(error @ LedgerError::Corrupt { .. }) => {
            Err(error).context("write the layout again, by `vivace layout by-time` or `vivace layout by-id`")
        }
        Err(error) => Err(error.into()),
    }
}

/// Says how many live blocks each layout has, unless there are too many.
async fn count(bucket: &Bucket, blocks_max: usize) -> Result<()> {
    let not_counted = |error| PartlyDone(format!("live blocks were not counted: {}", explain(&error)));
    let states = bucket.states(None).await.map_err(|error| not_counted(anyhow::Error::from(error)))?;
    let blocks = live_blocks(&states, &BlockFilter::default());
    if blocks.len() > blocks_max {
        let blocks = blocks.len();
        return print(&format!("Live blocks: {blocks}. `vivace layout --count` reads the layout of each.\n"));
    }

    let LayoutCounts { by_time, by_id, unknown } = count_layouts(bucket, &blocks).await;
    let unreadable = match unknown {
        0 => String::new(),
        unknown => format!(", {unknown} that cannot be read (`vivace audit` says why)"),
    };
    print(&format!("Live blocks: {by_time} by time, {by_id} by id{unreadable}.\n"))?;

    if unknown > 0 {
        bail!(PartlyDone("the layout of some blocks is unknown".into()));
    }

    Ok(())
}

/// Chooses the layout. A mistyped folder or prefix looks like a new bucket, so it says if the bucket is new.
async fn switch(store: Arc<dyn ObjectStore>, layout: BlockLayout) -> Result<String> {
    let chosen = choose(Arc::clone(&store), layout).await?;
    Ok(if LayoutFile::new(store).is_bucket_new().await? { chosen + UNUSED } else { chosen })
}

async fn choose(store: Arc<dyn ObjectStore>, layout: BlockLayout) -> Result<String> {
    let file = LayoutFile::new(store);
    let before = match file.read().await {
        Ok(before) if before == Some(layout) => {
            return Ok(format!("{}Nothing was changed.\n", describe(layout)));
        }
        Ok(before) => before,
        // It may have said so.
        Err(LedgerError::Corrupt { .. }) => Some(BlockLayout::ByTime),
        Err(error) => bail!(error),
    };
    file.write(layout).await?;
    Ok(match (before, layout) {
        (_, BlockLayout::ByTime) => describe(layout) + SWITCHED,
        (Some(BlockLayout::ByTime), BlockLayout::ById) => format!("by-id\n{SWITCHED_BACK}"),
        (_, BlockLayout::ById) => describe(layout),
    })
}

fn describe(layout: BlockLayout) -> String {
    match layout {
        BlockLayout::ByTime => format!("by-time\n{BY_TIME}"),
        BlockLayout::ById => format!("by-id\n{BY_ID}"),
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn each_step_says_what_follows_from_it() {
        let memory = Arc::new(InMemory::new());
        let store = || Arc::<InMemory>::clone(&memory);
        assert!(show(store()).await.unwrap().ends_with(NEW_BUCKET));
        memory.put(&vivace_ledger::blocks_readme(), "".into()).await.unwrap();
        assert!(show(store()).await.unwrap().ends_with(BY_ID));
        for (layout, said) in [
            (BlockLayout::ById, BY_ID),
            (BlockLayout::ByTime, SWITCHED),
            (BlockLayout::ByTime, "Nothing was changed.\n"),
            (BlockLayout::ById, SWITCHED_BACK),
        ] {
            assert!(choose(store(), layout).await.unwrap().ends_with(said), "{said}");
            assert_eq!(show(store()).await.unwrap(), describe(layout));
        }
    }

    #[tokio::test]
    async fn a_damaged_file_is_replaced_and_that_of_a_newer_version_is_not() {
        let memory = Arc::new(InMemory::new());
        let store = || Arc::<InMemory>::clone(&memory);
        memory.put(&LayoutFile::path(), "{".into()).await.unwrap();
        let error = explain(&show(store()).await.unwrap_err());
        assert!(error.contains("ledger/layout.json") && error.contains("vivace layout by-time"), "{error}");
        choose(store(), BlockLayout::ByTime).await.unwrap();
        assert_eq!(show(store()).await.unwrap(), describe(BlockLayout::ByTime));
        memory.put(&LayoutFile::path(), r#"{"version":2}"#.into()).await.unwrap();
        for refused in [choose(store(), BlockLayout::ById).await, show(store()).await] {
            assert!(explain(&refused.unwrap_err()).contains("upgrade"));
        }
    }
}
