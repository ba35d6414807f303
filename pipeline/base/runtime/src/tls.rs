//! TLS of a process: its certificate, the CAs that it trusts, and the files of both.
//! Owns: reading and reloading the files, and what a handshake requires, on our ports and between stages.
//! Does not own: the time for a handshake (`server`), what a client may do (`server::guard`).
//! Guarantee: files that do not fit together are not used; the certificates before them stay.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::error::ErrorStack;
use openssl::x509::X509;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::watched::read_file;
use crate::{Watched, WatchedError};

/// Interval of checks whether the files have changed.
const RELOAD: Duration = Duration::from_secs(10);
/// The ALPN protocols of our ports: HTTP/2 for gRPC, HTTP/1.1 for all others.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];
const SECONDS_OF_DAY: i64 = 24 * 60 * 60;

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientCertificates {
    /// No certificate; it is not asked for.
    #[default]
    None,
    /// A certificate, if they have one.
    Optional,
    /// A certificate. Probes of health need none, as Kubernetes has none for them.
    Required,
}

/// Files in PEM, and the rules for certificates.
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// The certificate of this process, followed by its intermediate certificates.
    pub certificate: PathBuf,
    /// The key of the certificate.
    pub key: PathBuf,
    /// The CAs that sign the certificates of clients and of other stages.
    pub ca_file: Option<PathBuf>,
    /// Whether clients must present a certificate.
    pub clients: ClientCertificates,
    /// A DNS name that the certificates of all stages have. Stages verify it instead of IP addresses, which change.
    pub stage_name: Option<String>,
}

/// How a process encrypts its connections; by default not at all. Cheap to clone.
#[derive(Clone, Default)]
pub struct Tls {
    certificates: Option<Watched<Certificates>>,
    clients: ClientCertificates,
    /// When the certificate expires, in seconds since the epoch.
    expires: Gauge,
}

/// The content of the files, and the handshakes that follow from it.
struct Certificates {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    ca_certificates: Vec<CertificateDer<'static>>,
    acceptor: TlsAcceptor,
    /// The connector for calls to other stages, with the server name to verify.
    connector: Option<(TlsConnector, ServerName<'static>)>,
}

impl PartialEq for Certificates {
    fn eq(&self, other: &Self) -> bool {
        self.chain == other.chain && self.key == other.key && self.ca_certificates == other.ca_certificates
    }
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`WatchedError`] names the file that cannot be used.
    pub fn open(options: TlsOptions) -> Result<Self, WatchedError> {
        let (expires, clients) = (Gauge::default(), options.clients);
        let (gauge, path) = (expires.clone(), options.certificate.clone());
        let certificates = Watched::load(path, move || {
            let certificates = Certificates::read(&options)?;
            let expires = expiry(&certificates.chain[0]);
            gauge.set(expires.map_err(|error| WatchedError::content(&options.certificate, error))?);
            Ok(certificates)
        })?;
        Ok(Self { certificates: Some(certificates), clients, expires })
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.certificates.is_some()
    }

    /// Whether clients must show a certificate.
    pub(crate) fn requires_certificate(&self) -> bool {
        self.is_on() && self.clients == ClientCertificates::Required
    }

    /// Registers when the certificate expires, and the state of the files.
    pub fn register(&self, registry: &mut Registry) {
        let help =
            "When the certificate of the ports expires, in seconds since 1970-01-01 UTC; 0 without TLS";
        registry.register("vivace_tls_expiry_timestamp_seconds", help, self.expires.clone());
        match &self.certificates {
            Some(certificates) => certificates.register(registry, "vivace_tls"),
            None => Watched::fixed(()).register(registry, "vivace_tls"),
        }
    }

    /// Reloads the files when they change, until shutdown. New connections use the new certificates. One that has
    /// expired is logged.
    ///
    /// # Errors
    /// None: files that cannot be used are logged, and checked again.
    pub async fn follow(self, shutdown: CancellationToken) -> Result<(), Infallible> {
        let Some(certificates) = self.certificates else {
            shutdown.cancelled().await;
            return Ok(());
        };
        let mut expired = ExpiredOnce::default();
        loop {
            if let (expires, Ok(now)) = (self.expires.get(), seconds_now())
                && expired.is_new(expires, now)
            {
                let days = (now - expires) / SECONDS_OF_DAY;
                warn!(
                    days,
                    "the certificate of the ports has expired, so clients refuse to connect: renew its file"
                );
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Ok(()),
                () = sleep(RELOAD) => certificates.look(),
            }
        }
    }

    /// The acceptor for the next connection of a client; `None` without TLS.
    pub(crate) fn acceptor(&self) -> Option<TlsAcceptor> {
        self.certificates.as_ref().map(|certificates| certificates.current().acceptor.clone())
    }

