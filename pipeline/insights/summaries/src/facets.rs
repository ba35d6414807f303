//! Faceted search: the most frequent values of attributes among the spans that a query finds.
//! Owns: counting them. Does not own: which attributes are worth showing (`ranking`).
//! Guarantee: the count of a value is that of the spans that meet `attribute = literal`, unless it is sampled.

mod counts;
mod ranking;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::ErrorKind;
use vivace_query::{GroupingId, Groups, QueryError, compute};
use vivace_traceql_syntax::ast::{Attribute, Field, Literal, Pipeline};

use self::counts::Counts;
use crate::Scope;

/// A second pass counts at most so many values of all attributes, each by a grouping of its own.
const RECOUNTED_MAX: usize = 64;
/// Each of these groupings repeats the query, and together they should fit into one pass.
const REPEATED_BYTES_MAX: usize = 24 << 10;
/// A second pass counts no longer string, so that its query stays short.
const RECOUNTED_BYTES_MAX: usize = 512;

/// The facets of some spans.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Facets {
    /// The number of spans. In an estimate, it is from the same sample as the other counts.
    pub spans: u64,
    /// The same number as well as it is known.
    pub total: FacetsTotal,
    /// One for each attribute.
    pub facets: Vec<Facet>,
}

/// The number of the spans that facets divide.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FacetsTotal {
    /// The number.
    pub spans: u64,
    /// Whether it is no estimate. Beside estimated facets, it is exact where rollups have it.
    pub exact: bool,
}

/// The values of one attribute.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Facet {
    /// The attribute, as in queries.
    pub attribute: String,
    /// The number of spans that have it.
    pub spans: u64,
    /// The most frequent come first.
    pub values: Vec<FacetValue>,
    /// Whether values were left out.
    pub more: bool,
}

/// One value of an attribute.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FacetValue {
    /// The value as plain text.
    pub value: String,
    /// The value as in queries.
    pub literal: String,
    /// The number of spans that have it.
    pub count: u64,
}

/// The groupings that count one attribute.
struct AttributeGroupings {
    attribute: Attribute,
    by_value: GroupingId,
    /// The spans that have the attribute. They are more than those of all values if jobs have dropped values.
    present: GroupingId,
}

/// The `values` most frequent values of these attributes; without any, of the `limit` best ones.
pub async fn facets(
    scope: Scope,
    selection: Pipeline,
    attributes: Vec<Attribute>,
    limit: usize,
    values: usize,
) -> Result<Facets, QueryError> {
    let (spans, mut facets) = if attributes.is_empty() {
        count_best(&scope, &selection, limit).await?
    } else {
        count_named(&scope, &selection, attributes).await?
    };

    let total = total(&scope, &selection, spans).await?;

    for counts in &mut facets {
        counts.truncate(values);
    }
    if facets.iter().any(|counts| counts.truncated) {
        scope.note_truncated();
    }

    recount(&scope, &selection, &mut facets).await?;
    Ok(Facets { spans, total, facets: facets.into_iter().map(Facet::of).collect() })
}

/// The number of spans that the facets have counted, or the exact one if that is an estimate and rollups know better.
async fn total(scope: &Scope, selection: &Pipeline, counted: u64) -> Result<FacetsTotal, QueryError> {
    let as_counted = FacetsTotal { spans: counted, exact: scope.sampled_one_in().is_none() };

    let mut aggregate = scope.aggregate();
    let all_spans = aggregate.count(selection.clone(), &[]);
    if as_counted.exact || !scope.engine.suits_rollups(&scope.caller, aggregate.clone()).await? {
        return Ok(as_counted);
    }

    match scope.engine.aggregate(&scope.caller, aggregate).await {
        Ok(answer) => {
            let exact = answer.warnings.sampled.is_none();
            Ok(FacetsTotal { spans: scope.note(answer).total(all_spans).count, exact })
        }
        // Blocks without rollups may be too many to scan. The estimate is still an answer.
        Err(error) if error.kind() == ErrorKind::Invalid => Ok(as_counted),
        Err(error) => Err(error),
    }
}

/// The number of spans, and the attributes that divide them best.
async fn count_best(
    scope: &Scope,
    selection: &Pipeline,
    limit: usize,
) -> Result<(u64, Vec<Counts>), QueryError> {
    let selection = scope.narrow(selection.clone());
    let answer =
        scope.engine.value_counts(&scope.caller, selection, scope.range.clone(), scope.estimate).await?;
    let attributes = scope.note(answer);

    // Every span has a name, so the most frequent attribute counts them all.
    let spans = attributes.iter().map(|counts| counts.spans).max().unwrap_or_default();

    compute(move || {
        let candidates =
            attributes.into_iter().map(|counts| Counts::new(counts.attribute, counts.spans, counts.values));
        Ok((spans, ranking::best(candidates.collect(), spans, limit)))
    })
    .await
}

/// The number of spans, and these attributes.
async fn count_named(
    scope: &Scope,
    selection: &Pipeline,
    attributes: Vec<Attribute>,
) -> Result<(u64, Vec<Counts>), QueryError> {
    let mut aggregate = scope.aggregate();
    let all_spans = aggregate.count(selection.clone(), &[]);

    let mut groupings = Vec::new();
    for attribute in attributes {
        let with_attribute = selection.then(&Pipeline::filter([attribute.is_present()]));
        let by_value = aggregate.count(with_attribute.clone(), std::slice::from_ref(&attribute));
        let present = aggregate.count(with_attribute, &[]);
        groupings.push(AttributeGroupings { attribute, by_value, present });
    }

    let read = move |groups: &Groups| {
        let mut facets = Vec::new();
        for AttributeGroupings { attribute, by_value, present } in groupings {
            let values =
                groups.of(by_value).map(|group| (group.value(&attribute), group.total().count)).collect();
            facets.push(Counts::new(attribute, groups.total(present).count, values));
        }
        (groups.total(all_spans).count, facets)
    };
    scope.read(aggregate, read).await
}

/// Counts the values again whose counts may be too low, by the conditions that users would write. Few answers need it.
async fn recount(scope: &Scope, selection: &Pipeline, facets: &mut [Counts]) -> Result<(), QueryError> {
    let mut inexact: Vec<_> = facets.iter_mut().filter(|counts| !counts.exact).collect();
    let groupings_max = RECOUNTED_MAX.min(REPEATED_BYTES_MAX / selection.to_string().len());
    let values_per_facet = groupings_max / inexact.len().max(1);

    let mut aggregate = scope.aggregate();
    let mut recounts = Vec::new();
    for counts in &mut inexact {
        counts.retain(|value| !matches!(value, Literal::Text(text) if text.len() > RECOUNTED_BYTES_MAX));
        counts.truncate(values_per_facet);

        for (value, count) in &mut counts.values {
            let with_value = selection.then(&Pipeline::filter([counts.attribute.equals(value.clone())]));
            recounts.push((aggregate.count(with_value, &[]), count));
        }
    }

    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    let groups = scope.note(answer);
    for (grouping, count) in recounts {
        *count = groups.total(grouping).count;
    }

    for counts in inexact {
        counts.sort();
    }
    Ok(())
}

impl Facet {
    fn of(counts: Counts) -> Self {
        let values = counts.values.into_iter().map(|(value, count)| FacetValue {
            value: value.plain().into_owned(),
            literal: value.to_string(),
            count,
        });
        Self {
            attribute: counts.attribute.to_string(),
            spans: counts.spans,
            values: values.collect(),
            more: counts.more,
        }
    }
}
