use std::time::Duration;

use vivace_model::{Overrides, RetentionOverrides, TenantLimits, TenantOverrides};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::Status;
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, trace_runs};
use vivace_testkit::attribute;

use super::*;
use crate::Config;
use crate::testing::{Ending, NOW, block, days, spans};

fn ago(time: Duration) -> UnixNanos {
    UnixNanos(NOW.0 - u64::try_from(time.as_nanos()).unwrap())
}

/// Kept for 3 days; errors 10, slow ones 20, of the shop 30.
fn classes() -> Retention {
    Retention {
        keep: Some(days(3)),
        errors: Some(days(10)),
        slow: Some((Duration::from_secs(5), days(20))),
        matching: Some((TraceFilter::new(r#"{ name = "shop" }"#).unwrap(), days(30))),
    }
}

#[test]
fn blocks_are_over_when_the_longest_time_is() {
    let of = |retention: Retention, age| retention.is_over(&block(1).ending(ago(age)), NOW);
    assert!(!of(Retention::default(), days(1000)), "for ever");
    let plain = Retention { keep: Some(days(3)), ..Retention::default() };
    assert!(!of(plain.clone(), days(3)) && of(plain, days(4)));
    assert!(!of(classes(), days(30)) && of(classes(), days(31)));
}

#[test]
fn a_block_is_due_once_for_each_class() {
    let due = |level, created: u64, age: u64| {
        let block = BlockMeta { level, created: ago(days(age - created)), ..block(1).ending(ago(days(age))) };
        classes().is_due(&block, NOW)
    };
    assert!(!due(0, 0, 3), "nothing goes yet");
    assert!(due(0, 0, 4) && due(0, 0, 11));
    assert!(due(0, 4, 5), "an ingester never judges");
    assert!(!due(1, 4, 5) && !due(1, 4, 10));
    assert!(due(1, 4, 11) && !due(2, 11, 15) && due(2, 11, 21));
}

#[test]
fn a_merge_keeps_what_may_still_be_resent_however_short_the_retention_is() {
    let minutes = Duration::from_mins;
    let retention = Retention { keep: Some(minutes(5)), errors: Some(days(1)), ..Retention::default() };
    let is_due = |age| retention.is_due(&block(1).ending(ago(minutes(age))), NOW);
    assert!(!is_due(10) && is_due(16));

    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    let data = spans(&[(1, ago(minutes(10)).0), (2, ago(minutes(16)).0)]);
    block.append(&prost::Message::encode_to_vec(&data), &mut DuplicateFilter::new(1));
    let batch = block.seal().batches().remove(0);

    let filter = RetentionFilter { retention, now: NOW, end_max: NOW, split: HashMap::new() };
    assert_eq!(filter.keep(&batch, &trace_runs(&batch).unwrap()).unwrap(), [true, false]);
}

#[test]
fn a_failure_without_a_status_is_kept_as_an_error() {
    for (code, status, expected) in [(503_i64, 0, days(10)), (500, 1, days(10)), (404, 0, days(3))] {
        let mut data = spans(&[(1, ago(days(5)).0)]);
        let span = &mut data.resource_spans[0].scope_spans[0].spans[0];
        span.kind = 2;
        span.status.get_or_insert_default().code = status;
        span.attributes.push(attribute("http.response.status_code", code));

        let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
        block.append(&prost::Message::encode_to_vec(&data), &mut DuplicateFilter::new(1));
        let batch = block.seal().batches().remove(0);

        assert_eq!(classes().lifetimes(&batch, &trace_runs(&batch).unwrap()).unwrap()[0].keep, expected);
    }
}

#[test]
fn a_merge_notes_the_shortest_retention() {
    let kept = |keep| Retention { keep, ..classes() }.kept_minutes().0;
    assert_eq!([kept(Some(Duration::from_mins(50))), kept(None)], [50, u32::MAX]);
}

#[test]
fn clocks_of_senders_do_not_keep_blocks_for_ever() {
    let future = BlockMeta { end_max: UnixNanos(u64::MAX), ..block(1).ending(ago(days(50))) };
    assert!(classes().is_over(&future, NOW));
}

/// Traces of an age, each kept by its own classes.
#[test]
fn the_longest_class_of_a_trace_counts() {
    let kept = |age: u64| {
        let start = ago(days(age)).0;
        // A span without a time does not make the first trace slow.
        let mut data = spans(&[(1, start), (2, start), (3, start), (4, start), (1, 0)]);
        let all = &mut data.resource_spans[0].scope_spans[0].spans;
        all[1].status = Some(Status { code: ERROR, message: String::new() });
        all[2].end_time_unix_nano = start + 5_000_000_000;
        all[3].name = "shop".into();
        let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
        block.append(&prost::Message::encode_to_vec(&data), &mut DuplicateFilter::new(1));
        let batch = block.scan(&classes().columns(), None).unwrap();
        let filter = RetentionFilter {
            retention: classes(),
            now: NOW,
            end_max: UnixNanos(u64::MAX),
            split: HashMap::new(),
        };
        filter.keep(&batch, &trace_runs(&batch).unwrap()).unwrap()
    };
    assert_eq!(kept(2), [true; 4]);
    assert_eq!(kept(4), [false, true, true, true]);
    assert_eq!(kept(11), [false, false, true, true]);
    assert_eq!(kept(21), [false, false, false, true]);
    assert_eq!(kept(31), [false; 4]);
}

/// The attributes of a large resource are folded into one item of the block.
#[test]
fn traces_are_selected_by_any_attribute_of_a_large_resource() {
    let start = ago(days(4)).0;
    let mut data = spans(&[(1, start)]);
    let attributes = (0..700).map(|number: i64| attribute(&format!("key.{number:03}"), number)).collect();
    data.resource_spans[0].resource = Some(Resource { attributes, ..Resource::default() });
    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    block.append(&prost::Message::encode_to_vec(&data), &mut DuplicateFilter::new(1));
    let batch = block.seal().batches().remove(0);
    for (query, kept) in [
        ("{ resource.key.000 = 0 }", true),
        ("{ resource.key.699 = 699 }", true),
        ("{ resource.key.699 = 0 }", false),
    ] {
        let matching = Some((TraceFilter::new(query).unwrap(), days(30)));
        let retention = Retention { keep: Some(days(3)), matching, ..Retention::default() };
        let filter =
            RetentionFilter { retention, now: NOW, end_max: UnixNanos(u64::MAX), split: HashMap::new() };
        assert_eq!(filter.keep(&batch, &trace_runs(&batch).unwrap()).unwrap(), [kept], "{query}");
    }
}

#[test]
fn only_what_may_be_old_is_judged() {
    let young = Arc::new(block(1).ending(ago(days(1))));
    assert!(RetentionFilter::of(classes(), &[Arc::clone(&young)], NOW).is_none());
    let old = Arc::new(BlockMeta { start_min: ago(days(4)), ..block(2).ending(ago(days(1))) });
    assert!(RetentionFilter::of(classes(), &[young, old], NOW).is_some());
}

#[test]
fn a_tenant_has_its_own_times_in_place_of_the_settings() {
    let own = RetentionOverrides {
        keep: Some(days(1)),
        errors: Some(Duration::ZERO),
        slow: Some(SlowTraces { min: Duration::from_secs(2), keep: days(7) }),
        matching: None,
    };
    let config = Config {
        retention: days(3),
        retention_errors: days(10),
        slow_min: Duration::from_secs(5),
        retention_slow: days(20),
        matching: r#"{ name = "shop" }"#.into(),
        retention_matching: days(30),
        ..Config::default()
    };
    let settings = TenantLimits { retention: config.retention_limits(), ..TenantLimits::default() };
    let tenants = [(TenantId::default(), TenantOverrides { retention: own, ..TenantOverrides::default() })];
    let overrides = Overrides { tenants: tenants.into(), ..Overrides::default() };
    let limits = vivace_model::Limits::new(&settings, overrides);
    let other = Retention::new(&limits.others().retention).unwrap();
    assert_eq!(other.times(), classes().times());
    let retention = Retention::new(&limits.of(&TenantId::default()).retention).unwrap();
    assert_eq!(retention.keep, Some(days(1)));
    assert_eq!(retention.errors, None, "no longer than the others");
    assert_eq!(retention.slow, Some((Duration::from_secs(2), days(7))));
    assert_eq!(retention.matching.map(|(_, keep)| keep), classes().matching.map(|(_, keep)| keep));
    let wrong = MatchingTraces { query: "{ name = ".into(), keep: days(9) };
    let error = Retention::new(&RetentionLimits { matching: Some(wrong), ..RetentionLimits::default() });
    let error = error.unwrap_err().to_string();
    assert!(error.contains("{ name = "), "{error}");
}
