//! Limits the memory of all queries together: the encoded answers of jobs, and what is decoded from them.
//! Owns: the limit of bytes in flight. Does not own: the accounting, and the memory of the process (vivace-memory).

use std::sync::Arc;

use vivace_memory::{Governor, LIMIT_SETTING, Part, Permit, Shares};

use crate::QueryError;

/// The limit of encoded bytes in flight. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryBudget {
    /// It counts only encoded bytes.
    in_flight: Arc<Governor>,
    memory: Arc<Governor>,
}

/// A reservation; it ends when it is dropped.
#[derive(Debug, Default)]
pub struct MemoryPermit {
    in_flight: Option<Permit>,
    /// Permits of different parts of the memory cannot be merged into one.
    memory: Vec<Permit>,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: usize, memory: Arc<Governor>) -> Self {
        let of_process = memory.shares();
        let setting =
            if of_process.is_scaled() { LIMIT_SETTING } else { "VIVACE_QUERY_FRONTEND_BYTES_IN_FLIGHT_MAX" };

        // With the budget of the process, the watcher has the same allowance here as there.
        let shares = Shares::exact(of_process.budget().max(bytes), &[(Part::Answers, bytes, 0)]);
        Self { in_flight: Governor::new(shares.with_setting(Part::Answers, setting)), memory }
    }

    /// Adds `bytes`, and `memory_factor` times as much memory, to a permit. Fails instead of waiting: queries that wait
    /// for each other's bytes would never end.
    pub(crate) fn reserve(
        &self,
        permit: &mut MemoryPermit,
        bytes: usize,
        memory_factor: usize,
    ) -> Result<(), QueryError> {
        let in_flight = self.in_flight.reserve(Part::Answers, bytes)?;

        self.reserve_memory(permit, bytes.saturating_mul(memory_factor))?;
        permit.merge(MemoryPermit { in_flight: Some(in_flight), memory: Vec::new() });
        Ok(())
    }

    /// Adds memory for what is decoded from the reserved bytes.
    pub(crate) fn reserve_memory(&self, permit: &mut MemoryPermit, bytes: usize) -> Result<(), QueryError> {
        permit.grow(&self.memory, bytes)
    }
}

impl From<Permit> for MemoryPermit {
    fn from(memory: Permit) -> Self {
        Self { in_flight: None, memory: vec![memory] }
    }
}

impl MemoryPermit {
    /// The reserved memory.
    pub fn bytes(&self) -> usize {
        self.memory.iter().map(Permit::bytes).sum()
    }

    /// Adds memory of answers.
    ///
    /// # Errors
    /// [`QueryError::Memory`], which says whether the query can ever fit.
    pub fn grow(&mut self, governor: &Arc<Governor>, bytes: usize) -> Result<(), QueryError> {
        let mut more = governor.empty(Part::Answers);
        more.grow(bytes)?;

        match self.memory.iter_mut().find(|permit| permit.part() == Part::Answers) {
            Some(permit) => permit.merge(more),
            None => self.memory.push(more),
        }
        Ok(())
    }

    /// Releases the memory beyond `bytes`.
    pub(crate) fn shrink_to(&mut self, mut bytes: usize) {
        for permit in &mut self.memory {
            permit.shrink_to(bytes);
            bytes -= permit.bytes();
        }
    }

    /// Takes over the reservations of another permit.
    pub fn merge(&mut self, other: Self) {
        match (&mut self.in_flight, other.in_flight) {
            (Some(permit), Some(more)) => permit.merge(more),
            (empty @ None, more) => *empty = more,
            (Some(_), None) => {}
        }
        self.memory.extend(other.memory);
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::{ErrorKind, TenantContext};

    use super::*;

    #[test]
    fn bytes_are_held_until_dropped() {
        let budget = MemoryBudget::new(10, Governor::unlimited());
        let mut first = MemoryPermit::default();
        let mut second = MemoryPermit::default();

        budget.reserve(&mut first, 1, 1).unwrap();
        budget.reserve(&mut first, 5, 1).unwrap();
        assert!(budget.reserve(&mut second, 5, 1).is_err());
        budget.reserve(&mut second, 4, 1).unwrap();

        second.merge(first);
        assert!(budget.reserve(&mut MemoryPermit::default(), 1, 1).is_err());

        drop(second);
        budget.reserve(&mut MemoryPermit::default(), 10, 1).unwrap();
    }

    #[test]
    fn a_query_that_alone_exceeds_the_bytes_in_flight_is_refused_for_good() {
        let budget = MemoryBudget::new(100, Governor::unlimited());
        let reserve = |bytes| {
            let mut permit = MemoryPermit::default();
            budget.reserve(&mut permit, bytes, 1).map(|()| permit)
        };
        let _of_another_query = reserve(30).unwrap();

        TenantContext::new("a").enter(|| {
            let _of_its_jobs = [reserve(30).unwrap(), reserve(30).unwrap()];
            assert_eq!(reserve(40).unwrap_err().kind(), ErrorKind::Unavailable);

            let refusal = reserve(41).unwrap_err();
            assert_eq!(refusal.kind(), ErrorKind::Invalid);
            assert!(refusal.text().ends_with("raise VIVACE_QUERY_FRONTEND_BYTES_IN_FLIGHT_MAX"), "{refusal}");
        });
    }

    #[test]
    fn memory_of_the_process_is_reserved_with_them() {
        let memory = Governor::new(Shares::exact(100, &[(Part::Answers, 100, 0)]));
        let budget = MemoryBudget::new(1000, Arc::clone(&memory));
        let mut permit = MemoryPermit::default();

        budget.reserve(&mut permit, 30, 2).unwrap();
        assert!(matches!(budget.reserve(&mut permit, 30, 2), Err(QueryError::Memory(_))));
        budget.reserve_memory(&mut permit, 40).unwrap();
        assert_eq!(memory.used(Part::Answers), 100);

        drop(permit);
        assert_eq!(memory.used(Part::Answers), 0);
        budget.reserve(&mut MemoryPermit::default(), 1000, 0).unwrap();
    }
}
