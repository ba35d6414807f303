//! What tiers have, however they are made, and that they stand for all traces.

mod coverage;
mod shop;

use std::collections::{BTreeMap, BTreeSet};

use object_store::{ObjectStore, ObjectStoreExt};
use vivace_proto::otlp::trace::span::Event;
use vivace_testkit::attribute;
use vivace_traceql_evaluation::TraceContext;
use xxhash_rust::xxh3::xxh3_64;

use self::shop::{Shop, Trace, trace_id};
use super::draft::rare_rows_max;
use super::embedded::EmbeddedFile;
use super::roster::{Member, Roster, SpanSummary};
use super::*;
use crate::{DigestError, DigestWriter, SectionKind};

/// The weight of each trace that a roster and the usual chance draw.
fn weights(roster: &Roster, ids: &[[u8; 16]], one_in: u32) -> BTreeMap<[u8; 16], u32> {
    let mut weights: BTreeMap<_, _> =
        ids.iter().filter(|id| is_drawn(id, one_in)).map(|id| (*id, one_in)).collect();
    weights.extend(roster.rare.iter().map(|member| (member.id(), member.weight.min(one_in))));
    weights
}

#[test]
fn weights_add_up_to_the_traces_of_each_class_after_any_thinning() {
    const SEEDS: u64 = 600;
    // The traces, spans and handicap of each class.
    const CLASSES: [(u64, u32, u32); 4] = [(2, 3, 1), (30, 9, 1), (60, 1, 8), (300, 4, 128)];
    let mut estimates = CLASSES.map(|_| Vec::new());

    for seed in 0..SEEDS {
        let ids_of = |class: usize| {
            (0..CLASSES[class].0).map(move |number| trace_id(seed << 32 | (class as u64) << 16 | number))
        };

        // Two digests are made, joined, and thinned for a sparser tier.
        let mut halves = [Roster::default(), Roster::default()];
        for (class, (_, rows, handicap)) in CLASSES.into_iter().enumerate() {
            for (number, id) in ids_of(class).enumerate() {
                halves[number % 2].rare.push(Member::new(
                    id,
                    rows,
                    class as u32,
                    handicap,
                    SpanSummary::default(),
                ));
            }
        }
        let mut roster = Roster::default();
        for mut half in halves {
            half.thin(120);
            roster.append(half);
        }
        roster.thin(180);
        roster.thin(90);
        assert!(roster.rare.iter().map(|member| member.rows).sum::<u32>() <= 90);

        for (class, estimates) in estimates.iter_mut().enumerate() {
            let ids: Vec<_> = ids_of(class).collect();
            let weights = weights(&roster, &ids, 16);
            estimates.push(f64::from(ids.iter().filter_map(|id| weights.get(id)).sum::<u32>()));
        }
    }

    for ((traces, ..), estimates) in CLASSES.into_iter().zip(estimates) {
        let mean = estimates.iter().sum::<f64>() / SEEDS as f64;
        let variance = estimates.iter().map(|estimate| (estimate - mean).powi(2)).sum::<f64>() / SEEDS as f64;
        let standard_error = (variance / SEEDS as f64).sqrt();
        assert!(
            (mean - traces as f64).abs() <= 3.5 * standard_error,
            "{mean} for {traces} ± {standard_error}"
        );
    }
}

#[test]
fn ids_that_a_sender_has_sampled_are_drawn_like_any() {
    // A sender that keeps one trace in 256 leaves the same last bytes, and old clients send zeros in front.
    let id = |number: u128| (number << 56 | 0xff << 48).to_be_bytes();
    let drawn = (0..64_000).filter(|number| is_drawn(&id(*number), 64)).count();
    assert!((900..1100).contains(&drawn), "{drawn}");
}

