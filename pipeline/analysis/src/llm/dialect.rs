//! Finds the attributes of the mapping that the spans of a time have. Later groupings name only these, as each name
//! makes their groups larger.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_query::{Group, QueryError};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Literal, Pipeline};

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

/// Combinations of attributes that a filter compares. With more, every call that uses a cache is looked at.
const COMPARISONS_MAX: usize = 100;

/// What else only calls have.
pub(super) const MARKS: [Meaning; 2] = [Meaning::Model, Meaning::Call];

/// The attributes that are in use, in the order of the mapping.
#[derive(Debug, Default)]
pub(super) struct Dialect {
    attributes: BTreeMap<Meaning, Vec<Attribute>>,
    /// Amounts that some spans have as text, as all that come by Zipkin's format or Micrometer, or as JSON.
    texts: Vec<Attribute>,
}

impl Dialect {
    /// Looks for the attributes of calls, and for those of `owner`.
    pub(super) async fn find(
        scope: &Scope,
        mapping: &LlmMapping,
        owner: Option<Meaning>,
        lookback: Duration,
    ) -> Result<Self, QueryError> {
        let mut names = Vec::new();
        for meaning in AMOUNTS.into_iter().chain(MARKS).chain(owner) {
            names.extend(mapping.attributes(meaning).iter().map(|name| (meaning, name.clone())));
        }
        let (mut used, mut dialect) =
            (passing(scope, names, Field::is_present, lookback).await?, Self::default());
        for (meaning, name) in &used {
            dialect.attributes.entry(*meaning).or_default().push(name.clone());
        }
        used.retain(|(meaning, _)| AMOUNTS.contains(meaning));
        let texts = passing(scope, used, has_text, lookback).await?;
        Ok(Self { texts: texts.into_iter().map(|(_, name)| name).collect(), ..dialect })
    }

    pub(super) fn attributes(&self, meaning: Meaning) -> &[Attribute] {
        self.attributes.get(&meaning).map_or(&[], Vec::as_slice)
    }

    /// Whether some spans have this amount as text, so that a query cannot add it up.
    pub(super) fn is_text(&self, amount: &Attribute) -> bool {
        self.texts.contains(amount)
    }

    /// A condition that all spans meet for which [`Self::beside_input`] finds tokens, and few others. None if no span
    /// uses a cache.
    pub(super) fn may_exceed_input(&self) -> Option<FieldExpr> {
        let cached = self.any([Meaning::CachedInputTokens, Meaning::CacheWriteTokens])?;
        let [inputs, reads, writes] = INPUTS.map(|meaning| self.attributes(meaning));
        let both = reads
            .iter()
            .flat_map(|read| writes.iter().map(move |write| read.op(BinaryOp::Add, write.expr())));
        let sums: Vec<_> = reads.iter().chain(writes).map(Field::expr).chain(both).collect();
        if sums.len() * inputs.len() > COMPARISONS_MAX {
            return Some(cached);
        }
        let exceeds =
            inputs.iter().flat_map(|input| sums.iter().map(|sum| sum.op(BinaryOp::Greater, input.expr())));
        let reasons = [lacks(inputs)].into_iter().chain(exceeds).chain(self.texts.iter().map(has_text));
        Some(FieldExpr::all([cached, FieldExpr::any(reasons)]))
    }

    /// The attributes whose values [`Self::beside_input`] reads.
    pub(super) fn inputs(&self) -> Vec<Attribute> {
        INPUTS.into_iter().flat_map(|meaning| self.attributes(meaning)).cloned().collect()
    }

    /// The tokens of the cache, if they are more than the input and so cannot be a part of it. Anthropic and Bedrock
    /// count in that way, and some instrumentations pass it on.
    pub(super) fn beside_input(&self, calls: Group<'_>) -> Option<f64> {
        let amounts = INPUTS.map(|meaning| {
            let mut values = self.attributes(meaning).iter().map(|attribute| calls.value(attribute));
            amount_of(meaning, &values.find(|value| *value != Literal::Nil)?)
        });
        let [input, read, written] = amounts.map(Option::unwrap_or_default);
        (read + written > input).then_some(read + written)
    }

    pub(super) const fn has_texts(&self) -> bool {
        !self.texts.is_empty()
    }

    /// The condition that a span says any of these; none if no span does.
    pub(super) fn any(&self, meanings: impl IntoIterator<Item = Meaning>) -> Option<FieldExpr> {
        let names = meanings.into_iter().flat_map(|meaning| self.attributes(meaning));
        let conditions: Vec<_> = names.map(Field::is_present).collect();
        (!conditions.is_empty()).then(|| FieldExpr::any(conditions))
    }
}

/// The condition that a span has none of these attributes.
pub(super) fn lacks(names: &[Attribute]) -> FieldExpr {
    FieldExpr::all(names.iter().map(Field::is_absent))
}

fn has_text(attribute: &Attribute) -> FieldExpr {
    attribute.op(BinaryOp::NotEqual, "")
}

/// Those of the attributes for which some span passes the test.
async fn passing(
    scope: &Scope,
    names: Vec<(Meaning, Attribute)>,
    test: fn(&Attribute) -> FieldExpr,
    lookback: Duration,
) -> Result<Vec<(Meaning, Attribute)>, QueryError> {
    let mut aggregate = scope.aggregate();
    aggregate.lookback = lookback;
    let spans: Vec<_> =
        names.iter().map(|(_, name)| aggregate.count(Pipeline::filter([test(name)]), &[])).collect();
    let groups = scope.note(scope.engine.aggregate(&scope.caller, aggregate).await?);
    Ok(names
        .into_iter()
        .zip(spans)
        .filter(|(_, it)| groups.total(*it).count > 0)
        .map(|(name, _)| name)
        .collect())
}
