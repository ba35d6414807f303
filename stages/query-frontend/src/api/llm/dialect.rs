//! Finds the attributes of the mapping that the spans of a time have. Later scans name only these, as each name makes
//! their series larger.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::Literal;

use super::amount::amount_of;
use crate::QueryError;
use crate::api::common::summaries::scanner::{Scan, Scanner};
use crate::llm_mapping::{LlmMapping, Meaning};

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

/// Pipelines of a scan that looks for attributes. Each repeats the caller's mask, and a query has limits.
const PIPELINES_MAX: usize = 28;

/// Combinations of attributes that a filter compares. With more, every call that uses a cache is looked at.
const COMPARISONS_MAX: usize = 100;

const IS_TEXT: &str = "!= \"\"";

/// What else only calls have.
pub(super) const MARKS: [Meaning; 2] = [Meaning::Model, Meaning::Call];

/// The attributes that are in use, in the order of the mapping.
#[derive(Debug, Default)]
pub(super) struct Dialect {
    attributes: BTreeMap<Meaning, Vec<String>>,
    /// Amounts that some spans have as text, as all that come by Zipkin's format or Micrometer, or as JSON.
    texts: Vec<String>,
}

impl Dialect {
    /// Looks for the attributes of calls, and for those of `owner`.
    pub(super) async fn find(
        scanner: &Scanner,
        mapping: &LlmMapping,
        owner: Option<Meaning>,
        range: Range<u64>,
    ) -> Result<Self, QueryError> {
        let mut names = Vec::new();
        for meaning in AMOUNTS.into_iter().chain(MARKS).chain(owner) {
            names.extend(mapping.attributes(meaning).iter().map(|name| (meaning, name.clone())));
        }
        let (mut used, mut dialect) = (passing(scanner, names, "!= nil", &range).await?, Self::default());
        for (meaning, name) in &used {
            dialect.attributes.entry(*meaning).or_default().push(name.clone());
        }
        used.retain(|(meaning, _)| AMOUNTS.contains(meaning));
        let texts = passing(scanner, used, IS_TEXT, &range).await?;
        Ok(Self { texts: texts.into_iter().map(|(_, name)| name).collect(), ..dialect })
    }

    pub(super) fn attributes(&self, meaning: Meaning) -> &[String] {
        self.attributes.get(&meaning).map_or(&[], Vec::as_slice)
    }

    /// Whether some spans have this amount as text, so that a query cannot add it up.
    pub(super) fn is_text(&self, amount: &String) -> bool {
        self.texts.contains(amount)
    }

    /// A condition that all spans meet for which [`Self::beside_input`] finds tokens, and few others. None if no span
    /// uses a cache.
    pub(super) fn may_exceed_input(&self) -> Option<String> {
        let cached = self.any([Meaning::CachedInputTokens, Meaning::CacheWriteTokens])?;
        let [inputs, reads, writes] = INPUTS.map(|meaning| self.attributes(meaning));
        let both = reads.iter().flat_map(|read| writes.iter().map(move |write| format!("{read} + {write}")));
        let sums: Vec<_> = reads.iter().chain(writes).cloned().chain(both).collect();
        if sums.len() * inputs.len() > COMPARISONS_MAX {
            return Some(cached);
        }
        let exceeds =
            inputs.iter().flat_map(|input| sums.iter().map(move |sum| format!(" || {sum} > {input}")));
        let texts = self.texts.iter().map(|name| format!(" || {name} {IS_TEXT}"));
        Some(format!("{cached} && ((true{}){})", lacks(inputs), exceeds.chain(texts).collect::<String>()))
    }

    /// The attributes whose values [`Self::beside_input`] reads.
    pub(super) fn inputs(&self) -> Vec<&str> {
        INPUTS.into_iter().flat_map(|meaning| self.attributes(meaning)).map(String::as_str).collect()
    }

    /// The tokens of the cache, if they are more than the input and so cannot be a part of it. Anthropic and Bedrock
    /// count in that way, and some instrumentations pass it on.
    pub(super) fn beside_input(&self, mut values: &[Literal]) -> Option<f64> {
        let amounts = INPUTS.map(|meaning| {
            let own = values.split_off(..self.attributes(meaning).len())?;
            amount_of(meaning, own.iter().find(|value| **value != Literal::Nil)?)
        });
        let [input, read, written] = amounts.map(Option::unwrap_or_default);
        (read + written > input).then_some(read + written)
    }

    pub(super) const fn has_texts(&self) -> bool {
        !self.texts.is_empty()
    }

    /// The condition that a span says any of these; none if no span does.
    pub(super) fn any(&self, meanings: impl IntoIterator<Item = Meaning>) -> Option<String> {
        let names = meanings.into_iter().flat_map(|meaning| self.attributes(meaning));
        let conditions: Vec<_> = names.map(|name| format!("{name} != nil")).collect();
        (!conditions.is_empty()).then(|| format!("({})", conditions.join(" || ")))
    }
}

/// What follows a condition to say that a span has none of these attributes.
pub(super) fn lacks(names: &[String]) -> String {
    names.iter().map(|name| format!(" && {name} = nil")).collect()
}

/// Those of the attributes for which some span passes the test.
async fn passing(
    scanner: &Scanner,
    names: Vec<(Meaning, String)>,
    test: &str,
    range: &Range<u64>,
) -> Result<Vec<(Meaning, String)>, QueryError> {
    let (spans, mut passed) = (scanner.spans("{ }").await?, Vec::new());
    for names in names.chunks(PIPELINES_MAX) {
        let (mut scan, names) = (Scan::default(), names.to_vec());
        for (_, name) in &names {
            scan.add(&spans.and(&format!("{name} {test}")), "count_over_time()");
        }
        let finish = move |merger: &SeriesMerger| {
            let found = names.into_iter().enumerate().filter(|(pipeline, _)| merger.spans(*pipeline) > 0);
            found.map(|(_, name)| name).collect::<Vec<_>>()
        };
        passed.extend(scanner.run_part(scan, range.clone(), finish).await?);
    }
    Ok(passed)
}
