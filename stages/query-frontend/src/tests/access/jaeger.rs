//! The same checks for Jaeger's API.

use axum::body::Body;
use axum::http::Request;
use vivace_access::Port;

use super::{CALLERS, Guarded, HIDDEN, MARKS, SHOWN, TRACE_HEX};
use crate::jaeger::{CALLS, paths};
use crate::tests::jaeger::{grpc_examples, grpc_request};

/// Which texts of spans an answer has.
#[derive(Clone, Copy)]
enum Texts {
    None,
    /// Only the name of the root, which is hidden.
    Root,
    All,
}

/// The parameters of an example for a route or call.
fn example(path: &str) -> (Texts, &'static str) {
    const SERIES: &str = "service=shop&spanKind=internal&groupByOperation=true&quantile=0.5&step=1m";
    match path.strip_prefix("/jaeger/api/").or_else(|| path.rsplit('/').next()).unwrap() {
        "services" | "v3/services" | "GetServices" | "metrics/minstep" => (Texts::None, ""),
        "dependencies" | "v3/dependencies" | "GetDependencies" => (Texts::None, ""),
        "services/{service}/operations" | "operations" | "v3/operations" | "GetOperations" => {
            (Texts::All, "service=shop")
        }
        "traces" | "traces/{id}" | "v3/traces" | "v3/traces/{id}" | "GetTrace" | "FindTraces" => {
            (Texts::All, "")
        }
        "v3/trace-summaries" | "FindTraceSummaries" => (Texts::Root, ""),
        "metrics/calls" | "metrics/errors" | "metrics/latencies" => (Texts::All, SERIES),
        _ => panic!("{path}: give it an example, so that this test checks who sees what"),
    }
}

fn all() -> impl Iterator<Item = &'static str> {
    paths().into_iter().chain(CALLS.map(|(path, _)| path))
}

async fn ask(guarded: &Guarded, path: &str, caller: Option<&str>) -> (u16, String) {
    if !path.starts_with("/jaeger/") {
        return guarded.ask(Port::Grpc, grpc_request(path, &grpc_examples(path, TRACE_HEX)), caller).await;
    }
    let address =
        format!("{path}?{}", example(path).1).replace("{id}", TRACE_HEX).replace("{service}", "shop");
    guarded.ask(Port::Http, Request::get(address).body(Body::empty()).unwrap(), caller).await
}

#[tokio::test]
async fn nobody_sees_what_is_not_for_them() {
    let guarded = Guarded::new("").await;
    for path in all() {
        for (caller, _, _, seen) in CALLERS {
            let (status, answer) = ask(&guarded, path, Some(caller)).await;
            assert!(status == 200 && !answer.contains("grpc-status"), "{path} for {caller}: {answer}");
            for mark in MARKS {
                let expected = match example(path).0 {
                    Texts::None => false,
                    Texts::Root => seen.contains(&mark) && mark != SHOWN,
                    Texts::All => seen.contains(&mark),
                };
                assert_eq!(answer.contains(mark), expected, "{mark} in {path} for {caller}: {answer}");
            }
        }
        let (status, answer) = ask(&guarded, path, None).await;
        assert!(
            status == 401 || answer.contains(r#""grpc-status": "16""#),
            "{path} without credentials: {answer}"
        );
    }
}

#[tokio::test]
async fn no_answer_depends_on_how_much_hidden_spans_say() {
    let (short, long) = (Guarded::new("").await, Guarded::new(&"long-".repeat(500)).await);
    for path in all() {
        for caller in [Some("some-of-one"), Some("other")] {
            assert_eq!(
                ask(&short, path, caller).await,
                ask(&long, path, caller).await,
                "{path} for {caller:?}"
            );
        }
    }
}

#[tokio::test]
async fn hidden_spans_match_no_search() {
    let guarded = Guarded::new("").await;
    for search in [
        format!("tag=note:{HIDDEN}block"),
        format!("operation={HIDDEN}name"),
        format!("tag=event:{HIDDEN}event"),
    ] {
        for (caller, finds) in [("all-of-one", true), ("some-of-one", false)] {
            let request = Request::get(format!("/jaeger/api/traces?{search}")).body(Body::empty()).unwrap();
            let (status, answer) = guarded.ask(Port::Http, request, Some(caller)).await;
            assert_eq!((status, answer.contains(TRACE_HEX)), (200, finds), "{search} for {caller}");
        }
    }
}
