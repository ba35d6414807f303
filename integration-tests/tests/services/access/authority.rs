//! A CA, and the certificates that it signs.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use reqwest::{Certificate, Client};

/// Signs certificates for processes on loopback.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// Clients tell CAs apart by their names.
    pub(crate) fn new(name: &str) -> anyhow::Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Self(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?))
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Writes a new certificate for all stages, and its key.
    pub(crate) fn sign(&self, certificate: &Path, key: &Path) -> anyhow::Result<()> {
        let names = ["vivace", "127.0.0.1"].map(str::to_owned);
        let pair = KeyPair::generate()?;
        let signed = CertificateParams::new(names)?.signed_by(&pair, &self.0)?;
        fs::write(key, pair.serialize_pem())?;
        fs::write(certificate, signed.pem())?;
        Ok(())
    }
}

/// A client without a certificate that trusts these CAs only.
pub(crate) fn client(cas: &[&Authority]) -> anyhow::Result<Client> {
    let certificates = cas.iter().map(|authority| Certificate::from_pem(authority.pem().as_bytes()));
    let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
    Ok(Client::builder().tls_certs_only(certificates).build()?)
}
