//! `vivace service setup`: a certificate, the first credentials, and the settings that use them.
//! Guarantee: ports open to other machines only together with TLS and access control. Credentials are never replaced,
//! and a team's own certificate only on request.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use vivace_access::{Verb, new_entry};
use vivace_cli::{CODE_PARTIAL, ENDPOINT_VARIABLE, print, print_error};

use crate::backup_timer;
use crate::certificates::{Chain, KeyPair, LOCAL_HOSTS};
use crate::change::{Change, Readers};
use crate::environment_file::EnvironmentFile;
use crate::private_ca::{self, CA, Request};
use crate::settings::{ServiceSettings, Variables};
use crate::unit::{self, Unit};

const CERTIFICATE: &str = "/etc/vivace/setup-server.crt";
const KEY: &str = "/etc/vivace/setup-server.key";
const CREDENTIALS: &str = "/etc/vivace/credentials.yaml";

/// Arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The host names or IP addresses by which others reach this machine. Default: those of its certificate.
    #[arg(value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
    /// Your certificate with its intermediates, as PEM. It is copied. Default: a certificate of a private CA.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// The private key of your certificate, as PEM.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Replace your own certificate by one of the private CA.
    #[arg(long, conflicts_with = "certificate")]
    private_ca: bool,
    /// Limit the private CA to the hosts. Clients keep working, but are protected only once they have its new file.
    #[arg(long, conflicts_with = "certificate")]
    constrain_ca: bool,
    /// Use a new host or a new CA now. Clients that lack the new CA file are locked out.
    #[arg(long)]
    yes: bool,
}

fn host(text: &str) -> Result<String, &'static str> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
    };
    let is_name = text.split('.').all(is_label);
    is_name
        .then(|| text.to_ascii_lowercase())
        .ok_or("expected a host name or an IP address, without scheme and port")
}

/// The state of the service before, and what is asked for.
struct Setup<'a> {
    unit: &'a Unit,
    arguments: &'a Arguments,
    /// Never empty.
    hosts: Vec<String>,
    settings: ServiceSettings,
    /// The certificate that the service has, or that an unfinished setup has left for it.
    current: Option<Chain>,
}

pub(crate) async fn run(unit: &Unit, arguments: &Arguments) -> Result<ExitCode> {
    let mut file = unit::read_settings_file()?;
    unit.warn_of_lines(&file)?;
    let setup = Setup::new(unit, arguments, &file)?;
    let settings = setup.open_to_others(&mut file)?;

    let mut change = Change::begin(unit)?;
    let steps = async {
        let Some(served) = setup.install_certificate(&mut change)? else { return Ok(None) };
        if settings.credentials_file == Path::new(CREDENTIALS) && !Path::new(CREDENTIALS).exists() {
            create_credentials(&mut change, &settings)?;
        } else {
            print(
                "The credentials stay as they are. For a lost password: sudo vivace access reset admin\n\n",
            )?;
        }
        change.restart_with(&file).await?;
        Ok(Some(served))
    };
    let ended = steps.await;

    let Some(served) = change.finish(ended).await? else {
        print(&setup.steps_for_new_host())?;
        warn_of_ca(setup.current.as_ref())?;
        return Ok(ExitCode::from(CODE_PARTIAL));
    };
    if served.is_of_private_ca() {
        private_ca::forget_previous(&served)?;
    }

    print(&setup.summary(&settings, &served))?;
    if !backup_timer::is_scheduled()? {
        print("To schedule backups: sudo vivace service backup DESTINATION\n")?;
    }
    warn_of_ca(Some(&served))?;
    Ok(ExitCode::SUCCESS)
}

/// The server's certificate, if this command has installed it.
fn installed_certificate(file: Option<&Path>) -> Result<Option<Chain>> {
    file.filter(|file| *file == Path::new(CERTIFICATE)).map(Chain::read).transpose()
}

/// The first public host of the certificate that `vivace service setup` has installed, as in a URL.
///
/// # Errors
/// If that certificate cannot be read.
pub fn public_host(certificate_file: Option<&Path>) -> Result<Option<String>> {
    let hosts = installed_certificate(certificate_file)?.as_ref().map(Chain::hosts).unwrap_or_default();
    let host = hosts.into_iter().find(|host| !host.contains('*') && !LOCAL_HOSTS.contains(&host.as_str()));
    Ok(host.map(|host| if host.contains(':') { format!("[{host}]") } else { host }))
}

