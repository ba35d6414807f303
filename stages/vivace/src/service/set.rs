//! `vivace service set`: changes settings, and restarts the service.
//! Guarantee: it says what the new settings delete, and deletes nothing before the other new settings have proved to
//! work. A terminal is asked first. A script needs `--yes` only to delete most spans at once.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use humantime::format_duration;
use vivace_model::counted;

use super::change::Change;
use super::environment_file::{EnvironmentFile, assignment};
use super::loss::{DELETING_SETTINGS, Loss, RETENTION, or_for_ever};
use super::unit::{self, Unit, Variables};
use super::variable_names::SettingNames;
use crate::settings::Settings;
use crate::{print, print_error};

const NOT_CHANGED: &str = "the settings are not changed";

/// Arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Such as `VIVACE_DISK_LIMIT=50GB`. An empty value removes the setting.
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = assignment)]
    settings: Vec<(String, String)>,
    /// Delete what a shorter retention or a lower disk limit does not keep, without a question and without a day to
    /// undo it.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(unit: &Unit, arguments: &Arguments) -> Result<()> {
    let old_file = unit::read_settings_file()?;
    let file = edited(&old_file, arguments)?;
    unit::warn_of_lines(&file)?;

    let new = unit.variables(&file)?;
    let settings = unit::settings(&new).context(NOT_CHANGED)?;
    // This command may be correcting a file that cannot be read.
    let old = unit::running_variables()?.or_else(|| unit.variables(&old_file).ok()).unwrap_or_default();
    if let Ok(old_settings) = unit::settings(&old) {
        announce_retention(&old_settings, &settings, &new);
        announce_data_folder(unit, &old_settings, &settings);
    }

    let names = arguments.settings.iter().map(|(name, _)| name.as_str());
    let confirmed: Vec<_> = names.filter(|_| arguments.yes).collect();
    let find_loss = || Loss::find(unit, &old, &new, &confirmed);

    let announced = announce(find_loss());
    let mut has_agreed = arguments.yes;
    if let Ok(Some(loss)) = announced
        && !has_agreed
    {
        has_agreed = ask_for_consent(loss).context(NOT_CHANGED)?;
    }

    let may_delete = !matches!(announced, Ok(None));
    let needs_trial = may_delete && changes_other_settings(&old, &new);
    let trial = needs_trial.then(|| with_old_deleting_settings(&file, &old));
    let has_restarted = apply(unit, arguments, &file, trial.as_ref()).await?;

    // The restart has stored the newest spans, which the first count lacked.
    let loss = if has_restarted && !may_delete { announce(find_loss()) } else { announced };
    match loss {
        Ok(Some(loss)) if loss.held_spans > 0 && has_agreed => confirm(unit, loss, &new),
        Ok(Some(loss)) if loss.held_spans > 0 => print(&format!(
            "The deletion of {} waits a day. To prevent it, undo the change. To delete now, add --yes.\n",
            counted(loss.held_spans, "span")
        )),
        // `announce` has printed the error.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Saves the file, and returns whether the service was restarted.
async fn apply(
    unit: &Unit,
    arguments: &Arguments,
    file: &EnvironmentFile,
    trial: Option<&EnvironmentFile>,
) -> Result<bool> {
    let mut change = Change::begin(unit)?;
    if unit::is_stopped()? {
        change.save(file)?;
        print("The settings are saved. The service is stopped: `systemctl start vivace` starts it.\n")?;
        return Ok(false);
    }

    let steps = async {
        if let Some(trial) = trial {
            change.restart_with(trial).await?;
        }
        change.restart_with(file).await?;
        require_in_effect(arguments)
    };
    let ended = steps.await;
    change.finish(ended).await?;

    print("The service runs with the new settings.\n")?;
    Ok(true)
}

fn edited(file: &EnvironmentFile, arguments: &Arguments) -> Result<EnvironmentFile> {
    let names = SettingNames::load()?;
    let mut file = file.clone();

    for (name, value) in &arguments.settings {
        if let Some(setting) = names.meant_by(name).filter(|_| !value.is_empty()) {
            bail!("{NOT_CHANGED}: {name} is no setting: did you mean {setting}?");
        }
        file.set(name, value);
    }
    Ok(file)
}

/// A shorter retention matters also if no stored span is that old yet.
fn announce_retention(old: &Settings, new: &Settings, variables: &Variables) {
    let retention = new.compactor.retention;
    if or_for_ever(retention) >= or_for_ever(old.compactor.retention) {
        return;
    }

    let is_in_minutes = variables.get(RETENTION).is_some_and(|written| written.ends_with('m'));
    let hint = if is_in_minutes { ": m means minutes, and months are M" } else { "" };
    print_error(&format!("The retention shrinks to {}{hint}.", format_duration(retention)));
}

/// The service starts well in a mistyped folder, but without its traces.
fn announce_data_folder(unit: &Unit, old: &Settings, new: &Settings) {
    let old_folder = unit.home.join(&old.process.data_dir);
    let new_folder = unit.home.join(&new.process.data_dir);
    let has_files = |folder: &Path| folder.read_dir().is_ok_and(|mut entries| entries.next().is_some());

    if has_files(&old_folder) && !has_files(&new_folder) {
        print_error(&format!(
            "Warning: {} is empty. The data stays in {}, where the service no longer looks.",
            new_folder.display(),
            old_folder.display()
        ));
    }
}

/// A failed count does not stop the command: the bucket's keys may be set next. The server holds a large deletion.
fn announce(found: Result<Option<Loss>>) -> Result<Option<Loss>> {
    match &found {
        Ok(None) => {}
        Ok(Some(loss)) => print_error(&describe(*loss)),
        Err(error) => print_error(&format!("Warning: it is unknown what the new settings delete: {error:#}")),
    }
    found
}

fn describe(loss: Loss) -> String {
    let stored = counted(loss.stored_spans, "stored span");
    let mut sentences = Vec::new();

    for (rule, spans) in [("Retention", loss.expired_spans), ("The disk limit", loss.over_limit_spans)] {
        if spans > 0 {
            sentences.push(format!("{rule} deletes {spans} of {stored}."));
        }
    }
    sentences.join(" ")
}

/// Returns whether a person has agreed. A script goes on without that.
fn ask_for_consent(loss: Loss) -> Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        ensure!(!loss.deletes_most_at_once(), "add --yes to delete most spans at once");
        return Ok(false);
    }

    ensure!(ask("Delete them? [y/N] ")?, "nothing is deleted");
    Ok(true)
}

