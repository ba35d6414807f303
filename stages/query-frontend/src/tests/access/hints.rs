//! Hints and the advice of errors tell no more than answers.

use axum::body::Body;
use axum::http::Request;
use vivace_access::Port;

use super::{FOREIGN, Guarded, HIDDEN, SHOWN, query};

#[tokio::test(start_paused = true)]
async fn hints_know_only_what_the_caller_sees() {
    let guarded = Guarded::new("").await;
    for text in [
        "{ span.note = \"none\" }",
        "{ name = \"name\" }",
        "{ span.key = 1 }",
        "{ key = 1 }",
        "{ resource.note = \"block\" }",
    ] {
        for (caller, forbidden) in [("some-of-one", [HIDDEN, FOREIGN]), ("other", [SHOWN, HIDDEN])] {
            let request = Request::get(format!("/api/search?hints=true&{}", query(text))).body(Body::empty());
            let (_, answer) = guarded.ask(Port::Http, request.unwrap(), Some(caller)).await;
            let own = if caller == "other" { FOREIGN } else { SHOWN };
            assert!(answer.contains(own), "{text} for {caller}: {answer}");
            assert!(!forbidden.iter().any(|mark| answer.contains(mark)), "{text} for {caller}: {answer}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hints_do_not_tell_whether_a_hidden_span_matches() {
    let guarded = Guarded::new("").await;
    for template in
        ["{ .note = \"MARK-block\" }", "{ span.MARK-key = \"x\" }", "{ name =~ \"MARK\" }", "MARK-name"]
    {
        let answer = async |mark: &str| {
            let path = format!("/api/search?hints=true&{}", query(&template.replace("MARK", mark)));
            let request = Request::get(path).body(Body::empty()).unwrap();
            guarded.ask(Port::Http, request, Some("some-of-one")).await.1.replace(mark, "MARK")
        };
        assert_eq!(answer("hidden").await, answer("absent").await);
    }
}

#[tokio::test(start_paused = true)]
async fn checks_and_differences_know_only_what_the_caller_sees() {
    let guarded = Guarded::new("").await;
    for (route, text) in [
        ("search/check", "{ span.hiden-key = `x` }"),
        ("metrics/differences", "{ } | compare({ name =~ `h.*` })"),
    ] {
        for (caller, sees) in [("all-of-one", true), ("some-of-one", false), ("other", false)] {
            let request = Request::get(format!("/api/{route}?{}", query(text))).body(Body::empty());
            let (status, answer) = guarded.ask(Port::Http, request.unwrap(), Some(caller)).await;
            assert_eq!((status, answer.contains(HIDDEN)), (200, sees), "{text} for {caller}: {answer}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn words_are_read_with_the_names_that_the_caller_sees() {
    let guarded = Guarded::new("").await;
    let resolved = async |text: &str, caller: &str| {
        let request = Request::get(format!("/api/search/resolve?{}", query(text))).body(Body::empty());
        let (status, answer) = guarded.ask(Port::Http, request.unwrap(), Some(caller)).await;
        assert_eq!(status, 200, "{text} for {caller}: {answer}");
        answer
    };

    // A misspelt attribute, and the name of a span and a value in another case.
    for text in ["hiden-key=x", "HIDDEN-NAME", "name=HIDDEN-NAME", "HIDDEN-BLOCK"] {
        for (caller, sees) in [("all-of-one", true), ("some-of-one", false), ("other", false)] {
            let answer = resolved(text, caller).await;
            assert_eq!(answer.contains(HIDDEN), sees, "{text} for {caller}: {answer}");
        }
    }

    for template in ["MARK-name", "MARK-block", "MARK-key:x", "\"MARK-name\""] {
        let answer =
            async |mark| resolved(&template.replace("MARK", mark), "some-of-one").await.replace(mark, "MARK");
        assert_eq!(answer("hidden").await, answer("absent").await);
    }
}
