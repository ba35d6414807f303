//! The tools that ask about one trace.

use serde_json::json;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, ArrayValue};
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_testkit::{attribute, of_service};

use super::{Agent, BEGIN, MS, failed, lines, next_offset, order, span};
use crate::tests::fixture::TRACE_HEX;

#[tokio::test]
async fn a_small_trace_is_shown_whole() {
    let outline = Agent::of(order())
        .await
        .call("trace_outline", json!({"traceId": TRACE_HEX, "span_id": "", "offset": 0}))
        .await;
    assert!(
        outline.contains("took 2s: 6 spans of 2 services, 2 failed.") && !outline.contains("Left out"),
        "{outline}"
    );
    assert_eq!(
        lines(&outline)[..2],
        [
            "Timing: answered in 1.00 s.",
            "An error began in 0000000000000005 «payment» «charge» with «card declined»; 1 span above it failed."
        ]
    );
    assert_eq!(
        lines(&outline)[3..],
        [
            "0000000000000001 +0s 1s «shop» «POST /order» server * ERROR «no payment»",
            "  0000000000000002 +10ms 50ms «SELECT» client *",
            "  0000000000000003 +60ms 50ms «SELECT» client *",
            "  0000000000000004 +110ms 50ms «SELECT» client *",
            "  0000000000000005 +200ms 700ms «payment» «charge» server * ERROR «card declined»",
            "  0000000000000006 +990ms 1.01s «mail»",
        ]
    );
}

#[tokio::test]
async fn a_trace_is_found_by_what_people_paste_and_by_the_start_of_its_id() {
    let agent = Agent::of(order()).await;
    for id in [&format!("00-{TRACE_HEX}-0000000000000005-01"), &TRACE_HEX[..12]] {
        let details = agent.call("span_details", json!({"trace_id": id, "span_id": "0x05"})).await;
        assert!(details.contains(&format!("span 0000000000000005 of trace {TRACE_HEX}")), "{details}");
    }
}

#[tokio::test]
async fn the_critical_path_is_added_up_by_operation() {
    let path =
        Agent::of(order()).await.call("critical_path", json!({"trace_id": TRACE_HEX, "limit": 2})).await;
    assert_eq!(
        lines(&path),
        [
            "Timing: answered in 1.00 s.",
            "The critical path takes 1s, «payment» 70 %, «shop» 30 %.",
            "No root waited for the other 1s of the trace; trace_outline shows them.",
            "70 % 700ms «payment» «charge»: span 0000000000000005 ERROR, below «shop» «POST /order»",
            "15 % 150ms «shop» «POST /order»: span 0000000000000001 ERROR",
        ]
    );
    assert!(path.contains("Left out: 1 of 3 operations, with 15 % together"), "{path}");
}

#[tokio::test]
async fn of_100_000_spans_the_slow_and_the_failed_one_are_shown_and_all_can_be_reached() {
    let mut spans = vec![span(1, 0, "job", 0, 200_000)];
    for batch in 0..1000 {
        let (id, start) = (1000 * (batch + 1), 100 * batch);
        let slow = if batch == 999 { 90_000 } else { 0 };
        spans.push(span(id, 1, "batch", start, start + 100 + slow));
        for item in 1..100 {
            let span = span(
                id + item,
                id,
                "item",
                start + item,
                start + item + 1 + if item == 99 { slow } else { 0 },
            );
            spans.push(if (batch, item) == (500, 50) { failed(span, "bad item") } else { span });
        }
    }
    let agent = Agent::of(vec![of_service("worker", spans)]).await;
    let outline = agent.call("trace_outline", json!({"trace_id": TRACE_HEX})).await;
    for expected in [
        format!("\n    {:016x} +1m40s 1m30s «item» *\n", 1_000_099),
        format!("\n    {:016x} +50.05s 1ms «item» * ERROR «bad item»\n", 501_050),
        "\n  [998 more «worker» «batch»: 1m39.8s together, longest 00000000000003e8 100ms, 98802 below]\n"
            .to_owned(),
        "Left out: 99994 of 100001 spans".to_owned(),
    ] {
        assert!(outline.contains(&expected), "{expected} in {outline}");
    }
    let part =
        agent.call("trace_outline", json!({"trace_id": TRACE_HEX, "span_id": "3e8", "limit": 100})).await;
    assert_eq!(lines(&part).len(), 1 + 100, "{part}");
    let (mut offset, mut batches) = (Some(0), Vec::new());
    while offset.is_some() {
        let page = agent
            .call(
                "trace_outline",
                json!({"trace_id": TRACE_HEX, "span_id": "1", "offset": offset, "limit": 200}),
            )
            .await;
        batches.extend(lines(&page)[2..].iter().map(|line| u64::from_str_radix(&line[..16], 16).unwrap()));
        offset = next_offset(&page);
    }
    assert_eq!(batches, (1..=1000).map(|batch| 1000 * batch).collect::<Vec<_>>());
    let path = agent.call("critical_path", json!({"trace_id": TRACE_HEX})).await;
    assert!(lines(&path)[1].contains("«item»: 99000 spans, most (1m30s) in 00000000000f42a3"), "{path}");
}

