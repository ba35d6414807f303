//! Attribute comparison: what distinguishes selected spans from the others, by a likelihood-ratio test.
//! Owns: counting values with `compare()`. Does not own: which differences count, and their order (`ranking`);
//! the sentence that sums them up (`summary`).

mod operations;
mod ranking;
mod summary;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use vivace_api::differences::{Comparison, Sides, ValueCount};
use vivace_model::UnixNanos;
use vivace_query::{
    Caller, ESTIMATED, Engine, QueryError, QueryResult, Reports, SAMPLE_HINTS, SeriesRequest, compute,
};
use vivace_traceql_results::{Finished, Series, instant};
use vivace_traceql_syntax::ast::{Body, Literal, MetricsExpr, MetricsFunction, Query};

use self::operations::MainOperations;
pub use self::ranking::{AttributeCounts, SpanWeights, rank};
use self::summary::summary;
use crate::Scope;

/// At least so many values of each attribute are ranked: those with the largest share on either side.
const VALUES_MIN: usize = 20;
const CHILD_COUNT: &str = "span:childCount";

/// As [`differences`], but only among the main operations of the selection. A selection by time has all operations.
pub async fn among_alike(
    engine: &Arc<Engine>,
    caller: &Caller,
    mut query: Query,
    range: Range<UnixNanos>,
) -> Result<QueryResult<Comparison>, QueryError> {
    let estimate = query
        .hints
        .iter()
        .any(|(name, value)| SAMPLE_HINTS.contains(&name.as_str()) && *value == Literal::Bool(true));
    let scope = Scope::new(engine, caller, range.clone()).estimating(estimate);
    let text = query.to_string();

    let analysis = |scope: Scope| async move {
        let among = narrow_to_main_operations(&scope, &mut query).await?;
        let answer = compare(engine, &scope.caller, query, range, among).await?;
        Ok(scope.note(answer))
    };
    scope.run(&text, analysis).await
}

/// Runs a query that ends in `compare()`, and ranks what it has counted.
pub async fn differences(
    engine: &Engine,
    caller: &Caller,
    query: Query,
    range: Range<UnixNanos>,
) -> Result<QueryResult<Comparison>, QueryError> {
    compare(engine, caller, query, range, None).await
}

/// Restricts the query to the main operations of its selection, if it has such, and returns them.
async fn narrow_to_main_operations(
    scope: &Scope,
    query: &mut Query,
) -> Result<Option<MainOperations>, QueryError> {
    let Body::Metrics(MetricsExpr::Pipeline { spans, function, .. }) = &mut query.body else {
        return Ok(None);
    };
    let MetricsFunction::Compare { selection, window: None, .. } = function else { return Ok(None) };

    let main = operations::of_selection(scope, spans.clone(), selection.clone()).await?;
    if let Some(main) = &main {
        *spans = spans.clone().and(main.condition.clone());
    }
    Ok(main)
}

