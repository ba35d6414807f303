//! Numbers the owners of blocks. An owner is a tenant with one of its shardings.
//! Guarantee: an owner keeps its number while it has a block. Then the number is used again.

use vivace_model::{Sharding, TenantId};

/// What the name of a tenant takes besides its characters: reference counts and the allocator's rounding.
const NAME_BYTES: usize = 24;

#[derive(Clone, Default)]
pub(super) struct Owners {
    by_number: Vec<Owner>,
    /// The numbers in use, by tenant and sharding.
    sorted: Vec<u32>,
    unused: Vec<u32>,
    name_bytes: usize,
}

#[derive(Clone)]
struct Owner {
    tenant: TenantId,
    sharding: Sharding,
    blocks: usize,
}

impl Owners {
    pub(super) fn get(&self, number: u32) -> (&TenantId, Sharding) {
        let owner = &self.by_number[number as usize];
        (&owner.tenant, owner.sharding)
    }

    /// The numbers of a tenant.
    pub(super) fn of(&self, tenant: &TenantId) -> &[u32] {
        let rest = &self.sorted[self.sorted.partition_point(|number| self.get(*number).0 < tenant)..];
        &rest[..rest.partition_point(|number| self.get(*number).0 == tenant)]
    }

    /// The numbers of each tenant, by name.
    pub(super) fn by_tenant(&self) -> impl Iterator<Item = &[u32]> + Send {
        self.sorted.chunk_by(|a, b| self.get(*a).0 == self.get(*b).0)
    }

    /// All numbers are below this one.
    pub(super) const fn numbers_end(&self) -> usize {
        self.by_number.len()
    }

    /// Counts one more block of an owner, and returns its number.
    pub(super) fn acquire(&mut self, tenant: &TenantId, sharding: Sharding) -> u32 {
        let place = self.place_of((tenant, sharding)).unwrap_or_else(|place| {
            let number = self.add(Owner { tenant: tenant.clone(), sharding, blocks: 0 });
            self.sorted.insert(place, number);
            place
        });
        let number = self.sorted[place];
        self.by_number[number as usize].blocks += 1;
        number
    }

    /// Counts one block less.
    pub(super) fn release(&mut self, number: u32) {
        let owner = &mut self.by_number[number as usize];
        owner.blocks -= 1;
        if owner.blocks == 0 {
            self.sorted.remove(self.place_of(self.get(number)).expect("the number was in use"));
            self.unused.push(number);
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.by_number.len() * (size_of::<Owner>() + size_of::<u32>() + NAME_BYTES) + self.name_bytes
    }

    fn add(&mut self, owner: Owner) -> u32 {
        self.name_bytes += owner.tenant.as_str().len();
        let Some(number) = self.unused.pop() else {
            self.by_number.push(owner);
            return self.by_number.len() as u32 - 1;
        };
        let former = std::mem::replace(&mut self.by_number[number as usize], owner);
        self.name_bytes -= former.tenant.as_str().len();
        number
    }

    fn place_of(&self, owner: (&TenantId, Sharding)) -> Result<usize, usize> {
        self.sorted.binary_search_by(|number| self.get(*number).cmp(&owner))
    }
}
