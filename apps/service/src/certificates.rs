//! Makes and examines certificates: a private CA, the server certificates that it signs, and a team's own.
//! Does not own: their files, and when they are replaced (`private_ca`, `setup`).

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::stack::Stack;
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName,
    SubjectKeyIdentifier,
};
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::{
    GeneralNameRef, X509, X509Builder, X509ExtendedKeyUsage, X509Name, X509NameRef, X509StoreContext,
    X509VerifyResult,
};
use vivace_model::{Clock, SystemClock};

use crate::name_constraints;

const CA_TITLE: &str = "Vivace CA";
const SERVER_TITLE: &str = "Vivace server";
const CA_DAYS: u32 = 20 * 365;
/// Apple's systems refuse a server certificate that is valid for more than 825 days.
const SERVER_DAYS: u32 = 820;
/// Certificates begin this much earlier, for clients whose clock is behind.
const BACKDATE_SECONDS: u64 = 24 * 60 * 60;
/// Part of every certificate. So a CA always constrains both names and addresses.
pub(crate) const LOCAL_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// A certificate, followed by its intermediates.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub(crate) pem: Vec<u8>,
    /// Never empty.
    certificates: Vec<X509>,
}

/// A certificate and its private key, as PEM.
pub(crate) struct KeyPair {
    pub(crate) chain: Chain,
    pub(crate) key: Vec<u8>,
}

impl Chain {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        Self::parse(read(path)?).with_context(|| format!("{} cannot be used", path.display()))
    }

    pub(crate) fn read_if_exists(path: &Path) -> Result<Option<Self>> {
        path.exists().then(|| Self::read(path)).transpose()
    }

    fn parse(pem: Vec<u8>) -> Result<Self> {
        let certificates = X509::stack_from_pem(&pem)?;
        ensure!(!certificates.is_empty(), "it has no certificate in PEM");
        Ok(Self { pem, certificates })
    }

    fn first(&self) -> &X509 {
        &self.certificates[0]
    }

    pub(crate) fn expiry(&self) -> String {
        self.first().not_after().to_string()
    }

    /// Whether `setup` has issued it.
    pub(crate) fn is_of_private_ca(&self) -> bool {
        let mut names = self.first().subject_name().entries_by_nid(Nid::COMMONNAME);
        names.any(|name| name.data().as_slice().starts_with(format!("{SERVER_TITLE} ").as_bytes()))
    }

    pub(crate) fn has_name_constraints(&self) -> Result<bool> {
        // The `openssl` crate cannot list extensions.
        Ok(String::from_utf8_lossy(&self.first().to_text()?).contains("X509v3 Name Constraints"))
    }

    /// The names for which this CA permits all subdomains, too.
    pub(crate) fn open_domains(&self) -> Result<Vec<String>> {
        let text = String::from_utf8_lossy(&self.first().to_text()?).into_owned();
        // A CA has no other names than its constraints, and only the excluded ones begin with a dot.
        let names: Vec<_> = text.lines().filter_map(|line| line.trim().strip_prefix("DNS:")).collect();

        let is_open = |name: &&str| !name.starts_with('.') && !names.contains(&&*format!(".{name}"));
        let domains = names.iter().copied().filter(is_open).filter(|name| !LOCAL_HOSTS.contains(name));
        Ok(domains.map(str::to_owned).collect())
    }

    /// Its names and addresses.
    pub(crate) fn hosts(&self) -> Vec<String> {
        self.first().subject_alt_names().iter().flatten().filter_map(host_of).collect()
    }

    /// Whether it has this name or address.
    pub(crate) fn covers(&self, host: &str) -> bool {
        let is_name = host.parse::<IpAddr>().is_err();
        let wildcard = host.split_once('.').filter(|_| is_name).map(|(_, domain)| format!("*.{domain}"));
        self.hosts().iter().any(|own| own.eq_ignore_ascii_case(host) || Some(own) == wildcard.as_ref())
    }

    /// Fails if clients would refuse it now, whichever CAs they trust.
    pub(crate) fn require_usable(&self) -> Result<()> {
        let now = Asn1Time::from_unix(seconds_now().try_into()?)?;
        let server = self.first();
        ensure!(server.not_after() > now, "it expired on {}", server.not_after());
        ensure!(server.not_before() <= now, "it is not valid before {}", server.not_before());

        let is_for_servers =
            server.extended_key_usage().is_none_or(|usage| usage.contains(X509ExtendedKeyUsage::SSL_SERVER));
        ensure!(is_for_servers, "its extended key usage lacks serverAuth");

        // Clients need not use the certificates further up.
        let intermediates = self.certificates[1..].iter();
        let issuers: Vec<_> =
            intermediates.filter(|issuer| issuer.issued(server) == X509VerifyResult::OK).collect();
        let has_current_issuer =
            issuers.iter().any(|issuer| issuer.not_before() <= now && issuer.not_after() > now);
        ensure!(
            issuers.is_empty() || has_current_issuer,
            "its intermediate certificate has expired, or is not valid yet"
        );
        Ok(())
    }

    /// Whether a client that trusts this CA accepts a server certificate.
    pub(crate) fn accepts(&self, server: &Self) -> Result<bool> {
        let mut store = X509StoreBuilder::new()?;
        store.add_cert(self.first().clone())?;

        let intermediates = Stack::new()?;
        let mut context = X509StoreContext::new()?;
        Ok(context.init(&store.build(), server.first(), &intermediates, |context| context.verify_cert())?)
    }
}

