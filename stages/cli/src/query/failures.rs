//! Asks why the traces of a list failed. A search reads only matching spans, and the cause is often in another.

use futures::{StreamExt, stream};
use serde_json::Value;

use super::super::api::Api;
use super::table::total;

/// Lookups for one list, and at the same time.
const LOOKUPS_MAX: usize = 50;
const LOOKUPS_AT_ONCE: usize = 4;
/// The lookup of a larger trace would hold up the list.
const SPANS_MAX: u64 = 10_000;

/// Adds the field `failure` to the traces of a search answer.
pub(super) async fn add(api: &Api, answer: &mut Value) {
    let traces = answer.get_mut("traces").and_then(Value::as_array_mut).into_iter().flatten();
    // Tempo sends no exact durations, and has no outlines.
    let failed = traces.filter(|trace| {
        trace.get("durationNanos").is_some()
            && total(trace, "errorCount") > 0
            && total(trace, "spanCount") <= SPANS_MAX
    });
    let lookups: Vec<_> = failed.take(LOOKUPS_MAX).map(|trace| add_to(api, trace)).collect();
    stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE).collect::<()>().await;
}

async fn add_to(api: &Api, trace: &mut Value) {
    let path = ["api", "traces", trace["traceID"].as_str().unwrap_or_default(), "outline"];
    trace["failure"] = match api.json(&path, &vec![("summary", "true".to_owned())]).await {
        Ok(summary) => summary["failure"].clone(),
        Err(error) => format!("an error whose reason could not be fetched: {error}").into(),
    };
}
