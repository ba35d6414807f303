//! Runs a search in as many requests as it takes: each goes on where the time of the one before ran out.
//! Guarantee: a search that is interrupted, or fails after it has got anywhere, keeps what it has found.
//!
//! Does not own: dividing a range that is too much for one request. The server does that, by a continuation. One that
//! sends none leaves the search partial.

use std::collections::HashSet;
use std::ops::Range;

use anyhow::{Result, bail};
use reqwest::StatusCode;
use vivace_api::messages::SearchError;
use vivace_model::{UnixNanos, counted};
use vivace_traceql_evaluation::TraceOrder;

use super::answer::Answer;
use crate::api::{Api, Parameters, timeout_message};
use crate::period::parameters;
use crate::progress::Progress;
use crate::terminal::printable;
use crate::{memory, suggestions, times};

/// Only a faulty server names the same time or continuation twice.
const NO_PROGRESS: &str = "the search gets no further";

/// A search for traces.
pub(super) struct Question {
    /// All but the time range.
    pub(super) parameters: Parameters,
    /// None: all times.
    pub(super) range: Option<Range<UnixNanos>>,
    pub(super) order: TraceOrder,
    pub(super) limit: usize,
}

/// What a search has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) answer: Answer,
    /// The time that is left to search, if the search has got anywhere, and is not done.
    pub(super) rest: Option<Range<UnixNanos>>,
}

/// How a request ends, unless it fails.
enum LastLine {
    Answer(Box<Answer>),
    /// The range was too much for it. With this parameter, the server searches it in parts.
    Continuation(String),
}

impl Question {
    /// The parameters of its first request.
    pub(super) fn first_request(&self) -> Parameters {
        self.request(None, None)
    }

    /// The parameters of the next request.
    fn request(&self, rest: Option<&Range<UnixNanos>>, continuation: Option<&str>) -> Parameters {
        let mut request = [parameters(rest.or(self.range.as_ref())), self.parameters.clone()].concat();
        request.extend(continuation.map(|continuation| ("continuation", continuation.to_owned())));

        // Suggestions for a part of the range would be taken for those of all of it.
        if rest.is_some() || continuation.is_some() {
            request.retain(|parameter| *parameter != suggestions::parameter());
        }
        request
    }

    fn rest_before(&self, since: UnixNanos) -> Range<UnixNanos> {
        self.range.as_ref().map_or(UnixNanos(0), |range| range.start)..since
    }
}

/// Searches until all is done, or `interrupted` ends. The message of the answer says what is missing.
pub(super) async fn search(api: &Api, question: &Question, interrupted: impl Future) -> Result<Found> {
    let mut interrupted = std::pin::pin!(interrupted);
    let status = Progress::of_text();
    let mut found = Found::default();
    let mut continuation = None;

    loop {
        let request = question.request(found.rest.as_ref(), continuation.as_deref());

        // A line that cannot say how far it has looked does not replace one that can.
        let mut latest = Answer::default();
        let watch = |line: Answer| {
            if line.searched_since().is_some() || latest.searched_since().is_none() {
                latest = line;
            }
            status.show(found.progress(&latest, question.limit));
        };

        let result = tokio::select! {
            biased;
            _ = &mut interrupted => None,
            result = last_line(api, &request, watch) => Some(result),
        };

        let is_first = found.rest.is_none() && continuation.is_none();
        let has_progress = !is_first || latest.searched_since().is_some() || !latest.traces.is_empty();
        let reason = match result {
            Some(Ok(LastLine::Answer(answer))) => {
                let rest_before = found.rest.clone();
                found.add_answer(*answer, question);

                if found.rest.is_none() {
                    return Ok(found);
                } else if found.rest != rest_before {
                    continue;
                }
                latest = Answer::default();
                NO_PROGRESS.to_owned()
            }
            Some(Ok(LastLine::Continuation(next))) if continuation.as_ref() != Some(&next) => {
                found.add_unfinished(latest, question);
                continuation = Some(next);
                continue;
            }
            Some(Ok(LastLine::Continuation(_))) => NO_PROGRESS.to_owned(),
            Some(Err(error)) if has_progress => error.to_string(),
            Some(Err(error)) => return Err(error),
            None => {
                found.keep_traces_of(&mut latest, question);
                "the search was interrupted".to_owned()
            }
        };

        found.add_unfinished(latest, question);
        found.answer.warn(&reason);
        return Ok(found);
    }
}

