//! Fail points of the metrics-generator, one for each step of a tick. A failure there counts as a failure of the step:
//! the slot goes back to its newest checkpoint.

use vivace_runtime::FailPoint;

pub(crate) static COUNTED: FailPoint = FailPoint::new("metrics-generator.counted");
pub(crate) static RECORDED: FailPoint = FailPoint::new("metrics-generator.recorded");
pub(crate) static SENT: FailPoint = FailPoint::new("metrics-generator.sent");
pub(crate) static SNAPSHOT: FailPoint = FailPoint::new("metrics-generator.snapshot");

/// All fail points, in the order of the steps.
pub static FAIL_POINTS: &[&FailPoint] = &[&COUNTED, &RECORDED, &SENT, &SNAPSHOT];
