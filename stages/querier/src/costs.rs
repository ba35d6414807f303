//! What a job cost, for the caller: reads of blocks, and processor time.

use std::time::Duration;

use vivace_block::ReadStats;
use vivace_compute::ReadCosts;
use vivace_model::nanos;
use vivace_proto::internal::JobCosts;

/// The costs of reading a block, and of decoding it.
pub(crate) fn of_block(ReadStats { costs, cpu, .. }: ReadStats) -> Option<JobCosts> {
    let ReadCosts { store_requests, store_bytes, memcached_bytes, disk_bytes, memory_bytes } = costs;
    Some(JobCosts { store_requests, store_bytes, memcached_bytes, disk_bytes, memory_bytes, cpu: nanos(cpu) })
}

/// Processor time for everything else.
pub(crate) fn of_work(cpu: Duration) -> Option<JobCosts> {
    Some(JobCosts { cpu: nanos(cpu), ..JobCosts::default() })
}
