//! A span is known while its block is remembered, also from the block's stored fingerprints.

use prost::Message;
use vivace_proto::otlp::trace::Span;

use super::*;

const OFFSETS: OffsetRange = OffsetRange { start: Offset(3), end: Offset(9) };

/// Inserts the span that ends in this second; false if it is a duplicate.
fn insert(filter: &mut DuplicateFilter, tenant: &str, second: u64) -> bool {
    let span = Span { end_time_unix_nano: UnixNanos::from_secs(second).0, ..Span::default() }.encode_to_vec();
    filter.of_tenant(&tenant.parse().unwrap()).insert(&span, Context::default().fingerprint(&span))
}

/// The closed block of tenant `a` with the spans of these seconds.
fn block_of(seconds: std::ops::Range<u64>) -> ClosedBlock {
    let mut filter = DuplicateFilter::new(1);
    assert!(seconds.into_iter().all(|second| insert(&mut filter, "a", second)));
    filter.close(OFFSETS, UnixNanos(0));
    filter.forget_oldest().unwrap()
}

#[test]
fn a_span_is_known_until_its_block_is_forgotten() {
    let mut filter = DuplicateFilter::new(7);
    assert!(insert(&mut filter, "a", 1) && !insert(&mut filter, "a", 1));
    assert!(insert(&mut filter, "b", 1), "tenants do not share spans");
    assert_eq!(filter.take_originals().iter().count(), 0);

    assert_eq!(filter.close(OFFSETS, UnixNanos(5)).len(), 2);
    assert!(!insert(&mut filter, "a", 1) && insert(&mut filter, "a", 2));
    let originals = filter.take_originals();
    let originals: Vec<_> =
        originals.iter().map(|(tenant, it)| (tenant.as_str(), it.offsets, it.end)).collect();
    assert_eq!(originals, [("a", OFFSETS, UnixNanos::from_secs(1))]);

    assert_eq!(filter.forget_oldest().unwrap().tenant.as_str(), "a");
    assert!(insert(&mut filter, "a", 1) && !insert(&mut filter, "a", 2) && !insert(&mut filter, "b", 1));

    filter.shrink_to(0);
    assert!(filter.oldest().is_none() && insert(&mut filter, "b", 1));
}

#[test]
fn stored_fingerprints_work_in_any_filter_and_damaged_ones_are_refused() {
    for spans in [1, 16, 17, 3000] {
        let block = block_of(0..spans);
        let mut bytes = block.fingerprints.encode();
        let fingerprints = Arc::new(BlockFingerprints::decode(&bytes, spans as usize).unwrap());

        let mut filter = DuplicateFilter::new(2);
        filter.remember(ClosedBlock { fingerprints, ..block });
        for second in 0..2 * spans {
            assert_eq!(insert(&mut filter, "a", second), second >= spans, "{second} of {spans}");
        }

        assert_eq!(BlockFingerprints::decode(&bytes, spans as usize + 1), None);
        bytes[140] ^= 1;
        assert_eq!(BlockFingerprints::decode(&bytes, spans as usize), None);
    }
}

#[test]
fn the_stored_bytes_do_not_change() {
    let bytes = block_of(60..100).fingerprints.encode();
    assert_eq!(
        (bytes.len(), bytes.last_chunk().map(|sum| u64::from_le_bytes(*sum))),
        (480, Some(3_793_870_119_101_399_614))
    );
}

#[test]
fn spans_that_may_have_expired_are_no_originals() {
    let mut filter = DuplicateFilter::new(2);
    filter.remember(ClosedBlock { stored_from: UnixNanos::from_secs(5), ..block_of(0..10) });
    assert!(insert(&mut filter, "a", 4) && !insert(&mut filter, "a", 5));
}

#[test]
fn a_filter_knows_the_open_and_closed_blocks_below_it() {
    let mut below = DuplicateFilter::new(2);
    below.remember(block_of(0..10));
    assert!(insert(&mut below, "a", 10));

    let mut filter = DuplicateFilter::above(&Arc::new(below));
    assert!(!insert(&mut filter, "a", 9) && !insert(&mut filter, "a", 10) && insert(&mut filter, "a", 11));
}

#[test]
fn a_context_separates_its_parts() {
    let span = |resource, scope| Context::default().within(resource).within(scope).fingerprint(b"span");
    let first = span([b"ab", b"c"], [b"", b""]);

    assert_eq!(first, span([b"ab", b"c"], [b"", b""]));
    assert_ne!(first, span([b"a", b"bc"], [b"", b""]));
    assert_ne!(first, span([b"c", b"ab"], [b"", b""]));
    assert_ne!(first, span([b"", b""], [b"ab", b"c"]));
}
