//! The questions of the benchmark. No name has a comma, which separates those of `--only`.

use super::needle::Needle;
use super::question::{Aim, Check, Question, Request, Step};
use super::team::HOUR_SECONDS;

pub(super) const TEXT_IN_URL: &str = "absent text in a URL";
pub(super) const P95_BY_ROUTE: &str = "p95 by route";
pub(super) const P95_BY_POD: &str = "p95 by pod";
pub(super) const ROUTES: &str = "routes of a service";
pub(super) const SLOWEST: &str = "slowest traces";

const SEARCH: &str = "/api/search";
const SLOWEST_SEARCH: &str = "/api/search?order=slowest";
const SERIES: &str = "/api/metrics/query_range";

const RATE: &str = "{ } | rate() by (resource.service.name)";
const ROUTE_P95: &str = "{ kind = server } | quantile_over_time(duration, .95) by (span.http.route)";
const OF_SERVICE: &str = r#"{ resource.service.name = "team0-tier2" }"#;
const FIRST_REQUESTS: &str =
    r#"{ nestedSetParent < 0 && (span:request || span:call = "remote") && !span:connection }"#;
const QUEUES: &str = "{ kind = producer || kind = consumer } | count_over_time() \
    by (resource.service.name, kind, span.messaging.destination.name, span.messaging.destination)";

