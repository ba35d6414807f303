//! The files of the private CA, and the order in which it and the server's certificate get new hosts.
//! Guarantee: unless the user says so, the server never gets a certificate that the clients' CA file refuses.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::atomic_file;
use crate::certificates::{Chain, KeyPair};
use crate::change::{Change, Readers};

pub(crate) const CA: &str = "/etc/vivace/setup-ca.crt";
const CA_KEY: &str = "/etc/vivace/setup-ca.key";
/// The CA file that clients may still have. It exists from adding a host to the CA until the server uses that host.
const PREVIOUS_CA: &str = "/etc/vivace/setup-ca.previous.crt";

/// What `setup` asks of the CA.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) hosts: &'a [String],
    /// The server's certificate, if this CA has issued it.
    pub(crate) served: Option<&'a Chain>,
    /// Limit the CA to exactly these hosts.
    pub(crate) constrain: bool,
    /// Clients need not keep working with the CA file that they had.
    pub(crate) clients_are_updated: bool,
}

/// A certificate for the server. `None`: the CA has got a new host, and clients need its file first.
pub(crate) fn issue(change: &mut Change<'_>, request: Request<'_>) -> Result<Option<KeyPair>> {
    let Request { hosts, served, constrain, clients_are_updated } = request;
    let served = served.filter(|_| !clients_are_updated);

    // Without arguments, the hosts are those of the previous certificate.
    if let Some(wildcard) = hosts.iter().find(|host| host.contains('*')) {
        bail!(
            "the private CA signs no wildcard such as {wildcard}, because it could then vouch for that whole domain. \
             Name the hosts: vivace service setup HOST --private-ca"
        );
    }

    if !Path::new(CA).exists() {
        ensure!(
            served.is_none(),
            "{CA} is missing: restore it and its key, or add --yes for a new CA that all clients must get"
        );
        let ca = KeyPair::new_ca(hosts)?;
        change.write(CA_KEY, &ca.key, Readers::Nobody)?;
        change.write(CA, &ca.chain.pem, Readers::All)?;
        return ca.issue(hosts).map(Some);
    }

    let ca = KeyPair::read(Path::new(CA), Path::new(CA_KEY))?;
    let pair = ca.issue(hosts).with_context(|| format!("failed to sign a certificate with {CA_KEY}"))?;
    let ca_of_clients = Chain::read_if_exists(Path::new(PREVIOUS_CA))?.unwrap_or_else(|| ca.chain.clone());
    let must_be_reissued = constrain || !ca.chain.accepts(&pair.chain)?;

    if let Some(served) = served
        && !ca_of_clients.accepts(&pair.chain)?
    {
        if must_be_reissued {
            // The server keeps its certificate for now, so the new file must accept that, too.
            let reissued = ca.reissue_ca(&[hosts, &served.hosts()].concat())?;
            change.write(PREVIOUS_CA, &ca_of_clients.pem, Readers::All)?;
            change.write(CA, &reissued.chain.pem, Readers::All)?;
        }
        return Ok(None);
    }

    if must_be_reissued {
        change.write(CA, &ca.reissue_ca(hosts)?.chain.pem, Readers::All)?;
    }
    Ok(Some(pair))
}

/// Call it when the server uses its new certificate.
pub(crate) fn forget_previous(served: &Chain) -> Result<()> {
    match Chain::read_if_exists(Path::new(PREVIOUS_CA))? {
        Some(previous) if !previous.accepts(served)? => atomic_file::remove(Path::new(PREVIOUS_CA)),
        _ => Ok(()),
    }
}

/// What to do if the CA can vouch for other hosts than the server's. A stored CA may lack name constraints.
pub(crate) fn warning(served: Option<&Chain>) -> Result<Option<String>> {
    let Some(ca) = Chain::read_if_exists(Path::new(CA))? else { return Ok(None) };
    let open_domains = ca.open_domains()?;

    let (sites, remedy) = if !ca.has_name_constraints()? {
        let remedy = "Limit it to this server, and then replace its copies. Senders keep working:\n  \
                      sudo vivace service setup --constrain-ca";
        ("any site".to_owned(), remedy)
    } else if !open_domains.is_empty() {
        let remedy = "One of its hosts is below another, so subdomains cannot be excluded. Leave one out, and then \
                      replace the CA's copies:\n  sudo vivace service setup HOST --constrain-ca";
        (format!("any site below {}", open_domains.join(" and ")), remedy)
    } else {
        return Ok(None);
    };

    let advice = if served.is_some_and(Chain::is_of_private_ca) {
        remedy
    } else {
        "The server does not use it. Remove it from all browsers, and delete it and its key."
    };
    Ok(Some(format!("{CA} can vouch for {sites} to those who trust it.\n{advice}")))
}
