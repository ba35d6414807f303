//! Answers the metrics query of error groups from pages of errors, with the series that a scan would return. Only the
//! messages and names differ: one stands in for all that have the same template. Of too many groups, the rare ones
//! become one.
//! Owns: the gaps: times without valid counts, and minutes with errors that a border of the query cuts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_block::merge_ranges;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_proto::internal::{Exemplar, FoundSeries, Label, OriginFilter, PartialSeries, Weighting};
use vivace_traceql::ast::{Attribute, Intrinsic, MetricsFunction};
use vivace_traceql::{Grid, LabelKey, PlanKind, ScanPlan};

use super::page::{Cell, StoredGroup, StoredPage, stand_ins, template_bytes};
use crate::calls::message_page;
use crate::origins::{GroupSummary, LABELS, REST, Template, Variables, choose_groups, generalize};

/// A group's strings and steps are in the series of each pipeline, too.
const COPIES: usize = 4;
/// With more groups, only some stay apart. Messages with names in them make new groups all the time.
const GROUPS_MAX: usize = 4000;
const KEPT_GROUPS: usize = 1000;

/// Collects the series of one job. All times are Unix nanoseconds.
#[derive(Debug)]
pub struct ErrorCollector {
    filter: OriginFilter,
    grid: Grid,
    range: Range<u64>,
    /// Whether it counts millionths of spans, by their sampling weights.
    extrapolates: bool,
    /// What each pipeline measures, and the positions of its labels in [`LABELS`].
    pipelines: Vec<(Measure, Vec<usize>)>,
    groups: HashMap<Vec<Template>, Sum, RandomState>,
    /// The origins of the groups that were too rare to stay apart.
    rest: Option<Sum>,
    gaps: Vec<Range<u64>>,
    /// The end of the last hour that was added.
    end: u64,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Healed,
    FirstStart,
    LastEnd,
}

/// The origins of a group so far.
#[derive(Debug, Default)]
struct Sum {
    variables: Variables,
    /// By interval of the grid.
    steps: BTreeMap<u32, Cell>,
    exemplar: Option<Exemplar>,
}

impl ErrorCollector {
    /// None if pages of errors cannot answer the search.
    #[must_use]
    pub fn new(plan: &ScanPlan, filter: OriginFilter) -> Option<Self> {
        let PlanKind::Series { pipelines, grid, ratios, .. } = plan.kind() else { return None };
        // Pages have the weights of trace states only.
        if ratios.as_ref().is_some_and(|attributes| !attributes.is_empty()) {
            return None;
        }

        let mut measures = Vec::new();
        for (number, (function, by)) in pipelines.iter().enumerate() {
            let positions = by.iter().map(|label| label.position_in(&LABELS)).collect::<Option<_>>()?;
            measures.push((Measure::of(number, function)?, positions));
        }

        let range = plan.range().start.0..plan.range().end.0;
        Some(Self {
            filter,
            grid: *grid,
            end: range.start,
            range,
            extrapolates: ratios.is_some(),
            pipelines: measures,
            groups: HashMap::default(),
            rest: None,
            gaps: Vec::new(),
            bytes: 0,
        })
    }

    /// Adds the page of a counted time, except for its `stale` periods. Times must ascend.
    /// False if the page is invalid.
    pub fn add(&mut self, time: &Range<u64>, stale: &[Range<u64>], page: &[u8]) -> bool {
        let Some(page) = message_page::decode::<StoredPage>(page) else { return false };
        let with_templates = |mut stored: StoredGroup| Some((stored.take_templates()?, stored));
        let Some(groups) = page.groups.into_iter().map(with_templates).collect::<Option<Vec<_>>>() else {
            return false;
        };

        self.add_gap(self.end..time.start);
        self.end = self.end.max(time.end);
        for period in stale {
            self.add_gap(period.clone());
        }

        let service = position_of(&Attribute::service());
        let wanted_service =
            self.filter.service.as_deref().map(|name| Template::Exact(LabelKey::Text(name.into())));
        for ((templates, variables), stored) in groups {
            let is_in_service = wanted_service.as_ref().is_none_or(|wanted| templates[service] == *wanted)
                || self.filter.service.as_ref().is_some_and(|name| stored.listed_services.contains(name));
            let is_in_environment =
                self.filter.environment.as_ref().is_none_or(|name| stored.environments.contains(name));
            if is_in_service && is_in_environment {
                self.add_group(templates, variables, &stored, stale);
            }
            if self.groups.len() > GROUPS_MAX {
                self.fold_rare_groups();
            }
        }
        true
    }

