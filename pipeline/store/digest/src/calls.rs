//! Calls: hourly rollups of spans by the service of their parent, and by what the service map groups them by.
//!
//! ```text
//! update: which hours ─► fragments: their row groups ─► count: full traces ─► table ─► day: pages and header
//! ```
//!
//! A parent may be in any block, so these digests go by the time of spans, not by blocks. Spans that arrive after an
//! hour was counted can therefore make it *stale*. Queries scan a stale hour until the compactor has counted it again.
//!
//! Guarantee: the counts of an hour are used only while
//! - the blocks that they were counted from are live,
//! - no other span ran near the hour (`hour`, `active_times`), and
//! - none of its open traces has got another span (`open`).

mod active_times;
mod count;
mod day;
mod error;
mod fragments;
mod hour;
mod open;
mod table;
mod tree;
mod update;

pub use self::active_times::{ActiveTimes, touched_ranges};
pub use self::day::{Day, decode};
pub use self::hour::{FAR_SLACK, Hour, OPEN_PAGE, SLACK};
pub use self::open::{OpenTraces, TraceKey};
pub use self::table::{DIMENSIONS, layer_for};
pub use self::update::Update;
