//! Opens the connections of one channel.
//! Owns: how soon a peer that is gone is noticed. Packets to a deleted pod or a lost machine often get no answer.
//! Guarantee: requests that wait for the same connection wait for one timeout together. A channel would connect for
//! each in turn, so that the thirtieth waited for thirty.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::client::TlsStream;

use crate::Tls;

/// Timeout of a new connection; within a cluster it takes a millisecond, however busy the peer is.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of the TLS handshake, which needs the peer's processor.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// For how long after a timeout connecting fails at once.
const SILENT_FOR: Duration = Duration::from_secs(1);
/// A connection ends if the peer's kernel acknowledges nothing for this long. A busy process does not delay that.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(2);

/// Remembers until when its peer counts as silent. Clones share that.
#[derive(Clone, Debug, Default)]
pub(super) struct Dialer(Arc<Mutex<Option<Instant>>>);

impl Dialer {
    pub(super) async fn plain(self, address: Uri) -> io::Result<TcpStream> {
        let address = address.authority().map(ToString::to_string).unwrap_or_default();
        let stream = self.within(CONNECT_TIMEOUT, TcpStream::connect(address)).await?;
        stream.set_nodelay(true)?;
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
        Ok(stream)
    }

    pub(super) async fn secure(self, address: Uri, tls: Tls) -> io::Result<TlsStream<TcpStream>> {
        let stream = self.clone().plain(address).await?;
        self.within(HANDSHAKE_TIMEOUT, tls.connect(stream)).await
    }

    async fn within<T>(&self, limit: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let silent = || io::Error::new(io::ErrorKind::TimedOut, "no answer to the attempt to connect");
        if self.0.lock().is_some_and(|until| Instant::now() < until) {
            return Err(silent());
        }
        timeout(limit, step).await.unwrap_or_else(|_| {
            *self.0.lock() = Some(Instant::now() + SILENT_FOR);
            Err(silent())
        })
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use futures::future::join_all;
    use socket2::{SockFilter, SockRef};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tower::ServiceExt;

    use super::*;
    use crate::GrpcClient;

    /// Lets a socket drop all packets, as if its pod were gone.
    fn silence(socket: &SockRef<'_>) {
        const RETURN: u16 = 6;
        socket.attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)]).expect("this user may filter a socket");
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root on some kernels, for a socket filter"]
    async fn requests_to_a_silent_peer_share_one_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        silence(&SockRef::from(&listener));
        let channel = GrpcClient::default().channel(listener.local_addr().unwrap()).unwrap();
        let request = || channel.clone().oneshot(axum::http::Request::new(tonic::body::Body::empty()));
        for _ in 0..2 {
            let started = Instant::now();
            assert!(join_all((0..40).map(|_| request())).await.iter().all(Result::is_err));
            assert_eq!(started.elapsed().as_secs(), CONNECT_TIMEOUT.as_secs());
            tokio::time::sleep(SILENT_FOR).await;
        }
    }

    #[tokio::test]
    #[ignore = "needs root on some kernels, for a socket filter"]
    async fn a_connection_ends_when_its_peer_falls_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let mut stream = Dialer::default().plain(address).await.unwrap();
        let (peer, _) = listener.accept().await.unwrap();
        silence(&SockRef::from(&peer));
        stream.write_all(b"ping").await.unwrap();
        // By itself, the kernel tries for a quarter of an hour.
        let error = timeout(Duration::from_mins(2), stream.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
