//! Properties of repairs, for any text.

mod routes;

use proptest::prelude::*;
use vivace_traceql_syntax::ast::{Attribute, Literal};
use vivace_traceql_syntax::parse;

use super::findings::printed;
use super::repair::{Vocabulary, repair};
use super::values::Values;

const TOKENS: &str = r#"{ } { } ( ) [ ] | | && || and or not , ; : = = == != <> > >= =~ ~ like in between is null to
    service checkout http.status_code span.a span."a b" resource. . @a -a status kind duration name error 5xx 500 1 1,5s
    sec * "x" 'y' “z” " ' ` \" \ "a\.b" "(" é select from where group by order limit rate count avg p99 sum topk le with"#;

static CONDITIONS: [&str; 7] = [
    r#"name =~ "cart""#,
    r#"name !~ "a*""#,
    r#".a = "5xx""#,
    r#".a != "*""#,
    "duration = 500",
    ".a = nil",
    "!(status = error)",
];

fn values(texts: &[&str]) -> Values {
    Values { all: texts.iter().map(|text| Literal::Text((*text).into())).collect(), complete: true }
}

fn vocabulary() -> Vocabulary {
    let attributes = ["http.response.status_code", "a \"b\"", "5", "é{"].map(Attribute::span).to_vec();
    Vocabulary::new(attributes, &values(&["checkout", "a\"b"]), &values(&["GET /{id}", "é\\"]))
}

/// Mostly some of the [`TOKENS`], otherwise any characters.
fn typed() -> impl Strategy<Value = String> {
    let token = prop::sample::select(TOKENS.split_whitespace().collect::<Vec<_>>());
    let is_spaced = prop::bool::weighted(0.8);

    let join = |tokens: Vec<(&str, bool)>| {
        let mut text = String::new();
        for (token, is_spaced) in tokens {
            text.push_str(token);
            if is_spaced {
                text.push(' ');
            }
        }
        text
    };
    prop_oneof![4 => prop::collection::vec((token, is_spaced), 0..12).prop_map(join), 1 => "\\PC{0,20}"]
}

#[test]
fn misspelt_roles_and_outcomes_are_repaired() {
    for (text, meant) in [
        ("{span:requests}", "{ span:request }"),
        ("{span:healthcheck}", "{ span:healthCheck }"),
        ("{span:outcome=error}", r#"{ span:outcome = "failed" }"#),
    ] {
        assert_eq!(repair(text, &vocabulary()).unwrap().query.to_string(), meant);
    }
}

#[test]
fn names_and_strings_of_other_languages_are_repaired() {
    for (text, meant) in [
        ("{ service name = checkout }", r#"{ resource.service.name = "checkout" }"#),
        ("{ attributes['http.status_code'] == 500 }", "{ span.http.response.status_code = 500 }"),
        (r#"{ resource["team"] in ['pay'] }"#, r#"{ resource.team = "pay" }"#),
        (r#"{ "service.name": "checkout" }"#, r#"{ resource.service.name = "checkout" }"#),
        (r#"{ span."a b" == ‘it’ }"#, r#"{ span."a b" = "it" }"#),
        (r"{ name == 'it\'s' }", r#"{ name = "it's" }"#),
        ("{ latency gt 1m30s }", "{ duration > 1m30s }"),
    ] {
        assert_eq!(repair(text, &vocabulary()).expect(text).query.to_string(), meant);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn a_suggestion_is_a_valid_query(text in typed()) {
        if let Some(repaired) = repair(&text, &vocabulary()) {
            let suggested = printed(&repaired.query).unwrap();
            prop_assert_eq!(parse(&suggested), Ok(repaired.query));
        }
    }

    #[test]
    fn a_slip_of_syntax_keeps_the_meaning(
        parts in prop::collection::vec((prop::sample::select(&CONDITIONS[..]), any::<bool>()), 1..5),
    ) {
        let mut valid = String::from("{ kind = server");
        for (condition, is_alternative) in parts {
            valid.push_str(if is_alternative { " || " } else { " && " });
            valid.push_str(condition);
        }
        valid.push_str(" }");

        let slipped = valid.replace('"', "'").replace(" = ", " == ");
        prop_assert_eq!(repair(&slipped, &vocabulary()).map(|repaired| repaired.query), parse(&valid).ok());
    }

    #[test]
    fn a_text_in_other_quotes_stays_that_text(text in "[^'’‘{\\\\]{0,20}") {
        let repaired = repair(&format!("{{ name == '{text}' and duration > 1 s }}"), &vocabulary()).unwrap();

        let expected = format!("{{ name = {} && duration > 1s }}", Literal::Text(text.into()));
        prop_assert_eq!(repaired.query.to_string(), expected);
    }
}
