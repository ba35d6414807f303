//! Tests of explanations, on samples of a small system with one fault at a time.

mod culprits;
mod delays;
mod operations;
mod outcomes;
mod parts;
mod rates;
mod routes;
mod signs;

use vivace_api::explain::{Explanation, FindingKind, NodeChanges, NodeKind, Verdict};
use vivace_api::sentence::{PartKind, SentencePart};
use vivace_model::time_units::SECOND;
use vivace_model::{TraceId, UnixNanos};
use vivace_proto::otlp::common::{InstrumentationScope, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_query::{Sample, SampledTrace};
use vivace_testkit::attribute;
use vivace_trace::span_tree::{CLIENT, CONSUMER, PRODUCER, SERVER};

use super::question::Question;
use super::report::report;

const MS: u64 = 1_000_000;
/// The length of the window, and of the baseline right before it.
const SECONDS: u64 = 200;
/// 08:00:00 UTC.
const WINDOW_START: u64 = 1_800_000_000 * SECOND;
const BASELINE_START: u64 = WINDOW_START - SECONDS * SECOND;
const CUSTOMERS: u64 = 10;
const INTERNAL: u8 = 1;
/// Sums of milliseconds may be off by this much.
const TOLERANCE: f64 = 1e-6;

/// The positions of the calls of a [`healthy`] request.
const CART: usize = 0;
const PAY: usize = 1;
const SEND: usize = 2;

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
    version: Option<&'static str>,
    attribute: Option<KeyValue>,
    more_attributes: Vec<KeyValue>,
    resource: Vec<KeyValue>,
    event: Option<Event>,
    /// Whether it links to the span before it.
    has_link: bool,
    trace_state: &'static str,
    /// The name of the instrumentation that has made it.
    library: &'static str,
    calls: Vec<Self>,
}

impl Step {
    /// The server or the consumer of one of its calls.
    fn receiver(&mut self, call: usize) -> &mut Self {
        &mut self.calls[call].calls[0]
    }
}

fn step(service: &'static str, name: &str, kind: u8, ms: u64, calls: Vec<Step>) -> Step {
    Step { service, name: name.into(), kind, ms, calls, ..Step::default() }
}

/// A call of `web` that has no server span.
fn client(name: &str, ms: u64) -> Step {
    step("web", name, CLIENT, ms, vec![])
}

fn healthy() -> Step {
    let call = |service, name| step("web", name, CLIENT, 2, vec![step(service, name, SERVER, 10, vec![])]);
    let mail = step("mailer", "POST mail", CLIENT, 40, vec![]);
    let consumer = Step { queued_ms: 20, ..step("mailer", "process", CONSUMER, 1, vec![mail]) };
    let send = step("web", "send", PRODUCER, 1, vec![consumer]);
    step("web", "checkout", SERVER, 5, vec![call("cart", "get"), call("pay", "charge"), send])
}

/// Adds the spans of a step, and returns when its caller goes on. The id of a span is its position, counted from 1.
fn run(step: &Step, parent: u64, called_at: u64, spans: &mut Vec<ResourceSpans>) -> u64 {
    let mut attributes = vec![attribute("service.name", step.service), attribute("host.name", step.service)];
    attributes.extend(step.version.map(|version| attribute("service.version", version)));
    attributes.extend(step.resource.iter().cloned());
    let resource = Resource { attributes, ..Resource::default() };
    let position = spans.len();
    spans.push(ResourceSpans { resource: Some(resource), ..ResourceSpans::default() });

    let id = position as u64 + 1;
    let start = called_at + step.queued_ms * MS;
    let mut end = start + step.ms * MS;
    for call in &step.calls {
        end = run(call, id, end, spans);
    }

    let failure = Status { code: StatusCode::Error.into(), message: step.error.into() };
    let link = Link { span_id: (id - 1).to_be_bytes().into(), ..Link::default() };
    let span = Span {
        span_id: id.to_be_bytes().into(),
        parent_span_id: parent.to_be_bytes().into(),
        name: step.name.clone(),
        kind: step.kind.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: end,
        attributes: step.attribute.iter().chain(&step.more_attributes).cloned().collect(),
        events: step.event.iter().cloned().collect(),
        links: Vec::from_iter(step.has_link.then_some(link)),
        trace_state: step.trace_state.into(),
        status: (!step.error.is_empty()).then_some(failure),
        ..Span::default()
    };
    let scope = Some(InstrumentationScope { name: step.library.into(), ..InstrumentationScope::default() });
    spans[position].scope_spans.push(ScopeSpans { scope, spans: vec![span], ..ScopeSpans::default() });

    if step.kind == CONSUMER || step.is_parallel { called_at } else { end }
}

