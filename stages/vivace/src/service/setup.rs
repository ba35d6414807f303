//! `vivace service setup`: a certificate, the first credentials, and the settings that use them.
//! Guarantee: ports open to other machines only together with TLS and access control. Credentials are never replaced.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result, ensure};
use vivace_access::{Verb, new_entry};

use super::certificates::KeyPair;
use super::unit::{Readers, Unit};
use crate::print;
use crate::settings::Settings;
use crate::tls::TlsConfig;

const CA: &str = "/etc/vivace/setup-ca.crt";
const CA_KEY: &str = "/etc/vivace/setup-ca.key";
const CERTIFICATE: &str = "/etc/vivace/setup-server.crt";
const KEY: &str = "/etc/vivace/setup-server.key";
const CREDENTIALS: &str = "/etc/vivace/credentials.yaml";

/// Arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The host names or IP addresses by which others reach this machine.
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
    /// Your certificate with its intermediates, as PEM. It is copied. Default: a certificate of a private CA.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// The private key of your certificate, as PEM.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_label =
        |label: &str| !label.is_empty() && label.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
    let is_host = text.parse::<IpAddr>().is_ok() || text.split('.').all(is_label);
    is_host.then(|| text.to_owned()).ok_or("expected a host name or an IP address, without scheme and port")
}

pub(super) async fn run(mut unit: Unit, arguments: &Arguments) -> Result<()> {
    let before = unit.settings()?;
    unit.file.set("VIVACE_TLS_CERTIFICATE_FILE", CERTIFICATE);
    unit.file.set("VIVACE_TLS_KEY_FILE", KEY);
    if !before.access.is_on() {
        unit.file.set("VIVACE_ACCESS_MODES", "tokens,basic");
        unit.file.set("VIVACE_ACCESS_CREDENTIALS_FILE", CREDENTIALS);
    }
    if before.process.listen_ip.is_none() {
        let has_ipv6 = arguments.hosts.iter().any(|host| host.contains(':'));
        unit.file.set("VIVACE_LISTEN_IP", if has_ipv6 { "::" } else { "0.0.0.0" });
    }
    let settings = unit.settings()?;
    let pair = certificate(&unit, arguments)?;
    unit.write(KEY, &pair.key, Readers::Service)?;
    unit.write(CERTIFICATE, &pair.certificate, Readers::All)?;
    if settings.access.credentials_file == Path::new(CREDENTIALS) && !Path::new(CREDENTIALS).exists() {
        create_credentials(&unit)?;
    } else {
        print("The credentials stay as they are.\n\n")?;
    }
    unit.save()?;
    unit.restart().await?;
    print(&summary(&settings, arguments, &pair.expiry()?))
}

fn certificate(unit: &Unit, Arguments { hosts, certificate, key }: &Arguments) -> Result<KeyPair> {
    if let (Some(certificate), Some(key)) = (certificate, key) {
        let pair = read(certificate, key)?;
        let tls = TlsConfig {
            certificate_file: Some(certificate.clone()),
            key_file: Some(key.clone()),
            ..TlsConfig::default()
        };
        tls.open(false)?;
        for host in hosts {
            ensure!(pair.covers(host)?, "{} is not a certificate for {host}", certificate.display());
        }
        return Ok(pair);
    }
    if !Path::new(CA).exists() {
        let ca = KeyPair::new_ca()?;
        unit.write(CA_KEY, &ca.key, Readers::Nobody)?;
        unit.write(CA, &ca.certificate, Readers::All)?;
    }
    let hosts = hosts.iter().map(String::as_str).chain(["localhost", "127.0.0.1"]);
    read(CA.as_ref(), CA_KEY.as_ref())?
        .issue(hosts)
        .with_context(|| format!("failed to sign a certificate with {CA}"))
}

fn read(certificate: &Path, key: &Path) -> Result<KeyPair> {
    let read = |path: &Path| fs::read(path).with_context(|| format!("failed to read {}", path.display()));
    Ok(KeyPair { certificate: read(certificate)?, key: read(key)? })
}

/// Prints the secrets at once: a later step may fail, and only their hashes are stored.
fn create_credentials(unit: &Unit) -> Result<()> {
    let (password, admin) = new_entry("admin", &[], &[Verb::Read, Verb::Admin], None).map_err(Error::msg)?;
    let (token, senders) = new_entry("senders", &[], &[Verb::Write], None).map_err(Error::msg)?;
    unit.write(CREDENTIALS, (admin + &senders).as_bytes(), Readers::Service)?;
    print(&format!(
        "Save these secrets. They are shown only now.\n  Password of admin:  {password}\n  Token for senders:  {token}\n\n"
    ))
}

fn summary(settings: &Settings, arguments: &Arguments, expiry: &str) -> String {
    let host = &arguments.hosts[0];
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let Settings { process, distributor, query_frontend, .. } = settings;
    let mut lines = vec![
        "Vivace is ready.".to_owned(),
        format!(
            "  Web page and API:   https://{host}:{}{}",
            process.http_listen.port(),
            query_frontend.http_api_prefix
        ),
        format!("  OTLP over gRPC:     https://{host}:{}", distributor.grpc_listen.port()),
        format!("  OTLP over HTTP:     https://{host}:{}", distributor.http_listen.port()),
    ];
    if arguments.certificate.is_none() {
        lines.push(format!("  Clients must trust: {CA}"));
    }
    lines.push(format!("\nThe certificate expires on {expiry}. Run setup again to replace it."));
    if process.disk_limit.is_none() {
        lines.push("To limit the disk: sudo vivace service set VIVACE_DISK_LIMIT=50GB".to_owned());
    }
    lines.join("\n") + "\n"
}
