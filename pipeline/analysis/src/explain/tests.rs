//! Tests of explanations, on samples of a small system with one fault at a time.

use vivace_api::explain::{Explanation, FindingKind, NodeKind, Verdict};
use vivace_model::{TraceId, UnixNanos};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_query::{Sample, SampledTrace};
use vivace_trace::span_tree::{CLIENT, CONSUMER, PRODUCER, SERVER};

use super::question::Question;
use super::report::report;
use crate::timeline::SECOND;

const MS: u64 = 1_000_000;
/// The start of the window, 08:00:00 UTC.
const START: u64 = 1_800_000_000 * SECOND;
const SECONDS: u64 = 200;

/// A span that works for some time, then makes its calls in a row.
#[derive(Clone, Default)]
struct Step {
    service: &'static str,
    name: String,
    kind: u8,
    ms: u64,
    queued_ms: u64,
    /// Whether its caller goes on at once.
    is_parallel: bool,
    error: &'static str,
    attribute: Option<KeyValue>,
    calls: Vec<Self>,
}

fn step(service: &'static str, name: &str, kind: u8, ms: u64, calls: Vec<Step>) -> Step {
    Step { service, name: name.into(), kind, ms, calls, ..Step::default() }
}

fn healthy() -> Step {
    let call = |service, name| step("web", name, CLIENT, 2, vec![step(service, name, SERVER, 10, vec![])]);
    let consumer =
        step("mailer", "process", CONSUMER, 1, vec![step("mailer", "POST mail", CLIENT, 40, vec![])]);
    let send = step("web", "send", PRODUCER, 1, vec![Step { queued_ms: 20, ..consumer }]);
    step("web", "checkout", SERVER, 5, vec![call("cart", "get"), call("pay", "charge"), send])
}

fn text(key: &str, value: &str) -> KeyValue {
    let value = Some(AnyValue { value: Some(Value::StringValue(value.into())) });
    KeyValue { key: key.into(), value, ..KeyValue::default() }
}

/// Adds the spans of a step, and returns when its caller goes on.
fn run(step: &Step, parent: u64, at: u64, customer: u64, out: &mut Vec<ResourceSpans>) -> u64 {
    let resource = Resource {
        attributes: ["service.name", "host.name"].map(|key| text(key, step.service)).into(),
        ..Resource::default()
    };
    out.push(ResourceSpans { resource: Some(resource), ..ResourceSpans::default() });
    let (id, start) = (out.len() as u64, at + step.queued_ms * MS);
    let end = step.calls.iter().fold(start + step.ms * MS, |at, call| run(call, id, at, customer, out));
    let span = Span {
        span_id: id.to_be_bytes().into(),
        parent_span_id: parent.to_be_bytes().into(),
        name: step.name.clone(),
        kind: step.kind.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: end,
        attributes: Vec::from_iter(
            (parent == 0).then(|| text("customer", &format!("c-{customer}"))).or(step.attribute.clone()),
        ),
        status: (!step.error.is_empty()).then(|| Status { code: 2, message: step.error.into() }),
        ..Span::default()
    };
    out[id as usize - 1].scope_spans.push(ScopeSpans { spans: vec![span], ..ScopeSpans::default() });
    if step.kind == CONSUMER || step.is_parallel { at } else { end }
}

/// One request a second, of ten customers in turn. `change` gets its number.
fn sample(start: u64, change: impl Fn(&mut Step, u64)) -> Sample {
    let trace = |number: u64| {
        let (mut request, mut resource_spans, at) = (healthy(), Vec::new(), start + number * SECOND);
        change(&mut request, number);
        run(&request, 0, at, number % 10, &mut resource_spans);
        let (id, spans) = (TraceId::from_bytes(u128::from(at).to_be_bytes()), TracesData { resource_spans });
        SampledTrace { id, weight: 1.0, matched: vec![1], spans, hidden: TracesData::default() }
    };
    Sample { traces: (0..SECONDS).map(trace).collect(), complete: true, ..Sample::default() }
}

fn baseline() -> Sample {
    sample(START - SECONDS * SECOND, |_, _| {})
}

/// Also checks that the rows add up.
fn explain(samples: &[Sample]) -> Explanation {
    let range = UnixNanos(START)..UnixNanos(START + SECONDS * SECOND);
    let baseline_range = (samples.len() > 1).then_some(UnixNanos(START - SECONDS * SECOND)..range.start);
    let question =
        Question { requests: None, range, baseline_requests: None, baseline_range, durations: None };
    let answer = report(&question, samples, false);
    let rows = || answer.tree.iter().filter(|node| !node.background);
    assert!((rows().map(|node| node.window.ms).sum::<f64>() - answer.window.mean_ms).abs() < 1e-6);
    let before: f64 = rows().filter_map(|node| Some(node.baseline?.ms)).sum();
    assert!((before - answer.baseline.as_ref().map_or(0.0, |side| side.mean_ms)).abs() < 1e-6);
    answer
}

