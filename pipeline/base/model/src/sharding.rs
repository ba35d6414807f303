//! The partition of a trace: Kafka's own hash, over the partitions of its tenant's shard (shuffle sharding).

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Partition, TenantId, TraceId};

/// A span that is sent again within this time counts once: it goes to the same partition, whose ingester drops it.
/// Collectors retry for five minutes.
pub const RESEND_WINDOW: Duration = Duration::from_mins(10);
/// A merge keeps the traces that ended within this time, also if the retention is shorter. So an ingester knows that a
/// merged block still has the originals of fresh spans.
pub const TOO_YOUNG_TO_EXPIRE: Duration = Duration::from_mins(15);

/// How the traces of a tenant are hashed over the partitions of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sharding {
    /// Number of partitions of the topic; 0 if it is unknown, or differs between the records.
    pub partition_count: u32,
    /// Number of partitions in the tenant's shard; 0: all.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub shard_size: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
const fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Sharding {
    /// Unknown: any trace may be in any partition.
    pub const UNKNOWN: Self = Self { partition_count: 0, shard_size: 0 };
    /// Name of the record header that has the sharding.
    pub const HEADER: &'static str = "x-vivace-spread";
    /// The sizes of automatic shards, besides all partitions. They are far apart, so that they change rarely.
    pub const AUTOMATIC_SIZES: [u32; 3] = [1, 16, 256];

    /// Uses a shard of this size, or all partitions if there are no more.
    #[must_use]
    pub const fn new(partition_count: u32, shard_size: u32) -> Self {
        Self { partition_count, shard_size: if shard_size < partition_count { shard_size } else { 0 } }
    }

    /// Uses all partitions.
    #[must_use]
    pub const fn all(partition_count: u32) -> Self {
        Self { partition_count, shard_size: 0 }
    }

    /// The number of partitions over which traces are hashed; 0 if it is unknown.
    #[must_use]
    pub const fn partitions(&self) -> u32 {
        if self.shard_size == 0 { self.partition_count } else { self.shard_size }
    }

    /// The partition of a trace; none if the sharding is unknown.
    #[must_use]
    pub fn partition_of(&self, tenant: &TenantId, trace_id: &TraceId) -> Option<Partition> {
        (self.partition_count > 0).then(|| TenantShard::new(*self, tenant).partition_of(trace_id.as_bytes()))
    }

    /// The sharding of records of one partition that have either of two.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        // A shard of one partition rules out no trace there, so it is true of the other records, too.
        let covers =
            |a: Self, b: Self| a == b || (a.shard_size == 1 && a.partition_count == b.partition_count);
        [(self, other), (other, self)]
            .into_iter()
            .find(|(a, b)| covers(*a, *b))
            .map_or(Self::UNKNOWN, |(a, _)| a)
    }
}

/// The format of the record header: `16`, or `16/2` for a tenant with a shard of two of sixteen partitions.
impl fmt::Display for Sharding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.shard_size {
            0 => write!(f, "{}", self.partition_count),
            size => write!(f, "{}/{size}", self.partition_count),
        }
    }
}

impl FromStr for Sharding {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (partition_count, shard_size) = text.split_once('/').unwrap_or((text, "0"));
        Ok(Self { partition_count: partition_count.parse()?, shard_size: shard_size.parse()? })
    }
}

/// The shard of a tenant: consecutive partitions, starting at one that its name hashes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantShard {
    first: u32,
    size: u32,
    partition_count: u32,
}

impl TenantShard {
    /// Computes the shard of a tenant.
    ///
    /// # Panics
    /// If the sharding is [`Sharding::UNKNOWN`].
    #[must_use]
    pub fn new(sharding: Sharding, tenant: &TenantId) -> Self {
        let Sharding { partition_count, shard_size } = sharding;
        assert!(partition_count > 0, "a topic has at least one partition");
        if shard_size == 0 || shard_size >= partition_count {
            return Self::all(partition_count);
        }
        let first = murmur2(tenant.as_str().as_bytes()) % partition_count;
        Self { first, size: shard_size, partition_count }
    }

    /// A shard of all partitions. Places records like Kafka's own partitioner with the 16 raw bytes of the trace id as
    /// key.
    #[must_use]
    pub const fn all(partition_count: u32) -> Self {
        Self { first: 0, size: partition_count, partition_count }
    }

    /// Number of partitions of the topic.
    #[must_use]
    pub const fn partition_count(&self) -> u32 {
        self.partition_count
    }

    /// Whether any trace goes to this partition.
    #[must_use]
    pub const fn contains(&self, partition: Partition) -> bool {
        let count = self.partition_count;
        partition.0 < count && (partition.0 + count - self.first) % count < self.size
    }