#[tokio::test]
async fn a_single_error_and_a_slow_trace_are_in_every_tier_despite_a_storm_of_errors() {
    const FAILED: u64 = 777;
    const SLOW: u64 = 20_001;
    let trace = |number| match number {
        FAILED => Trace { child: "refund", failed: true, ..Trace::new(number) },
        SLOW => Trace { millis: 9000, ..Trace::new(number) },
        40_000.. => Trace { failed: true, ..Trace::new(number) },
        _ => Trace::new(number),
    };
    let mut shop = Shop::new();
    let block = shop.block((0..66_000).map(trace).flat_map(Trace::spans)).await;
    let digest = shop.build(std::slice::from_ref(&block)).await;
    assert!(digest.bytes < block.bytes / 4, "more than the room that a compactor takes: {digest:?}");

    let header = Header::of(&shop.section(&digest)).unwrap();
    assert_eq!(header.tiers.iter().map(|tier| tier.one_in).collect::<Vec<_>>(), [64, 512]);

    let mut denser = None;
    for tier in &header.tiers {
        let traces = shop.traces(&digest, tier.one_in).await.unwrap();
        assert!(traces.values().all(|trace| trace.spans == 2), "traces are whole");
        assert!(traces.iter().all(|(id, trace)| is_drawn(id, trace.weight)));
        for rare in [FAILED, SLOW] {
            assert_eq!(traces[&trace_id(rare)].weight, 1, "trace {rare} in tier {}", tier.one_in);
        }

        let usual = (0..66_000).map(trace_id).filter(|id| is_drawn(id, tier.one_in)).collect::<BTreeSet<_>>();
        let ids: BTreeSet<_> = traces.into_keys().collect();
        assert!(ids.is_superset(&usual));
        assert!(tier.rows() <= 2 * usual.len() as u64 + rare_rows_max(header.rows, tier.one_in));
        assert!(denser.is_none_or(|denser| ids.is_subset(&denser)), "tiers nest");
        denser = Some(ids);
    }
}

#[tokio::test]
async fn a_join_has_the_usual_traces_of_a_build_and_joins_their_fragments() {
    let mut shop = Shop::new();
    let spans_of = |part: usize| (0..3000).map(move |number| Trace::new(number).spans()[part].clone());
    let blocks = [shop.block(spans_of(0)).await, shop.block(spans_of(1)).await];

    let built = shop.build(&blocks).await;
    let parts = [shop.build(&blocks[..1]).await, shop.build(&blocks[1..]).await];
    for block in &blocks {
        shop.store.delete(&block.path()).await.unwrap();
    }
    let joined = shop.join(&parts).await;

    let expected: Vec<_> = (0..3000).map(trace_id).filter(|id| is_drawn(id, 64)).collect();
    for digest in [built, joined] {
        assert_eq!(Header::of(&shop.section(&digest)).unwrap().rows, 6000);
        let traces = shop.traces(&digest, 64).await.unwrap();
        assert!(expected.iter().all(|id| traces[id].spans == 2 && traces[id].roots == 1));
        assert!(traces.iter().all(|(id, trace)| is_drawn(id, trace.weight)));
    }
}

#[tokio::test]
async fn a_rare_trace_is_whole_after_a_merge_has_joined_its_fragments() {
    let split = Trace { millis: 9000, ..Trace::new(9999) };
    let [root, child] = split.spans();
    let ordinary = |numbers: std::ops::Range<u64>| numbers.map(Trace::new).flat_map(Trace::spans);

    let mut shop = Shop::new();
    let blocks = [
        shop.block(ordinary(0..2000).chain([child])).await,
        shop.block(ordinary(2000..4000).chain([root])).await,
        shop.block(ordinary(4000..6000)).await,
    ];
    let digests = [Some(shop.build(&blocks[..1]).await), Some(shop.build(&blocks[1..2]).await), None];
    let derived = shop.merge_and_derive(&blocks, digests).await;

    let traces = shop.traces(&derived, 64).await.unwrap();
    assert!(traces.values().all(|trace| trace.spans == 2), "no trace is there twice, or in part");
    assert_eq!(traces[&trace_id(9999)].weight, 1);
    assert!((0..6000).map(trace_id).filter(|id| is_drawn(id, 64)).all(|id| traces.contains_key(&id)));
    assert_eq!(Header::of(&shop.section(&derived)).unwrap().rows, 12_002);
}

#[tokio::test]
async fn long_traces_are_rare_although_no_short_one_is_beside_them() {
    let long = |number| Trace { millis: 1_200_000, ..Trace::new(number) };

    let mut shop = Shop::new();
    let ordinary = shop.block((0..20_000).map(Trace::new).flat_map(Trace::spans)).await;
    let apart = shop.block((20_000..20_040).map(long).flat_map(Trace::spans)).await;
    let digest = shop.build(&[ordinary, apart]).await;

    let traces = shop.traces(&digest, 64).await.unwrap();
    for number in 20_000..20_040 {
        assert_eq!(traces.get(&trace_id(number)).map(|trace| trace.weight), Some(1), "trace {number}");
    }
}

#[tokio::test]
async fn many_traces_of_half_a_minute_displace_neither_one_of_an_hour_nor_an_error() {
    let lasting = |millis, number| Trace { millis, ..Trace::new(number) };
    let rare = [lasting(3_600_000, 30_000), Trace { failed: true, ..Trace::new(30_001) }];

    let mut shop = Shop::new();
    let traces = (0..20_000).map(Trace::new).chain((20_000..30_000).map(|number| lasting(35_000, number)));
    let block = shop.block(traces.chain(rare).flat_map(Trace::spans)).await;
    let digest = shop.build(&[block]).await;

    let traces = shop.traces(&digest, 64).await.unwrap();
    for number in [30_000, 30_001] {
        assert_eq!(traces.get(&trace_id(number)).map(|trace| trace.weight), Some(1), "trace {number}");
    }
}