/// The last line of one request. `watch` gets the lines before it.
async fn last_line(
    api: &Api,
    request: &Parameters,
    mut watch: impl FnMut(Answer) + Send,
) -> Result<LastLine> {
    let watch_line = |line: &[u8]| {
        // These lines are only progress. What is wrong with an answer shows in its last line.
        if let Ok(answer) = serde_json::from_slice::<Answer>(line)
            && answer.error.is_none()
        {
            watch(answer);
        }
    };

    let answer: Answer = memory::decode_json(&api.search(request, watch_line).await?)?;
    match answer.error {
        None => Ok(LastLine::Answer(Box::new(answer))),
        Some(SearchError { continuation: Some(continuation), .. }) => {
            Ok(LastLine::Continuation(continuation))
        }
        Some(error) if error.status == StatusCode::GATEWAY_TIMEOUT.as_u16() => {
            bail!("{}", timeout_message(&printable(&error.message)))
        }
        Some(error) => bail!("{}", printable(&error.message)),
    }
}

impl Found {
    /// Adds the answer for all of the range, or for the newest part of what was left.
    fn add_answer(&mut self, answer: Answer, question: &Question) {
        // The traces of requests that timed out are from all over the range. Their parts will find them again.
        if self.rest.is_none() {
            self.answer.traces.clear();
        }

        self.add(answer, question);
    }

    /// Takes all traces of a line that the status line has counted, although a search of the rest finds some again.
    fn keep_traces_of(&mut self, line: &mut Answer, question: &Question) {
        self.answer.add_traces(std::mem::take(&mut line.traces), question.order, question.limit);
    }

    /// Adds the latest line of a request that has no answer.
    fn add_unfinished(&mut self, line: Answer, question: &Question) {
        // Without a time of their own, its traces would be found again in the rest.
        if line.searched_since().is_some() || self.rest.is_none() {
            self.add(line, question);
        }
    }

    fn add(&mut self, answer: Answer, question: &Question) {
        let since = answer.searched_since();
        self.answer.add(answer, question.order, question.limit);

        let has_all = |since: UnixNanos| {
            let final_traces = self.answer.traces.iter().filter(|trace| trace.start >= since);
            question.order == TraceOrder::Newest && final_traces.count() >= question.limit
        };
        let rest = since.filter(|since| !has_all(*since)).map(|since| question.rest_before(since));
        self.rest = rest.filter(|rest| !rest.is_empty());
    }

    /// The status line, while a request runs whose latest line is this.
    fn progress(&self, latest: &Answer, limit: usize) -> String {
        let since = latest.searched_since().or(self.rest.as_ref().map(|rest| rest.end));
        let reach = since
            .map_or_else(|| "searching".into(), |since| format!("searched back to {}", times::clock(since)));

        let ids: HashSet<_> =
            self.answer.traces.iter().chain(&latest.traces).map(|trace| &trace.id).collect();
        format!("{reach}, {} so far; Ctrl-C stops", counted(ids.len().min(limit), "trace"))
    }
}

/// The command that searches the rest, for a shell.
pub(super) fn command(
    traceql: &str,
    rest: &Range<UnixNanos>,
    options: &Parameters,
    flags: &[&str],
) -> String {
    let start = if rest.start == UnixNanos(0) { "0".to_owned() } else { times::shown(rest.start) };
    let period = [("--start", start), ("--end", times::shown(rest.end))];

    let mut command = format!("vivace query {}", quoted(traceql));
    for (option, value) in period.iter().chain(options) {
        command += &format!(" {option} {}", quoted(value));
    }
    for flag in flags {
        command += &format!(" {flag}");
    }
    command
}

fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "+-./:_".contains(letter);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;
    use serde_json::{Value, json};
    use vivace_model::time_units::SECOND;
    use vivace_traceql_evaluation::TraceOrder::{Newest, Slowest};

    use super::*;
    use crate::{Options, QUERY_API};

    const OUT_OF_TIME: &str = "the search ran out of time";
    const TOO_SLOW: &str = "too slow. Shorten the time range, or narrow the query";

    /// A line with traces of one second, by their starts.
    fn line(starts: &[u64], searched_since: Option<u64>, message: &str) -> Value {
        let trace = |start: &u64| json!({"traceID": start.to_string(), "startTimeUnixNano": start * SECOND, "durationNanos": SECOND});
        let traces: Vec<_> = starts.iter().map(trace).collect();
        let since = searched_since.map(|since| since * SECOND);
        json!({"traces": traces, "searchedSince": since, "message": message, "done": true})
    }

    /// Searches the seconds from 100 to 900 on a server with these responses. Also returns the queries of the requests.
    async fn search_with(
        responses: &[&[Value]],
        order: TraceOrder,
        limit: usize,
        interrupted: impl Future,
    ) -> (Found, Vec<String>) {
        let (found, requests) = try_search_with(responses, order, limit, interrupted).await;
        (found.unwrap(), requests)
    }

    async fn try_search_with(
        responses: &[&[Value]],
        order: TraceOrder,
        limit: usize,
        interrupted: impl Future,
    ) -> (Result<Found>, Vec<String>) {
        let body = |lines: &&[Value]| lines.iter().map(|line| format!("{line}\n")).collect::<String>();
        let bodies: Vec<_> = responses.iter().map(body).collect();

        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requests);
        let respond = move |uri: Uri| {
            let mut requests = recorded.lock().unwrap();
            requests.push(uri.query().unwrap().to_owned());
            ready(bodies[requests.len() - 1].clone())
        };

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Some(listener.local_addr().unwrap().to_string());
        let server = axum::serve(listener, axum::Router::new().fallback(respond));

        let api = Api::new(QUERY_API, &Options { endpoint, ..Options::default() }).unwrap();
        let range = Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(900));
        let question = Question { parameters: vec![suggestions::parameter()], range, order, limit };
        let found = tokio::select! {
            found = search(&api, &question, interrupted) => found,
            ended = server => panic!("{ended:?}"),
        };

        (found, requests.lock().unwrap().clone())
    }

    fn ids(found: &Found) -> Vec<&str> {
        found.answer.traces.iter().map(|trace| trace.id.as_str()).collect()
    }

    #[tokio::test]
    async fn a_search_goes_on_where_its_time_ran_out() {
        let mut first = line(&[800, 599], Some(600), &format!("{OUT_OF_TIME}; damage"));
        first["warnings"] = json!(["damage"]);
        let second = line(&[599, 500], Some(400), OUT_OF_TIME);
        let last = line(&[200], None, "");

        let (found, requests) =
            search_with(&[&[first], &[second], &[last]], Newest, 20, pending::<()>()).await;

        assert_eq!(requests, ["start=100&end=900&hints=true", "start=100&end=600", "start=100&end=400"]);
        assert_eq!(ids(&found), ["800", "599", "500", "200"]);
        assert_eq!((found.answer.message.as_str(), found.rest), ("damage", None));
    }

    #[tokio::test]
    async fn it_is_done_when_the_newest_traces_are_certain() {
        let responses: [&[Value]; 2] =
            [&[line(&[800], Some(600), OUT_OF_TIME)], &[line(&[500, 450], Some(400), OUT_OF_TIME)]];

        let (found, _) = search_with(&responses, Newest, 2, pending::<()>()).await;

        assert_eq!(ids(&found), ["800", "500"]);
        assert_eq!((found.answer.message.as_str(), found.rest), ("", None));
    }

    #[tokio::test]
    async fn a_failure_keeps_what_was_found_and_names_the_rest() {
        let failure = json!({"error": {"message": "busy"}});
        let responses: [&[Value]; 2] = [&[line(&[800, 300], Some(600), OUT_OF_TIME)], &[failure]];

        let (found, _) = search_with(&responses, Newest, 20, pending::<()>()).await;

        assert_eq!(ids(&found), ["800"], "the rest finds the other again");
        assert_eq!(found.answer.message, "busy");
        assert_eq!(found.rest, Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(600)));
    }

    #[tokio::test]
    async fn an_interrupted_search_is_partial() {
        let (found, _) = search_with(&[], Newest, 20, ready(())).await;
        assert_eq!((found.answer.message.as_str(), found.rest), ("the search was interrupted", None));
    }

    #[test]
    fn an_interrupted_search_keeps_the_traces_that_are_older_than_its_progress() {
        let range = Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(900));
        let question = Question { parameters: Vec::new(), range, order: Newest, limit: 20 };
        let mut latest = serde_json::from_str(&line(&[800, 300], Some(850), "").to_string()).unwrap();

        let mut found = Found::default();
        found.keep_traces_of(&mut latest, &question);
        found.add_unfinished(latest, &question);

        assert_eq!(ids(&found), ["800", "300"]);
        assert_eq!(found.rest, Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(850)));
    }

    /// A line with traces by their starts and durations.
    fn slow_line(traces: &[(u64, u64)], searched_since: Option<u64>) -> Value {
        let trace = |(start, seconds): &(u64, u64)| {
            let duration = seconds * SECOND;
            json!({"traceID": start.to_string(), "startTimeUnixNano": start * SECOND, "durationNanos": duration})
        };
        let traces: Vec<_> = traces.iter().map(trace).collect();
        json!({"traces": traces, "searchedSince": searched_since.map(|since| since * SECOND)})
    }

    fn timeout(continuation: Option<&str>) -> Value {
        json!({"error": {"status": 504, "message": "too slow", "continuation": continuation}})
    }

    #[tokio::test]
    async fn the_slowest_are_searched_in_parts_after_a_timeout() {
        let responses: [&[Value]; 5] = [
            &[timeout(Some("a"))],
            &[slow_line(&[(690, 20), (800, 3)], Some(700))],
            &[timeout(Some("b"))],
            &[slow_line(&[(690, 20), (600, 1)], Some(500))],
            &[slow_line(&[(200, 9)], None)],
        ];

        let (found, requests) = search_with(&responses, Slowest, 2, pending::<()>()).await;

        let parts = [(900, "a"), (700, "a"), (700, "b"), (500, "b")]
            .map(|(end, continuation)| format!("start=100&end={end}&continuation={continuation}"));
        assert_eq!(requests[1..], parts);
        assert_eq!(ids(&found), ["690", "200"]);
        assert_eq!((found.answer.message.as_str(), found.rest), ("", None));
    }

    #[tokio::test]
    async fn so_are_the_newest_until_they_are_certain() {
        let responses: [&[Value]; 3] = [
            &[line(&[800], None, ""), timeout(Some("a"))],
            &[line(&[800], Some(700), OUT_OF_TIME)],
            &[line(&[600], Some(500), OUT_OF_TIME)],
        ];

        let (found, _) = search_with(&responses, Newest, 2, pending::<()>()).await;

        assert_eq!((ids(&found), &found.rest), (vec!["800", "600"], &None));
    }

    #[tokio::test]
    async fn the_rest_is_named_if_the_server_divides_it_no_further() {
        for (last, reason) in [(timeout(None), TOO_SLOW), (timeout(Some("a")), NO_PROGRESS)] {
            let responses: [&[Value]; 3] =
                [&[timeout(Some("a"))], &[slow_line(&[(800, 3)], Some(700))], &[last]];

            let (found, _) = search_with(&responses, Slowest, 1, pending::<()>()).await;

            assert_eq!((ids(&found), found.answer.message.as_str()), (vec!["800"], reason));
            assert_eq!(found.rest, Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(700)));
        }
    }

    #[tokio::test]
    async fn a_timeout_without_a_continuation_is_no_empty_answer() {
        let (found, requests) = try_search_with(&[&[timeout(None)]], Slowest, 1, pending::<()>()).await;

        assert_eq!(found.err().unwrap().to_string(), TOO_SLOW);
        assert_eq!(requests.len(), 1);
    }

    #[test]
    fn the_traces_of_a_timeout_stay_until_a_part_is_done() {
        let range = Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(900));
        let question = Question { parameters: Vec::new(), range, order: Slowest, limit: 1 };
        let answer = |traces, since| serde_json::from_str(&slow_line(traces, since).to_string()).unwrap();
        let mut found = Found::default();

        found.add_unfinished(answer(&[(200, 9)], None), &question);
        assert_eq!(ids(&found), ["200"]);

        found.add_answer(answer(&[(800, 3)], Some(700)), &question);
        assert_eq!(ids(&found), ["800"], "the command for the rest lists the other");
    }

    #[test]
    fn the_command_for_the_rest_is_safe_in_a_shell() {
        let rest = UnixNanos(0)..UnixNanos::from_secs(1_780_000_000);
        assert_eq!(
            command(r#"{ name = "it's $HOME" }"#, &rest, &vec![("--tenant", "a|b".into())], &["--json"]),
            r#"vivace query '{ name = "it'\''s $HOME" }' --start 0 --end 2026-05-28T20:26:40Z --tenant 'a|b' --json"#
        );
    }
}
