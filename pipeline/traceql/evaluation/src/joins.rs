//! The rule by which the service map, metrics by caller and error groups join a span with its parent.
//! Does not own: finding them (the querier, vivace-rollups).
//!
//! - A span is joined with its parent if they start at most [`PARENT_REACH`] apart.
//! - They are joined *closely* if the span also starts while its parent runs, give or take [`CLOSE_SLACK`]. Only close
//!   joins count for roles, for `span:childCount`, and for ancestors and descendants.
//!
//! A span names its parent, so a missing parent can be looked for far away. Nothing shows that a child is missing, so
//! children count only where every reader looks. That makes an answer independent of its time range, and lets spans
//! be counted soon after their end. Other queries join all spans that they find.

use vivace_model::{nanos, schema};
use vivace_trace::roles::is_close;
pub use vivace_trace::roles::{CLOSE_SLACK, PARENT_REACH};

use crate::{EvalError, Spans};

impl Spans<'_> {
    /// Forgets the parents that are beyond the reach of their children, if joins are limited.
    pub(crate) fn forget_distant(&self, parents: &mut [Option<u32>]) -> Result<(), EvalError> {
        let Some(starts) = self.starts()?.filter(|_| self.limits_joins()) else { return Ok(()) };
        let starts = starts.values();

        for (parent, start) in parents.iter_mut().zip(starts) {
            parent.take_if(|parent| starts[*parent as usize].abs_diff(*start) > nanos(PARENT_REACH));
        }
        Ok(())
    }

    /// As [`Self::parent_rows`]. If joins are limited, it has only the close ones.
    pub(crate) fn close_parent_rows(&self) -> Result<Vec<Option<u32>>, EvalError> {
        let mut parents = self.parent_rows()?;
        let times = self.starts()?.zip(self.ints(schema::DURATION_NANOS)?);
        let Some((starts, durations)) = times.filter(|_| self.limits_joins()) else { return Ok(parents) };
        let starts = starts.values();
        let durations = durations.values();

        for (parent, start) in parents.iter_mut().zip(starts) {
            parent.take_if(|parent| {
                let parent = *parent as usize;
                let end = starts[parent].saturating_add(durations[parent].max(0));
                !is_close(starts[parent].cast_unsigned(), end.cast_unsigned(), start.cast_unsigned())
            });
        }
        Ok(parents)
    }

    /// For each row, the highest row that close joins lead up to. Two spans are relatives only if they have the same.
    /// None if that rules out nothing.
    pub(crate) fn close_tops(&self) -> Result<Option<Vec<u32>>, EvalError> {
        let columns = self.smalls(schema::NESTED_SET_LEFT)?.zip(self.smalls(schema::NESTED_SET_PARENT)?);
        let Some((lefts, stored_parents)) = columns.filter(|_| self.limits_joins()) else { return Ok(None) };

        let parents = self.close_parent_rows()?;
        let is_cut = |(parent, stored): (&Option<u32>, &i32)| parent.is_none() && *stored > 0;
        if !parents.iter().zip(stored_parents.values()).any(is_cut) {
            return Ok(None);
        }

        // A parent has a smaller left number than its children, so it gets its top first.
        let mut tops: Vec<u32> = (0..parents.len() as u32).collect();
        let mut rows = tops.clone();
        rows.sort_unstable_by_key(|row| lefts.value(*row as usize));
        for row in rows {
            if let Some(parent) = parents[row as usize] {
                tops[row as usize] = tops[parent as usize];
            }
        }
        Ok(Some(tops))
    }
}
