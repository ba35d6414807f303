//! The rhythm of a busy tenant: all ingesters seal its blocks at the same second of each minute, and compactors count
//! them at once. So its rollups gain a whole minute at a time.

use std::time::Duration;

use crate::time_units::MINUTE;
use crate::{UnixNanos, nanos};

/// A tenant with fewer spans is small. These are cheap to scan, and not worth the requests of further files.
pub const BUSY_SPANS_PER_MINUTE: u64 = 10_000;
/// Blocks are sealed this long after the end of a minute, by when its spans have been exported.
const SEAL_DELAY: Duration = Duration::from_secs(30);

/// The time since the blocks of busy tenants were last due to be sealed.
#[must_use]
pub const fn since_sealing(now: UnixNanos) -> Duration {
    Duration::from_nanos((now.0 % MINUTE + MINUTE - nanos(SEAL_DELAY)) % MINUTE)
}
