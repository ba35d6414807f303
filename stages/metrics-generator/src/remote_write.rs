//! Sends the samples of a tick to one receiver, by Prometheus remote write:
//! `series -> batch -> request -> answer -> the next batch`.
//! Owns: the order of requests, repeating them, and which version of the protocol is spoken.
//! Does not own: what is counted, and remembering what was sent (checkpoints).
//! Guarantee: [`RemoteWrite::send`] ends when the receiver has written or refused each sample. A sample may be sent
//! again, with the same bits; receivers take that as the same sample.

mod answer;
mod aws;
mod batch;
mod encode;
#[cfg(test)]
pub(crate) mod fake_receiver;
mod fields;
mod health;
mod http_receiver;
mod metrics;
mod native_histogram;
mod protocol;
mod target;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use backon::BackoffBuilder;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info};
use vivace_api::generator::Failures;
use vivace_model::{Secret, TenantId, backoff, causes};
use vivace_runtime::{RefusalLog, configured_header};

use crate::receiver_name::spelled_out;
use crate::tick::Tick;

pub(crate) use self::batch::Batch;
pub(crate) use self::metrics::RemoteWriteMetrics;
pub use self::protocol::Protocol;
pub(crate) use self::target::TargetConfig;

use self::answer::{Refusal, Verdict, WriteResponse};
use self::batch::Sample;
use self::encode::encode;
use self::health::Health;
use self::http_receiver::HttpReceiver;
use self::metrics::TargetMetrics;

/// First and longest pause before a request is repeated, unless the receiver asks for a longer one.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Tenants whose samples are sent at a time, beside those that wait for the receiver.
const TENANTS_MAX: usize = 8;
/// How often the samples of a batch are halved to find those that the receiver refuses: enough to find two.
const HALVINGS_MAX: u32 = 24;
/// How often the request was sent before.
const RETRY_ATTEMPT: HeaderName = HeaderName::from_static("retry-attempt");

/// The label that tells the series of different slots apart.
const INSTANCE_LABEL: &str = "__metrics_gen_instance";

/// The transport of remote write requests.
#[async_trait]
pub(crate) trait Receiver: Send + Sync + fmt::Debug {
    /// Sends one request. An error means that there is no answer: the receiver may have written the samples or not.
    async fn post(
        &self,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<WriteResponse, Box<dyn Error + Send + Sync>>;
}

/// Whose samples are sent.
#[derive(Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) slot: u32,
    pub(crate) tenant: &'a TenantId,
    /// Headers of the tenant's requests.
    pub(crate) headers: &'a BTreeMap<String, Secret>,
    /// The label of exemplars that has the trace id.
    pub(crate) trace_id_label: &'a str,
}

/// A receiver of samples, and how requests reach it.
#[derive(Debug)]
pub(crate) struct RemoteWrite {
    target: TargetConfig,
    receiver: Arc<dyn Receiver>,
    metrics: TargetMetrics,
    /// The receiver does not know version 2.0.
    is_old: AtomicBool,
    health: Health,
    refusals: RefusalLog,
    last_refusal: Mutex<Option<String>>,
    /// One permit for each tenant whose samples are being sent.
    permits: Semaphore,
    /// Until when the receiver wants no requests of a tenant.
    pauses: Mutex<BTreeMap<TenantId, Instant>>,
}

/// What all requests for the samples of a tenant have in common.
struct Requests<'a> {
    tenant: &'a TenantId,
    /// The headers that name the tenant to the receiver.
    headers: HeaderMap,
    /// The permit is released while the tenant backs off, so that it blocks no others.
    permit: Mutex<Option<SemaphorePermit<'a>>>,
}

impl RemoteWrite {
    /// Prepares requests to the target; nothing is sent yet.
    ///
    /// # Errors
    /// Says what is wrong with the settings of the target.
    pub(crate) fn new(target: TargetConfig, metrics: &RemoteWriteMetrics) -> Result<Self, String> {
        let receiver = Arc::new(HttpReceiver::new(&target)?);
        Ok(Self::with_receiver(target, receiver, metrics))
    }

