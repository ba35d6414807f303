//! Blocks for the unit tests.

use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, UnixNanos};

/// A midnight.
pub(crate) const NOW: UnixNanos = UnixNanos::from_secs(1_779_494_400);

/// A block of this age. The age also chooses one of three tenants, and one of two partitions.
pub(crate) fn block(hours: u32, bytes: u64) -> BlockMeta {
    let made = NOW.before(Duration::from_secs(3600) * hours);
    BlockMeta {
        id: BlockId::new(made, [0; 10]),
        tenant: format!("team-{}", hours % 3).parse().unwrap(),
        date: made.date(),
        partition: Partition(hours % 2),
        sharding: Sharding::all(2),
        incarnation: 0,
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        rows: 1,
        traces: 1,
        bytes,
        start_min: made,
        end_max: made,
        created: made,
        kept_minutes: vivace_ledger::Hint(0),
        backlog_seconds: vivace_ledger::Hint(0),
    }
}