#[tokio::test]
async fn ids_in_span_names_do_not_displace_rare_errors() {
    let has_failed = |number: &u64| number % 200 == 1;
    let spans = |number: u64| {
        let [root, mut child] = Trace { failed: has_failed(&number), ..Trace::new(number) }.spans();
        if number.is_multiple_of(2) {
            child.name = format!("GET /items/{number}");
        }
        [root, child]
    };

    let mut shop = Shop::new();
    let block = shop.block((0..4000).flat_map(spans)).await;
    let digest = shop.build(&[block]).await;

    let traces = shop.traces(&digest, 64).await.unwrap();
    for failed in (0..4000).filter(has_failed) {
        assert_eq!(traces.get(&trace_id(failed)).map(|trace| trace.weight), Some(1), "trace {failed}");
    }
}

#[tokio::test]
async fn rare_spans_with_large_values_neither_fill_a_tier_nor_displace_a_single_error() {
    const REFUND: u64 = 777;

    for is_in_event in [false, true] {
        let spans = |number: u64| {
            let has_body = number % 250 == 1;
            let child = if number == REFUND { "refund" } else { "query" };
            let failed = has_body || number == REFUND;
            let [root, mut child] = Trace { failed, child, ..Trace::new(number) }.spans();

            if has_body {
                let word = |part: u64| xxh3_64(&(number << 16 | part).to_le_bytes()).to_string();
                let attributes = vec![attribute("body", (0..2000).map(word).collect::<String>())];
                if is_in_event {
                    child.events = vec![Event { attributes, ..Event::default() }];
                } else {
                    child.attributes = attributes;
                }
            }
            [root, child]
        };

        let mut shop = Shop::new();
        let block = shop.block((0..30_000).flat_map(spans)).await;
        let digest = shop.build(std::slice::from_ref(&block)).await;

        let bytes = Header::of(&shop.section(&digest)).unwrap().tiers[0].bytes();
        assert!(bytes < block.bytes / 8, "{bytes} of {} bytes, in an event: {is_in_event}", block.bytes);
        assert_eq!(shop.traces(&digest, 64).await.unwrap()[&trace_id(REFUND)].weight, 1);
    }
}

#[tokio::test]
async fn a_large_failed_trace_is_rare_where_it_fits_and_counted_where_not() {
    let large = (5000..).find(|number| !is_drawn(&trace_id(*number), 64)).unwrap();
    let [root, child] = Trace { failed: true, ..Trace::new(large) }.spans();
    let numbered = |number: u64| {
        let mut span = child.clone();
        span.span_id = (number + 9).to_be_bytes().to_vec();
        span
    };

    let mut shop = Shop::new();
    let ordinary = (0..1000).map(Trace::new).flat_map(Trace::spans);
    let block = shop.block(ordinary.chain((0..1100).map(numbered)).chain([root])).await;
    let built = shop.build(std::slice::from_ref(&block)).await;

    for digest in [shop.join(std::slice::from_ref(&built)).await, built] {
        let header = Header::of(&shop.section(&digest)).unwrap();
        let lacking = header.tiers[0].large.unwrap();
        assert_eq!(
            [lacking.all, lacking.failed, lacking.roots].map(|extent| extent.spans.total),
            [1101.0, 1100.0, 1.0]
        );
        assert_eq!(header.tiers[0].ordinary.failed_spans, 1100);
    }

    // The first digest of a block has about so many spans, and what it lacks is lost to all joins.
    let scan = shop.reader().open(&block.path(), block.bytes).await.unwrap();
    let mut draft = Draft::new(140_000);
    draft.add_row_groups(&block, &scan, (0..scan.row_groups()).collect()).await.unwrap();
    let write = async move |writer: &mut DigestWriter| Box::pin(draft.write(writer)).await;
    let section = crate::testing::section(SectionKind::Samples, write).await.unwrap();

    let header = Header::of(&section).unwrap();
    assert_eq!(header.tiers.len(), 2);
    for tier in &header.tiers {
        let open = tier.open(&section).await.unwrap();
        assert!(
            RareFragments::of(&[&open], 64, TraceContext::Near)
                .usable
                .iter()
                .any(|rare| rare.trace_id == trace_id(large) && rare.weight == 1)
        );
        assert_eq!((tier.large, tier.ordinary.failed_spans), (None, 0));
    }
}

