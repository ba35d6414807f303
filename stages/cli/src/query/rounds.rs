//! Runs a search in as many requests as it takes: each goes on where the time of the one before ran out.
//! Guarantee: a search that is interrupted, or fails after it has got anywhere, keeps what it has found.

use std::collections::HashSet;
use std::ops::Range;

use anyhow::Result;
use vivace_api::messages::{SearchResponse, Trace};
use vivace_model::{UnixNanos, counted};

use crate::api::{Api, Parameters};
use crate::period::parameters;
use crate::progress::StatusLine;
use crate::{suggestions, times};

/// The server joins its warnings by this.
const SEPARATOR: &str = "; ";

/// A search for traces.
pub(super) struct Question {
    /// All but the time range.
    pub(super) parameters: Parameters,
    /// None: all times.
    pub(super) range: Option<Range<UnixNanos>>,
    pub(super) limit: usize,
}

/// What a search has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) answer: SearchResponse,
    /// The time that is left to search, if the search has ended early and can go on.
    pub(super) rest: Option<Range<UnixNanos>>,
}

impl Question {
    /// The parameters of its first request.
    pub(super) fn first_request(&self) -> Parameters {
        [parameters(self.range.as_ref()), self.parameters.clone()].concat()
    }

    /// Suggestions for the rest of the range would be taken for those of all of it.
    fn request_for(&self, rest: &Range<UnixNanos>) -> Parameters {
        let others = self.parameters.iter().filter(|parameter| **parameter != suggestions::parameter());
        parameters(Some(rest)).into_iter().chain(others.cloned()).collect()
    }

    fn rest_before(&self, since: u64) -> Range<UnixNanos> {
        self.range.as_ref().map_or(UnixNanos(0), |range| range.start)..UnixNanos(since)
    }
}

/// Searches until all is done, or `interrupted` ends. The message of the answer says what is missing.
pub(super) async fn search(api: &Api, question: &Question, interrupted: impl Future) -> Result<Found> {
    let mut interrupted = std::pin::pin!(interrupted);
    let mut status = StatusLine::default();
    let mut found = Found::default();

    loop {
        let request =
            found.rest.as_ref().map_or_else(|| question.first_request(), |rest| question.request_for(rest));

        // A line that cannot say how far it has looked does not replace one that can.
        let mut latest = SearchResponse::default();
        let watch = |line: SearchResponse| {
            if line.searched_since.is_some() || latest.searched_since.is_none() {
                latest = line;
            }
            status.show(&found.progress(&latest));
        };

        let result = tokio::select! {
            biased;
            _ = &mut interrupted => None,
            result = api.search(&request, watch) => Some(result),
        };

        let has_progress = found.rest.is_some() || latest.searched_since.is_some();
        let reason = match result {
            Some(Ok(answer)) => {
                let rest_before = found.rest.take();
                found.add(answer, question);

                // Only a faulty server names the same time twice.
                if found.rest.is_none() {
                    return Ok(found);
                } else if found.rest != rest_before {
                    continue;
                }
                latest = SearchResponse::default();
                "the search gets no further".to_owned()
            }
            Some(Err(error)) if has_progress => error.to_string(),
            Some(Err(error)) => return Err(error),
            None => "the search was interrupted".to_owned(),
        };

        // Without a time of their own, these traces would be found again in the rest.
        if latest.searched_since.is_some() || found.rest.is_none() {
            found.add(latest, question);
        }
        found.warn(&reason);
        return Ok(found);
    }
}

impl Found {
    /// Adds the answer for the time that was left, or its latest line.
    fn add(&mut self, mut answer: SearchResponse, question: &Question) {
        let since = answer.searched_since.map(|since| since.0);

        // The first warning of a search that has run out of time says just that.
        let is_out_of_time = answer.done && since.is_some();
        for warning in answer.message.split(SEPARATOR).skip(usize::from(is_out_of_time)) {
            self.warn(warning);
        }

        // The search for the rest finds older traces again.
        answer.traces.retain(|trace| since.is_none_or(|since| end_of(trace) >= since));
        self.add_traces(answer.traces, question.limit);
        self.answer.hints.extend(answer.hints);
        self.answer.suggestions.extend(answer.suggestions);

        let final_traces =
            |since: u64| self.answer.traces.iter().filter(|trace| start_of(trace) >= since).count();
        let unfinished = since.filter(|since| final_traces(*since) < question.limit);
        self.rest = unfinished.map(|since| question.rest_before(since));
    }

    fn add_traces(&mut self, mut more: Vec<Trace>, limit: usize) {
        let traces = &mut self.answer.traces;
        if traces.is_empty() {
            *traces = more;
            return;
        }

        // A trace that ran through all the time of a request may come again.
        let known: HashSet<&str> = traces.iter().map(|trace| trace.id.as_str()).collect();
        more.retain(|trace| !known.contains(trace.id.as_str()));

        traces.extend(more);
        traces.sort_by_key(|trace| std::cmp::Reverse(start_of(trace)));
        traces.truncate(limit);
    }