    /// As [`Self::new`], with a receiver that is reached in another way than by HTTP.
    pub(crate) fn with_receiver(
        target: TargetConfig,
        receiver: Arc<dyn Receiver>,
        metrics: &RemoteWriteMetrics,
    ) -> Self {
        let metrics = metrics.of(&target.name);
        Self {
            health: Health::new(target.name.clone(), metrics.up.clone()),
            metrics,
            target,
            receiver,
            is_old: AtomicBool::new(false),
            refusals: RefusalLog::of_lost_data("samples refused by a receiver of remote write"),
            last_refusal: Mutex::default(),
            permits: Semaphore::new(TENANTS_MAX),
            pauses: Mutex::default(),
        }
    }

    /// The name under which releases up to 0.7 stored its checkpoints. It may have a secret.
    pub(crate) fn old_name(&self) -> String {
        spelled_out(&self.target.url)
    }

    /// What went wrong.
    pub(crate) fn failures(&self) -> Failures {
        Failures {
            problem: self.health.problem(),
            refused_samples: self.metrics.refused_samples.get(),
            refusal: self.last_refusal.lock().clone(),
        }
    }

    /// Sends what a tenant has in a slot at a tick. Ends when the receiver has written or refused everything; while it
    /// is down, requests are repeated for ever. Dropping the future is safe: whoever sends the tick again sends the
    /// same. Returns whether there was anything to send.
    ///
    /// `next_batch` fills a batch until it is full and returns whether there is more.
    pub(crate) async fn send(
        &self,
        origin: &Origin<'_>,
        tick: Tick,
        next_batch: &mut (dyn FnMut(&mut Batch) -> bool + Send),
    ) -> bool {
        // Nobody closes the semaphore.
        let permit = Mutex::new(self.permits.acquire().await.ok());
        let requests =
            self.headers(origin).map(|headers| Requests { tenant: origin.tenant, headers, permit });
        let mut identity = BTreeMap::from([(INSTANCE_LABEL.to_owned(), format!("slot-{}", origin.slot))]);
        if !self.target.tenant_label.is_empty() {
            identity.insert(self.target.tenant_label.clone(), origin.tenant.to_string());
        }
        let mut sending = FuturesUnordered::new();
        let (mut has_more, mut has_sent) = (true, false);
        while has_more || !sending.is_empty() {
            if !has_more || sending.len() >= self.target.requests_max.max(1) {
                sending.next().await;
                continue;
            }
            let mut batch =
                Batch::new(tick.at, &identity, &self.target.external_labels, origin.trace_id_label);
            has_more = next_batch(&mut batch);
            match &requests {
                _ if batch.is_empty() => {}
                Ok(requests) => {
                    has_sent = true;
                    batch.put_histograms_last();
                    sending.push(self.send_batch(requests, batch));
                }
                // Without them the samples could get to another tenant.
                Err(reason) => self.refused(origin.tenant, &Refusal::unsent(batch.samples().len(), reason)),
            }
        }
        has_sent
    }

