//! Which layers a file has, what a merge keeps, and what damage does.

use super::*;
use crate::Table;

const QUANTILES: &str = "{ } | quantile_over_time(duration, 0.9) by (name)";

async fn periods(file: &TestFile, table: Table) -> Vec<u64> {
    let open = file.input().file.open(0).await.unwrap();
    open.footer.tables[&table].layers.keys().copied().collect()
}

#[tokio::test]
async fn a_file_has_only_the_longer_periods_that_save_cells() {
    let half_minute = TestFile::of_spans(&traffic(0..300, SECOND / 10, 2, 2)).await;
    assert_eq!(periods(&half_minute, Table::Operations).await, [MINUTE]);

    let day = TestFile::of_spans(&traffic(0..8640, 10 * SECOND, 1, 1)).await;
    assert_eq!(periods(&day, Table::Operations).await, [MINUTE, 5 * MINUTE, HOUR, 6 * HOUR, DAY]);
}

#[tokio::test]
async fn operations_that_come_once_an_hour_are_added_up_for_the_day() {
    let day = TestFile::of_spans(&traffic(0..1440, MINUTE, 10, 20)).await;
    assert_eq!(periods(&day, Table::Operations).await, [MINUTE, HOUR, DAY]);
}

#[tokio::test]
async fn a_counter_with_little_memory_has_the_same_counts() {
    let spans = traffic(0..12_000, SECOND / 10, 3, 3);
    let counts = counted(&spans, 1 << 18).await;
    assert_eq!(counts.inputs(&Times::all()).len(), 3);

    let search = series(QUANTILES, &HOURS, MINUTE);
    let found = read(&search, counts.inputs(&Times::all())).await;
    assert!(totals([found]) == totals([scan(&batch(&spans), &search)]));
}

#[tokio::test]
async fn an_invalid_window_is_not_read_and_a_merge_leaves_nothing_of_it() {
    let window = BEGIN + 10 * MINUTE..BEGIN + 15 * MINUTE;
    let mut spans = traffic(0..7200, SECOND, 2, 2);
    spans[700].name = "secret".into();
    spans[700].status_code = Some(503);

    let mut input = TestFile::of_spans(&spans).await.input();
    input.times = input.times.difference(&window.clone().into());
    spans.retain(|span| !window.contains(&span.start));

    let merged = TestFile::of(merge(vec![input.clone()])).await;
    let search = series(QUANTILES, &HOURS, HOUR);
    for files in [vec![input.clone()], vec![merged.input()]] {
        assert_eq!(compare(&spans, &search, reading(&search, Vec::new(), files)).await.gaps, 0);
    }

    let complete = TestFile::of(merge(vec![Input { times: Times::all(), ..input }])).await;
    assert!(
        any_frame_has(&complete.bytes().await, b"secret") && !any_frame_has(&merged.bytes().await, b"secret")
    );
}

fn any_frame_has(file: &[u8], text: &[u8]) -> bool {
    let starts = (0..file.len()).filter(|start| file[*start..].starts_with(&[0x28, 0xb5, 0x2f, 0xfd]));
    let mut frames = starts.filter_map(|start| {
        let length = zstd::zstd_safe::find_frame_compressed_size(&file[start..]).ok()?;
        zstd::decode_all(&file[start..start + length]).ok()
    });
    frames.any(|frame| frame.windows(text.len()).any(|bytes| bytes == text))
}

#[tokio::test]
async fn a_summary_leaves_only_the_hours_that_are_cut_to_its_inputs() {
    let spans = traffic(0..4 * 720, 5 * SECOND, 2, 2);
    let mut files = Vec::new();
    for spans in spans.chunks(720) {
        files.push((spans[0].start, TestFile::of_spans(spans).await));
    }
    // Each call has empty caches.
    let hours = || {
        Vec::from_iter(
            files.iter().map(|(start, file)| Input { times: (*start..start + HOUR).into(), ..file.input() }),
        )
    };

    let summary =
        TestFile::of(RollupMerge::new(hours(), FileKind::Summary, &attributes(), MEMORY_BYTES)).await;
    assert_eq!(periods(&summary, Table::Operations).await, [HOUR, 6 * HOUR]);

    for (start, requests) in [(BEGIN, 1), (BEGIN + 7 * MINUTE, 2)] {
        let search = series(QUANTILES, &(start..BEGIN + DAY), DAY);
        let cost = compare(&spans, &search, reading(&search, vec![summary.input()], hours())).await;
        assert_eq!((cost.gaps, cost.requests), (0, requests));
    }
}

