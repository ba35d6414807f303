//! The labels of series whose attributes are missing.

use futures::TryStreamExt;
use prost::Message;
use tonic::Request;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{QueryInstantRequest, QueryRangeRequest, QueryRangeResponse};

use super::fixture::{Fixture, NOW, Options, home, span, traces};
use crate::Config;

async fn with_one_span(tempo_labels: bool) -> Fixture {
    let config = Config { tempo_labels, ..Config::default() };
    let fixture = Fixture::new(Options { config, ..Options::default() }).await;
    fixture.append(home(), &[traces(vec![span("pay", NOW.as_secs() - 60)])]).await;
    fixture
}

/// Only strings are shown as values.
fn legend(labels: &[KeyValue]) -> String {
    let texts = labels.iter().map(|label| match label.value.as_ref().and_then(|any| any.value.as_ref()) {
        Some(Value::StringValue(text)) => format!("{}={text}", label.key),
        _ => format!("{}=", label.key),
    });
    Vec::from_iter(texts).join(" ")
}

async fn instant_legend(fixture: &Fixture, parameters: &str) -> String {
    let answer = fixture.get(&format!("/api/metrics/query?{parameters}"), &[]).await.json();
    let texts = answer["series"][0]["labels"].as_array().unwrap().iter().map(|label| {
        format!(
            "{}={}",
            label["key"].as_str().unwrap(),
            label["value"]["stringValue"].as_str().unwrap_or_default()
        )
    });
    Vec::from_iter(texts).join(" ")
}

#[tokio::test(start_paused = true)]
async fn a_missing_attribute_has_no_label_unless_all_are_missing() {
    let fixture = with_one_span(true).await;

    for (function, expected) in [
        ("rate()by(span.plan,name)", "name=pay"),
        ("rate()by(name,span.plan)", "name=pay"),
        ("rate()by(span.plan,span.zone)", "span.plan=nil"),
        ("quantile_over_time(duration,0.5)by(span.plan)", "span.plan=nil p="),
        ("histogram_over_time(duration)by(span.plan)", "span.plan=nil __bucket="),
    ] {
        let parameters = format!("q=%7B%7D%7C{function}");
        assert_eq!(instant_legend(&fixture, &parameters).await, expected);

        let path = format!("/api/metrics/query_range?{parameters}");
        let answer = fixture.get(&path, &[("accept", "application/protobuf")]).await;
        assert_eq!(legend(&QueryRangeResponse::decode(answer.body).unwrap().series[0].labels), expected);

        let query = format!("{{}}|{function}");
        let request = Request::new(QueryRangeRequest { query: query.clone(), ..Default::default() });
        let stream = fixture.streaming.metrics_query_range(request).await.unwrap().into_inner();
        let messages: Vec<_> = stream.try_collect().await.unwrap();
        assert_eq!(legend(&messages.last().unwrap().series[0].labels), expected);

        let request = Request::new(QueryInstantRequest { query, ..Default::default() });
        let stream = fixture.streaming.metrics_query_instant(request).await.unwrap().into_inner();
        let messages: Vec<_> = stream.try_collect().await.unwrap();
        assert_eq!(legend(&messages.last().unwrap().series[0].labels), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn all_labels_stay_without_the_setting_and_for_the_page() {
    for (tempo_labels, hints) in [(false, false), (true, true)] {
        let fixture = with_one_span(tempo_labels).await;
        let parameters = format!("q=%7B%7D%7Crate()by(span.plan,name)&hints={hints}");
        assert_eq!(instant_legend(&fixture, &parameters).await, "span.plan= name=pay");
    }
}
