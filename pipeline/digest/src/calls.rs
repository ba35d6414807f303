//! Calls: hourly rollups of spans by the service of their parent, and by what the service map groups them by.
//!
//! ```text
//! update: which hours ─► fragments: their row groups ─► count: full traces ─► table ─► day: pages and header
//! ```
//!
//! A parent may be in any block, so these digests go by the time of spans, not by blocks.
//! Guarantee: an hour counts only while its sources are live, no other span ran near it (`hour`), and none of its open
//! traces went on (`open`).

mod count;
mod day;
mod error;
mod fragments;
mod hour;
mod open;
mod table;
mod update;

pub use self::day::{Day, decode};
pub use self::hour::{ActiveTimes, FAR_SLACK, Hour, OPEN_PAGE, SLACK, touched_watches};
pub use self::open::{OpenTraces, TraceKey};
pub use self::table::{DIMENSIONS, layer_for};
pub use self::update::Update;
