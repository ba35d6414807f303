//! A span that is sent again within ten minutes is stored once, unless its original is gone.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt;
use prometheus_client::metrics::counter::Counter;
use vivace_block_builder::{FollowedTopic, Follower, RecentCounters, RecentData, RecentStore};
use vivace_doubles::log::MemoryLog;
use vivace_doubles::store::Faults;
use vivace_ledger::{BlockMeta, EntryBody, Hint, Proposal};
use vivace_log::NewRecord;
use vivace_model::{
    BlockId, ByteSize, Clock, ManualClock, Offset, OffsetRange, RESEND_WINDOW, Sharding, WorkBudget,
};
use vivace_proto::otlp::trace::Span;

use crate::Config;
use crate::testing::{Rig, config, record, record_of, span, value};

/// A rig whose ledger has one block, with the spans 0 to 9.
async fn with_a_block() -> (Rig, BlockMeta) {
    let rig = Rig::start(config()).await;
    rig.append_spans(0..10).await;
    let block = rig.listed(10).await.live().to_vec()[0].as_ref().clone();
    (rig, block)
}

/// The block that a merge or a redaction makes of another, without so many of its spans.
fn rewritten(rig: &Rig, block: &BlockMeta, dropped: u64) -> BlockMeta {
    let id = BlockId::new(rig.clock.now(), [block.offsets.end.0 as u8; 10]);
    BlockMeta { id, level: block.level + 1, rows: block.rows - dropped, ..block.clone() }
}

