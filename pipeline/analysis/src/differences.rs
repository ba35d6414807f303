//! What distinguishes selected spans from the others, for the page, the terminal and agents.
//! Owns: counting values with `compare()`. Does not own: which differences count, and their order (`ranking`).

mod ranking;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::differences::{Comparison, Sides, ValueCount};
use vivace_model::UnixNanos;
use vivace_query::{Answer, Caller, ESTIMATED, Engine, QueryError, Reports, SeriesRequest, compute};
use vivace_traceql::ast::{Body, Literal, MetricsExpr, MetricsFunction, Query};
use vivace_traceql::{Finished, instant};

pub use self::ranking::{AttributeCounts, rank};

/// At least so many values of each attribute are ranked: those with the largest share on either side.
const VALUES_MIN: usize = 20;

/// Runs a query that ends in `compare()`, and ranks what it has counted.
pub async fn differences(
    engine: &Engine,
    caller: &Caller,
    mut query: Query,
    range: Range<UnixNanos>,
) -> Result<Answer<Comparison>, QueryError> {
    let Body::Metrics(MetricsExpr::Pipeline {
        function: MetricsFunction::Compare { selection, top_n, .. },
        ..
    }) = &mut query.body
    else {
        let advice = "q must end in compare(), as in { kind = server } | compare({ status = error })";
        return Err(QueryError::Invalid(advice.into()));
    };
    *top_n = VALUES_MIN.max(*top_n);
    let selection = selection.clone();
    let request = SeriesRequest { instant: true, ..SeriesRequest::new(query.into(), range) };
    let found = engine.series(caller, request, Reports::none()).await?;
    compute(move || {
        let attributes = counts(&found.value.finished);
        // Every span has a name.
        let spans = attributes.get("name").map(|counts| counts.total).unwrap_or_default();
        let comparison = Comparison {
            spans,
            differences: rank(attributes, spans, selection),
            message: found.warnings.message(),
            suggestions: Vec::from_iter(found.value.finished.sampling.sampled.then(|| ESTIMATED.to_owned())),
        };
        Ok(found.map(|_| comparison))
    })
    .await
}

/// Reads the series of `compare()`.
fn counts(finished: &Finished) -> BTreeMap<String, AttributeCounts> {
    let mut attributes = BTreeMap::<String, AttributeCounts>::new();
    let mut values = BTreeMap::new();
    for (labels, spans) in instant(finished) {
        let label =
            |name: &str| labels.iter().find(|(own, _)| &**own == name).map(|(_, value)| value.plain());
        let attribute = labels.iter().find(|(name, _)| !name.starts_with("__"));
        let (Some(kind), Some((name, value))) = (label("__meta_type"), attribute) else { continue };
        let counts = attributes.entry(name.to_string()).or_default();
        counts.truncated |= label("__meta_error").is_some();
        let sides: &mut Sides = match value {
            _ if kind.ends_with("_total") => &mut counts.total,
            // TraceQL has no literal for these.
            Literal::Float(number) if !number.is_finite() => continue,
            _ => values.entry((name, value.to_string(), value.plain())).or_default(),
        };
        *if kind.starts_with("selection") { &mut sides.selected } else { &mut sides.others } += spans as u64;
    }
    for ((name, literal, text), spans) in values {
        let value = ValueCount { text: text.into_owned(), literal: Some(literal), spans };
        attributes.entry(name.to_string()).or_default().values.push(value);
    }
    attributes
}
