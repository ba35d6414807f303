//! The OpenAPI document has the bounds and defaults of parameters, and the headers of answers.
//! Does not own: comparing it with the routes (apps/vivace), or with answers (apps/web/app/tests/openapi.spec.ts).

use serde_json::{Value, json};
use vivace_endpoint::openapi::{Operation, document};
use vivace_traceql_syntax::ast::Kind;

use super::fixture::{Fixture, Options, TRACE_HEX};
use crate::operations;

/// Each route gets all of these. With one of them, it has all that it requires.
const QUERIES: [&str; 5] = [
    "",
    "q=%7B%7D&keep_hierarchy=true",
    "q=%7B%7D%7Crate()",
    "q=%7B%7D%7Ccompare(%7Bfalse%7D)",
    "service=shop&name=work&duration=1s",
];

fn parsed_document() -> Value {
    serde_json::from_str(&document(&operations(), "")).unwrap()
}

fn example_path(operation: &Operation) -> String {
    operation.path.replace("{id}", TRACE_HEX).replace("{spanId}", "01").replace("{tag}", "name")
}

/// Whether a parameter gets 400 with each of [`QUERIES`].
async fn is_refused(fixture: &Fixture, path: &str, name: &str, value: u64) -> bool {
    for query in QUERIES {
        if fixture.get(&format!("{path}?{name}={value}&{query}"), &[]).await.status != 400 {
            return false;
        }
    }
    true
}

#[tokio::test]
async fn numbers_are_refused_only_above_their_documented_maximum() {
    let fixture = Fixture::new(Options::default()).await;
    let document = parsed_document();

    // A plan has the parameters of its route.
    for operation in operations().into_iter().filter(|operation| !operation.path.starts_with("/api/plan/")) {
        let path = example_path(&operation);
        let parameters =
            document["paths"][operation.path][operation.method]["parameters"].as_array().unwrap();

        for parameter in parameters.iter().filter(|parameter| parameter["schema"]["type"] == "integer") {
            let name = parameter["name"].as_str().unwrap();
            let maximum = parameter["schema"]["maximum"].as_u64();

            let largest = maximum.unwrap_or(u32::MAX.into());
            assert!(!is_refused(&fixture, &path, name, largest).await, "{path}?{name}={largest}");
            if maximum.is_some() {
                assert!(
                    is_refused(&fixture, &path, name, largest + 1).await,
                    "{path}: {name} above {largest}"
                );
            }
        }
    }
}

#[test]
fn defaults_and_choices_are_in_the_schemas() {
    let document = parsed_document();
    let schema = |path: &str, name: &str| {
        let parameters = document["paths"][path]["get"]["parameters"].as_array().unwrap();
        parameters.iter().find(|parameter| parameter["name"] == name).unwrap()["schema"].clone()
    };

    assert_eq!(schema("/api/search", "spss")["default"], 3);
    assert_eq!(schema("/api/metrics/query_range", "exemplars")["default"], 100);
    assert_eq!(schema("/api/metrics/query_range", "since")["default"], "1h");
    assert_eq!(schema("/api/v2/traces/{id}", "ancestor_depth")["default"], -1);
    assert_eq!(schema("/api/metrics/breakdown", "by")["default"], json!(["operation"]));
    assert_eq!(schema("/api/metrics/peers", "kind")["enum"], json!(Kind::ALL.map(Kind::name)));
}

#[test]
fn operations_are_named_by_their_method_and_path() {
    let document = parsed_document();

    for (method, path, id) in [
        ("get", "/api/metrics/query_range", "getApiMetricsQueryRange"),
        ("get", "/api/traces/{id}/spans/{spanId}", "getApiTracesByIdSpansBySpanId"),
        ("post", "/api/v2/traces/diff", "postApiV2TracesDiff"),
    ] {
        assert_eq!(document["paths"][path][method]["operationId"], id);
    }
}

#[test]
fn searches_declare_the_headers_of_partial_answers() {
    let document = parsed_document();

    for path in ["/api/search", "/api/v2/search/tag/{tag}/values"] {
        for name in
            ["X-Vivace-Damaged-Blocks", "X-Vivace-History-Gap", "X-Vivace-Truncated", "X-Vivace-Warning"]
        {
            let header = &document["paths"][path]["get"]["responses"]["200"]["headers"][name];
            assert_eq!(header["$ref"], format!("#/components/headers/{name}"), "{path}");
            assert!(document["components"]["headers"][name]["description"].is_string(), "{name}");
        }
    }
}
