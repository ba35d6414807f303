//! `vivace service set`: changes settings, and restarts the service.
//! Guarantee: it says what the new settings delete, and deletes nothing before the other new settings have proved to
//! work. A terminal is asked first. A script needs `--yes` to delete spans without the day to undo it.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use vivace_cli::{print, print_error};
use vivace_model::counted;
use vivace_model::duration_text::format_duration;
use vivace_operate::installation::{Moved, has_records};

use crate::change::Change;
use crate::environment_file::{EnvironmentFile, assignment};
use crate::loss::{DELETING_SETTINGS, Loss, RETENTION, has_held_spans};
use crate::settings::{ServiceSettings, Variables, or_for_ever};
use crate::unit::{self, SETTINGS_FILE, Unit};
use crate::variable_names::SettingNames;

const NOT_CHANGED: &str = "the settings are not changed";

/// Arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// Such as `VIVACE_DISK_LIMIT=50GB`. An empty value removes the setting.
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = assignment)]
    settings: Vec<(String, String)>,
    /// Delete what a shorter retention or a lower disk limit does not keep, without a question and without a day to
    /// undo it.
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(unit: &Unit, arguments: &Arguments) -> Result<()> {
    let old_file = unit::read_settings_file()?;
    let setting_names = unit.reader.names().context(NOT_CHANGED)?;
    let file = edited(&old_file, &arguments.settings, &setting_names).context(NOT_CHANGED)?;
    unit.warn_of_lines(&file)?;

    let new = unit.variables(&file)?;
    let settings = unit.settings(&new).context(NOT_CHANGED)?;
    // This command may be correcting a file that cannot be read.
    let old = unit::running_variables()?.or_else(|| unit.variables(&old_file).ok()).unwrap_or_default();
    if let Ok(old_settings) = unit.settings(&old) {
        announce_retention(&old_settings, &settings, &new);
        announce_data_folder(unit, &old_settings, &settings);
    }
    announce_ineffective(unit, &new);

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
        Ok(Some(loss)) if loss.held_spans > 0 && has_agreed => confirm(unit, loss.has_earlier_hold, &new),
        Ok(Some(loss)) if loss.held_spans > 0 => print(&format!(
            "The deletion of {} waits a day, unless the volume is almost full. To prevent it, undo the change. \
             To delete now, add --yes.\n",
            counted(loss.held_spans, "span")
        )),
        // No stored span is affected, but the next ones would wait.
        Ok(None) if has_restarted && confirmed.iter().any(|name| DELETING_SETTINGS.contains(name)) => {
            confirm(unit, has_held_spans(unit, &new)?, &new)
        }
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

fn edited(
    file: &EnvironmentFile,
    assignments: &[(String, String)],
    names: &SettingNames,
) -> Result<EnvironmentFile> {
    let mut file = file.clone();

    for (name, value) in assignments {
        let before = file.clone();
        file.set(name, value);

        // Removing a mistyped line corrects the file.
        let has_removed = value.is_empty() && file != before;
        if !has_removed {
            names.refuse_mistyped(name)?;
        }
        if value.is_empty() && !has_removed {
            print_error(&format!("{SETTINGS_FILE} does not set {name}, so there is nothing to remove."));
        }
    }
    Ok(file)
}

/// A shorter retention matters also if no stored span is that old yet.
fn announce_retention(old: &ServiceSettings, new: &ServiceSettings, variables: &Variables) {
    let retention = new.deletion.retention;
    if or_for_ever(retention) >= or_for_ever(old.deletion.retention) {
        return;
    }

    let is_in_minutes = variables.get(RETENTION).is_some_and(|written| written.ends_with('m'));
    let hint = if is_in_minutes { ": m means minutes, and months are M" } else { "" };
    print_error(&format!("The retention shrinks to {}{hint}.", format_duration(retention)));
}

/// A new retention changes nothing, for example, if the overrides file gives all tenants another.
fn announce_ineffective(unit: &Unit, variables: &Variables) {
    match unit.reader.warnings(variables, &unit.home) {
        Ok(warnings) => warnings.iter().for_each(|warning| print_error(&format!("Warning: {warning}."))),
        Err(error) => print_error(&format!("Warning: {error:#}")),
    }
}

/// The service starts well in a mistyped folder, but without its traces.
fn announce_data_folder(unit: &Unit, old: &ServiceSettings, new: &ServiceSettings) {
    let old_folder = unit.home.join(&old.data_dir);
    let new_folder = unit.home.join(&new.data_dir);

    if has_data(&old_folder, &old.spans_topic) && !has_data(&new_folder, &new.spans_topic) {
        print_error(&format!(
            "Warning: {} has no traces. The data stays in {}, where the service no longer looks.",
            new_folder.display(),
            old_folder.display()
        ));
    }
}

/// Other files prove nothing: a new disk has `lost+found`, and a start leaves an empty log and store.
fn has_data(folder: &Path, topic: &str) -> bool {
    // A restored folder has a ledger, but no records.
    let ledger = folder.join(Moved::Store.folder()).join("ledger").join(topic);
    has_records(&folder.join(Moved::Log.folder()), topic) || ledger.is_dir()
}

/// A failed count does not stop the command: the bucket's keys may be set next. The server holds the deletion.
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

    for (rule, spans) in
        [("Retention deletes up to", loss.expired_spans), ("The disk limit deletes", loss.over_limit_spans)]
    {
        if spans > 0 {
            sentences.push(format!("{rule} {spans} of {stored}."));
        }
    }
    sentences.join(" ")
}

