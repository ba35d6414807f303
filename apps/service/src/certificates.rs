//! Makes and examines certificates: a private CA, the server certificates that it signs, and a team's own.
//! rcgen makes them. OpenSSL examines them, because rcgen verifies nothing.
//! Does not own: their files, and when they are replaced (`private_ca`, `setup`).

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use openssl::asn1::Asn1Time;
use openssl::nid::Nid;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::{GeneralNameRef, X509, X509ExtendedKeyUsage, X509StoreContext, X509VerifyResult};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256,
    PublicKeyData, date_time_ymd,
};
use vivace_model::{Clock, SystemClock};

const CA_TITLE: &str = "Vivace CA";
const SERVER_TITLE: &str = "Vivace server";
const CA_LIFETIME: Duration = Duration::from_hours(20 * 365 * 24);
/// Apple's systems refuse a server certificate that is valid for more than 825 days.
const SERVER_LIFETIME: Duration = Duration::from_hours(820 * 24);
/// Certificates begin this much earlier, for clients whose clock is behind.
const BACKDATE: Duration = Duration::from_hours(24);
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
        let now = Asn1Time::days_from_now(0)?;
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
        let key = new_key()?;
        Self::of(&ca_parameters(&unique_name(CA_TITLE), hosts)?.self_signed(&key)?, &key)
    }

    /// This CA, for other hosts. Name and key stay, so the old and the new file accept the same server certificates, as
    /// far as both permit their hosts.
    pub(crate) fn reissue_ca(&self, hosts: &[String]) -> Result<Self> {
        let key = self.private_key()?;
        Self::of(&self.own_parameters(hosts)?.self_signed(&key)?, &key)
    }

    /// A server certificate for host names and IP addresses, signed by this CA.
    pub(crate) fn issue(&self, hosts: &[String]) -> Result<Self> {
        let mut server = parameters(&unique_name(SERVER_TITLE), SERVER_LIFETIME);
        server.subject_alt_names = CertificateParams::new(with_local_hosts(hosts))?.subject_alt_names;
        server.is_ca = IsCa::ExplicitNoCa;
        server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        server.use_authority_key_identifier_extension = true;

        let issuer = Issuer::new(self.own_parameters(hosts)?, self.private_key()?);
        let key = new_key()?;
        Self::of(&server.signed_by(&key, &issuer)?, &key)
    }

    /// The parameters of a CA with this one's name and key identifier, by which clients find it. rcgen can read them
    /// only with the feature `x509-parser`, which would add a third parser of certificates to the build.
    fn own_parameters(&self, hosts: &[String]) -> Result<CertificateParams> {
        let ca = self.chain.first();
        let name = match ca.subject_name().entries().collect::<Vec<_>>()[..] {
            [entry] if entry.object().nid() == Nid::COMMONNAME => entry.data().to_string()?,
            _ => bail!("`setup` has not made this CA: its subject is not a common name alone"),
        };
        let key_id = ca.subject_key_id().context("`setup` has not made this CA: it has no key identifier")?;

        let mut parameters = ca_parameters(&name, hosts)?;
        parameters.key_identifier_method = KeyIdMethod::PreSpecified(key_id.as_slice().to_vec());
        Ok(parameters)
    }

    fn private_key(&self) -> Result<rcgen::KeyPair> {
        let key = rcgen::KeyPair::from_pem(str::from_utf8(&self.key)?)?;
        let public_key = self.chain.first().public_key()?.public_key_to_der()?;
        ensure!(key.subject_public_key_info() == public_key, "the key belongs to another certificate");
        Ok(key)
    }

    fn of(certificate: &Certificate, key: &rcgen::KeyPair) -> Result<Self> {
        Ok(Self { chain: Chain::parse(certificate.pem().into())?, key: key.serialize_pem().into() })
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

fn new_key() -> Result<rcgen::KeyPair> {
    Ok(rcgen::KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// It is unique, so that a client can trust the CAs of several servers.
fn unique_name(title: &str) -> String {
    format!("{title} {:016X}", rand::random::<u64>())
}

/// What the certificates of the CA and of the server have in common.
fn parameters(name: &str, lifetime: Duration) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(SystemClock.now().as_millis());

    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    // rcgen would derive it from the key, and Firefox refuses a reissued CA with the serial number of the first.
    parameters.serial_number = Some(rand::random::<[u8; 12]>().to_vec().into());
    parameters.not_before = now - BACKDATE;
    parameters.not_after = now + lifetime;
    // This limits the CA, too: name constraints would not prevent signatures of code or mail.
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    parameters
}

fn ca_parameters(name: &str, hosts: &[String]) -> Result<CertificateParams> {
    let mut ca = parameters(name, CA_LIFETIME);
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    ca.name_constraints = Some(name_constraints(&with_local_hosts(hosts))?);
    Ok(ca)
}

/// Permits only these hosts (RFC 5280, 4.2.1.10).
/// A host that has another one below it keeps all its subdomains, because an exclusion wins over a permission.
fn name_constraints(hosts: &[String]) -> Result<NameConstraints> {
    let mut permitted_subtrees = Vec::new();
    let mut excluded_subtrees = Vec::new();

    for host in hosts {
        if let Ok(address) = host.parse::<IpAddr>() {
            let all_bits = if address.is_ipv4() { 32 } else { 128 };
            permitted_subtrees
                .push(GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(address, all_bits)));
            continue;
        }
        ensure!(host.is_ascii(), "the host name {host} is not ASCII");
        permitted_subtrees.push(GeneralSubtree::DnsName(host.clone()));

        // A name permits all names below it. For a machine called `dev`, that would be a top-level domain.
        let subdomains = format!(".{host}");
        if !hosts.iter().any(|other| other.ends_with(&subdomains)) {
            excluded_subtrees.push(GeneralSubtree::DnsName(subdomains));
        }
    }
    Ok(NameConstraints { permitted_subtrees, excluded_subtrees })
}

#[cfg(test)]
mod tests {
    use openssl::ec::{EcGroup, EcKey};
    use openssl::hash::MessageDigest;
    use openssl::pkey::PKey;
    use openssl::x509::X509Name;
    use openssl::x509::extension::{self, SubjectKeyIdentifier};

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

    /// A CA as OpenSSL encodes it, like those that releases up to 0.7 stored: its key identifier is a SHA-1.
    fn stored_ca(subject: &[(&str, &str)]) -> KeyPair {
        let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap();
        let key = PKey::from_ec_key(EcKey::generate(&curve).unwrap()).unwrap();
        let mut name = X509Name::builder().unwrap();
        for (field, value) in subject {
            name.append_entry_by_text(field, value).unwrap();
        }
        let name = name.build();

        let mut ca = X509::builder().unwrap();
        ca.set_version(2).unwrap();
        ca.set_subject_name(&name).unwrap();
        ca.set_issuer_name(&name).unwrap();
        ca.set_pubkey(&key).unwrap();
        ca.set_not_before(&Asn1Time::from_unix(0).unwrap()).unwrap();
        ca.set_not_after(&Asn1Time::days_from_now(1).unwrap()).unwrap();
        let key_id = SubjectKeyIdentifier::new().build(&ca.x509v3_context(None, None)).unwrap();
        ca.append_extension(key_id).unwrap();
        ca.append_extension(extension::BasicConstraints::new().critical().ca().build().unwrap()).unwrap();
        ca.sign(&key, MessageDigest::sha256()).unwrap();

        let chain = Chain::parse(ca.build().to_pem().unwrap()).unwrap();
        KeyPair { chain, key: key.private_key_to_pem_pkcs8().unwrap() }
    }

    #[test]
    fn a_stored_ca_signs_and_is_reissued() {
        let stored = stored_ca(&[("CN", "Vivace CA 1")]);
        let reissued = stored.reissue_ca(&hosts("a.test")).unwrap();

        for signer in [&stored, &reissued] {
            let server = signer.issue(&hosts("a.test")).unwrap().chain;
            assert!(stored.chain.accepts(&server).unwrap() && reissued.chain.accepts(&server).unwrap());

            // Go and rustls compare names byte by byte.
            let issuer = server.first().issuer_name().to_der().unwrap();
            assert_eq!(issuer, stored.chain.first().subject_name().to_der().unwrap());
        }
    }

    #[test]
    fn a_foreign_ca_or_key_signs_nothing() {
        let foreign = stored_ca(&[("O", "Shop"), ("CN", "Root")]);
        let with_other_key = KeyPair { key: foreign.key.clone(), ..KeyPair::new_ca(&[]).unwrap() };

        for (ca, expected) in [(foreign, "has not made this CA"), (with_other_key, "another certificate")] {
            let error = ca.issue(&[]).map(drop).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_certificate_is_usable_only_between_its_dates() {
        let problem = |first_year: i32, last_year: i32| {
            let mut own = CertificateParams::default();
            own.not_before = date_time_ymd(first_year, 1, 1);
            own.not_after = date_time_ymd(last_year, 1, 1);

            let key = new_key().unwrap();
            let chain = KeyPair::of(&own.self_signed(&key).unwrap(), &key).unwrap().chain;
            assert!(!chain.is_of_private_ca());
            chain.require_usable().err().map(|error| error.to_string()).unwrap_or_default()
        };

        assert_eq!(problem(2000, 3000), "");
        assert!(problem(2000, 2001).starts_with("it expired on"));
        assert!(problem(2999, 3000).starts_with("it is not valid before"));
    }
}
