//! The OpenAPI document has the parameters that handlers read.
//! Does not own: comparing it with the routes (stages/vivace), or with answers (stages/web/app/tests/openapi.spec.ts).

use std::collections::BTreeSet;

use serde_json::Value;

use super::fixture::{Fixture, Options, TRACE_HEX};
use crate::openapi::document;
use crate::operations;
use crate::request::params::reads;

/// Each route gets all of these. Together, they make every handler ask for all its parameters.
const QUERIES: [&str; 5] = [
    "",
    "q=%7B%7D&keep_hierarchy=true",
    "q=%7B%7D%7Crate()",
    "q=%7B%7D%7Ccompare(%7Bfalse%7D)",
    "service=shop&name=work&duration=1s",
];

/// Parameters that are read but not documented, by the end of their path.
const UNDOCUMENTED: [(&str, &str); 7] = [
    // An older name of `q`.
    ("/metrics/query_range", "query"),
    ("/metrics/query", "query"),
    // They have no effect.
    ("/metrics/query", "exemplars"),
    ("/metrics/environments", "environment"),
    // They are refused.
    ("/outline", "crop"),
    ("/events", "crop"),
    ("/spans/{spanId}", "crop"),
];

#[tokio::test]
async fn handlers_read_the_documented_parameters() {
    let fixture = Fixture::new(Options::default()).await;
    let document: Value = serde_json::from_str(&document(&operations(), "")).unwrap();

    for operation in operations() {
        let path =
            operation.path.replace("{id}", TRACE_HEX).replace("{spanId}", "01").replace("{tag}", "name");
        for query in QUERIES {
            fixture.ask(&operation.method.to_uppercase(), &format!("{path}?{query}"), &[]).await;
        }

        let parameters =
            document["paths"][operation.path][operation.method]["parameters"].as_array().unwrap();
        let in_query = parameters.iter().filter(|parameter| parameter["in"] == "query");
        let documented = in_query.map(|parameter| parameter["name"].as_str().unwrap());
        let exceptions = UNDOCUMENTED.iter().filter(|(end, _)| operation.path.ends_with(end));
        let expected: BTreeSet<_> =
            documented.chain(exceptions.map(|(_, name)| *name)).map(str::to_owned).collect();

        assert_eq!(reads::take(), expected, "{}: what its handler reads, and its parameters", operation.path);
    }
}