/// Metrics queries that digests should answer exactly.
const ROLLED_UP: &[(&str, &str, Step)] = &[
    ("rate by service", RATE, Step::Usual),
    ("rate by service with the default step", RATE, Step::Default),
    ("rate by service with Drilldown's step", RATE, Step::Drilldown),
    ("errors by service", "{ status = error } | rate() by (resource.service.name)", Step::Hour),
    ("p95 by service", "{ } | quantile_over_time(duration, .95) by (resource.service.name)", Step::Usual),
    (
        "p95 by version",
        "{ kind = server } | quantile_over_time(duration, .95) by (resource.service.version)",
        Step::Hour,
    ),
    ("rate by name", "{ kind = server } | rate() by (name)", Step::Hour),
    ("rate by name with the default step", "{ kind = server } | rate() by (name)", Step::Default),
    (
        "operations of a service",
        r#"{ resource.service.name = "team0-tier2" } | rate() by (name)"#,
        Step::Hour,
    ),
    (
        "callers of a service",
        r#"{ resource.service.name = "team0-tier2" } | rate() by (parent.resource.service.name)"#,
        Step::Default,
    ),
    ("an unscoped service", r#"{ .service.name = "team0-tier2" } | rate()"#, Step::Hour),
    (P95_BY_ROUTE, ROUTE_P95, Step::Usual),
    (
        "rate by method and status code",
        "{ kind = server } | rate() by (span.http.request.method, span.http.response.status_code)",
        Step::Usual,
    ),
    (
        "rate of 5xx",
        "{ span.http.response.status_code >= 500 } | rate() by (resource.service.name)",
        Step::Usual,
    ),
    (
        "rate of 5xx by the old convention",
        "{ span.http.status_code >= 500 } | rate() by (resource.service.name)",
        Step::Hour,
    ),
    (P95_BY_POD, "{ } | quantile_over_time(duration, .95) by (resource.k8s.pod.name)", Step::Usual),
    ("errors by pod", "{ status = error } | rate() by (resource.k8s.pod.name)", Step::Hour),
    (
        "p95 by dependency",
        "{ kind = client } | quantile_over_time(duration, .95) by (span.server.address)",
        Step::Usual,
    ),
    (
        "Drilldown by namespace",
        "{nestedSetParent<0 && true && resource.k8s.namespace.name != nil} | rate() by(resource.k8s.namespace.name)",
        Step::Drilldown,
    ),
];

/// Metrics queries that scan. Each is also asked for an estimate.
const SCANNED: &[(&str, &str, Step)] = &[
    ("requests over 500 ms", "{ kind = server && duration > 500ms } | rate()", Step::Hour),
    (
        "time by statement",
        r#"{ span.db.system.name = "postgresql" } | sum_over_time(duration) by (span.db.query.text)"#,
        Step::Hour,
    ),
    ("one customer's p95", r#"{ span.customer.id = "c7" } | quantile_over_time(duration, .95)"#, Step::Hour),
    ("exception types", "{ status = error } | rate() by (event.exception.type)", Step::Hour),
    ("Drilldown's comparison", "{nestedSetParent<0 && true} | compare({status = error}, 10)", Step::Whole),
    (
        "Drilldown by rootName",
        "{nestedSetParent<0 && true && rootName != nil} | rate() by(rootName)",
        Step::Drilldown,
    ),
    ("self time by service", "{ } | sum_over_time(span:selfTime) by (resource.service.name)", Step::Hour),
    (
        "rate of a structure",
        r#"{ resource.service.name = "team0-tier0" } >> { span.db.system.name = "postgresql" } | rate()"#,
        Step::Hour,
    ),
];

/// The panels that Drilldown always asks for estimates.
const PANELS: &[(&str, &str)] = &[
    ("Drilldown's rate", "{nestedSetParent<0 && true} | rate()"),
    ("Drilldown's histogram", "{nestedSetParent<0 && true} | histogram_over_time(duration)"),
];

pub(super) fn all(needle: &Needle) -> Vec<Question> {
    [vec![least()], searches(needle), lists(), metrics(), summaries(), pages()].concat()
}

/// It reads no block, so it shows what every question costs. In a month, most of that is due to the further partitions.
fn least() -> Question {
    let mut question =
        question("the last second", "/api/metrics/query", Some("{ } | count_over_time()"), Aim::Query);
    question.request.seconds_max = 1;
    question
}

fn searches(needle: &Needle) -> Vec<Question> {
    let Needle { trace_id, order_id, user_id, email, message_number, service, operation } = needle;
    let search = |name, traceql: &str| question(name, SEARCH, Some(traceql), Aim::None);
    let finding = |mentions: &str, question| Question { mentions: mentions.to_owned(), ..question };
    let short_id = trace_id.trim_start_matches('0');

    let operation = format!(r#"{{ resource.service.name = "{service}" && name = "{operation}" }}"#);
    let structure =
        r#"{ resource.service.name = "team0-tier2" } >> { resource.service.name = "team0-tier1" }"#;
    vec![
        finding(order_id, question("a trace by id", &format!("/api/v2/traces/{trace_id}"), None, Aim::None)),
        question("an absent trace id", &format!("/api/v2/traces/{}", "7e".repeat(16)), None, Aim::None),
        search("newest errors", "{ status = error }"),
        finding(user_id, search("a user id", &format!(r#"{{ span.user.id = "{user_id}" }}"#))),
        search("an absent user id", r#"{ span.user.id = "user-999999" }"#),
        finding(short_id, search("an order id", &format!(r#"{{ span.shop.order.id = "{order_id}" }}"#))),
        finding(short_id, search("a second id", &format!("{{ span.message.number = {message_number} }}"))),
        finding(email, search("an e-mail address", &format!(r#"{{ .user.email = "{email}" }}"#))),
        search(TEXT_IN_URL, r#"{ span.url.full =~ ".*voucher.*" }"#),
        search("absent text in an exception", r#"{ event.exception.message =~ ".*voucher.*" }"#),
        search("a structure that never matches", structure),
        question(SLOWEST, SLOWEST_SEARCH, Some("{ }"), Aim::Query),
        question("slowest of a service", SLOWEST_SEARCH, Some(OF_SERVICE), Aim::Query),
        // The days are copies, so many traces take equally long.
        Question {
            check: Check::MayDiffer,
            ..question("slowest of an operation", SLOWEST_SEARCH, Some(&operation), Aim::Query)
        },
    ]
}

/// What dropdowns ask.
fn lists() -> Vec<Question> {
    let values =
        |name, tag, traceql| question(name, &format!("/api/v2/search/tag/{tag}/values"), traceql, Aim::Query);
    vec![
        question("attribute names", "/api/v2/search/tags", None, Aim::Query),
        values("pod names", "resource.k8s.pod.name", None),
        values(ROUTES, "span.http.route", Some(OF_SERVICE)),
        values("span names of a service", "name", Some(OF_SERVICE)),
    ]
}

fn metrics() -> Vec<Question> {
    let series = |name: &str, path, traceql: &str, step, aim| {
        let mut question = question(name, path, Some(traceql), aim);
        question.request.step = step;
        if step == Step::Default {
            question.check = Check::MayDiffer;
        }
        question
    };
    let estimate = |name: &str, exact_name: &str, traceql: &str, sample: &str, step| {
        let traceql = format!("{traceql} with(sample={sample})");
        let question = series(name, "/api/metrics/query_range?hints=true", &traceql, step, Aim::Query);
        Question { check: Check::Estimate(exact_name.to_owned()), ..question }
    };

    let mut questions = Vec::new();
    for &(name, traceql, step) in ROLLED_UP {
        questions.push(series(name, SERIES, traceql, step, Aim::Query));
    }
    for &(name, traceql, step) in SCANNED {
        questions.push(series(name, SERIES, traceql, step, Aim::None));
        questions.push(estimate(&format!("{name} (estimate)"), name, traceql, "true", step));
    }
    for &(name, traceql) in PANELS {
        questions.push(estimate(&format!("{name} (estimate)"), name, traceql, "true", Step::Drilldown));
    }

    let sampled = estimate("p95 by route (1 % sample)", P95_BY_ROUTE, ROUTE_P95, "0.01", Step::Usual);
    questions.push(Question { aim: Aim::None, ..sampled });
    questions
}

fn summaries() -> Vec<Question> {
    let summary = |name, path, aim| Question { check: Check::MayDiffer, ..question(name, path, None, aim) };
    let changes = summary("changes", "/api/changes", Aim::None);
    let errors = summary("error groups", "/api/metrics/errors", Aim::Query);
    let map = summary("map", "/api/metrics/service-map", Aim::Query);

    vec![
        summary("services", "/api/metrics/services", Aim::Query),
        summary("facets (estimate)", "/api/search/facets?sample=true", Aim::Query),
        summary("heatmap", "/api/metrics/heatmap", Aim::Query),
        summary("table by pod", "/api/metrics/breakdown?q=%7B%7D&by=resource.k8s.pod.name", Aim::Query),
        of_last_hour(&changes),
        changes,
        of_last_hour(&errors),
        errors,
        of_last_hour(&map),
        map,
        of_last_hour(&summary("explanation", "/api/explain", Aim::None)),
    ]
}

/// What the views of `apps/web/app` ask when they open, until they show their first estimates.
fn pages() -> Vec<Question> {
    let get = |path| Request::new(path, None);
    let page = |name, path| Question { check: Check::None, ..question(name, path, None, Aim::Page) };

    let environments = get("/api/metrics/environments?maxAge=2m");
    let service_names = Request {
        seconds_max: HOUR_SECONDS,
        ..get("/api/v2/search/tag/resource.service.name/values?limit=500")
    };
    let queues =
        Request { seconds_max: 15 * 60, ..Request::new("/api/metrics/query?maxAge=2m", Some(QUEUES)) };

    let start_page = Question {
        beside: vec![
            get("/api/metrics/errors?extrapolate=true&limit=100&sample=true&maxAge=2m"),
            Request::new(
                "/api/metrics/breakdown?extrapolate=true&by=service&by=operation&limit=200&totals=true&sample=true\
                 &maxAge=2m",
                Some(FIRST_REQUESTS),
            ),
            environments.clone(),
        ],
        after: vec![service_names.clone()],
        ..page("the start page", "/api/changes?extrapolate=true&maxAge=2m")
    };
    let service_page = Question {
        beside: vec![
            get("/api/metrics/errors?service=team0-tier2&extrapolate=true&limit=100&sample=true&maxAge=2m"),
            get(
                "/api/metrics/service-map?extrapolate=true&quiet=true&sample=true&service=team0-tier2&maxAge=2m",
            ),
            environments,
        ],
        after: vec![
            get("/api/metrics/heatmap?service=team0-tier2&sample=true&maxAge=2m"),
            get("/api/metrics/breakdown?extrapolate=true&service=team0-tier2&by=operation&limit=15\
                 &sample=true&maxAge=2m"),
            service_names,
            queues,
        ],
        ..page("a service's page", "/api/changes?extrapolate=true&service=team0-tier2&maxAge=2m")
    };
    let without_incidents = Question {
        name: "the start page without incidents".to_owned(),
        request: get("/api/metrics/services?extrapolate=true&step=6h&maxAge=2m"),
        ..start_page.clone()
    };
    vec![of_last_hour(&start_page), start_page, without_incidents, of_last_hour(&service_page), service_page]
}

/// A question of one request, whose answer no release may change.
fn question(name: &str, path: &str, traceql: Option<&str>, aim: Aim) -> Question {
    Question {
        name: name.to_owned(),
        request: Request::new(path, traceql),
        beside: Vec::new(),
        after: Vec::new(),
        is_of_last_hour: false,
        aim,
        check: Check::Same,
        mentions: String::new(),
    }
}

fn of_last_hour(question: &Question) -> Question {
    Question { name: format!("{} (an hour)", question.name), is_of_last_hour: true, ..question.clone() }
}
