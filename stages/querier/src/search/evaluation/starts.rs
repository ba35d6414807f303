//! Defers the starts of a row group's spans until some have matched, and reads them only if the collector needs them.
//! Those of a stretched row group are read first.
//! Does not own: which searches need starts (vivace-traceql-evaluation).

use std::sync::LazyLock;
use std::time::Duration;

use vivace_model::scan::{Condition, Projection};
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_traceql_evaluation::{Selected, Spans};

use super::Evaluation;
use super::filter_batch::FilterBatch;
use crate::JobError;
use crate::job_memory::ScanPermit;
use crate::search::scan_units::{PinnedUnit, ScanUnit};

static STARTS: LazyLock<Projection> =
    LazyLock::new(|| Projection { fixed: [START_TIME].into(), ..Projection::default() });
static TIMES: LazyLock<Projection> =
    LazyLock::new(|| Projection { fixed: [START_TIME, DURATION_NANOS].into(), ..Projection::default() });

/// Minimum duration of a stretched row group. Such a long slice mostly means that a sender's clock is wrong.
const STRETCHED_MIN: Duration = Duration::from_hours(1);

impl Evaluation {
    /// Whether a unit has spans before and after the range, but none in it.
    pub(super) async fn only_surrounds_range(
        &self,
        unit: &ScanUnit,
        permit: &ScanPermit,
    ) -> Result<bool, JobError> {
        let range = self.plan.range();
        let is_stretched = unit.start_bounds().is_some_and(|(first, last)| {
            first < range.start && last >= range.end && last.since(first) >= STRETCHED_MIN
        });
        if !is_stretched {
            return Ok(false);
        }

        let times = unit.read(&TIMES, None, permit).await?;
        Ok(!self.plan.has_any_in_range(&Spans::without_traces(&times))?)
    }

    /// None if the starts of the unit are read with its filter columns.
    pub(super) fn filter_columns_without_starts(&self, unit: &ScanUnit) -> Option<&Projection> {
        let (first, last) = unit.start_bounds()?;
        self.plan.filter_columns_without_starts(&(first..=last))
    }

    pub(super) fn defers_starts(&self, unit: &ScanUnit) -> bool {
        self.filter_columns_without_starts(unit).is_some()
    }

    /// The deferred starts, if matches may need them. Fetching them after the filter would take another round trip.
    pub(super) fn starts_to_prefetch(
        &self,
        unit: &ScanUnit,
        pinned: &PinnedUnit,
    ) -> Result<Option<&Projection>, JobError> {
        if !self.defers_starts(unit) {
            return Ok(None);
        }

        let expected_rows = if matches!(self.plan.condition(), Condition::Always) { unit.rows() } else { 0 };
        Ok(self.plan.needs_starts(pinned.traces_min(expected_rows)?).then_some(&*STARTS))
    }

    /// Adds the deferred starts to a filter batch, or else a start that stands for all.
    pub(super) async fn complete_starts(
        &self,
        filter: &mut FilterBatch,
        selected: &[Selected],
        pinned: &PinnedUnit,
        permit: &ScanPermit,
    ) -> Result<(), JobError> {
        if !self.defers_starts(&filter.unit) {
            return Ok(());
        }

        let counts = selected.iter().map(|selected| selected.rows.len());
        let fewest_rows = counts.filter(|rows| *rows > 0).min().unwrap_or(0);
        if !self.plan.needs_starts(pinned.traces_min(fewest_rows)?) {
            filter.approximate_start = Some(filter.unit.latest_start());
            return Ok(());
        }

        // Series without a range read them with their output columns.
        if !self.plan.filter_columns_within().fixed.contains(START_TIME) {
            return Ok(());
        }

        let starts = filter.unit.read(&STARTS, filter.read.as_deref(), permit).await?;
        filter.add_columns(&starts)
    }
}
