//! Searches by the parameter `tags`, over stored spans.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use vivace_proto::otlp::trace::Span;
use vivace_testkit::attribute;

use super::fixture::{Fixture, Options, home, span, traces};

#[tokio::test]
async fn a_value_is_found_within_a_text_in_any_case() {
    let querier = vivace_querier::Config { owner_wait: std::time::Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    fixture.ingest(home(), 1, &traces(vec![span(r"GET /api/cart?id=(7)\a", 100)])).await;
    fixture.refresh().await;
    for (tags, count) in [
        ("service.name=shop", 1),
        ("service.name=HO name=api/cart", 1),
        (r"name=?id=(7)\a", 1),
        ("root.name=get root.service.name=sh", 1),
        ("service.name=shops", 0),
        ("service.name=s.op", 0),
        ("service.name=007", 0),
        ("service.name=-0.50", 0),
    ] {
        let path = format!("/api/search?tags={}", utf8_percent_encode(tags, NON_ALPHANUMERIC));
        let answer = fixture.get(&path, &[]).await;
        assert_eq!(answer.status, 200, "{tags}: {}", answer.text());
        assert_eq!(answer.json()["traces"].as_array().map_or(0, Vec::len), count, "{tags}");
    }
}

#[tokio::test]
async fn each_pair_may_be_on_another_span() {
    let querier = vivace_querier::Config { owner_wait: std::time::Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    let with = |key| Span { attributes: vec![attribute(key, 1)], ..span(key, 100) };
    fixture.ingest(home(), 1, &traces(vec![with("x"), with("y")])).await;
    fixture.refresh().await;
    for (parameters, count) in [
        ("tags=x=1+y=1", 1),
        ("tags=x=1+name=y", 1),
        ("tags=x=1+y=2", 0),
        ("tags=x=1+y=1&minDuration=1s", 0),
        ("tags=x=1+y=1&service=shop", 1),
        ("tags=x=1+y=1&service=bank", 0),
        ("x=1&y=1&service=shop", 1),
    ] {
        let answer = fixture.get(&format!("/api/search?{parameters}"), &[]).await;
        assert_eq!(answer.json()["traces"].as_array().map_or(0, Vec::len), count, "{parameters}");
    }
}
