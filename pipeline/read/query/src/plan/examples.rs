//! Work for tests that care only for its kind and its priority.

use std::sync::Arc;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::reach::Reach;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};

use super::work::{RowGroupWindow, SpanPart, SpanScan, Summaries, TracePart, TraceScan, Work};

/// A block of one span that ended at this time.
pub(super) fn block(end: u64) -> BlockMeta {
    let end = UnixNanos(end);
    BlockMeta {
        id: BlockId::new(end, [0; 10]),
        tenant: TenantId::default(),
        date: end.date(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        incarnation: 0,
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        rows: 1,
        traces: 1,
        bytes: 1000,
        start_min: end,
        end_max: end,
        created: end,
        kept_minutes: vivace_ledger::Hint(0),
        backlog_seconds: vivace_ledger::Hint(0),
    }
}

pub(crate) const fn recent() -> Work {
    Work::Recent { during: None }
}

/// Scans a block that ends at this time.
pub(crate) fn scan(end: u64) -> Work {
    Work::Spans(SpanScan { blocks: vec![Arc::new(block(end))], part: SpanPart::All })
}

/// Scans the full traces of an older window that ends at this time.
pub(crate) fn tentative(end: u64) -> Work {
    let part = TracePart::Window(RowGroupWindow { first: UnixNanos(0), last: Some(UnixNanos(end)) });
    Work::FullTraces(TraceScan { blocks: vec![Arc::new(block(end))], out_of_range: Vec::new(), part })
}

/// Reads a trace that lasts at most `seconds`.
pub(crate) const fn named(seconds: u64) -> Work {
    let duration_max = Duration::from_secs(seconds);
    let part = TracePart::Named { id: Vec::new(), time: UnixNanos(0)..UnixNanos(1), duration_max };
    Work::FullTraces(TraceScan { blocks: Vec::new(), out_of_range: Vec::new(), part })
}

/// Scans an hour whose traces last at most `seconds`.
pub(crate) const fn bounded_hour(seconds: u64) -> Work {
    let duration_max = Some(Duration::from_secs(seconds));
    let part = TracePart::Slowest { time: UnixNanos(0)..UnixNanos(1), duration_max };
    Work::FullTraces(TraceScan { blocks: Vec::new(), out_of_range: Vec::new(), part })
}

pub(crate) const fn summaries() -> Work {
    Work::Summaries(Summaries {
        ids: Vec::new(),
        reach: Reach::Near,
        blocks: Vec::new(),
        out_of_range: Vec::new(),
    })
}
