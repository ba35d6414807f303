//! The unit `vivace.service`: its variables, its user, and restarts.
//! Does not own: changing its files (`change`).

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, io};

use anyhow::{Context, Error, Result, bail, ensure};
use tokio::time::{sleep, timeout};
use vivace_cli::print_error;
use vivace_model::{Clock, SystemClock};

use crate::environment_file::EnvironmentFile;
use crate::health::HealthCheck;
use crate::settings::{ServiceSettings, SettingsReader, Variables};
use crate::signals::Interruptions;
use crate::systemd::{self, output, systemctl};

pub(crate) const FOLDER: &str = "/etc/vivace";
pub(crate) const SETTINGS_FILE: &str = "/etc/vivace/vivace.env";
const START_TIMEOUT: Duration = Duration::from_mins(2);
const POLL: Duration = Duration::from_millis(250);
/// Lines of the log that are shown after a failed start.
const LOG_LINES: usize = 5;

/// The installed service.
#[derive(Debug)]
pub(crate) struct Unit {
    pub(crate) user: String,
    pub(crate) group: u32,
    /// The working folder, where relative paths among the settings begin.
    pub(crate) home: PathBuf,
    /// The variables that the unit itself sets.
    pub(crate) environment: Variables,
    pub(crate) reader: &'static dyn SettingsReader,
}

impl Unit {
    pub(crate) fn open(reader: &'static dyn SettingsReader) -> Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "this command needs root: run it with sudo");
        let missing =
            "found no systemd service `vivace`: install the package first, see docs/guides/one-server.md";
        let user = property("User").context(missing)?;
        ensure!(!user.is_empty(), missing);

        let words =
            shlex::split(&property("Environment")?).context("failed to read the variables of the unit")?;
        Ok(Self {
            group: output("id", &["-g", &user])?.parse()?,
            user,
            home: Path::new("/").join(property("WorkingDirectory")?),
            environment: parse_variables(words.iter().map(String::as_str)),
            reader,
        })
    }

    /// The variables of the unit, overridden by those of the file.
    pub(crate) fn variables(&self, file: &EnvironmentFile) -> Result<Variables> {
        let mut variables = self.environment.clone();
        variables.extend(file.variables().context(SETTINGS_FILE)?);
        Ok(variables)
    }

    /// Reads and checks settings as the service does.
    pub(crate) fn settings(&self, variables: &Variables) -> Result<ServiceSettings> {
        self.reader.read_checked(variables)
    }

    /// Names the lines of the settings file that do not set what they seem to. Returns whether there are any.
    pub(crate) fn warn_of_lines(&self, file: &EnvironmentFile) -> Result<bool> {
        let mistakes = file.mistakes(&self.reader.names()?);
        for mistake in &mistakes {
            print_error(&format!("Warning: {SETTINGS_FILE}: {mistake}"));
        }
        Ok(!mistakes.is_empty())
    }

    /// Runs a command of vivace with only these variables, and returns what it prints.
    pub(crate) fn output_of(&self, arguments: &[&str], variables: &Variables) -> Result<String> {
        let mut command = self.vivace()?;
        command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", &self.home).envs(variables).current_dir(&self.home);

        let ended = command.args(arguments).output().context("failed to run setpriv")?;
        let complaint = String::from_utf8_lossy(&ended.stderr);
        let last_line = complaint.lines().last().unwrap_or("it was killed");
        ensure!(ended.status.success(), "{}", last_line.trim_start_matches("vivace: "));
        Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
    }

    /// This program, as the service's user. As root, it would create files which the service cannot change.
    pub(crate) fn vivace(&self) -> Result<Command> {
        rustix::process::umask(0o027.into());
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--reuid", &self.user, "--regid", &self.group.to_string(), "--init-groups"]);
        setpriv.arg(env::current_exe()?);
        Ok(setpriv)
    }
}

pub(crate) fn read_settings_file() -> Result<EnvironmentFile> {
    match fs::read_to_string(SETTINGS_FILE) {
        Ok(text) => Ok(EnvironmentFile::new(&text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(EnvironmentFile::new("")),
        // systemd reads this file, and knows only UTF-8.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            bail!("{SETTINGS_FILE} is not UTF-8: save it as UTF-8")
        }
        Err(error) => Err(error).with_context(|| format!("failed to read {SETTINGS_FILE}")),
    }
}

/// The variables of the running service, if the system shows them. The file may have been edited since its start.
pub(crate) fn running_variables() -> Result<Option<Variables>> {
    let environment = fs::read(format!("/proc/{}/environ", property("MainPID")?)).unwrap_or_default();
    let variables = parse_variables(String::from_utf8_lossy(&environment).split('\0'));
    Ok(Some(variables).filter(|variables| !variables.is_empty()))
}

fn parse_variables<'a>(assignments: impl Iterator<Item = &'a str>) -> Variables {
    let pairs = assignments.filter_map(|assignment| assignment.split_once('='));
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

pub(crate) fn property(name: &str) -> Result<String> {
    systemd::property("vivace", name)
}

pub(crate) fn is_stopped() -> Result<bool> {
    Ok(property("ActiveState")? == "inactive")
}

/// Restarts the service, and waits until it is ready. Otherwise it prints the end of its log.
pub(crate) async fn restart(settings: &ServiceSettings, interruptions: &mut Interruptions) -> Result<()> {
    // systemd refuses a sixth start within ten seconds. A stopped unit may not be loaded.
    if !is_stopped()? {
        systemctl(&["reset-failed", "vivace"])?;
    }
    let start = SystemClock.now();
    systemctl(&["restart", "vivace"])?;

    let waiting = pin!(timeout(START_TIMEOUT, wait_until_ready(settings)));
    let error = tokio::select! {
        () = interruptions.next() => bail!("the command was interrupted before the service was ready"),
        waited = waiting => match waited {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => Error::msg(format!("the service was not ready within {} seconds", START_TIMEOUT.as_secs())),
        },
    };

    print_error(&systemd::log_since("vivace", start, LOG_LINES));
    Err(error)
}

async fn wait_until_ready(settings: &ServiceSettings) -> Result<()> {
    let check = HealthCheck::new(settings)?;
    let mut is_ready = false;
    loop {
        // Also after the answer: it may be from another program, whose port the service then fails to open.
        sleep(POLL).await;
        ensure!(property("SubState")? == "running", "the service did not start");
        if is_ready {
            return Ok(());
        }
        is_ready = check.require_ready().await.is_ok();
    }
}