/// One request a second, of the customers in turn. `change` gets each request and its number.
fn sample(start: u64, change: impl Fn(&mut Step, u64)) -> Sample {
    let trace = |number: u64| {
        let customer = attribute("customer", format!("c-{}", number % CUSTOMERS));
        let mut request = Step { attribute: Some(customer), ..healthy() };
        change(&mut request, number);

        let request_start = start + number * SECOND;
        let mut resource_spans = Vec::new();
        run(&request, 0, request_start, &mut resource_spans);
        SampledTrace {
            id: TraceId::from_bytes(u128::from(request_start).to_be_bytes()),
            weight: 1.0,
            matched: vec![1],
            spans: TracesData { resource_spans },
            hidden: TracesData::default(),
        }
    };
    Sample { traces: (0..SECONDS).map(trace).collect(), complete: true, ..Sample::default() }
}

fn healthy_window() -> Sample {
    sample(WINDOW_START, |_, _| {})
}

fn healthy_baseline() -> Sample {
    sample(BASELINE_START, |_, _| {})
}

fn question() -> Question {
    Question {
        range: UnixNanos(WINDOW_START)..UnixNanos(WINDOW_START + SECONDS * SECOND),

        baseline_range: Some(UnixNanos(BASELINE_START)..UnixNanos(WINDOW_START)),
        ..Question::default()
    }
}

/// Also checks that the rows add up, and that the parts of each sentence are that sentence.
fn explain(samples: &[Sample]) -> Explanation {
    let mut question = question();
    question.baseline_range.take_if(|_| samples.len() == 1);
    let answer = report(&question, None, samples, false);

    let rows = || answer.tree.iter().filter(|node| !node.background);
    let window_ms: f64 = rows().map(|node| node.window.ms).sum();
    assert!((window_ms - answer.window.mean_ms).abs() < TOLERANCE);
    let baseline_ms: f64 = rows().filter_map(|node| node.baseline).map(|values| values.ms).sum();
    assert!((baseline_ms - answer.baseline.as_ref().map_or(0.0, |side| side.mean_ms)).abs() < TOLERANCE);

    assert_eq!(joined(&answer.summary_parts), answer.summary);
    for finding in &answer.findings {
        assert_eq!(joined(&finding.summary_parts), finding.summary);
    }
    answer
}

fn joined(parts: &[SentencePart]) -> String {
    parts.iter().map(|part| part.text.as_str()).collect()
}

fn significant(answer: &Explanation) -> Vec<FindingKind> {
    answer.findings.iter().filter(|finding| finding.significant).map(|finding| finding.kind).collect()
}

/// Explains a window with a fault against a healthy baseline.
#[track_caller]
fn check(suspect: &str, headline: &str, fault: impl Fn(&mut Step, u64)) -> Explanation {
    let answer = explain(&[sample(WINDOW_START, fault), healthy_baseline()]);
    assert_eq!(answer.summary, headline);
    assert_eq!(answer.suspects[0].service, suspect);

    let first = &answer.findings[0];
    assert!(first.example.is_some() && first.baseline_example.is_some() && !first.nodes.is_empty());
    assert!(answer.rest_ms.abs() < TOLERANCE, "the findings add up: {:#?}", answer.findings);
    answer
}

#[test]
fn a_slowdown_in_a_tenth_of_the_traffic_is_found_with_its_customer() {
    let headline =
        "checkout takes 10.0 ms longer, because pay spends 10.0 ms more in charge (customer = c-7)";
    let answer = check("pay", headline, |request, number| {
        if number % CUSTOMERS == 7 {
            request.receiver(PAY).ms += 100;
        }
    });

    let query = r#"{ resource.service.name = "pay" && kind = server && name = "charge" && duration > 20ms }"#;
    assert_eq!(answer.findings[0].query, query);
}

#[test]
fn a_version_stands_after_its_service_unless_the_cause_begins_otherwise() {
    let deploy = |slow_down: fn(&mut Step)| {
        let window = sample(WINDOW_START, |request, number| {
            let is_new = number % 4 == 1;
            request.receiver(PAY).version = Some(if is_new { "1.5.0" } else { "1.4.0" });
            if is_new {
                slow_down(request);
            }
        });
        explain(&[window, healthy_baseline()]).summary
    };

    assert_eq!(
        deploy(|request| request.receiver(PAY).ms += 100),
        "checkout takes 25.0 ms longer, because pay 1.5.0 spends 25.0 ms more in charge"
    );
    assert_eq!(
        deploy(|request| request.calls[PAY].ms += 100),
        "checkout takes 25.0 ms longer, because calls spend 25.0 ms more between web and pay \
         (service.version = 1.5.0)"
    );
}

