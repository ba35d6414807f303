//! `vivace move`. Owns: its output, and finding and deleting the old folders.
//! Does not own: the move, and whether they may be deleted (`vivace_operate::commands`).

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use vivace_cli::{PartlyDone, print, print_error};
use vivace_model::counted;
use vivace_operate::AdminError;
use vivace_operate::backup::Copier;
use vivace_operate::commands::{HostResult, MoveHost, MoveOptions, MoveOutcome, move_data};
use vivace_operate::installation::Moved;

use crate::host::LocalHost;
use crate::settings::CommandSettings;
use crate::transfer::{clean_up_store, with_progress};

/// The ending of a folder that is being deleted.
const DELETED: &str = "deleted";

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// Delete from the data folder what was moved, now or earlier, once it is proven that the bucket has it.
    #[arg(long)]
    delete: bool,
    /// Leave out damaged or missing blocks, and name them. Their spans are lost, and the exit code is 3.
    #[arg(long)]
    skip_damaged: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let host = LocalHost { settings };
    let options = MoveOptions { delete: arguments.delete, skip_damaged: arguments.skip_damaged };
    let copier = Copier::default();
    let MoveOutcome { parts, deletes, skipped, damaged_records } =
        with_progress(&copier, Box::pin(move_data(&host, options, &copier))).await?;
    if parts.is_empty() {
        return nothing_to_move(arguments, settings);
    }

    let (links, folders): (Vec<_>, Vec<_>) =
        parts.into_iter().partition(|moved| deletes && settings.locations.folder_of(*moved).is_symlink());
    folders.into_iter().try_for_each(|moved| conclude(moved, deletes, settings))?;

    require_nothing_skipped(&skipped)?;
    if damaged_records > 0 {
        let records = counted(damaged_records, "damaged record");
        return Err(PartlyDone(format!("the move has left out {records} of the embedded log")).into());
    }
    require_no_links(&links, settings)
}

fn nothing_to_move(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    if arguments.delete {
        for moved in [Moved::Store, Moved::Log] {
            finish_deletion(&settings.locations.folder_of(moved))?;
        }
    }
    print("The data folder has nothing to move to VIVACE_STORAGE_URL or VIVACE_KAFKA_BROKERS.\n")
}

fn conclude(moved: Moved, deletes: bool, settings: &CommandSettings) -> Result<()> {
    let folder = settings.locations.folder_of(moved);
    let (_, destination) = settings.locations.setting_of(moved);
    let rest =
        if deletes { "The folder is deleted" } else { "`vivace move --delete` deletes that old folder" };
    print(&format!("{destination} has taken over from {}. {rest}.\n", folder.display()))
}

fn finish_deletion(folder: &Path) -> Result<()> {
    let renamed = folder.with_extension(DELETED);
    if !renamed.exists() {
        return Ok(());
    }
    fs::remove_dir_all(&renamed).with_context(|| format!("failed to delete {}", renamed.display()))
}

/// The target of a link is not deleted, because it may have other files, such as backups.
fn require_no_links(links: &[Moved], settings: &CommandSettings) -> Result<()> {
    if links.is_empty() {
        return Ok(());
    }

    for moved in links {
        let link = settings.locations.folder_of(*moved);
        let (_, destination) = settings.locations.setting_of(*moved);
        print(&format!(
            "{destination} has taken over from {}, which is a link to {}.\n",
            link.display(),
            link.canonicalize()?.display()
        ))?;
    }
    Err(PartlyDone("the old data behind a link is not deleted: delete it yourself, and then the link".into())
        .into())
}

fn require_nothing_skipped(skipped: &[AdminError]) -> Result<()> {
    for damage in skipped {
        print_error(&format!("warning: {damage}; its spans are not moved"));
    }
    match skipped.len() {
        0 => Ok(()),
        blocks => {
            Err(PartlyDone(format!("the move has left out {}", counted(blocks, "damaged block"))).into())
        }
    }
}

impl MoveHost for LocalHost<'_> {
    fn brokers(&self) -> &str {
        self.settings.locations.setting_of(Moved::Log).1
    }

    async fn is_left_behind(&self, part: Moved) -> HostResult<bool> {
        let folder = self.settings.locations.folder_of(part);
        let (_, place) = self.settings.locations.setting_of(part);
        if place.is_empty() || !folder.try_exists()? {
            return Ok(false);
        }
        let store = self.settings.locations.store_name()?;
        Ok(!Path::new(&store).starts_with(folder.canonicalize()?))
    }

    fn has_log_and_bucket(&self) -> bool {
        self.settings.locations.folder_of(Moved::Log).exists()
            && !self.settings.locations.storage_url.is_empty()
    }

    fn store_moved(&self, spans: u64, unlisted: usize) -> HostResult<()> {
        clean_up_store(self.settings)?;
        print(&format!("Moved {} in blocks.\n", counted(spans, "span")))?;
        if unlisted > 0 {
            print_error(&format!(
                "warning: a part of the ledger seems lost, so the move has also copied {} that no query finds. \
                 `vivace audit` lists them, and a backup may have their ledger",
                counted(unlisted, "block file")
            ));
        }
        Ok(())
    }

    async fn delete(&self, part: Moved) -> HostResult<()> {
        let folder = self.settings.locations.folder_of(part);
        // `require_no_links` reports it.
        if folder.is_symlink() {
            return Ok(());
        }

        // A log that is half deleted could not be opened by the next run.
        finish_deletion(&folder)?;
        let renamed = fs::rename(&folder, folder.with_extension(DELETED));
        renamed.with_context(|| format!("failed to delete {}", folder.display()))?;
        Ok(finish_deletion(&folder)?)
    }
}
