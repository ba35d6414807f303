//! Properties of roles in random traces.

use arrow::array::{AsArray, RecordBatch};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use vivace_model::schema::SPAN_ID;
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{Intrinsic, Reach};

use super::*;
use crate::testing::{batch, projected, runs};
use crate::{Spans, role_columns, with_roles};

const SPANS: usize = 12;
const MASK: &str = "{ resource.service.name = `shop` }";

const NAMES: &[&str] = &[
    "work",
    "GET",
    "GET /users/7",
    "GET /healthz",
    "sql.rows",
    "GET / http send",
    "GET / http receive",
    "tcp.connect",
    "receive queues:jobs",
    "shop.Cart/Get",
];
const ATTRIBUTES: &[&str] = &[
    "http.status_code=503",
    "http.response.status_code=101",
    "rpc.grpc.status_code=5",
    "rpc.status_code=UNAVAILABLE",
    "http.method=GET",
    "http.route=/ready",
    "url.path=/healthz",
    "url.full=http://cart/items/1",
    "server.address=db",
    "network.peer.address=10.0.0.1",
    "grpc.method.kind=bidi_streaming",
    "db.system=redis",
    "messaging.system=kafka",
    "messaging.operation=receive",
    "messaging.operation.type=receive|messaging.kafka.offset=7",
    "error.type=cancelled",
    "status=404",
    "http.status_code=200",
    "graphql.operation.type=query|graphql.operation.name=Cart",
    "graphql.field.name=price",
    "next.span_type=Render",
    "user_agent.original=kube-probe/1",
    "messaging.destination.name=jobs|messaging.batch.message_count=3",
    "messaging.rabbitmq.routing_key=mail|celery.retries=1",
];
const RESOURCES: &[(&str, &str)] = &[
    ("service.namespace", "eu"),
    ("deployment.environment", "test"),
    ("k8s.pod.name", "pod"),
    ("host.name", "host"),
    ("telemetry.sdk.language", "go"),
];

prop_compose! {
    fn any_span()(
        kind in 0..=CONSUMER,
        name in select(NAMES),
        attributes in subsequence(ATTRIBUTES, 0..4),
        service in select(vec!["shop", "shop", "cart"]),
        resource in subsequence(RESOURCES, 0..2),
        status in 0..3,
        message in select(vec!["", "busy", "context canceled"]),
        exceptions in subsequence(vec!["busy", "cancelled"], 0..2),
        start in select(vec![0, 0, 0, 1, 2, 500]),
        links in subsequence(vec![link()], 0..2),
        (parent, library) in (any::<u8>(), select(vec!["pdo", "laravel"])),
    ) -> TestSpan {
        let mut span = after(start, of(service, step(0, parent, kind, name, &attributes.join("|"))));
        span.resource.extend(resource.into_iter().map(|(key, value)| attribute(key, value)));
        span.events = exceptions.into_iter().map(exception).collect();
        span.scope.0 = library;
        TestSpan { status, message, links, ..span }
    }
}

fn any_trace() -> impl Strategy<Value = Vec<TestSpan>> {
    prop::collection::vec(any_span(), SPANS).prop_map(|mut spans| {
        for (span, id) in spans.iter_mut().zip(1..) {
            span.id = id;
            span.parent = if span.parent < 20 { LOST } else { span.parent % id };
        }
        spans
    })
}

fn exception(message: &str) -> Event {
    let attributes = vec![attribute("exception.message", message)];
    Event { name: "exception".into(), attributes, ..Event::default() }
}

fn is_visible(span: &TestSpan) -> bool {
    span.resource[0] == attribute("service.name", "shop")
}

/// The value of each span, by id.
fn values(field: Intrinsic, derived: &RecordBatch, stored: &RecordBatch) -> Vec<String> {
    let ids = stored.column_by_name(SPAN_ID).unwrap().as_fixed_size_binary();
    let values = Spans::without_traces(derived).values(&field.into()).unwrap();

    let mut by_id = vec![String::new(); SPANS];
    for row in 0..SPANS {
        by_id[usize::from(ids.value(row)[7]) - 1] = format!("{:?}", values.first(row));
    }
    by_id
}

/// The values in a scan that reads only the columns of this field.
fn scanned(field: Intrinsic, stored: &RecordBatch, mask: Option<&str>) -> Vec<String> {
    let mut query = format!("{{ }} | select({})", field.name());
    if let Some(mask) = mask {
        let limited = VisibleSpans::parse(mask).unwrap().limit_roles(&parse(&query).unwrap());
        query = limited.unwrap().unwrap_or(query);
    }

    let plan = ScanPlan::new(&search(&query)).unwrap();
    let read = projected(stored, plan.filter_columns());
    let derived = plan.with_derived(&Spans::new(&read, &runs(stored))).unwrap().unwrap();
    values(field, &derived, stored)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_field_alone_equals_the_counted_one(spans in any_trace(), promoted: bool) {
        let stored = batch(&spans, promoted);
        let of_all_columns = with_roles(&stored, &runs(&stored)).unwrap();
        let counted = with_roles(&projected(&stored, &role_columns()), &runs(&stored)).unwrap();

        for field in Intrinsic::ROLES.into_iter().chain([Intrinsic::SelfTime]) {
            let expected = values(field, &of_all_columns, &stored);
            prop_assert_eq!(&values(field, &counted, &stored), &expected, "{:?}", field);
            prop_assert_eq!(scanned(field, &stored, None), expected, "{:?}", field);
        }
    }

    #[test]
    fn no_field_depends_on_what_hidden_spans_say(spans in any_trace()) {
        let blank = |span: &TestSpan| TestSpan { start: span.start, ..of("cart", plain(span.id, span.parent, 0)) };
        let blanked: Vec<_> =
            spans.iter().map(|span| if is_visible(span) { span.clone() } else { blank(span) }).collect();
        let [stored, blanked] = [&spans, &blanked].map(|spans| batch(spans, true));

        for field in Intrinsic::ROLES {
            // Counts know no mask, and answer for all fields that do not reach beyond an instance.
            let mask = (field.role_reach() == Some(Reach::Trace)).then_some(MASK);
            let answered = scanned(field, &stored, mask);
            let expected = scanned(field, &blanked, Some(MASK));

            for row in (0..SPANS).filter(|row| is_visible(&spans[*row])) {
                prop_assert_eq!(&answered[row], &expected[row], "{:?} of span {}", field, row + 1);
            }
        }
    }

    #[test]
    fn messages_and_outlines_agree_with_columns(spans in any_trace()) {
        for flag in ["request", "healthCheck", "connection", "redelivery", "origin", "healed"] {
            flagged(flag, &spans);
        }

        let resources = message(&spans).resource_spans;
        let roles = of_spans(&resources);
        let outline = outline_of(&spans);
        for span in outline.tree.spans() {
            // An outline shows what each span says by itself, and a role may inherit a failure or be a refusal.
            let role = roles[span.id as usize - 1];
            prop_assert!(!span.data.failed() || role.outcome != Outcome::Ok);
            prop_assert!(span.data.failed() || span.kind != CLIENT as u8 || role.outcome != Outcome::Failed);
        }
    }
}