#[test]
fn a_slow_link_counts_for_the_callee_unless_the_other_links_of_the_caller_are_slow() {
    let cause = "longer, because calls spend 90.0 ms more between web and pay";
    let numbers = "Calls spend 90.0 ms more between web and pay: 92.0 ms, up from 2.00 ms.";

    let answer =
        check("pay", &format!("checkout takes 90.0 ms {cause}"), |request, _| request.calls[PAY].ms += 90);
    assert_eq!(
        answer.findings[0].summary,
        format!("{numbers} That is the network, or a queue in front of pay.")
    );

    let answer =
        check("web", "checkout takes 170 ms longer, because web is slow on 2 of its links", |request, _| {
            request.calls[CART].ms = 82;
            request.calls[PAY].ms = 92;
        });
    let links = "The links of web with cart and pay are slow, and add 170 ms to the mean request.";
    assert_eq!(answer.findings[0].summary, format!("{links} Check the CPU and the network of web."));
    assert_eq!(answer.findings[1].summary, numbers);
    assert!(answer.findings[1..].iter().all(|finding| finding.same_culprit));
}

#[test]
fn loops_new_calls_and_early_ends_are_not_slower_calls() {
    let headline = "checkout takes 48.0 ms longer, because web calls cart get 5 times";
    check("web", headline, |request, _| {
        let repeats = vec![request.calls[CART].clone(); 4];
        request.calls = [repeats, request.calls.clone()].concat();
    });

    let headline = "checkout takes 9.00 ms longer, because web now calls GET tax";
    check("web", headline, |request, _| request.calls.push(client("GET tax", 9)));

    let headline = "checkout takes 13.0 ms less, because web ends checkout early, after it calls cart get";
    check("cart", headline, |request, _| request.calls.truncate(CART + 1));
}

#[test]
fn more_calls_after_misses_name_the_cache() {
    let misses = |of_seven: u64| {
        move |request: &mut Step, number: u64| {
            let is_hit = number % 7 >= of_seven;
            let attribute = Some(attribute("cache.hit", is_hit.to_string()));
            request.calls.push(Step { attribute, ..client("lookup", 1) });
            if !is_hit {
                request.calls.push(client("load", 40));
            }
        }
    };

    let answer = explain(&[sample(WINDOW_START, misses(6)), sample(BASELINE_START, misses(1))]);
    assert!(answer.summary.ends_with("web calls load more often (cache.hit = false)"), "{}", answer.summary);
}

#[test]
fn errors_count_where_they_begin() {
    let answer = check("pay", "10 % of pay charge fail with no rate (customer = c-7)", |request, number| {
        if number % CUSTOMERS == 7 {
            request.error = "failed";
            request.calls[PAY].error = "failed";
            request.receiver(PAY).error = "no rate";
        }
    });
    assert_eq!(significant(&answer), [FindingKind::Errors]);

    check("pay", "100 % of the calls from web to pay charge fail with timeout", |request, _| {
        request.calls[PAY] = Step { error: "timeout", ..client("charge", 500) };
    });
}

#[test]
fn retries_count_for_the_service_that_refuses() {
    let cause = "web retries: it calls pay charge 2 times for each checkout, up from 1";
    check("pay", &format!("checkout takes 12.0 ms longer, because {cause}"), |request, _| {
        let refused = Step { error: "busy", ..request.calls[PAY].clone() };
        request.calls.insert(PAY, refused);
    });
}

#[test]
fn a_silent_service_is_neither_a_missing_call_nor_a_new_one() {
    let answer = check("pay", "pay has sent no spans since 08:01:00 UTC", |request, number| {
        if number >= 60 {
            request.calls[PAY] = client("charge", 12);
        }
    });
    assert_eq!(significant(&answer), [FindingKind::Silent]);

    let error = |number: u64| if number % 5 == 1 { "declined" } else { "" };
    let silent = sample(WINDOW_START, |request, number| {
        request.calls[PAY] = Step { error: error(number), ..client("charge", 12) };
    });
    let usual = sample(BASELINE_START, |request, number| {
        request.calls[PAY].error = error(number);
        request.receiver(PAY).error = error(number);
    });
    assert_eq!(significant(&explain(&[silent, usual])), [FindingKind::Silent], "its errors are not new");
}

