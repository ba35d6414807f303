//! `name operator value`, in a search and in the correction of invalid TraceQL.

use vivace_traceql_syntax::ast::Attribute;

use super::{ATTRIBUTES, Shop};
use crate::KnownNames;

/// What is typed, its condition in a search, and its condition in a correction.
const COMPARISONS: [(&str, &str, &str); 16] = [
    ("user.id exists", "span.user.id != nil", "span.user.id != nil"),
    ("has(user.id)", "span.user.id != nil", "span.user.id != nil"),
    ("user does not exist", "span.user.id = nil", "span.user.id = nil"),
    ("user.id is not null", "span.user.id != nil", "span.user.id != nil"),
    ("name contains GET", r#"name =~ "(?is).*GET.*""#, r#"name =~ ".*GET.*""#),
    (
        "route not contains 'a.b'",
        r#"span.http.route !~ "(?is).*a\\.b.*""#,
        r#"span.http.route !~ ".*a\\.b.*""#,
    ),
    ("service.name like \"check%\"", r#"SERVICE =~ "(?is)check.*""#, r#"SERVICE =~ "check.*""#),
    (
        "http.response.status_code between 500 and 599",
        "CODE >= 500 && CODE <= 599",
        "CODE >= 500 && CODE <= 599",
    ),
    ("status code not between 200 and 299", "(CODE < 200 || CODE > 299)", "CODE < 200 || CODE > 299"),
    ("http.status_code:[400 TO 499]", "CODE >= 400 && CODE <= 499", "CODE >= 400 && CODE <= 499"),
    ("status >= 500", "CODE >= 500", "CODE >= 500"),
    ("duration > 1,5s", "duration > 1.5s", "duration > 1s500ms"),
    (
        "latency between 1 sec and 2 sec",
        "duration >= 1s && duration <= 2s",
        "duration >= 1s && duration <= 2s",
    ),
    (
        "service in (cart, 'checkout')",
        r#"(SERVICE = "cart" || SERVICE = "checkout")"#,
        r#"SERVICE = "cart" || SERVICE = "checkout""#,
    ),
    ("service name <> cart", r#"SERVICE != "cart""#, r#"SERVICE != "cart""#),
    ("user id = 17", r#"(span.user.id = 17 || span.user.id = "17")"#, "span.user.id = 17"),
];

fn corrected(text: &str) -> Option<String> {
    let mut known = KnownNames::default();
    known.set_attributes(ATTRIBUTES.map(|name| Attribute::parse(name).unwrap()).into(), true);
    known.set_values(Attribute::service(), ["checkout".to_owned()]);

    let condition = known.read_conditions(text)?.to_string();
    Some(
        condition
            .replace("resource.service.name", "SERVICE")
            .replace("span.http.response.status_code", "CODE"),
    )
}

#[test]
fn a_search_and_a_correction_read_the_same_comparisons() {
    for (text, searched, correction) in COMPARISONS {
        Shop::new().assert_meanings(&[(text, searched)]);
        assert_eq!(corrected(text).as_deref(), Some(correction), "{text}");
    }
}

#[test]
fn a_comparison_goes_together_with_other_words() {
    Shop::new().assert_meanings(&[
        ("cart user exists errors", r#"SERVICE = "cart" && span.user.id != nil && status = error"#),
        ("user.id:u-1 in cart", r#"SERVICE = "cart" && span.user.id = "u-1""#),
        ("cart > 1,5s", r#"SERVICE = "cart" && duration > 1.5s"#),
        ("user between 1s and 2s", "duration >= 1s && duration <= 2s && TEXT(user)"),
        ("user.id exists or errors", "(span.user.id != nil || status = error)"),
    ]);

    let (words, _) = Shop::new().read("not user.id exists");
    assert_eq!(words.exclusions[0].to_string(), "span.user.id != nil");
}

#[test]
fn the_words_of_operators_stay_in_a_message() {
    let shop = Shop { messages: vec!["user already exists"], ..Shop::new() };
    shop.assert_meanings(&[
        ("user exists", "TEXT(user) && TEXT(exists)"),
        ("payload contains garbage", "TEXT(payload) && TEXT(contains) && TEXT(garbage)"),
        ("name is required", "TEXT(name) && TEXT(required)"),
        ("message: refused", "TEXT(message) && TEXT(refused)"),
        ("user.id=<nil>", r#"span.user.id = "<nil>""#),
        ("user.id=(none)", r#"span.user.id = "(none)""#),
    ]);
}

#[test]
fn a_word_that_fits_several_attributes_searches_each() {
    let more = ["span.http.request.method", "span.rpc.method"];
    let shop = Shop { attributes: [&ATTRIBUTES[..], &more].concat(), ..Shop::new() };
    shop.assert_meanings(&[(
        "method=Pay",
        r#"(span.http.request.method = "Pay" || span.rpc.method = "Pay")"#,
    )]);
}

#[test]
fn a_correction_loses_no_word_and_searches_none_as_text() {
    assert_eq!(corrected("name = GET /cart kind:server").unwrap(), r#"name = "GET /cart" && kind = server"#);

    for text in
        ["timeout", "checkout slow", "errors today", "/cart", "size > 5 * 2", "duration > 1,500s", "the"]
    {
        assert_eq!(corrected(text), None, "{text}");
    }
}
