//! The answer of a search, and how those of several requests add up.
//! Guarantee: it has each trace once. Traces keep their JSON, so that `--json` has the fields that no type knows.

use std::cmp::Reverse;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};
use vivace_api::messages::{Advice, SearchError, SearchProgress};
use vivace_api::{Number, Suggestion};
use vivace_model::UnixNanos;
use vivace_traceql_evaluation::TraceOrder;

/// One line of a streamed search, or the sum of several. Most fields are those of [`SearchProgress`].
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Answer {
    pub(super) traces: Vec<JsonTrace>,
    metrics: Map<String, Value>,
    hints: Vec<String>,
    suggestions: Vec<Suggestion>,
    pub(super) message: String,
    warnings: Vec<String>,
    searched_since: Option<Number<u64>>,
    pub(super) error: Option<SearchError>,
}

/// A trace as the server has sent it, and what orders it.
#[derive(Deserialize)]
#[serde(try_from = "Box<RawValue>")]
pub(super) struct JsonTrace {
    pub(super) id: String,
    pub(super) start: UnixNanos,
    duration_nanos: u64,
    pub(super) json: Box<RawValue>,
}

/// What `--json` prints: the API's answer, without the fields that only a stream needs.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Printed<'a> {
    traces: Vec<&'a RawValue>,
    metrics: &'a Map<String, Value>,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    searched_since: Option<String>,
}

impl Answer {
    /// How far back the server has looked, if it can tell, and has not searched all.
    pub(super) fn searched_since(&self) -> Option<UnixNanos> {
        self.searched_since.map(|since| UnixNanos(since.0))
    }

    /// Adds the answer for another time, and keeps the first `limit` traces.
    pub(super) fn add(&mut self, mut other: Self, order: TraceOrder, limit: usize) {
        let since = other.searched_since();

        // Tempo has only a message, and never says how far it has looked.
        if other.warnings.is_empty() && since.is_none() {
            self.warn(&other.message);
        }
        for warning in &other.warnings {
            self.warn(warning);
        }

        // The search for the rest finds older traces again.
        other.traces.retain(|trace| since.is_none_or(|since| trace.end() >= since));
        self.add_traces(other.traces, order, limit);

        self.add_metrics(other.metrics);
        self.hints.extend(other.hints);
        self.suggestions.extend(other.suggestions);
    }

    /// Adds traces, and keeps the first `limit`.
    pub(super) fn add_traces(&mut self, more: Vec<JsonTrace>, order: TraceOrder, limit: usize) {
        if self.traces.is_empty() {
            self.traces = more;
            return;
        }

        // A trace that runs across the end of a request comes twice. The shorter one lacks some of its spans.
        self.traces.extend(more);
        self.traces.sort_by(|a, b| a.id.cmp(&b.id).then(b.duration_nanos.cmp(&a.duration_nanos)));
        self.traces.dedup_by(|later, earlier| later.id == earlier.id);

        // As on the server, ties go to the greater id. Ids have no leading zeros.
        self.traces.sort_by_cached_key(|trace| {
            Reverse((order.rank(trace.start.0, trace.end().0), trace.id.len(), trace.id.clone()))
        });
        self.traces.truncate(limit);
    }

    fn add_metrics(&mut self, more: Map<String, Value>) {
        let count = |value: &Value| Number::<u64>::deserialize(value).ok().map(|count| count.0);

        for (name, value) in more {
            let sum = self.metrics.get(&name).and_then(count).zip(count(&value));
            let value = match sum.map(|(earlier, later)| earlier.saturating_add(later)) {
                // The API writes numbers of 64 bits as strings.
                Some(sum) if value.is_string() => sum.to_string().into(),
                Some(sum) => sum.into(),
                None => value,
            };
            self.metrics.insert(name, value);
        }
    }

    pub(super) fn warn(&mut self, warning: &str) {
        if warning.is_empty() || self.warnings.iter().any(|known| known == warning) {
            return;
        }

        self.warnings.push(warning.to_owned());
        self.message = self.warnings.join("; ");
    }

    /// Its JSON. With `searched_since`, the time before that is still to be searched.
    pub(super) fn to_json(&self, searched_since: Option<UnixNanos>) -> Result<Box<RawValue>> {
        Ok(to_raw_value(&Printed {
            traces: self.traces.iter().map(|trace| &*trace.json).collect(),
            metrics: &self.metrics,
            message: &self.message,
            searched_since: searched_since.map(|since| since.0.to_string()),
        })?)
    }

    /// Decodes its traces.
    pub(super) fn decode(self) -> Result<SearchProgress> {
        let Self { traces, hints, suggestions, message, .. } = self;
        let traces = traces.into_iter().map(|trace| serde_json::from_str(trace.json.get()));
        let traces = traces.collect::<Result<_, _>>()?;

        let advice = Advice { hints, suggestions, ..Advice::default() };
        Ok(SearchProgress { traces, message, advice, ..SearchProgress::default() })
    }
}

impl JsonTrace {
    const fn end(&self) -> UnixNanos {
        UnixNanos(self.start.0.saturating_add(self.duration_nanos))
    }
}

impl TryFrom<Box<RawValue>> for JsonTrace {
    type Error = serde_json::Error;

    fn try_from(json: Box<RawValue>) -> Result<Self, Self::Error> {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Head {
            #[serde(rename = "traceID")]
            id: String,
            start_time_unix_nano: Number<u64>,
            duration_nanos: Number<u64>,
        }

        let Head { id, start_time_unix_nano, duration_nanos } = serde_json::from_str(json.get())?;
        Ok(Self { id, start: UnixNanos(start_time_unix_nano.0), duration_nanos: duration_nanos.0, json })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sum_of(answers: [Value; 2], searched_since: Option<UnixNanos>) -> Value {
        let mut sum = Answer::default();
        for answer in answers {
            sum.add(serde_json::from_str(&answer.to_string()).unwrap(), TraceOrder::Newest, 20);
        }
        serde_json::from_str(sum.to_json(searched_since).unwrap().get()).unwrap()
    }

    #[test]
    fn json_has_unknown_fields_the_costs_of_all_requests_and_what_is_missing() {
        let trace = json!({"traceID": "a", "startTimeUnixNano": "700", "ofLaterRelease": true});
        let first = json!({"traces": [trace], "metrics": {"inspectedBytes": "5", "totalJobs": 1}});
        let second = json!({"metrics": {"inspectedBytes": "7", "totalJobs": 2}, "message": "damage"});

        let expected = json!({
            "traces": [trace],
            "metrics": {"inspectedBytes": "12", "totalJobs": 3},
            "message": "damage",
            "searchedSince": "600",
        });
        assert_eq!(sum_of([first, second], Some(UnixNanos(600))), expected);
    }

    #[test]
    fn each_warning_stays_whole_and_comes_once() {
        let first = json!({
            "searchedSince": "600",
            "message": "too many; ask for less; the search ran out of time",
            "warnings": ["too many; ask for less"],
        });
        let second = json!({"warnings": ["too many", "too many; ask for less"]});

        assert_eq!(sum_of([first, second], None)["message"], "too many; ask for less; too many");
    }

    #[test]
    fn a_trace_of_two_answers_is_listed_once_with_all_its_spans() {
        let fragment = json!({"traceID": "a", "startTimeUnixNano": "650", "durationNanos": "50"});
        let full = json!({"traceID": "a", "startTimeUnixNano": "500", "durationNanos": "200"});

        let sum = sum_of([json!({"traces": [fragment]}), json!({"traces": [full]})], None);
        assert_eq!(sum, json!({"traces": [full], "metrics": {}}));
    }
}