impl KeyPair {
    pub(crate) fn read(certificate: &Path, key: &Path) -> Result<Self> {
        Ok(Self { chain: Chain::read(certificate)?, key: read(key)? })
    }

    /// A CA that can vouch only for these hosts.
    pub(crate) fn new_ca(hosts: &[String]) -> Result<Self> {
        Self::ca(&*unique_name(CA_TITLE)?, &new_key()?, hosts)
    }

    /// This CA, for other hosts. Name and key stay, so the old and the new file accept the same server certificates, as
    /// far as both permit their hosts.
    pub(crate) fn reissue_ca(&self, hosts: &[String]) -> Result<Self> {
        Self::ca(self.chain.first().subject_name(), &self.private_key()?, hosts)
    }

    fn ca(name: &X509NameRef, key: &PKey<Private>, hosts: &[String]) -> Result<Self> {
        let mut builder = begin(name, key, CA_DAYS)?;
        builder.set_issuer_name(name)?;

        for extension in [
            BasicConstraints::new().critical().ca().pathlen(0).build()?,
            KeyUsage::new().critical().key_cert_sign().build()?,
            // Name constraints would not prevent signatures of code or mail.
            ExtendedKeyUsage::new().server_auth().build()?,
            name_constraints::extension(&with_local_hosts(hosts))?,
        ] {
            builder.append_extension(extension)?;
        }
        Self::signed(builder, key, key)
    }

    /// A server certificate for host names and IP addresses, signed by this CA.
    pub(crate) fn issue(&self, hosts: &[String]) -> Result<Self> {
        let ca = self.chain.first();
        let key = new_key()?;
        let mut builder = begin(&*unique_name(SERVER_TITLE)?, &key, SERVER_DAYS)?;
        builder.set_issuer_name(ca.subject_name())?;

        let mut names = SubjectAlternativeName::new();
        for host in with_local_hosts(hosts) {
            match host.parse::<IpAddr>() {
                Ok(_) => names.ip(&host),
                Err(_) => names.dns(&host),
            };
        }

        let context = builder.x509v3_context(Some(ca), None);
        for extension in [
            names.build(&context)?,
            AuthorityKeyIdentifier::new().keyid(true).build(&context)?,
            KeyUsage::new().critical().digital_signature().build()?,
            ExtendedKeyUsage::new().server_auth().build()?,
        ] {
            builder.append_extension(extension)?;
        }
        Self::signed(builder, &key, &self.private_key()?)
    }

    fn private_key(&self) -> Result<PKey<Private>> {
        let key = PKey::private_key_from_pem(&self.key)?;
        ensure!(self.chain.first().public_key()?.public_eq(&key), "the key belongs to another certificate");
        Ok(key)
    }

    fn signed(mut builder: X509Builder, key: &PKey<Private>, issuer: &PKey<Private>) -> Result<Self> {
        builder.sign(issuer, MessageDigest::sha256())?;
        Ok(Self { chain: Chain::parse(builder.build().to_pem()?)?, key: key.private_key_to_pem_pkcs8()? })
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("failed to read {}", path.display()))
}

fn host_of(name: &GeneralNameRef) -> Option<String> {
    let Some(octets) = name.ipaddress() else { return name.dnsname().map(str::to_ascii_lowercase) };
    let address = <[u8; 4]>::try_from(octets)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from));
    address.ok().map(|address| address.to_string())
}

fn with_local_hosts(hosts: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for host in hosts.iter().cloned().chain(LOCAL_HOSTS.map(str::to_owned)) {
        if !all.contains(&host) {
            all.push(host);
        }
    }
    all
}

fn new_key() -> Result<PKey<Private>> {
    Ok(PKey::from_ec_key(EcKey::generate(&*EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?)?)?)
}

fn random_number() -> Result<BigNum> {
    let mut number = BigNum::new()?;
    number.rand(95, MsbOption::ONE, false)?;
    Ok(number)
}

