//! Content encodings, and decompression that stops at a limit.

use std::fmt;
use std::io::{self, BufRead, Cursor, Read};

use axum::http::HeaderValue;
use bytes::{Buf, Bytes};
use flate2::bufread::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};

use crate::error::RequestError;
use crate::request_memory::RequestPermit;

/// How a body is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Gzip,
    Zstd,
    /// zlib or raw deflate: senders use `deflate` for both.
    Deflate,
    /// A single block or framed: senders use `snappy` for both.
    Snappy,
    /// Framed.
    Lz4,
}

impl Encoding {
    /// From `content-encoding` or `grpc-encoding`.
    pub(crate) fn of_header(value: Option<&HeaderValue>) -> Result<Self, RequestError> {
        let Some(value) = value else {
            return Ok(Self::Identity);
        };
        match value.as_bytes().trim_ascii().to_ascii_lowercase().as_slice() {
            b"" | b"identity" | b"none" => Ok(Self::Identity),
            b"gzip" | b"x-gzip" => Ok(Self::Gzip),
            b"zstd" => Ok(Self::Zstd),
            b"deflate" | b"zlib" => Ok(Self::Deflate),
            b"snappy" | b"x-snappy-framed" => Ok(Self::Snappy),
            b"lz4" => Ok(Self::Lz4),
            name => Err(RequestError::Encoding(String::from_utf8_lossy(name).into_owned())),
        }
    }

    /// Some of Zipkin's senders declare gzip for an uncompressed body.
    pub(crate) fn unless_plain(self, body: &[u8]) -> Self {
        if self == Self::Gzip && !body.starts_with(GZIP_START) { Self::Identity } else { self }
    }
}

/// Smallest step of decompression.
const STEP_MIN: usize = 16 * 1024;
/// Largest first step, based on the size that the sender claims.
const STEP_FIRST_MAX: usize = 1024 * 1024;
/// Zstandard windows of 8 MiB must be supported (RFC 8878), whatever the size of a request.
const ZSTD_WINDOW_LOG_MIN: u32 = 23;
/// What the encoder's highest normal level uses; more is only ever asked for on purpose.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// How gzip begins.
const GZIP_START: &[u8] = b"\x1f\x8b";
/// How framed Snappy begins.
const SNAPPY_FRAMED: &[u8] = b"\xff\x06\x00\x00sNaPpY";

/// A decompression that can be paused.
pub(crate) struct Inflate {
    source: Source,
    out: Vec<u8>,
    max: usize,
    compressed: usize,
    step: usize,
    /// How often plain bytes are in memory: the window of Zstandard may hold all of them, too.
    copies: usize,
}

enum Source {
    Stream(Box<dyn Read + Send>),
    /// Must be decompressed at once; it has the decompressed size.
    SnappyBlock(Bytes),
}

impl fmt::Debug for Inflate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inflate").field("compressed", &self.compressed).field("out", &self.out.len()).finish()
    }
}

impl Inflate {
    /// Decompresses `bytes`, whose memory is reserved already, to at most `max` bytes.
    pub(crate) fn new(encoding: Encoding, bytes: Bytes, max: usize) -> Result<Self, RequestError> {
        let compressed = bytes.len();
        let promised = match encoding {
            // A gzip file ends with its plain size.
            Encoding::Gzip => bytes.last_chunk::<4>().map_or(0, |size| u32::from_le_bytes(*size) as usize),
            Encoding::Identity => compressed,
            Encoding::Zstd | Encoding::Deflate | Encoding::Snappy | Encoding::Lz4 => 4 * compressed,
        };
        // One more, to see the end in the first step.
        let step = promised.clamp(STEP_MIN, STEP_FIRST_MAX) + 1;
        let source = match encoding {
            Encoding::Snappy if !bytes.starts_with(SNAPPY_FRAMED) => Source::SnappyBlock(bytes),
            _ => Source::Stream(decoder(encoding, bytes, max).map_err(RequestError::Decompress)?),
        };
        let copies = if encoding == Encoding::Zstd { 2 } else { 1 };
        Ok(Self { source, out: Vec::new(), max, compressed, step, copies })
    }