#[test]
fn clients_get_the_times_and_operations_of_a_sentence_as_parts() {
    let mut window = sample(WINDOW_START, |request, _| request.receiver(PAY).ms += 50);
    window.traces.truncate(100);
    let answer = explain(&[window, healthy_baseline()]);

    let operations = answer.summary_parts.iter().filter(|part| part.kind == PartKind::Operation);
    assert_eq!(operations.map(|part| part.text.as_str()).collect::<Vec<_>>(), ["checkout", "charge"]);

    let stop = &answer.findings[1];
    let [_, _, _, time, _] = stop.summary_parts.as_slice() else { panic!("{stop:?}") };
    assert_eq!(time.kind, PartKind::Time);
    assert_eq!(time.text, "08:01:39 UTC");
    assert_eq!(time.time_ms, Some(UnixNanos(WINDOW_START + 99 * SECOND).as_millis()));
}

#[test]
fn a_queue_is_explained_by_its_consumer() {
    let headline = "Messages wait 19.0 s in the queue, as mailer waits 450 ms for POST mail";
    let answer = check("mailer", headline, |request, _| {
        let consumer = request.receiver(SEND);
        consumer.queued_ms = 19_000;
        consumer.calls[0].ms = 450;
    });

    let sentence = "Messages wait 19.0 s in the queue, up from 20.0 ms, \
                    as mailer waits 450 ms for POST mail, up from 40.0 ms. \
                    Their senders do not wait for that.";
    assert_eq!(answer.findings[0].summary, sentence);
}

#[test]
fn a_backlog_is_blamed_neither_on_a_slight_slowdown_nor_on_a_new_sender() {
    let of_sender = |sender: &'static str, is_late: bool| {
        move |request: &mut Step, _| {
            let consumer = request.receiver(SEND);
            consumer.attribute = Some(attribute("sender", sender));
            if is_late {
                consumer.queued_ms = 330_000;
                consumer.calls[0].ms = 80;
            }
        }
    };

    let window = sample(WINDOW_START, of_sender("new", true));
    let answer = explain(&[window, sample(BASELINE_START, of_sender("old", false))]);
    assert_eq!(answer.summary, "Messages wait 5.50 min in the queue");
}

#[test]
fn a_slow_consumer_explains_a_backlog_that_began_before_the_window() {
    let window = sample(WINDOW_START, |request, _| {
        let consumer = request.receiver(SEND);
        consumer.queued_ms = 1_200_000;
        consumer.calls[0].ms = 450;
    });

    let answer = explain(&[window, sample(BASELINE_START - 3600 * SECOND, |_, _| {})]);
    assert!(answer.summary.ends_with("as mailer waits 450 ms for POST mail"), "{}", answer.summary);
}

#[test]
fn a_queue_is_named_if_its_spans_name_it() {
    let waits = |queued_ms: u64| {
        move |request: &mut Step, _| {
            let consumer = request.receiver(SEND);
            consumer.attribute = Some(attribute("messaging.destination.name", "receipts"));
            consumer.queued_ms = queued_ms;
        }
    };

    let answer = explain(&[sample(WINDOW_START, waits(19_000)), sample(BASELINE_START, waits(20))]);
    assert_eq!(answer.summary, "Messages wait 19.0 s in the queue receipts");
}

#[test]
fn another_mix_of_operations_is_no_slowdown() {
    let exports = |one_in: u64| {
        move |request: &mut Step, number: u64| {
            if number.is_multiple_of(one_in) {
                request.name = "export".into();
                request.receiver(CART).ms = 500;
            }
        }
    };

    let answer = explain(&[sample(WINDOW_START, exports(2)), sample(BASELINE_START, exports(20))]);
    assert_eq!(significant(&answer), [FindingKind::Mix]);
    assert!(answer.rest_ms.abs() < TOLERANCE);
}

#[test]
fn traffic_is_counted_by_the_weights_of_the_sample() {
    let mut window = healthy_window();
    for trace in window.traces.iter_mut().step_by(CUSTOMERS as usize) {
        trace.weight = 41.0;
    }
    let summary = explain(&[window, healthy_baseline()]).summary;
    assert_eq!(summary, "There are 5 times as many requests (customer = c-0)");

    for requests in [0, 50] {
        let mut window = healthy_window();
        window.traces.truncate(requests);
        let last_start = UnixNanos(WINDOW_START + requests as u64 * SECOND - SECOND);
        assert_eq!(explain(&[window, healthy_baseline()]).findings[0].since_ms, Some(last_start.as_millis()));
    }
}

