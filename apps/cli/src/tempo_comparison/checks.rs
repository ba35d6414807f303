//! Asks Tempo and Vivace one question each, and finds the differences.
//! Owns: what is ignored: the order of results, limits, traces at the edges of the time, spellings of labels.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context, Result, anyhow};
use serde::Serialize;
use vivace_api::messages::{self, InstantResponse, SearchResponse};
use vivace_api::{KeyValue, PROTOBUF};
use vivace_otlp::decoded;
use vivace_proto::internal::label_value::Value;
use vivace_proto::tempopb::Trace;
use vivace_traceql_syntax::ast::{Body, Literal};

use crate::api::{Api, Parameters};
use crate::memory;

/// Tempo returns any traces if there are more, so the time of a search is shortened until there are fewer.
const TEMPO_LIMIT: usize = 500;
const SEARCH_SECONDS_MIN: u64 = 4;
const VIVACE_LIMIT: usize = 20_000;
/// Traces of each search that are also compared by id.
const TRACES_PER_SEARCH: usize = 5;

/// The two servers, and the time that they are asked about.
pub(super) struct Both {
    pub(super) tempo: Api,
    pub(super) vivace: Api,
    pub(super) seconds: Range<u64>,
    /// A share of the larger number.
    pub(super) tolerance: f64,
}

/// The result of one question.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) verdict: Verdict,
    pub(super) question: String,
    /// The size of each answer.
    pub(super) tempo: String,
    pub(super) vivace: String,
    pub(super) differences: Vec<Difference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) problem: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Same,
    /// Both have found nothing.
    Empty,
    Differs,
    /// One of the servers has not answered.
    Unknown,
}

/// A series or a trace, and what each says of it.
#[derive(Debug, Serialize)]
pub(super) struct Difference {
    pub(super) of: String,
    pub(super) tempo: String,
    pub(super) vivace: String,
}

/// What two answers come to: Tempo's, then Vivace's.
type Compared = ([f64; 2], Vec<Difference>);

impl Both {
    /// Fails if one of them is not there.
    pub(super) async fn reach(&self) -> Result<()> {
        let (path, none) = (["api", "echo"], Vec::new());
        self.tempo.get(&path, &none, "*/*").await.context("Tempo")?;
        self.vivace.get(&path, &none, "*/*").await.context("Vivace").map(drop)
    }

    /// A search or a metrics query. Adds some of the traces that it finds to `ids`.
    pub(super) async fn query(&self, query: &str, ids: &mut Vec<String>) -> Row {
        match vivace_traceql_syntax::parse(query).map(|parsed| parsed.body) {
            Ok(Body::Metrics(_)) => self.metrics(query, query).await,
            Ok(Body::Spans(_)) => {
                let mut seconds = self.seconds.clone();
                let compared = self.search(query, &mut seconds, ids).await;
                let part = format!(" in the last {}s", seconds.end - seconds.start);
                row(
                    format!("traces of {query}{}", if seconds == self.seconds { "" } else { &part }),
                    compared,
                )
            }
            Err(error) => row(query.to_owned(), Err(error.into())),
        }
    }

    /// The value of each series over the whole time. The row has their sums.
    pub(super) async fn metrics(&self, question: &str, query: &str) -> Row {
        let compare = async {
            let path = ["api", "metrics", "query"];
            let tempo = self
                .tempo
                .json(&path, &asked(query, &self.seconds))
                .await
                .and_then(values)
                .context("Tempo")?;
            let query = with_tempo_quantiles(query)?;
            let vivace = self.vivace.json(&path, &asked(&query, &self.seconds)).await.and_then(values);
            let vivace = vivace.context("Vivace")?;
            let names: BTreeSet<_> = tempo.keys().chain(vivace.keys()).collect();
            let pairs = names
                .into_iter()
                .map(|name| (name, [&tempo, &vivace].map(|it| *it.get(name).unwrap_or(&0.0))));
            let differ = |(_, [a, b]): &(_, [f64; 2])| (a - b).abs() > self.tolerance * a.abs().max(b.abs());
            let mut pairs: Vec<_> = pairs.filter(differ).collect();
            pairs.sort_by(|(_, [a, b]), (_, [c, d])| (c - d).abs().total_cmp(&(a - b).abs()));
            let differences =
                pairs.into_iter().map(|(name, pair)| Difference::new(name.clone(), pair.map(shown)));
            Ok(([&tempo, &vivace].map(|it| it.values().sum()), differences.collect()))
        };
        row(question.to_owned(), compare.await)
    }

