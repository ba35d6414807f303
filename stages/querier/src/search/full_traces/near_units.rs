//! The units near the time range of a search for full traces. Their ids and times are read when they are needed.
//! Owns: finding the fragments of traces, by filters or by ids. Does not own: which traces are looked for.

use std::collections::HashMap;
use std::sync::Arc;

use vivace_model::WorkBudget;
use vivace_model::scan::TimeRange;

use super::indexed_unit::{Ids, IndexedUnit, TimesNeeded, index};
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::{Evaluation, concurrently};
use crate::search::scan_units::{ScanUnit, TraceIds, may_contain};

/// Filters are probed for at most this many traces. For more, reading ids costs about the same, and false positives
/// would cause many reads anyway.
pub(super) const PROBED_MAX: usize = 1024;

/// Units, by their numbers.
pub(super) struct NearUnits<'a> {
    evaluation: &'a Evaluation,
    units: Vec<ScanUnit>,
    /// The index of each unit; none until its ids are read.
    indexed: Vec<Option<IndexedUnit>>,
    /// The units of each block, and those of recent data.
    blocks: Vec<Vec<usize>>,
    needed: TimesNeeded,
}

/// A trace that is in several units.
pub(super) struct FragmentedTrace {
    pub(super) id: u128,
    /// Whether one of its fragments may lie outside the time range.
    pub(super) has_fragment_outside: bool,
}

/// What the units that were read have of a trace.
#[derive(Clone, Copy, Default)]
struct FragmentCount {
    fragments: u32,
    has_fragment_outside: bool,
}

/// A block in which traces are looked for.
#[derive(Default)]
struct BlockProbe {
    /// Its units whose ids are known.
    known: Vec<IndexedUnit>,
    /// The units whose filters are probed.
    units: Vec<ScanUnit>,
    /// The number of each of `units`.
    numbers: Vec<usize>,
}

impl<'a> NearUnits<'a> {
    pub(super) fn new(evaluation: &'a Evaluation, units: Vec<ScanUnit>, needed: TimesNeeded) -> Self {
        // Blocks stay in the order of their first units, so that reads do not depend on a hash.
        let mut blocks: Vec<Vec<usize>> = Vec::new();
        let mut block_numbers = HashMap::new();
        for (number, unit) in units.iter().enumerate() {
            let block = *block_numbers.entry(unit.block_key()).or_insert_with(|| {
                blocks.push(Vec::new());
                blocks.len() - 1
            });
            blocks[block].push(number);
        }

        Self { indexed: vec![None; units.len()], units, blocks, needed, evaluation }
    }

    pub(super) fn units(&self) -> &[ScanUnit] {
        &self.units
    }

    /// These units with their ids.
    pub(super) async fn with_ids(&mut self, numbers: Vec<usize>) -> Result<Vec<IndexedUnit>, JobError> {
        self.read_ids(numbers.clone()).await?;
        Ok(numbers.iter().filter_map(|number| self.indexed[*number].clone()).collect())
    }

    /// These units with their ids and times.
    pub(super) async fn with_times(&mut self, numbers: Vec<usize>) -> Result<Vec<IndexedUnit>, JobError> {
        self.read_times(numbers, self.needed.clone()).await
    }

    /// Reads the extents of the traces of these units, whatever the search needs of others.
    pub(super) async fn read_extents(&mut self, numbers: Vec<usize>) -> Result<(), JobError> {
        self.read_times(numbers, TimesNeeded::Extents).await.map(drop)
    }

    async fn read_times(
        &mut self,
        numbers: Vec<usize>,
        needed: TimesNeeded,
    ) -> Result<Vec<IndexedUnit>, JobError> {
        let untimed = self.with_ids(numbers.clone()).await?;

        let evaluation = self.evaluation;
        let read_times = |indexed: IndexedUnit| indexed.with_times(evaluation, needed.clone());
        let timed = concurrently(evaluation, untimed, read_times).await?;

        for (number, indexed) in numbers.into_iter().zip(&timed) {
            self.indexed[number] = Some(indexed.clone());
        }
        Ok(timed)
    }

    /// Reads the ids of those units that pass the test and may have any of the traces.
    pub(super) async fn locate(
        &mut self,
        ids: &Ids,
        is_included: &(dyn Fn(&ScanUnit) -> bool + Sync),
    ) -> Result<(), JobError> {
        if ids.is_empty() {
            return Ok(());
        }

        let probes = self.probes(is_included);
        let budget = self.evaluation.plan().budget();
        let found = concurrently(self.evaluation, probes, |probe| probe.run(Arc::clone(ids), budget)).await?;
        self.read_ids(found.concat()).await
    }