    /// Continues until the end, or until there are `pause` bytes. Returns the plain bytes at the end; `permit` covers
    /// exactly these then.
    pub(crate) fn run(
        &mut self,
        pause: usize,
        permit: &mut RequestPermit,
    ) -> Result<Option<Bytes>, RequestError> {
        let source = match &mut self.source {
            Source::Stream(source) => source,
            Source::SnappyBlock(block) => return snappy_block(block, self.max, pause, permit),
        };
        loop {
            if self.out.len() >= pause {
                return Ok(None);
            }
            let step = self.step.min(self.max + 1 - self.out.len());
            permit.grow(self.copies * step)?;
            self.out.reserve_exact(step);
            let mut part = source.by_ref().take(step as u64);
            let read = part.read_to_end(&mut self.out).map_err(RequestError::Decompress)?;
            if self.out.len() > self.max {
                return Err(RequestError::TooLargePlain { max: self.max });
            }
            if read < step {
                let plain = std::mem::take(&mut self.out);
                permit.shrink_to(plain.capacity());
                return Ok(Some(Bytes::from(plain)));
            }
            self.step = self.out.len().max(STEP_MIN);
        }
    }
}

/// As [`Inflate::run`], of a single block.
fn snappy_block(
    block: &[u8],
    max: usize,
    pause: usize,
    permit: &mut RequestPermit,
) -> Result<Option<Bytes>, RequestError> {
    let wrong = |error: snap::Error| RequestError::Decompress(error.into());
    let length = snap::raw::decompress_len(block).map_err(wrong)?;
    if length > max {
        return Err(RequestError::TooLargePlain { max });
    }
    if length >= pause {
        return Ok(None);
    }
    permit.grow(length)?;
    let plain = snap::raw::Decoder::new().decompress_vec(block).map_err(wrong)?;
    permit.shrink_to(plain.capacity());
    Ok(Some(Bytes::from(plain)))
}

fn decoder(encoding: Encoding, bytes: Bytes, max: usize) -> io::Result<Box<dyn Read + Send>> {
    fn zstd(bytes: impl BufRead + Send + 'static, max: usize) -> io::Result<Box<dyn Read + Send>> {
        let mut decoder = zstd::stream::read::Decoder::with_buffer(bytes)?;
        // A few bytes could otherwise ask for a window of 2 GiB.
        let log = usize::BITS - max.leading_zeros();
        decoder.window_log_max(log.clamp(ZSTD_WINDOW_LOG_MIN, ZSTD_WINDOW_LOG_MAX))?;
        Ok(Box::new(decoder))
    }
    let bytes = Cursor::new(bytes);
    Ok(match encoding {
        Encoding::Identity => Box::new(bytes),
        Encoding::Gzip => Box::new(MultiGzDecoder::new(bytes)),
        Encoding::Zstd => zstd(bytes, max)?,
        Encoding::Deflate => {
            let bytes = bytes.into_inner();
            Box::new(Deflated { state: Decompress::new(is_zlib(&bytes)), bytes, ended: false })
        }
        Encoding::Snappy => Box::new(snap::read::FrameDecoder::new(bytes)),
        Encoding::Lz4 => Box::new(Lz4Frames(lz4_flex::frame::FrameDecoder::new(bytes))),
    })
}

/// Whether it begins as zlib does (RFC 1950): with method 8, and a check that makes two bytes a multiple of 31.
fn is_zlib(bytes: &[u8]) -> bool {
    let Some(start) = bytes.first_chunk::<2>() else { return false };
    start[0] & 0x0f == 8 && u16::from_be_bytes(*start) % 31 == 0
}

