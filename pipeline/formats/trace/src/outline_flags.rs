//! The flags of a row in the outline of a trace.

/// The bits of a span's flags in an outline.
#[derive(Debug)]
pub struct OutlineFlags;

impl OutlineFlags {
    /// It has failed, whether or not its status says so.
    pub const ERROR: u8 = 1;
    /// A mask hides it.
    pub const HIDDEN: u8 = 2;
    /// It names a parent, but is a root.
    pub const ORPHAN: u8 = 4;
    /// It has events.
    pub const EVENTS: u8 = 8;
    /// It has links.
    pub const LINKS: u8 = 16;
    /// Its times are not those that were sent.
    pub const MOVED: u8 = 32;
    /// It was sent more than once, with different content.
    pub const MERGED: u8 = 64;
    /// The row is not a span, but the wait of a message in a queue.
    pub const WAIT: u8 = 128;

    /// The flags that a span has by itself.
    #[must_use]
    pub fn of(has_failed: bool, has_events: bool, has_links: bool) -> u8 {
        (u8::from(has_failed) * Self::ERROR)
            | (u8::from(has_events) * Self::EVENTS)
            | (u8::from(has_links) * Self::LINKS)
    }
}
