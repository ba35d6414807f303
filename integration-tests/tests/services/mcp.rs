//! The official MCP client for Python uses the tools for agents, in the newest revision of the protocol and in the last
//! one with a handshake.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use serde_json::Value;
use vivace_integration_tests::{Acknowledged, Sender, Vivace, VivaceOptions, bounded, run_python};
use vivace_model::{Clock, SystemClock};
use vivace_sample::{Options, Shop};

const TEST_LIMIT: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and the official MCP client for Python"]
async fn the_python_client_finds_what_a_slow_trace_waited_for() {
    bounded(TEST_LIMIT, async {
        let options = VivaceOptions::embedded().set("VIVACE_QUERY_FRONTEND_MCP_ENABLED", "true");
        let vivace = Vivace::start(options).await.expect("vivace starts");
        let start = SystemClock.now().before(Duration::from_secs(600)).0;
        let mut shop = Shop::new(Options { start, ..Options::default() });
        let resource_spans = (0..200).flat_map(|_| shop.next_trace().resource_spans).collect();
        let mut sender = Sender::new(&vivace.otlp_grpc(), &Arc::new(Acknowledged::default())).unwrap();
        sender.send(ExportTraceServiceRequest { resource_spans }).await.expect("spans go in");

        for (mode, version) in [("auto", "2026-07-28"), ("legacy", "2025-11-25")] {
            let printed = run_python("ask_by_mcp.py", &[mode, &format!("{}/api/mcp", vivace.api())]).await;
            let got: Value = serde_json::from_str(&printed.expect("all calls succeed")).unwrap();
            assert_eq!(got["version"], version);
            let answer =
                |tool: &str| got["answers"][tool].as_str().unwrap_or_else(|| panic!("{tool} was not called"));
            for tool in got["tools"].as_array().unwrap().iter().map(|tool| tool.as_str().unwrap()) {
                assert!(tool == "playbook" || answer(tool).contains("\nComplete through "), "{tool}");
            }
            assert_eq!([&got["prompt"], &got["resource"]], [answer("playbook"); 2]);
            assert!(got["error"].as_str().is_some_and(|text| text.contains("parse error")), "{got}");
            assert!(answer("service_map").contains("«checkout» -> «payment»"), "{got}");
            assert!(answer("compare").contains("/PlaceOrder» 100 % vs 0 %"), "{got}");

            let trace = vivace.client().trace(got["trace"].as_str().unwrap().parse().unwrap()).await.unwrap();
            let mut spans =
                trace.resource_spans.iter().flat_map(|it| &it.scope_spans).flat_map(|it| &it.spans);
            let id: vivace_model::SpanId = got["span"].as_str().unwrap().parse().unwrap();
            let name = &spans.find(|span| span.span_id == id.as_bytes()).expect("it is in the trace").name;
            assert!(answer("span_details").contains(&format!("«{name}»")), "{name} in {got}");
            // A row has its service, and then its statement, route or name.
            let row = answer("critical_path").lines().find(|row| row.contains(got["span"].as_str().unwrap()));
            let label = row.and_then(|row| row.split(['«', '»']).nth(3)).expect("the span has a row");
            assert!(answer("trace_outline").contains(&format!("«{label}»")), "{label} in {got}");
        }
    })
    .await;
}
