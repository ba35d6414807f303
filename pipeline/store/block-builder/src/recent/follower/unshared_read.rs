//! Reads records for one query alone, a segment for each fetch.
//! Owns: when the index of a backlog is made, and when it is trusted. Does not own: how long it is kept (`follower`).

use std::sync::Arc;

use vivace_compute::{ANY_SIZE, FairPermit, WorkEnd, run_for_query};
use vivace_memory::Permit;
use vivace_model::OffsetRange;

use super::feed::Feed;
use super::trace_index::TraceIndex;
use crate::recent::error::RecentError;
use crate::recent::segment_range::SegmentRange;
use crate::segment::Segment;

pub(super) struct UnsharedRead {
    pub(super) feed: Feed,
    pub(super) offsets: OffsetRange,
    /// Offsets without a span that the query needs, ascending.
    pub(super) skipped: Vec<OffsetRange>,
    /// Of the records so far; none if the read uses an earlier one.
    pub(super) index: Option<TraceIndex>,
    pub(super) _permits: (FairPermit, Permit),
}

impl UnsharedRead {
    /// Skips the records without these traces, if the log still has the records that the index was made of.
    pub(super) async fn use_index(
        &mut self,
        index: Arc<TraceIndex>,
        traces: Arc<[[u8; 16]]>,
    ) -> Result<(), RecentError> {
        let Some(last) = index.last.filter(|(offset, _)| self.offsets.contains(*offset)) else {
            return Ok(());
        };
        let skipped = run_for_query(ANY_SIZE, move || index.without(&traces)).await;
        let skipped = skipped.map_err(|_| WorkEnd::Cancelled)?;
        if skipped.is_empty() {
            return Ok(());
        }
        self.feed.seek(last.0);
        if self.feed.fetch().await?.first() == Some(last) {
            (self.skipped, self.index) = (skipped, None);
        }
        self.feed.seek(self.offsets.start);
        Ok(())
    }

    /// Moves to the next record that the query needs; false if there is none.
    pub(super) fn advance(&mut self) -> bool {
        if let Some(skipped) = self.skipped.iter().find(|skipped| skipped.contains(self.feed.position())) {
            self.feed.seek(skipped.end);
        }
        self.feed.position() < self.offsets.end
    }

    pub(super) async fn fetch(mut self) -> Result<(SegmentRange, Self), RecentError> {
        let fetched = self.feed.fetch().await?;
        // The permits move with the work, which may outlast the query.
        let decode = move || {
            let (segment, last) = (Segment::new(self.feed.position()), fetched.last());
            self.feed.decode(fetched, &segment);
            if let Some(index) = &mut self.index {
                index.add(&segment, last);
            }
            (SegmentRange::new(segment, self.offsets), self)
        };
        Ok(run_for_query(ANY_SIZE, decode).await.map_err(|_| WorkEnd::Cancelled)?)
    }
}
