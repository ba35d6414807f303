//! The memory that jobs reserve for blocks whose files are tiny, and whose rows are large once they are decoded.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vivace_block::{BlockReader, BlockScan, ReaderConfig};
use vivace_memory::{Governor, Part, Shares};
use vivace_model::{ByteSize, RetentionLimits};
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::attribute;

use super::fixture::{Fixture, paused};
use crate::testing::{days, spans};

const EVENTS_PER_BLOCK: usize = 200_000;
/// Less than any decoded event takes.
const EVENT_BYTES_MIN: usize = 24;

/// Stores three blocks, each with one span of equal events.
async fn ingest_repetitive_lists(fixture: &Fixture) {
    for trace in 1..=3 {
        let mut data = spans(&[(trace, fixture.now().0)]);
        data.resource_spans[0].scope_spans[0].spans[0].events = vec![Event::default(); EVENTS_PER_BLOCK];
        fixture.ingest_data(&data).await;
    }
}

#[test]
fn a_merge_reserves_the_decoded_lists_of_its_inputs() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        fixture.config.digests_enabled = false;
        ingest_repetitive_lists(&fixture).await;

        fixture.start("a");
        sleep(Duration::from_secs(600)).await;

        assert_eq!(fixture.state().await.live().len(), 1);
        assert!(fixture.memory.peak(Part::Decode) >= 3 * EVENTS_PER_BLOCK * EVENT_BYTES_MIN);
    });
}

#[test]
fn a_digest_reserves_the_decoded_lists_of_a_row_group() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        // No block is merged.
        fixture.config.block_bytes_max = ByteSize(1);
        ingest_repetitive_lists(&fixture).await;

        fixture.start("a");
        sleep(Duration::from_secs(600)).await;

        assert_eq!(fixture.state().await.live().len(), 3);
        assert!(fixture.memory.peak(Part::Decode) >= EVENTS_PER_BLOCK * EVENT_BYTES_MIN);
    });
}

const MIB: usize = 1 << 20;
const WIDE_SPANS_PER_BLOCK: usize = 1000;
const TEXT_BYTES: usize = 4000;

/// A compactor that can rewrite only 4 MiB at once.
async fn with_little_memory() -> Fixture {
    let mut fixture = Fixture::new(1).await;
    let parts = Part::ALL.map(|part| (part, 18 * MIB, 0));
    fixture.memory = Governor::new(Shares::exact(64 * MIB, &parts));
    fixture.config.digests_enabled = false;
    fixture
}

/// Stores a block of spans that `change` gets with their numbers and with distinct strings that compress well.
async fn ingest_wide_spans(
    fixture: &Fixture,
    numbers: Range<usize>,
    change: impl Fn(&mut Span, usize, String),
) {
    let mut data = spans(&vec![(1, fixture.now().0); numbers.len()]);
    for (span, number) in data.resource_spans[0].scope_spans[0].spans.iter_mut().zip(numbers) {
        span.trace_id = (number as u128 + 1).to_be_bytes().into();
        span.span_id = (number as u64 + 1).to_be_bytes().into();
        change(span, number, format!("{number:TEXT_BYTES$}"));
    }
    fixture.ingest_data(&data).await;
}

async fn only_block(fixture: &Fixture) -> BlockScan {
    let [block] = &fixture.state().await.live().to_vec()[..] else { panic!("the blocks were not merged") };
    let reader =
        BlockReader::new(Arc::clone(fixture.store.inner()), ReaderConfig::default(), Default::default());
    reader.open(&block.path(), block.bytes).await.unwrap()
}

/// The rows of each row group of the only block.
async fn row_groups(fixture: &Fixture) -> Vec<usize> {
    let scan = only_block(fixture).await;
    (0..scan.row_groups()).map(|group| scan.rows(group)).collect()
}

