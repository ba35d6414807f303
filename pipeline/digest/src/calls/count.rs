//! Counts the calls of consecutive hours.
//! Guarantee: a trace that is in several row groups is assembled as a search assembles it, so each span counts once.

use std::collections::BTreeSet;
use std::ops::Range;

use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use vivace_block::merge_ranges;
use vivace_model::schema::START_TIME;
use vivace_model::{BlockId, UnixNanos};
use vivace_spans::{ASSEMBLE_COLUMNS, assemble, numbers};
use vivace_traceql::rollup::{HOUR, Rollup};

use super::day::CountedHour;
use super::error::CountError;
use super::fragments::{Fragments, RowGroup, Stored};
use super::hour::{FAR_SLACK, Hour, SLACK, position_of};
use super::table::{Counts, columns};
use crate::rollups::page;

/// About the memory of a row that is assembled.
const ROW_BYTES: usize = 512;

struct Counter {
    fragments: Fragments,
    counts: Counts,
    /// Hours, with the blocks that have fragments of their assembled traces.
    sources: BTreeSet<(u64, BlockId)>,
    /// The memory for rows, and again for the counts.
    bytes_max: usize,
}

/// Counts these hours, by their numbers since 1970. It fails if that takes more than about `bytes_max` of memory.
pub(super) async fn count(
    stored: &Stored<'_>,
    hours: Range<u64>,
    bytes_max: usize,
    now: UnixNanos,
) -> Result<Vec<CountedHour>, CountError> {
    let fragments = Fragments::find(stored, &hours, bytes_max / 2).await?;
    let mut counter =
        Counter { fragments, counts: Counts::new(hours), sources: BTreeSet::new(), bytes_max: bytes_max / 4 };
    for group in 0..counter.fragments.groups.len() {
        if counter.fragments.groups[group].is_own {
            counter = counter.add_unshared(group).await?;
        }
    }
    let (windows, mut counter) = vivace_compute::run(move || (counter.windows(), counter)).await;
    for window in windows? {
        counter = counter.add_shared(window).await?;
    }
    let seen = stored.blocks.iter().map(|block| position_of(block)).max().unwrap_or_default();
    vivace_compute::run(move || counter.finish(seen, now)).await
}

impl Counter {
    /// Counts the traces that lie in this row group alone.
    async fn add_unshared(mut self, group: usize) -> Result<Self, CountError> {
        let RowGroup { scan, number, .. } = &self.fragments.groups[group];
        let batch = scan.columns(*number, &columns(), None).await?;
        vivace_compute::run(move || {
            let (runs, shared) = (&self.fragments.groups[group].runs, &self.fragments.shared);
            let traces = (0..).zip(runs.ids()).filter(|(_, id)| shared.binary_search(id).is_err());
            self.counts.add(&batch, runs, &traces.map(|(trace, _)| trace).collect::<Vec<_>>())?;
            self.check(self.counts.bytes()).map(|()| self)
        })
        .await
    }

    /// The shared traces that may have spans of the hours, as many at a time as fit into memory.
    fn windows(&self) -> Result<Vec<Vec<[u8; 16]>>, CountError> {
        let Fragments { groups, shared, .. } = &self.fragments;
        let mut traces = vec![(false, 0); shared.len()];
        for group in groups {
            for (place, trace) in group.members(shared) {
                let (is_own, bytes) = traces[place];
                traces[place] = (is_own || group.is_own, bytes + group.runs.rows_of(trace).len() * ROW_BYTES);
            }
        }
        let (mut windows, mut room) = (Vec::new(), 0);
        for (id, (_, bytes)) in shared.iter().zip(traces).filter(|(_, (is_own, _))| *is_own) {
            self.check(bytes)?;
            if bytes > room {
                windows.push(Vec::new());
                room = self.bytes_max;
            }
            windows.last_mut().expect("the first trace begins a window").push(*id);
            room -= bytes;
        }
        Ok(windows)
    }

    /// Assembles these traces, and counts them.
    async fn add_shared(mut self, ids: Vec<[u8; 16]>) -> Result<Self, CountError> {
        let (mut projection, mut batches) = (columns(), Vec::new());
        projection.fixed.extend(ASSEMBLE_COLUMNS);
        for group in &self.fragments.groups {
            let rows = merge_ranges(group.members(&ids).map(|(_, trace)| group.runs.rows_of(trace)));
            if !rows.is_empty() {
                let batch = group.scan.columns(group.number, &projection, Some(&rows)).await?;
                batches.push((0..batch.num_rows(), batch));
            }
        }
        vivace_compute::run(move || {
            let all: Vec<_> =
                batches.iter().map(|(rows, batch)| (batch, std::slice::from_ref(rows))).collect();
            let (batch, runs) = assemble(&all)?;
            let starts = numbers::<TimestampNanosecondType>(&batch, START_TIME)?;
            for group in &self.fragments.groups {
                let rows = group.members(runs.ids()).flat_map(|(trace, _)| runs.rows_of(trace));
                self.sources.extend(rows.map(|row| (starts[row].cast_unsigned() / HOUR, group.block)));
            }
            self.counts.add(&batch, &runs, &(0..runs.len() as u32).collect::<Vec<_>>())?;
            self.check(self.counts.bytes()).map(|()| self)
        })
        .await
    }

    const fn check(&self, bytes: usize) -> Result<(), CountError> {
        if bytes > self.bytes_max { Err(CountError::TooLarge(self.bytes_max)) } else { Ok(()) }
    }

    fn finish(self, seen: (u32, u64), now: UnixNanos) -> Result<Vec<CountedHour>, CountError> {
        let encode =
            |rollup: Option<Rollup>| rollup.as_ref().map_or(Ok(Vec::new()), page::encode).map(Bytes::from);
        let mut hours = Vec::new();
        for (number, counts) in self.counts.0 {
            let sources =
                self.sources.iter().filter(|(hour, _)| *hour == number).map(|(_, block)| *block).collect();
            let mut hour = Hour {
                number,
                sources,
                seen,
                has_orphans: counts.has_orphans,
                unanswered_until: UnixNanos(counts.unanswered_until),
                review: counts.open.is_sample.then(|| now.after(FAR_SLACK)),
                ..Hour::default()
            };
            let time = hour.around(SLACK);
            let near = self.fragments.near.iter().filter(|(_, active)| active.overlap(&time));
            hour.sources.extend(near.map(|(block, _)| *block));
            let open = counts.open.encode();
            let [services, operations] = counts.finish().map(encode);
            hours.push(CountedHour { hour, pages: [services?, operations?, open] });
        }
        Ok(hours)
    }
}
