use vivace_testkit::attribute;

use super::*;
use crate::spans::read_record;
use crate::testing::{record, span};

fn one(match_type: MatchType, attributes: &[(&str, PolicyValue)]) -> Option<PolicyMatch> {
    let attribute =
        |(key, value): &(&str, PolicyValue)| PolicyAttribute { key: (*key).to_owned(), value: value.clone() };
    Some(PolicyMatch { match_type, attributes: attributes.iter().map(attribute).collect() })
}

fn strict(attributes: &[(&str, &str)]) -> Option<PolicyMatch> {
    let attributes: Vec<_> =
        attributes.iter().map(|(key, value)| (*key, PolicyValue::Text((*value).to_owned()))).collect();
    one(MatchType::Strict, &attributes)
}

/// Whether a certain span passes.
fn passes(policies: &[FilterPolicy]) -> bool {
    let mut sent = span(1, "GET /pay", 1);
    sent.attributes = vec![attribute("http.route", "/pay"), attribute("code", 200)];
    let policies = FilterPolicies::new(policies);
    let mut passes = false;
    read_record(&record(&[("region", "eu")], vec![sent]), &mut |span| passes = policies.pass(span));
    passes
}

#[test]
fn a_policy_matches_by_all_of_its_attributes() {
    let [both, either, neither] = [
        [("kind", "SPAN_KIND_SERVER"), ("resource.region", "eu")],
        [("kind", "SPAN_KIND_CLIENT"), ("span.http.route", "/pay")],
        [("status", "STATUS_CODE_ERROR"), ("span.region", "eu")],
    ]
    .map(|attributes| strict(&attributes));
    let none = FilterPolicy::default;
    for (policy, expected) in [
        (none(), true),
        (FilterPolicy { include: both.clone(), ..none() }, true),
        (FilterPolicy { include: either.clone(), ..none() }, false),
        (FilterPolicy { include_any: both.clone(), ..none() }, true),
        (FilterPolicy { include_any: either.clone(), ..none() }, false),
        (FilterPolicy { include_any: neither.clone(), ..none() }, false),
        (FilterPolicy { exclude: both.clone(), ..none() }, false),
        (FilterPolicy { exclude: either.clone(), ..none() }, true),
        (FilterPolicy { include: both.clone(), exclude: both.clone(), ..none() }, false),
    ] {
        assert_eq!(passes(std::slice::from_ref(&policy)), expected, "{policy:?}");
    }
    let policies = [FilterPolicy { include: both, ..none() }, FilterPolicy { include: neither, ..none() }];
    assert!(!passes(&policies), "each `include` must let it pass");
}

#[test]
fn include_any_is_an_exception_to_include_but_not_to_exclude() {
    let [eu, us] = ["eu", "us"].map(|region| strict(&[("resource.region", region)]));
    let include = |one: &Option<PolicyMatch>| FilterPolicy { include: one.clone(), ..Default::default() };
    let any = |one: &Option<PolicyMatch>| FilterPolicy { include_any: one.clone(), ..Default::default() };
    let exclude = |one: &Option<PolicyMatch>| FilterPolicy { exclude: one.clone(), ..Default::default() };
    for (policies, expected) in [
        ([include(&us), any(&eu)], true),
        ([include(&eu), any(&us)], true),
        ([include(&us), any(&us)], false),
        ([any(&us), any(&eu)], true),
        ([any(&eu), exclude(&eu)], false),
    ] {
        assert_eq!(passes(&policies), expected, "{policies:?}");
    }
}

#[test]
fn values_are_compared_by_type_or_by_pattern() {
    let text = |text: &str| PolicyValue::Text(text.to_owned());
    for (match_type, key, value, expected) in [
        (MatchType::Strict, "span.code", PolicyValue::Int(200), true),
        (MatchType::Strict, "span.code", text("200"), false),
        (MatchType::Strict, ".region", text("eu"), true),
        (MatchType::Strict, "http.route", text("/pay"), true),
        (MatchType::Regex, "name", text("^GET /p"), true),
        (MatchType::Regex, "name", text("/p.y$"), true),
        (MatchType::Regex, "name", text(r"^GET /({id}|[\w-.]+)$"), true),
        (MatchType::Regex, "name", text("POST"), false),
        (MatchType::Regex, "name", text("("), false),
    ] {
        let policy =
            FilterPolicy { include: one(match_type, &[(key, value.clone())]), ..FilterPolicy::default() };
        assert_eq!(passes(&[policy]), expected, "{key} {value:?}");
    }
}

#[test]
fn invalid_values_are_found() {
    let with = |value: PolicyValue| {
        let exclude = one(MatchType::Regex, &[("name", value)]);
        check(&[FilterPolicy { exclude, ..FilterPolicy::default() }])
    };
    assert_eq!(with(PolicyValue::Text("a.*".to_owned())), Ok(()));
    assert!(with(PolicyValue::Text("(".to_owned())).unwrap_err().starts_with("filter policy: name: "));
    assert!(with(PolicyValue::Int(1)).unwrap_err().ends_with("for name is no text"));
    assert!(with(PolicyValue::Double(f64::NAN)).unwrap_err().ends_with("for name must be finite"));
}
