//! Partitions without an owner that answers.
//! Owns: that only the first queries wait for such an owner, or for a new one.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivace_model::{Offset, Partition};

/// For how long an owner that cannot be reached is not asked, unless it announces itself again. Each attempt may take
/// a timeout, and Kafka needs about as long to give the partition to another one.
const GONE_FOR: Duration = Duration::from_secs(15);

/// The outages of all partitions. `version` is that of the owner's announcement: a new one begins a new outage.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<HashMap<Partition, Outage>>);

#[derive(Clone, Copy, Debug)]
struct Outage {
    version: Option<Offset>,
    since: Instant,
    /// The owner is not asked before this time.
    gone_until: Instant,
}

impl Outages {
    /// When the owner first failed to answer.
    pub(super) fn since(&self, partition: Partition, version: Option<Offset>) -> Instant {
        self.update(partition, version, |_| {}).since
    }

    /// Notes that the connection to the owner has failed.
    pub(super) fn gone(&self, partition: Partition, version: Option<Offset>) {
        self.update(partition, version, |outage| outage.gone_until = Instant::now() + GONE_FOR);
    }

    pub(super) fn is_gone(&self, partition: Partition, version: Option<Offset>) -> bool {
        let outage = self.0.lock().get(&partition).copied();
        outage.is_some_and(|outage| outage.version == version && Instant::now() < outage.gone_until)
    }

    pub(super) fn ended(&self, partition: Partition) {
        self.0.lock().remove(&partition);
    }

    fn update(
        &self,
        partition: Partition,
        version: Option<Offset>,
        change: impl FnOnce(&mut Outage),
    ) -> Outage {
        let now = Instant::now();
        let new = Outage { version, since: now, gone_until: now };

        let mut outages = self.0.lock();
        let outage = outages.entry(partition).or_insert(new);
        if outage.version != version {
            *outage = new;
        }

        change(outage);
        *outage
    }
}
