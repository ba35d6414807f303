//! `vivace access`: adds, resets, revokes and lists the logins of a credentials file.
//! Owns: which file, replacing it, and the output. Does not own: editing its text (vivace-access).

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use vivace_access::{CredentialsFile, EditError, Entry, Verb, WrittenTenants, new_entry};
use vivace_cli::{CODE_PARTIAL, print, print_error};
use vivace_model::TenantId;

use crate::atomic_file::{self, Ownership};
use crate::environment_file::EnvironmentFile;
use crate::settings::SettingsReader;
use crate::unit::{SETTINGS_FILE, Unit};

const CREDENTIALS_FILE: &str = "VIVACE_ACCESS_CREDENTIALS_FILE";
const MULTITENANCY: &str = "VIVACE_MULTITENANCY_ENABLED";
/// The mode of a new file. It has only hashes, and the server may run as another user.
const NEW_FILE_MODE: u32 = 0o644;

/// Commands for credentials.
#[derive(Clone, Debug, Subcommand)]
#[allow(missing_docs, reason = "flattened arguments have their help in their own types")]
pub enum AccessCommand {
    /// Adds a login to the credentials file, and prints its secret once: a password, and also a token.
    Add {
        #[command(flatten)]
        login: Login,
        #[command(flatten)]
        location: Location,
    },
    /// Replaces the secrets of a login by a new one, and prints it once. Its permissions stay.
    Reset {
        /// Name of the login.
        name: String,
        #[command(flatten)]
        location: Location,
    },
    /// Removes a login. A running server refuses it within ten seconds.
    Revoke {
        /// Name of the login.
        name: String,
        #[command(flatten)]
        location: Location,
    },
    /// Lists the valid logins. Exit code 3: the file has mistakes, too.
    List(Location),
    /// Checks the credentials file. Exit code 1: it has mistakes, or no login.
    Check(Location),
    /// Creates a token for a caller, without changing a file. Prints it once on stderr, and on stdout the entry for the
    /// credentials file, which has only its hash.
    New(Login),
}

/// A new login.
#[derive(Clone, Debug, clap::Args)]
pub struct Login {
    /// Name of the caller, also the user name of basic authentication.
    name: String,
    /// Tenants that the caller may use, or `all`. Required with multi-tenancy. Default: single-tenant.
    #[arg(long, value_delimiter = ',')]
    tenants: Vec<TenantId>,
    /// What the caller may do: `write` spans, `read` them, `answer` incidents, `save` views and traces, or `admin` for
    /// metrics and limits.
    #[arg(long, value_delimiter = ',', required = true)]
    verbs: Vec<Verb>,
    /// TraceQL filter, such as `{ resource.k8s.namespace.name = "shop" }`: of all other spans, the caller sees only
    /// ids, times, service and structure.
    #[arg(long)]
    mask: Option<String>,
}

/// Where the credentials file is.
#[derive(Clone, Debug, clap::Args)]
pub struct Location {
    /// The credentials file. Default: that of the systemd service, which needs root.
    #[arg(long, env = "VIVACE_ACCESS_CREDENTIALS_FILE", value_name = "FILE")]
    file: Option<PathBuf>,
}

impl Location {
    fn path(self, reader: &'static dyn SettingsReader) -> Result<PathBuf> {
        let of_service = || {
            credentials_file(reader).context(
                "no --file or VIVACE_ACCESS_CREDENTIALS_FILE is given, so the service's file is meant",
            )
        };
        self.file.map_or_else(of_service, Ok)
    }
}

fn credentials_file(reader: &'static dyn SettingsReader) -> Result<PathBuf> {
    let unit = Unit::open(reader)?;
    let file = service_setting(&unit, CREDENTIALS_FILE)?;
    ensure!(!file.is_empty(), "the service has no logins yet: `vivace service setup HOST` creates the first");
    Ok(unit.home.join(file))
}

/// One setting of the service; empty if it is not set. The others may be wrong: that must not prevent a revocation.
fn service_setting(unit: &Unit, variable: &str) -> Result<String> {
    let content =
        atomic_file::read(Path::new(SETTINGS_FILE))?.map(|(content, _)| content).unwrap_or_default();
    let settings_file = EnvironmentFile::new(&String::from_utf8_lossy(&content));

    let written = settings_file.value(variable).context(SETTINGS_FILE)?;
    let is_damaged = written.as_ref().is_some_and(|value| value.contains(char::REPLACEMENT_CHARACTER));
    ensure!(!is_damaged, "{variable} in {SETTINGS_FILE} is not UTF-8: save the file as UTF-8");

    Ok(written.as_ref().or(unit.environment.get(variable)).map_or("", |value| value.trim()).to_owned())
}

impl Login {
    /// With multi-tenancy, `single-tenant` has the earlier traces of all teams, and is no default.
    fn require_tenants(&self, multitenancy: &str) -> Result<()> {
        let is_enabled = multitenancy.trim().eq_ignore_ascii_case("true");
        ensure!(!is_enabled || !self.tenants.is_empty(), EditError::TenantsMissing);
        Ok(())
    }

    /// The command may not see the server's settings, so it says what it has assumed.
    fn announce_default_tenant(&self) {
        if self.tenants.is_empty() {
            print_error(&format!(
                "It is for the tenant {}. With multi-tenancy, give --tenants.",
                TenantId::DEFAULT
            ));
        }
    }
}