    /// Shows our certificate to another stage, and checks that of the stage.
    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let connector = self.certificates.as_ref().and_then(|files| files.current().connector.clone());
        let (connector, stage) =
            connector.ok_or_else(|| io::Error::other("this process has no TLS for calls to other stages"))?;
        connector.connect(stage, stream).await
    }

    /// Checks the files now.
    #[cfg(test)]
    pub(crate) fn look(&self) {
        self.certificates.as_ref().unwrap().look();
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("is_on", &self.is_on()).field("clients", &self.clients).finish()
    }
}

impl Certificates {
    fn read(options: &TlsOptions) -> Result<Self, WatchedError> {
        let chain = certificates(&options.certificate)?;
        let key = PrivateKeyDer::from_pem_slice(read_file(&options.key)?.as_bytes()).map_err(|_| {
            WatchedError::content(&options.key, "no PEM file with a key that is not encrypted")
        })?;
        let (mut ca_certificates, mut roots) = (Vec::new(), RootCertStore::empty());
        if let Some(path) = &options.ca_file {
            ca_certificates = certificates(path)?;
            for ca in &ca_certificates {
                roots.add(ca.clone()).map_err(|error| WatchedError::content(path, error))?;
            }
        }
        let roots = Arc::new(roots);
        let unusable = |error: Box<dyn std::error::Error>| {
            let problem = format!("cannot be used with the key in {}: {error}", options.key.display());
            WatchedError::content(&options.certificate, problem)
        };
        let identity = (chain.clone(), key.clone_key());
        let acceptor = acceptor(identity, Arc::clone(&roots), options.clients).map_err(unusable)?;
        let connector = match &options.stage_name {
            Some(name) => {
                let identity = (chain.clone(), key.clone_key());
                Some(connector(identity, roots, name).map_err(unusable)?)
            }
            None => None,
        };
        Ok(Self { chain, key, ca_certificates, acceptor, connector })
    }
}

/// A certificate chain and its private key.
type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn acceptor(
    (chain, key): Identity,
    roots: Arc<RootCertStore>,
    clients: ClientCertificates,
) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let provider = cryptography();
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let config = config.with_safe_default_protocol_versions()?;
    let config = match clients {
        ClientCertificates::None => config.with_no_client_auth(),
        ClientCertificates::Optional | ClientCertificates::Required => {
            // Whether one is required is decided by request: probes have none.
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider);
            config.with_client_cert_verifier(verifier.allow_unauthenticated().build()?)
        }
    };
    let mut config = config.with_single_cert(chain, key)?;
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
    Ok(TlsAcceptor::from(Arc::new(config)))
}

fn connector(
    (chain, key): Identity,
    roots: Arc<RootCertStore>,
    stage: &str,
) -> Result<(TlsConnector, ServerName<'static>), Box<dyn std::error::Error>> {
    let name = ServerName::try_from(stage.to_owned())?;
    // Other stages would refuse this certificate, too, but the error would be in their logs.
    verify_server_name(&ParsedCertificate::try_from(&chain[0])?, &name)
        .map_err(|_| format!("it lacks the DNS name {stage}, by which stages know each other"))?;
    let config = ClientConfig::builder_with_provider(cryptography());
    let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    let mut config = config.with_client_auth_cert(chain, key)?;
    config.alpn_protocols = vec![PROTOCOLS[0].to_vec()];
    Ok((TlsConnector::from(Arc::new(config)), name))
}

/// The ciphers and key exchanges of AWS-LC. The first choice is the post-quantum X25519MLKEM768.
pub(crate) fn cryptography() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// The certificates in a file: at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, WatchedError> {
    let text = read_file(path)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(WatchedError::content(path, "no PEM file with certificates")),
    }
}

/// When a certificate expires, in seconds since the epoch.
fn expiry(certificate: &[u8]) -> Result<i64, ErrorStack> {
    seconds(X509::from_der(certificate)?.not_after())
}

fn seconds_now() -> Result<i64, ErrorStack> {
    let now = Asn1Time::days_from_now(0)?;
    seconds(&now)
}

/// Seconds since the epoch.
fn seconds(time: &Asn1TimeRef) -> Result<i64, ErrorStack> {
    let since = Asn1Time::from_unix(0)?.diff(time)?;
    Ok(i64::from(since.days) * SECONDS_OF_DAY + i64::from(since.secs))
}

/// Reports each expired certificate once, not at every check.
#[derive(Debug, Default)]
struct ExpiredOnce(Option<i64>);

impl ExpiredOnce {
    /// Whether the certificate that expires then has expired by `now`, and was not reported yet.
    fn is_new(&mut self, expires: i64, now: i64) -> bool {
        expires <= now && self.0.replace(expires) != Some(expires)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_expired_certificate_is_reported_once() {
        let mut expired = ExpiredOnce::default();
        let checks = [(10, 9), (10, 10), (10, 11), (20, 12), (20, 20), (20, 21)];
        let reported = checks.map(|(expires, now)| expired.is_new(expires, now));
        assert_eq!(reported, [false, true, false, false, true, false]);
    }
}
