//! Limits the memory of all queries together: the encoded answers of jobs, and what is decoded from them.
//! Owns: the limit of bytes in flight. Does not own: the memory of the process (vivace-memory).

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vivace_memory::{Governor, MemoryExhausted, Part, Permit};

use crate::QueryError;

/// Bytes are counted in units of this many, because a semaphore counts in 32 bits.
const UNIT_BYTES: usize = 1024;

const TOO_MANY_BYTES: &str = "too many bytes of traces are being put together (VIVACE_QUERY_FRONTEND_BYTES_IN_FLIGHT_MAX), \
    try again later";

/// The limit of encoded bytes in flight. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryBudget {
    /// It has a permit for each unit of encoded bytes.
    units: Arc<Semaphore>,
    memory: Arc<Governor>,
}

/// A reservation; it ends when it is dropped.
#[derive(Debug, Default)]
pub struct MemoryPermit {
    units: Option<OwnedSemaphorePermit>,
    /// Permits of different parts of the memory cannot be merged into one.
    memory: Vec<Permit>,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: usize, memory: Arc<Governor>) -> Self {
        let units = (bytes / UNIT_BYTES).min(Semaphore::MAX_PERMITS);
        Self { units: Arc::new(Semaphore::new(units)), memory }
    }

    /// Adds `bytes`, and `memory_factor` times as much memory, to a permit. Fails instead of waiting: queries that wait
    /// for each other's bytes would never end.
    pub(crate) fn reserve(
        &self,
        permit: &mut MemoryPermit,
        bytes: usize,
        memory_factor: usize,
    ) -> Result<(), QueryError> {
        let units =
            u32::try_from(bytes.div_ceil(UNIT_BYTES)).map_err(|_| QueryError::Busy(TOO_MANY_BYTES))?;
        let acquired = Arc::clone(&self.units).try_acquire_many_owned(units);
        let acquired = acquired.map_err(|_| QueryError::Busy(TOO_MANY_BYTES))?;

        self.reserve_memory(permit, bytes.saturating_mul(memory_factor))?;
        permit.merge(MemoryPermit { units: Some(acquired), memory: Vec::new() });
        Ok(())
    }

    /// Adds memory for what is decoded from the reserved bytes.
    pub(crate) fn reserve_memory(&self, permit: &mut MemoryPermit, bytes: usize) -> Result<(), QueryError> {
        permit.grow(&self.memory, bytes)
    }

    /// The error for a request that also holds `permit`; see [`refusal_beside`].
    pub(crate) fn error_beside(&self, error: QueryError, permit: &MemoryPermit) -> QueryError {
        match error {
            QueryError::Memory(exhausted) => refusal_beside(exhausted, permit.bytes(), &self.memory).into(),
            other => other,
        }
    }
}

/// The refusal for a request that has `reserved` bytes in other permits. A retry would need these again, so it cannot
/// help if both together exceed the limit.
pub fn refusal_beside(exhausted: MemoryExhausted, reserved: usize, governor: &Governor) -> MemoryExhausted {
    let never = exhausted.never || reserved.saturating_add(exhausted.bytes) > governor.most(exhausted.part);
    MemoryExhausted { never, ..exhausted }
}

impl From<Permit> for MemoryPermit {
    fn from(memory: Permit) -> Self {
        Self { units: None, memory: vec![memory] }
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
    /// [`QueryError::Memory`], which says whether the whole permit can ever fit.
    pub fn grow(&mut self, governor: &Arc<Governor>, bytes: usize) -> Result<(), QueryError> {
        let of_answers = self.memory.iter().filter(|permit| permit.part() == Part::Answers);
        let reserved = of_answers.map(Permit::bytes).sum();

        let mut more = governor.empty(Part::Answers);
        more.grow(bytes).map_err(|exhausted| refusal_beside(exhausted, reserved, governor))?;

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
        match (&mut self.units, other.units) {
            (Some(permit), Some(more)) => permit.merge(more),
            (empty @ None, more) => *empty = more,
            (Some(_), None) => {}
        }
        self.memory.extend(other.memory);
    }
}

#[cfg(test)]
mod tests {
    use vivace_memory::Shares;
    use vivace_model::ErrorKind;

    use super::*;

    #[test]
    fn bytes_are_held_until_dropped() {
        let budget = MemoryBudget::new(10 * UNIT_BYTES, Governor::unlimited());
        let mut first = MemoryPermit::default();
        let mut second = MemoryPermit::default();

        budget.reserve(&mut first, 1, 1).unwrap();
        budget.reserve(&mut first, 5 * UNIT_BYTES, 1).unwrap();
        assert!(budget.reserve(&mut second, 5 * UNIT_BYTES, 1).is_err());
        budget.reserve(&mut second, 4 * UNIT_BYTES, 1).unwrap();

        second.merge(first);
        assert!(budget.reserve(&mut MemoryPermit::default(), 1, 1).is_err());

        drop(second);
        budget.reserve(&mut MemoryPermit::default(), 10 * UNIT_BYTES, 1).unwrap();
    }

    #[test]
    fn a_permit_that_alone_exceeds_the_limit_is_refused_for_good() {
        let memory = Governor::new(Shares::exact(100, &[(Part::Answers, 100, 0)]));
        let reserve = |bytes| memory.reserve(Part::Answers, bytes).unwrap();
        let mut permit = MemoryPermit::from(reserve(30));
        permit.merge(reserve(30).into());
        let _of_another_request = reserve(30);

        assert_eq!(permit.grow(&memory, 40).unwrap_err().kind(), ErrorKind::Unavailable);
        assert_eq!(permit.grow(&memory, 41).unwrap_err().kind(), ErrorKind::Invalid);

        permit.shrink_to(20);
        assert_eq!(memory.used(Part::Answers), 50);
        permit.grow(&memory, 41).unwrap();
    }

    #[test]
    fn memory_of_the_process_is_reserved_with_them() {
        let memory = Governor::new(Shares::exact(100, &[(Part::Answers, 100, 0)]));
        let budget = MemoryBudget::new(10 * UNIT_BYTES, Arc::clone(&memory));
        let mut permit = MemoryPermit::default();

        budget.reserve(&mut permit, 30, 2).unwrap();
        assert!(matches!(budget.reserve(&mut permit, 30, 2), Err(QueryError::Memory(_))));
        budget.reserve_memory(&mut permit, 40).unwrap();
        assert_eq!(memory.used(Part::Answers), 100);

        drop(permit);
        assert_eq!(memory.used(Part::Answers), 0);
        budget.reserve(&mut MemoryPermit::default(), 10 * UNIT_BYTES, 0).unwrap();
    }
}
