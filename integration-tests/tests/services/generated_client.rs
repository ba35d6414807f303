//! A Python client that is generated from the OpenAPI document reads every route.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use vivace_integration_tests::{Acknowledged, Sender, Vivace, VivaceOptions, bounded, run_python};
use vivace_model::{Clock, SystemClock};
use vivace_sample::{Options, Shop};

const TEST_LIMIT: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and openapi-python-client"]
async fn a_generated_python_client_reads_every_route() {
    bounded(TEST_LIMIT, async {
        let vivace = Vivace::start(VivaceOptions::embedded()).await.expect("vivace starts");
        let start = SystemClock.now().before(Duration::from_secs(600)).0;
        let mut shop =
            Shop::new(Options { start, trace_interval: Duration::from_secs(2), ..Options::default() });
        let resource_spans = (0..200).flat_map(|_| shop.next_trace().resource_spans).collect();
        let mut sender = Sender::new(&vivace.otlp_grpc(), &Arc::new(Acknowledged::default())).unwrap();
        sender.send(ExportTraceServiceRequest { resource_spans }).await.expect("spans go in");

        let problems =
            run_python("call_all_routes.py", &[&vivace.api()]).await.expect("the client is generated");
        assert!(problems.is_empty(), "{problems}");
    })
    .await;
}
