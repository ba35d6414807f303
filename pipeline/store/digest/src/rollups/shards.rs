//! Divides a large rollup by a hash of the service, so that a query for one service reads a sixteenth of it.
//! Owns: the shard of a service, and the shards that a query needs.

use std::borrow::Cow;

use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::AttributeScope;
use vivace_traceql::LabelKey;
use vivace_traceql::rollup::Rollup;
use xxhash_rust::xxh3::xxh3_64;

/// The number of shards of a rollup that is divided.
pub(super) const SHARD_COUNT: u32 = u16::BITS;

/// A set of shards. A page has one shard, or all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shards(u16);

impl Shards {
    pub(super) const ALL: Self = Self(u16::MAX);
    pub(super) const NONE: Self = Self(0);

    /// The number must be below [`SHARD_COUNT`].
    pub(super) const fn only(number: u32) -> Self {
        Self(1 << number)
    }

    /// What each page of a rollup has, in the order of the file.
    pub(super) fn of_pages(is_divided: bool) -> Vec<Self> {
        if is_divided { (0..SHARD_COUNT).map(Self::only).collect() } else { vec![Self::ALL] }
    }

    /// The shards whose known services may meet a condition.
    pub(super) fn meeting(condition: &Condition) -> Self {
        match condition {
            Condition::Leaf(ScanColumn::Attribute(AttributeScope::Resource, key), Test::Text(name))
                if key == "service.name" =>
            {
                Self::of_name(name)
            }
            // Each part is necessary, so the narrowest will do.
            Condition::All(parts) => parts
                .iter()
                .map(Self::meeting)
                .min_by_key(|shards| shards.0.count_ones())
                .unwrap_or(Self::ALL),
            Condition::Any(parts) => parts.iter().map(Self::meeting).fold(Self::NONE, Self::union),
            Condition::Always | Condition::Leaf(..) => Self::ALL,
        }
    }

    fn of_name(service: &str) -> Self {
        Self::only((xxh3_64(service.as_bytes()) % u64::from(SHARD_COUNT)) as u32)
    }

    /// Services that are unknown or no string are in the first shard.
    fn of_service(service: Option<&LabelKey>) -> Self {
        match service {
            Some(LabelKey::Text(name)) => Self::of_name(name),
            _ => Self::only(0),
        }
    }

    /// The lowest number among them. It orders the pages of a layer.
    pub(super) const fn first(self) -> u32 {
        self.0.trailing_zeros()
    }

    pub(super) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn overlap(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) const fn contain(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Their share of an amount that all shards have together.
    pub(super) const fn share_of(self, amount: u64) -> u64 {
        amount * self.0.count_ones() as u64 / SHARD_COUNT as u64
    }

    /// Their part of a rollup.
    pub(super) fn select(self, rollup: &Rollup) -> Cow<'_, Rollup> {
        if self == Self::ALL {
            return Cow::Borrowed(rollup);
        }
        Cow::Owned(rollup.of_services(|service| self.contain(Self::of_service(service))))
    }
}
