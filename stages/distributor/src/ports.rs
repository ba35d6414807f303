//! Opens the ports of the distributor.
//! Guarantee: a port that a setting names is open, or the start fails. One that nobody asked for never stops the start.

use std::io;
use std::net::SocketAddr;

use tokio::net::UdpSocket;
use tracing::{debug, warn};
use vivace_runtime::{Listener, bind_udp};

use crate::config::Config;
use crate::error::DistributorError;
use crate::listen::{AutoPorts, Listen, Receiver};

/// An open port.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) receiver: Receiver,
    pub(crate) address: SocketAddr,
    pub(crate) socket: Socket,
}

#[derive(Debug)]
pub(crate) enum Socket {
    Tcp(Listener),
    Udp(Vec<UdpSocket>),
}

/// Opens and closes the ports that settings name, so that a start can fail before it has changed anything.
///
/// # Errors
/// [`DistributorError::Listen`].
pub fn try_ports(config: &Config) -> Result<(), DistributorError> {
    open_configured(config).map(drop)
}

fn open_configured(config: &Config) -> Result<Vec<Port>, DistributorError> {
    let mut ports = Vec::new();
    for (receiver, listen) in config.ports(AutoPorts::None) {
        let Listen::At(address) = listen else { continue };
        let failed = |source| DistributorError::Listen { address, setting: receiver.setting(), source };
        ports.push(bind(receiver, address).map_err(failed)?);
    }
    Ok(ports)
}

/// Opens the configured ports first, so that a port of `auto` cannot take one of their addresses.
pub(crate) fn open(config: &Config, auto: AutoPorts) -> Result<Vec<Port>, DistributorError> {
    let mut ports = open_configured(config)?;
    let mut closed = Vec::new();
    for (receiver, _) in config.ports(auto).filter(|(_, listen)| *listen == Listen::Auto) {
        let mut address = config.http_listen;
        // Port 0 suggests that several processes run on this host; they should not compete for the standard ports.
        if address.port() != 0 {
            address.set_port(receiver.standard_port());
        }
        match bind(receiver, address) {
            Ok(port) => ports.push(port),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                closed.push(format!("{} is in use ({})", address.port(), receiver.setting()));
            }
            Err(error) => closed.push(format!("{}: {error} ({})", address.port(), receiver.setting())),
        }
    }
    if !closed.is_empty() {
        warn!("going on without some ports; set them to another address, or to off: {}", closed.join(", "));
    }
    Ok(ports)
}

fn bind(receiver: Receiver, address: SocketAddr) -> io::Result<Port> {
    let (address, socket) = if receiver.is_udp() {
        let sockets = bind_udp(address)?;
        (sockets[0].local_addr()?, Socket::Udp(sockets))
    } else {
        let listener = Listener::bind(address)?;
        (listener.local_addr()?, Socket::Tcp(listener))
    };
    debug!(receiver = receiver.name(), %address, "distributor listens");
    Ok(Port { receiver, address, socket })
}