#[tokio::test]
async fn the_error_at_the_end_of_a_long_chain_is_named() {
    let chain = (1..=20_000).map(|id| failed(span(id, id - 1, "recurse", 0, 10), ""));
    let agent = Agent::of(vec![of_service("a", chain.collect())]).await;
    let outline = agent.call("trace_outline", json!({"trace_id": TRACE_HEX, "limit": 200})).await;
    assert_eq!(
        lines(&outline)[0],
        "An error began in 0000000000004e20 «a» «recurse»; 19999 spans above it failed."
    );
    assert!(lines(&outline).last().unwrap().ends_with(" failed]"), "{outline}");
}

#[tokio::test]
async fn details_have_all_of_a_span() {
    let list = ArrayValue { values: vec![AnyValue { value: Some(Value::IntValue(1)) }, AnyValue::default()] };
    let event = Event {
        time_unix_nano: BEGIN + 3 * MS,
        name: "exception".into(),
        attributes: vec![attribute("stack", "a\nb")],
        ..Event::default()
    };
    let full = Span {
        attributes: vec![attribute("sizes", Value::ArrayValue(list))],
        events: vec![event],
        links: vec![Link { trace_id: vec![9; 16], span_id: vec![8; 8], ..Link::default() }],
        dropped_events_count: 2,
        ..failed(span(2, 1, "charge", 0, 5), "declined")
    };
    let agent = Agent::of(vec![of_service("payment", vec![full])]).await;
    assert_eq!(
        lines(&agent.call("span_details", json!({"trace_id": TRACE_HEX, "span_id": "2"})).await),
        [
            "at 2026-05-28T20:16:40Z took 5ms, kind unspecified, status error, parent 0000000000000001",
            "  «name» = «charge»",
            "  «statusMessage» = «declined»",
            "  «span.sizes» = «[1,null]»",
            "  «resource.service.name» = «payment»",
            "event at +3ms",
            "  «event:name» = «exception»",
            "  «event.stack» = «a\\nb»",
            "link to span 0808080808080808 of trace 09090909090909090909090909090909",
            "its sender dropped 0 attributes, 2 events, 0 links",
        ]
    );
}

#[tokio::test]
async fn a_long_prompt_is_read_whole_in_pieces() {
    let prompt: String = (0..20_000).map(|line| format!("línea {line} 🙂\n")).collect();
    let chat = Span { attributes: vec![attribute("gen_ai.prompt", &prompt)], ..span(1, 0, "chat", 0, 5) };
    let agent = Agent::of(vec![of_service("bot", vec![chat])]).await;
    let details = agent.call("span_details", json!({"trace_id": TRACE_HEX, "span_id": "1"})).await;
    assert!(
        lines(&details)[2].ends_with(" bytes, #2)") && details.contains("Left out: the ends"),
        "{details}"
    );
    let (mut offset, mut read) = (Some(0), String::new());
    for name in ["#2", "gen_ai.prompt", "span.gen_ai.prompt"].into_iter().cycle() {
        let arguments = json!({"trace_id": TRACE_HEX, "span_id": "1", "attribute": name, "offset": offset});
        let piece = agent.call("span_details", arguments).await;
        read.push_str(&lines(&piece)[1].trim_matches(['«', '»']).replace("\\n", "\n"));
        offset = next_offset(&piece);
        if offset.is_none() {
            break;
        }
    }
    assert!(read == prompt);
}

#[tokio::test]
async fn the_spans_with_a_text_are_listed_page_by_page() {
    let arguments = json!({"trace_id": TRACE_HEX, "find": "select", "offset": 1, "limit": 1});
    let found = Agent::of(order()).await.call("trace_outline", arguments).await;

    assert_eq!(lines(&found)[0], "Matches: 3, here from offset 1.");
    assert_eq!(lines(&found)[2..], ["0000000000000003 +60ms 50ms «shop» «SELECT» client *"]);
    assert!(found.contains("go on with offset=2"), "{found}");
}