#[test]
fn long_strings_are_reserved_and_rewritten_in_small_row_groups_wherever_they_are() {
    fn event(name: String) -> Vec<Event> {
        vec![Event { name, ..Event::default() }]
    }
    let shapes: [fn(&mut Span, usize, String); 7] = [
        |span, _, text| span.name = text,
        |span, _, text| span.status = Some(Status { code: 2, message: text }),
        |span, _, text| span.attributes = vec![attribute("db.query.text", text.as_str())],
        |span, _, text| span.events = event(text),
        |span, _, text| span.links = vec![Link { trace_state: text, ..Link::default() }],
        // The file has this name once, and each decoded event has a copy.
        |span, _, _| span.events = event("e".repeat(TEXT_BYTES)),
        |span, _, text| (span.trace_id, span.name) = (vec![1; 16], text),
    ];

    for (number, shape) in shapes.into_iter().enumerate() {
        paused(async {
            let mut fixture = with_little_memory().await;
            for first in [0, 1, 2].map(|block| block * WIDE_SPANS_PER_BLOCK) {
                ingest_wide_spans(&fixture, first..first + WIDE_SPANS_PER_BLOCK, shape).await;
            }

            fixture.start("a");
            sleep(Duration::from_secs(600)).await;

            let rows = row_groups(&fixture).await;
            assert_eq!(rows.iter().sum::<usize>(), 3 * WIDE_SPANS_PER_BLOCK);
            assert!(rows.iter().all(|rows| rows * TEXT_BYTES <= 5 * MIB), "shape {number}: {rows:?}");
            assert!(fixture.memory.peak(Part::Decode) >= 16 * MIB, "shape {number}");
        });
    }
}

#[test]
fn wide_traces_that_go_on_through_blocks_of_narrow_ones_are_not_rewritten_at_once() {
    const SPANS_PER_BLOCK: usize = 8000;

    paused(async {
        let mut fixture = with_little_memory().await;
        let of_sessions = |span: &mut Span, number: usize, text: String| {
            if number.is_multiple_of(4) {
                span.trace_id = (number as u128 % 80 + 1).to_be_bytes().into();
                span.name = text;
            } else {
                span.trace_id[0] = 1;
            }
        };
        for first in [0, 1, 2].map(|block| block * SPANS_PER_BLOCK) {
            ingest_wide_spans(&fixture, first..first + SPANS_PER_BLOCK, of_sessions).await;
        }

        fixture.start("a");
        sleep(Duration::from_secs(600)).await;

        assert_eq!(row_groups(&fixture).await.iter().sum::<usize>(), 3 * SPANS_PER_BLOCK);
        let scan = only_block(&fixture).await;
        for group in 0..scan.row_groups() {
            // A window, and as much that was carried over.
            let bytes = scan.decoded_size(group).await.unwrap().bytes(|_| false);
            assert!(bytes <= 9 * MIB, "row group {group} has {bytes} bytes");
        }
    });
}

#[test]
fn a_trace_that_is_rewritten_in_parts_is_kept_whole_for_an_error_in_one_and_expires_without() {
    let shapes: [fn(&mut Span, String); 2] = [
        |span, text| span.attributes = vec![attribute("body", text.as_str())],
        // The class of errors reads events, but not their attributes.
        |span, text| {
            span.events =
                vec![Event { attributes: vec![attribute("prompt", text.as_str())], ..Event::default() }];
        },
    ];

    for (number, shape) in shapes.into_iter().enumerate() {
        paused(async {
            let mut fixture = with_little_memory().await;
            let of_two_traces = |span: &mut Span, number: usize, text: String| {
                span.trace_id = vec![1 + (number % 2) as u8; 16];
                span.status = (number == 0).then(|| Status { code: 2, message: String::new() });
                shape(span, text);
            };
            ingest_wide_spans(&fixture, 0..4000, of_two_traces).await;

            fixture.retention =
                RetentionLimits { keep: days(1), errors: days(30), ..RetentionLimits::default() };
            fixture.config.look_every = Duration::from_hours(1);
            fixture.start("a");
            fixture.pass_days(4).await;

            let rows = row_groups(&fixture).await;
            assert!(rows.len() > 1, "shape {number}: {rows:?}");
            assert_eq!(rows.iter().sum::<usize>(), 2000, "shape {number}");
        });
    }
}
