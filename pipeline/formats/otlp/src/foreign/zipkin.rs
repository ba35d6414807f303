//! A span of Zipkin, of either version. `json`, `protobuf` and `thrift` read it; `v1` and `v2` say what becomes of it.

pub(super) mod json;
mod packed;
pub(super) mod protobuf;
mod resource_keys;
pub(super) mod thrift;
mod v1;
mod v2;

use std::net::IpAddr;

use vivace_model::UnixNanos;
use vivace_model::span_time::start_at_arrival;

use super::fault::Outcome;
use super::head::{Code, Head};
use super::memory::{Budget, List};
use super::request::Request;
use super::tags::{ERROR, Tags, Text, Value};

/// The attribute of a span that does not say when it starts.
const START_ABSENT: &[u8] = b"otel.zipkin.absentField.startTime";

/// Which rules apply. The collector's differ a little between the encodings of v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V1Json,
    V1Thrift,
    V2,
}

/// The span that is being read.
struct Span<'a> {
    head: Head<'a>,
    annotations: List<'a, Annotation<'a>>,
    /// Only in v1.
    binary_annotations: List<'a, BinaryAnnotation<'a>>,
    /// Only in v2.
    local: Endpoint<'a>,
    /// Only in v2.
    remote: Endpoint<'a>,
    tags: Tags<'a>,
    resource: Tags<'a>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Endpoint<'a> {
    service: Text<'a>,
    ipv4: Value<'a>,
    ipv6: Value<'a>,
    port: i64,
}

#[derive(Debug, Default)]
struct Annotation<'a> {
    nanos: i128,
    value: Text<'a>,
    /// Only in v1.
    endpoint: Endpoint<'a>,
}

#[derive(Debug, Default)]
struct BinaryAnnotation<'a> {
    key: Text<'a>,
    value: Value<'a>,
    endpoint: Endpoint<'a>,
}

impl<'a> Span<'a> {
    fn new(budget: Budget<'a>) -> Self {
        Self {
            head: Head::default(),
            annotations: List::new(budget),
            binary_annotations: List::new(budget),
            local: Endpoint::default(),
            remote: Endpoint::default(),
            tags: Tags::new(budget),
            resource: Tags::new(budget),
        }
    }

    fn clear(&mut self) {
        (self.head, self.local, self.remote) = Default::default();
        self.annotations.clear();
        self.binary_annotations.clear();
        self.tags.clear();
        self.resource.clear();
    }

    fn add(&mut self, version: Version, request: &mut Request<'a>) -> Outcome {
        match version {
            Version::V1Json | Version::V1Thrift => v1::add(self, version, request),
            Version::V2 => v2::add(self, request),
        }
    }
}

impl<'a> Endpoint<'a> {
    /// Pushes it as the other side of a span.
    fn push_as_peer(&self, tags: &mut Tags<'a>) -> Outcome {
        if !self.service.is_empty() {
            tags.push(b"service.peer.name", Value::Text(self.service.clone()))?;
        }
        self.push_address(b"network.peer.address", b"net.peer.port", tags)
    }

    /// Pushes its address, IPv6 rather than IPv4, and its port.
    fn push_address(
        &self,
        address_key: &'static [u8],
        port_key: &'static [u8],
        tags: &mut Tags<'a>,
    ) -> Outcome {
        let ipv6 = self.ipv6.text().and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        match (ipv6, &self.ipv6, &self.ipv4) {
            (Some(address), ..) => tags.push(address_key, Value::Address(address))?,
            (None, Value::None, Value::None) => {}
            (None, Value::None, address) | (None, address, _) => tags.push(address_key, address.clone())?,
        }
        if self.port > 0 { tags.push(port_key, Value::Int(self.port)) } else { Ok(()) }
    }
}

/// Gives a span without any time that of its arrival, and a failure without a message the text of the tag `error`.
fn complete<'a>(head: &mut Head<'a>, tags: &Tags<'a>, arrival: UnixNanos) {
    if head.start <= 0 && head.duration == 0 {
        head.start = start_at_arrival(arrival).into();
    }
    if head.code == Code::Error && head.message.is_empty() {
        head.message = tags.text(ERROR);
    }
}

/// An address of 4 or 16 bytes. Others stay bytes.
fn address(bytes: &[u8]) -> Value<'_> {
    let ipv4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    match ipv4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)) {
        Ok(address) => Value::Address(address),
        Err(_) if bytes.is_empty() => Value::None,
        Err(_) => Value::Bytes(bytes.into()),
    }
}
