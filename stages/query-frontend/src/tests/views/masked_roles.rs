//! No route tells by a role what a hidden span says, whether it is recent, stored or counted.

use vivace_proto::otlp::trace::Status;
use vivace_testkit::of_resource;
use vivace_traceql_syntax::ast::Intrinsic;

use super::*;

const MINUTE: u64 = 60 * S;
const START: u64 = NOW.0 / (60 * MINUTE) * 60 * MINUTE - 120 * MINUTE;
const OF_SERVICE: &str = "{ resource.service.name = `web` }";
const OF_SPANS: &str = "{ resource.service.name = `web` && name = `work` }";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Log,
    Block,
    Counts,
}

fn timed(id: u64, kind: i32, name: &str, has_failed: bool) -> Span {
    Span {
        name: name.into(),
        start_time_unix_nano: START + id * S,
        end_time_unix_nano: START + (10 - id) * S,
        status: has_failed.then(|| Status { code: 2, message: "busy".into() }),
        ..span(id, id - 1, kind, vec![])
    }
}

/// A request of `web`, whose call to `vault` fails. If `is_telling`, the hidden spans decide the roles of both.
async fn masked_caller(place: Place, mask: &'static str, is_telling: bool) -> Caller {
    let outer = timed(1, 2, "GET /healthz", false);
    let outer = if mask == OF_SPANS && !is_telling { timed(1, 3, "other", false) } else { outer };
    let namespace = attribute("service.namespace", if is_telling { "secret" } else { "other" });

    let resource_spans = vec![
        of_service("web", vec![outer, timed(2, 2, "work", true), timed(3, 3, "work", true)]),
        of_resource(
            vec![attribute("service.name", "vault"), namespace],
            vec![timed(4, 2, "open", is_telling)],
        ),
    ];
    let caller = match place {
        Place::Log => Caller::new(Config::default(), &[], TracesData { resource_spans }).await,
        Place::Block | Place::Counts => Caller::of_block(resource_spans).await,
    };
    if place == Place::Counts {
        caller.fixture.count_spans().await;
    }
    Caller { range: START..START + 60 * MINUTE, mask: Some(mask), ..caller }
}

fn paths() -> Vec<String> {
    let views = ["services?", "service-map?", "errors?", "breakdown?service=web", "heatmap?service=web"];
    let mut paths = Vec::from(views.map(|view| format!("/api/metrics/{view}")));

    for field in Intrinsic::ROLES.map(Intrinsic::name) {
        paths.extend([
            format!("/api/search?q={}", encoded(&format!("{{ }} | select({field})"))),
            format!("/api/metrics/query?q={}", encoded(&format!("{{ }} | rate() by ({field})"))),
            format!("/api/search/facets?attribute={field}"),
            format!("/api/v2/search/tag/{field}/values?"),
        ]);
    }

    for filter in [
        "{ span:origin }",
        "{ span:origin } with(visible=`{ true }`)",
        "{ span:request && !span:healthCheck }",
        "{ span:calleeNamespace = `secret` }",
    ] {
        let routes = [
            "search?",
            "search?order=slowest",
            "search?hints=true",
            "search/facets?",
            "metrics/breakdown?by=service",
            "v2/search/tag/name/values?",
            "v2/search/tags?",
            "explain?",
        ];
        paths.extend(routes.map(|route| format!("/api/{route}&q={}", encoded(filter))));
    }
    paths
}

#[tokio::test]
async fn answers_do_not_depend_on_what_hidden_spans_say() {
    for place in [Place::Log, Place::Block, Place::Counts] {
        for mask in [OF_SERVICE, OF_SPANS] {
            let telling = Box::pin(masked_caller(place, mask, true)).await;
            let silent = Box::pin(masked_caller(place, mask, false)).await;

            for path in paths() {
                let expected = without_examples(silent.get(&path).await);
                assert_eq!(without_examples(telling.get(&path).await), expected, "{place:?}, {mask}: {path}");
            }
        }
    }
}

#[tokio::test]
async fn a_call_to_a_hidden_service_is_an_unanswered_origin() {
    for place in [Place::Log, Place::Block, Place::Counts] {
        let mut caller = Box::pin(masked_caller(place, OF_SERVICE, true)).await;

        for (mask, answered) in [(None, 1), (Some(OF_SERVICE), 0)] {
            caller.mask = mask;
            assert_eq!(caller.count("{ span:callee = `vault` }").await, answered, "{place:?}");
            assert_eq!(caller.count("{ span:origin && kind = client }").await, 1 - answered, "{place:?}");

            let callees = caller.get("/api/v2/search/tag/span:callee/values?").await.to_string();
            assert_eq!(callees.contains("vault"), mask.is_none(), "{place:?}: {callees}");
        }
    }
}

#[tokio::test]
async fn only_a_mask_that_splits_an_instance_scans_for_its_requests() {
    let server = |id, team: &str| {
        let resource =
            [("service.name", "web"), ("k8s.pod.name", "web-1"), ("cluster", "eu"), ("team", team)];
        of_resource(
            resource.map(|(key, value)| attribute(key, value)).to_vec(),
            vec![timed(id, 2, "work", false)],
        )
    };
    let mut caller = Caller::of_block(vec![server(1, "mesh"), server(2, "shop")]).await;
    caller.fixture.count_spans().await;
    caller.range = START..START + 60 * MINUTE;

    for (mask, scans) in [
        (None, false),
        (Some("{ resource.cluster = `eu` }"), false),
        (Some("{ resource.team = `shop` }"), true),
    ] {
        caller.mask = mask;
        assert_eq!(caller.count("{ span:request }").await, 1, "{mask:?}");
        assert_eq!(caller.fixture.metrics.spans_inspected.get() > 0, scans, "{mask:?}");
    }
    assert_eq!(caller.count("{ resource.vivace.split_keys != nil }").await, 0);
}
