//! Answers the query of error groups from rollup files.
//! It returns a table and no series: those would repeat twenty labels for each of thousands of groups, in every job.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::FoundSeries;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_evaluation::{LabelKey, PlanKind, ScanPlan};
use vivace_traceql_results::GroupLimit;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::table::{Errors, Key, StoredErrors, StoredRow};
use crate::dictionary::{Decoder, Renumbering, UNKNOWN};
use crate::reading::{Need, Page, PageCollector, ReadError};
use crate::table::{Table, resource_dimensions};
use crate::times::Times;

static TRUE: LabelKey = LabelKey::Bool(true);

/// Collects the errors of one job, by step.
#[derive(Debug)]
pub struct ErrorCollector {
    plan: Arc<ScanPlan>,
    resource: Vec<Attribute>,
    /// Steps begin at the multiples of this many nanoseconds.
    step: u64,
    /// Whether spans count by their sampling weights.
    extrapolates: bool,
    limit: GroupLimit,
    errors: Errors,
}

impl ErrorCollector {
    /// The plan selects origins by their resource. None if the table cannot answer it.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, attributes: &[String], limit: GroupLimit) -> Option<Self> {
        let PlanKind::Series { grid, ratios, .. } = plan.kind() else { return None };

        // The table has the weights of trace states only.
        let has_ratios = ratios.as_ref().is_some_and(|keys| !keys.is_empty());

        // The range alone bounds a single step, which may begin at any time.
        let step = if grid.intervals == 1 { u64::MAX } else { grid.step };
        let is_aligned = grid.intervals == 1 || grid.start.checked_rem(step) == Some(0);

        (is_aligned && !has_ratios).then(|| Self {
            plan: Arc::clone(plan),
            resource: resource_dimensions(attributes),
            step,
            extrapolates: ratios.is_some(),
            limit,
            errors: Errors::default(),
        })
    }

    /// Estimated bytes of the result.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.errors.bytes()
    }

    /// The result, as an encoded table.
    #[must_use]
    pub fn finish(mut self) -> Found {
        if !self.extrapolates {
            for cell in self.errors.cells.values_mut().flatten() {
                cell.drop_weights();
            }
        }
        Found::Series(FoundSeries { error_table: Some(self.errors.encode()), ..FoundSeries::default() })
    }

    /// Whether the query selects the origins with this resource; none if that depends on an unknown value.
    fn selects(&self, decoder: &Decoder<'_>, resource: u32) -> Option<bool> {
        self.plan.selects(&|attribute| match attribute.target {
            Target::Intrinsic(Intrinsic::Origin) => Some(&TRUE),
            _ => decoder.value(resource, attribute.position_in(&self.resource)?),
        })
    }
}

impl PageCollector for ErrorCollector {
    fn needs(&self) -> Vec<Need> {
        vec![Need::all_of(Table::Errors)]
    }

    fn can_use(&self, time: &Range<u64>) -> bool {
        let range = self.plan.range();
        let is_in_one_step = time.start / self.step == time.end.saturating_sub(1) / self.step;
        is_in_one_step && range.start.0 <= time.start && time.end <= range.end.0
    }

    fn add(&mut self, page: &Page<'_>) -> Result<Times, ReadError> {
        let stored = StoredErrors::parse(&page.content()?).ok_or_else(|| page.damaged())?;
        let decoder = Decoder::new(stored.entries());
        let mut numbers = Renumbering::new(stored.entries());

        let mut verdicts = BTreeMap::new();
        let mut undecided = Vec::new();
        for StoredRow { key, cells } in &stored.rows {
            let is_selected =
                *verdicts.entry(key.resource).or_insert_with(|| self.selects(&decoder, key.resource));
            let key = Key { resource: UNKNOWN, ..*key };

            for cell in cells {
                match (is_selected, page.used(cell.first_start)) {
                    (Some(false), _) | (_, None) => {}
                    (Some(true), Some(_)) => self.errors.add_foreign(&mut numbers, key, cell, self.step),
                    (None, Some(time)) => undecided.push(time.clone()),
                }
            }
        }

        self.errors.limit(self.step);
        self.limit.check(self.bytes()).map_err(ReadError::Eval)?;
        Ok(undecided.into_iter().collect())
    }

    fn clear(&mut self) {
        self.errors = Errors::default();
    }
}
