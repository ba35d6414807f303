//! The two requests of memcached's text protocol that the cache needs, over IPv4 or IPv6.
//! Guarantee: whatever a server answers, it takes a bounded amount of memory for each key.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

/// No entry is larger.
const VALUE_BYTES_MAX: usize = 1 << 20;
const LINE_BYTES_MAX: u64 = 1024;
/// Keys that are sent before answers are read. More could fill the buffers of both directions.
const KEYS_AT_ONCE: usize = 128;

/// A connection. It cannot be used after an error.
pub(super) struct Connection(BufStream<TcpStream>);

impl Connection {
    pub(super) async fn open(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufStream::new(stream)))
    }

    /// The values of these keys, in their order.
    pub(super) async fn get(&mut self, keys: &[String]) -> io::Result<Vec<Option<Bytes>>> {
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunks(KEYS_AT_ONCE) {
            for key in keys {
                self.0.write_all(format!("mg {key} v\r\n").as_bytes()).await?;
            }
            self.0.flush().await?;
            for _ in keys {
                values.push(self.value().await?);
            }
        }
        Ok(values)
    }

    pub(super) async fn set(&mut self, key: &str, value: &[u8], seconds: u32) -> io::Result<()> {
        let head = format!("set {key} 0 {seconds} {}\r\n", value.len());
        for part in [head.as_bytes(), value, b"\r\n"] {
            self.0.write_all(part).await?;
        }
        self.0.flush().await?;
        self.expect("STORED").await
    }

    async fn value(&mut self) -> io::Result<Option<Bytes>> {
        let line = self.line().await?;
        if line == "EN" {
            return Ok(None);
        }
        let length = line.strip_prefix("VA ").and_then(|length| length.parse().ok());
        let length = length.filter(|length| *length <= VALUE_BYTES_MAX).ok_or_else(|| unexpected(&line))?;
        let mut value = vec![0; length];
        self.0.read_exact(&mut value).await?;
        self.expect("").await?;
        Ok(Some(value.into()))
    }

    async fn expect(&mut self, expected: &str) -> io::Result<()> {
        let line = self.line().await?;
        if line == expected { Ok(()) } else { Err(unexpected(&line)) }
    }

    async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if (&mut self.0).take(LINE_BYTES_MAX).read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(line.strip_suffix('\n').ok_or_else(|| unexpected(&line))?.trim_end().to_owned())
    }
}

fn unexpected(line: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("memcached answers {line:?}"))
}
