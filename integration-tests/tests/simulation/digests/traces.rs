//! Random traces with all that digests record, and with the oddities that they must not get wrong.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use vivace_model::TraceId;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_proto::otlp::trace::{ResourceSpans, Span, Status};
use vivace_testkit::{array_value, attribute, of_resource};

pub(super) const SECOND: u64 = 1_000_000_000;

pub(super) fn one_of<T: Clone>(choices: &[T], dice: &mut ChaCha8Rng) -> T {
    choices.choose(dice).expect("there are choices").clone()
}

/// Two or more spans, each with its resource, the root first. Rare values contain the number of the trace.
pub(super) fn trace(id: TraceId, number: usize, start: u64, dice: &mut ChaCha8Rng) -> Vec<ResourceSpans> {
    // Some spans start on the border of a minute.
    let start = if dice.random_bool(0.1) {
        start - start % (60 * SECOND)
    } else {
        start + dice.random_range(0..SECOND)
    };
    let trace_state = one_of(&["", "", "", "ot=th:c", "ot=th:5"], dice);
    let span_count = dice.random_range(2..=7_u64);
    let spans = (1..=span_count).map(|position| {
        let start = start + (position - 1) * one_of(&[0, 1000, SECOND, 9 * SECOND], dice);
        let parent = (position > 1).then(|| dice.random_range(1..position).to_be_bytes().to_vec());
        let role = if position == 1 { 0 } else { dice.random_range(1..5) };
        let mut span = Span {
            trace_id: id.as_bytes().to_vec(),
            span_id: position.to_be_bytes().to_vec(),
            parent_span_id: parent.unwrap_or_default(),
            trace_state: trace_state.into(),
            name: ["get", "put", "call", "call", "take"][role].into(),
            kind: [2, 2, 3, 3, 5][role],
            start_time_unix_nano: start,
            end_time_unix_nano: start + (dice.random_range(0..2 * SECOND) >> dice.random_range(0..12)),
            status: dice
                .random_bool(0.06)
                .then(|| Status { code: 2, message: format!("order {} failed", number / 4) }),
            attributes: vec![
                attribute("order", format!("o{number}-{position}")),
                attribute("user", number as i64 * 10 + position as i64),
                attribute("team", one_of(&["red", "blue"], dice)),
            ],
            ..Span::default()
        };
        span.attributes.extend((role == 2).then(|| attribute("db.system.name", "redis")));
        span.attributes.extend((role == 3).then(|| attribute("server.address", "bank")));
        let mut attributes = vec![
            attribute("service.name", ["a", "b", "b", "a", "c"][role]),
            attribute("service.version", format!("1.{}", number / 200)),
            attribute("deployment.environment.name", "live"),
        ];
        if number.is_multiple_of(ODD_EVERY) {
            make_odd(&mut span, &mut attributes, number, dice);
        }
        if number % FAR_EVERY == 1 {
            make_far(&mut span, position == span_count, dice);
        }
        of_resource(attributes, vec![span])
    });
    spans.collect()
}

/// The spans of one in this many traces are odd.
pub(super) const ODD_EVERY: usize = 8;

/// One in this many traces goes on long after its root.
const FAR_EVERY: usize = 32;

/// The root is long enough that every search looks for the last span, whatever its range is.
fn make_far(span: &mut Span, is_last: bool, dice: &mut ChaCha8Rng) {
    if span.parent_span_id.is_empty() {
        span.end_time_unix_nano += 20 * 60 * SECOND;
    } else if is_last {
        let delay = one_of(&[3, 21, 180, 1200], dice) * 60 * SECOND;
        span.start_time_unix_nano += delay;
        span.end_time_unix_nano += delay;
    }
}

fn make_odd(span: &mut Span, resource: &mut Vec<KeyValue>, number: usize, dice: &mut ChaCha8Rng) {
    let order = attribute("order", format!("o{number}-1"));
    match dice.random_range(0..18) {
        0 => span.name = format!("get /orders/{number}"),
        1 => span.kind = dice.random_range(0..=5),
        2 => span.status = Some(Status { code: 1, ..Status::default() }),
        3 => span.end_time_unix_nano = span.start_time_unix_nano - dice.random_range(0..2),
        4 => span.end_time_unix_nano += dice.random_range(0..7200 * SECOND),
        5 => span.attributes[1] = attribute("user", format!("{number}1")),
        6 => span.attributes[1] = attribute("user", number as f64 * 10.0 + 1.0),
        7 => span.attributes[0] = attribute("order", array_value(["other", &format!("o{number}-1")])),
        8 => span.attributes.push(attribute(&format!("flag{number}"), true)),
        9 => span.attributes[2] = attribute("team", format!("guest{number}")),
        10 => span.events.push(Event { name: "retry".into(), attributes: vec![order], ..Event::default() }),
        11 => {
            let (trace_id, span_id) = (vec![1; 16], vec![1; 8]);
            span.links.push(Link { trace_id, span_id, attributes: vec![order], ..Link::default() });
        }
        12 => resource.push(order),
        13 => drop(resource.remove(dice.random_range(0..3))),
        14 => resource[1] = attribute("service.version", 1),
        15 => span.attributes.push(attribute("service.name", "b")),
        // Zipkin's servers have the id of their client.
        16 if span.kind == 2 && !span.parent_span_id.is_empty() => {
            span.span_id = 2_u64.to_be_bytes().to_vec()
        }
        _ => span.parent_span_id.clear(),
    }
}
