//! The hash index, compared with a map.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::header::{Header, KeyBounds};
use super::page::{Coding, KEY_BITS, key_of};
use super::{IndexBuilder, Location, find, find_bytes};
use crate::SectionKind::TraceIds;
use crate::testing::section;
use crate::{JoinInput, Relocation, SectionReader};

/// Says that a row group has a hash.
#[derive(Clone, Copy)]
struct Row {
    hash: u64,
    location: Location,
}

fn row(hash: u64, block: u32, row_group: u32) -> Row {
    Row { hash, location: Location { block, row_group } }
}

fn hash(number: u32) -> u64 {
    xxh3_64(&number.to_le_bytes())
}

async fn built(rows: &[Row]) -> SectionReader {
    let mut builder = IndexBuilder::default();
    for row in rows {
        builder.add(row.location, [row.hash]);
    }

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

/// The join of a single index of one block.
async fn joined_alone(section: SectionReader) -> SectionReader {
    joined(&[JoinInput { section, relocation: Relocation::Blocks(0..1) }]).await
}

/// Looks up all hashes and some absent ones together, and a sample of them alone.
async fn assert_has(index: &SectionReader, rows: &[Row]) {
    let absent_hashes = (0..100).map(|number| !hash(number));
    let mut by_hash: BTreeMap<_, _> = absent_hashes.map(|hash| (hash, BTreeSet::new())).collect();
    for row in rows {
        by_hash.entry(row.hash).or_default().insert(row.location);
    }

    // The hashes descend, because a caller need not sort them.
    let hashes: Vec<u64> = by_hash.keys().rev().copied().collect();
    let expected: Vec<Vec<Location>> = by_hash.into_values().rev().map(Vec::from_iter).collect();
    assert!(find(index, index.header(), &hashes).await.unwrap() == expected);

    let sample_step = hashes.len() / 50;
    for (number, locations) in expected.iter().enumerate() {
        if number % sample_step == 0 || locations.len() > 1000 {
            let found = find(index, index.header(), &[hashes[number]]).await.unwrap();
            assert!(found[0] == *locations);
        }
    }
}

#[tokio::test]
async fn the_smallest_indexes_are_read_and_joined() {
    let extremes = vec![row(u64::MAX, 0, 9), row(0, 0, (1 << 24) - 1), row(u64::MAX, 0, 9)];
    for rows in [Vec::new(), vec![row(0, 0, 0)], extremes] {
        let index = built(&rows).await;
        assert_has(&index, &rows).await;
        assert_has(&joined_alone(index).await, &rows).await;
    }
}

#[tokio::test]
async fn an_entry_takes_few_bytes_and_a_lookup_one_small_request() {
    let rows: Vec<Row> = (0..140_000).map(|number| row(hash(number), 0, number % 120)).collect();
    let index = joined_alone(built(&rows).await).await;
    assert!(index.bytes() < 140_000 * 44 / 10, "{}", index.bytes());

    find(&index, index.header(), &[hash(7)]).await.unwrap();
    let stats = index.stats();
    assert_eq!(stats.costs.store_requests, 1);
    assert!(stats.bytes < 6000, "{}", stats.bytes);
    assert!((stats.bytes as usize..64 << 10).contains(&find_bytes(&index, 1)));

    assert_has(&index, &rows).await;
}

#[tokio::test]
async fn a_join_renumbers_and_drops_blocks_although_a_hash_fills_many_pages() {
    let mut rows: Vec<Row> = (0..3000).map(|number| row(hash(number), number % 3, number % 7)).collect();
    rows.extend((0..9000).map(|number| row(hash(5), number % 3, number * 100)));
    let section = built(&rows).await;
    assert_has(&section, &rows).await;

    // Four inputs keep their three blocks, at other positions.
    let mut inputs = Vec::new();
    let mut expected = Vec::new();
    for first_block in [20, 1, 9, 4] {
        let relocation = Relocation::Blocks(first_block..first_block + 3);
        inputs.push(JoinInput { section: section.clone(), relocation });
        for Row { hash, location } in &rows {
            expected.push(row(*hash, first_block + location.block, location.row_group));
        }
    }

    // The fifth keeps a single row group.
    let copied = Location { block: 1, row_group: 100 };
    let new_number = 1 << 22;
    inputs.push(JoinInput { section, relocation: Relocation::RowGroups([(copied, new_number)].into()) });
    for Row { hash, location } in &rows {
        if *location == copied {
            expected.push(row(*hash, 0, new_number));
        }
    }

    assert_has(&joined(&inputs).await, &expected).await;
}

#[test]
fn the_header_of_a_hundred_million_entries_leads_to_a_few_pages() {
    const PAGES: u32 = 400_000;
    const KEYS: u64 = 100_000_000;

    // The ranges of pages with 250 random keys have a standard deviation of 6.3 %.
    let mut total_width = 0;
    let mut borders = vec![0];
    for page in 0..PAGES {
        total_width += 890 + u128::from(hash(page) % 221);
        borders.push(total_width);
    }
    let key_at = |border: u128| (border * ((1 << KEY_BITS) - 1) / total_width) as u64;
    let page_bounds: Vec<_> =
        borders.windows(2).map(|pair| KeyBounds { first: key_at(pair[0]), last: key_at(pair[1]) }).collect();

    let header = Header::new(Coding::new(KEYS, Location::default()), KEYS, &page_bounds);
    assert!(prost::Message::encoded_len(&header) < 300);
    for (page, bounds) in (0..).zip(page_bounds) {
        for key in [bounds.first, bounds.last] {
            let pages = header.pages_of(key);
            assert!(pages.contains(&page) && pages.len() <= 24, "{page}: {pages:?}");
        }
    }
}

#[tokio::test]
async fn malformed_bytes_are_refused() {
    let index = built(&[row(1, 2, 3)]).await;
    let other_index = built(&[]).await;
    for header in [&[][..], &[0xff; 9], other_index.header()] {
        assert_eq!(find(&index, header, &[1]).await.unwrap_err().reason(), "damaged");
    }

    // Each page claims 65,535 entries, and has 16 random bytes.
    let coding = Coding::new(1000, Location { block: 9, row_group: 9 });
    for seed in 0..1000 {
        let mut page = Vec::from(u16::MAX.to_le_bytes());
        page.extend(hash(seed).to_le_bytes());
        page.extend((hash(seed) & hash(seed + 1)).to_le_bytes());
        assert_eq!(coding.decode(&page, |entry| assert!(entry.key <= key_of(u64::MAX))), None);
    }
}
