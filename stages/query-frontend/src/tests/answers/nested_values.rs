//! Lists, maps and bytes in answers, over recent data and over blocks.

use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{ArrayValue, KeyValueList};
use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_testkit::{array_value, attribute, map_value};

use super::{Fixture, Place, check, encoded, filled, found, json, span, traces};

fn map(content: &str) -> Value {
    map_value(vec![attribute("content", content)])
}

/// Keys, their values, and the text of these.
fn values() -> Vec<(&'static str, Value, String)> {
    let large = "x".repeat(5000);
    vec![
        ("texts", array_value(["acme", "glo\"bex"]), r#"["acme","glo\"bex"]"#.into()),
        ("numbers", array_value([Value::IntValue(1), Value::DoubleValue(2.5)]), "[1,2.5]".into()),
        ("map", map("a\nb"), r#"{"content":"a\u000ab"}"#.into()),
        ("maps", array_value([map("a"), map("b")]), r#"[{"content":"a"},{"content":"b"}]"#.into()),
        ("empty_list", Value::ArrayValue(ArrayValue::default()), "[]".into()),
        ("empty_map", Value::KvlistValue(KeyValueList::default()), "{}".into()),
        ("bytes", Value::BytesValue(vec![0, 0xaf]), "00af".into()),
        ("large", map(&large), format!(r#"{{"content":"{large}"}}"#)),
    ]
}

/// A span that has all values, as has its event, and a span that has none.
fn data() -> TracesData {
    let attributes: Vec<_> = values().into_iter().map(|(key, value, _)| attribute(key, value)).collect();
    let events = vec![Event { attributes: attributes.clone(), ..Event::default() }];
    traces(vec![Span { attributes, events, ..span("with", 10) }, span("without", 11)])
}

/// The texts that the series of an instant query have as a label.
async fn labels(fixture: &Fixture, query: &str, name: &str) -> Vec<String> {
    let answer = json(fixture, &format!("/api/metrics/query?start=0&end=100&q={}", encoded(query))).await;
    let labels = answer["series"].as_array().unwrap().iter().flat_map(|it| it["labels"].as_array().unwrap());
    let texts = labels.filter(|it| it["key"] == name).filter_map(|it| it["value"]["stringValue"].as_str());
    texts.map(str::to_owned).collect()
}

fn quoted(text: &str) -> String {
    format!("`{text}`")
}

#[tokio::test]
async fn they_have_one_text_everywhere_and_are_found_by_it() {
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, &data()).await;
        for (key, _, text) in values() {
            for name in ["span.", "event.", "."].map(|scope| format!("{scope}{key}")) {
                let with = format!("with:{text}");
                for (query, expected) in [
                    (format!("{{ {name} != nil }}"), with.clone()),
                    (format!("{{ {name} = nil }}"), "without".into()),
                    (format!("{{ {name} = {} }}", quoted(&text)), with.clone()),
                    (format!("{{ {name} != {} }}", quoted(&text)), String::new()),
                    (format!("{{ {name} != `[0]` }}"), with.clone()),
                    (format!("{{ {name} != `[0]` }} && {{ name = `with` }}"), with.clone()),
                    (format!("{{ {name} = {} }} | count() = 1", quoted(&text)), with.clone()),
                    (format!("{{ }} | select({name})"), format!("{with} without")),
                ] {
                    assert_eq!(found(&fixture, &query, key).await, expected, "{query} in {place:?}");
                }
                let query = format!("{{ }} | rate() by({name})");
                assert_eq!(labels(&fixture, &query, &name).await, [&*text], "{query} in {place:?}");
                let query = format!("{{ name = `with` }} | by({name})");
                let answer = json(&fixture, &format!("/api/search?q={}", encoded(&query))).await;
                let group = &answer["traces"][0]["spanSets"][0]["attributes"][0]["value"]["stringValue"];
                assert_eq!(*group, *text, "{query} in {place:?}");
            }
            // Comparisons leave out large values of all types.
            let compared = labels(&fixture, "{ } | compare({ name = `with` })", &format!("span.{key}")).await;
            assert_eq!(compared, Vec::from_iter((key != "large").then_some(text)), "{key} in {place:?}");
        }
    }
}

#[tokio::test]
async fn suggested_names_have_values_that_find_the_span() {
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, &data()).await;
        let names = json(&fixture, "/api/v2/search/tags?scope=span&start=1&end=100").await;
        let names = names["scopes"][0]["tags"].as_array().unwrap();
        assert_eq!(names.len(), values().len(), "{names:?}");
        for name in names.iter().map(|name| name.as_str().unwrap()) {
            let path = format!("/api/v2/search/tag/span.{name}/values?start=1&end=100");
            let answer = json(&fixture, &path).await;
            let suggested = answer["tagValues"].as_array().unwrap();
            let elements = if ["texts", "numbers", "maps"].contains(&name) { 2 } else { 1 };
            assert_eq!(suggested.len(), elements, "{name} in {place:?}");
            for value in suggested {
                let text = value["value"].as_str().unwrap();
                let constant = if value["type"] == "string" { quoted(text) } else { text.to_owned() };
                let query = format!("{{ span.{name} = {constant} }}");
                assert_eq!(found(&fixture, &query, "").await, "with", "{query} in {place:?}");
            }
        }
    }
}

#[tokio::test]
async fn numbers_are_of_the_element_that_matched() {
    let attributes = vec![attribute("n", array_value([1, 5, 9]))];
    let data = traces(vec![Span { attributes, ..span("a", 10) }]);
    let searches = [("{ span.n > 1 && span.n < 9 } | max(span.n) = 5", "n", "a:[1,5,9]")];
    let time = (0, 100);
    let metrics: [(&str, (u64, u64), &[f64]); 3] = [
        ("{ span.n = 9 } | max_over_time(span.n)", time, &[9.0]),
        ("{ span.n > 1 && span.n < 9 } | sum_over_time(span.n)", time, &[5.0]),
        ("{ } | max_over_time(span.n)", time, &[1.0]),
    ];
    check(&data, &searches, &metrics).await;
}
