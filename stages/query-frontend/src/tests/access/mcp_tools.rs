//! Who sees what by the tools for agents. A new tool fails these tests until it has an example.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use vivace_access::Port;
use vivace_model::TenantId;

use super::{FOREIGN, Guarded, HIDDEN, SHOWN};
use crate::tests::fixture::TRACE_HEX;
use crate::tests::mcp::{request, tool_request};

/// Calls, and whether their answers have texts of spans.
fn examples() -> Vec<(&'static str, bool, Json)> {
    // Spans of all marks have the id 08.
    let span = json!({"trace_id": TRACE_HEX, "span_id": "0808080808080808"});
    vec![
        ("playbook", false, json!({"name": "slow"})),
        ("services", false, json!({})),
        ("services", true, json!({"service": "shop"})),
        ("saved", false, json!({})),
        ("service_map", false, json!({})),
        ("attribute_names", true, json!({})),
        ("attribute_names", true, json!({"query": "{ status = error }"})),
        ("attribute_values", true, json!({})),
        ("attribute_values", true, json!({"attribute": "event.note"})),
        ("metrics", true, json!({"query": "{} | rate() by (name, .note)"})),
        ("metrics", true, json!({"query": "{} | compare({ status = error })", "limit": 500, "step": "30m"})),
        ("search", true, json!({"query": "{} | select(.note, statusMessage)", "spans": 20})),
        ("search", true, json!({"query": "{} >> {} | by(name)", "spans": 20, "order": "slowest"})),
        ("search", true, json!({"query": "shop errors", "spans": 20})),
        ("trace_outline", true, json!({"trace_id": TRACE_HEX})),
        ("trace_outline", true, json!({"trace_id": TRACE_HEX, "span_id": "0101010101010101", "offset": 0})),
        ("trace_outline", true, json!({"trace_id": TRACE_HEX, "find": "note"})),
        ("span_details", true, span),
        ("llm_sessions", true, json!({})),
        ("llm_sessions", true, json!({"text": "llm", "query": "{ status = error }"})),
        ("table", true, json!({"by": "note"})),
        ("table", true, json!({"rows": "spans", "columns": "note", "limit": 200})),
        ("llm_usage", true, json!({})),
        ("llm_usage", true, json!({"by": "user"})),
    ]
}

/// Calls whose answers have only some texts: those that differ clearly, or are on the path.
fn selective() -> Vec<(&'static str, bool, Json)> {
    vec![
        ("compare", false, json!({"selection": "{ status = error }"})),
        ("compare", false, json!({"selection": "{ span.note =~ `.*block` }"})),
        ("checkup", false, json!({})),
        ("why", false, json!({})),
        ("why", false, json!({"service": "shop"})),
        (
            "why",
            false,
            json!({"query": "status = error", "baseline_query": "status != error", "start": "1h"}),
        ),
        ("critical_path", false, json!({"trace_id": TRACE_HEX})),
    ]
}

#[tokio::test]
async fn tools_show_no_more_than_routes() {
    let guarded = Guarded::new("").await;
    let (_, listed) = guarded.send(Port::Http, request("tools/list", &json!({})), Some("other")).await;
    let listed: Json = serde_json::from_slice(&listed).unwrap();
    let tools: BTreeSet<_> =
        listed["result"]["tools"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect();
    assert_eq!(tools, examples().into_iter().chain(selective()).map(|(tool, ..)| tool).collect());
    for (tool, has_spans, arguments) in examples() {
        let request = || tool_request(tool, &arguments);
        guarded.check(&format!("{tool} {arguments}"), has_spans, request).await;
        assert_eq!(guarded.ask(Port::Http, request(), None).await.0, 401, "{tool}");
        let mut foreign = request();
        foreign.headers_mut().insert(TenantId::HEADER, "one".parse().unwrap());
        assert_eq!(guarded.ask(Port::Http, foreign, Some("other")).await.0, 403, "{tool}");
    }
}

#[tokio::test]
async fn no_answer_of_a_tool_depends_on_what_hidden_spans_say() {
    let (short, long) = (Guarded::new("").await, Guarded::new(&"long-".repeat(500)).await);
    for (tool, _, arguments) in examples().into_iter().chain(selective()) {
        for caller in ["some-of-one", "other"] {
            let answer = async |guarded: &Guarded| {
                guarded.ask(Port::Http, tool_request(tool, &arguments), Some(caller)).await.1
            };
            let expected = answer(&short).await;
            assert!(expected.contains(r#""isError":false"#), "{tool}: {expected}");
            let forbidden = [HIDDEN, if caller == "other" { SHOWN } else { FOREIGN }];
            assert!(!forbidden.iter().any(|mark| expected.contains(mark)), "{tool} for {caller}: {expected}");
            assert_eq!(expected, answer(&long).await, "{tool} for {caller}");
        }
    }
}

#[tokio::test]
async fn tools_do_not_read_other_spans_for_a_masked_caller() {
    let guarded = Guarded::new("").await;
    for (tool, arguments) in [
        ("search", json!({"query": "{ rootName =~ `hidden.*` }"})),
        ("metrics", json!({"query": "{} | rate() by (rootName)"})),
        ("compare", json!({"selection": "{ parent.note = `hidden-block` }"})),
        ("attribute_names", json!({"query": "{ parent.note = `hidden-block` }"})),
        ("table", json!({"by": "root.note"})),
        ("attribute_values", json!({"attribute": "rootName"})),
        ("span_details", json!({"trace_id": TRACE_HEX, "span_id": "0101010101010101", "attribute": "note"})),
    ] {
        for (caller, is_error) in [("some-of-one", true), ("all-of-one", false)] {
            let (_, answer) = guarded.ask(Port::Http, tool_request(tool, &arguments), Some(caller)).await;
            assert!(answer.contains(&format!(r#""isError":{is_error}"#)), "{tool} for {caller}: {answer}");
        }
    }
}
