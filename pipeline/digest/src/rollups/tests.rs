//! Which pages a section has, and that a join gives the pages of all its spans.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, DictionaryArray, Int64Array, RecordBatch, TimestampNanosecondArray};
use arrow::datatypes::Int32Type;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, NAME, START_TIME};
use vivace_traceql::rollup::{HOUR, Rollup};

use super::directory::{Directory, HOURS_MAX, PageRef};
use super::layers::LAYERS;
use super::{RollupsBuilder, join};
use crate::testing::section;
use crate::{JoinInput, Relocation, RowGroup, SectionBuilder, SectionKind, SectionReader};

/// The rollups of spans that start `step` apart, and have this many names.
async fn built(spans: Range<u64>, step: u64, names: u64) -> SectionReader {
    let names: Vec<_> = spans.clone().map(|span| format!("GET /{}", span % names)).collect();
    let numbers =
        |of: &dyn Fn(u64) -> u64| spans.clone().map(|span| of(span).cast_signed()).collect::<Vec<_>>();
    let columns: [(_, ArrayRef); 3] = [
        (NAME, Arc::new(names.iter().map(String::as_str).collect::<DictionaryArray<Int32Type>>())),
        (START_TIME, Arc::new(TimestampNanosecondArray::from(numbers(&|span| span * step)))),
        (DURATION_NANOS, Arc::new(Int64Array::from(numbers(&|span| span * span % 9973)))),
    ];
    let (batch, mut builder) =
        (RecordBatch::try_from_iter(columns).unwrap(), Box::new(RollupsBuilder::new()));
    let runs = Arc::new(TraceRuns::default());
    builder.add(&RowGroup { block: 0, number: 0, batch, encoded: Vec::new(), runs }).unwrap();
    section(SectionKind::Rollups, async |writer| builder.finish(writer)).await.unwrap()
}

async fn joined(sections: [SectionReader; 2]) -> SectionReader {
    let inputs = sections.map(|section| JoinInput { section, relocation: Relocation::Blocks(0..0) });
    section(SectionKind::Rollups, async |writer| join(&inputs, writer).await).await.unwrap()
}

async fn pages(section: &SectionReader) -> Vec<Rollup> {
    let mut rollups = Vec::new();
    for hour in Directory::of(section).unwrap().0.into_values() {
        for (bytes, shape) in hour.pages.into_iter().zip(LAYERS).filter(|(bytes, _)| !bytes.is_empty()) {
            let parts = section.parts(std::slice::from_ref(&bytes)).await.unwrap();
            rollups.push(PageRef { bytes, shape }.decode(section, &parts[0]).unwrap());
        }
    }
    rollups
}

#[tokio::test]
async fn a_join_derives_the_shortcuts_that_an_input_lacks() {
    let step = HOUR / 51_000;
    let whole = pages(&built(0..52_000, step, 3).await).await;
    assert_eq!(whole.len(), LAYERS.len() + 4, "only the first hour has shortcuts");
    let parts = [built(0..50_400, step, 3).await, built(50_400..52_000, step, 3).await];
    assert!(pages(&joined(parts).await).await == whole);
}

#[tokio::test]
async fn names_with_ids_take_no_more_bytes_than_a_single_name() {
    for spans in [500, 5000] {
        let (ids, single) = (built(0..spans, 1000, u64::MAX).await, built(0..spans, 1000, 1).await);
        assert!(ids.bytes() <= single.bytes(), "{} bytes for {spans} spans", ids.bytes());
    }
}

#[tokio::test]
async fn a_join_has_no_page_for_which_an_input_lacks_the_data() {
    let sparse = built(0..3000, HOUR / 3000, 100).await;
    let of_both = pages(&joined([sparse, built(0..5, 1, 1).await]).await).await;
    let spans = of_both.iter().map(|rollup| rollup.cells.iter().map(|cell| cell.count).sum::<u64>());
    assert_eq!(spans.collect::<Vec<_>>(), [3005; 3]);
    let too_long = built(0..HOURS_MAX as u64 + 1, HOUR, 1).await;
    assert!(joined([too_long, built(0..5, 1, 1).await]).await.header().is_empty());
}
