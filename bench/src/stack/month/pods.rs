//! The services of a team and their pods, which come and go.

use vivace_model::time_units::{HOUR, SECOND};
use vivace_proto::otlp::resource::Resource;
use vivace_testkit::attribute;

use crate::stack::dice::Dice;

/// The first services of each shape, so that both get the same questions.
pub(super) const SHOP_SERVICES: [&str; 8] =
    ["frontend", "cart", "checkout", "payment", "inventory", "shipping", "recommendation", "email"];
/// How far the clock of one pod is behind.
pub(super) const CLOCK_ERROR: u64 = 45 * SECOND;

const REPLICAS: u64 = 4;
const SERVICES_PER_NAMESPACE: usize = 3;
/// Each service is deployed at this interval, which replaces all its pods.
const RELEASE_EVERY: u64 = 12 * HOUR;
/// Each pod is also moved to another node at this interval.
const MOVE_EVERY: u64 = 7 * HOUR;
/// SDKs send a batch at this interval, so traces cross the borders of blocks.
const BATCH_SECONDS: u64 = 5;
const LATE_BATCHES_ONE_IN: u64 = 2000;
pub(super) const UPLOAD_DELAY_SECONDS_MAX: u64 = 20 * 60;

/// One running instance of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Pod {
    service: usize,
    replica: u64,
    release: u64,
    moves: u64,
}

impl Pod {
    /// The pod of a service that serves a trace which begins at `time`.
    pub(super) fn serving(service: usize, trace_seed: u64, time: u64) -> Self {
        let replica = Dice::of(&[trace_seed, service as u64]).below(REPLICAS);

        // Services and pods take turns, so that not everything changes at once.
        let release_phase = Dice::of(&[service as u64]).below(RELEASE_EVERY);
        let move_phase = Dice::of(&[service as u64, replica]).below(MOVE_EVERY);
        Self {
            service,
            replica,
            release: (time + release_phase) / RELEASE_EVERY,
            moves: (time + move_phase) / MOVE_EVERY,
        }
    }

    /// How far its clock is behind.
    pub(super) fn clock_error(self) -> u64 {
        let is_wrong = self.replica == 0 && SHOP_SERVICES.get(self.service) == Some(&"payment");
        if is_wrong { CLOCK_ERROR } else { 0 }
    }

    /// The second in which a span arrives that has ended at `time`. It is always a later one.
    pub(super) fn arrival_second(self, time: u64) -> u64 {
        let phase = (self.service as u64 + self.replica) % BATCH_SECONDS;
        let batch = (time / SECOND + phase) / BATCH_SECONDS + 1;
        let sent = batch * BATCH_SECONDS - phase;

        let mut dice = Dice::of(&[self.service as u64, self.replica, batch]);
        if dice.one_in(LATE_BATCHES_ONE_IN) {
            return sent + dice.below(UPLOAD_DELAY_SECONDS_MAX - BATCH_SECONDS);
        }
        sent
    }

    pub(super) fn resource(self) -> Resource {
        let name = service_name(self.service);
        let namespace = format!("team-{}", self.service / SERVICES_PER_NAMESPACE);
        let language = ["nodejs", "go", "java", "python"][self.service % 4];

        let replica_set = Dice::of(&[self.service as u64, self.release]).below(1 << 36);
        let mut dice = Dice::of(&[self.service as u64, self.replica, self.release, self.moves]);
        let attributes = vec![
            attribute("service.name", name.as_str()),
            attribute("service.namespace", "shop"),
            attribute("service.version", format!("2.{}.0", self.release % 1000)),
            attribute("service.instance.id", format!("{:016x}{:016x}", dice.number(), dice.number())),
            attribute("deployment.environment.name", "production"),
            attribute("telemetry.sdk.name", "opentelemetry"),
            attribute("telemetry.sdk.language", language),
            attribute("telemetry.sdk.version", "1.38.0"),
            attribute("host.name", format!("ip-10-0-16-{}.eu-central-1.compute.internal", dice.below(12))),
            attribute("k8s.namespace.name", namespace),
            attribute("k8s.deployment.name", name.as_str()),
            attribute("k8s.pod.name", format!("{name}-{replica_set:09x}-{:05x}", dice.below(1 << 20))),
            attribute("cloud.region", "eu-central-1"),
            attribute("process.pid", dice.below(400) as i64),
        ];
        Resource { attributes, ..Resource::default() }
    }
}

pub(super) fn service_name(service: usize) -> String {
    match SHOP_SERVICES.get(service) {
        Some(name) => (*name).to_owned(),
        None => format!("service-{service:03}"),
    }
}
