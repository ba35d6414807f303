//! Decides which shard a tenant has at which time. Pure.
//! Guarantee: schedules with the same leases give the same sizes, in whatever order the leases were added.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{Sharding, TenantId, UnixNanos};

use super::timeline::SPAN_AGE_MAX;

/// A lease begins this long after it was taken, so that all distributors know it by then.
const NOTICE: Duration = Duration::from_secs(5);
/// A lease ends this long after it was last needed, so that a daily peak changes nothing.
pub(super) const LEASE: Duration = Duration::from_hours(25);
/// Bytes per second that a tenant may send to each partition of its shard: about 4,000 spans.
const PARTITION_RATE_MAX: f64 = 2e6;
/// A lease is renewed while this multiple of the tenant's rate would need it.
const HYSTERESIS: f64 = 4.0;
/// Most tenants with leases, so that a report stays below 1 MB. If more need one, all tenants get all partitions.
const TENANTS_MAX: usize = 2000;

/// The times at which tenants have more than one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Schedule {
    /// Leases that count for every tenant.
    all: Leases,
    tenants: BTreeMap<TenantId, Leases>,
}

/// Leases of one size do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Leases(Vec<Lease>);

/// A shard has at least `size` partitions during `[from, until)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Lease {
    size: u32,
    from: UnixNanos,
    until: UnixNanos,
}

impl Schedule {
    /// The schedule of a topic whose writers are unknown. They use all partitions, and may go on for a while.
    pub(super) fn of_used_topic(now: UnixNanos) -> Self {
        let lease = Lease { from: UnixNanos(0), ..Lease::new(u32::MAX, now) };
        Self { all: Leases(vec![lease]), tenants: BTreeMap::new() }
    }

    /// The partitions of a tenant. The topic may have fewer.
    pub(super) fn size(&self, tenant: &TenantId, time: UnixNanos) -> u32 {
        self.tenants.get(tenant).map_or(1, |leases| leases.size(time)).max(self.all.size(time))
    }

    /// Whether every tenant has all partitions.
    pub(super) fn is_suspended(&self, time: UnixNanos) -> bool {
        self.all.size(time) == u32::MAX
    }

    /// Gives every tenant all partitions.
    pub(super) fn suspend(&mut self, now: UnixNanos) {
        self.all.add(Lease::new(u32::MAX, now));
    }

    /// Takes or renews the lease that a rate in bytes per second needs. Returns the new size if the shard grows.
    pub(super) fn adjust(&mut self, tenant: &TenantId, rate: f64, now: UnixNanos) -> Option<u32> {
        let leased = self.tenants.get(tenant).map_or(1, |leases| leases.size(now.after(NOTICE)));
        let size = size_for(rate).max(size_for(rate * HYSTERESIS).min(leased));
        if size == 1 {
            return None;
        }
        if self.tenants.len() >= TENANTS_MAX && !self.tenants.contains_key(tenant) {
            self.suspend(now);
            return None;
        }
        self.tenants.entry(tenant.clone()).or_default().add(Lease::new(size, now));
        (size > leased).then_some(size)
    }

    /// Adds the leases of another distributor.
    pub(super) fn merge(&mut self, other: Self) {
        self.all.merge(other.all);
        for (tenant, leases) in other.tenants {
            self.tenants.entry(tenant).or_default().merge(leases);
        }
    }

    /// Drops the leases that no request needs any more.
    pub(super) fn expire(&mut self, now: UnixNanos) {
        for leases in self.tenants.values_mut().chain([&mut self.all]) {
            leases.0.retain(|lease| now.since(lease.until) <= SPAN_AGE_MAX);
        }
        self.tenants.retain(|_, leases| !leases.0.is_empty());
    }
}

fn size_for(rate: f64) -> u32 {
    let is_enough = |size: &u32| rate <= f64::from(*size) * PARTITION_RATE_MAX;
    Sharding::AUTOMATIC_SIZES.into_iter().find(is_enough).unwrap_or(u32::MAX)
}

impl Lease {
    fn new(size: u32, now: UnixNanos) -> Self {
        Self { size, from: now.after(NOTICE), until: now.after(LEASE) }
    }
}

impl Leases {
    fn size(&self, time: UnixNanos) -> u32 {
        let current = self.0.iter().filter(|lease| (lease.from..lease.until).contains(&time));
        current.map(|lease| lease.size).fold(1, u32::max)
    }

    fn add(&mut self, new: Lease) {
        let overlaps =
            |old: &mut Lease| old.size == new.size && old.from <= new.until && new.from <= old.until;
        let join = |a: Lease, b: Lease| Lease { from: a.from.min(b.from), until: a.until.max(b.until), ..a };
        let joined = self.0.extract_if(.., overlaps).fold(new, join);
        self.0.push(joined);
    }

    fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|lease| self.add(lease));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(number: u64) -> UnixNanos {
        UnixNanos::from_secs(number * 3600)
    }

    #[test]
    fn a_shard_grows_at_once_and_shrinks_after_a_quiet_day() {
        let (tenant, mut schedule) = (TenantId::default(), Schedule::default());
        // The hour, megabytes per second, and the size after that.
        let steps = [
            (0, 1.9, 1),
            (1, 2.1, 16),
            (25, 0.6, 16),
            (26, 40.0, 256),
            (49, 7.0, 256),
            (52, 0.4, 16),
            (75, 1.9, 1),
        ];
        for (time, rate, size) in steps {
            schedule.adjust(&tenant, rate * 1e6, hour(time));
            schedule.expire(hour(time));
            assert_eq!(schedule.size(&tenant, hour(time).after(NOTICE)), size, "hour {time}");
        }
        assert_eq!(schedule, Schedule::default());
    }

    #[test]
    fn the_order_of_leases_does_not_matter() {
        let merged = |hours: [u64; 3]| {
            let mut all = Schedule::default();
            for time in hours {
                let mut one = Schedule::default();
                one.adjust(&TenantId::default(), 3e6, hour(time));
                all.merge(one);
            }
            all
        };
        assert_eq!(merged([0, 20, 40]), merged([40, 0, 20]));
    }

    #[test]
    fn the_number_of_leases_is_limited() {
        let mut schedule = Schedule::default();
        for number in 0..=TENANTS_MAX {
            assert!(!schedule.is_suspended(hour(1)));
            schedule.adjust(&format!("t{number}").parse().unwrap(), 3e6, hour(0));
        }
        assert!(schedule.is_suspended(hour(1)) && schedule.tenants.len() == TENANTS_MAX);
    }
}