/// The variables with which a command reaches the server after a setup.
pub(crate) fn client_variables(unit: &Unit, variables: &Variables) -> Result<Variables> {
    let settings = unit.reader.read(variables)?;
    let certificate = settings.certificate_file.as_deref();
    let mut client = Variables::new();
    let Some(served) = installed_certificate(certificate)? else { return Ok(client) };

    let listen = settings.http_listen;
    let is_local = served.covers("localhost") && (listen.ip().is_unspecified() || listen.ip().is_loopback());
    let host = if is_local { Some("localhost".to_owned()) } else { public_host(certificate)? };
    if let Some(host) = host {
        let endpoint = format!("https://{host}:{}{}", listen.port(), settings.http_api_prefix);
        client.insert(ENDPOINT_VARIABLE.to_owned(), endpoint);
    }
    if served.is_of_private_ca() {
        client.insert("VIVACE_TLS_CA_FILE".to_owned(), CA.to_owned());
    }
    Ok(client)
}

fn warn_of_ca(served: Option<&Chain>) -> Result<()> {
    if let Some(warning) = private_ca::warning(served)? {
        print_error(&format!("\nWarning: {warning}"));
    }
    Ok(())
}

impl<'a> Setup<'a> {
    fn new(unit: &'a Unit, arguments: &'a Arguments, file: &EnvironmentFile) -> Result<Self> {
        let settings = unit.settings(&unit.variables(file)?)?;
        let path = unit.home.join(settings.certificate_file.as_deref().unwrap_or(Path::new(CERTIFICATE)));
        let current = match Chain::read_if_exists(&path) {
            // A damaged certificate must not prevent its replacement.
            Err(_) if arguments.certificate.is_some() || arguments.private_ca => None,
            read => {
                read.context("replace the certificate with --certificate and --key, or with --private-ca")?
            }
        };

        let mut hosts = arguments.hosts.clone();
        if hosts.is_empty() {
            hosts = current.iter().flat_map(Chain::hosts).collect();
        }
        ensure!(
            !hosts.is_empty(),
            "name the host by which others reach this machine: vivace service setup HOST"
        );
        Ok(Self { unit, arguments, hosts, settings, current })
    }

    /// The team's own certificate, if it stays.
    fn kept_certificate(&self) -> Option<&Chain> {
        let is_replaced = self.arguments.certificate.is_some() || self.arguments.private_ca;
        self.current.as_ref().filter(|current| !current.is_of_private_ca() && !is_replaced)
    }

    /// Turns on TLS, access control and the public ports in the file, and returns the new settings.
    fn open_to_others(&self, file: &mut EnvironmentFile) -> Result<ServiceSettings> {
        if self.kept_certificate().is_none() || self.settings.certificate_file.is_none() {
            file.set("VIVACE_TLS_CERTIFICATE_FILE", CERTIFICATE);
            file.set("VIVACE_TLS_KEY_FILE", KEY);
        }
        if !self.settings.has_access_control {
            file.set("VIVACE_ACCESS_MODES", "tokens,basic");
            file.set("VIVACE_ACCESS_CREDENTIALS_FILE", CREDENTIALS);
        }
        if self.settings.listen_ip.is_none() {
            let has_ipv6 = self.hosts.iter().any(|host| host.contains(':'));
            file.set("VIVACE_LISTEN_IP", if has_ipv6 { "::" } else { "0.0.0.0" });
        }
        self.unit.settings(&self.unit.variables(file)?)
    }

    /// Returns the certificate that the server will use; `None` if clients need a new CA file first.
    fn install_certificate(&self, change: &mut Change<'_>) -> Result<Option<Chain>> {
        if let Some(kept) = self.kept_certificate() {
            ensure!(
                !self.arguments.constrain_ca,
                "the server has your own certificate, and does not use the private CA"
            );
            self.require_fit(kept, "your own certificate")
                .context("give a new certificate with --certificate and --key, or switch to --private-ca")?;
            print("Your own certificate stays.\n")?;
            return Ok(Some(kept.clone()));
        }

        let pair = match (&self.arguments.certificate, &self.arguments.key) {
            (Some(certificate), Some(key)) => Some(self.read_own(certificate, key)?),
            _ => private_ca::issue(change, self.request())?,
        };
        let Some(pair) = pair else { return Ok(None) };

        change.write(KEY, &pair.key, Readers::Service)?;
        change.write(CERTIFICATE, &pair.chain.pem, Readers::All)?;
        Ok(Some(pair.chain))
    }

