//! Encodes answers of searches as response bodies.
//! Owns: the size limit, checked while encoding, and the memory of the body until it was sent.
//! Does not own: the formats (`json`, protobuf).

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use serde::Serialize;
use vivace_memory::{Governor, MemoryExhausted, Part, Permit};
use vivace_model::ByteSize;
use vivace_query::{QueryError, compute};

use crate::api::Api;

/// Answers are encoded, sent and released in chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;

/// Encodes an answer of our own routes as JSON, unless it is too large.
pub async fn encode_json(answer: impl Serialize + Send + 'static, api: &Api) -> Result<Response, QueryError> {
    let mut encoded = Encoded::new(&api.memory, api.config.answer_bytes_max);
    let encode = move || {
        let written = serde_json::to_writer(&mut encoded, &answer);
        written.map_err(|_| encoded.failure()).map(|()| encoded.into_body())
    };
    let body = compute(encode).await?;
    Ok((StatusCode::OK, [(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// Refuses an answer that is too large.
pub fn check_size(bytes: usize, most: ByteSize) -> Result<(), QueryError> {
    if bytes <= most.as_usize() {
        return Ok(());
    }
    Err(too_large(&format!("of {bytes} bytes "), most))
}

fn too_large(size: &str, most: ByteSize) -> QueryError {
    QueryError::TooLarge(format!(
        "answer {size}is larger than the limit of {most} (VIVACE_QUERY_FRONTEND_ANSWER_BYTES_MAX); ask for less"
    ))
}

/// An encoded answer. It grows in chunks, so it is never copied.
#[derive(Debug)]
pub struct Encoded {
    chunks: VecDeque<Chunk>,
    bytes: usize,
    most: ByteSize,
    /// Each chunk gets its share.
    memory: Permit,
    short: Option<MemoryExhausted>,
}

/// Releases its memory after it was sent.
#[derive(Debug)]
struct Chunk {
    bytes: Vec<u8>,
    memory: Permit,
}

impl Encoded {
    /// An empty answer that may grow to `most`.
    pub fn new(governor: &Arc<Governor>, most: ByteSize) -> Self {
        let memory = governor.empty(Part::Answers);
        Self { chunks: VecDeque::new(), bytes: 0, most, memory, short: None }
    }

    /// Why encoding failed.
    pub fn failure(&self) -> QueryError {
        self.short.map_or_else(|| too_large("", self.most), QueryError::Memory)
    }

    /// Reserves memory, then adds the chunk that `make` returns.
    pub fn add(&mut self, bytes: usize, make: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
        if let Err(short) = self.memory.grow(bytes) {
            self.short = Some(short);
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let chunk = Chunk { bytes: make(), memory: self.memory.split(bytes) };
        self.bytes += chunk.bytes.len();
        self.chunks.push_back(chunk);
        Ok(())
    }

    /// A body that releases the memory of each chunk once that is sent.
    pub fn into_body(mut self) -> Body {
        if let Some(last) = self.chunks.back_mut() {
            last.bytes.shrink_to_fit();
            last.memory.shrink_to(last.bytes.capacity());
        }
        Body::new(self)
    }
}

impl Write for Encoded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes + bytes.len() > self.most.as_usize() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let room = |chunk: &Chunk| chunk.bytes.capacity() - chunk.bytes.len();
        if self.chunks.back().is_none_or(|last| room(last) == 0) {
            self.add(CHUNK_BYTES, || Vec::with_capacity(CHUNK_BYTES))?;
        }
        let last = self.chunks.back_mut().expect("one was added if there was none");
        let fits = room(last).min(bytes.len());
        last.bytes.extend_from_slice(&bytes[..fits]);
        self.bytes += fits;
        Ok(fits)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl HttpBody for Encoded {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let chunk = self.chunks.pop_front().map(Bytes::from_owner);
        self.bytes -= chunk.as_ref().map_or(0, Bytes::len);
        Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.chunks.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes as u64)
    }
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures::StreamExt;
    use vivace_memory::Shares;

    use super::*;
    use crate::error::ErrorStatus;

    #[tokio::test]
    async fn an_answer_ends_where_the_limit_is() {
        let memory = Governor::unlimited();
        let mut encoded = Encoded::new(&memory, ByteSize(1000));
        encoded.write_all(&[1; 600]).unwrap();
        assert!(encoded.write_all(&[2; 401]).is_err());
        assert_eq!(encoded.failure().status(), 422);
        assert!(encoded.failure().text().contains("ANSWER_BYTES_MAX"), "{}", encoded.failure());
        encoded.write_all(&[3; 400]).unwrap();
        let body = encoded.into_body();
        assert_eq!(body.size_hint().exact(), Some(1000));
        assert_eq!(memory.used(Part::Answers), 1000, "it holds memory until it was sent");
        assert_eq!(to_bytes(body, 1000).await.unwrap(), [[1; 600].as_slice(), &[3; 400]].concat());
        assert_eq!(memory.used(Part::Answers), 0);
    }

    #[tokio::test]
    async fn chunks_release_memory_as_they_are_sent() {
        let memory = Governor::unlimited();
        let mut encoded = Encoded::new(&memory, ByteSize::mib(1));
        encoded.write_all(&[1; 3 * CHUNK_BYTES]).unwrap();
        let mut body = encoded.into_body().into_data_stream();
        for left in [2, 1, 0] {
            assert_eq!(body.next().await.unwrap().unwrap().len(), CHUNK_BYTES);
            assert_eq!(memory.used(Part::Answers), left * CHUNK_BYTES);
        }
        assert!(body.next().await.is_none());
    }

    #[test]
    fn an_answer_that_does_not_fit_beside_its_source_is_too_large() {
        let memory = Governor::new(Shares::exact(1 << 20, &[(Part::Answers, 1 << 20, 0)]));
        let query = vivace_model::TenantContext::new("a");
        let _source = query.enter(|| memory.reserve(Part::Answers, 900 << 10)).unwrap();
        let mut encoded = query.enter(|| Encoded::new(&memory, ByteSize::mib(64)));

        encoded.write_all(&[0; 2 * CHUNK_BYTES]).unwrap_err();
        assert_eq!(encoded.failure().status(), 422);
    }

    #[test]
    fn an_answer_ends_where_memory_does() {
        let memory = Governor::new(Shares::exact(1 << 20, &[(Part::Answers, 1 << 20, 0)]));
        let other = memory.reserve(Part::Answers, 900 << 10).unwrap();
        let mut encoded = Encoded::new(&memory, ByteSize::mib(64));
        let failed = (0..100).find_map(|_| encoded.write_all(&[0; 8 << 10]).err());
        // One chunk fits beside the other answer.
        assert!(failed.is_some());
        assert_eq!(encoded.bytes, CHUNK_BYTES);
        assert_eq!(memory.used(Part::Answers), (900 << 10) + CHUNK_BYTES);
        assert_eq!(encoded.failure().status(), 429);
        drop((encoded, other));
        assert_eq!(memory.used(Part::Answers), 0);
    }
}
