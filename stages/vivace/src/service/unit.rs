//! The unit `vivace.service`: its variables, the files in /etc/vivace, and restarts.
//! Guarantee: wrong settings are not saved, and a file is replaced whole.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, sleep};
use vivace_runtime::Environment;

use super::environment_file::EnvironmentFile;
use crate::settings::Settings;

const SETTINGS_FILE: &str = "/etc/vivace/vivace.env";
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);

/// Who may read a file besides root, as its mode.
#[derive(Clone, Copy, Debug)]
pub(super) enum Readers {
    Nobody = 0o600,
    Service = 0o640,
    All = 0o644,
}

/// The installed service.
#[derive(Debug)]
pub(super) struct Unit {
    /// The settings file, with changes that are not saved yet.
    pub(super) file: EnvironmentFile,
    user: String,
    group: u32,
}

impl Unit {
    pub(super) fn open() -> Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "this command needs root: run it with sudo");
        let missing =
            "found no systemd service `vivace`: install the package first, see docs/guides/one-server.md";
        let user = property("User").context(missing)?;
        ensure!(!user.is_empty(), missing);
        let text = match fs::read_to_string(SETTINGS_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.with_context(|| format!("failed to read {SETTINGS_FILE}"))?,
        };
        Ok(Self { file: EnvironmentFile::new(&text), group: output("id", &["-g", &user])?.parse()?, user })
    }

    /// The variables of the unit, overridden by those of the file.
    pub(super) fn variables(&self) -> Result<BTreeMap<String, String>> {
        let words =
            shlex::split(&property("Environment")?).context("failed to read the variables of the unit")?;
        let of_unit = words.iter().filter_map(|word| word.split_once('='));
        let of_file = self.file.variables().context(SETTINGS_FILE)?;
        Ok(of_unit.map(|(name, value)| (name.into(), value.into())).chain(of_file).collect())
    }

    pub(super) fn settings(&self) -> Result<Settings> {
        let variables = self.variables()?;
        let (mut settings, known) = Settings::load(Environment::new(variables.clone()))?;
        let mut names = known.iter().filter_map(|setting| setting.variable.strip_prefix("VIVACE_"));
        if let Some(name) = names.find(|name| variables.contains_key(*name)) {
            bail!("{name} is no setting: did you mean VIVACE_{name}?");
        }
        crate::disk::fit_settings(&mut settings)?;
        Ok(settings)
    }

    pub(super) fn save(&self) -> Result<()> {
        self.settings().context("the settings are not changed")?;
        self.write(SETTINGS_FILE, self.file.text().as_bytes(), Readers::Nobody)
    }

    pub(super) fn write(&self, path: &str, content: &[u8], readers: Readers) -> Result<()> {
        let new = format!("{path}.new");
        let write = || {
            Path::new(path).parent().map(fs::create_dir_all).transpose()?;
            let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(content)?;
            fchown(&file, None, Some(self.group))?;
            file.set_permissions(Permissions::from_mode(readers as u32))?;
            file.sync_all()?;
            fs::rename(&new, path)
        };
        write().with_context(|| format!("failed to write {path}"))
    }

    pub(super) fn is_stopped() -> Result<bool> {
        Ok(property("ActiveState")? == "inactive")
    }

    /// Restarts the service, and waits until it is ready.
    pub(super) async fn restart(&self) -> Result<()> {
        let Settings { process, tls, .. } = self.settings()?;
        let mut address = process.http_listen;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let url =
            format!("{}://{address}/ready", if tls.certificate_file.is_some() { "https" } else { "http" });
        // The certificate need not name this address. The request has no secret, and stays on this machine.
        let client = reqwest::Client::builder()
            .danger_accept_invalid_certs(true)
            .no_proxy()
            .timeout(8 * POLL)
            .build()?;
        // systemd refuses a sixth start within ten seconds. A stopped unit may not be loaded.
        if !Self::is_stopped()? {
            output("systemctl", &["reset-failed", "vivace"])?;
        }
        output("systemctl", &["restart", "vivace"])?;
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            sleep(POLL).await;
            if property("SubState")? != "running" || Instant::now() > deadline {
                let log = output("journalctl", &["--unit=vivace", "--lines=5", "--output=cat"])?;
                crate::print_error(&log);
                bail!(
                    "the settings are saved, but the service is not ready: see its log above, or `journalctl -u vivace`"
                );
            }
            if client.get(&url).send().await.is_ok_and(|answer| answer.status().is_success()) {
                return Ok(());
            }
        }
    }

    /// Replaces this process by a command of vivace. As root, that would create files which the service cannot change.
    pub(super) fn execute(&self, command: &[OsString]) -> Result<()> {
        let (mut variables, home) = (self.variables()?, property("WorkingDirectory")?);
        // The working folder stays the caller's, for the paths among the arguments.
        if let Some(folder) = variables.get_mut("VIVACE_DATA_DIR") {
            *folder = Path::new(&home).join(&folder).display().to_string();
        }
        variables.retain(|name, _| std::env::var_os(name).is_none());
        rustix::process::umask(0o027.into());
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--reuid", &self.user, "--regid", &self.group.to_string(), "--init-groups"]);
        setpriv.arg(std::env::current_exe()?).args(command).env("HOME", home).envs(variables);
        Err(setpriv.exec()).context("failed to run setpriv")
    }
}

fn property(name: &str) -> Result<String> {
    output("systemctl", &["show", "--value", "--property", name, "vivace"])
}

fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let ended =
        Command::new(program).args(arguments).output().with_context(|| format!("failed to run {program}"))?;
    ensure!(ended.status.success(), "{program} failed: {}", String::from_utf8_lossy(&ended.stderr).trim());
    Ok(String::from_utf8_lossy(&ended.stdout).trim().to_owned())
}
