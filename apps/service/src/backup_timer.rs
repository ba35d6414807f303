//! `vivace service backup`: schedules backups, by drop-ins for the packaged `vivace-backup.service` and its timer.
//! Does not own: the backup itself, and the sandbox of the unit.
//! Guarantee: a destination is scheduled only after a backup to it has worked, in that sandbox.

use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{self, Component, Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use vivace_cli::{CODE_PARTIAL, print, print_error};
use vivace_model::{Clock, SystemClock, has_credentials};

use crate::atomic_file::{self, Ownership};
use crate::signals::ignore_hangup;
use crate::systemd::{self, output, property, systemctl};
use crate::unit::{self, Unit};

const SERVICE: &str = "vivace-backup.service";
const TIMER: &str = "vivace-backup.timer";
const SERVICE_DROP_IN: &str = "/etc/systemd/system/vivace-backup.service.d/destination.conf";
const TIMER_DROP_IN: &str = "/etc/systemd/system/vivace-backup.timer.d/schedule.conf";
/// The variable by which the unit's command gets its destination.
const DESTINATION: &str = "SCHEDULED_DESTINATION";
/// Lines of the first backup's output that are shown.
const LOG_LINES: usize = 20;

/// Arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// A folder, or a URL such as s3://bucket/prefix.
    #[arg(value_parser = Destination::parse)]
    destination: Option<Destination>,
    /// When to back up, as a calendar event of systemd: `daily`, `hourly`, `03:30` or `Sun 02:00`.
    #[arg(long, default_value = "daily", requires = "destination")]
    schedule: String,
    /// How long to keep earlier restore points, such as `30d`. Default: that of `vivace backup`.
    #[arg(long, value_name = "DURATION", requires = "destination", value_parser = duration)]
    keep: Option<String>,
    /// Stop the scheduled backups. Those that exist stay.
    #[arg(long, conflicts_with_all = ["destination", "schedule", "keep"])]
    off: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Destination {
    Folder(PathBuf),
    Bucket(String),
}

impl Destination {
    fn parse(text: &str) -> Result<Self, String> {
        if has_credentials(text) {
            return Err(
                "every user could read these keys: set variables such as BACKUP_AWS_ACCESS_KEY_ID".into()
            );
        }
        if text.contains(|letter: char| letter.is_control() || "\"'\\".contains(letter)) {
            return Err("it must not have quotes, backslashes or control characters".into());
        }

        let location = text.strip_prefix("file://").filter(|path| path.starts_with('/')).unwrap_or(text);
        if location.contains("://") {
            return Ok(Self::Bucket(location.to_owned()));
        }
        if !location.starts_with('/') && location.contains(':') {
            return Err("expected a folder of this machine, or a URL such as s3://bucket/prefix".into());
        }

        let folder = path::absolute(location).map_err(|error| error.to_string())?;
        if folder.components().any(|component| component == Component::ParentDir) {
            return Err("name the folder without `..`".into());
        }
        if ["/tmp", "/var/tmp", "/dev"].iter().any(|temporary| folder.starts_with(temporary)) {
            return Err("the system deletes files there, and the backup's sandbox hides them".into());
        }
        Ok(Self::Folder(folder))
    }

    fn folder(&self) -> Option<&Path> {
        match self {
            Self::Folder(folder) => Some(folder),
            Self::Bucket(_) => None,
        }
    }

    fn location(&self) -> String {
        match self {
            Self::Folder(folder) => folder.display().to_string(),
            Self::Bucket(url) => url.clone(),
        }
    }
}

fn duration(text: &str) -> Result<String> {
    vivace_cli::times::duration(text).map(|_| text.split_whitespace().collect())
}

pub(crate) fn run(unit: &Unit, arguments: &Arguments) -> Result<ExitCode> {
    ensure!(
        property(TIMER, "LoadState")? == "loaded",
        "found no {TIMER}: install the package, or run `systemctl daemon-reload`"
    );

    match &arguments.destination {
        Some(destination) => return schedule(unit, destination, arguments),
        None if arguments.off => turn_off()?,
        None => show(unit)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn schedule(unit: &Unit, destination: &Destination, arguments: &Arguments) -> Result<ExitCode> {
    let calendar = &arguments.schedule;
    let is_event = !calendar.contains(char::is_control)
        && output("systemd-analyze", &["calendar", "--", calendar]).is_ok();
    ensure!(is_event, "--schedule {calendar:?} is no calendar event, such as daily, hourly or 03:30");

    let file = unit::read_settings_file()?;
    unit.warn_of_lines(&file)?;
    let settings = unit.settings(&unit.variables(&file)?)?;
    let new_folder = destination.folder().filter(|folder| !folder.exists());
    if let Some(folder) = new_folder {
        create_folder(unit, folder)?;
    }

    ignore_hangup()?;
    let previous = atomic_file::read(Path::new(SERVICE_DROP_IN))?;
    let drop_in = service_drop_in(unit, destination, arguments.keep.as_deref())?;
    let code = write_drop_in(SERVICE_DROP_IN, drop_in.as_bytes()).and_then(|()| back_up_now());
    if code.is_err() {
        match previous {
            Some((content, _)) => write_drop_in(SERVICE_DROP_IN, &content)?,
            None => remove_drop_in(SERVICE_DROP_IN)?,
        }
        if let Some(folder) = new_folder {
            remove_if_empty(folder)?;
        }
    }
    let code = code.context("the schedule is not changed")?;

    write_drop_in(TIMER_DROP_IN, format!("[Timer]\nOnCalendar=\nOnCalendar={calendar}\n").as_bytes())?;
    systemctl(&["enable", TIMER])?;
    systemctl(&["restart", TIMER])?;
    print(&format!("\n{}", describe_schedule(&destination.location())?))?;

    if let Some(folder) = destination.folder()
        && settings.storage_url.is_empty()
        && is_same_volume(folder, &unit.home.join(settings.data_dir))
    {
        print_error(
            "\nWarning: the backup shares a volume with the data, and is lost with it.\n\
             Keep VIVACE_DISK_LIMIT at a third of that volume or less, so that both fit.",
        );
    }
    Ok(code)
}

/// Creates only the last part of the path: a missing parent is more likely a typo, or a disk that is not mounted.
fn create_folder(unit: &Unit, folder: &Path) -> Result<()> {
    let owner = output("id", &["-u", &unit.user])?.parse()?;

    let created = DirBuilder::new()
        .mode(0o700)
        .create(folder)
        .and_then(|()| chown(folder, Some(owner), Some(unit.group)));
    created.with_context(|| format!("failed to create {}", folder.display()))
}

fn remove_if_empty(folder: &Path) -> Result<()> {
    match fs::remove_dir(folder) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
        removed => removed.with_context(|| format!("failed to remove {}", folder.display())),
    }
}

fn is_same_volume(folder: &Path, other: &Path) -> bool {
    matches!((folder.metadata(), other.metadata()), (Ok(first), Ok(second)) if first.dev() == second.dev())
}

fn service_drop_in(unit: &Unit, destination: &Destination, keep: Option<&str>) -> Result<String> {
    let mut lines = vec!["# Written by `vivace service backup`.".to_owned()];

    let location = destination.location();
    if destination.folder().is_some() {
        lines.push(format!("[Unit]\nRequiresMountsFor={}", quoted(&location)));
    }
    lines.push("[Service]".to_owned());
    lines.push(format!("Environment={}", quoted(&format!("{DESTINATION}={location}"))));
    lines.extend(keep.map(|keep| format!("Environment=SCHEDULED_OPTIONS=--keep={keep}")));

    if let Some(folder) = destination.folder() {
        lines.push(format!("ReadWritePaths={}", quoted(&location)));
        if folder.starts_with("/home") {
            lines.push("ProtectHome=read-only".to_owned());
        }
    }

    // `systemctl edit vivace` may have given the service another data folder.
    lines.push("# As in vivace.service.".to_owned());
    for (name, value) in &unit.environment {
        lines.push(format!("Environment={}", quoted(&format!("{name}={value}"))));
    }
    let writable = unit::property("ReadWritePaths")?;
    if !writable.is_empty() {
        lines.push(format!("ReadWritePaths={}", writable.replace('%', "%%")));
    }
    Ok(lines.join("\n") + "\n")
}

/// A word of a unit file.
fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('%', "%%");
    format!("\"{escaped}\"")
}

fn write_drop_in(path: &str, content: &[u8]) -> Result<()> {
    let path = Path::new(path);
    if let Some(folder) = path.parent().filter(|folder| !folder.exists()) {
        let created =
            fs::create_dir(folder).and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o755)));
        created.with_context(|| format!("failed to create {}", folder.display()))?;
    }

    atomic_file::write(path, content, &Ownership::new(None, 0o644))?;
    systemctl(&["daemon-reload"]).map(drop)
}