/// Ends the wait of a deletion that the user has agreed to.
fn confirm(unit: &Unit, loss: Loss, variables: &Variables) -> Result<()> {
    if loss.has_earlier_hold {
        print_error(
            "An earlier change has a deletion on hold, so no hold is ended: see `vivace service run retention`.",
        );
        return Ok(());
    }

    let confirmed = unit.output_of(&["retention", "--confirm"], variables);
    confirmed.map(drop).context("the deletion is not confirmed: run `vivace service run retention --confirm`")
}

fn ask(question: &str) -> Result<bool> {
    io::stderr().write_all(question.as_bytes())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// A full disk may keep the service from becoming ready until it has a limit. So a limit alone gets no trial.
fn changes_other_settings(old: &Variables, new: &Variables) -> bool {
    let removed = old.keys().filter(|name| name.starts_with("VIVACE_"));
    let mut others = new.keys().chain(removed).filter(|name| !DELETING_SETTINGS.contains(&name.as_str()));
    others.any(|name| old.get(name) != new.get(name))
}

/// The settings of a trial start. If it fails, the rollback finds all traces still there.
fn with_old_deleting_settings(file: &EnvironmentFile, old: &Variables) -> EnvironmentFile {
    let mut trial = file.clone();
    for name in DELETING_SETTINGS {
        trial.set(name, old.get(name).map_or("", String::as_str));
    }
    trial
}

/// A drop-in of the unit may name another file, whose values win.
fn require_in_effect(arguments: &Arguments) -> Result<()> {
    let Some(running) = unit::running_variables()? else { return Ok(()) };
    let assigned: Variables = arguments.settings.iter().cloned().collect();

    for (name, value) in assigned.iter().filter(|(_, value)| !value.is_empty()) {
        ensure!(
            running.get(name) == Some(value),
            "another file overrides {name}: see `systemctl cat vivace`"
        );
    }
    Ok(())
}