#[tokio::test]
async fn an_attribute_that_a_file_lacks_is_unknown() {
    let spans = traffic(0..100, SECOND, 2, 2);
    let counter = RollupCounter::new(&["http.route".into(), "tier".into()], MEMORY_BYTES);
    let files = counted_by(counter, &spans).await.inputs(&Times::all());

    for (query, scanned_spans) in [("{ } | rate() by (name)", 0), ("{ } | rate() by (resource.team)", 100)] {
        let search = series(query, &HOURS, HOUR);
        let cost = compare(&spans, &search, reading(&search, Vec::new(), files.clone())).await;
        assert_eq!(cost.scanned_spans, scanned_spans);
    }
}

#[tokio::test]
async fn exemplars_are_spans_of_their_series() {
    let spans = traffic(0..900, SECOND, 1, 2);
    let mut search =
        series("{ name = \"GET /page1\" } | max_over_time(duration)", &(BEGIN..BEGIN + 15 * MINUTE), MINUTE);
    if let Some(Kind::Series(kind)) = &mut search.kind {
        kind.exemplars_max = 100;
    }

    let found = read(&search, vec![TestFile::of_spans(&spans).await.input()]).await;
    let Found::Series(found) = found else { panic!("unexpected result: {found:?}") };
    assert!(found.series[0].exemplars.len() >= 10);
    for exemplar in &found.series[0].exemplars {
        let span = spans.iter().find(|span| exemplar.span_id == span.start.to_be_bytes()).unwrap();
        assert_eq!(
            (span.name.as_str(), span.start, span.duration as f64),
            ("GET /page1", exemplar.time, exemplar.value)
        );
    }
}

#[tokio::test]
async fn a_flipped_bit_anywhere_fails_a_merge() {
    let file = counted(&traffic(0..3, SECOND, 1, 1), MEMORY_BYTES).await.files.remove(0);
    let TestFile { store, .. } = TestFile::of(merge(in_memory(file.clone()))).await;

    for position in (0..file.len()).rev().step_by(7) {
        let mut damaged = file.to_vec();
        damaged[position] ^= 1 << (position % 8);
        let error = merge(in_memory(damaged.into())).write(&store, &"output".into()).await.unwrap_err();
        assert_eq!(error.reason(), "damaged", "{position}");
    }
}

#[tokio::test]
async fn a_file_is_damaged_under_another_name() {
    let TestFile { store, meta } = TestFile::of_spans(&traffic(0..3, SECOND, 1, 1)).await;
    store.copy(&"file".into(), &"other".into()).await.unwrap();

    let other = RollupFile::stored(&reader(&store), "other".into(), meta.bytes, meta.footer_bytes);
    assert_eq!(other.open(0).await.unwrap_err().reason(), "damaged");
}

#[tokio::test]
async fn a_query_that_needs_no_sketches_reads_a_copy_without_them() {
    let spans = traffic(0..180_000, HOUR / 180_000, 1, 12);
    let spans = Vec::from_iter(
        spans.into_iter().map(|span| TestSpan { duration: span.duration >> (span.duration % 24), ..span }),
    );
    let file = TestFile::of_spans(&spans).await;

    let open = file.input().file.open(0).await.unwrap();
    let page = &open.footer.tables[&Table::Operations].layers[&MINUTE][0];
    assert_ne!(page.brief, page.range);

    let search = series("{ } | max_over_time(duration) by (name)", &HOURS, MINUTE);
    assert_eq!(compare(&spans, &search, reading(&search, Vec::new(), vec![file.input()])).await.gaps, 0);
}
