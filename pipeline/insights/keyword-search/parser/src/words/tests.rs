//! Words, and the TraceQL that they mean.

mod comparisons;
mod groups;
mod time_ranges;
mod values;

use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Literal, Pipeline, Query};

use super::{HeldValue, KnownNames, Lookup, Words, WordsError};
use crate::Typed;

const ATTRIBUTES: [&str; 8] = [
    "span.db.system.name",
    "span.http.response.status_code",
    "span.http.route",
    "span.url.path",
    "span.user.id",
    "resource.service.name",
    "resource.service.version",
    "event.exception.type",
];

/// The spans of a small shop.
struct Shop {
    attributes: Vec<&'static str>,
    services: Vec<&'static str>,
    messages: Vec<&'static str>,
    /// Attributes, each with one of its values.
    held: Vec<(&'static str, &'static str)>,
}

impl Shop {
    fn new() -> Self {
        let services = vec!["cart", "checkout", "payment-service", "recommendation"];
        Self { attributes: ATTRIBUTES.to_vec(), services, messages: Vec::new(), held: Vec::new() }
    }

    fn with_customers() -> Self {
        let held = vec![
            ("span.customer.id", "acme"),
            ("span.customer.id", "globex"),
            ("span.vendor", "globex"),
            ("span.vendor", "Initech Inc"),
            ("span.user.email", "ops@acme.example"),
            ("span.payment.state", "failed"),
            ("resource.deployment.environment.name", "production"),
            ("resource.deployment.environment", "staging"),
        ];
        let attributes = ATTRIBUTES.into_iter().chain(held.iter().map(|(attribute, _)| *attribute)).collect();
        Self { attributes, held, ..Self::new() }
    }

    fn holders(&self, word: &str) -> Vec<HeldValue> {
        let equal = self.held.iter().filter(|(_, value)| value.eq_ignore_ascii_case(word));
        equal
            .map(|&(name, value)| HeldValue {
                attribute: Attribute::parse(name).unwrap(),
                value: Literal::Text(value.into()),
            })
            .collect()
    }

    fn values(&self, attribute: &Attribute) -> Vec<&'static str> {
        match &*attribute.written {
            "resource.service.name" => self.services.clone(),
            "resource.service.namespace" => vec!["billing", "shop"],
            "statusMessage" => self.messages.clone(),
            "name" => vec!["GET", "GET /", "GET /cart", "shop.v1.CheckoutService/PlaceOrder"],
            "event.exception.type" => vec!["shop.CardDeclined"],
            "span.db.system.name" => vec!["postgresql"],
            other => panic!("no span has {other}"),
        }
    }

    /// Reads words as the server does. Also returns what they have looked up.
    fn read(&self, text: &str) -> (Words, Vec<String>) {
        assert_eq!(Typed::read(text), Typed::Words, "{text}");
        let mut known = KnownNames::default();
        let mut lookups = Vec::new();

        loop {
            let words = Words::read(text, &known).unwrap();
            match words.missing.clone() {
                None => return (words, lookups),
                Some(Lookup::Attributes) => {
                    lookups.push("attributes".to_owned());
                    let attributes = self.attributes.iter().map(|name| Attribute::parse(name).unwrap());
                    known.set_attributes(attributes.collect(), true);
                }
                Some(Lookup::Holders(word)) => {
                    lookups.push(format!("holders of {word}"));
                    known.set_holders(word.clone(), self.holders(&word));
                }
                Some(Lookup::Values(attribute)) => {
                    lookups.push(attribute.to_string());
                    let values = self.values(&attribute).into_iter().map(String::from);
                    known.set_values(attribute, values);
                }
            }
        }
    }

    fn assert_meanings(&self, cases: &[(&str, &str)]) {
        for (text, expected) in cases {
            let (words, _) = self.read(text);
            assert_eq!(shortened(&words), *expected, "{text}");
            assert!(!words.slowest && words.range.is_none(), "{text}");
        }
    }
}

