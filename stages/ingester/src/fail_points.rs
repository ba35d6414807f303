//! Fail points of the ingester: one for each step between fetch and commit. A failure there
//! counts as a failure of the step: work on the partition restarts at the end of its chain.

use vivace_block_builder::fail_points;
use vivace_runtime::FailPoint;

pub(crate) static FETCHED: FailPoint = FailPoint::new("ingester.fetched");
pub(crate) static DECODED: FailPoint = FailPoint::new("ingester.decoded");
pub(crate) static COMMITTING: FailPoint = FailPoint::new("ingester.committing");
pub(crate) static COMMITTED: FailPoint = FailPoint::new("ingester.committed");

/// All fail points, in the order of the steps; those of building blocks, too.
pub static FAIL_POINTS: &[&FailPoint] = &[
    &FETCHED,
    &fail_points::DECODING,
    &DECODED,
    &fail_points::SEALING,
    &fail_points::ENCODING,
    &fail_points::SEALED,
    &fail_points::UPLOADING,
    &fail_points::UPLOADED,
    &fail_points::LISTING,
    &fail_points::LISTED,
    &COMMITTING,
    &COMMITTED,
];
