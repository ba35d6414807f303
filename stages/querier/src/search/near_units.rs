//! The units near the time range of a search for full traces. Their ids and times are read when they are needed.
//! Owns: finding the fragments of traces, by filters or by ids. Does not own: which traces are looked for.

use std::collections::HashMap;
use std::sync::Arc;

use vivace_model::WorkBudget;

use super::evaluation::Evaluation;
use super::indexed_unit::{IndexedUnit, TimesNeeded, concurrently, index};
use super::scan_unit::{ScanUnit, may_contain};
use super::trace_filters::TraceIds;
use crate::JobError;
use crate::compute::compute;

/// Filters are probed for at most this many traces. For more, reading ids costs about the same, and false positives
/// would cause many reads anyway.
pub(super) const PROBED_MAX: usize = 1024;

/// Trace ids as numbers, ascending.
pub(super) type Ids = Arc<Vec<u128>>;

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

/// A block in which traces are looked for.
struct Lookup {
    /// Its units whose ids are known.
    known: Vec<IndexedUnit>,
    /// The units whose filters are probed, and their numbers.
    units: Vec<ScanUnit>,
    numbers: Vec<usize>,
}

impl<'a> NearUnits<'a> {
    pub(super) fn new(evaluation: &'a Evaluation, units: Vec<ScanUnit>, needed: TimesNeeded) -> Self {
        let (mut blocks, mut places) = (Vec::new(), HashMap::new());
        for (number, unit) in units.iter().enumerate() {
            let place = *places.entry(unit.block_key()).or_insert(blocks.len());
            blocks.resize_with(places.len(), Vec::new);
            blocks[place].push(number);
        }
        Self { indexed: vec![None; units.len()], units, blocks, needed, evaluation }
    }

    pub(super) fn units(&self) -> &[ScanUnit] {
        &self.units
    }

    /// These units with their ids.
    pub(super) async fn index(&mut self, numbers: Vec<usize>) -> Result<Vec<IndexedUnit>, JobError> {
        self.read_ids(numbers.clone()).await?;
        Ok(numbers.iter().filter_map(|number| self.indexed[*number].clone()).collect())
    }

    /// These units with their ids and times.
    pub(super) async fn read(&mut self, numbers: Vec<usize>) -> Result<Vec<IndexedUnit>, JobError> {
        let known = self.index(numbers.clone()).await?;
        let (evaluation, needed) = (self.evaluation, &self.needed);
        let timed =
            concurrently(evaluation, known, |known| known.with_times(evaluation, needed.clone())).await?;
        for (number, indexed) in numbers.into_iter().zip(&timed) {
            self.indexed[number] = Some(indexed.clone());
        }
        Ok(timed)
    }

    /// Reads the ids of those units that pass the test and may have any of the traces.
    pub(super) async fn locate(
        &mut self,
        ids: &Ids,
        is_included: impl Fn(&ScanUnit) -> bool + Send,
    ) -> Result<(), JobError> {
        if ids.is_empty() {
            return Ok(());
        }
        let (lookups, budget) = (self.lookups(is_included), self.evaluation.plan().budget());
        let found =
            concurrently(self.evaluation, lookups, |lookup| lookup.run(Arc::clone(ids), budget)).await?;
        self.read_ids(found.concat()).await
    }

    /// The units that pass the test and whose ids are unknown, by block.
    fn lookups(&self, is_included: impl Fn(&ScanUnit) -> bool) -> Vec<Lookup> {
        let mut lookups = Vec::new();
        for block in &self.blocks {
            let unknown = block.iter().copied().filter(|number| self.indexed[*number].is_none());
            let unknown = unknown.map(|number| (self.units[number].clone(), number));
            let (units, numbers): (Vec<_>, Vec<_>) = unknown.filter(|(unit, _)| is_included(unit)).unzip();
            if !units.is_empty() {
                let known = block.iter().filter_map(|number| self.indexed[*number].clone()).collect();
                lookups.push(Lookup { known, units, numbers });
            }
        }
        lookups
    }

    /// Those of the traces that are in several units, as far as they were located. Each comes with whether one of its
    /// fragments may lie outside the time range.
    pub(super) async fn fragmented(&self, ids: Ids) -> Result<Vec<(u128, bool)>, JobError> {
        let known: Vec<_> = self.indexed.iter().flatten().cloned().collect();
        let range = self.evaluation.plan().range().clone();
        compute(self.evaluation.plan().budget(), move || {
            let mut found = vec![(0_u32, false); ids.len()];
            for indexed in &known {
                let is_inside = indexed.unit.lies_in(&range);
                for member in indexed.members(&ids) {
                    let (units, is_outside) = &mut found[member.place];
                    *units += 1;
                    *is_outside |= !(is_inside
                        || indexed.unit.may_run_during(&range) && indexed.ran(member.trace, &range));
                }
            }
            Ok(ids
                .iter()
                .zip(found)
                .filter(|(_, (units, _))| *units > 1)
                .map(|(id, (_, is_outside))| (*id, is_outside))
                .collect())
        })
        .await
    }

    /// The units that have spans of these traces, as far as they were located, with their times.
    pub(super) async fn having(&mut self, ids: Ids) -> Result<Vec<IndexedUnit>, JobError> {
        let known = self.indexed.clone();
        let having = move || {
            let has_any = |known: &IndexedUnit| known.members(&ids).next().is_some();
            Ok((0..known.len()).filter(|number| known[*number].as_ref().is_some_and(has_any)).collect())
        };
        let numbers = compute(self.evaluation.plan().budget(), having).await?;
        self.read(numbers).await
    }

    async fn read_ids(&mut self, mut numbers: Vec<usize>) -> Result<(), JobError> {
        numbers.retain(|number| self.indexed[*number].is_none());
        let units = numbers.iter().map(|number| self.units[*number].clone()).collect();
        for (number, indexed) in numbers.into_iter().zip(index(self.evaluation, units).await?) {
            self.indexed[number] = Some(indexed);
        }
        Ok(())
    }
}

impl Lookup {
    /// The numbers of the units that may have any of the traces.
    async fn run(mut self, ids: Ids, budget: &WorkBudget) -> Result<Vec<usize>, JobError> {
        let known = std::mem::take(&mut self.known);
        let sought = compute(budget, move || {
            let mut is_sought = vec![true; ids.len()];
            for indexed in &known {
                let members = indexed.members(&ids).filter(|member| indexed.has_all_of_block(member.trace));
                members.for_each(|member| is_sought[member.place] = false);
            }
            let sought = ids.iter().zip(is_sought).filter(|(_, is_sought)| *is_sought);
            Ok(sought.map(|(id, _)| id.to_be_bytes()).take(PROBED_MAX + 1).collect::<TraceIds>())
        })
        .await?;
        if sought.len() > PROBED_MAX { Ok(self.numbers) } else { self.probe(sought).await }
    }

    async fn probe(self, sought: TraceIds) -> Result<Vec<usize>, JobError> {
        let Self { units, numbers, .. } = self;
        let may_have = may_contain(&units, &sought, 1).await?;
        Ok(numbers.into_iter().zip(may_have).filter_map(|(number, may)| may.then_some(number)).collect())
    }
}
