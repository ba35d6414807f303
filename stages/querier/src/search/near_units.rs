//! The units near the time range of a search for full traces. Their ids and times are read when they are needed.
//! Owns: finding the fragments of traces, by filters or by ids. Does not own: which traces are looked for.

use std::collections::HashMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_model::WorkBudget;

use super::indexed_unit::{IndexedUnit, TimesNeeded, index};
use super::scan_unit::{ScanUnit, may_contain};
use super::trace_filters::TraceIds;
use crate::JobError;
use crate::compute::compute;

/// Filters are probed for at most this many traces. For more, reading ids costs about the same, and false positives
/// would cause many reads anyway.
const PROBED_MAX: usize = 1024;

/// Trace ids as numbers, ascending.
pub(super) type Ids = Arc<Vec<u128>>;

/// Units, by their numbers.
pub(super) struct NearUnits {
    units: Vec<ScanUnit>,
    /// The index of each unit; none until its ids are read.
    indexed: Vec<Option<IndexedUnit>>,
    /// The units of each block, and those of recent data.
    blocks: Vec<Vec<usize>>,
    needed: TimesNeeded,
    budget: WorkBudget,
    /// Units that are read at the same time.
    concurrent: usize,
}

/// A block in which traces are looked for.
struct Lookup {
    /// Its units whose ids are known.
    known: Vec<IndexedUnit>,
    /// The units whose filters are probed, and their numbers.
    units: Vec<ScanUnit>,
    numbers: Vec<usize>,
}

impl NearUnits {
    pub(super) fn new(
        units: Vec<ScanUnit>,
        needed: TimesNeeded,
        budget: WorkBudget,
        concurrent: usize,
    ) -> Self {
        let (mut blocks, mut places) = (Vec::new(), HashMap::new());
        for (number, unit) in units.iter().enumerate() {
            let place = *places.entry(unit.block_key()).or_insert(blocks.len());
            blocks.resize_with(places.len(), Vec::new);
            blocks[place].push(number);
        }
        Self { indexed: vec![None; units.len()], units, blocks, needed, budget, concurrent }
    }

    pub(super) fn units(&self) -> &[ScanUnit] {
        &self.units
    }

    /// These units with their ids and times.
    pub(super) async fn read(&mut self, numbers: Vec<usize>) -> Result<Vec<IndexedUnit>, JobError> {
        self.read_ids(numbers.clone()).await?;
        let known: Vec<_> = numbers.iter().filter_map(|number| self.indexed[*number].clone()).collect();
        let (needed, budget) = (self.needed.clone(), self.budget.clone());
        let timed = stream::iter(known).map(move |known| known.with_times(needed.clone(), budget.clone()));
        let timed: Vec<_> = timed.buffered(self.concurrent).boxed().try_collect().await?;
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
        let mut lookups = Vec::new();
        for block in self.blocks.iter().filter(|_| !ids.is_empty()) {
            let unknown = block.iter().copied().filter(|number| self.indexed[*number].is_none());
            let unknown = unknown.map(|number| (self.units[number].clone(), number));
            let (units, numbers): (Vec<_>, Vec<_>) = unknown.filter(|(unit, _)| is_included(unit)).unzip();
            if !units.is_empty() {
                let known = block.iter().filter_map(|number| self.indexed[*number].clone()).collect();
                lookups.push(Lookup { known, units, numbers });
            }
        }
        let (ids, budget) = (Arc::clone(ids), self.budget.clone());
        let found = stream::iter(lookups).map(move |lookup| lookup.run(Arc::clone(&ids), budget.clone()));
        let found: Vec<Vec<usize>> = found.buffered(self.concurrent).boxed().try_collect().await?;
        self.read_ids(found.concat()).await
    }

    /// Those of the traces that are in several units, as far as they were located.
    pub(super) async fn fragmented(&self, ids: Ids) -> Result<Vec<u128>, JobError> {
        let known: Vec<_> = self.indexed.iter().flatten().cloned().collect();
        compute(&self.budget, move || {
            let mut units = vec![0_u32; ids.len()];
            known
                .iter()
                .flat_map(|indexed| indexed.members(&ids))
                .for_each(|member| units[member.place] += 1);
            Ok(ids.iter().zip(units).filter(|(_, units)| *units > 1).map(|(id, _)| *id).collect())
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
        let numbers = compute(&self.budget, having).await?;
        self.read(numbers).await
    }

    async fn read_ids(&mut self, mut numbers: Vec<usize>) -> Result<(), JobError> {
        numbers.retain(|number| self.indexed[*number].is_none());
        let units = numbers.iter().map(|number| self.units[*number].clone()).collect();
        for (number, indexed) in numbers.into_iter().zip(index(units, self.concurrent).await?) {
            self.indexed[number] = Some(indexed);
        }
        Ok(())
    }
}

impl Lookup {
    /// The numbers of the units that may have any of the traces.
    async fn run(self, ids: Ids, budget: WorkBudget) -> Result<Vec<usize>, JobError> {
        let Self { known, units, numbers } = self;
        let sought = compute(&budget, move || {
            let mut is_sought = vec![true; ids.len()];
            for indexed in &known {
                let members = indexed.members(&ids).filter(|member| indexed.has_all_of_block(member.trace));
                members.for_each(|member| is_sought[member.place] = false);
            }
            let sought = ids.iter().zip(is_sought).filter(|(_, is_sought)| *is_sought);
            Ok(sought.map(|(id, _)| id.to_be_bytes()).take(PROBED_MAX + 1).collect::<TraceIds>())
        })
        .await?;
        if sought.len() > PROBED_MAX {
            return Ok(numbers);
        }
        let may_have = may_contain(&units, &sought, 1).await?;
        Ok(numbers.into_iter().zip(may_have).filter_map(|(number, may)| may.then_some(number)).collect())
    }
}