fn remove_drop_in(path: &str) -> Result<()> {
    atomic_file::remove(Path::new(path))?;
    systemctl(&["daemon-reload"]).map(drop)
}

/// Runs the unit, prints its output, and returns its exit code if there is a backup.
fn back_up_now() -> Result<ExitCode> {
    print_error("Making a backup now. `journalctl -fu vivace-backup` shows its progress.");
    let start = SystemClock.now();

    // `start` would only wait for a backup that still runs to the previous destination.
    let ended = systemctl(&["restart", SERVICE]);
    print_error(&systemd::log_since("vivace-backup", start, LOG_LINES));
    let Err(error) = ended else { return Ok(ExitCode::SUCCESS) };

    if property(SERVICE, "ActiveState")? != "failed" {
        return Err(error);
    }
    if property(SERVICE, "ExecMainStatus")? == CODE_PARTIAL.to_string() {
        return Ok(ExitCode::from(CODE_PARTIAL));
    }
    systemctl(&["reset-failed", SERVICE])?;
    bail!("the backup failed: see its output above, or `journalctl -u vivace-backup`")
}

fn turn_off() -> Result<()> {
    systemctl(&["disable", "--now", TIMER])?;
    if warning()?.is_some() {
        systemctl(&["reset-failed", SERVICE])?;
    }
    remove_drop_in(TIMER_DROP_IN)?;
    remove_drop_in(SERVICE_DROP_IN)?;
    print("No more backups are scheduled. Those that exist stay.\n")
}

