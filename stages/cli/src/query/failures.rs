//! Asks why the traces of a list failed. A search reads only matching spans, and the cause is often in another.

use std::collections::HashMap;

use futures::{StreamExt, stream};
use vivace_api::messages::{OutlineSummary, Trace};

use super::super::api::Api;

/// Lookups for one list, and at the same time.
const LOOKUPS_MAX: usize = 50;
const LOOKUPS_AT_ONCE: usize = 4;
/// The lookup of a larger trace would hold up the list.
const SPANS_MAX: u64 = 10_000;

/// The causes of failed traces, by trace id.
pub(super) async fn fetch(api: &Api, traces: &[Trace]) -> HashMap<String, String> {
    // Tempo sends no exact durations, and has no outlines.
    let failed = traces
        .iter()
        .filter(|it| it.duration_nanos.is_some() && it.error_count() > 0 && it.span_count() <= SPANS_MAX);
    let lookups: Vec<_> = failed.take(LOOKUPS_MAX).map(|trace| cause(api, &trace.id)).collect();
    stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE).flat_map(stream::iter).collect().await
}

async fn cause(api: &Api, id: &str) -> Option<(String, String)> {
    let cause = match api.json(&["api", "traces", id, "outline"], &[("summary", "true".into())]).await {
        Ok(OutlineSummary { failure }) => failure?,
        Err(error) => {
            api.note_partial();
            format!("an error whose reason could not be fetched: {error}")
        }
    };
    Some((id.to_owned(), cause))
}
