//! What the ranking puts first, and what it leaves out.

use vivace_api::differences::Difference;

use super::*;

type Counted = (String, AttributeCounts);

/// An attribute with one listed value. `unlisted` spans on the baseline have other values.
fn attribute(name: &str, selected: u64, others: u64, unlisted: u64) -> Counted {
    let value = ValueCount { text: "1".into(), literal: Some("1".into()), spans: Sides { selected, others } };
    let total = Sides { selected, others: others + unlisted };
    (name.into(), AttributeCounts { total, values: vec![value], ..AttributeCounts::default() })
}

/// Compares `selected` spans with 1,000 others.
fn ranked(selected: u64, selection: &str, attributes: impl IntoIterator<Item = Counted>) -> Vec<Difference> {
    let selection = vivace_traceql_syntax::parse_lenient_filter(selection).unwrap();
    rank(attributes.into_iter().collect(), Sides { selected, others: 1000 }, SpanWeights::EXACT, selection)
}

fn names(differences: &[Difference]) -> Vec<&str> {
    differences.iter().map(|difference| difference.attribute.as_str()).collect()
}

const SLOW: &str = "{ duration > 1s }";

#[test]
fn shares_count_and_what_the_selection_has_counts_more_than_what_it_lacks() {
    let attributes = [
        attribute("span.frequent", 90, 900, 0),
        attribute("span.lacking", 0, 700, 0),
        attribute("span.slight", 30, 100, 0),
        attribute("instrumentation:name", 92, 300, 0),
        attribute("span.cause", 60, 10, 0),
    ];
    assert_eq!(
        names(&ranked(100, SLOW, attributes)),
        ["span.cause", "span.lacking", "instrumentation:name", "span.slight"]
    );
    assert!(ranked(0, SLOW, [attribute("name", 0, 7, 0)]).is_empty());
}

#[test]
fn what_cannot_be_a_cause_is_left_out() {
    let all = [
        "status",
        "span.http.status_code",
        "span.a",
        "span.transport",
        "span.client.port",
        "span.x-request-id",
    ];
    // Each has other counts, so that none is folded below another.
    let of = |selection| {
        ranked(100, selection, all.iter().zip(0..).map(|(name, others)| attribute(name, 90, others, 0)))
    };

    assert_eq!(names(&of(SLOW)), all[..4]);
    assert_eq!(names(&of("{ span:status = error }")), all[2..4]);
    assert_eq!(names(&of("{ span:outcome = `failed` }")), all[2..4]);
    assert_eq!(names(&of("{ .http.status_code >= 500 && resource.a = 1 }")), all[2..4]);
    assert_eq!(names(&of("{ status = error && .a = 1 }")), all[3..4]);
}

#[test]
fn chance_and_ids_are_left_out_but_not_an_id_that_many_selected_spans_share() {
    let is_reported = |selected, (name, mut counts): Counted| {
        counts.total = Sides { selected, others: 1000 };
        !ranked(selected, SLOW, [(name, counts)]).is_empty()
    };

    assert!(!is_reported(4, attribute("span.zone", 3, 500, 0)));
    assert!(!is_reported(20, attribute("span.rare", 2, 8, 0)), "four standard errors, but two spans");
    assert!(!is_reported(100, attribute("span.order", 8, 0, 0)), "the spans of one trace");
    assert!(!is_reported(1, attribute("span.order", 1, 0, 0)));
    assert!(is_reported(4, attribute("span.customer.id", 4, 3, 0)));
    assert_eq!(names(&ranked(1, SLOW, [attribute("span.lock", 1, 0, 0)])), ["span.lock"]);
}

#[test]
fn an_attribute_may_differ_by_its_presence_alone() {
    let found = ranked(100, SLOW, [attribute("span.cache.key", 0, 1, 899)]);
    let ValueCount { literal, spans, .. } = &found[0].values[0];
    assert_eq!(*literal, None);
    assert_eq!(spans.others, 900);
    assert!(!found[0].everywhere);
}

#[test]
fn attributes_with_the_same_counts_stand_below_the_best_known() {
    let all = ["resource.service.name", "resource.k8s.deployment.name", "resource.host.arch"];
    let found = ranked(100, SLOW, all.map(|name| attribute(name, 80, 50, 0)));
    assert_eq!(names(&found), all[..1]);
    assert_eq!(names(&found[0].alike), all[1..]);
}

#[test]
fn a_version_comes_before_its_pods_and_a_url_last() {
    let all =
        ["resource.service.version", "resource.k8s.pod.name", "span.customer.id", "span.z", "span.http.url"];
    let found = ranked(100, SLOW, all.map(|name| attribute(name, 80, 50, 0)));
    assert_eq!(names(&found), all[..1]);
    assert_eq!(names(&found[0].alike), all[1..]);
}

#[test]
fn the_service_comes_before_the_name_of_the_span_and_other_names_before_the_rest() {
    let all = ["resource.service.name", "name", "resource.service.version", "span.queue.name", "span.a"];
    let found = ranked(100, SLOW, all.map(|name| attribute(name, 80, 50, 0)));
    assert_eq!(names(&found), all[..1]);
    assert_eq!(names(&found[0].alike), all[1..]);
}

#[test]
fn failures_are_not_explained_by_their_error_type_and_a_rarer_value_is_called_so() {
    let attributes = [attribute("span.error.type", 100, 0, 0), attribute("span.zone", 24, 540, 0)];
    let found = ranked(100, "{ status = error }", attributes);
    assert_eq!(
        summary(found.first(), Sides { selected: 100, others: 1000 }, None),
        "The selected spans have zone = 1 less often than the others: 24 % against 54 %."
    );
}

#[test]
fn weights_lessen_the_evidence_and_leave_the_counts() {
    let all = Sides { selected: 100, others: 1000 };
    let weighted = |selected: f64| {
        let selection = vivace_traceql_syntax::parse_lenient_filter(SLOW).unwrap();
        let attributes = BTreeMap::from([attribute("span.build", 74, 100, 0)]);
        rank(attributes, all, SpanWeights { selected, others: 8.0 }, selection)
    };

    assert_eq!(
        summary(weighted(3.0).first(), all, None),
        "74 % of the selected spans have build = 1, and 10 % of the others."
    );
    assert!(weighted(64.0).is_empty());
}
