//! The extension that limits a CA to some hosts (RFC 5280, 4.2.1.10). The `openssl` crate has no builder for it.

use std::net::IpAddr;

use anyhow::Result;
use openssl::asn1::{Asn1Object, Asn1OctetString};
use openssl::x509::X509Extension;

const OID: &str = "2.5.29.30";
// Tags of DER.
const SEQUENCE: u8 = 0x30;
const PERMITTED_SUBTREES: u8 = 0xa0;
const EXCLUDED_SUBTREES: u8 = 0xa1;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

/// Permits these hosts. They must have a name and an address: a kind that is not listed is not constrained.
/// A host that has another one below it keeps all its subdomains, because an exclusion wins over a permission.
pub(crate) fn extension(hosts: &[String]) -> Result<X509Extension> {
    let mut permitted = Vec::new();
    let mut excluded = Vec::new();

    for host in hosts {
        match host.parse::<IpAddr>() {
            Ok(IpAddr::V4(address)) => permitted.extend(address_subtree(&address.octets())),
            Ok(IpAddr::V6(address)) => permitted.extend(address_subtree(&address.octets())),
            Err(_) => {
                permitted.extend(subtree(DNS_NAME, host.as_bytes()));

                // A name permits all names below it. For a machine called `dev`, that would be a top-level domain.
                let subdomains = format!(".{host}");
                if !hosts.iter().any(|other| other.ends_with(&subdomains)) {
                    excluded.extend(subtree(DNS_NAME, subdomains.as_bytes()));
                }
            }
        }
    }

    let subtrees = [element(PERMITTED_SUBTREES, &permitted), element(EXCLUDED_SUBTREES, &excluded)].concat();
    let value = Asn1OctetString::new_from_bytes(&element(SEQUENCE, &subtrees))?;
    Ok(X509Extension::new_from_der(&*Asn1Object::from_str(OID)?, true, &value)?)
}

/// An address, and a network mask that matches only it.
fn address_subtree(octets: &[u8]) -> Vec<u8> {
    subtree(IP_ADDRESS, &[octets, &vec![0xff; octets.len()]].concat())
}

fn subtree(kind: u8, name: &[u8]) -> Vec<u8> {
    element(SEQUENCE, &element(kind, name))
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut encoded = vec![tag];

    if content.len() < 0x80 {
        encoded.push(content.len() as u8);
    } else {
        let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
        encoded.push(0x80 | length.len() as u8);
        encoded.extend(length);
    }

    encoded.extend(content);
    encoded
}