    fn warn(&mut self, warning: &str) {
        let message = &mut self.answer.message;
        if message.contains(warning) {
            return;
        }

        if !message.is_empty() {
            message.push_str(SEPARATOR);
        }
        message.push_str(warning);
    }

    /// The status line, while a request runs whose latest line is this.
    fn progress(&self, latest: &SearchResponse) -> String {
        let since = latest.searched_since.map(|since| UnixNanos(since.0));
        let since = since.or(self.rest.as_ref().map(|rest| rest.end));

        let reach = since
            .map_or_else(|| "searching".into(), |since| format!("searched back to {}", times::clock(since)));
        let traces = counted(self.answer.traces.len() + latest.traces.len(), "trace");
        format!("{reach}, {traces} so far; Ctrl-C stops")
    }
}

const fn start_of(trace: &Trace) -> u64 {
    trace.start_time_unix_nano.0
}

fn end_of(trace: &Trace) -> u64 {
    start_of(trace).saturating_add(trace.duration_nanos.unwrap_or_default().0)
}

/// The command that searches the rest, for a shell.
pub(super) fn command(traceql: &str, rest: &Range<UnixNanos>, options: &Parameters) -> String {
    let start = if rest.start == UnixNanos(0) { "0".to_owned() } else { times::shown(rest.start) };
    let period = [("--start", start), ("--end", times::shown(rest.end))];

    let mut command = format!("vivace query {}", quoted(traceql));
    for (option, value) in period.iter().chain(options) {
        command += &format!(" {option} {}", quoted(value));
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

    use super::*;
    use crate::{Options, QUERY_API};

    const OUT_OF_TIME: &str = "the search ran out of time";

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
        limit: usize,
        interrupted: impl Future,
    ) -> (Found, Vec<String>) {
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
        let question = Question { parameters: vec![suggestions::parameter()], range, limit };
        let found = tokio::select! {
            found = search(&api, &question, interrupted) => found.unwrap(),
            ended = server => panic!("{ended:?}"),
        };

        (found, requests.lock().unwrap().clone())
    }

    fn ids(found: &Found) -> Vec<&str> {
        found.answer.traces.iter().map(|trace| trace.id.as_str()).collect()
    }

    #[tokio::test]
    async fn a_search_goes_on_where_its_time_ran_out() {
        let first = line(&[800, 599], Some(600), &format!("{OUT_OF_TIME}; damage"));
        let second = line(&[599, 500], Some(400), OUT_OF_TIME);
        let last = line(&[200], None, "");

        let (found, requests) = search_with(&[&[first], &[second], &[last]], 20, pending::<()>()).await;

        assert_eq!(requests, ["start=100&end=900&hints=true", "start=100&end=600", "start=100&end=400"]);
        assert_eq!(ids(&found), ["800", "599", "500", "200"]);
        assert_eq!((found.answer.message.as_str(), found.rest), ("damage", None));
    }

    #[tokio::test]
    async fn it_is_done_when_the_newest_traces_are_certain() {
        let responses: [&[Value]; 2] =
            [&[line(&[800], Some(600), OUT_OF_TIME)], &[line(&[500, 450], Some(400), OUT_OF_TIME)]];

        let (found, _) = search_with(&responses, 2, pending::<()>()).await;

        assert_eq!(ids(&found), ["800", "500"]);
        assert_eq!((found.answer.message.as_str(), found.rest), ("", None));
    }

    #[tokio::test]
    async fn a_failure_keeps_what_was_found_and_names_the_rest() {
        let failure = json!({"error": {"message": "busy"}});
        let responses: [&[Value]; 2] = [&[line(&[800, 300], Some(600), OUT_OF_TIME)], &[failure]];

        let (found, _) = search_with(&responses, 20, pending::<()>()).await;

        assert_eq!(ids(&found), ["800"], "the rest finds the other again");
        assert_eq!(found.answer.message, "busy");
        assert_eq!(found.rest, Some(UnixNanos::from_secs(100)..UnixNanos::from_secs(600)));
    }

    #[tokio::test]
    async fn an_interrupted_search_is_partial() {
        let (found, _) = search_with(&[], 20, ready(())).await;
        assert_eq!((found.answer.message.as_str(), found.rest), ("the search was interrupted", None));
    }

    #[test]
    fn the_command_for_the_rest_is_safe_in_a_shell() {
        let rest = UnixNanos(0)..UnixNanos::from_secs(1_780_000_000);
        assert_eq!(
            command(r#"{ name = "it's $HOME" }"#, &rest, &vec![("--tenant", "a|b".into())]),
            r#"vivace query '{ name = "it'\''s $HOME" }' --start 0 --end 2026-05-28T20:26:40Z --tenant 'a|b'"#
        );
    }
}
