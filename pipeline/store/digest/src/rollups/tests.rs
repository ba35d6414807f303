//! Which pages a section has, and that a join gives the pages of all its spans.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, DictionaryArray, Int64Array, RecordBatch, TimestampNanosecondArray};
use arrow::datatypes::Int32Type;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, NAME, START_TIME};
use vivace_model::time_units::HOUR;
use vivace_traceql::rollup::Rollup;

use super::directory::{Directory, HOURS_MAX, PageRef};
use super::layers::LAYERS;
use super::{RollupsBuilder, join};
use crate::testing::section;
use crate::{JoinInput, Relocation, RowGroup, SectionBuilder, SectionKind, SectionReader};

/// The rollups of the spans with these numbers. They start `step` apart, and have `name_count` different names.
async fn built(spans: Range<u64>, step: u64, name_count: u64) -> SectionReader {
    let names: Vec<String> = spans.clone().map(|span| format!("GET /{}", span % name_count)).collect();
    let starts: Vec<i64> = spans.clone().map(|span| (span * step).cast_signed()).collect();
    let durations: Vec<i64> = spans.map(|span| (span * span % 9973).cast_signed()).collect();

    let columns: [(_, ArrayRef); 3] = [
        (NAME, Arc::new(names.iter().map(String::as_str).collect::<DictionaryArray<Int32Type>>())),
        (START_TIME, Arc::new(TimestampNanosecondArray::from(starts))),
        (DURATION_NANOS, Arc::new(Int64Array::from(durations))),
    ];
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let runs = Arc::new(TraceRuns::default());

    let mut builder = Box::new(RollupsBuilder::new());
    builder.add(&RowGroup { block: 0, number: 0, batch, encoded: Vec::new(), runs }).unwrap();
    section(SectionKind::Rollups, async |writer| builder.finish(writer)).await.unwrap()
}

async fn joined(sections: [SectionReader; 2]) -> SectionReader {
    let inputs = sections.map(|section| JoinInput { section, relocation: Relocation::Blocks(0..0) });
    section(SectionKind::Rollups, async |writer| join(&inputs, writer).await).await.unwrap()
}

/// All pages of a section, decoded.
async fn pages(section: &SectionReader) -> Vec<Rollup> {
    let mut rollups = Vec::new();
    for entry in Directory::of(section).unwrap().hours.into_values() {
        for (range, shape) in entry.pages.into_iter().zip(LAYERS) {
            if range.is_empty() {
                continue;
            }
            let parts = section.parts(std::slice::from_ref(&range)).await.unwrap();
            rollups.push(PageRef { range, shape }.decode(section, &parts[0]).unwrap());
        }
    }
    rollups
}

fn span_count(rollup: &Rollup) -> u64 {
    rollup.cells.iter().map(|cell| cell.count).sum()
}

#[tokio::test]
async fn a_join_derives_the_summaries_that_an_input_lacks() {
    let step = HOUR / 51_000;
    let built_at_once = pages(&built(0..52_000, step, 3).await).await;
    assert_eq!(built_at_once.len(), LAYERS.len() + 4, "only the first hour has summaries");

    let with_summaries = built(0..50_400, step, 3).await;
    let without_summaries = built(50_400..52_000, step, 3).await;
    let section = joined([with_summaries, without_summaries]).await;
    assert!(pages(&section).await == built_at_once);
}

#[tokio::test]
async fn names_with_ids_take_no_more_bytes_than_a_single_name() {
    for spans in [500, 5000] {
        let with_ids = built(0..spans, 1000, u64::MAX).await;
        let with_one_name = built(0..spans, 1000, 1).await;
        assert!(with_ids.bytes() <= with_one_name.bytes(), "{} bytes for {spans} spans", with_ids.bytes());
    }
}

#[tokio::test]
async fn a_join_has_no_page_for_which_an_input_lacks_the_data() {
    // These spans have too many cells for the layer of operations by minute.
    let sparse = built(0..3000, HOUR / 3000, 100).await;
    let section = joined([sparse, built(0..5, 1, 1).await]).await;
    let spans_by_page: Vec<u64> = pages(&section).await.iter().map(span_count).collect();
    assert_eq!(spans_by_page, [3005; 3]);

    let too_long = built(0..HOURS_MAX as u64 + 1, HOUR, 1).await;
    let section = joined([too_long, built(0..5, 1, 1).await]).await;
    assert!(section.header().is_empty());
}
