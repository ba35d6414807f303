//! Gives hyper its input in pieces that fit into its first read buffer, because that buffer never shrinks again.
//! Owns: the size of a read, and splitting the DATA frames of HTTP/2. Does not own: checking frames (hyper).
//!
//! HTTP/1 doubles its buffer whenever a read fills it. HTTP/2 enlarges its buffer for a whole frame, and a server
//! cannot ask for frames below 16 KiB.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use super::activity::HTTP2_PREFACE;
use super::buffers::READ_BUFFER_BYTES;

/// The head of a frame: three bytes of length, its type, its flags, and four bytes of stream (RFC 9113, 4.1).
const HEAD_BYTES: usize = 9;
const DATA: u8 = 0;
const END_STREAM: u8 = 1;
/// The largest payload that a client may send. Hyper has to see a larger one, to refuse it.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The largest payload that fits into the read buffer with its head.
const PIECE_BYTES_MAX: usize = READ_BUFFER_BYTES - HEAD_BYTES;

/// How far the input of a connection has been passed on.
#[derive(Debug)]
pub(super) struct SmallReads {
    /// What has to arrive before the connection is known to have frames.
    preface: &'static [u8],
    /// Bytes that pass unchanged before the next head. Without frames, they never end.
    passing_bytes: usize,
    /// The head of what is left of the client's frame, as far as it has arrived.
    head: Vec<u8>,
    /// What hyper has not read yet of the head of a piece.
    piece_head: Vec<u8>,
}

impl SmallReads {
    pub(super) const fn new() -> Self {
        Self {
            preface: HTTP2_PREFACE,
            passing_bytes: HTTP2_PREFACE.len(),
            head: Vec::new(),
            piece_head: Vec::new(),
        }
    }

    /// Reads from `stream` as [`AsyncRead::poll_read`] does.
    pub(super) fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.passing_bytes == 0 && self.piece_head.is_empty() {
            if let Ok(head) = self.head[..].try_into() {
                self.begin_piece(head);
                break;
            }
            let mut rest = [0; HEAD_BYTES];
            let mut rest = ReadBuf::new(&mut rest[self.head.len()..]);
            ready!(stream.as_mut().poll_read(cx, &mut rest))?;
            if rest.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.head.extend(rest.filled());
        }

        if !self.piece_head.is_empty() {
            let length = self.piece_head.len().min(buffer.remaining());
            buffer.put_slice(self.piece_head.drain(..length).as_slice());
            return Poll::Ready(Ok(()));
        }

        let before = buffer.filled().len();
        ready!(read_at_most(stream.as_mut(), cx, buffer, self.passing_bytes.min(PIECE_BYTES_MAX)))?;
        let received = &buffer.filled()[before..];
        self.passing_bytes -= received.len();
        if let Some(rest) = self.preface.strip_prefix(received) {
            self.preface = rest;
        } else if !self.preface.is_empty() {
            (self.preface, self.passing_bytes) = (&[], usize::MAX);
            // HTTP/1 also doubles its buffer for a head that takes two reads.
            if let Poll::Ready(read) = read_at_most(stream, cx, buffer, PIECE_BYTES_MAX - HTTP2_PREFACE.len())
            {
                read?;
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Begins to pass on the frame with this head, or its first piece. Padded frames are rare, and stay whole.
    fn begin_piece(&mut self, head: [u8; HEAD_BYTES]) {
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let is_split = kind == DATA
            && flags <= END_STREAM
            && (PIECE_BYTES_MAX + 1..=PAYLOAD_BYTES_MAX).contains(&length);
        if !is_split {
            self.passing_bytes = length;
            self.piece_head.append(&mut self.head);
            return;
        }

        let data_head = |length: usize, flags: u8| {
            let [.., high, middle, low] = length.to_be_bytes();
            [high, middle, low, DATA, flags].into_iter().chain(stream)
        };
        self.passing_bytes = length / length.div_ceil(PIECE_BYTES_MAX);
        self.piece_head.extend(data_head(self.passing_bytes, 0));
        self.head = data_head(length - self.passing_bytes, flags).collect();
    }
}

fn read_at_most(
    stream: Pin<&mut impl AsyncRead>,
    cx: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
    bytes_max: usize,
) -> Poll<io::Result<()>> {
    let mut part = ReadBuf::new(buffer.initialize_unfilled_to(bytes_max.min(buffer.remaining())));
    ready!(stream.poll_read(cx, &mut part))?;
    let length = part.filled().len();
    buffer.advance(length);
    Poll::Ready(Ok(()))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    /// What hyper reads of `input`, if that arrives in parts of `sent_max` bytes and hyper offers `offered` bytes.
    async fn passed(input: &[u8], sent_max: usize, offered: usize) -> Vec<u8> {
        let (mut client, mut server) = duplex(sent_max);
        let send = async move { client.write_all(input).await.unwrap() };
        let receive = async {
            let mut reads = SmallReads::new();
            let mut output = Vec::new();
            let mut buffer = vec![0; offered];
            loop {
                let mut buffer = ReadBuf::new(&mut buffer);
                poll_fn(|cx| reads.poll_read(Pin::new(&mut server), cx, &mut buffer)).await.unwrap();
                assert!(buffer.filled().len() < READ_BUFFER_BYTES);
                if buffer.filled().is_empty() {
                    return output;
                }
                output.extend(buffer.filled());
            }
        };
        tokio::join!(send, receive).1
    }

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 1, 3], payload].concat()
    }

    #[tokio::test]
    async fn only_plain_data_frames_are_split_however_the_bytes_arrive() {
        let payload: Vec<u8> = (0..=250).cycle().take(PAYLOAD_BYTES_MAX + 1).collect();
        let headers = 1;
        let padded = 8;
        let whole = [
            HTTP2_PREFACE.to_vec(),
            frame(headers, 0, &payload[..10_000]),
            frame(DATA, 0, &[]),
            frame(DATA, 0, &payload[..PIECE_BYTES_MAX]),
            frame(DATA, padded, &payload[..10_000]),
            frame(DATA, 0, &payload),
        ]
        .concat();
        let input =
            [whole.clone(), frame(DATA, END_STREAM, &payload[..16_384]), frame(DATA, 0, b"x")].concat();
        let expected = [
            whole,
            frame(DATA, 0, &payload[..5461]),
            frame(DATA, 0, &payload[5461..10_922]),
            frame(DATA, END_STREAM, &payload[10_922..16_384]),
            frame(DATA, 0, b"x"),
        ]
        .concat();
        let http1 = [&b"P"[..], &input].concat();

        for (sent_max, offered) in [(1 << 20, 1 << 20), (1, 100), (100, 1), (7, 5)] {
            assert!(passed(&input, sent_max, offered).await == expected, "{sent_max} {offered}");
            assert!(passed(&http1, sent_max, offered).await == http1, "{sent_max} {offered}");
        }
    }
}
