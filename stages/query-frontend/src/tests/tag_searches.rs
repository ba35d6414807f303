//! Searches by the parameter `tags`, over stored spans.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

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