/// The conditions, with `SERVICE` and `CODE` for long names, and `TEXT(x)` for the search of a string.
fn shortened(words: &Words) -> String {
    let query = words.to_string();
    assert_eq!(
        vivace_traceql_syntax::parse(&query).map(|query| flat(&query)),
        Ok(flat(&tree(words))),
        "{query}"
    );

    let text = r#"\(?name =~ "\(\?is\)\.\*([^"]*)\.\*" \|\| statusMessage =~ "[^"]*" \|\| event.exception.type =~ "[^"]*"\)"#;
    let conditions = query.strip_prefix("{ ").unwrap().trim_end_matches('}').trim_end();
    let conditions = regex::Regex::new(text).unwrap().replace_all(conditions, "TEXT($1)");
    conditions.replace("resource.service.name", "SERVICE").replace("span.http.response.status_code", "CODE")
}

fn tree(words: &Words) -> Query {
    Pipeline::filter(words.conditions.clone()).into()
}

/// Chains of one operator may nest in either direction.
fn flat(query: &Query) -> String {
    query.to_string().replace(['(', ')'], "")
}

#[test]
fn a_service_may_have_its_namespace_before_it() {
    let mut shop = Shop::new();
    shop.attributes.push("resource.service.namespace");

    let (words, _) = shop.read("shop/cart");
    assert_eq!(
        words.to_string(),
        r#"{ resource.service.name = "cart" && resource.service.namespace = "shop" }"#
    );
    assert!(!shop.read("other/cart").0.to_string().contains("namespace"));
}