/// It is unique, so that a client can trust the CAs of several servers.
fn unique_name(title: &str) -> Result<X509Name> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, &format!("{title} {}", random_number()?.to_hex_str()?))?;
    Ok(name.build())
}

fn seconds_now() -> u64 {
    SystemClock.now().as_millis() / 1000
}

fn begin(name: &X509NameRef, key: &PKey<Private>, days: u32) -> Result<X509Builder> {
    let start = seconds_now().saturating_sub(BACKDATE_SECONDS);

    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&*random_number()?.to_asn1_integer()?)?;
    builder.set_subject_name(name)?;
    builder.set_pubkey(key)?;
    builder.set_not_before(&*Asn1Time::from_unix(start.try_into()?)?)?;
    builder.set_not_after(&*Asn1Time::days_from_now(days)?)?;
    builder.append_extension(SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?)?;
    Ok(builder)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(list: &str) -> Vec<String> {
        list.split(' ').map(str::to_owned).collect()
    }

    fn vouches_for(ca: &KeyPair, list: &str) -> bool {
        ca.chain.accepts(&ca.issue(&hosts(list)).unwrap().chain).unwrap()
    }

    #[test]
    fn a_certificate_covers_its_names_and_addresses() {
        let hosts = hosts("traces *.example.com 10.0.0.1 ::1");
        let chain = KeyPair::new_ca(&hosts).unwrap().issue(&hosts).unwrap().chain;
        for host in ["Traces", "a.example.com", "10.0.0.1", "::1"] {
            assert!(chain.covers(host), "{host}");
        }
        for host in ["example.com", "a.b.example.com", "10.0.0.2"] {
            assert!(!chain.covers(host), "{host}");
        }
    }

    #[test]
    fn a_ca_vouches_only_for_its_hosts() {
        let many: Vec<_> = (0..20).map(|number| format!("host-{number}.example.com")).collect();

        for own in
            ["traces.example.com", "10.0.0.1", "2001:db8::1", "dev", "a.test b.a.test", &many.join(" ")]
        {
            let ca = KeyPair::new_ca(&hosts(own)).unwrap();
            assert!(ca.chain.has_name_constraints().unwrap() && vouches_for(&ca, own), "{own}");

            for other in [
                "bank.example.com",
                "example.com",
                "a.traces.example.com",
                "web.dev",
                "10.0.0.2",
                "2001:db8::2",
            ] {
                assert!(!vouches_for(&ca, other), "the CA of {own} vouches for {other}");
            }
        }
    }

    #[test]
    fn a_ca_knows_the_domains_that_it_cannot_limit() {
        for (own, is_open) in [("example.com traces.example.com", true), ("example.com a.localhost", false)] {
            let ca = KeyPair::new_ca(&hosts(own)).unwrap();

            assert_eq!(vouches_for(&ca, "sso.example.com"), is_open, "{own}");
            assert_eq!(ca.chain.open_domains().unwrap(), Vec::from_iter(is_open.then_some("example.com")));
        }
    }

    #[test]
    fn clients_need_a_reissued_ca_only_for_new_hosts() {
        let old = KeyPair::new_ca(&hosts("a.test")).unwrap();
        let new = old.reissue_ca(&hosts("a.test b.test")).unwrap();

        assert!(new.chain.accepts(&old.issue(&hosts("a.test")).unwrap().chain).unwrap());
        assert!(old.chain.accepts(&new.issue(&hosts("a.test")).unwrap().chain).unwrap());
        assert!(vouches_for(&new, "a.test b.test"));
        assert!(!old.chain.accepts(&new.issue(&hosts("a.test b.test")).unwrap().chain).unwrap());
    }

    #[test]
    fn a_certificate_is_usable_only_between_its_dates() {
        let problem = |first_day: i64, last_day: i64| {
            let day = |days: i64| {
                Asn1Time::from_unix(i64::try_from(seconds_now()).unwrap() + days * 86_400).unwrap()
            };
            let key = new_key().unwrap();
            let name = unique_name("own").unwrap();

            let mut builder = begin(&name, &key, 1).unwrap();
            builder.set_issuer_name(&name).unwrap();
            builder.set_not_before(&day(first_day)).unwrap();
            builder.set_not_after(&day(last_day)).unwrap();

            let chain = KeyPair::signed(builder, &key, &key).unwrap().chain;
            assert!(!chain.is_of_private_ca());
            chain.require_usable().err().map(|error| error.to_string()).unwrap_or_default()
        };

        assert_eq!(problem(-1, 1), "");
        assert!(problem(-2, -1).starts_with("it expired on"));
        assert!(problem(1, 2).starts_with("it is not valid before"));
    }
}