    /// The partition of a trace.
    #[must_use]
    #[inline]
    pub fn partition_of(&self, trace_id: &[u8; 16]) -> Partition {
        let place = partition_of(trace_id, self.size).0;
        Partition(((u64::from(self.first) + u64::from(place)) % u64::from(self.partition_count)) as u32)
    }
}

/// The partition that Kafka's default partitioner gives a record whose key is the 16 raw bytes of the trace id, so that
/// other producers (an OpenTelemetry collector keyed by trace id) use the same.
///
/// # Panics
/// If `partitions` is zero.
#[must_use]
#[inline]
pub fn partition_of(trace_id: &[u8; 16], partitions: u32) -> Partition {
    assert!(partitions > 0, "a topic has at least one partition");
    Partition((murmur2(trace_id) & 0x7fff_ffff) % partitions)
}

/// Murmur2 with Kafka's seed, as in `org.apache.kafka.common.utils.Utils.murmur2`. Inlined, because most callers have a
/// constant length.
#[inline]
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    // Kafka's length is a 32-bit number, too.
    let mut hash = SEED ^ data.len() as u32;
    let (chunks, tail) = data.as_chunks::<4>();
    for chunk in chunks {
        let mut k = u32::from_le_bytes(*chunk).wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !tail.is_empty() {
        for (index, &byte) in tail.iter().enumerate() {
            hash ^= u32::from(byte) << (8 * index);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn partitions(sharding: Sharding, tenant: &str) -> BTreeSet<u32> {
        let sharding = TenantShard::new(sharding, &tenant.parse().unwrap());
        (0..=255).map(|byte| sharding.partition_of(&[byte; 16]).0).collect()
    }

    #[test]
    fn a_shard_contains_the_partitions_of_its_traces() {
        for tenant in ["a", "b", "c", "d"] {
            for sharding in [Sharding::all(8), Sharding::new(8, 1), Sharding::new(8, 6)] {
                let shard = TenantShard::new(sharding, &tenant.parse().unwrap());
                let contained = (0..20).filter(|number| shard.contains(Partition(*number)));
                assert_eq!(BTreeSet::from_iter(contained), partitions(sharding, tenant));
            }
        }
    }

    #[test]
    fn all_partitions_are_used_as_kafka_does() {
        assert_eq!(partitions(Sharding::all(16), "any").len(), 16);
        let (tenant, trace_id) = (TenantId::default(), TraceId::from_bytes([7; 16]));
        let found = Sharding::all(16).partition_of(&tenant, &trace_id);
        assert_eq!(found, Some(partition_of(&[7; 16], 16)));
        assert_eq!(Sharding::UNKNOWN.partition_of(&tenant, &trace_id), None);
    }

    #[test]
    fn small_tenants_have_different_small_shards() {
        let sharding = Sharding { partition_count: 16, shard_size: 2 };
        let all: BTreeSet<_> =
            (0..40).map(|number| partitions(sharding, &format!("tenant-{number}"))).collect();
        assert!(all.iter().all(|few| few.len() == 2 && few.iter().all(|&partition| partition < 16)));
        assert!(all.len() > 8, "{all:?}");
        let more = Sharding { partition_count: 4, shard_size: 9 };
        assert_eq!(partitions(more, "any"), partitions(Sharding::all(4), "any"));
    }

    #[test]
    fn headers_are_read_as_written() {
        for (sharding, text) in
            [(Sharding::all(16), "16"), (Sharding { partition_count: 16, shard_size: 2 }, "16/2")]
        {
            assert_eq!(sharding.to_string(), text);
            assert_eq!(text.parse(), Ok(sharding));
        }
        for text in ["", "x", "16/", "/2", "16/2/1", "-1"] {
            assert!(text.parse::<Sharding>().is_err(), "{text}");
        }
    }

    #[test]
    fn mixed_shardings_are_unknown_unless_one_has_a_single_partition() {
        let (one, all) = (Sharding::new(4, 1), Sharding::all(4));
        assert_eq!([one.or(all), all.or(one)], [one; 2]);
        assert_eq!([one.or(Sharding::all(8)), Sharding::new(4, 2).or(all)], [Sharding::UNKNOWN; 2]);
        assert_eq!(Sharding::all(4).or(Sharding::all(4)), Sharding::all(4));
        assert_eq!(Sharding::all(4).or(Sharding::all(8)), Sharding::UNKNOWN);
    }

    /// Vectors of `org.apache.kafka.common.utils.UtilsTest`.
    #[test]
    fn murmur2_is_kafkas() {
        for (text, expected) in [
            ("21", -973_932_308_i32),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ] {
            assert_eq!(murmur2(text.as_bytes()) as i32, expected, "{text}");
        }
    }
}