#[tokio::test]
async fn a_giant_trace_is_left_out_and_counted() {
    let giant = (0..).find(|number| is_drawn(&trace_id(*number), 64)).unwrap();
    let [root, child] = Trace::new(giant).spans();
    let numbered = |number: u32| {
        let mut span = child.clone();
        span.span_id = (u64::from(number) + 9).to_be_bytes().to_vec();
        span
    };

    let mut shop = Shop::new();
    let block = shop.block((0..TRACE_ROWS_MAX).map(numbered).chain([root])).await;
    let late_fragment = shop.block([numbered(TRACE_ROWS_MAX)].into_iter()).await;
    let built = shop.build(&[block, late_fragment]).await;

    for digest in [shop.join(std::slice::from_ref(&built)).await, built] {
        let header = Header::of(&shop.section(&digest)).unwrap();
        assert_eq!(header.oversized.unwrap().all.spans.total, f64::from(TRACE_ROWS_MAX + 1));
        assert_eq!(header.tiers[0].rows(), 0);
    }
}

#[tokio::test]
async fn a_small_tier_takes_one_request() {
    let mut shop = Shop::new();
    let block = shop.block((0..3000).map(Trace::new).flat_map(Trace::spans)).await;
    let digest = shop.build(&[block]).await;

    let section = shop.section(&digest);
    let tier = Header::of(&section).unwrap().tiers[0].open(&section).await.unwrap();
    let [block] = &tier.blocks[..] else { panic!("{tier:?}") };
    let scan = block.reader.open(&block.path, block.file.bytes).await.unwrap();
    scan.all_columns(0, 0..scan.rows(0)).await.unwrap();

    assert_eq!((section.stats().costs.store_requests, scan.stats().costs.store_requests), (1, 0));
}

#[tokio::test]
async fn damage_anywhere_in_a_tier_is_an_error_of_its_digest() {
    let mut shop = Shop::new();
    let block = shop.block((0..12_000).map(Trace::new).flat_map(Trace::spans)).await;
    let digest = shop.build(&[block]).await;
    let file = Header::of(&shop.section(&digest)).unwrap().tiers[0].files[0];
    assert!(file.parts(&(0..file.bytes)).count() > 1);

    // A large tier is read by ranges.
    let read_by_ranges = async || {
        let section = shop.section(&digest);
        let content = EmbeddedFile::Stored(Box::new(section.clone()), file);
        let block = TierBlock::new(section.block_reader(), section.path(), file, content);
        let scan = block.reader.open(&block.path, file.bytes).await.map_err(DigestError::of_tier)?;
        scan.all_columns(0, 0..scan.rows(0)).await.map_err(DigestError::of_tier)
    };
    assert_eq!(read_by_ranges().await.unwrap().num_rows() as u64, file.rows);

    let path = shop.folder.path(digest.id);
    let intact = shop.store.get(&path).await.unwrap().bytes().await.unwrap();
    let section = shop.folder.section(&digest, SectionKind::Samples).unwrap();
    for offset in (section.start..section.end).step_by(1999).chain([section.end - 1]) {
        let mut damaged = intact.to_vec();
        damaged[offset as usize] ^= 1;
        shop.store.put(&path, damaged.into()).await.unwrap();

        assert!(matches!(shop.traces(&digest, 64).await, Err(DigestError::Damaged { .. })), "{offset}");
        if offset >= section.start + file.start {
            assert!(matches!(read_by_ranges().await, Err(DigestError::Damaged { .. })), "{offset}");
        }
    }

    shop.store.delete(&path).await.unwrap();
    assert!(matches!(read_by_ranges().await, Err(DigestError::Missing { .. })));
}

#[tokio::test]
async fn any_range_of_a_stored_file_is_as_it_was_written() {
    let content: Vec<u8> = (0..50_000_u32).map(|number| (number % 251) as u8).collect();
    let write = async |writer: &mut DigestWriter| {
        writer.append(b"a roster");
        for part in content.chunks(header::PART_BYTES as usize) {
            writer.append(part);
        }
        writer.end_section(SectionKind::Samples, Vec::new());
        Ok(())
    };
    let section = crate::testing::section(SectionKind::Samples, write).await.unwrap();
    let file =
        EmbeddedFile::Stored(Box::new(section), TierFile { start: 16, bytes: 50_000, ..TierFile::default() });

    let ranges = [0..1, 5..16_384, 16_383..16_385, 16_384..32_768, 20_000..50_000, 49_999..50_000];
    let read = file.get_ranges(&"any".into(), &ranges).await.unwrap();
    for (range, bytes) in ranges.into_iter().zip(read) {
        assert_eq!(bytes, content[range.start as usize..range.end as usize]);
    }
}
