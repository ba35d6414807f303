//! The TLS handshake of a connection, and the identity in the client's certificate.
//! Does not own: certificates (`tls`), the time for a handshake (`connection`).

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::x509::{GeneralNameRef, X509};
use tokio::net::TcpStream;
use tokio_rustls::rustls::{AlertDescription, Error};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::guard::ClientCertificate;
use crate::Tls;

/// How a record of a TLS handshake begins. No request of HTTP does.
pub(super) const TLS_HANDSHAKE: [u8; 2] = [0x16, 3];

/// A connection, encrypted or not, that is ready for requests.
pub(super) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// Does the handshake, if the port has TLS. Returns the client's certificate, if it showed one.
pub(super) async fn shake_hands(
    tls: &Tls,
    stream: TcpStream,
) -> io::Result<(Stream, Option<ClientCertificate>)> {
    let Some(acceptor) = tls.acceptor() else { return Ok((Either::Left(stream), None)) };
    // Boxed, so that plaintext connections do not carry the memory of a TLS handshake.
    let stream = Box::pin(acceptor.accept(stream)).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let client = shown.map(|certificate| identify(certificate)).transpose()?;
    Ok((Either::Right(Box::new(stream)), client))
}

/// Why a handshake failed, if it was for a certificate. Scanners and probes of ports cause other failures all the time.
pub(super) fn certificate_problem(error: &io::Error) -> Option<String> {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRevoked, CertificateUnknown, DecryptError, UnknownCA,
        UnsupportedCertificate,
    };
    match error.get_ref()?.downcast_ref::<Error>()? {
        Error::InvalidCertificate(problem) => Some(format!("its certificate is not valid here: {problem}")),
        Error::AlertReceived(
            alert @ (BadCertificate
            | CertificateExpired
            | CertificateRevoked
            | CertificateUnknown
            // A CA has the same name, but another key.
            | DecryptError
            | UnknownCA
            | UnsupportedCertificate),
        ) => Some(format!("it refuses the certificate of this process: {alert:?}")),
        _ => None,
    }
}

/// Reads the identity of the client from its certificate.
fn identify(der: &[u8]) -> Result<ClientCertificate, ErrorStack> {
    let certificate = X509::from_der(der)?;
    let mut subject = Vec::new();
    for entry in certificate.subject_name().entries() {
        subject.push(format!(
            "{}={}",
            entry.object().nid().short_name()?,
            escaped(&entry.data().to_string()?)
        ));
    }
    // As RFC 4514 has it: the most specific part comes first.
    subject.reverse();
    let names = certificate.subject_alt_names();
    let names: Vec<_> = names.iter().flatten().filter_map(text_of).collect();
    Ok(ClientCertificate { der: der.into(), subject: subject.join(",").into(), names: Arc::from(names) })
}

/// A value of a subject that cannot be taken for several.
fn escaped(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        if ",+=\"\\<>;".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

fn text_of(name: &GeneralNameRef) -> Option<String> {
    let address = |bytes: &[u8]| match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    };
    let text = name.dnsname().or_else(|| name.uri()).or_else(|| name.email()).map(str::to_owned);
    text.or_else(|| name.ipaddress().and_then(address).map(|address| address.to_string()))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    #[test]
    fn a_certificate_says_whose_it_is() {
        let mut params =
            CertificateParams::new(["collector.shop".to_owned(), "10.0.0.7".to_owned()]).unwrap();
        params.subject_alt_names.push(SanType::URI("spiffe://shop/collector".try_into().unwrap()));
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Shop, Ltd");
        params.distinguished_name.push(DnType::CommonName, "collector");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let client = identify(certificate.der()).unwrap();
        assert_eq!(&*client.subject, r"CN=collector,O=Shop\, Ltd");
        assert_eq!(*client.names, ["collector.shop", "10.0.0.7", "spiffe://shop/collector"]);
        assert_eq!(*client.der, **certificate.der());
        assert!(identify(b"no certificate").is_err());
    }
}