fn significant(answer: &Explanation) -> Vec<FindingKind> {
    answer.findings.iter().filter(|it| it.significant).map(|it| it.kind).collect()
}

#[track_caller]
fn check(suspect: &str, headline: &str, fault: impl Fn(&mut Step, u64)) -> Explanation {
    let answer = explain(&[sample(START, fault), baseline()]);
    assert_eq!((&*answer.suspects[0].service, &*answer.summary), (suspect, headline));
    let first = &answer.findings[0];
    assert!(first.example.is_some() && first.baseline_example.is_some() && !first.nodes.is_empty());
    assert!(answer.rest_ms.abs() < 1e-6, "the findings add up: {:#?}", answer.findings);
    answer
}

#[test]
fn a_slowdown_in_a_tenth_of_the_traffic_is_found_with_its_customer() {
    let headline =
        "checkout takes 10.0 ms longer, because pay spends 10.0 ms more in charge itself (customer = c-7)";
    let answer =
        check("pay", headline, |it, number| it.calls[1].calls[0].ms += 100 * u64::from(number % 10 == 7));
    let query = r#"{ resource.service.name = "pay" && kind = server && name = "charge" && duration > 20ms }"#;
    assert_eq!(answer.findings[0].query, query);
}

#[test]
fn a_slow_link_counts_for_the_callee_unless_the_other_links_of_the_caller_are_slow() {
    let cause = "longer, because calls spend 90.0 ms more between web and pay";
    check("pay", &format!("checkout takes 90.0 ms {cause}"), |it, _| it.calls[1].ms += 90);
    check("web", &format!("checkout takes 170 ms {cause}"), |it, _| {
        (it.calls[0].ms, it.calls[1].ms) = (82, 92)
    });
}

#[test]
fn loops_new_calls_and_early_ends_are_not_slower_calls() {
    let headline = "checkout takes 48.0 ms longer, because web calls cart get 5 times";
    check("web", headline, |it, _| it.calls = [vec![it.calls[0].clone(); 4], it.calls.clone()].concat());
    let headline = "checkout takes 9.00 ms longer, because web now calls GET tax";
    check("web", headline, |it, _| it.calls.push(step("web", "GET tax", CLIENT, 9, vec![])));
    let headline = "checkout takes 13.0 ms less, because web ends checkout early, after it calls cart get";
    check("cart", headline, |it, _| it.calls.truncate(1));
}

#[test]
fn more_calls_after_misses_name_the_cache() {
    let misses = |of_seven: u64| {
        move |it: &mut Step, number: u64| {
            let is_hit = number % 7 >= of_seven;
            let attribute = Some(text("cache.hit", &is_hit.to_string()));
            it.calls.push(Step { attribute, ..step("web", "lookup", CLIENT, 1, vec![]) });
            it.calls.extend((!is_hit).then(|| step("web", "load", CLIENT, 40, vec![])));
        }
    };
    let answer = explain(&[sample(START, misses(6)), sample(START - SECONDS * SECOND, misses(1))]);
    assert!(answer.summary.ends_with("web calls load more often (cache.hit = false)"), "{}", answer.summary);
}

#[test]
fn errors_count_where_they_begin() {
    let answer = check("pay", "10 % of pay charge fail with no rate (customer = c-7)", |it, number| {
        if number % 10 == 7 {
            (it.error, it.calls[1].error, it.calls[1].calls[0].error) = ("failed", "failed", "no rate");
        }
    });
    assert_eq!(significant(&answer), [FindingKind::Errors]);
    check("pay", "100 % of the calls from web to pay charge fail with timeout", |it, _| {
        it.calls[1] = Step { error: "timeout", ..step("web", "charge", CLIENT, 500, vec![]) };
    });
}

#[test]
fn retries_count_for_the_service_that_refuses() {
    let cause = "web retries: it calls pay charge 2 times for each checkout, up from 1";
    check("pay", &format!("checkout takes 12.0 ms longer, because {cause}"), |it, _| {
        it.calls.insert(1, Step { error: "busy", ..it.calls[1].clone() });
    });
}

