//! The hash index, compared with a map.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::header::Header;
use super::page::{Coding, KEY_BITS, key_of};
use super::{IndexBuilder, Location, find};
use crate::SectionKind::TraceIds;
use crate::testing::section;
use crate::{JoinInput, Relocation, SectionReader};

/// A hash, a block and a row group.
type Row = (u64, u32, u32);

fn hash(number: u32) -> u64 {
    xxh3_64(&number.to_le_bytes())
}

async fn built(rows: &[Row]) -> SectionReader {
    let mut builder = IndexBuilder::default();
    rows.iter().for_each(|&(hash, block, row_group)| builder.add(Location { block, row_group }, [hash]));
    let written = section(TraceIds, async |writer| {
        let header = builder.finish(writer);
        writer.end_section(TraceIds, header);
        Ok(())
    });
    written.await.unwrap()
}

async fn joined(inputs: &[JoinInput]) -> SectionReader {
    section(TraceIds, async |writer| crate::trace_ids::join(inputs, writer).await).await.unwrap()
}

/// Looks up all hashes and some absent ones together, and a sample of them alone.
async fn assert_has(index: &SectionReader, rows: &[Row]) {
    let mut expected: BTreeMap<_, _> = (0..100).map(|number| (!hash(number), BTreeSet::new())).collect();
    for &(hash, block, row_group) in rows {
        expected.entry(hash).or_default().insert(Location { block, row_group });
    }
    let (hashes, expected): (Vec<_>, Vec<_>) =
        expected.into_iter().rev().map(|(hash, locations)| (hash, Vec::from_iter(locations))).unzip();
    assert!(find(index, index.header(), &hashes).await.unwrap() == expected);
    for (number, locations) in expected.iter().enumerate() {
        if number % (hashes.len() / 50) == 0 || locations.len() > 1000 {
            assert!(find(index, index.header(), &[hashes[number]]).await.unwrap()[0] == *locations);
        }
    }
}

#[tokio::test]
async fn the_smallest_indexes_are_read_and_joined() {
    for rows in [&[][..], &[(0, 0, 0)], &[(u64::MAX, 0, 9), (0, 0, (1 << 24) - 1), (u64::MAX, 0, 9)]] {
        let section = built(rows).await;
        assert_has(&section, rows).await;
        assert_has(&joined(&[JoinInput { section, relocation: Relocation::Blocks(0..1) }]).await, rows).await;
    }
}

#[tokio::test]
async fn an_entry_takes_few_bytes_and_a_lookup_one_small_request() {
    let rows: Vec<Row> = (0..140_000).map(|number| (hash(number), 0, number % 120)).collect();
    let index =
        joined(&[JoinInput { section: built(&rows).await, relocation: Relocation::Blocks(0..1) }]).await;
    assert!(index.bytes() < 140_000 * 44 / 10, "{}", index.bytes());
    find(&index, index.header(), &[hash(7)]).await.unwrap();
    assert_eq!(index.stats().costs.store_requests, 1);
    assert!((index.stats().bytes as usize..64 << 10).contains(&super::find_bytes(&index, 1)));
    assert!(index.stats().bytes < 6000, "{}", index.stats().bytes);
    assert_has(&index, &rows).await;
}

#[tokio::test]
async fn a_join_renumbers_and_drops_blocks_although_a_hash_fills_many_pages() {
    let mut rows: Vec<Row> = (0..3000).map(|number| (hash(number), number % 3, number % 7)).collect();
    rows.extend((0..9000).map(|number| (hash(5), number % 3, number * 100)));
    let section = built(&rows).await;
    assert_has(&section, &rows).await;
    let input = |relocation| JoinInput { section: section.clone(), relocation };
    let mut inputs = Vec::from([20, 1, 9, 4].map(|at| input(Relocation::Blocks(at..at + 3))));
    inputs.push(input(Relocation::RowGroups([(Location { block: 1, row_group: 100 }, 1 << 22)].into())));
    let shifted = |at| rows.iter().map(move |&(hash, block, group)| (hash, at + block, group));
    let copied = rows.iter().filter(|row| (row.1, row.2) == (1, 100)).map(|row| (row.0, 0, 1 << 22));
    let moved = [20, 1, 9, 4].into_iter().flat_map(shifted).chain(copied);
    assert_has(&joined(&inputs).await, &moved.collect::<Vec<_>>()).await;
}

#[test]
fn the_header_of_a_hundred_million_entries_leads_to_a_few_pages() {
    // The ranges of pages with 250 random keys have a standard deviation of 6.3 %.
    let mut ends = vec![0];
    (0..400_000).for_each(|page| ends.push(ends[page as usize] + 890 + u128::from(hash(page) % 221)));
    let key = |end: u128| (end * ((1 << KEY_BITS) - 1) / ends[400_000]) as u64;
    let bounds: Vec<_> = ends.windows(2).map(|pair| (key(pair[0]), key(pair[1]))).collect();
    let header = Header::new(Coding::new(100_000_000, Location::default()), 100_000_000, &bounds);
    assert!(prost::Message::encoded_len(&header) < 300);
    for (page, (first, last)) in (0..).zip(bounds) {
        for window in [first, last].map(|key| header.window(key)) {
            assert!(window.contains(&page) && window.len() <= 24, "{page}: {window:?}");
        }
    }
}

#[tokio::test]
async fn malformed_bytes_are_refused() {
    let (index, other) = (built(&[(1, 2, 3)]).await, built(&[]).await);
    for header in [&[][..], &[0xff; 9], other.header()] {
        assert_eq!(find(&index, header, &[1]).await.unwrap_err().reason(), "damaged");
    }
    let coding = Coding::new(1000, Location { block: 9, row_group: 9 });
    for seed in 0..1000 {
        let page = [u64::MAX, hash(seed), hash(seed) & hash(seed + 1)].map(u64::to_le_bytes).concat();
        assert_eq!(coding.decode(&page[6..], |entry| assert!(entry.key <= key_of(u64::MAX))), None);
    }
}
