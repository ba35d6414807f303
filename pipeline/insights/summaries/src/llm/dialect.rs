//! Finds the attributes of the mapping that the spans of a time have. Later groupings name only these, as each name
//! makes their groups larger.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_query::{Group, QueryError};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Literal, Pipeline};

use super::amount::amount_of;
use super::mapping::{LlmMapping, Meaning};
use crate::Scope;

/// What a call has used.
pub(super) const AMOUNTS: [Meaning; 5] = [
    Meaning::InputTokens,
    Meaning::CachedInputTokens,
    Meaning::CacheWriteTokens,
    Meaning::OutputTokens,
    Meaning::Cost,
];

/// The input of a call, and the parts of it that were read from a cache and written to it.
const INPUTS: [Meaning; 3] = [Meaning::InputTokens, Meaning::CachedInputTokens, Meaning::CacheWriteTokens];

/// A filter compares at most so many combinations of attributes. With more, it selects every call that uses a cache.
const COMPARISONS_MAX: usize = 100;

/// What only calls have, besides amounts.
pub(super) const CALL_MARKERS: [Meaning; 2] = [Meaning::Model, Meaning::Call];

/// The attributes that are in use, in the order of the mapping.
#[derive(Debug, Default)]
pub(super) struct Dialect {
    attributes: BTreeMap<Meaning, Vec<Attribute>>,
    /// Amounts that some spans have as text, as all that come by Zipkin's format or Micrometer, or as JSON.
    texts: Vec<Attribute>,
}

/// An attribute of the mapping.
struct MappedAttribute {
    meaning: Meaning,
    attribute: Attribute,
}

impl Dialect {
    /// Looks for the attributes of calls, and for those of `owner`.
    pub(super) async fn find(
        scope: &Scope,
        mapping: &LlmMapping,
        owner: Option<Meaning>,
        lookback: Duration,
    ) -> Result<Self, QueryError> {
        let mut candidates = Vec::new();
        for meaning in AMOUNTS.into_iter().chain(CALL_MARKERS).chain(owner) {
            for attribute in mapping.attributes(meaning) {
                candidates.push(MappedAttribute { meaning, attribute: attribute.clone() });
            }
        }

        let mut dialect = Self::default();
        let mut used = retain_matched(scope, candidates, Field::is_present, lookback).await?;
        for MappedAttribute { meaning, attribute } in &used {
            dialect.attributes.entry(*meaning).or_default().push(attribute.clone());
        }

        used.retain(|mapped| AMOUNTS.contains(&mapped.meaning));
        let texts = retain_matched(scope, used, has_text, lookback).await?;
        dialect.texts = texts.into_iter().map(|mapped| mapped.attribute).collect();
        Ok(dialect)
    }

    /// The attributes in use that say something. The first that a span has counts.
    pub(super) fn attributes(&self, meaning: Meaning) -> &[Attribute] {
        self.attributes.get(&meaning).map_or(&[], Vec::as_slice)
    }

    /// Whether some spans have this amount as text, so that a query cannot add it up.
    pub(super) fn is_text(&self, amount: &Attribute) -> bool {
        self.texts.contains(amount)
    }

    /// Whether that is so for any amount.
    pub(super) const fn has_texts(&self) -> bool {
        !self.texts.is_empty()
    }

    /// A condition that all spans meet for which [`Self::cache_beside_input`] finds tokens, and few others. None if no
    /// span uses a cache.
    pub(super) fn may_exceed_input(&self) -> Option<FieldExpr> {
        let uses_cache = self.has_any([Meaning::CachedInputTokens, Meaning::CacheWriteTokens])?;
        let inputs = self.attributes(Meaning::InputTokens);
        let cache_sums = self.cache_sums();
        if cache_sums.len() * inputs.len() > COMPARISONS_MAX {
            return Some(uses_cache);
        }

        let mut signs = vec![has_none(inputs)];
        for input in inputs {
            signs.extend(cache_sums.iter().map(|sum| sum.op(BinaryOp::Greater, input.expr())));
        }
        // A query cannot compare amounts that are text.
        signs.extend(self.texts.iter().map(has_text));

        Some(FieldExpr::all([uses_cache, FieldExpr::any(signs)]))
    }

    /// Each way in which a span may have the tokens of its cache: as read, as written, or as the sum of both.
    fn cache_sums(&self) -> Vec<FieldExpr> {
        let reads = self.attributes(Meaning::CachedInputTokens);
        let writes = self.attributes(Meaning::CacheWriteTokens);

        let mut sums: Vec<_> = reads.iter().chain(writes).map(Field::expr).collect();
        for read in reads {
            sums.extend(writes.iter().map(|write| read.op(BinaryOp::Add, write.expr())));
        }
        sums
    }

    /// The attributes whose values [`Self::cache_beside_input`] reads.
    pub(super) fn inputs(&self) -> Vec<Attribute> {
        INPUTS.into_iter().flat_map(|meaning| self.attributes(meaning)).cloned().collect()
    }

    /// The tokens of the cache, if they are more than the input and so cannot be a part of it. Anthropic and Bedrock
    /// count in that way, and some instrumentations pass it on.
    pub(super) fn cache_beside_input(&self, calls: Group<'_>) -> Option<f64> {
        let input = self.amount(calls, Meaning::InputTokens);
        let cache =
            self.amount(calls, Meaning::CachedInputTokens) + self.amount(calls, Meaning::CacheWriteTokens);
        (cache > input).then_some(cache)
    }

    /// What each of these calls has in its first attribute of this meaning; 0 if that is missing or invalid.
    fn amount(&self, calls: Group<'_>, meaning: Meaning) -> f64 {
        let mut values = self.attributes(meaning).iter().map(|attribute| calls.value(attribute));
        let first = values.find(|value| *value != Literal::Nil);
        first.and_then(|value| amount_of(meaning, &value)).unwrap_or_default()
    }

    /// The condition that a span has an attribute of any of these meanings; none if no span does.
    pub(super) fn has_any(&self, meanings: impl IntoIterator<Item = Meaning>) -> Option<FieldExpr> {
        let attributes = meanings.into_iter().flat_map(|meaning| self.attributes(meaning));
        let conditions: Vec<_> = attributes.map(Field::is_present).collect();
        (!conditions.is_empty()).then(|| FieldExpr::any(conditions))
    }
}

/// The condition that a span has none of these attributes.
pub(super) fn has_none(attributes: &[Attribute]) -> FieldExpr {
    FieldExpr::all(attributes.iter().map(Field::is_absent))
}

/// Only a string can be compared with a string.
fn has_text(attribute: &Attribute) -> FieldExpr {
    attribute.op(BinaryOp::NotEqual, "")
}

/// Those of the attributes for which some span meets the condition.
async fn retain_matched(
    scope: &Scope,
    candidates: Vec<MappedAttribute>,
    condition: fn(&Attribute) -> FieldExpr,
    lookback: Duration,
) -> Result<Vec<MappedAttribute>, QueryError> {
    let mut aggregate = scope.aggregate();
    aggregate.lookback = lookback;
    let mut groupings = Vec::new();
    for candidate in &candidates {
        groupings.push(aggregate.count(Pipeline::filter([condition(&candidate.attribute)]), &[]));
    }

    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    let groups = scope.note(answer);

    let mut matched = Vec::new();
    for (candidate, grouping) in candidates.into_iter().zip(groupings) {
        if groups.total(grouping).count > 0 {
            matched.push(candidate);
        }
    }
    Ok(matched)
}
