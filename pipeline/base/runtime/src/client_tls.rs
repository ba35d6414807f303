//! TLS of an HTTP or gRPC client: the CAs that it trusts, and the certificate that it presents.
//! Owns: reading and checking these files. Does not own: when they are reloaded, and calls between stages (`tls`).
//! Guarantee: a CA file replaces the system's CAs, unless the caller asks for both.

use std::fmt;
use std::path::Path;

use openssl::pkey::PKey;
use openssl::x509::X509;
use reqwest::ClientBuilder;
use tonic::transport::ClientTlsConfig;

use crate::{WatchedError, read_file};

/// The contents of a client's files. By default, it trusts the system's CAs and has no certificate.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// PEM with at least one certificate.
    cas: Option<String>,
    keeps_system_cas: bool,
    identity: Option<Identity>,
}

/// A certificate chain and its private key, in PEM.
#[derive(Clone, PartialEq, Eq)]
struct Identity {
    chain: String,
    /// PKCS #8, the only form that reqwest accepts.
    key: Vec<u8>,
}

impl ClientTls {
    /// Reads files in PEM.
    ///
    /// # Errors
    /// [`WatchedError`] names the file that cannot be used.
    pub fn read(
        ca_file: Option<&Path>,
        certificate_and_key: Option<(&Path, &Path)>,
    ) -> Result<Self, WatchedError> {
        let cas = ca_file.map(read_certificates).transpose()?.map(|(pem, _)| pem);
        let identity = certificate_and_key.map(|(certificate, key)| Identity::read(certificate, key));
        Ok(Self { cas, keeps_system_cas: false, identity: identity.transpose()? })
    }

    /// Trusts the system's CAs, too. It serves a CA file that is meant for only some of the servers.
    #[must_use]
    pub fn with_system_cas(self) -> Self {
        Self { keeps_system_cas: true, ..self }
    }

    /// Configures an HTTP client.
    ///
    /// # Errors
    /// If reqwest refuses a certificate or the key.
    pub fn for_http(&self, mut client: ClientBuilder) -> reqwest::Result<ClientBuilder> {
        if let Some(cas) = &self.cas {
            let cas = reqwest::Certificate::from_pem_bundle(cas.as_bytes())?;
            client =
                if self.keeps_system_cas { client.tls_certs_merge(cas) } else { client.tls_certs_only(cas) };
        }
        if let Some(Identity { chain, key }) = &self.identity {
            client = client.identity(reqwest::Identity::from_pkcs8_pem(chain.as_bytes(), key)?);
        }
        Ok(client)
    }

    /// The configuration of a gRPC client.
    #[must_use]
    pub fn for_grpc(&self) -> ClientTlsConfig {
        let mut config = ClientTlsConfig::new();
        if self.keeps_system_cas || self.cas.is_none() {
            config = config.with_native_roots();
        }
        if let Some(cas) = &self.cas {
            config = config.ca_certificate(tonic::transport::Certificate::from_pem(cas));
        }
        if let Some(Identity { chain, key }) = &self.identity {
            config = config.identity(tonic::transport::Identity::from_pem(chain, key));
        }
        config
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

impl Identity {
    fn read(certificate_file: &Path, key_file: &Path) -> Result<Self, WatchedError> {
        let (chain, certificate) = read_certificates(certificate_file)?;
        // With a passphrase, even an empty one, OpenSSL does not ask for it at the terminal.
        let key = PKey::private_key_from_pem_passphrase(read_file(key_file)?.as_bytes(), b"")
            .map_err(|_| WatchedError::content(key_file, "no PEM file with a key that is not encrypted"))?;

        if !certificate.public_key().is_ok_and(|public| public.public_eq(&key)) {
            let problem = format!("the key in {} belongs to another certificate", key_file.display());
            return Err(WatchedError::content(certificate_file, problem));
        }
        let key = key.private_key_to_pem_pkcs8().map_err(|error| WatchedError::content(key_file, error))?;
        Ok(Self { chain, key })
    }
}

/// The text of a file with certificates, and the first of them.
fn read_certificates(path: &Path) -> Result<(String, X509), WatchedError> {
    let pem = read_file(path)?;
    match X509::stack_from_pem(pem.as_bytes()).as_deref() {
        Ok([first, ..]) => Ok((pem, first.clone())),
        _ => Err(WatchedError::content(path, "no PEM file with certificates")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use openssl::symm::Cipher;
    use rcgen::{KeyPair, generate_simple_self_signed};
    use tempfile::TempDir;

    use super::*;

    /// A folder with a certificate, and with keys of several kinds.
    fn files() -> TempDir {
        let own = generate_simple_self_signed(["client".to_owned()]).unwrap();
        let key = PKey::private_key_from_pem(own.signing_key.serialize_pem().as_bytes()).unwrap();
        let encrypted = key.private_key_to_pem_pkcs8_passphrase(Cipher::aes_128_cbc(), b"secret").unwrap();

        let folder = tempfile::tempdir().unwrap();
        for (name, content) in [
            ("own.crt", own.cert.pem().into_bytes()),
            ("pkcs8.key", own.signing_key.serialize_pem().into_bytes()),
            ("sec1.key", key.ec_key().unwrap().private_key_to_pem().unwrap()),
            ("encrypted.key", encrypted),
            ("other.key", KeyPair::generate().unwrap().serialize_pem().into_bytes()),
            ("empty", Vec::new()),
        ] {
            fs::write(folder.path().join(name), content).unwrap();
        }
        folder
    }

    fn read(folder: &TempDir, names: [&str; 3]) -> Result<ClientTls, WatchedError> {
        let [ca, certificate, key] = names.map(|name| folder.path().join(name));
        ClientTls::read(Some(&ca), Some((&certificate, &key)))
    }

    #[test]
    fn a_key_need_not_be_pkcs8() {
        let folder = files();
        for key in ["pkcs8.key", "sec1.key"] {
            let tls = read(&folder, ["own.crt", "own.crt", key]).unwrap();
            assert!(tls.for_http(reqwest::Client::builder()).unwrap().build().is_ok(), "{key}");

            let endpoint = tonic::transport::Endpoint::from_static("https://localhost");
            assert!(endpoint.tls_config(tls.for_grpc()).is_ok(), "{key}");
        }
    }

    #[test]
    fn files_that_cannot_be_used_are_named() {
        let folder = files();
        for (names, expected) in [
            (["missing", "own.crt", "pkcs8.key"], "/missing"),
            (["empty", "own.crt", "pkcs8.key"], "/empty: no PEM file with certificates"),
            (["own.crt", "sec1.key", "pkcs8.key"], "/sec1.key: no PEM file with certificates"),
            (["own.crt", "own.crt", "encrypted.key"], "/encrypted.key: no PEM file with a key"),
            (["own.crt", "own.crt", "other.key"], "/other.key belongs to another certificate"),
        ] {
            let error = read(&folder, names).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