    async fn search(&self, query: &str, seconds: &mut Range<u64>, ids: &mut Vec<String>) -> Result<Compared> {
        let find = async |api: &Api, limit: usize, seconds: &Range<u64>| {
            let parameters =
                [asked(query, seconds), vec![("limit", limit.to_string()), ("spss", "1".into())]];
            api.json(&["api", "search"], &parameters.concat()).await.map(|answer| found(&answer, seconds))
        };
        let mut tempo = find(&self.tempo, TEMPO_LIMIT, seconds).await.context("Tempo")?;
        while tempo.len() >= TEMPO_LIMIT && seconds.end - seconds.start > SEARCH_SECONDS_MIN {
            seconds.start = seconds.end - SEARCH_SECONDS_MIN.max((seconds.end - seconds.start) / 4);
            tempo = find(&self.tempo, TEMPO_LIMIT, seconds).await.context("Tempo")?;
        }
        let vivace = find(&self.vivace, VIVACE_LIMIT, seconds).await.context("Vivace")?;
        let all: BTreeSet<_> =
            tempo.iter().chain(&vivace).filter(|(_, inside)| **inside).map(|(id, _)| id).collect();
        ids.extend(all.iter().take(TRACES_PER_SEARCH).map(|id| (*id).clone()));
        let (mut counts, mut differences) = ([0.0; 2], Vec::new());
        for id in all {
            let has = [tempo.contains_key(id), vivace.contains_key(id)];
            // An answer at its limit says nothing of other traces.
            if !has[0] && tempo.len() >= TEMPO_LIMIT || !has[1] && vivace.len() >= VIVACE_LIMIT {
                continue;
            }
            counts = [0, 1].map(|side| counts[side] + f64::from(u8::from(has[side])));
            let said = has.map(|has| if has { "found" } else { "missing" }.to_owned());
            differences.extend((has[0] != has[1]).then(|| Difference::new(id.clone(), said)));
        }
        Ok((counts, differences))
    }

    /// The spans of these traces.
    pub(super) async fn traces(&self, ids: Vec<String>) -> Row {
        let ids = BTreeSet::from_iter(ids);
        let compare = async {
            let (mut counts, mut differences) = ([0.0; 2], Vec::new());
            for id in &ids {
                let tempo = spans(&self.tempo, id).await.context("Tempo")?;
                let vivace = spans(&self.vivace, id).await.context("Vivace")?;
                let sizes = [tempo.len() as f64, vivace.len() as f64];
                counts = [0, 1].map(|side| counts[side] + sizes[side]);
                let what = if tempo.len() == vivace.len() { ": their contents differ" } else { "" };
                differences.extend(
                    (tempo != vivace).then(|| Difference::new(format!("{id}{what}"), sizes.map(shown))),
                );
            }
            Ok((counts, differences))
        };
        row(format!("spans of {} traces by id", ids.len()), compare.await)
    }
}

impl Difference {
    fn new(of: String, [tempo, vivace]: [String; 2]) -> Self {
        Self { of, tempo, vivace }
    }
}

fn row(question: String, compared: Result<Compared>) -> Row {
    let (verdict, [tempo, vivace], differences, problem) = match compared {
        Ok((sizes, differences)) if !differences.is_empty() => {
            (Verdict::Differs, sizes.map(shown), differences, None)
        }
        Ok((sizes @ [0.0, 0.0], none)) => (Verdict::Empty, sizes.map(shown), none, None),
        Ok((sizes, none)) => (Verdict::Same, sizes.map(shown), none, None),
        Err(error) => (Verdict::Unknown, Default::default(), Vec::new(), Some(format!("{error:#}"))),
    };
    Row { verdict, question, tempo, vivace, differences, problem }
}

fn shown(value: f64) -> String {
    // A sum of nothing is -0.
    let value = value + 0.0;
    if value.fract() == 0.0 { value.to_string() } else { format!("{value:.4}") }
}