async fn list(rig: &Rig, body: EntryBody) {
    let state = rig.state().await;
    let proposal = Proposal::new(body, u128::from(state.sequence()).to_be_bytes());
    rig.chain().append(&state, &proposal).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn resent_spans_are_dropped_for_ten_minutes() {
    let rig = Rig::start(config()).await;
    rig.append(vec![record(&[1, 2]), record(&[2, 3]), record(&[1, 2])]).await;
    assert_eq!(rig.consumed(0, 3).await, [1, 2, 3]);
    rig.append_spans(10..17).await;
    rig.listed(10).await;

    tokio::time::sleep(RESEND_WINDOW).await;
    rig.clock.advance(RESEND_WINDOW);
    rig.append(vec![record(&[1]), record(&[4])]).await;
    assert_eq!(rig.consumed(10, 12).await, [4]);

    rig.clock.advance(Duration::from_mins(2));
    rig.append(vec![record(&[1])]).await;
    assert_eq!(rig.consumed(10, 13).await, [1, 4], "the compactor drops later copies");
    assert_eq!(rig.metrics.build.duplicates.get(), 4);
}

#[tokio::test(start_paused = true)]
async fn the_next_owner_drops_them_however_late_it_comes_and_although_the_block_was_merged() {
    let (mut rig, block) = with_a_block().await;
    rig.stop().await;
    let outputs = vec![rewritten(&rig, &block, 0)];
    list(&rig, EntryBody::Compacted { inputs: vec![block.id], outputs, duplicates: 0, expired: 0 }).await;

    rig.clock.advance(RESEND_WINDOW);
    rig.append(vec![record(&[0, 9, 10])]).await;
    rig.clock.advance(Duration::from_hours(1));
    rig.run();
    assert_eq!(rig.consumed(10, 11).await, [10]);
}

#[tokio::test(start_paused = true)]
async fn a_querier_that_reads_the_log_drops_them_while_there_is_no_owner() {
    let (mut rig, _) = with_a_block().await;
    rig.stop().await;
    let end = Offset(rig.append(vec![record(&[0, 9, 10])]).await);

    let follower = follower_of(&rig);
    follow(&mut rig, &follower, end);

    assert_eq!(rig.ask(10).await.unwrap(), (vec![10], 11));
    assert_eq!(rig.ask(0).await.unwrap(), (Vec::from_iter(0..=10), 11), "a View without the block");
}

#[tokio::test(start_paused = true)]
async fn a_querier_that_reads_the_log_has_the_spans_that_come_again_after_their_redaction() {
    // It knows the original from the fingerprints of its block, or from the log.
    for first_offset in [10, 0] {
        let (mut rig, block) = with_a_block().await;
        rig.stop().await;
        let follower = follower_of(&rig);
        let end = Offset(rig.append(vec![record(&[1, 10])]).await);
        follow(&mut rig, &follower, end);
        assert_eq!(rig.ask(first_offset).await.unwrap().0.last(), Some(&10));

        list(&rig, redaction(&rig, &block)).await;
        let end = Offset(rig.append(vec![record(&[5])]).await);
        follow(&mut rig, &follower, end);
        assert!(rig.ask(10).await.unwrap().0.contains(&5), "{first_offset}");
    }
}

fn follower_of(rig: &Rig) -> Arc<Follower> {
    let topic = FollowedTopic {
        log: Arc::<MemoryLog>::clone(&rig.log),
        name: rig.topics.spans.clone(),
        read_bytes: Counter::default(),
        store: Arc::new(rig.store.clone()),
        clock: Arc::<ManualClock>::clone(&rig.clock),
    };
    Arc::new(Follower::new(topic, 1 << 20, Arc::clone(&rig.memory)))
}

/// Makes a follower answer for the rig, up to an offset.
fn follow(rig: &mut Rig, follower: &Arc<Follower>, end: Offset) {
    let store = RecentStore::Followed {
        follower: Arc::clone(follower),
        start: end,
        end,
        budget: WorkBudget::unlimited(),
        trace_bytes_max: usize::MAX,
        lacks_bucket: Arc::default(),
    };
    rig.recent = Arc::new(RecentData::new(store, RecentCounters::default()));
}

/// The redaction of one span of a block.
fn redaction(rig: &Rig, block: &BlockMeta) -> EntryBody {
    let (inputs, outputs) = (vec![block.id], vec![rewritten(rig, block, 1)]);
    EntryBody::Redacted { inputs, outputs, removed: 1, duplicates: 0, reason: "test".into() }
}

#[tokio::test(start_paused = true)]
async fn a_block_whose_fingerprints_are_damaged_or_gone_stops_nothing() {
    for is_gone in [false, true] {
        let (mut rig, block) = with_a_block().await;
        rig.stop().await;

        let store = rig.store.inner();
        let mut file = store.get(&block.path()).await.unwrap().bytes().await.unwrap().to_vec();
        file[150] ^= 1;
        store.put(&block.path(), file.into()).await.unwrap();
        if is_gone {
            store.delete(&block.path()).await.unwrap();
        }

        rig.run();
        rig.append(vec![record(&[0, 10])]).await;
        assert_eq!(rig.consumed(10, 11).await, [0, 10]);
    }
}

#[tokio::test(start_paused = true)]
async fn spans_that_come_again_after_a_redaction_or_their_expiry_are_stored() {
    for (case, restarts) in (0..3).flat_map(|case| [(case, false), (case, true)]) {
        let mut rig = Rig::start(config()).await;
        rig.clock.advance(Duration::from_hours(72));
        rig.append_spans(0..10).await;
        let block = rig.listed(10).await.live().to_vec().remove(0);

        // An older span stays, as one of a failed trace may.
        let inputs = vec![block.id];
        let outputs = vec![rewritten(&rig, &block, 1)];
        let body = match case {
            0 => EntryBody::Redacted { inputs, outputs, removed: 1, duplicates: 0, reason: "test".into() },
            1 => EntryBody::Expired { blocks: inputs },
            _ => EntryBody::Compacted { inputs, outputs, duplicates: 0, expired: 1 },
        };
        list(&rig, body).await;
        if restarts {
            rig.stop().await;
            rig.run();
        }

        rig.append(vec![record(&[5, 10])]).await;
        assert_eq!(rig.consumed(10, 11).await, [5, 10], "case {case}, restart: {restarts}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_answer_lacks_a_redacted_span_that_comes_after_another_copy_of_its_block() {
    let (rig, block) = with_a_block().await;
    rig.append(vec![record(&[1, 10])]).await;
    assert_eq!(rig.consumed(10, 11).await, [10]);

    list(&rig, redaction(&rig, &block)).await;
    tokio::time::sleep(Duration::from_millis(10)).await;
    rig.append(vec![record(&[5])]).await;

    assert!(rig.consumed(10, 12).await.contains(&5));
}

#[tokio::test(start_paused = true)]
async fn no_answer_lacks_a_redacted_span_that_comes_while_a_block_is_being_stored() {
    let (rig, block) = with_a_block().await;
    list(&rig, redaction(&rig, &block)).await;

    // Puts fail, and reads work.
    rig.store.set_faults(Faults { late: 1.0, late_max: Duration::from_hours(1), ..Faults::NONE });
    rig.append_spans(10..20).await;
    rig.consumed(10, 20).await;

    rig.append(vec![record(&[5])]).await;
    assert!(rig.consumed(10, 21).await.contains(&5));
}

#[tokio::test(start_paused = true)]
async fn no_answer_lacks_a_redacted_span_that_comes_while_the_ledger_cannot_be_read() {
    let (rig, block) = with_a_block().await;
    list(&rig, redaction(&rig, &block)).await;

    rig.store.set_faults(Faults::OUTAGE);
    rig.append(vec![record(&[5])]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(rig.ask(10).await.unwrap_err().code(), tonic::Code::Aborted);

    rig.store.heal().await;
    assert_eq!(rig.consumed(10, 11).await, [5]);
}

#[tokio::test(start_paused = true)]
async fn old_spans_outlast_a_merge_that_drops_others_unless_they_are_about_to_expire() {
    for (minutes, expected) in [(72 * 60 + 12, vec![10]), (72 * 60 + 10, vec![5, 10])] {
        let rig = Rig::start(config()).await;
        rig.clock.advance(Duration::from_hours(72));
        rig.append_spans(0..10).await;
        let block = rig.listed(10).await.live().to_vec().remove(0);

        let outputs = vec![BlockMeta { kept_minutes: Hint(minutes), ..rewritten(&rig, &block, 1) }];
        list(&rig, EntryBody::Compacted { inputs: vec![block.id], outputs, duplicates: 1, expired: 0 }).await;

        rig.append(vec![record(&[5, 10])]).await;
        assert_eq!(rig.consumed(10, 11).await, expected, "{minutes}");
    }
}

#[tokio::test(start_paused = true)]
async fn young_spans_outlast_a_merge_that_drops_others_but_not_a_redaction_after_it() {
    let (rig, earlier) = with_a_block().await;
    rig.append_spans(10..20).await;
    let block = rig.listed(20).await.live().to_vec().remove(0);

    let outputs = vec![rewritten(&rig, &block, 1)];
    list(&rig, EntryBody::Compacted { inputs: vec![block.id], outputs, duplicates: 1, expired: 0 }).await;
    rig.append(vec![record(&[15, 20])]).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(rig.consumed(20, 21).await, [20]);

    // The dropped span may have been a copy of a redacted one.
    let outputs = vec![rewritten(&rig, &earlier, 1)];
    let reason = "test".into();
    list(&rig, EntryBody::Redacted { inputs: vec![earlier.id], outputs, removed: 1, duplicates: 0, reason })
        .await;
    let state = rig.listed(21).await;
    assert_eq!(state.live().to_vec()[0].rows, 2);
}

#[tokio::test(start_paused = true)]
async fn a_merge_around_a_block_of_another_sharding_does_not_keep_its_spans() {
    let rig = Rig::start(config()).await;
    for (numbers, sharding) in [(0..10, "1"), (10..20, "2"), (20..30, "1")] {
        let sharded = |number| NewRecord {
            headers: vec![(Sharding::HEADER.into(), sharding.into())],
            ..record(&[number])
        };
        let end = rig.append(numbers.map(sharded).collect()).await;
        rig.listed(end).await;
    }

    let blocks = rig.state().await.live().to_vec();
    let around = BlockMeta {
        offsets: OffsetRange::new(Offset(0), Offset(30)),
        rows: 20,
        ..rewritten(&rig, &blocks[2], 0)
    };
    let inputs = blocks.iter().map(|block| block.id).collect();
    list(&rig, EntryBody::Compacted { inputs, outputs: vec![around], duplicates: 0, expired: 10 }).await;

    rig.append(vec![record(&[15, 30])]).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(rig.consumed(30, 31).await, [15, 30]);
}

#[tokio::test(start_paused = true)]
async fn spans_of_any_age_outlast_merges_that_keep_all_rows() {
    let mut rig = Rig::start(config()).await;
    rig.clock.advance(Duration::from_hours(72));
    let without_end = || record_of(value(vec![Span { end_time_unix_nano: 0, ..span(99) }]), None);
    rig.append(vec![without_end()]).await;
    rig.append_spans(1..10).await;
    let mut block = rig.listed(10).await.live().to_vec()[0].as_ref().clone();

    for _ in 0..2 {
        rig.clock.advance(Duration::from_secs(1));
        let inputs = vec![block.id];
        block = rewritten(&rig, &block, 0);
        list(&rig, EntryBody::Compacted { inputs, outputs: vec![block.clone()], duplicates: 0, expired: 0 })
            .await;
    }

    rig.run();
    rig.append(vec![without_end(), record(&[1, 10])]).await;
    assert_eq!(rig.consumed(10, 12).await, [10]);
}

#[tokio::test(start_paused = true)]
async fn no_block_is_listed_without_a_span_whose_original_has_gone_meanwhile() {
    let (rig, block) = with_a_block().await;
    rig.append(vec![record(&[0, 10])]).await;
    assert_eq!(rig.consumed(10, 11).await, [10]);

    tokio::time::sleep(Duration::from_secs(5)).await;
    list(&rig, EntryBody::Expired { blocks: vec![block.id] }).await;
    rig.stores([0, 10]).await;
}

#[tokio::test(start_paused = true)]
async fn fingerprints_take_a_third_of_the_memory_and_a_counter_tells_if_that_is_too_little() {
    let rig = Rig::start(Config { rows_max: 1000, memory_bytes_max: ByteSize::mib(2), ..config() }).await;
    let records = (0..1000).map(|number| record(&Vec::from_iter(number * 100..number * 100 + 100)));
    rig.append(records.collect()).await;
    rig.listed(1000).await;

    let remembered = 100_000 - rig.metrics.forgotten_spans.get();
    assert!((70_000..=87_381).contains(&remembered), "{remembered}");
    rig.append(vec![record(&[0, 99_999])]).await;
    assert_eq!(rig.consumed(1000, 1001).await, [0]);
}
