//! A private CA and a server certificate, for a team that has no certificate of its own.

use std::net::IpAddr;

use anyhow::Result;
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName,
    SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name};
use vivace_model::{Clock, SystemClock};

const CA_DAYS: u32 = 20 * 365;
/// Apple's systems refuse a server certificate that is valid for more than 825 days.
const SERVER_DAYS: u32 = 820;
/// Certificates begin this much earlier, for clients whose clock is behind.
const BACKDATE_SECONDS: u64 = 24 * 60 * 60;

/// A certificate and its private key, as PEM.
pub(super) struct KeyPair {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

impl KeyPair {
    pub(super) fn new_ca() -> Result<Self> {
        let (mut builder, name, key) = begin("Vivace CA", CA_DAYS)?;
        builder.set_issuer_name(&name)?;
        builder.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build()?)?;
        builder.append_extension(KeyUsage::new().critical().key_cert_sign().build()?)?;
        Self::signed(builder, &key, &key)
    }

    /// A server certificate for host names and IP addresses, signed by this CA.
    pub(super) fn issue<'a>(&self, hosts: impl Iterator<Item = &'a str>) -> Result<Self> {
        let ca = X509::from_pem(&self.certificate)?;
        let (mut builder, _, key) = begin("Vivace server", SERVER_DAYS)?;
        builder.set_issuer_name(ca.subject_name())?;
        let mut names = SubjectAlternativeName::new();
        for host in hosts {
            match host.parse::<IpAddr>() {
                Ok(_) => names.ip(host),
                Err(_) => names.dns(host),
            };
        }
        let context = builder.x509v3_context(Some(&ca), None);
        for extension in [
            names.build(&context)?,
            AuthorityKeyIdentifier::new().keyid(true).build(&context)?,
            KeyUsage::new().critical().digital_signature().build()?,
            ExtendedKeyUsage::new().server_auth().build()?,
        ] {
            builder.append_extension(extension)?;
        }
        Self::signed(builder, &key, &PKey::private_key_from_pem(&self.key)?)
    }

    fn signed(mut builder: X509Builder, key: &PKey<Private>, issuer: &PKey<Private>) -> Result<Self> {
        builder.sign(issuer, MessageDigest::sha256())?;
        Ok(Self { certificate: builder.build().to_pem()?, key: key.private_key_to_pem_pkcs8()? })
    }

    pub(super) fn expiry(&self) -> Result<String> {
        Ok(X509::from_pem(&self.certificate)?.not_after().to_string())
    }

    /// Whether the certificate has this name or address.
    pub(super) fn covers(&self, host: &str) -> Result<bool> {
        let names = X509::from_pem(&self.certificate)?.subject_alt_names();
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}")).unwrap_or_default();
        Ok(names.iter().flatten().any(|name| match host.parse() {
            Ok(IpAddr::V4(address)) => name.ipaddress() == Some(&address.octets()),
            Ok(IpAddr::V6(address)) => name.ipaddress() == Some(&address.octets()),
            Err(_) => name
                .dnsname()
                .is_some_and(|it| it.eq_ignore_ascii_case(host) || it.eq_ignore_ascii_case(&wildcard)),
        }))
    }
}

/// A certificate with a new key. Its name is unique, so that a client can trust the CAs of several servers.
fn begin(title: &str, days: u32) -> Result<(X509Builder, X509Name, PKey<Private>)> {
    let key = PKey::from_ec_key(EcKey::generate(&*EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?)?)?;
    let mut serial = BigNum::new()?;
    serial.rand(95, MsbOption::ONE, false)?;
    let mut name = X509Name::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, &format!("{title} {}", serial.to_hex_str()?))?;
    let (name, mut builder) = (name.build(), X509::builder()?);
    let start = (SystemClock.now().as_millis() / 1000).saturating_sub(BACKDATE_SECONDS);
    builder.set_version(2)?;
    builder.set_serial_number(&*serial.to_asn1_integer()?)?;
    builder.set_subject_name(&name)?;
    builder.set_pubkey(&key)?;
    builder.set_not_before(&*Asn1Time::from_unix(start.try_into()?)?)?;
    builder.set_not_after(&*Asn1Time::days_from_now(days)?)?;
    builder.append_extension(SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?)?;
    Ok((builder, name, key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_covers_its_names_and_addresses() {
        let pair = KeyPair::new_ca()
            .unwrap()
            .issue(["traces", "*.example.com", "10.0.0.1", "::1"].into_iter())
            .unwrap();
        for host in ["Traces", "a.example.com", "10.0.0.1", "::1"] {
            assert!(pair.covers(host).unwrap(), "{host}");
        }
        for host in ["example.com", "a.b.example.com", "10.0.0.2"] {
            assert!(!pair.covers(host).unwrap(), "{host}");
        }
    }
}