    fn request(&self) -> Request<'_> {
        // Clients have never seen the certificate of an unfinished setup.
        let is_served = self.settings.certificate_file.is_some();
        Request {
            hosts: &self.hosts,
            served: self.current.as_ref().filter(|current| is_served && current.is_of_private_ca()),
            constrain: self.arguments.constrain_ca,
            clients_are_updated: self.arguments.yes,
        }
    }

    fn read_own(&self, certificate: &Path, key: &Path) -> Result<KeyPair> {
        let pair = KeyPair::read(certificate, key)?;
        self.unit.reader.check_key_pair(certificate, key)?;

        self.require_fit(&pair.chain, &certificate.display().to_string())?;
        Ok(pair)
    }

    fn require_fit(&self, chain: &Chain, name: &str) -> Result<()> {
        chain.require_usable().with_context(|| format!("{name} cannot be used"))?;

        // The default hosts have the local ones, which no public CA signs.
        let is_default = |host: &str| self.arguments.hosts.is_empty() && LOCAL_HOSTS.contains(&host);
        for host in self.hosts.iter().filter(|host| !is_default(host)) {
            ensure!(chain.covers(host), "{name} is not a certificate for {host}");
        }
        Ok(())
    }

    fn steps_for_new_host(&self) -> String {
        format!(
            "The CA now permits the new host, but the copies that your clients have do not.\n\
             The server keeps its certificate, so that they go on working. To finish:\n  \
             1. Replace their copies by {CA}, which works at once.\n  \
             2. Run: sudo vivace service setup {} --yes\n",
            self.hosts.join(" ")
        )
    }

    fn summary(&self, settings: &ServiceSettings, served: &Chain) -> String {
        // Your own certificate may have a wildcard, which is no address.
        let host = self.hosts[0].replace('*', "HOST");
        let host = if host.contains(':') { format!("[{host}]") } else { host };

        let mut lines = vec![
            "Vivace is ready.".to_owned(),
            format!(
                "  Web page and API:   https://{host}:{}{}",
                settings.http_listen.port(),
                settings.http_api_prefix
            ),
            format!("  OTLP over gRPC:     https://{host}:{}", settings.otlp_grpc_port),
            format!("  OTLP over HTTP:     https://{host}:{}", settings.otlp_http_port),
        ];
        if served.is_of_private_ca() {
            lines.push(format!("  Clients must trust: {CA}"));
        }

        let options = if served.is_of_private_ca() { "" } else { " with --certificate and --key" };
        lines.push(format!(
            "\nThe certificate expires on {}. Run setup again{options} to replace it.",
            served.expiry()
        ));
        let mut dropped: Vec<_> = self.current.iter().flat_map(Chain::hosts).collect();
        dropped.retain(|host| !served.covers(host) && !LOCAL_HOSTS.contains(&host.as_str()));
        if !dropped.is_empty() {
            lines.push(format!("Unlike the previous one, it is not valid for {}.", dropped.join(", ")));
        }

        if self.arguments.constrain_ca {
            lines.push(format!(
                "\nThe CA is now limited to these hosts, but its old copies are not. To finish:\n  \
                 1. Delete \"Vivace CA\" from all browsers and systems.\n  \
                 2. Import {CA} again. Senders work with either file.\n"
            ));
        }
        if settings.deletion.disk_limit.is_none() {
            lines.push("To limit the disk: sudo vivace service set VIVACE_DISK_LIMIT=50GB".to_owned());
        }
        lines.join("\n") + "\n"
    }
}

/// Prints the secrets at once: a later step may fail, and only their hashes are stored.
fn create_credentials(change: &mut Change<'_>, settings: &ServiceSettings) -> Result<()> {
    let (password, admin) = new_entry("admin", &[], &[Verb::Read, Verb::Admin], None)?;
    let (token, senders) = new_entry("senders", &[], &[Verb::Write], None)?;
    change.write(CREDENTIALS, (admin + &senders).as_bytes(), Readers::Service)?;
    print(&format!(
        "Save these secrets. They are shown only now.\n  Password of admin:  {password}\n  Token for senders:  {token}\n\n"
    ))?;

    if settings.multitenancy_enabled {
        print(
            "Both are for the tenant single-tenant. For others, use `vivace access add` with --tenants.\n\n",
        )?;
    }
    Ok(())
}
