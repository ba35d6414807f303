//! Where a test can make the querier fail: when a job begins, when it reads a block, and when its answer is ready. An
//! error looks like an unreachable querier; a panic ends the job.

use vivace_runtime::FailPoint;

pub(crate) static STARTED: FailPoint = FailPoint::new("querier.started");
/// The data is the path of the block.
pub(crate) static READING: FailPoint = FailPoint::new("querier.reading");
pub(crate) static ANSWERED: FailPoint = FailPoint::new("querier.answered");

/// All fail points of the querier.
pub static FAIL_POINTS: &[&FailPoint] = &[&STARTED, &READING, &ANSWERED];
