//! The rule by which the service map, metrics by caller and error groups join a span with its parent.
//! Owns: how far apart the two may be. Does not own: finding them (the querier, vivace-digest).
//!
//! - A span is joined with its parent if they start at most [`PARENT_REACH`] apart.
//! - They are joined *closely* if the span also starts while its parent runs, give or take [`CLOSE_SLACK`]. Only close
//!   joins count for `span:childCount`, and for ancestors and descendants.
//!
//! A span names its parent, so a missing parent can be looked for far away. Nothing shows that a child is missing, so
//! children count only where every reader looks. That makes an answer independent of its time range, and lets an hour
//! be counted soon after its end. Other queries join all spans that they find.

use std::time::Duration;

use vivace_model::{nanos, schema};

use crate::{EvalError, Spans};

/// A span is not joined with a parent that starts further from it.
pub const PARENT_REACH: Duration = Duration::from_hours(24);
/// It covers the skew of clocks, and the wait in a queue that keeps up.
pub const CLOSE_SLACK: Duration = Duration::from_mins(2);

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
        let slack = nanos(CLOSE_SLACK).cast_signed();

        for (parent, start) in parents.iter_mut().zip(starts) {
            parent.take_if(|parent| {
                let parent = *parent as usize;
                let delay = start.saturating_sub(starts[parent]);
                delay < -slack || delay > durations[parent].max(0).saturating_add(slack)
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
