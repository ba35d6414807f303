//! The spans of one sample shop at an even rate of span time, generated while they are sent.
//! Guarantee: equal arguments give equal requests, every trace is complete, and memory does not grow with the spans.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_sample::{Options, Shop};

use crate::send::request_id;
use crate::{LoadOptions, Payload, send};

/// Spans of a trace of the shop, about.
pub(crate) const TRACE_SPANS: u64 = 15;
/// Spans that are generated at once.
const PAYLOAD_SPANS: u64 = 150_000;
/// Traces whose spans are counted, about.
const SAMPLED_TRACES: u64 = 1000;

/// Who sends the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Batches {
    /// 300 spans of several resources.
    Collector,
    /// Some dozen spans of one resource.
    Sdk,
}

impl Batches {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Collector => "from collectors",
            Self::Sdk => "from SDKs",
        }
    }
}

/// A stream of requests.
#[derive(Debug)]
pub(crate) struct Traffic {
    shop: Shop,
    batches: Batches,
    /// When the first trace begins, in nanoseconds since the epoch.
    start: u64,
    /// Span time that passes per span.
    span_nanos: u64,
    spans_wanted: u64,
    /// Spans so far. In the end there are some more than requested, which complete the last traces.
    pub(crate) spans: u64,
    /// Number of spans by trace id, of some traces of all ages.
    pub(crate) sampled: BTreeMap<[u8; 16], usize>,
    /// The `request.id` of a trace in the middle.
    pub(crate) request_id: Option<String>,
}

impl Traffic {
    /// `spans` spans, `rate` per second, the last of which start at about `end` (nanoseconds since the epoch).
    pub(crate) fn new(spans: u64, rate: u64, end: u64) -> Self {
        Self::seeded(Options::default().seed, spans, rate, end)
    }

    /// As [`Self::new`], with other traces for each seed.
    pub(crate) fn seeded(seed: u64, spans: u64, rate: u64, end: u64) -> Self {
        let span_nanos = 1_000_000_000 / rate.max(1);
        let start = end.saturating_sub(spans.saturating_mul(span_nanos));
        let trace_interval = Duration::from_nanos(span_nanos * TRACE_SPANS);
        let shop = Shop::new(Options { seed, start, trace_interval, ..Options::default() });
        Self {
            shop,
            batches: Batches::Collector,
            start,
            span_nanos,
            spans_wanted: spans,
            spans: 0,
            sampled: BTreeMap::new(),
            request_id: None,
        }
    }

    pub(crate) fn in_batches(self, batches: Batches) -> Self {
        Self { batches, ..self }
    }

    /// About when its next spans start.
    pub(crate) const fn time(&self) -> u64 {
        self.start + self.spans * self.span_nanos
    }

    /// The next requests, until they have `spans` spans; none at the end.
    pub(crate) fn next_payload(&mut self, spans: u64) -> Option<Payload> {
        if self.spans >= self.spans_wanted {
            return None;
        }
        let mut payload = Payload::default();
        let until = self.spans_wanted.min(self.spans + spans);
        while self.spans < until {
            // The shop's own pace is random, and would miss the end by minutes.
            self.shop.set_time(self.time());
            let request = self.shop.next_request();
            self.add(request, &mut payload);
        }
        if self.spans >= self.spans_wanted {
            self.shop.drain().into_iter().for_each(|request| self.add(request, &mut payload));
        }
        Some(payload)
    }

    fn add(&mut self, request: ExportTraceServiceRequest, payload: &mut Payload) {
        let one_in = u128::from(self.spans_wanted.div_ceil(TRACE_SPANS * SAMPLED_TRACES));
        for span in request.resource_spans.iter().flat_map(|r| &r.scope_spans).flat_map(|s| &s.spans) {
            self.spans += 1;
            payload.spans += 1;
            if self.request_id.is_none() && self.spans > self.spans_wanted / 2 {
                self.request_id = request_id(span);
            }
            let id = <[u8; 16]>::try_from(span.trace_id.as_slice()).ok();
            if let Some(id) = id.filter(|id| u128::from_be_bytes(*id).is_multiple_of(one_in)) {
                *self.sampled.entry(id).or_default() += 1;
            }
        }
        match self.batches {
            Batches::Collector => payload.push(&request),
            Batches::Sdk => {
                for resource in request.resource_spans {
                    payload.push(&ExportTraceServiceRequest { resource_spans: vec![resource] });
                }
            }
        }
    }

    /// Sends all requests to an OTLP gRPC endpoint, as fast as it accepts them.
    pub(crate) async fn send(self, endpoint: String) -> Result<Self> {
        self.send_with(&LoadOptions::to(endpoint)).await
    }

    pub(crate) async fn send_with(mut self, options: &LoadOptions) -> Result<Self> {
        let mut next = self.next_payload(PAYLOAD_SPANS);
        while let Some(payload) = next {
            let generating = tokio::task::spawn_blocking(move || (self.next_payload(PAYLOAD_SPANS), self));
            send(&Arc::new(payload), options).await?;
            (next, self) = generating.await?;
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const END: u64 = 1_767_225_600 * SECOND;

    #[test]
    fn spans_fill_their_time_and_sampled_traces_are_counted_across_payloads() {
        let mut traffic = Traffic::new(6000, 100, END);
        let payloads: Vec<_> = std::iter::from_fn(|| traffic.next_payload(2000)).collect();
        assert_eq!(payloads.len(), 3);
        let spans: Vec<_> = (payloads.iter().flat_map(|payload| &payload.requests))
            .flat_map(|bytes| ExportTraceServiceRequest::decode(bytes.clone()).unwrap().resource_spans)
            .flat_map(|resource| resource.scope_spans)
            .flat_map(|scope| scope.spans)
            .collect();
        assert_eq!(spans.len() as u64, traffic.spans);
        // So few traces are all sampled.
        assert_eq!(traffic.sampled.values().sum::<usize>(), spans.len());
        assert_eq!(traffic.sampled.len(), spans.iter().filter(|span| span.parent_span_id.is_empty()).count());
        let starts = || spans.iter().map(|span| span.start_time_unix_nano);
        assert_eq!(starts().min(), Some(END - 60 * SECOND));
        assert!(starts().max().unwrap().abs_diff(END) < 10 * SECOND);
    }
}