    /// Moves all but [`KEPT_GROUPS`] to the rest.
    fn fold_rare_groups(&mut self) {
        // The order decides ties.
        let mut groups = Vec::from_iter(self.groups.drain());
        groups.indirect_sort_by(|(templates, _), (other, _)| templates.cmp(other));

        let service = position_of(&Attribute::service());
        let operation = position_of(&Intrinsic::Name.into());
        let summaries = groups.iter().map(|(templates, sum)| GroupSummary {
            service: &templates[service],
            operation: &templates[operation],
            count: sum.count(),
        });
        let chosen = choose_groups(&summaries.collect::<Vec<_>>(), KEPT_GROUPS);

        for ((templates, sum), is_chosen) in groups.into_iter().zip(chosen) {
            if is_chosen {
                self.groups.insert(templates, sum);
                continue;
            }
            self.bytes -=
                COPIES * template_bytes(&templates) + sum.steps.values().map(Cell::bytes).sum::<usize>();

            let rest = self.rest.get_or_insert_default();
            for (interval, cell) in sum.steps {
                self.bytes += rest.add(interval, cell);
            }
        }
    }

    fn add_group(
        &mut self,
        templates: Vec<Template>,
        common: Variables,
        stored: &StoredGroup,
        stale: &[Range<u64>],
    ) {
        let mut counted = Vec::new();
        let mut is_cut = false;
        for (number, cell) in stored.cells().enumerate() {
            let minute = minute_of(cell.first_start);
            match self.interval_of(&minute, stale) {
                Some(interval) => counted.push((number, interval, cell)),
                None => {
                    is_cut = true;
                    self.add_gap(minute);
                }
            }
        }
        let Some((first, ..)) = counted.first() else { return };

        // The messages of the other minutes must not make a variable unknown.
        let variables = if is_cut {
            let mut variables = stored.variables_of(*first, &common);
            for (number, ..) in &counted {
                generalize(&mut variables, &stored.variables_of(*number, &common));
            }
            variables
        } else {
            common
        };

        let is_counted = |exemplar: &&Exemplar| self.interval_of(&minute_of(exemplar.time), stale).is_some();
        let exemplar = [&stored.last, &stored.first].into_iter().find(is_counted).cloned();

        let sum = self.groups.entry(templates).or_insert_with_key(|templates| {
            self.bytes += COPIES * template_bytes(templates);
            Sum { variables: variables.clone(), steps: BTreeMap::new(), exemplar: None }
        });
        generalize(&mut sum.variables, &variables);
        sum.exemplar = exemplar.or(sum.exemplar.take());

        for (_, interval, cell) in counted {
            self.bytes += sum.add(interval, cell);
        }
    }

    /// The interval that counts all of a minute.
    fn interval_of(&self, minute: &Range<u64>, stale: &[Range<u64>]) -> Option<u32> {
        if stale.iter().any(|period| period.contains(&minute.start)) {
            return None;
        }

        let interval = self.grid.interval(minute.start)?;
        let end = self.range.end.min(self.grid.timestamp(interval));
        (self.range.start <= minute.start && minute.end <= end).then_some(interval)
    }

