//! Words that ask for groups.

use vivace_traceql_syntax::ast::Attribute;

use super::{ATTRIBUTES, Shop, shortened};
use crate::Measure::{Cost, Count, ErrorRate, Errors, Max, Mean, P50, P90, P95, P99, Sum, TotalTime};

#[test]
fn a_figure_by_attributes_is_a_table() {
    let cart = r#"SERVICE = "cart""#;
    for (text, conditions, measure, by) in [
        ("p95 by customer.id", "", Some(P95), "span.customer.id"),
        ("cart P99 latency per customer", cart, Some(P99), "span.customer.id"),
        ("median of cart by version", cart, Some(P50), "resource.service.version"),
        ("count by service, route", "", Some(Count), "resource.service.name span.http.route"),
        ("errors by endpoint and customers", "", Some(Errors), "span:operation span.customer.id"),
        ("total time by name, cart", cart, Some(TotalTime), "name"),
        ("slow requests by env", "", Some(P95), "environment"),
        ("error rate by customer id", "", Some(ErrorRate), "span.customer.id"),
        ("sum of user.id by vendor", "", Some(Sum(Attribute::span("user.id"))), "span.vendor"),
        ("acme by service", r#"span.customer.id = "acme""#, None, "resource.service.name"),
        ("timeout grouped by user", "TEXT(timeout)", None, "span.user.id"),
        ("cost by model", "", Some(Cost), "model"),
        ("cart p95", cart, Some(P95), ""),
        ("mean by service", "", Some(Mean), "resource.service.name"),
        ("cart avg", cart, Some(Mean), ""),
        ("p90 by route", "", Some(P90), "span.http.route"),
        ("max duration per user", "", Some(Max), "span.user.id"),
        ("max latency of cart", cart, Some(Max), ""),
        ("errors by exception", "", Some(Errors), "event.exception.type"),
    ] {
        let (words, _) = Shop::with_customers().read(text);
        let groups = words.groups.clone().expect(text);
        let attributes: Vec<_> = groups.keys.iter().map(ToString::to_string).collect();

        assert_eq!(shortened(&words), conditions, "{text}");
        assert_eq!(groups.measure, measure, "{text}");
        assert_eq!(attributes.join(" "), by, "{text}");
        assert!(!words.slowest, "{text}");
    }
}

#[test]
fn by_in_a_message_or_before_a_service_is_no_table() {
    for text in [
        "connection reset by peer",
        "cancelled by user",
        "errors by cart",
        "cart by duration",
        "max retries exceeded",
    ] {
        assert!(Shop::new().read(text).0.groups.is_none(), "{text}");
    }
}

#[test]
fn a_key_means_the_attribute_of_requests() {
    for (attributes, expected) in [
        (["span.db.user", "span.user.id"], "span.user.id"),
        (["span.db.user", "span.enduser.id"], "span.enduser.id"),
        (["span.db.user", "span.app.user.id"], "span.app.user.id"),
        (["resource.process.user.name", "span.shop.user"], "span.shop.user"),
        (["span.user.name", "span.user.id"], "span.user.id"),
    ] {
        let shop = Shop { attributes: [&attributes[..], &ATTRIBUTES[..4]].concat(), ..Shop::new() };
        assert_eq!(shop.read("errors by user").0.groups.unwrap().keys[0].to_string(), expected);
    }
}

#[test]
fn a_key_that_has_the_word_comes_before_a_synonym() {
    let http = ["span.http.response.status_code", "span.http.request.method"];
    for (word, more, expected) in [
        ("code", vec!["span.error.code"], "span.error.code"),
        ("code", vec!["span.code.function.name"], http[0]),
        ("method", vec!["span.rpc.method"], "span.rpc.method"),
        ("method", Vec::new(), http[1]),
        ("customer", vec!["span.customer.id", "span.app.customer"], "span.app.customer"),
    ] {
        let shop = Shop { attributes: [&http[..], &more[..]].concat(), ..Shop::new() };
        let (words, _) = shop.read(&format!("errors by {word}"));
        assert_eq!(words.groups.unwrap().keys[0].to_string(), expected);
    }
}

#[test]
fn a_note_names_the_synonym_that_was_not_taken() {
    let shop = Shop { attributes: vec!["span.http.request.method", "span.rpc.method"], ..Shop::new() };
    assert_eq!(
        shop.read("errors by method").0.note().unwrap(),
        r#""method" was read as span.rpc.method, not as span.http.request.method"#
    );
}

#[test]
fn a_note_says_if_only_calls_have_the_key() {
    let (words, _) = Shop { attributes: vec!["span.db.user"], ..Shop::new() }.read("errors by user");
    assert_eq!(words.note().unwrap(), r#""user" was read as span.db.user, as no attribute of requests fits"#);
}

#[test]
fn exceptions_are_those_of_events_unless_an_attribute_has_that_name() {
    for (attributes, expected) in [
        (vec!["span.exception", "event.exception.type"], "span.exception"),
        (vec!["span.exception.type", "event.exception.message"], "span.exception.type"),
        (Vec::new(), "event.exception.type"),
    ] {
        let (words, _) = Shop { attributes, ..Shop::new() }.read("errors by exception");
        assert_eq!(words.groups.unwrap().keys[0].to_string(), expected);
    }
}

#[test]
fn what_a_table_lacks_is_named() {
    for (text, note) in [
        ("p95 by planet", r#"no attribute "planet" is known in this time range"#),
        ("p75 by service", r#"groups have no "p75", so they are sorted by p95"#),
    ] {
        assert_eq!(Shop::new().read(text).0.note().unwrap(), note);
    }
}

#[test]
fn exceptions_and_statements_are_counted_on_all_spans() {
    for (text, of_all_spans) in
        [("errors by exception.type", true), ("p95 by sql", true), ("errors by pod", false)]
    {
        assert_eq!(Shop::new().read(text).0.groups.unwrap().of_all_spans, of_all_spans, "{text}");
    }
}
