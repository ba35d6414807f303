//! The stream between TLS and hyper, which watches what passes.
//! Owns: noticing progress, the size of hyper's read buffer, and the answer to a head that is too large.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::buffers::{Buffers, READ_BUFFER_BYTES};
use super::handshake::{Stream, TLS_HANDSHAKE};
use super::pool::Place;
use super::small_reads::SmallReads;

/// How the responses begin that hyper gives by itself to a large head. They have no body.
const HEAD_REFUSALS: [&[u8]; 2] = [b"HTTP/1.1 414 ", b"HTTP/1.1 431 "];
/// What the client gets in their place, after the status.
const HEAD_REFUSAL_REST: &str = "Request Head Too Large\r\n\
    connection: close\r\n\
    content-type: text/plain; charset=utf-8\r\n\
    \r\n\
    the URL and the headers of a request may have 64 KiB, in 100 headers: POST the parameters of a long query as a form\n";

/// The stream of one connection.
pub(super) struct Socket {
    stream: Stream,
    place: Arc<Place>,
    /// What its place has reserved.
    buffers: Buffers,
    /// None for the first connections of a port, whose read buffers may grow.
    small_reads: Option<SmallReads>,
    /// Called if the first bytes are a TLS handshake. None after the first read.
    on_unexpected_tls: Option<Box<dyn FnOnce() + Send>>,
    /// What is not yet written of the refusal of a head. None if there is no refusal.
    refusal: Option<Vec<u8>>,
}

impl Socket {
    pub(super) fn new(
        stream: Stream,
        place: Arc<Place>,
        buffers: Buffers,
        on_unexpected_tls: Box<dyn FnOnce() + Send>,
    ) -> Self {
        let small_reads = (!place.is_among_first).then(SmallReads::new);
        Self {
            stream,
            place,
            buffers,
            small_reads,
            on_unexpected_tls: Some(on_unexpected_tls),
            refusal: None,
        }
    }

    /// Sends the refusal, and discards the rest of the request. Otherwise a client that still sends gets a reset.
    /// The timeout of the head limits this.
    fn poll_refuse(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.refusal.as_mut().filter(|rest| !rest.is_empty()) {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(rest.drain(..written)),
            }
        }
        ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;

        let mut discarded = [0; READ_BUFFER_BYTES];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let offered = buffer.remaining();
        let before = buffer.filled().len();
        let stream = Pin::new(&mut this.stream);
        let polled = match &mut this.small_reads {
            None => stream.poll_read(cx, buffer),
            Some(small_reads) => {
                let mut turn = this.place.turn.lock();
                ready!(turn.poll_may_read(cx));
                let polled = small_reads.poll_read(stream, cx, buffer);
                turn.record_read(buffer.filled().len() - before);
                polled
            }
        };

        let received = &buffer.filled()[before..];
        // A buffer that grows for a frame has the start of that frame already, and hyper offers only the rest.
        let mut buffers = Buffers {
            read_buffer_bytes: this.buffers.read_buffer_bytes.max(offered.next_power_of_two()),
            ..this.buffers
        };
        if !received.is_empty() {
            this.place.activity.received(received);
            if let Some(report) = this.on_unexpected_tls.take() {
                buffers.is_http2 = this.place.activity.is_http2();
                if received.starts_with(&TLS_HANDSHAKE) {
                    report();
                }
            }
        }
        if buffers != this.buffers {
            this.place.correct(this.buffers.bytes(), buffers.bytes());
            this.buffers = buffers;
        }
        polled
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(first) = slices.first()
            && let Some(status) = HEAD_REFUSALS.into_iter().find(|status| first.starts_with(status))
            && self.place.activity.waits_for_head()
        {
            self.refusal = Some([status, HEAD_REFUSAL_REST.as_bytes()].concat());
            return Poll::Ready(Ok(first.len()));
        }

        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices))?;
        self.place.activity.sent(written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.refusal.is_some() {
            return self.poll_refuse(cx);
        }
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
