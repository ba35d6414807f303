//! Divides a large rollup by a hash of the service, and into requests and other spans. So a query for one service
//! reads an eighth of it, and one for requests skips the many names of queries and URLs.
//! Owns: the shard of a tuple, and the shards that a query needs.

use std::borrow::Cow;

use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{AttributeScope, KIND, NESTED_SET_PARENT};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Intrinsic, Kind};
use vivace_traceql::rollup::{Rollup, TupleValue};
use xxhash_rust::xxh3::xxh3_64;

use super::tables::Table;

/// The number of shards of a rollup that is divided.
pub(super) const SHARD_COUNT: u32 = u16::BITS;
/// The first so many have the requests, and the others the remaining spans of the same services.
const SERVICE_SHARDS: u32 = SHARD_COUNT / 2;
const REQUEST_KINDS: [Kind; 2] = [Kind::Server, Kind::Consumer];

/// A set of shards. A page has one shard, or all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shards(u16);

impl Shards {
    pub(super) const ALL: Self = Self(u16::MAX);
    pub(super) const NONE: Self = Self(0);
    /// They have servers, consumers and roots, and the spans that may be one of these.
    const REQUESTS: Self = Self((1 << SERVICE_SHARDS) - 1);

    /// The number must be below [`SHARD_COUNT`].
    pub(super) const fn only(number: u32) -> Self {
        Self(1 << number)
    }

    /// What each page of a rollup has, in the order of the file.
    pub(super) fn of_pages(is_divided: bool) -> Vec<Self> {
        if is_divided { (0..SHARD_COUNT).map(Self::only).collect() } else { vec![Self::ALL] }
    }

    /// The shards whose spans may meet a condition, if their service is known.
    pub(super) fn meeting(condition: &Condition) -> Self {
        match condition {
            Condition::Leaf(ScanColumn::Attribute(AttributeScope::Resource, key), Test::Text(name))
                if key == "service.name" =>
            {
                Self::of_name(name)
            }
            Condition::Leaf(ScanColumn::Fixed(KIND), Test::Between(least, most))
                if least == most && REQUEST_KINDS.iter().any(|kind| f64::from(*kind as i32) == *most) =>
            {
                Self::REQUESTS
            }
            Condition::Leaf(ScanColumn::Fixed(NESTED_SET_PARENT), Test::Between(_, most)) if *most < 0.0 => {
                Self::REQUESTS
            }
            Condition::All(parts) => parts.iter().map(Self::meeting).fold(Self::ALL, Self::intersection),
            Condition::Any(parts) => parts.iter().map(Self::meeting).fold(Self::NONE, Self::union),
            Condition::Always | Condition::Leaf(..) => Self::ALL,
        }
    }

    fn of_name(service: &str) -> Self {
        Self::pair((xxh3_64(service.as_bytes()) % u64::from(SERVICE_SHARDS)) as u32)
    }

    /// The two shards of some services.
    const fn pair(number: u32) -> Self {
        Self::only(number).union(Self::only(number + SERVICE_SHARDS))
    }

    /// Services that are unknown or no string are in the first pair.
    fn of_service(service: Option<&LabelKey>) -> Self {
        match service {
            Some(LabelKey::Text(name)) => Self::of_name(name),
            _ => Self::pair(0),
        }
    }

    /// The lowest number among them. It orders the pages of a layer.
    pub(super) const fn first(self) -> u32 {
        self.0.trailing_zeros()
    }

    pub(super) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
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

        let services = by_tuple(rollup, &Attribute::service(), Self::of_service);
        let is_inner_kind = by_tuple(
            rollup,
            &Intrinsic::Kind.into(),
            |kind| matches!(kind, Some(LabelKey::Kind(kind)) if !REQUEST_KINDS.contains(kind)),
        );
        let has_parent = by_tuple(rollup, &Intrinsic::NestedSetParent.into(), |parent| {
            matches!(parent, Some(LabelKey::Int(0..)))
        });

        Cow::Owned(rollup.of_tuples(|tuple| {
            let may_be_request = !(is_inner_kind(tuple) && has_parent(tuple));
            let half = if may_be_request { Self::REQUESTS } else { Self(!Self::REQUESTS.0) };
            self.contain(services(tuple).intersection(half))
        }))
    }
}

/// Looks up what `convert` makes of a tuple's value in a dimension that all tables have. It converts each value once.
fn by_tuple<'a, T: Copy + 'a, F: Fn(Option<&LabelKey>) -> T>(
    rollup: &'a Rollup,
    dimension: &Attribute,
    convert: F,
) -> impl Fn(u32) -> T + use<'a, T, F> {
    let position = dimension.position_in(Table::Services.dimensions());
    let column = position.and_then(|position| rollup.tuples.columns().get(position));

    let values = column.iter().flat_map(|column| column.values());
    let converted: Vec<T> = values.map(|value| convert(value.as_ref().and_then(TupleValue::plain))).collect();
    let unknown = convert(None);
    move |tuple| column.map_or(unknown, |column| converted[column.code(tuple) as usize])
}