#[test]
fn a_silent_service_is_neither_a_missing_call_nor_a_new_one() {
    let answer = check("pay", "pay has sent no spans since 08:01:00 UTC", |it, number| {
        if number >= 60 {
            it.calls[1] = step("web", "charge", CLIENT, 12, vec![]);
        }
    });
    assert_eq!(significant(&answer), [FindingKind::Silent]);
    let error = |number: u64| if number % 5 == 1 { "declined" } else { "" };
    let silent = sample(START, |it, number| {
        it.calls[1] = Step { error: error(number), ..step("web", "charge", CLIENT, 12, vec![]) };
    });
    let usual = sample(START - SECONDS * SECOND, |it, number| {
        (it.calls[1].error, it.calls[1].calls[0].error) = (error(number), error(number));
    });
    assert_eq!(significant(&explain(&[silent, usual])), [FindingKind::Silent], "its errors are not new");
}

#[test]
fn a_queue_is_explained_by_its_consumer() {
    check("mailer", "Messages wait 19.0 s in the queue, as mailer waits 450 ms for POST mail", |it, _| {
        let consumer = &mut it.calls[2].calls[0];
        (consumer.queued_ms, consumer.calls[0].ms) = (19_000, 450);
    });
}

#[test]
fn another_mix_of_operations_is_no_slowdown() {
    let exports = |one_in: u64| {
        move |it: &mut Step, number: u64| {
            if number.is_multiple_of(one_in) {
                (it.name, it.calls[0].calls[0].ms) = ("export".into(), 500);
            }
        }
    };
    let answer = explain(&[sample(START, exports(2)), sample(START - SECONDS * SECOND, exports(20))]);
    assert_eq!(significant(&answer), [FindingKind::Mix]);
    assert!(answer.rest_ms.abs() < 1e-6);
}

#[test]
fn traffic_is_counted_by_the_weights_of_the_sample() {
    let mut window = sample(START, |_, _| {});
    window.traces.iter_mut().step_by(10).for_each(|trace| trace.weight = 41.0);
    assert_eq!(explain(&[window, baseline()]).summary, "There are 5 times as many requests (customer = c-0)");
    for left in [0, 50] {
        let mut window = sample(START, |_, _| {});
        window.traces.truncate(left);
        let since = UnixNanos(START + left as u64 * SECOND - SECOND).as_millis();
        assert_eq!(explain(&[window, baseline()]).findings[0].since_ms, Some(since));
    }
}

#[test]
fn many_small_slowdowns_matter_together() {
    let steps = |ms| {
        move |it: &mut Step, _| {
            it.calls = (0..10).map(|name| step("web", &name.to_string(), 1, ms, vec![])).collect()
        }
    };
    let answer = explain(&[sample(START, steps(20)), sample(START - SECONDS * SECOND, steps(10))]);
    assert_eq!(significant(&answer), [FindingKind::Slower; 8]);
    assert_eq!(answer.notes, ["The list leaves out 2 smaller findings."]);
}

#[test]
fn parallel_calls_that_now_run_in_a_row_are_a_finding() {
    let parallel = |start| sample(start, |it, _| it.calls[0].is_parallel = true);
    let answer = explain(&[sample(START, |_, _| {}), parallel(START - SECONDS * SECOND)]);
    assert_eq!(
        answer.summary,
        "checkout takes 12.0 ms longer, because web makes calls in a row that were parallel"
    );
    assert!(answer.rest_ms.abs() < 1e-6);
    assert_eq!(explain(&[parallel(START), baseline()]).verdict, Verdict::Changed, "even without a finding");
}

#[test]
fn a_cause_comes_before_the_end_of_the_requests() {
    let mut window = sample(START, |it, _| it.ms += 50);
    window.traces.truncate(100);
    assert_eq!(significant(&explain(&[window, baseline()])), [FindingKind::Slower, FindingKind::Silent]);
}

#[test]
fn outliers_and_small_samples_prove_nothing() {
    let window = || sample(START, |it, number| it.ms += 5000 * u64::from(number < 2));
    let answer = explain(&[window(), baseline()]);
    assert_eq!((answer.verdict, &*answer.suspects[0].service), (Verdict::Unchanged, "web"));
    let mut few = baseline();
    few.traces.truncate(3);
    let summary = "There are too few requests to tell: 200 in the window, and 3 in the baseline";
    assert_eq!(explain(&[window(), few]).summary, summary);
    assert_eq!(explain(&[Sample::default(), Sample::default()]).verdict, Verdict::TooFew);
}

#[test]
fn without_a_baseline_the_mean_request_is_described_in_a_bounded_tree() {
    let answer =
        explain(&[sample(START, |it, number| (it.name, it.calls[1].calls[0].ms) = (number.to_string(), 80))]);
    assert_eq!(answer.summary, "The mean request takes 100 ms; pay spends 80.0 ms in charge itself");
    assert!(answer.tree.len() < 500 && answer.tree.iter().any(|node| node.kind == NodeKind::Rest));
}
