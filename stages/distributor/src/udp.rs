//! Jaeger's agent protocol: one batch of spans in each UDP packet, and no answer.
//! Owns: the queue between the socket and the log, and counting what is dropped.
//! Guarantee: a packet that was read is stored or counted as dropped. The socket is read while the log appends, and one
//! append takes all packets that have come meanwhile.

mod kernel;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use bytes::Bytes;
use futures::future::join_all;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;
use vivace_model::{TenantId, backoff};

use self::kernel::KernelDrops;
use crate::error::RequestError;
use crate::format::Format;
use crate::intake::{Checked, Intake, Message};
use crate::metrics::IngestOutcome;

/// No UDP packet is larger.
const PACKET_BYTES_MAX: usize = 1 << 16;
/// Packets that wait for the log, and most packets of one append. Their memory is that of requests.
const QUEUE_PACKETS_MAX: usize = 2048;
/// Pauses between the attempts of an append. Senders cannot retry.
const APPEND_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_millis(50), Duration::from_secs(1));
const APPEND_RETRIES_MAX: usize = 5;
/// Interval of asking the kernel what it has dropped, while packets come.
const ASK_KERNEL_EVERY: Duration = Duration::from_secs(5);
/// Pause after the socket has failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// At shutdown, the socket counts as empty after this time without a packet.
const DRAIN_PAUSE: Duration = Duration::from_millis(1);

/// One UDP port.
#[derive(Debug)]
pub(crate) struct UdpPort {
    intake: Arc<Intake>,
    sockets: Vec<UdpSocket>,
    format: Format,
    /// None while multi-tenancy is off.
    tenant: Option<TenantId>,
}

impl UdpPort {
    pub(crate) fn new(intake: Arc<Intake>, sockets: Vec<UdpSocket>, format: Format) -> Self {
        sockets.iter().for_each(kernel::enlarge_buffer);
        let tenant = intake.config.jaeger_udp_tenant.clone().unwrap_or_default();
        let tenant = intake.multitenancy_enabled.then_some(tenant);
        Self { intake, sockets, format, tenant }
    }

    /// Serves until `stop`, then stores what has arrived, within the grace period.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let (queue, queued) = mpsc::channel(QUEUE_PACKETS_MAX);
        let receivers =
            join_all(self.sockets.iter().map(|socket| self.receive(socket, queue.clone(), &stop)));
        drop(queue);
        let work = async { tokio::join!(receivers, self.store(queued)) };
        let grace = async {
            stop.cancelled().await;
            sleep(self.intake.config.shutdown_grace).await;
        };
        tokio::select! {
            biased;
            (_, ()) = work => {}
            () = grace => warn!("UDP packets are dropped: the log has not taken them within the grace period"),
        }
    }

    async fn receive(&self, socket: &UdpSocket, queue: mpsc::Sender<Checked>, stop: &CancellationToken) {
        let mut packet = vec![0; PACKET_BYTES_MAX];
        let mut kernel = KernelDrops::of(socket);
        let mut ask_kernel = interval(ASK_KERNEL_EVERY);
        ask_kernel.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_received = false;
        let mut bytes = 0;

        loop {
            tokio::select! {
                biased; // each branch is safe to drop
                () = stop.cancelled() => break,
                _ = ask_kernel.tick() => if std::mem::take(&mut has_received) {
                    let advice = "the receive buffer of the socket was full; raise net.core.rmem_max";
                    self.dropped("receive_buffer", kernel.new_drops().await, &advice);
                },
                received = socket.recv(&mut packet) => match received {
                    Ok(length) => {
                        self.enqueue(&packet[..length], &queue).await;
                        has_received = true;
                        bytes += length;
                    }
                    Err(error) => {
                        self.dropped("socket", 1, &error);
                        sleep(FAILURE_PAUSE).await;
                    }
                },
            }
            // Translating is not waiting: without this, neither `store` nor other tasks would get their turn.
            if bytes >= PACKET_BYTES_MAX {
                bytes = 0;
                yield_now().await;
            }
        }
        for _ in 0..QUEUE_PACKETS_MAX {
            let Ok(Ok(length)) = timeout(DRAIN_PAUSE, socket.recv(&mut packet)).await else { break };
            self.enqueue(&packet[..length], &queue).await;
        }
    }

    async fn enqueue(&self, packet: &[u8], queue: &mpsc::Sender<Checked>) {
        let Ok(place) = queue.try_reserve() else { return self.refused(&RequestError::LogFull, 1) };
        let bytes = Bytes::copy_from_slice(packet);
        let message = Message { bytes, format: self.format, tenant: self.tenant.clone(), can_wait: false };
        match self.intake.check(message).await {
            Ok(checked) => place.send(checked),
            Err(error) => self.refused(&error, 1),
        }
    }

    async fn store(&self, mut queued: mpsc::Receiver<Checked>) {
        let mut packets = Vec::new();
        while queued.recv_many(&mut packets, QUEUE_PACKETS_MAX).await > 0 {
            if let Err(error) = self.append(&packets).await {
                self.refused(&error, packets.len() as u64);
                packets.clear();
            }
            for packet in packets.drain(..) {
                self.count(IngestOutcome::of(&self.intake.acknowledge(packet)), 1);
            }
        }
    }

    async fn append(&self, packets: &[Checked]) -> Result<(), RequestError> {
        (|| self.intake.append(packets)).retry(APPEND_PAUSES.with_max_times(APPEND_RETRIES_MAX)).await
    }

    fn count(&self, outcome: IngestOutcome, packets: u64) {
        self.intake.metrics.requests_ended(self.format.protocol(), outcome, packets);
    }

    fn refused(&self, error: &RequestError, packets: u64) {
        self.count(error.outcome(), packets);
        self.dropped(error.outcome().name(), packets, error);
    }

    fn dropped(&self, reason: &'static str, packets: u64, cause: &dyn Display) {
        if packets == 0 {
            return;
        }
        let protocol = self.format.protocol();
        self.intake.metrics.dropped(protocol, reason, packets);
        if self.intake.warnings.is_due(reason) {
            warn!(
                protocol = protocol.name(),
                reason,
                error = cause.to_string(),
                "UDP packets are dropped, and their senders do not learn of it. The metric \
                 vivace_distributor_dropped_packets_total counts them; this is logged once an hour for each reason"
            );
        }
    }
}
