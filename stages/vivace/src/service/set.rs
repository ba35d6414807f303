//! `vivace service set`: changes settings, and restarts the service.
//! Guarantee: no trace is deleted at once without consent, nor before the other new settings have proved to work.

use std::io::{self, IsTerminal, Write};

use anyhow::{Context, Result, bail, ensure};

use super::change::Change;
use super::check;
use super::environment_file::{EnvironmentFile, assignment};
use super::loss::{DELETING_SETTINGS, Loss, RETENTION};
use super::unit::{self, Unit, Variables};
use super::variable_names::SettingNames;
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

/// What the new settings mean for the stored traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deletion {
    Nothing,
    /// The user has agreed, and nothing waits for a confirmation.
    Agreed,
    /// The user has agreed, so the compactor need not wait a day.
    Confirmed,
    /// Nobody could be asked, but the compactor waits a day.
    Held,
}

pub(super) async fn run(unit: &Unit, arguments: &Arguments) -> Result<()> {
    let old_file = unit::read_settings_file()?;
    let file = edited(&old_file, arguments)?;
    check::warn_of_lines(&file)?;

    let new = unit.variables(&file)?;
    unit::settings(&new).context(NOT_CHANGED)?;
    // This command may be correcting a file that cannot be read.
    let old = unit::running_variables()?.or_else(|| unit.variables(&old_file).ok()).unwrap_or_default();
    let deletion = ask_for_consent(unit, arguments, &old, &new).context(NOT_CHANGED)?;

    let mut change = Change::begin(unit)?;
    if unit::is_stopped()? {
        change.save(&file)?;
        print("The settings are saved. The service is stopped: `systemctl start vivace` starts it.\n")?;
    } else {
        let steps = async {
            if deletion != Deletion::Nothing && changes_other_settings(&old, &new) {
                change.restart_with(&with_old_deleting_settings(&file, &old)).await?;
            }
            change.restart_with(&file).await?;
            require_in_effect(arguments)
        };
        let ended = steps.await;
        change.finish(ended).await?;
        print("The service runs with the new settings.\n")?;
    }

    match deletion {
        Deletion::Nothing | Deletion::Agreed => Ok(()),
        Deletion::Confirmed => {
            let confirmed = unit.output_of(&["retention", "--confirm"], &new);
            confirmed
                .map(drop)
                .context("the deletion is not confirmed: run `vivace service run retention --confirm`")
        }
        Deletion::Held => print(
            "These spans stay for a day. To keep them, undo the change. To delete them now, repeat it with --yes.\n",
        ),
    }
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

fn ask_for_consent(unit: &Unit, arguments: &Arguments, old: &Variables, new: &Variables) -> Result<Deletion> {
    let names = arguments.settings.iter().map(|(name, _)| name.as_str());
    let confirmed: Vec<_> = names.filter(|_| arguments.yes).collect();

    let loss = match Loss::find(unit, old, new, &confirmed) {
        Ok(Some(loss)) => loss,
        Ok(None) => return Ok(Deletion::Nothing),
        Err(error) if arguments.yes => {
            print_error(&format!("Warning: it is unknown what the new settings delete: {error:#}"));
            return Ok(Deletion::Agreed);
        }
        Err(error) => {
            bail!("{error:#}. So it is unknown what the new settings delete: --yes applies them anyway")
        }
    };
    print_error(&describe(loss, new));

    if !arguments.yes {
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            ensure!(!loss.is_immediate, "add --yes to delete these spans");
            return Ok(Deletion::Held);
        }
        ensure!(ask("Delete them? [y/N] ")?, "nothing is deleted");
    }

    if loss.has_earlier_hold {
        print_error(
            "An earlier change has a deletion on hold, so no hold is ended: see `vivace service run retention`.",
        );
    }
    Ok(if loss.is_held && !loss.has_earlier_hold { Deletion::Confirmed } else { Deletion::Agreed })
}

fn describe(loss: Loss, variables: &Variables) -> String {
    let Loss { stored_spans, expired_spans, over_limit_spans, .. } = loss;
    let mut sentences = Vec::new();

    if expired_spans > 0 {
        sentences
            .push(format!("The new retention deletes {expired_spans} of the {stored_spans} stored spans."));
        if let Some(retention) = variables.get(RETENTION).filter(|retention| retention.ends_with('m')) {
            sentences.push(format!("In {retention}, m means minutes. Months are M."));
        }
    }
    if over_limit_spans > 0 {
        sentences.push(format!(
            "The new disk limit deletes {over_limit_spans} of the {stored_spans} stored spans."
        ));
    }
    sentences.join(" ")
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