    fn add_gap(&mut self, time: Range<u64>) {
        let gap = time.start.max(self.range.start)..time.end.min(self.range.end);
        if !gap.is_empty() && !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }
    }

    /// Estimated bytes of the results.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The series, and the gaps, ascending.
    #[must_use]
    pub fn finish(mut self) -> (FoundSeries, Vec<Range<u64>>) {
        self.add_gap(self.end..self.range.end);
        self.gaps.indirect_sort_by_key(|gap| gap.start);

        // The list is partial anyway, and the query-frontend has to hold the groups of all partitions.
        if self.rest.is_some() {
            self.fold_rare_groups();
        }
        let groups = self.groups.iter().map(|(templates, sum)| (stand_ins(templates, &sum.variables), sum));
        let rest = self.rest.iter().map(|sum| (labels_of_rest(), sum));

        let mut series = Vec::new();
        for (values, sum) in groups.chain(rest) {
            for (pipeline, (measure, positions)) in (0..).zip(&self.pipelines) {
                let label = |position: &usize| Label {
                    name: LABELS[*position].written.to_string(),
                    value: values[*position].message(),
                };
                let partial = PartialSeries {
                    pipeline,
                    labels: positions.iter().map(label).collect(),
                    ..sum.series(*measure, self.extrapolates)
                };
                if !partial.intervals.is_empty() {
                    series.push(partial);
                }
            }
        }

        series.indirect_sort_by_key(|series| series.pipeline);
        (FoundSeries { series, ..FoundSeries::default() }, merge_ranges(self.gaps))
    }
}

impl Measure {
    /// What the pipeline with this number measures: see [`OriginFilter`].
    fn of(pipeline: usize, function: &MetricsFunction) -> Option<Self> {
        match (pipeline, function) {
            (0, MetricsFunction::CountOverTime) => Some(Self::Healed),
            (1.., MetricsFunction::MinOverTime(time)) if *time == Intrinsic::StartTime.into() => {
                Some(Self::FirstStart)
            }
            (1.., MetricsFunction::MaxOverTime(time)) if *time == Intrinsic::EndTime.into() => {
                Some(Self::LastEnd)
            }
            _ => None,
        }
    }
}

impl Sum {
    /// Returns by how many bytes it has grown.
    fn add(&mut self, interval: u32, cell: Cell) -> usize {
        match self.steps.entry(interval) {
            Entry::Occupied(known) => {
                known.into_mut().merge(&cell);
                0
            }
            Entry::Vacant(place) => place.insert(cell).bytes(),
        }
    }

    fn count(&self) -> u64 {
        self.steps.values().map(|cell| cell.all.stored).sum()
    }

    /// Its series, still without labels.
    fn series(&self, measure: Measure, extrapolates: bool) -> PartialSeries {
        let mut series = PartialSeries::default();
        for (interval, cell) in &self.steps {
            let (amount, value) = match measure {
                Measure::Healed => (cell.healed, None),
                Measure::FirstStart => (cell.all, Some(cell.first_start as f64)),
                Measure::LastEnd => (cell.all, Some(cell.last_end as f64)),
            };

            if amount.stored > 0 {
                series.intervals.push(*interval);
                series.counts.push(if extrapolates { amount.millionths } else { amount.stored });
                series.values.extend(value);
            }
        }

        if extrapolates {
            let is_sampled = self.steps.values().any(|cell| cell.all.is_sampled());
            series.set_weighting(if is_sampled { Weighting::Sampled } else { Weighting::Unsampled });
        }
        if measure != Measure::Healed {
            series.exemplars.extend(self.exemplar.clone());
        }
        series
    }
}

fn position_of(label: &Attribute) -> usize {
    label.position_in(&LABELS).expect("it is a label")
}

/// The values of [`LABELS`] for the rest: see [`crate::origins::is_rest`].
fn labels_of_rest() -> Vec<LabelKey> {
    let value_of = |label: &Attribute| {
        if *label == Intrinsic::StatusMessage.into() { LabelKey::Text(REST.into()) } else { LabelKey::Nil }
    };
    LABELS.iter().map(value_of).collect()
}

const fn minute_of(time: u64) -> Range<u64> {
    let start = time / MINUTE * MINUTE;
    start..start.saturating_add(MINUTE)
}