    /// The units that pass the test and whose ids are unknown, by block.
    fn probes(&self, is_included: impl Fn(&ScanUnit) -> bool) -> Vec<BlockProbe> {
        let mut probes = Vec::new();

        for block in &self.blocks {
            let mut probe = BlockProbe::default();
            for &number in block {
                let unit = &self.units[number];
                if self.indexed[number].is_none() && is_included(unit) {
                    probe.units.push(unit.clone());
                    probe.numbers.push(number);
                }
            }

            if !probe.units.is_empty() {
                probe.known = block.iter().filter_map(|number| self.indexed[*number].clone()).collect();
                probes.push(probe);
            }
        }
        probes
    }

    /// Those of the traces that are in several units, as far as they were located.
    pub(super) async fn fragmented(&self, ids: Ids) -> Result<Vec<FragmentedTrace>, JobError> {
        let plan = self.evaluation.plan();
        let known: Vec<_> = self.indexed.iter().flatten().cloned().collect();
        let range = plan.range().clone();
        compute(plan.budget(), move || Ok(fragmented_traces(&known, &ids, &range))).await
    }

    /// The units that have spans of these traces, as far as they were located, with their times.
    pub(super) async fn having(&mut self, ids: Ids) -> Result<Vec<IndexedUnit>, JobError> {
        let numbers = self.numbers_having(ids).await?;
        self.with_times(numbers).await
    }

    /// Reads the extents of those of the traces that are in several units, as far as they were located.
    pub(super) async fn read_extents_of_fragmented(&mut self, ids: Ids) -> Result<(), JobError> {
        let fragmented = self.fragmented(ids).await?.into_iter().map(|trace| trace.id).collect();
        let numbers = self.numbers_having(Arc::new(fragmented)).await?;
        self.read_extents(numbers).await
    }

    async fn numbers_having(&self, ids: Ids) -> Result<Vec<usize>, JobError> {
        let known = self.indexed.clone();
        let having = move || {
            let has_any =
                |number: &usize| known[*number].as_ref().is_some_and(|indexed| indexed.has_any(&ids));
            Ok((0..known.len()).filter(has_any).collect())
        };
        compute(self.evaluation.plan().budget(), having).await
    }

    async fn read_ids(&mut self, mut numbers: Vec<usize>) -> Result<(), JobError> {
        numbers.retain(|number| self.indexed[*number].is_none());
        let units = numbers.iter().map(|number| self.units[*number].clone()).collect();
        let read = index(self.evaluation, units).await?;

        for (number, indexed) in numbers.into_iter().zip(read) {
            self.indexed[number] = Some(indexed);
        }
        Ok(())
    }
}

/// Those of the traces that are in several of the units. CPU-bound.
fn fragmented_traces(units: &[IndexedUnit], ids: &[u128], range: &TimeRange) -> Vec<FragmentedTrace> {
    let mut counts = vec![FragmentCount::default(); ids.len()];
    for indexed in units {
        let is_unit_inside = indexed.unit.lies_in(range);
        let is_unit_in_range = indexed.unit.may_run_during(range);

        for member in indexed.members(ids) {
            let is_inside = is_unit_inside || (is_unit_in_range && indexed.ran(member.trace, range));
            let count = &mut counts[member.position];
            count.fragments += 1;
            count.has_fragment_outside |= !is_inside;
        }
    }

    let mut fragmented = Vec::new();
    for (&id, count) in ids.iter().zip(counts) {
        if count.fragments > 1 {
            fragmented.push(FragmentedTrace { id, has_fragment_outside: count.has_fragment_outside });
        }
    }
    fragmented
}

impl BlockProbe {
    /// The numbers of the units that may have any of the traces.
    async fn run(self, ids: Ids, budget: &WorkBudget) -> Result<Vec<usize>, JobError> {
        let Self { known, units, numbers } = self;

        let sought = compute(budget, move || Ok(sought_traces(&known, &ids))).await?;
        if sought.len() > PROBED_MAX {
            return Ok(numbers);
        }

        let may_have = may_contain(&units, &sought, 1).await?;
        Ok(numbers
            .into_iter()
            .zip(may_have)
            .filter_map(|(number, may_have)| may_have.then_some(number))
            .collect())
    }
}

/// The traces that may be in other units of a block than the `known` ones. It stops at one more than [`PROBED_MAX`].
fn sought_traces(known: &[IndexedUnit], ids: &[u128]) -> TraceIds {
    let mut is_sought = vec![true; ids.len()];
    for indexed in known {
        for member in indexed.members(ids) {
            if indexed.has_all_of_block(member.trace) {
                is_sought[member.position] = false;
            }
        }
    }

    let sought = ids.iter().zip(is_sought).filter(|(_, is_sought)| *is_sought);
    sought.map(|(id, _)| id.to_be_bytes()).take(PROBED_MAX + 1).collect()
}