/// Runs the comparison. `among` has the operations to which the query was restricted.
async fn compare(
    engine: &Engine,
    caller: &Caller,
    mut query: Query,
    range: Range<UnixNanos>,
    among: Option<MainOperations>,
) -> Result<QueryResult<Comparison>, QueryError> {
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

    // Retention may have left only the selected spans, or only some of the others.
    let complete = range.start.max(engine.complete_time(caller, &range).since)..range.end;
    let mut answer = QueryResult::new(());
    engine.note_expired_time(caller, &range, &mut answer);
    if complete.is_empty() && !range.is_empty() {
        let message = answer.warnings.message();
        return Ok(answer.map(|()| Comparison { message, ..Comparison::default() }));
    }

    let request = SeriesRequest { instant: true, ..SeriesRequest::new(query.into(), complete) };
    let series = answer.absorb(engine.series(caller, request, Reports::none()).await?);
    let answer = answer.map(|()| series);

    compute(move || {
        // Only the spans that were read are evidence, so the ranking needs their weights.
        let weights_of = |attribute: &str| {
            side_weights(&answer.value.finished, attribute, answer.warnings.sampled.unwrap_or(1))
        };
        let mut attributes = read_counts(&answer.value.finished);

        // Every span has a name.
        let all_spans = attributes.get("name").map(|counts| counts.total).unwrap_or_default();

        // An estimate counts children without its rare traces, so they have other totals and weights.
        if answer.warnings.sampled.is_some()
            && let Some(counts) = attributes.remove(CHILD_COUNT)
            && let Some(counts) = counts.standing_for(all_spans, weights_of(CHILD_COUNT))
        {
            attributes.insert(CHILD_COUNT.to_owned(), counts);
        }

        let differences = rank(attributes, all_spans, weights_of("name"), selection);
        let summary = summary(differences.first(), all_spans, among.as_ref());

        let mut comparison = Comparison {
            summary,
            among: among.map(|main| format!("({})", main.condition)),
            spans: all_spans,
            differences,
            message: answer.warnings.message(),
            only_sampled: answer.warnings.is_only_sampled(),
            estimate: answer.warnings.estimate(),
            ..Comparison::default()
        };
        if answer.value.finished.sampling.sampled {
            comparison.suggest(ESTIMATED.to_owned().into());
        }
        Ok(answer.map(|_| comparison))
    })
    .await
}

/// The spans that a sampled one stands for, on each side. Failed and slow traces have better chances than one in
/// `one_in`, and are often just what is selected.
fn side_weights(finished: &Finished, attribute: &str, one_in: u64) -> SpanWeights {
    let weight_of = |series_type: &str| {
        let total = finished.series.iter().find(|series| is_total(series, attribute, series_type))?;
        let spans = *total.samples.first()?;

        // An exact count has no margin.
        Some(total.margins.first()?.span_weight(spans, one_in as f64))
    };
    SpanWeights {
        selected: weight_of("selection_total").unwrap_or(1.0),
        others: weight_of("baseline_total").unwrap_or(1.0),
    }
}

/// Whether it is the total of this type for an attribute.
fn is_total(series: &Series, attribute: &str, series_type: &str) -> bool {
    let is_of_type =
        series.labels.iter().any(|(name, value)| &**name == "__meta_type" && value.plain() == series_type);
    is_of_type && series.labels.iter().any(|(name, _)| &**name == attribute)
}

/// A value of an attribute. Values are ordered by their literals.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ValueKey<'a> {
    attribute: &'a str,
    literal: String,
    text: Cow<'a, str>,
}

/// Reads the series of `compare()`. Each series has one label for a value of an attribute. The label `__meta_type`
/// names its side, and says whether it is the total of the attribute.
fn read_counts(finished: &Finished) -> BTreeMap<String, AttributeCounts> {
    let mut attributes = BTreeMap::<String, AttributeCounts>::new();
    let mut values = BTreeMap::<ValueKey<'_>, Sides>::new();

    for (labels, spans) in instant(finished) {
        let label =
            |sought: &str| labels.iter().find(|(name, _)| &**name == sought).map(|(_, value)| value.plain());
        let Some(series_type) = label("__meta_type") else { continue };
        let Some((attribute, value)) = labels.iter().find(|(name, _)| !name.starts_with("__")) else {
            continue;
        };

        let counts = attributes.entry(attribute.to_string()).or_default();
        counts.truncated |= label("__meta_error").is_some();

        let sides = if series_type.ends_with("_total") {
            &mut counts.total
        } else if matches!(value, Literal::Float(number) if !number.is_finite()) {
            // TraceQL has no literal for these.
            continue;
        } else {
            values.entry(ValueKey { attribute, literal: value.to_string(), text: value.plain() }).or_default()
        };

        if series_type.starts_with("selection") {
            sides.selected += spans.round() as u64;
        } else {
            sides.others += spans.round() as u64;
        }
    }

    for (ValueKey { attribute, literal, text }, spans) in values {
        let value = ValueCount { text: text.into_owned(), literal: Some(literal), spans };
        attributes.entry(attribute.to_owned()).or_default().values.push(value);
    }
    attributes
}
