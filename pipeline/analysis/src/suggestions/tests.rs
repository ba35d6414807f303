//! Properties of repairs, for any text.

use std::sync::Arc;

use proptest::prelude::*;
use vivace_proto::internal::FoundTagScope;
use vivace_traceql::ast::Literal;
use vivace_traceql::parse;

use super::findings::printed;
use super::names::Names;
use super::repair::{Known, repair};
use super::values::Values;

const TOKENS: &str = r#"{ } { } ( ) [ ] | | && || and or not , ; : = = == != <> > >= =~ ~ like in between is null to
    service checkout http.status_code span.a span."a b" resource. . @a -a status kind duration name error 5xx 500 1 1,5s
    sec * "x" 'y' “z” " ' ` \" \ "a\.b" "(" é select from where group by order limit rate count avg p99 sum topk le with"#;

fn known() -> Known {
    let texts = |texts: &[&str]| Values {
        all: texts.iter().map(|it| Literal::Text((*it).into())).collect(),
        complete: true,
    };
    let tags = ["http.response.status_code", "a \"b\"", "5", "é{"].map(String::from).to_vec();
    Known {
        names: Arc::new(Names::of(&[FoundTagScope { name: "span".into(), tags }])),
        services: texts(&["checkout", "a\"b"]),
        operations: texts(&["GET /{id}", "é\\"]),
    }
}

fn typed() -> impl Strategy<Value = String> {
    let token =
        (prop::sample::select(TOKENS.split_whitespace().collect::<Vec<_>>()), prop::bool::weighted(0.8));
    let join = |tokens: Vec<(&str, bool)>| {
        tokens.iter().flat_map(|(it, blank)| [*it, if *blank { " " } else { "" }]).collect()
    };
    prop_oneof![4 => prop::collection::vec(token, 0..12).prop_map(join), 1 => "\\PC{0,20}"]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn a_suggestion_is_a_valid_query(text in typed()) {
        if let Some(repaired) = repair(&text, &known()) {
let suggested = printed(&repaired.query).unwrap();
            prop_assert_eq!(parse(&suggested), Ok(repaired.query));
        }
    }

    #[test]
    fn a_text_in_other_quotes_stays_that_text(text in "[^'’‘{\\\\]{0,20}") {
        let repaired = repair(&format!("{{ name == '{text}' and duration > 1 s }}"), &known()).unwrap();
        prop_assert_eq!(repaired.query.to_string(), format!("{{ name = {} && duration > 1s }}", Literal::Text(text.into())));
    }
}
