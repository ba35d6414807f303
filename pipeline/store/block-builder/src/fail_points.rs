//! Fail points of the steps. A failure there counts as a failure of the step. Their names are those of the ingester,
//! which enables them with its own.

use vivace_runtime::FailPoint;

/// Triggered by a record.
pub static DECODING: FailPoint = FailPoint::new("ingester.decoding");
/// Triggered by a record of the set.
pub static SEALING: FailPoint = FailPoint::new("ingester.sealing");
/// Triggered by a record of the set.
pub static ENCODING: FailPoint = FailPoint::new("ingester.encoding");
/// The blocks of a set are sorted.
pub static SEALED: FailPoint = FailPoint::new("ingester.sealed");
/// A block is encoded.
pub static UPLOADING: FailPoint = FailPoint::new("ingester.uploading");
/// The blocks of a set are in object storage.
pub static UPLOADED: FailPoint = FailPoint::new("ingester.uploaded");
/// The rejected records of a set are on their topic, too.
pub static LISTING: FailPoint = FailPoint::new("ingester.listing");
/// The entry is written.
pub static LISTED: FailPoint = FailPoint::new("ingester.listed");
