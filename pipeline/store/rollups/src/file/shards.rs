//! Divides a large rollup by a hash of the service, and into requests and other spans. So a query for one service
//! reads an eighth of it, and one for requests skips the many names of queries and URLs. Long spans have a
//! shard of their own, because a query by their end reads them for several days.
//! Owns: the shard of a tuple, and the shards that a query needs.

use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::rollup::{Rollup, RollupCollector, TupleValue};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};
use xxhash_rust::xxh3::xxh3_64;

/// The number of shards for the names of services. One more has the services that are unknown or no string.
const NAMED_SHARDS: u32 = 8;
/// The first half has requests and roots, and the second the remaining spans of the same services.
const HALF: u32 = NAMED_SHARDS + 1;
/// The shard of the long spans of all services.
const LONG: u32 = 2 * HALF;

/// A set of shards, as bits. A page has one shard, or all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shards(pub(super) u32);

impl Shards {
    pub(crate) const ALL: Self = Self((1 << (LONG + 1)) - 1);

    /// The shards whose spans a pipeline may select.
    pub(crate) fn of_pipeline(collector: &RollupCollector, pipeline: usize) -> Self {
        if !collector.may_select(pipeline, &[(Intrinsic::EndMinute.into(), LabelKey::Nil)]) {
            return Self(1 << LONG);
        }

        let first_half: u32 = match collector.services(pipeline) {
            Some(names) => {
                names.into_iter().fold(1 << NAMED_SHARDS, |bits, name| bits | (1 << shard_of(name)))
            }
            None => (1 << HALF) - 1,
        };

        let needs_both = collector.may_select(pipeline, &values_of_second_half());
        Self((1 << LONG) | first_half | if needs_both { first_half << HALF } else { 0 })
    }

    pub(crate) const fn overlap(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// The shards of a rollup with these dimensions that have spans, ascending.
    pub(crate) fn divide(rollup: &Rollup, dimensions: &[Attribute]) -> Vec<(Self, Rollup)> {
        let columns = rollup.tuples.columns();
        let Some(services) = columns.first() else { return Vec::new() };

        let by_service = services.values().iter().map(|service| match service {
            Some(TupleValue::Plain(LabelKey::Text(name))) => shard_of(name),
            _ => NAMED_SHARDS,
        });
        let by_service: Vec<u32> = by_service.collect();
        let tests = values_of_second_half().map(|(flag, value)| (flag.position_in(dimensions), value));

        let ends =
            Attribute::from(Intrinsic::EndMinute).position_in(dimensions).map(|position| &columns[position]);

        let mut by_tuple = Vec::with_capacity(rollup.tuples.len());
        for tuple in 0..rollup.tuples.len() as u32 {
            let is_in_second_half = tests.iter().all(|(position, value)| {
                position.and_then(|position| columns[position].value(tuple)?.plain()) == Some(value)
            });
            // A value that has become unknown may be an end.
            let is_long = ends
                .is_some_and(|ends| ends.value(tuple).and_then(TupleValue::plain) != Some(&LabelKey::Nil));
            let shard = by_service[services.code(tuple) as usize] + HALF * u32::from(is_in_second_half);
            by_tuple.push(if is_long { LONG } else { shard });
        }

        let shards = (0..=LONG).filter(|shard| by_tuple.contains(shard));
        shards
            .map(|shard| (Self(1 << shard), rollup.filter(|tuple, _| by_tuple[tuple as usize] == shard)))
            .collect()
    }
}

fn shard_of(service: &str) -> u32 {
    (xxh3_64(service.as_bytes()) % u64::from(NAMED_SHARDS)) as u32
}

/// The values of a span that is neither a request nor a root.
fn values_of_second_half() -> [(Attribute, LabelKey); 2] {
    [
        (Intrinsic::Request.into(), LabelKey::Bool(false)),
        (Intrinsic::NestedSetParent.into(), LabelKey::Int(0)),
    ]
}
