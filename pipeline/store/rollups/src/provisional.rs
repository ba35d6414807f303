//! The list of the spans in a provisional file. A recount of that file reads only their traces.
//! Does not own: which spans are provisional (`blocks::divider`).

use std::collections::BTreeMap;
use std::ops::Range;

use ahash::RandomState;
use hashbrown::HashMap;
use prost::Message;
use vivace_digest::DigestError;
use vivace_model::Partition;

use crate::file::Input;
use crate::reading::{Need, Page, PageCollector, ReadError, Reading};
use crate::table::Table;
use crate::times::Times;

/// The id of a trace, and that of one of its spans.
pub(crate) type SpanKey = ([u8; 16], [u8; 8]);

/// The provisional spans of a partition. Each says whether it is [late](ProvisionalSpan::is_late).
pub(crate) type ListedSpans = HashMap<SpanKey, bool, RandomState>;

/// A span whose role may change.
#[derive(Clone, Copy, Message)]
pub(crate) struct ProvisionalSpan {
    /// Unix nanoseconds.
    #[prost(fixed64, tag = "1")]
    start: u64,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(fixed64, tag = "3")]
    trace_id_high: u64,
    #[prost(fixed64, tag = "4")]
    trace_id_low: u64,
    #[prost(fixed64, tag = "5")]
    span_id: u64,
    /// Whether other spans of its trace may have been counted without it. A recount checks these, and clears the flag.
    #[prost(bool, tag = "6")]
    is_late: bool,
}

/// A span that was counted twice is listed twice.
#[derive(Clone, Message)]
pub(crate) struct ProvisionalSpans {
    #[prost(message, repeated, tag = "1")]
    pub(crate) spans: Vec<ProvisionalSpan>,
}

impl ProvisionalSpan {
    pub(crate) const fn new(
        partition: Partition,
        (trace_id, span_id): SpanKey,
        start: u64,
        is_late: bool,
    ) -> Self {
        let trace_id = u128::from_be_bytes(trace_id);
        Self {
            start,
            partition: partition.0,
            trace_id_high: (trace_id >> u64::BITS) as u64,
            trace_id_low: trace_id as u64,
            span_id: u64::from_be_bytes(span_id),
            is_late,
        }
    }

    fn key(&self) -> SpanKey {
        let trace_id = (u128::from(self.trace_id_high) << u64::BITS) | u128::from(self.trace_id_low);
        (trace_id.to_be_bytes(), self.span_id.to_be_bytes())
    }
}

impl ProvisionalSpans {
    /// Those of some provisional files that started in whole windows.
    pub(crate) async fn read(files: Vec<Input>, times: Times) -> Result<Self, DigestError> {
        match Reading::new(Self::default(), times, Vec::new(), files).run().await {
            Ok((spans, gaps)) if gaps.is_empty() => Ok(spans),
            Ok(_) => Err(DigestError::build("a provisional file does not list its spans")),
            Err(ReadError::File(error)) => Err(error),
            Err(ReadError::Eval(error)) => Err(DigestError::build(error)),
        }
    }

    /// Adds the spans for whose start `keeps` holds.
    pub(crate) fn add_spans(&mut self, other: &Self, keeps: &dyn Fn(u64) -> bool) {
        self.spans.extend(other.spans.iter().filter(|span| keeps(span.start)));
    }

    pub(crate) fn by_partition(&self) -> BTreeMap<Partition, ListedSpans> {
        let mut partitions = BTreeMap::<Partition, ListedSpans>::new();
        for span in &self.spans {
            *partitions.entry(Partition(span.partition)).or_default().entry(span.key()).or_default() |=
                span.is_late;
        }
        partitions
    }
}

impl PageCollector for ProvisionalSpans {
    fn needs(&self) -> Vec<Need> {
        vec![Need::all_of(Table::Provisional)]
    }

    fn can_use(&self, _time: &Range<u64>) -> bool {
        true
    }

    fn add(&mut self, page: &Page<'_>) -> Result<Times, ReadError> {
        let listed = Self::decode(&page.content()?[..]).ok().ok_or_else(|| page.damaged())?;
        self.add_spans(&listed, &|start| page.used(start).is_some());
        Ok(Times::default())
    }

    fn clear(&mut self) {
        self.spans.clear();
    }
}