/// Lists the restore points, because systemd forgets the successful runs of a unit.
fn show(unit: &Unit) -> Result<()> {
    let environment = shlex::split(&property(SERVICE, "Environment")?).unwrap_or_default();
    let destination = environment.iter().find_map(|word| word.strip_prefix(DESTINATION)?.strip_prefix('='));
    let is_active = is_scheduled()?;

    let Some(destination) = destination.filter(|_| is_active) else {
        return print("No backups are scheduled. To begin: sudo vivace service backup DESTINATION\n");
    };

    print(&describe_schedule(destination)?)?;
    if let Some(warning) = warning()? {
        print_error(&format!("\nWarning: {warning}"));
    }

    let variables = unit.variables(&unit::read_settings_file()?)?;
    let points = unit.output_of(&["restore", "--list", destination], &variables);
    print(&format!("\n{}", points.context("failed to list the restore points")?))
}

pub(crate) fn is_scheduled() -> Result<bool> {
    Ok(property(TIMER, "ActiveState")? == "active")
}

fn describe_schedule(destination: &str) -> Result<String> {
    let next = match property(SERVICE, "ActiveState")?.as_str() {
        "activating" => "running now".to_owned(),
        _ => property(TIMER, "NextElapseUSecRealtime")?,
    };
    Ok(format!("Backups are scheduled.\n  Destination:  {destination}\n  Next backup:  {next}\n"))
}

/// What to do if the last scheduled backup has not saved everything.
pub(crate) fn warning() -> Result<Option<&'static str>> {
    let has_failed = property(SERVICE, "ActiveState")? == "failed";
    Ok(has_failed
        .then_some("the last backup failed, or left out damaged data: see `journalctl -u vivace-backup`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_a_lasting_folder_or_a_bucket() {
        assert_eq!(
            Destination::parse("file:///mnt/my backups"),
            Ok(Destination::Folder("/mnt/my backups".into()))
        );
        assert_eq!(
            Destination::parse("s3://backups/vivace"),
            Ok(Destination::Bucket("s3://backups/vivace".into()))
        );

        for wrong in [
            "s3:/backups",
            "nas:/backups",
            "/tmp/backup",
            "/mnt/../tmp",
            "/mnt/a\nUser=root",
            "s3://a:b@backups",
            "",
        ] {
            assert!(Destination::parse(wrong).is_err(), "{wrong}");
        }
    }
}
