//! Opens ports. `localhost` has two addresses, and many clients try only `::1`, so a port that is open on 127.0.0.1 has
//! a second socket there.
//! Guarantee: the second socket is on loopback, and has the port number of the first.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::task::Poll;

use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tracing::debug;

/// Connections that may wait to be accepted. With the default of 128, senders that connect at once time out.
const BACKLOG: u32 = 4096;
/// Attempts to find a port number that is free on both addresses.
const FREE_PORT_ATTEMPTS_MAX: usize = 16;

/// The listening sockets of a TCP port.
#[derive(Debug)]
pub struct Listener {
    sockets: Vec<TcpListener>,
}

impl Listener {
    /// Listens on the address, and on `::1` if the address includes 127.0.0.1.
    ///
    /// # Errors
    /// If the address cannot be used, or another program has the port on `::1`.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        Ok(Self { sockets: bind_localhost(address, listen, TcpListener::local_addr)? })
    }

    /// The address that was asked for, with the port that it got.
    ///
    /// # Errors
    /// If the system does not tell it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets[0].local_addr()
    }

    /// The next connection of any socket. Cancel-safe.
    pub(super) async fn accept(&self, turn: u64) -> io::Result<(TcpStream, SocketAddr)> {
        // The sockets take turns, so that a busy one does not starve the other.
        let count = self.sockets.len();
        let sockets = self.sockets.iter().cycle().skip((turn % count as u64) as usize).take(count);
        poll_fn(|cx| {
            let mut polled = sockets.clone().map(|socket| socket.poll_accept(cx));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        Self { sockets: vec![socket] }
    }
}

/// The sockets of a UDP port, on the addresses of [`Listener::bind`]. The first has the address that was asked for.
///
/// # Errors
/// As [`Listener::bind`].
pub fn bind_udp(address: SocketAddr) -> io::Result<Vec<UdpSocket>> {
    let bind = |address| {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    };
    bind_localhost(address, bind, UdpSocket::local_addr)
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn bind_localhost<S>(
    address: SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<S>,
    address_of: fn(&S) -> io::Result<SocketAddr>,
) -> io::Result<Vec<S>> {
    if address.ip() != Ipv4Addr::LOCALHOST && address.ip() != Ipv4Addr::UNSPECIFIED {
        return Ok(vec![bind(address)?]);
    }

    let mut attempts = 1;
    loop {
        let first = bind(address)?;
        let second = SocketAddr::from((Ipv6Addr::LOCALHOST, address_of(&first)?.port()));
        match bind(second) {
            Ok(second) => return Ok(vec![first, second]),
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                debug!(%error, address = %second, "going on without IPv6");
                return Ok(vec![first]);
            }
            Err(_) if address.port() == 0 && attempts < FREE_PORT_ATTEMPTS_MAX => attempts += 1,
            Err(error) => {
                let text =
                    format!("another program listens on {second}, and would get the clients of localhost");
                return Err(io::Error::new(error.kind(), text));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The bound addresses on a machine that refuses those for which `refusal` has an error.
    fn bound(address: &str, refusal: fn(SocketAddr) -> Option<io::ErrorKind>) -> io::Result<String> {
        let free_port = Cell::new(50_000);
        let bind = |mut address: SocketAddr| {
            if address.port() == 0 {
                address.set_port(free_port.replace(free_port.get() + 1));
            }
            refusal(address).map_or(Ok(address), |kind| Err(kind.into()))
        };
        let sockets = bind_localhost(address.parse().unwrap(), bind, |address| Ok(*address))?;
        Ok(format!("{sockets:?}"))
    }

    #[test]
    fn only_loopback_is_added_and_only_beside_loopback() {
        for (address, expected) in [
            ("127.0.0.1:80", "[127.0.0.1:80, [::1]:80]"),
            ("0.0.0.0:80", "[0.0.0.0:80, [::1]:80]"),
            ("192.0.2.7:80", "[192.0.2.7:80]"),
            ("127.0.0.2:80", "[127.0.0.2:80]"),
            ("[::1]:80", "[[::1]:80]"),
            ("[::]:80", "[[::]:80]"),
        ] {
            assert_eq!(bound(address, |_| None).unwrap(), expected);
        }
    }

    #[test]
    fn a_machine_without_ipv6_has_one_socket() {
        let no_ipv6 = |address: SocketAddr| address.is_ipv6().then_some(io::ErrorKind::AddrNotAvailable);
        assert_eq!(bound("127.0.0.1:80", no_ipv6).unwrap(), "[127.0.0.1:80]");
    }

    #[test]
    fn a_port_that_is_taken_on_ipv6_is_in_use() {
        let taken = |address: SocketAddr| {
            (address.is_ipv6() && address.port() == 50_000).then_some(io::ErrorKind::AddrInUse)
        };
        let error = bound("127.0.0.1:50000", taken).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().contains("[::1]:50000"), "{error}");
        assert_eq!(bound("127.0.0.1:0", taken).unwrap(), "[127.0.0.1:50001, [::1]:50001]");
    }
}