/// Returns whether a person has agreed. A script goes on without that.
fn ask_for_consent(loss: Loss) -> Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        ensure!(loss.immediate_spans == 0, "add --yes to delete these spans at once");
        return Ok(false);
    }

    ensure!(ask("Delete them? [y/N] ")?, "nothing is deleted");
    Ok(true)
}

/// Ends the wait of a deletion that the user has agreed to.
fn confirm(unit: &Unit, has_earlier_hold: bool, variables: &Variables) -> Result<()> {
    if has_earlier_hold {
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn edit(text: &str, argument: &str) -> Result<String> {
        let assignments = [assignment(argument).unwrap()];
        edited(&EnvironmentFile::new(text), &assignments, &SettingNames::of_manual()).map(|file| file.text())
    }

    #[test]
    fn a_mistyped_name_is_refused_unless_its_line_is_removed() {
        for (argument, meant) in [
            ("VIVACE_DISK_LIMT=", "VIVACE_DISK_LIMIT"),
            ("DISK_LIMIT=", "VIVACE_DISK_LIMIT"),
            ("RETENTION_DAYS=90", RETENTION),
            ("VIVCE_COMPACTOR_RETENTON=90d", RETENTION),
        ] {
            let error = edit("VIVACE_DISK_LIMIT=1GB", argument).unwrap_err().to_string();
            assert!(error.contains(&format!("did you mean {meant}?")), "{argument}: {error}");

            let (name, _) = assignment(argument).unwrap();
            assert_eq!(edit(&format!("TZ=UTC\n{name}=1"), &format!("{name}=")).unwrap(), "TZ=UTC\n");
        }
    }

    #[test]
    fn absent_settings_and_variables_of_others_are_no_error() {
        for argument in ["VIVACE_DISK_LIMIT=", "AWS_REGION=", "DEPLOY_ID="] {
            assert_eq!(edit("TZ=UTC", argument).unwrap(), "TZ=UTC\n", "{argument}");
        }
        assert_eq!(edit("TZ=UTC", "DEPLOY_ID=7").unwrap(), "TZ=UTC\nDEPLOY_ID=7\n");
    }

    #[test]
    fn other_files_are_no_data() {
        let disk = tempfile::tempdir().unwrap();

        for folder in ["lost+found", "log/nginx", "store/ledger"] {
            fs::create_dir_all(disk.path().join(folder)).unwrap();
            assert!(!has_data(disk.path(), "vivace.spans"), "{folder}");
        }
        fs::create_dir(disk.path().join("store/ledger/vivace.spans")).unwrap();
        assert!(has_data(disk.path(), "vivace.spans"));
    }
}