/// Reads one frame after the other. The crate's reader stops at the end of each frame and continues at the next call.
struct Lz4Frames(lz4_flex::frame::FrameDecoder<Cursor<Bytes>>);

impl Read for Lz4Frames {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let before = self.0.get_ref().position();
            let read = self.0.read(out)?;
            let input = self.0.get_ref();
            let at_end = input.position() >= input.get_ref().len() as u64;
            if read > 0 || out.is_empty() || at_end || input.position() == before {
                return Ok(read);
            }
        }
    }
}

/// Reads a deflated stream. Where its end is missing that is an error, which flate2's own readers keep to themselves.
struct Deflated {
    bytes: Bytes,
    state: Decompress,
    ended: bool,
}

impl Read for Deflated {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while !self.ended && !out.is_empty() {
            let (total_in, total_out) = (self.state.total_in(), self.state.total_out());
            let status = self.state.decompress(&self.bytes, out, FlushDecompress::None)?;
            let (taken, given) = (self.state.total_in() - total_in, self.state.total_out() - total_out);
            self.bytes.advance(taken as usize);
            self.ended = status == Status::StreamEnd;
            if given > 0 {
                return Ok(given as usize);
            }
            if taken == 0 && !self.ended {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use prometheus_client::metrics::gauge::Gauge;

    use super::*;
    use crate::request_memory::governor;

    fn gzip(plain: &[u8]) -> Bytes {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap().into()
    }

    fn zstd(plain: &[u8]) -> Bytes {
        zstd::encode_all(plain, 3).unwrap().into()
    }

    /// In every encoding that senders use, with either form of those that have two.
    fn compressed(plain: &[u8]) -> [(Encoding, Bytes); 7] {
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::default());
        zlib.write_all(plain).unwrap();
        let mut deflate = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
        deflate.write_all(plain).unwrap();
        let mut framed = snap::write::FrameEncoder::new(Vec::new());
        framed.write_all(plain).unwrap();
        // The frame's header is written with the first byte only.
        let framed = if plain.is_empty() { SNAPPY_FRAMED.to_vec() } else { framed.into_inner().unwrap() };
        let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
        lz4.write_all(plain).unwrap();
        [
            (Encoding::Gzip, gzip(plain)),
            (Encoding::Zstd, zstd(plain)),
            (Encoding::Deflate, zlib.finish().unwrap().into()),
            (Encoding::Deflate, deflate.finish().unwrap().into()),
            (Encoding::Snappy, snap::raw::Encoder::new().compress_vec(plain).unwrap().into()),
            (Encoding::Snappy, framed.into()),
            (Encoding::Lz4, lz4.finish().unwrap().into()),
        ]
    }

    fn inflate(encoding: Encoding, bytes: Bytes, max: usize) -> (Result<Bytes, RequestError>, i64) {
        let gauge = Gauge::default();
        let mut permit = RequestPermit::new(&governor(1 << 30), gauge.clone());
        permit.grow(bytes.len()).unwrap();
        let result = Inflate::new(encoding, bytes, max)
            .and_then(|mut inflate| inflate.run(usize::MAX, &mut permit))
            .map(|plain| plain.expect("no pause"));
        (result, gauge.get())
    }

    #[test]
    fn what_was_compressed_comes_back_and_is_held() {
        for size in [0, 1, 1000, STEP_MIN, STEP_MIN + 1, 300_000, 3_000_000] {
            let plain: Vec<u8> = (0..size).map(|i| (i / 7) as u8).collect();
            for (encoding, bytes) in compressed(&plain) {
                let (result, held) = inflate(encoding, bytes, size);
                assert_eq!(result.unwrap(), plain, "{encoding:?} {size}");
                assert!(held >= size as i64);
            }
        }
    }

