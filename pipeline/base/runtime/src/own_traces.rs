//! Self-tracing: traces of Vivace itself, sent by OTLP to any receiver, also to Vivace.
//! Owns: which requests are traced, the queue of finished spans, and sending them.
//! Does not own: the steps in a trace. Whoever does one makes a span of it with `tracing`, as in
//! `work.instrument(info_span!("step", bytes = 7_i64))`; numbers that are not `i64` become text.
//! Guarantee: no work waits for spans to be sent, and sending them makes no new ones.

mod context;
mod requests;
mod sender;

use std::convert::Infallible;
use std::time::Duration;

use axum::http::HeaderMap;
use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    Sampler, SamplingResult, SdkTracer, SdkTracerProvider, ShouldSample, SpanData, SpanProcessor,
};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::level_filters::LevelFilter;
use tracing::{Metadata, Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::registry::LookupSpan;

use self::sender::Sender;
use crate::Dependency;

pub(crate) use self::context::add_current;
pub use self::requests::traced;
pub use self::sender::ConnectReceiver;

/// Value of the attribute `service.namespace` of all own spans, by which they are recognised. Our crates begin with it,
/// too.
pub const OWN_NAMESPACE: &str = "vivace";

/// Longest text of an attribute.
const TEXT_BYTES_MAX: usize = 1024;
/// Attribute of spans that are not sent.
const LEFT_OUT: &str = "vivace.left_out";
/// Spans that wait: some megabytes.
const WAITING_SPANS_MAX: usize = 4096;

/// What is traced, as what, and where it is sent.
#[derive(Debug)]
pub struct OwnTracesOptions {
    /// Name of the service, which processes with the same stages share.
    pub service: String,
    /// The instance id of the process within its service.
    pub instance: String,
    /// Its version.
    pub version: &'static str,
    /// Part of the requests to trace, from 0 to 1, if their callers do not decide.
    pub ratio: f64,
    /// Headers of the requests that send spans.
    pub headers: HeaderMap,
    /// The receiver's name in errors: its setting and its URL.
    pub receiver: String,
    /// Connects to the receiver.
    pub connect: ConnectReceiver,
}

/// The traces of this process. Spans are recorded from [`init_telemetry`](crate::init_telemetry) on, and sent by
/// [`Self::run`].
#[derive(Debug)]
pub struct OwnTraces {
    tracer: SdkTracer,
    lost: Counter,
    sender: Sender,
}

impl OwnTraces {
    /// Creates the tracer and the sender of its spans.
    #[must_use]
    pub fn new(options: OwnTracesOptions) -> Self {
        let OwnTracesOptions { service, instance, version, ratio, headers, receiver, connect } = options;
        let lost = Counter::default();
        let (finished, spans) = mpsc::channel(WAITING_SPANS_MAX);
        let queue = SpanQueue { spans: finished, lost: lost.clone() };
        // The builder also takes attributes from the usual variable, `OTEL_RESOURCE_ATTRIBUTES`.
        let resource = Resource::builder()
            .with_attributes([
                KeyValue::new("service.name", service),
                KeyValue::new("service.namespace", OWN_NAMESPACE),
                KeyValue::new("service.instance.id", instance),
                KeyValue::new("service.version", version),
            ])
            .build();
        let sender = Sender::new(spans, resource, headers, receiver, connect, lost.clone());
        Self { tracer: tracer(queue, ratio), lost, sender }
    }

    /// Registers the number of spans lost.
    pub fn register(&self, registry: &mut Registry) {
        let help =
            "Spans of self-traces that were lost: too many waited, or their receiver did not take them";
        registry.register("vivace_own_spans_lost", help, self.lost.clone());
    }

    /// Sends the spans until shutdown, and the last ones then, for a short time.
    ///
    /// # Errors
    /// None: what cannot be sent is lost.
    pub async fn run(self, receiver: Dependency, stop: CancellationToken) -> Result<(), Infallible> {
        self.sender.run(receiver, stop).await;
        Ok(())
    }

    /// Records the spans of our crates.
    pub(crate) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        let is_ours = |metadata: &Metadata<'_>| {
            let is_recorded = metadata.is_span() && *metadata.level() <= LevelFilter::INFO;
            is_recorded && metadata.target().starts_with(OWN_NAMESPACE)
        };
        tracing_opentelemetry::layer()
            .with_tracer(self.tracer.clone())
            .with_context_activation(false)
            .with_location(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            .with_filter(filter_fn(is_ours).with_max_level_hint(LevelFilter::INFO))
    }
}

fn tracer(queue: SpanQueue, ratio: f64) -> SdkTracer {
    let root = RequestsOnly(Sampler::TraceIdRatioBased(ratio));
    let provider = SdkTracerProvider::builder()
        .with_sampler(Sampler::ParentBased(Box::new(root)))
        .with_span_processor(queue)
        .build();
    provider.tracer(OWN_NAMESPACE)
}

/// Whether the current span will be sent.
#[must_use]
pub fn is_traced() -> bool {
    Span::current().context().span().span_context().is_sampled()
}

/// Truncates a caller's string for an attribute: spans wait in memory, and a receiver limits their size, too.
#[must_use]
pub fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Leaves a span out of its trace, after all. It must have no children, or they must be left out, too.
pub fn leave_out(span: &Span) {
    span.set_attribute(LEFT_OUT, true);
}

/// Samples the traces that begin with a request. Work in the background has none, though it takes the same steps.
#[derive(Clone, Debug)]
struct RequestsOnly(Sampler);

impl ShouldSample for RequestsOnly {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let sampler = if *kind == SpanKind::Server { &self.0 } else { &Sampler::AlwaysOff };
        sampler.should_sample(parent, trace_id, name, kind, attributes, links)
    }
}

/// Where finished spans enter the queue in which they wait to be sent. It counts those that do not fit.
#[derive(Debug)]
struct SpanQueue {
    spans: mpsc::Sender<SpanData>,
    lost: Counter,
}

impl SpanProcessor for SpanQueue {
    fn on_start(&self, _span: &mut opentelemetry_sdk::trace::Span, _context: &Context) {}

    fn on_end(&self, span: SpanData) {
        let is_left_out = span.attributes.iter().any(|attribute| attribute.key.as_str() == LEFT_OUT);
        if !is_left_out && self.spans.try_send(span).is_err() {
            self.lost.inc();
        }
    }

    /// The sender does that at shutdown.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _timeout: Duration) -> OTelSdkResult {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
