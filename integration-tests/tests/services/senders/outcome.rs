//! Compares what Vivace returns with what the collector has made, and says what came out.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, ensure};
use opentelemetry_proto::tonic::trace::v1::TracesData;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use serde_json::Value;
use vivace_api::Client;
use vivace_integration_tests::{Canonical, canonical, compare, eventually};
use vivace_model::TraceId;

use super::differences::{Difference, Family, explain, separate_shared};
use crate::sdks::{Sent, by_trace};

const FOUND_LIMIT: Duration = Duration::from_secs(30);

/// What Vivace has returned for the spans of one sender.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) spans: usize,
    errors: usize,
    attributes: usize,
    events: usize,
    links: usize,
    pub(super) differences: BTreeSet<Difference>,
}

impl Outcome {
    /// Fails if a trace differs from the `reference` in a way that has no name.
    pub(super) async fn of(vivace: &Client, family: Family, reference: TracesData) -> anyhow::Result<Self> {
        let mut outcome = Self::default();
        for Sent { id, trace: expected, .. } in by_trace("the collector", reference) {
            let found = fetch(vivace, id, spans(&expected).count()).await?;
            outcome.compare(family, expected, &found).with_context(|| format!("trace {id}"))?;
        }
        ensure!(outcome.spans > 0, "nothing was compared");
        Ok(outcome)
    }

    /// The same for a trace that the collector has refused. The `reference` is another run of the same client.
    pub(super) async fn of_refused(
        vivace: &Client,
        id: TraceId,
        family: Family,
        reference: &TracesData,
    ) -> anyhow::Result<Self> {
        let mut expected = canonical(reference);
        ensure!(
            spans(&expected).all(|span| span["trace_id"] != id.to_string()),
            "the collector takes it now"
        );
        let found = fetch(vivace, id, spans(&expected).count()).await?;
        let mut outcome = Self { differences: [Difference::Refused].into(), ..Self::default() };
        outcome.differences.extend(separate_shared(&mut expected, |id| Some(format!("{id} of the server"))));
        outcome.compare(family, without_ids_and_times(&expected), &without_ids_and_times(&found))?;
        Ok(outcome)
    }

    fn compare(&mut self, family: Family, mut expected: Canonical, found: &Canonical) -> anyhow::Result<()> {
        self.differences.extend(explain(family, &mut expected, found));
        spans(found).for_each(|span| self.add(span));
        compare(&expected, found)
    }

    fn add(&mut self, span: &Value) {
        let length = |field: &str| span[field].as_array().map_or(0, Vec::len);
        self.spans += 1;
        self.errors += usize::from(span["status"]["code"] == StatusCode::Error as i32);
        self.attributes += length("attributes");
        self.events += length("events");
        self.links += length("links");
    }
}

/// Waits until a trace has so many spans.
async fn fetch(vivace: &Client, id: TraceId, wanted: usize) -> anyhow::Result<Canonical> {
    eventually(FOUND_LIMIT, || async {
        let found = canonical(&vivace.trace(id).await?);
        let count = spans(&found).count();
        ensure!(count == wanted, "Vivace has {count} of the {wanted} spans of {id}");
        Ok(found)
    })
    .await
}

/// Spans by their names and kinds, which also stand for their parents.
fn without_ids_and_times(trace: &Canonical) -> Canonical {
    let title = |span: &Value| format!("{} of kind {}", span["name"], span["kind"]);
    let titles = |id: &Value| -> Value {
        let sharing = trace.get(id.as_str().unwrap_or_default()).into_iter().flatten();
        sharing.map(title).collect::<BTreeSet<_>>().into_iter().collect()
    };
    let mut plain = Canonical::new();
    for mut span in spans(trace).cloned() {
        for field in ["span_id", "parent_span_id"] {
            span[field] = titles(&span[field]);
        }
        for field in ["trace_id", "start", "end"] {
            span[field].take();
        }
        for event in span["events"].as_array_mut().into_iter().flatten() {
            event["time"].take();
        }
        // Of the formats of v1, only JSON gets the present name.
        let attributes = span["attributes"].as_array_mut().expect("a list");
        for pair in attributes.iter_mut().filter(|pair| pair[0] == "http.status_code") {
            pair[0] = "http.response.status_code".into();
        }
        attributes.sort_by_key(Value::to_string);
        plain.entry(title(&span)).or_default().push(span);
    }
    plain
}

fn spans(trace: &Canonical) -> impl Iterator<Item = &Value> {
    trace.values().flatten()
}

/// The last cells of its row on the page.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { spans, errors, attributes, events, links, differences } = self;
        let names: Vec<_> = differences.iter().map(|difference| difference.name()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        write!(f, "{spans} | {errors} | {attributes} | {events} | {links} | {names}")
    }
}