    #[test]
    fn frames_that_follow_each_other_are_one_body() {
        for ((encoding, first), (_, second)) in compressed(b"one, ").into_iter().zip(compressed(b"two")) {
            if matches!(encoding, Encoding::Gzip | Encoding::Zstd | Encoding::Lz4) {
                let (result, _) = inflate(encoding, [first, second].concat().into(), 1000);
                assert_eq!(result.unwrap(), "one, two", "{encoding:?}");
            }
        }
    }

    #[test]
    fn bombs_stop_at_the_limit() {
        let plain = vec![0; 50 << 20];
        for (encoding, bytes) in compressed(&plain) {
            let (result, held) = inflate(encoding, bytes.clone(), 1 << 20);
            assert!(matches!(result, Err(RequestError::TooLargePlain { .. })), "{encoding:?}");
            let copies = if encoding == Encoding::Zstd { 2 } else { 1 };
            assert!(held <= copies * ((1 << 20) + 1) + bytes.len() as i64, "{held}");
        }
    }

    #[test]
    fn exactly_the_limit_is_taken() {
        let plain = vec![3; 70_000];
        for (encoding, bytes) in compressed(&plain) {
            assert!(inflate(encoding, bytes.clone(), 70_000).0.is_ok());
            assert!(inflate(encoding, bytes, 69_999).0.is_err());
        }
    }

    #[test]
    fn a_paused_decompression_goes_on() {
        let plain: Vec<u8> = (0..500_000).map(|i| (i / 3) as u8).collect();
        // Gzip says how long it will be, and is done in one step.
        for (encoding, bytes) in compressed(&plain).into_iter().skip(1) {
            let mut permit = RequestPermit::new(&governor(1 << 30), Gauge::default());
            let mut inflate = Inflate::new(encoding, bytes, 1 << 20).unwrap();
            assert_eq!(inflate.run(1000, &mut permit).unwrap(), None, "{encoding:?}");
            assert_eq!(inflate.run(usize::MAX, &mut permit).unwrap().unwrap(), plain, "{encoding:?}");
        }
    }

    #[test]
    fn garbage_and_cut_input_is_refused() {
        let noise: Vec<u8> = (0..5000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        let cut = compressed(&noise).map(|(encoding, bytes)| (encoding, bytes.slice(..bytes.len() / 2)));
        let garbage =
            compressed(&noise).map(|(encoding, _)| (encoding, Bytes::from_static(b"\xffnot compressed")));
        for (encoding, bytes) in cut.into_iter().chain(garbage) {
            let refused = inflate(encoding, bytes, 1 << 20).0;
            assert!(matches!(refused, Err(RequestError::Decompress(_))), "{encoding:?}: {refused:?}");
        }
    }

    #[test]
    fn a_huge_zstd_window_is_refused() {
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(30).unwrap();
        encoder.write_all(&[1; 100]).unwrap();
        let bytes = Bytes::from(encoder.finish().unwrap());
        assert!(matches!(inflate(Encoding::Zstd, bytes, 1 << 20).0, Err(RequestError::Decompress(_))));
    }

    #[test]
    fn headers_name_encodings() {
        let of = |text: &'static str| Encoding::of_header(Some(&HeaderValue::from_static(text)));
        assert_eq!(Encoding::of_header(None).unwrap(), Encoding::Identity);
        assert_eq!(of("GZIP").unwrap(), Encoding::Gzip);
        assert_eq!(of("zstd").unwrap(), Encoding::Zstd);
        assert_eq!((of("zlib").unwrap(), of("deflate").unwrap()), (Encoding::Deflate, Encoding::Deflate));
        assert_eq!(
            (of("snappy").unwrap(), of("x-snappy-framed").unwrap()),
            (Encoding::Snappy, Encoding::Snappy)
        );
        assert_eq!(of("lz4").unwrap(), Encoding::Lz4);
        assert_eq!(of("identity").unwrap(), Encoding::Identity);
        assert!(matches!(of("br"), Err(RequestError::Encoding(name)) if name == "br"));
    }
}