fn asked(query: &str, seconds: &Range<u64>) -> Parameters {
    vec![("q", query.to_owned()), ("start", seconds.start.to_string()), ("end", seconds.end.to_string())]
}

/// Vivace's own quantiles are more exact, and would differ.
fn with_tempo_quantiles(query: &str) -> Result<String> {
    let mut query = vivace_traceql_syntax::parse(query)?;
    query.hints.push(("buckets".to_owned(), Literal::Text("tempo".into())));
    Ok(query.to_string())
}

/// `name=value`. Tempo writes a whole double without a fraction.
fn label(label: &KeyValue) -> String {
    match label.value() {
        Some(Value::Float(value)) => format!("{}={value}", label.key),
        _ => label.to_string(),
    }
}

/// The series of an instant query, by their labels. Tempo may omit a label without a value, or write it as a string.
fn values(answer: InstantResponse) -> Result<BTreeMap<String, f64>> {
    if answer.details.is_partial() {
        return Err(anyhow!("the answer is partial: {}", answer.details.message));
    }
    let series = answer.series.iter().map(|series| {
        let labels = series.labels.iter().map(label);
        let labels: BTreeSet<_> =
            labels.filter(|it| !it.starts_with("__name__=") && !it.ends_with("=nil")).collect();
        let name =
            if labels.is_empty() { "without labels".to_owned() } else { Vec::from_iter(labels).join(" ") };
        (name, series.value.0)
    });
    Ok(series.filter(|(_, value)| value.is_finite()).collect())
}

/// The traces of a search, each with whether it lies wholly within the time: the two differ on the others.
fn found(answer: &SearchResponse, seconds: &Range<u64>) -> BTreeMap<String, bool> {
    let trace = |trace: &messages::Trace| {
        let start = trace.start_time_unix_nano.0 / 1_000_000;
        let end = start.saturating_add(trace.duration_ms.into()).saturating_add(1);
        let id = format!("{:0>32}", trace.id);
        (id, start / 1000 >= seconds.start && end / 1000 < seconds.end)
    };
    answer.traces.iter().map(trace).collect()
}

/// What both must agree on of each span. Not its id, which they change if a client and its server share it, and not
/// its values, which Tempo shortens.
async fn spans(api: &Api, id: &str) -> Result<Vec<(u64, u64, String, [usize; 5])>> {
    let trace = match api.get(&["api", "v2", "traces", id], &Vec::new(), PROTOBUF).await {
        Ok(body) => memory::decode_trace(&body)?.trace.unwrap_or_default(),
        // Older versions of Tempo have only the first route.
        Err(_) => {
            let response = api.get(&["api", "traces", id], &Vec::new(), PROTOBUF).await?;
            memory::check("the trace", response.body.len() + decoded::of_traces(&response.body))?;
            response.protobuf::<Trace>()?
        }
    };
    let scopes = trace.resource_spans.into_iter().flat_map(|it| it.scope_spans);
    let spans = scopes.flat_map(|scope| scope.spans).map(|span| {
        let (kind, code) = (span.kind as usize, span.status.map_or(0, |status| status.code as usize));
        let numbers = [kind, code, span.attributes.len(), span.events.len(), span.links.len()];
        (span.start_time_unix_nano, span.end_time_unix_nano, span.name, numbers)
    });
    let mut spans: Vec<_> = spans.collect();
    spans.sort();
    Ok(spans)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::response::message;

    #[test]
    fn spellings_of_a_double_are_one_label() {
        for edge in [json!(512), json!(512.0)] {
            let labels = json!([{"key": "__bucket", "value": {"doubleValue": edge}}]);
            let found = values(message(json!({"series": [{"labels": labels, "value": 3}]}))).unwrap();
            assert_eq!(found, BTreeMap::from([("__bucket=512".to_owned(), 3.0)]));
        }
    }

    #[test]
    fn quantiles_are_those_of_tempo_also_beside_hints_and_comments() {
        for end in ["", "with(exemplars=false)", "// slow"] {
            let query =
                with_tempo_quantiles(&format!("{{ }} | quantile_over_time(duration, .5) {end}")).unwrap();
            assert!(vivace_traceql_syntax::parse(&query).unwrap().wants_tempo_quantiles(), "{query}");
        }
    }
}
