//! What calls have used, and what that costs.
//! Guarantee: tokens without a price are counted as such, and never as free.

use serde::{Serialize, Serializer};

use super::mapping::{Meaning, Price};

/// Prices are for this many tokens.
const PRICED_TOKENS: f64 = 1e6;
/// Costs are rounded to one in this many, which hides the errors of sums.
const COST_PARTS: f64 = 1e9;

/// The numbers of a group of calls.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Totals {
    /// All calls.
    pub calls: u64,
    /// Calls that failed.
    pub errors: u64,
    /// The tokens of prompts.
    pub input_tokens: u64,
    /// The part of the input tokens that was read from a cache.
    pub cached_input_tokens: u64,
    /// The part that was written to one.
    pub cache_write_tokens: u64,
    /// The tokens of answers.
    pub output_tokens: u64,
    /// None if nothing had a price.
    #[serde(serialize_with = "rounded")]
    pub cost: Option<f64>,
    /// Tokens that are not in the cost.
    pub unpriced_tokens: u64,
}

impl Totals {
    /// An amount of calls. Without `price`, the calls say their cost themselves.
    pub(super) fn of_amount(meaning: Meaning, amount: f64, price: Option<Price>) -> Self {
        let (mut totals, tokens) = (Self::default(), amount as u64);
        let cost = |price: Option<f64>| price.map(|price| amount * price / PRICED_TOKENS);
        match meaning {
            Meaning::InputTokens => totals.input_tokens = tokens,
            Meaning::CachedInputTokens => totals.cached_input_tokens = tokens,
            Meaning::CacheWriteTokens => totals.cache_write_tokens = tokens,
            Meaning::OutputTokens => totals.output_tokens = tokens,
            _ => return Self { cost: Some(amount), ..totals },
        }
        let Some(Price { input, cached_input, cache_write, output }) = price else { return totals };
        if matches!(meaning, Meaning::CachedInputTokens | Meaning::CacheWriteTokens) {
            // They are paid as input, too.
            let own = if meaning == Meaning::CacheWriteTokens { cache_write } else { cached_input };
            return Self { cost: cost(own.zip(input).map(|(own, full)| own - full)), ..totals };
        }
        let cost = cost(if meaning == Meaning::InputTokens { input } else { output });
        Self { cost, unpriced_tokens: if cost.is_none() { tokens } else { 0 }, ..totals }
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (own, other) in [
            (&mut self.calls, other.calls),
            (&mut self.errors, other.errors),
            (&mut self.input_tokens, other.input_tokens),
            (&mut self.cached_input_tokens, other.cached_input_tokens),
            (&mut self.cache_write_tokens, other.cache_write_tokens),
            (&mut self.output_tokens, other.output_tokens),
            (&mut self.unpriced_tokens, other.unpriced_tokens),
        ] {
            *own = own.saturating_add(other);
        }
        self.cost = self.cost.into_iter().chain(other.cost).reduce(|own, other| own + other);
    }

    pub(super) const fn tokens(&self) -> u64 {
        self.input_tokens.saturating_add(self.output_tokens)
    }

    /// Whether it counts anything.
    pub(super) const fn is_used(&self) -> bool {
        self.calls > 0 || self.tokens() > 0 || self.cost.is_some()
    }
}

fn rounded<S: Serializer>(cost: &Option<f64>, serializer: S) -> Result<S::Ok, S::Error> {
    cost.map(|cost| (cost * COST_PARTS).round() / COST_PARTS).serialize(serializer)
}