/// Runs a command and returns the exit code.
///
/// # Errors
/// What to tell the operator.
pub fn run_access(command: AccessCommand, reader: &'static dyn SettingsReader) -> Result<ExitCode> {
    match command {
        AccessCommand::Add { login, location } => add(&login, location, reader)?,
        AccessCommand::Reset { name, location } => reset(&name, &location.path(reader)?)?,
        AccessCommand::Revoke { name, location } => revoke(&name, &location.path(reader)?)?,
        AccessCommand::List(location) => return list(&location.path(reader)?),
        AccessCommand::Check(location) => check(&location.path(reader)?)?,
        AccessCommand::New(login) => new(&login)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn add(login: &Login, location: Location, reader: &'static dyn SettingsReader) -> Result<()> {
    let is_of_service = location.file.is_none();
    let path = &location.path(reader)?;
    let multitenancy = match is_of_service {
        true => service_setting(&Unit::open(reader)?, MULTITENANCY)?,
        false => env::var(MULTITENANCY).unwrap_or_default(),
    };
    login.require_tenants(&multitenancy)?;

    let Login { name, tenants, verbs, mask } = login;
    let secret = edit(path, |file| file.add(name, tenants, verbs, mask.as_deref()))?;

    print_error(&format!("Added {name} to {}.", path.display()));
    login.announce_default_tenant();
    print_error("Its secret is shown only now:");
    print(&format!("{secret}\n"))
}

fn reset(name: &str, path: &Path) -> Result<()> {
    let secret = edit(path, |file| file.reset(name))?;

    print_error(&format!("Reset {name} in {}. Its new secret is shown only now:", path.display()));
    print(&format!("{secret}\n"))
}

fn revoke(name: &str, path: &Path) -> Result<()> {
    let was_last = edit(path, |file| file.revoke(name).map(|()| file.logins().is_empty()))?;

    print(&format!("Revoked {name} in {}.\n", path.display()))?;
    if was_last {
        print_error("No login is left. Vivace does not start again until you add one.");
    }
    Ok(())
}

fn new(login: &Login) -> Result<()> {
    login.require_tenants(&env::var(MULTITENANCY).unwrap_or_default())?;
    let Login { name, tenants, verbs, mask } = login;
    let (secret, entry) = new_entry(name, tenants, verbs, mask.as_deref())?;

    // The secret goes to stderr, so that `>>` does not write it into the file.
    print_error(&format!("The secret, which is shown only now: {secret}"));
    login.announce_default_tenant();
    print_error("The entry for the file that VIVACE_ACCESS_CREDENTIALS_FILE names:");
    print(&entry)
}

/// Applies an edit to the file. A missing file is like an empty one.
fn edit<T>(path: &Path, apply: impl FnOnce(&mut CredentialsFile) -> Result<T, EditError>) -> Result<T> {
    // A server may read the target of a link by another name.
    let target = if path.is_symlink() {
        fs::canonicalize(path).with_context(|| format!("failed to follow the link {}", path.display()))?
    } else {
        path.to_owned()
    };
    let _lock = atomic_file::lock_folder_of(&target)?;

    let (content, ownership) =
        atomic_file::read(&target)?.unwrap_or_else(|| (Vec::new(), Ownership::new(None, NEW_FILE_MODE)));

    let mut file = CredentialsFile::from_bytes(&content)
        .with_context(|| format!("{} is not changed", path.display()))?;
    let result = apply(&mut file);
    warn_of_mistakes(path, &file);
    let result = result.with_context(|| format!("{} is not changed", path.display()))?;

    atomic_file::write(&target, file.text().as_bytes(), &ownership)?;
    Ok(result)
}

fn warn_of_mistakes(path: &Path, file: &CredentialsFile) {
    for mistake in file.mistakes() {
        print_error(&format!("Warning: {}: {mistake}", path.display()));
    }
}

fn check(path: &Path) -> Result<()> {
    let file = CredentialsFile::read(path)?;
    warn_of_mistakes(path, &file);

    ensure!(file.mistakes().is_empty(), "{} has mistakes, so only its valid entries count", path.display());
    ensure!(!file.logins().is_empty(), "{} has no login: `vivace access add` adds one", path.display());
    print(&format!("{} is valid.\n", path.display()))
}

fn list(path: &Path) -> Result<ExitCode> {
    let file = CredentialsFile::read(path)?;

    let mut rows = vec![["NAME", "VERBS", "TENANTS", "CREDENTIALS", "MASK"].map(str::to_owned)];
    rows.extend(file.logins().iter().map(|(name, entry)| row(name, entry)));
    print(&table(&rows))?;

    warn_of_mistakes(path, &file);
    Ok(if file.mistakes().is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CODE_PARTIAL) })
}

fn row(name: &str, entry: &Entry) -> [String; 5] {
    let verbs: Vec<_> = entry.verbs.iter().map(|verb| verb.name()).collect();
    let tenants = match &entry.tenants {
        WrittenTenants::Word(all) => all.clone(),
        WrittenTenants::Names(names) => format!("[{}]", names.join(",")),
    };

    let mut credentials = Vec::new();
    for (count, kind) in [(entry.secrets.len(), "secret"), (entry.certificates.len(), "certificate")] {
        match count {
            0 => {}
            1 => credentials.push(kind.to_owned()),
            _ => credentials.push(format!("{count} {kind}s")),
        }
    }

    let mask = entry.mask.clone().unwrap_or_else(|| "-".to_owned());
    [name.to_owned(), verbs.join(","), tenants, credentials.join(", "), mask]
}

fn table(rows: &[[String; 5]]) -> String {
    let width_of = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; 5] = std::array::from_fn(width_of);

    let mut text = String::new();
    for row in rows {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}
