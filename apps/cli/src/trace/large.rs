//! `vivace trace --find` in a trace that is too large to fetch: the server searches, and the first matches are listed.

use anyhow::Result;
use vivace_api::PROTOBUF;
use vivace_api::messages::{OutlineSummary, TraceMatches};
use vivace_model::quantity::duration;
use vivace_model::{TraceId, counted};
use vivace_proto::otlp::trace::ResourceSpans;
use vivace_trace::find::{Matcher, Needle};
use vivace_trace::shared_ids::id_number;

use super::details;
use super::node::nodes_of;
use super::tree::View;
use crate::api::Api;
use crate::memory;
use crate::output::Output;
use crate::series::partial;
use crate::terminal::{Line, Style};

/// A trace with more spans is near the limits of a lookup.
const FETCHED_SPANS_MAX: u64 = 100_000;
/// Each listed span takes a lookup of its own.
const LISTED_MAX: usize = 20;

/// Tempo has no outlines, so its traces are always fetched.
pub(super) async fn is_large(api: &Api, id: TraceId) -> bool {
    let parameters = vec![("summary", "true".to_owned())];
    let summary: Option<OutlineSummary> =
        api.optional_json(&["api", "traces", &id.to_string(), "outline"], &parameters).await;
    summary.is_some_and(|summary| summary.spans > FETCHED_SPANS_MAX)
}

pub(super) async fn find(api: &Api, id: TraceId, needle: Needle, view: View) -> Result<Output> {
    let id = id.to_string();
    let text = needle.as_str().to_owned();
    let matches: TraceMatches =
        api.json(&["api", "traces", &id, "matches"], &[("text", text.clone())]).await?;

    // One lookup returns a client and its server, if they have the same id.
    let mut span_ids: Vec<&str> =
        matches.spans.iter().take(LISTED_MAX).map(|span| span.id.as_str()).collect();
    span_ids.dedup();

    let mut resources = Vec::new();
    for span_id in span_ids {
        let response = api.get(&["api", "traces", &id, "spans", span_id], &[], PROTOBUF).await?;
        resources.extend(memory::decode_trace(&response)?.trace.unwrap_or_default().resource_spans);
    }

    let message = matches.message.unwrap_or_default();
    if !message.is_empty() {
        api.note_partial();
    }
    let shown = list(&resources, matches.total, &needle, view) + &partial(&message, view.terminal.uncut());
    Ok(api.output(shown, api.page(&["trace", &id], &vec![("find", text)])))
}

fn list(resources: &[ResourceSpans], total: usize, needle: &Needle, view: View) -> String {
    let matcher = Matcher::new(needle);
    let mut out = String::new();

    for node in nodes_of(resources) {
        let span = node.span;
        let took = duration(span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano));
        let id = format!("{:016x}", id_number(&span.span_id));
        Line::styled(Style::Dim, &id)
            .add(Style::Plain, &format!(" {took:>8}  {}", span.name))
            .end(view.terminal, &mut out);

        let lines = if view.attributes {
            details::everything(&node, span.start_time_unix_nano, true)
        } else {
            details::matches(&node, &matcher).iter().map(|text| Line::styled(Style::Bold, text)).collect()
        };
        for line in lines {
            Line::new("  ").append(line).end(view.terminal.uncut(), &mut out);
        }
    }

    let mut summary = format!("found {}", counted(total, "span"));
    if total > LISTED_MAX {
        summary += &format!(", of which these are the first {LISTED_MAX}: the web page shows more");
    }
    Line::styled(Style::Dim, &summary).end(view.terminal, &mut out);
    out
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::trace::Span;
    use vivace_testkit::{attribute, numbered_span, of_service};

    use super::*;

    #[test]
    fn a_list_says_what_matches_and_what_it_leaves_out() {
        let attributes = vec![attribute("customer", "Acme"), attribute("other", "x")];
        let span = Span {
            start_time_unix_nano: 0,
            end_time_unix_nano: 40_000_000,
            attributes,
            ..numbered_span(7, 1, "step")
        };

        let listed = list(&[of_service("shop", vec![span])], 21, &"acme".parse().unwrap(), View::default());
        assert_eq!(
            listed.lines().collect::<Vec<_>>(),
            [
                "0000000000000007  40.0 ms  step",
                "  customer=Acme",
                "found 21 spans, of which these are the first 20: the web page shows more"
            ]
        );
    }
}