    /// The headers that tell the receiver whose samples these are.
    fn headers(&self, origin: &Origin<'_>) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        if self.target.multi_tenancy && !self.target.has_header(TenantId::HEADER) {
            let id = HeaderValue::from_str(origin.tenant.as_str()).map_err(|error| error.to_string())?;
            headers.insert(TenantId::HEADER, id);
        }
        for (name, value) in origin.headers {
            let Some((name, value)) = configured_header(name, value.reveal()) else {
                return Err(format!("the header {name:?} of the tenant cannot be sent"));
            };
            headers.insert(name, value);
        }
        Ok(headers)
    }

    async fn send_batch(&self, requests: &Requests<'_>, batch: Batch) {
        let tenant = requests.tenant;
        // Boundaries go first, as receivers need a series in order. They get their own request: a receiver that has
        // this tick already refuses them, which must not cost the other samples.
        for refusal in self.send_samples(requests, &batch, batch.boundaries()).await {
            let Refusal { samples, reason, .. } = refusal;
            debug!(%tenant, samples, reason, "beginnings and ends of series refused");
        }
        for refusal in self.send_samples(requests, &batch, batch.samples()).await {
            self.refused(tenant, &refusal);
        }
    }

    /// Sends samples of a batch; returns what was refused. Some receivers refuse a whole request for one bad sample, so
    /// it is halved until the bad ones are alone. Native histograms go apart, as some receivers take none.
    async fn send_samples(&self, requests: &Requests<'_>, batch: &Batch, samples: &[Sample]) -> Vec<Refusal> {
        let mut refusals = Vec::new();
        let mut halvings = 0;
        let (numbers, histograms) =
            samples.split_at(samples.partition_point(|sample| !sample.is_histogram()));
        let mut parts = VecDeque::from([numbers, histograms]);
        while let Some(part) = parts.pop_front() {
            if part.is_empty() {
                continue;
            }
            match self.write(requests, batch, part).await {
                None => {
                    self.metrics.samples.inc_by(part.len() as u64);
                }
                Some(refusal) if refusal.may_hit_good_ones && part.len() > 1 && halvings < HALVINGS_MAX => {
                    halvings += 1;
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([first, second]);
                }
                Some(refusal) => {
                    self.metrics.samples.inc_by(part.len().saturating_sub(refusal.samples) as u64);
                    refusals.push(refusal);
                }
            }
        }
        refusals
    }

    /// Sends a request until the receiver has decided on its samples; returns what it refused.
    async fn write(&self, requests: &Requests<'_>, batch: &Batch, samples: &[Sample]) -> Option<Refusal> {
        let mut pauses = backoff::exponential(PAUSE_MIN, PAUSE_MAX).build();
        let mut failures = 0_u32;
        loop {
            self.wait_for_turn(requests).await;
            let protocol =
                if self.is_old.load(Ordering::Relaxed) { Protocol::V1 } else { self.target.protocol };
            let mut headers = requests.headers.clone();
            protocol.add_headers(&mut headers);
            if failures > 0 {
                headers.insert(RETRY_ATTEMPT, failures.into());
            }
            let started = Instant::now();
            let answer = self.receiver.post(headers, encode(batch, samples, protocol).into()).await;
            self.metrics.seconds.observe(started.elapsed().as_secs_f64());
            let (pause, reason) = match answer {
                Ok(answer) => match answer.verdict(protocol, samples.len()) {
                    Verdict::Decided(refusal) => {
                        self.health.answered();
                        return refusal;
                    }
                    Verdict::OldReceiver => {
                        if !self.is_old.swap(true, Ordering::Relaxed) {
                            info!(receiver = self.target.name, "the receiver knows remote write 1.0 only");
                        }
                        continue;
                    }
                    Verdict::Later(pause) => (pause, answer.to_string()),
                },
                Err(error) => (Duration::ZERO, causes(&*error)),
            };
            failures += 1;
            self.metrics.retries.inc();
            self.health.failed(requests.tenant, failures, &reason);
            requests.permit.lock().take();
            if !pause.is_zero() {
                self.pauses.lock().insert(requests.tenant.clone(), Instant::now() + pause);
            }
            sleep(pauses.next().unwrap_or(PAUSE_MAX)).await;
        }
    }

    /// Waits if the receiver has asked for a pause, also when that was for an earlier tick.
    async fn wait_for_turn(&self, requests: &Requests<'_>) {
        let until = self.pauses.lock().get(requests.tenant).copied();
        if let Some(until) = until {
            requests.permit.lock().take();
            sleep_until(until).await;
            self.pauses.lock().retain(|_, until| *until > Instant::now());
        }
    }

    fn refused(&self, tenant: &TenantId, refusal: &Refusal) {
        self.metrics.refused_samples.inc_by(refusal.samples as u64);
        let reason = format!("{}, tenant {tenant}: {}", self.target.name, refusal.reason);
        self.refusals.note(refusal.status.as_u16(), &reason);
        *self.last_refusal.lock() = Some(reason);
    }
}

#[cfg(test)]
mod tests;
