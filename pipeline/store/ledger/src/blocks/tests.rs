//! Compares packed blocks with a plain map.

use std::collections::{BTreeMap, BTreeSet};

use rand::prelude::*;
use rand_chacha::ChaCha8Rng;
use vivace_model::Partition;

use super::*;
use crate::testing::{block, block_id};

/// Its numbers have up to `bits` bits.
fn random_block(random: &mut ChaCha8Rng, bits: u32) -> BlockMeta {
    let id = random.random::<u64>() >> 8;
    let mut number = || random.random::<u64>() >> (64 - bits);
    BlockMeta {
        tenant: format!("t{}", number() % 50).parse().unwrap(),
        date: format!("{:04}-{:02}-{:02}", number() % 10_000, number() % 100, number() % 100),
        partition: Partition(number() as u32),
        sharding: Sharding { partition_count: 8, shard_size: number() as u32 % 3 },
        incarnation: number() as u32,
        level: number() as u32,
        rows: number(),
        traces: number(),
        bytes: number(),
        start_min: UnixNanos(number()),
        end_max: UnixNanos(number()),
        created: UnixNanos(number()),
        ..block(id, number()..number())
    }
}

#[test]
fn packed_blocks_behave_like_a_map() {
    for bits in [1, 9, 40, 64] {
        let mut random = ChaCha8Rng::seed_from_u64(bits.into());
        let (mut blocks, mut map) = (Blocks::default(), BTreeMap::new());
        for share in [0.0, 0.01, 0.1, 0.6, 0.0, 0.97, 0.3, 1.0, 0.5] {
            let added: Vec<_> = (0..700).map(|_| random_block(&mut random, bits)).collect();
            blocks.insert(&added);
            map.extend(added.into_iter().map(|block| (block.id, Arc::new(block))));
            let gone: Vec<_> = map.keys().copied().filter(|_| random.random_bool(share)).collect();
            assert_eq!(blocks.remove(&gone), Vec::from_iter(gone.iter().filter_map(|id| map.remove(id))));
            assert!(!gone.iter().any(|id| blocks.contains(*id)));
            assert!(blocks.iter().eq(map.values().cloned()));
            assert!(blocks.chunks.len() <= 1 + 3 * map.len() / CHUNK_ROWS_MAX);

            let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
            for block in blocks.to_vec() {
                by_tenant.entry(block.tenant.clone()).or_default().push(block);
            }
            assert!(blocks.by_tenant().eq(by_tenant.values().cloned()));
            for (tenant, mut own) in by_tenant {
                let shardings: BTreeSet<_> = own.iter().map(|block| block.sharding).collect();
                assert_eq!(blocks.shardings(&tenant), Vec::from_iter(shardings));
                let range = own[own.len() / 2].end_max..own[0].start_min;
                own.retain(|block| block.overlaps(&range));
                assert!(blocks.of(&tenant, &range).eq(own));
            }
        }
        assert!(blocks.owners.numbers_end() <= 150, "numbers are used again");
    }
}

#[test]
fn retired_blocks_are_forgotten_by_their_own_times() {
    let retired = |number| Retired { block: Arc::new(block(number, 0..1)), at: UnixNanos(number * 7 % 2000) };
    let mut blocks = RetiredBlocks::default();
    blocks.insert((0..2000).map(retired));
    for time in [0, 1, 900, 1990, 2000] {
        blocks.forget(&|at| at.0 < time);
        assert!(blocks.iter().eq((0..2000).map(retired).filter(|retired| retired.at.0 >= time)));
    }
}

#[test]
fn a_path_names_a_block_only_as_a_whole() {
    let mut blocks = Blocks::default();
    blocks.insert(&[block(1, 0..1)]);
    let path = block(1, 0..1).path().to_string();
    assert_eq!(blocks.get_by_path(&path).unwrap().id, block_id(1));
    assert_eq!(blocks.get_by_path(&path.replace("single", "other")), None);
}