#[test]
fn services_and_failures() {
    Shop::new().assert_meanings(&[
        ("Payment ERRORS", r#"SERVICE = "payment-service" && status = error"#),
        ("Payments", r#"SERVICE = "payment-service""#),
        ("show me the failed requests in chekout", r#"SERVICE = "checkout" && status = error"#),
        ("recom", r#"SERVICE = "recommendation""#),
        ("\"cart\" cart", r#"SERVICE = "cart""#),
        ("cart or checkout", r#"(SERVICE = "cart" || SERVICE = "checkout")"#),
        ("cart or check > 1s", r#"(SERVICE = "cart" || SERVICE = "checkout") && duration > 1s"#),
        ("not cart, no errors", r#"SERVICE != "cart" && status != error"#),
        ("-cart ok", r#"SERVICE != "cart" && status != error"#),
    ]);

    let shop = Shop { services: vec!["adservice", "cart-db", "cart-service", "shop"], ..Shop::new() };
    shop.assert_meanings(&[
        ("ad", r#"SERVICE = "adservice""#),
        ("carts", r#"(SERVICE = "cart-db" || SERVICE = "cart-service")"#),
        ("shot", "TEXT(shot)"),
    ]);
}

#[test]
fn durations() {
    Shop::new().assert_meanings(&[
        ("> 500ms", "duration > 500ms"),
        ("latency <= 20", "duration <= 20ms"),
        ("slower than 1.5 seconds", "duration > 1.5s"),
        ("over.5s", "duration > 500ms"),
        ("cart > 1s", r#"SERVICE = "cart" && duration > 1s"#),
        ("errors>1s", "status = error && duration > 1s"),
        ("under 2 min", "duration < 2m"),
        ("between 1s and 2s", "duration >= 1s && duration <= 2s"),
        ("user 250 millis", "duration >= 250ms && TEXT(user)"),
        ("99999999999h", "(span.user.id = \"99999999999h\" || TEXT(99999999999h))"),
    ]);
}

#[test]
fn names_in_the_data() {
    Shop::new().assert_meanings(&[
        ("Postgres", r#"span.db.system.name = "postgresql""#),
        ("user u-17", r#"span.user.id = "u-17""#),
        ("u-17", r#"(span.user.id = "u-17" || TEXT(u-17))"#),
        ("placeorder", r#"name = "shop.v1.CheckoutService/PlaceOrder""#),
        ("'get /CART'", r#"name = "GET /cart""#),
        ("CardDeclined", r#"event.exception.type = "shop.CardDeclined""#),
    ]);

    let shop = Shop { attributes: [&ATTRIBUTES[..], &["span.server.address"]].concat(), ..Shop::new() };
    shop.assert_meanings(&[("a.example", r#"(span.server.address = "a.example" || TEXT(a\\.example))"#)]);
}

#[test]
fn a_name_does_not_hide_the_messages_that_have_the_same_word() {
    let messages = vec!["postgres is down", "PlaceOrder: CardDeclined", "no such chart"];
    Shop { messages, ..Shop::new() }.assert_meanings(&[
        ("postgres", r#"(span.db.system.name = "postgresql" || TEXT(postgres))"#),
        ("placeorder", "TEXT(placeorder)"),
        ("CardDeclined", "TEXT(CardDeclined)"),
        ("chart", r#"(SERVICE = "cart" || TEXT(chart))"#),
    ]);
}

#[test]
fn requests_and_status_codes() {
    Shop::new().assert_meanings(&[
        ("get /cart 500", r#"name = "GET /cart" && (CODE = 500 || CODE = "500")"#),
        ("http 5xx", r#"(CODE >= 500 && CODE < 600 || CODE =~ "5..")"#),
        (
            "GET /cart/7?a=b",
            r#"name =~ "GET.*" && (name =~ "(?is).*/cart/7.*" || span.url.path =~ "(?is).*/cart/7.*")"#,
        ),
    ]);
}

#[test]
fn comparisons() {
    Shop::new().assert_meanings(&[
        ("user.id=17", r#"(span.user.id = 17 || span.user.id = "17")"#),
        ("user_id:u-1", r#"span.user.id = "u-1""#),
        ("service == Cart && kind=SERVER", r#"SERVICE = "cart" && kind = server"#),
        ("status == 'eror'", "status = error"),
        ("error=true", "status = error"),
        ("http.status_code>=400", "CODE >= 400"),
        ("route=/a* other='b c'", r#"span.http.route =~ "/a.*" && .other = "b c""#),
        ("operation=get selftime>1s", r#"name = "GET" && span:selfTime > 1s"#),
        (
            "user.id!=nil 3ds.done=true",
            r#"span.user.id != nil && (."3ds.done" = true || ."3ds.done" = "true")"#,
        ),
    ]);

    let shop = Shop { attributes: [&ATTRIBUTES[..], &["resource.user.id"]].concat(), ..Shop::new() };
    shop.assert_meanings(&[("user.id=a", r#".user.id = "a""#), ("span.user.id=a", r#"span.user.id = "a""#)]);
}

#[test]
fn an_attribute_alone_is_true_or_text() {
    let mut shop = Shop::new();
    shop.attributes.push("span.flag");
    let meaning = |text| shortened(&shop.read(text).0);

    let flag = meaning("span.flag");
    assert!(flag.contains("span.flag = true || ") && flag.contains("TEXT(span"), "{flag}");

    let absent = meaning("span.absent");
    assert!(absent.starts_with("TEXT(span") && !absent.contains("true"), "{absent}");
}

#[test]
fn an_id_is_text_unless_its_line_is_too_long_for_a_search() {
    let id = "4000123412341234";
    let words = Words::in_place_of_id(id).unwrap();

    assert!(words.to_string().contains(&format!(".*{id}.*")), "{words}");
    assert!(Words::in_place_of_id(&format!("{} trace_id={id}", "word ".repeat(200))).is_none());
}

#[test]
fn other_words_are_text() {
    Shop::new().assert_meanings(&[
        ("card declined", "TEXT(card) && TEXT(declined)"),
        (r#""cart is (slow)""#, r"TEXT(cart is \\(slow\\))"),
        (
            "no answer within 0.25s",
            r"(duration >= 250ms || TEXT(0\\.25s)) && TEXT(no) && TEXT(answer) && TEXT(within)",
        ),
        ("one two three four five six seven", "TEXT(one.*two.*three.*four.*five.*six.*seven)"),
    ]);
}

#[test]
fn what_each_span_has_is_negated_on_the_span() {
    Shop::new().assert_meanings(&[
        ("not in chekout", r#"SERVICE != "checkout""#),
        ("neither cart nor checkout", r#"SERVICE != "cart" && SERVICE != "checkout""#),
        ("errors but not service = cart", r#"status = error && SERVICE != "cart""#),
        ("errors in all services but cart", r#"status = error && SERVICE != "cart""#),
        ("all ok but > 1s", "status != error && duration > 1s"),
        ("not ok", "status = error"),
        ("not slower than 1s", "duration <= 1s"),
        ("not between 1s and 2s", "(duration < 1s || duration > 2s)"),
        ("-kind:client", "kind != client"),
        ("not user.id=nil", "!(span.user.id = nil)"),
        ("not service.version=a", r#"(resource.service.version = nil || !(resource.service.version = "a"))"#),
        ("status is not 200", r#"!(CODE = 200 || CODE = "200")"#),
        ("not>1s", "duration <= 1s"),
        ("non-200", r#"!(CODE = 200 || CODE = "200")"#),
    ]);
}

#[test]
fn other_negated_terms_exclude_what_they_would_find() {
    let shop = Shop::new();
    let terms = [
        "/healthz",
        "GET /cart",
        "POST /pay",
        "5xx",
        "http 404",
        "user.id=17",
        "user u-17",
        "u-17",
        "route=/a*",
        "postgres",
        "placeorder",
        "CardDeclined",
        "timeout",
        "\"timed out\"",
        "event:name=retry",
        "/healthz or /ready",
    ];

    for term in terms {
        let found = flat(&tree(&shop.read(term).0));
        for not in [
            "not ",
            "NOT ",
            "without ",
            "except for ",
            "excluding ",
            "everything but ",
            "other than ",
            "! ",
            "-",
        ] {
            let (words, _) = shop.read(&format!("cart {not}{term}"));
            let excluded = Pipeline::filter([FieldExpr::any(words.exclusions.clone())]);

            assert_eq!(flat(&excluded.into()), found, "{not}{term}");
            assert_eq!(words.only_service(), Some("cart"), "{not}{term}");
            assert!(vivace_traceql_syntax::parse(&words.to_string()).is_ok(), "{words}");
        }
    }
}

#[test]
fn operators_in_a_message_are_text() {
    let messages = vec!["cart not found", "Cannot GET /cart", "ended without errors", "item not in cart"];
    let shop = Shop { messages, ..Shop::new() };
    shop.assert_meanings(&[
        ("cart not found", r#"SERVICE = "cart" && TEXT(not found)"#),
        ("could not connect", "TEXT(could) && TEXT(not connect)"),
        ("errors not in cart", r#"status = error && SERVICE != "cart""#),
        ("item not in cart", "TEXT(item) && TEXT(not in cart)"),
        ("exit -1", "TEXT(exit) && TEXT(-1)"),
        ("without errors", "status != error"),
    ]);

    for text in [
        "not \"found\"",
        "timeout -upstream",
        "timeout except upstream",
        "timeout but not upstream",
        "not GET /cart",
    ] {
        assert_eq!(shop.read(text).0.exclusions.len(), 1, "{text}");
    }
}

#[test]
fn or_joins_its_neighbours() {
    Shop::new().assert_meanings(&[
        ("cart failed requests or > 1s", r#"SERVICE = "cart" && (status = error || duration > 1s)"#),
        (
            "cart or postgres errors",
            r#"(SERVICE = "cart" || span.db.system.name = "postgresql") && status = error"#,
        ),
        (
            "errors service=checkout or cart",
            r#"status = error && (SERVICE = "checkout" || SERVICE = "cart")"#,
        ),
        ("500, 503", r#"(CODE = 500 || CODE = "500" || (CODE = 503 || CODE = "503"))"#),
        ("500 or 503", r#"(CODE = 500 || CODE = "500" || (CODE = 503 || CODE = "503"))"#),
    ]);
}

#[test]
fn or_joins_searches_that_begin_alike() {
    let either = r#"(SERVICE = "cart" && status = error || (SERVICE = "checkout" && status = error))"#;
    Shop::new().assert_meanings(&[
        ("cart errors or checkout errors", either),
        ("errors in cart or errors in checkout", either),
    ]);
}

#[test]
fn a_negated_number_keeps_the_conditions_before_it() {
    let (words, _) = Shop::new().read("errors not service.version=2");
    assert_eq!(
        shortened(&words).replace("resource.service.version", "V"),
        r#"status = error && (V = nil || !(V = 2)) && (V = nil || !(V = "2"))"#
    );
}

#[test]
fn a_negation_covers_a_list_of_like_terms() {
    let shop = Shop::new();
    shop.assert_meanings(&[
        ("without cart and checkout", r#"SERVICE != "cart" && SERVICE != "checkout""#),
        ("not cart and errors", r#"SERVICE != "cart" && status = error"#),
    ]);

    let (words, _) = shop.read("except /healthz, /live and /ready");
    assert_eq!((words.exclusions.len(), words.conditions.len()), (3, 0));
}

#[test]
fn words_without_their_usual_effect_are_named() {
    for (text, note) in [
        ("cart and errors", ""),
        ("cart or checkout", ""),
        ("errors 2h ago", r#""2h ago" was read as the hour around that time"#),
        ("errors 2026-03-27", r#""2026-03-27" was read as that day: quote it to search for a value or text"#),
        ("errors yesterday", ""),
        ("user exists", r#""user exists" was read as span.user.id != nil: quote it to search for text"#),
        ("user.id exists", ""),
        (
            "cart and checkout",
            r#""and" between services was read as "or", as a span has only one. Traces with both are { resource.service.name = "cart" } && { resource.service.name = "checkout" }"#,
        ),
        ("slow cart or slow checkout", ""),
        ("not user.id=ann or bob", r#""bob" was searched as text, not as a service or a value"#),
        ("errors but cart", r#""but" was read as "and""#),
        ("postgres errors or cart errors", r#""or" joins only "errors or cart""#),
        ("cart 500 or checkout 503", r#""checkout 503" was read as a search of its own"#),
        ("show me errors", r#"ignored "show", "me""#),
        ("https://a.example/pay?id=7", r#"ignored "https://a.example", "?id=7""#),
        ("user not found", r#""not found" was searched as the text of a message"#),
        ("not /healthz, /ready", r#"the negation also covers "/ready""#),
        ("not /healthz /ready", r#"the negation does not cover "/ready""#),
        ("cart not found", r#"left out traces that mention "found": quote "not found" to search for it"#),
    ] {
        assert_eq!(Shop::new().read(text).0.note().unwrap_or_default(), note, "{text}");
    }
}

#[test]
fn words_that_cannot_take_effect_are_refused() {
    let error = |text| Words::read(text, &KnownNames::default()).unwrap_err();

    for text in ["not", "errors not", "not slow", "not in the last hour", "not not errors", "not (a or b)"] {
        assert_eq!(error(text), WordsError::Negation("not".into()), "{text}");
    }
    for text in ["or errors", "errors or", "slow or errors", "errors or slow", "errors or not 200"] {
        assert_eq!(error(text), WordsError::Alternative, "{text}");
    }
    assert_eq!(error("last hour last 2 days"), WordsError::TwoRanges);
}

#[test]
fn leaving_out_any_word_changes_the_answer() {
    let words = ["not", "no", "or", "the", "errors", "slow", "200", "/pay", "timeout", "user.id=7"];
    let answer = |words: &[&str]| {
        let words = Words::read(&words.join(" "), &KnownNames::default()).ok()?;
        Some((words.to_string(), words.slowest, words.notes))
    };

    for first in words {
        for second in words.into_iter().filter(|word| *word != first) {
            for third in words.into_iter().filter(|word| ![first, second].contains(word)) {
                let Some(full) = answer(&[first, second, third]) else { continue };
                for fewer in [[first, second], [first, third], [second, third]] {
                    assert_ne!(answer(&fewer).as_ref(), Some(&full), "{first} {second} {third}");
                }
            }
        }
    }
}

#[test]
fn slow_is_an_order_and_the_last_hours_are_a_time_range() {
    let (words, _) = Shop::new().read("checkout slow");
    assert_eq!((words.only_service(), words.slowest, words.range.is_none()), (Some("checkout"), true, true));

    let (words, _) = Shop::new().read("slow in the last 2 hours");
    assert_eq!(words.to_string(), "{ }");
    assert_eq!((words.only_service(), words.slowest), (None, true));
    assert_eq!(words.range.unwrap().to_string(), "last 2h");
}

#[test]
fn only_the_names_that_the_words_need_are_looked_up() {
    let lookups = |text| Shop::new().read(text).1;

    assert_eq!(lookups("slow errors"), [""; 0]);
    assert_eq!(lookups("kind=server"), [""; 0]);
    assert_eq!(lookups("checkout errors"), ["resource.service.name"]);
    assert_eq!(lookups("5xx"), ["attributes"]);
}

#[test]
fn without_the_names_of_attributes_all_that_may_fit_are_tried() {
    let mut known = KnownNames::default();
    known.set_values(Attribute::service(), ["checkout".to_owned()]);
    let query = |text| Words::read(text, &known).unwrap().to_string();

    assert_eq!(query("chekout user.id=a"), r#"{ resource.service.name = "checkout" && .user.id = "a" }"#);
    for (text, parts) in [
        ("5xx", [r#"span.http.response.status_code =~ "5..""#, "span.http.status_code >= 500"]),
        ("/cart", ["span.url.path", "span.http.target"]),
        ("declined", ["event.exception.type", "event.exception.message"]),
        ("trace_id=17", [r#"trace:id = "17""#, ".trace_id = 17"]),
    ] {
        assert!(parts.iter().all(|part| query(text).contains(part)), "{}", query(text));
    }
}

#[test]
fn words_know_each_spelling_that_spans_have() {
    let mut known = KnownNames::default();
    let attributes = ["span.status", "span.http.url", "event.level"];
    known.set_attributes(attributes.map(|name| Attribute::parse(name).unwrap()).into(), true);
    known.set_values(Attribute::parse("name").unwrap(), ["http get /cart/{id}".to_owned()]);
    let query = |text| Words::read(text, &known).unwrap().to_string();

    for (text, part) in [
        ("5xx", r#"span.status =~ "5..""#),
        ("GET /cart/7", r#"name =~ "(?i)(http )?GET.*""#),
        ("/cart/7", r#"kind = server && span.http.url =~ "(?is)(.*[^/])?/cart/7.*""#),
        ("declined", r#"event:name =~ "(?is).*declined.*""#),
    ] {
        assert!(query(text).contains(part), "{}", query(text));
    }
}

#[test]
fn any_characters_stay_text() {
    let pieces =
        ["\"", "\\", "} ", "İ", "ẞ ", "“", "”", "(", "\u{85}", "\u{1b}", "/", "?", "-", ".", " ", "7", "a"];
    let shop = Shop { services: vec!["İ \" }", "a\\"], ..Shop::new() };

    for first in pieces {
        for second in pieces {
            for third in pieces {
                let text = format!("a{first}{second}{third}a");
                let (words, _) = shop.read(&text);
                assert!(vivace_traceql_syntax::parse(&words.to_string()).is_ok(), "{text:?} is {words}");
            }
        }
    }
}

#[test]
fn long_strings_are_refused() {
    for text in ["word ".repeat(129), "w".repeat(4097)] {
        assert_eq!(Words::read(&text, &KnownNames::default()).unwrap_err(), WordsError::TooMany);
    }
}