#[test]
fn many_small_slowdowns_matter_together() {
    let steps = |ms| {
        move |request: &mut Step, _| {
            request.calls =
                (0..10).map(|name| step("web", &name.to_string(), INTERNAL, ms, vec![])).collect();
        }
    };

    let answer = explain(&[sample(WINDOW_START, steps(20)), sample(BASELINE_START, steps(10))]);
    assert_eq!(significant(&answer), [FindingKind::Slower; 8]);
    assert_eq!(answer.notes, ["The list leaves out 2 smaller findings."]);
}

#[test]
fn parallel_calls_that_now_run_in_a_row_are_a_finding() {
    let parallel = |start| sample(start, |request, _| request.calls[CART].is_parallel = true);

    let answer = explain(&[healthy_window(), parallel(BASELINE_START)]);
    assert_eq!(
        answer.summary,
        "checkout takes 12.0 ms longer, because web makes calls in a row that were parallel"
    );
    assert!(answer.rest_ms.abs() < TOLERANCE);

    let reverse = explain(&[parallel(WINDOW_START), healthy_baseline()]);
    assert_eq!(reverse.verdict, Verdict::Changed, "even without a finding");
}

#[test]
fn a_cause_comes_before_the_end_of_the_requests() {
    let mut window = sample(WINDOW_START, |request, _| request.ms += 50);
    window.traces.truncate(100);

    let answer = explain(&[window, healthy_baseline()]);
    assert_eq!(significant(&answer), [FindingKind::Slower, FindingKind::Silent]);
}

#[test]
fn outliers_and_small_samples_prove_nothing() {
    let with_outliers = || {
        sample(WINDOW_START, |request, number| {
            if number < 2 {
                request.ms += 5000;
            }
        })
    };
    let answer = explain(&[with_outliers(), healthy_baseline()]);
    assert_eq!(answer.verdict, Verdict::Unchanged);
    assert_eq!(answer.suspects[0].service, "web");

    let mut small_baseline = healthy_baseline();
    small_baseline.traces.truncate(3);
    let summary = "There are too few requests to tell: 200 in the window, and 3 in the baseline";
    assert_eq!(explain(&[with_outliers(), small_baseline]).summary, summary);

    assert_eq!(explain(&[Sample::default(), Sample::default()]).verdict, Verdict::TooFew);
}

#[test]
fn without_a_baseline_the_mean_request_is_described_in_a_bounded_tree() {
    let with_ids_in_names = sample(WINDOW_START, |request, number| {
        request.name = number.to_string();
        request.receiver(PAY).ms = 80;
    });

    let answer = explain(&[with_ids_in_names]);
    assert_eq!(answer.summary, "The mean request takes 100 ms; pay spends 80.0 ms in charge");
    assert!(answer.tree.len() < 500 && answer.tree.iter().any(|node| node.kind == NodeKind::Rest));
}

#[test]
fn only_rows_that_differ_by_more_than_chance_have_changed() {
    let window = sample(WINDOW_START, |request, number| {
        request.receiver(CART).ms += 30;
        // One request adds 5 ms to the mean, and a quarter of a call.
        if number == 7 {
            request.receiver(PAY).ms += 1000;
            request.calls.extend(vec![client("GET rates", 0); 50]);
        }
    });
    let answer = explain(&[window, healthy_baseline()]);
    let changed = |name: &str| answer.tree.iter().find(|node| node.name == name).unwrap().changed;

    assert_eq!(changed("get"), NodeChanges { calls: false, ms: true, total_ms: true });
    assert_eq!(changed("checkout"), NodeChanges { calls: false, ms: false, total_ms: true });
    assert_eq!(changed("charge"), NodeChanges::default());
    assert_eq!(changed("GET rates"), NodeChanges::default());
}

#[test]
fn the_times_of_a_part_of_the_traces_have_two_digits() {
    let window = || sample(WINDOW_START, |request, _| request.receiver(PAY).ms += 118);
    let figure = |window| explain(&[window, healthy_baseline()]).findings.remove(0).figure;

    assert_eq!(figure(window()), "+118 ms");
    assert_eq!(figure(Sample { complete: false, ..window() }), "+120 ms");
}
