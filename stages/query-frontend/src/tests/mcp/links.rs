//! The links for people in the answers of tools.

use serde_json::json;

use super::{Agent, NOW, enabled, order};
use crate::tests::fixture::TRACE;

#[tokio::test]
async fn an_answer_links_to_its_view_with_the_words_the_time_and_the_scope() {
    let mut options = enabled();
    options.incidents.page_url = "https://traces.example/tempo/".into();
    let agent = Agent::with(options, order()).await;

    let id = hex::encode(TRACE);
    let last = |minutes: u64| format!("from={}&to={}", NOW.as_millis() - minutes * 60_000, NOW.as_millis());
    for (tool, arguments, view) in [
        ("search", json!({"query": "shop last 2h"}), format!("search?q=shop+last+2h&{}", last(120))),
        ("services", json!({"environment": "test"}), format!("?{}&environment=test", last(60))),
        ("why", json!({"query": "shop errors"}), format!("explain?q=shop+errors&{}", last(15))),
        ("trace_outline", json!({"trace_id": id}), format!("trace/{id}")),
    ] {
        let answer = agent.call(tool, arguments).await;
        let line = format!("\nFor a person: https://traces.example/tempo/{view}\n");
        assert!(answer.contains(&line), "{answer}");
    }
}

#[tokio::test]
async fn a_tool_without_groups_refuses_their_words() {
    let refusal = Agent::of(order()).await.try_call("why", json!({"query": "p95 by service"})).await;
    assert!(refusal.unwrap_err().contains("the tool table"));
}
