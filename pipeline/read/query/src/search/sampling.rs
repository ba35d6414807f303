//! When a metrics query is estimated, and from how much: by its hint `sample`, its cost, and the stored samples.
//! Pure. Does not own: the jobs (`plan`), choosing the traces and weighing them (querier).
//!
//! Only a plan shows how much rollups and indexes leave to scan. So a query makes *attempts*, the most exact first,
//! and gives one up as soon as it would scan too much.

use vivace_digest::samples::TIERS;
use vivace_proto::internal::SampleRate;
use vivace_proto::internal::search::Kind;
use vivace_traceql_results::Omissions;
use vivace_traceql_syntax::ast::{Body, Literal, Query, SAMPLE_HINTS};

use crate::plan::scope::Portion;
use crate::plan::{Inventory, SearchQuery, TierSize};

/// The spans that take about half a second of processor time: as single spans, as full traces, and in `compare()`.
const SINGLE_SPANS_BUDGET: f64 = 4e6;
const FULL_TRACES_BUDGET: f64 = 1.2e6;
const COMPARISON_BUDGET: f64 = 250_000.0;
/// Where counts answer, the scans of their gaps and their tail may have this many times the spans of the budget.
const BESIDE_COUNTS_TIMES: f64 = 4.0;
/// Up to this many spans, no query is estimated.
const EXACT_SPANS_MIN: f64 = 1e6;
/// The scans beside stored samples aim at this share of the budget.
const UNSAMPLED_SHARE: f64 = 0.125;
/// A span that does not match costs less. So if few do, a tier may have this many times the spans of the budget.
const FEW_MATCHES_TIMES: f64 = 2.0;
/// Where no estimate will do, an exact scan may have this many times the spans of the budget.
const LAST_RESORT_TIMES: f64 = 12.0;

/// A larger share than one in N would save little.
const ONE_IN_MIN: u32 = 4;
/// A smaller part of a row group than one in N costs no less, so row groups are skipped instead.
const TRACES_ONE_IN_MAX: u32 = 8;

/// A sample has too few matches if it has fewer than this many in all, or for each step.
const MATCHES_MIN: u64 = 200;
const STEP_MATCHES_MIN: u64 = 100;
/// When a comparison scans more, its rate aims at this many spans of the smaller side.
const SIDE_SPANS_TARGET: u64 = 2 * MATCHES_MIN;

/// An answer does not mention traces that its sample may lack if they have at most this share of all spans.
const NEGLIGIBLE_SHARE: f64 = 0.001;

/// What a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SampleHint {
    /// All traces.
    Exact,
    /// `sample=0.1`: one trace in N.
    Fixed(u32),
    /// `sample=true`: an estimate where a scan would be slow.
    Adaptive,
    /// No hint, and an estimate only in place of a refusal.
    UnlessRefused,
    /// All traces, but the query is given up if the rollups that suit it leave too much to scan.
    IfRolledUp,
}

/// One way to answer a query.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Attempt {
    /// The usual weight of the stored samples that it reads; none: it reads none.
    pub(crate) tier: Option<u32>,
    /// What it reads of the blocks that it scans, and of recent data; none: all.
    pub(crate) rate: Option<SampleRate>,
    /// It is given up if it would scan more; none: it is the last.
    pub(crate) spans_max: Option<f64>,
    /// Whether it is also given up if no counts answer.
    pub(crate) needs_counts: bool,
}

/// Chooses the attempts of a query.
#[derive(Debug)]
pub(crate) struct Sampling<'a> {
    hint: SampleHint,
    search: &'a SearchQuery,
    is_comparison: bool,
    inventory: Inventory,
}

impl SampleHint {
    /// The last such hint of the query. Like any hint, it is ignored if its value means nothing.
    pub(crate) fn of(query: &Query) -> Option<Self> {
        let (_, value) = query.hints.iter().rev().find(|(name, _)| SAMPLE_HINTS.contains(&name.as_str()))?;

        Some(match value {
            Literal::Bool(true) => Self::Adaptive,
            Literal::Float(share) if *share > 0.0 => match share.recip().round() as u32 {
                0 | 1 => Self::Exact,
                one_in => Self::Fixed(one_in),
            },
            _ => Self::Exact,
        })
    }
}

impl Attempt {
    /// It comes before all others: counts are exact, and cheaper than a sample.
    pub(crate) fn beside_counts(search: &SearchQuery) -> Self {
        let budget = if search.full_traces { FULL_TRACES_BUDGET } else { SINGLE_SPANS_BUDGET };
        Self { spans_max: Some(BESIDE_COUNTS_TIMES * budget), needs_counts: true, ..Self::default() }
    }

    /// The search that makes it.
    pub(crate) fn search(&self, original: &SearchQuery) -> SearchQuery {
        let mut search = original.clone();
        if let Some(spans_max) = self.spans_max {
            search.portion = Portion::Attempt { spans_max, needs_counts: self.needs_counts, tier: self.tier };
        }
        if let Some(Kind::Series(kind)) = &mut search.search.kind {
            kind.sample = self.rate;
        }
        search
    }

    /// Whether it may scan any number of spans, although another attempt follows.
    pub(crate) fn is_bounded_only_by_time(&self) -> bool {
        self.spans_max.is_some_and(f64::is_infinite)
    }

    /// Makes it an estimate, if it would read all traces.
    pub(crate) fn thin_out(&mut self) {
        if self.one_in().is_none() {
            self.rate = rounded_rate(TRACES_ONE_IN_MAX.into());
        }
    }

    /// The highest weight of a trace; none if the answer is exact.
    pub(crate) fn one_in(&self) -> Option<u64> {
        self.tier.map(u64::from).max(self.rate.map(SampleRate::one_in))
    }
}

impl<'a> Sampling<'a> {
    pub(crate) fn new(
        hint: SampleHint,
        query: &Query,
        search: &'a SearchQuery,
        inventory: Inventory,
    ) -> Self {
        let is_comparison = matches!(&query.body, Body::Metrics(metrics) if metrics.is_comparison());
        Self { hint, search, is_comparison, inventory }
    }

    /// The attempts in their order.
    pub(crate) fn attempts(&self) -> Vec<Attempt> {
        let exact_within = |spans_max| Attempt { spans_max: Some(spans_max), ..Attempt::default() };
        let suits_counts = self.search.counted_with(&[]).is_ok();
        let suits = &self.search.suits;
        let mut attempts = Vec::new();

        match self.hint {
            SampleHint::IfRolledUp if suits_counts => {
                return vec![exact_within(
                    self.inventory.unsampled_spans + LAST_RESORT_TIMES * self.budget(),
                )];
            }
            SampleHint::Exact | SampleHint::IfRolledUp => return vec![Attempt::default()],
            SampleHint::Fixed(one_in) => {
                // Few spans are scanned, so that the answer is exact also before they are counted.
                if suits_counts {
                    attempts.push(exact_within(self.exact_spans_max()));
                }
                attempts.extend(self.fixed_attempts(one_in));
                return attempts;
            }
            SampleHint::Adaptive => attempts.push(exact_within(self.exact_spans_max() + self.pruned_spans())),
            SampleHint::UnlessRefused => attempts.push(exact_within(f64::INFINITY)),
        }

        if self.inventory.has_samples() {
            // Where only the newest blocks are too many, rollups still answer for all others.
            if suits_counts && self.unsampled_rate().is_some() {
                attempts.push(self.beside_digests(None));
            }

            let tiers = &self.inventory.tiers;
            // Few spans fail, so error groups would go on to the denser tier anyway.
            let budgets = if suits.counts_errors() { FEW_MATCHES_TIMES } else { 1.0 };
            let affordable = tiers.iter().find(|tier| tier.spans <= budgets * self.budget());
            attempts.push(self.beside_digests(Some(*affordable.unwrap_or(&tiers[TIERS.len() - 1]))));
        }

        let target_spans = self.exact_spans_max() / f64::from(ONE_IN_MIN);
        let rate = rounded_rate((self.inventory.spans / target_spans) as u64);
        attempts.push(Attempt { rate, ..Attempt::default() });
        attempts
    }

    /// An attempt that reads more than the `used` one, if that has found too few spans. `matches` is its estimate of
    /// all matching spans, or of the smaller side of a comparison.
    pub(crate) fn denser(&self, used: &Attempt, matches: u64) -> Option<Attempt> {
        let one_in = used.one_in()?;
        if matches!(self.hint, SampleHint::Fixed(_)) || matches / one_in >= self.matches_min() {
            return None;
        }

        if let Some(used_tier) = used.tier {
            let is_affordable = |tier: &&TierSize| tier.spans <= FEW_MATCHES_TIMES * self.budget();
            return match self.inventory.tiers.iter().find(is_affordable) {
                Some(densest) if densest.one_in < used_tier => Some(self.beside_digests(Some(*densest))),
                _ => self.last_resort(),
            };
        }

        // A comparison with an empty side would say nothing, so it may take longer. That side may be just too small
        // for the rate.
        let side_spans = matches.max(one_in);
        let rate = rounded_rate(side_spans / SIDE_SPANS_TARGET);
        self.is_comparison.then_some(Attempt { rate, ..Attempt::default() })
    }

    /// The same for an aggregate, of whose largest grouping the sample has so many spans. Its totals matter most, so
    /// thin steps are no reason for an exact scan.
    pub(crate) fn denser_for_totals(&self, used: &Attempt, sampled_spans: u64) -> Option<Attempt> {
        let denser = self.denser(used, sampled_spans.saturating_mul(used.one_in()?))?;
        (denser.one_in().is_some() || sampled_spans < MATCHES_MIN).then_some(denser)
    }

    pub(crate) const fn is_comparison(&self) -> bool {
        self.is_comparison
    }

    /// What the stored samples of an attempt lack.
    pub(crate) fn omissions(&self, attempt: &Attempt) -> Omissions {
        let position = self.inventory.tiers.iter().position(|tier| Some(tier.one_in) == attempt.tier);
        let Some(position) = position else {
            let is_beside_rollups = *attempt == self.beside_digests(None);
            let counted_until = self.inventory.unsampled_since.filter(|_| is_beside_rollups);
            return Omissions { counted_until, ..Omissions::default() };
        };

        // A sampled scan misses rare traces like any. And a rare full trace may not match without its other fragments.
        let has_rare_traces = attempt.rate.is_none() && !self.search.full_traces;
        let stored = self.inventory.omissions[position];
        Omissions {
            ordinary: stored.ordinary.filter(|_| has_rare_traces),
            is_masked: self.search.caller.is_masked(),
            ..stored
        }
    }

    /// Whether the samples of an attempt may lack so many spans of large traces that whole series are missing.
    pub(crate) fn lacks_traces(&self, attempt: &Attempt) -> bool {
        let Some(one_in) = attempt.tier else { return false };
        self.omissions(attempt).vanishing_spans(one_in.into(), None) > NEGLIGIBLE_SHARE * self.inventory.spans
    }

    /// An exact scan, unless it is far beyond the budget. A sampled scan would lose the rare traces that tiers have.
    fn last_resort(&self) -> Option<Attempt> {
        let spans_max = LAST_RESORT_TIMES * self.budget();
        let is_allowed = self.hint == SampleHint::Adaptive && self.inventory.spans <= spans_max;
        is_allowed.then_some(Attempt { spans_max: Some(spans_max), ..Attempt::default() })
    }

    /// A stored tier that is at least as dense as the hint asks for, and a scan at its rate.
    fn fixed_attempts(&self, one_in: u32) -> Vec<Attempt> {
        let rate = Some(SampleRate { traces_one_in: one_in, row_groups_one_in: 1 });
        let mut attempts = Vec::new();

        if let Some(position) = TIERS.iter().rposition(|tier| *tier <= one_in)
            && self.inventory.has_samples()
        {
            let stored = self.beside_digests(Some(self.inventory.tiers[position]));
            attempts.push(Attempt { rate: stored.rate.and(rate), ..stored });
        }
        attempts.push(Attempt { rate, ..Attempt::default() });
        attempts
    }

    /// Reads a tier, or else rollups, and scans what has no digest. It may scan a little more, in place of a few gaps.
    fn beside_digests(&self, tier: Option<TierSize>) -> Attempt {
        Attempt {
            tier: tier.map(|tier| tier.one_in),
            rate: self.unsampled_rate(),
            spans_max: Some(self.inventory.unsampled_spans + self.exact_spans_max()),
            needs_counts: false,
        }
    }

    fn unsampled_rate(&self) -> Option<SampleRate> {
        rounded_rate((self.inventory.unsampled_spans / (UNSAMPLED_SHARE * self.budget())) as u64)
    }

    /// The spans of the newest blocks, if the query may be for a rare value. Their filters rule most of them out, and
    /// a sample would miss the value.
    fn pruned_spans(&self) -> f64 {
        let Inventory { spans, unsampled_spans, .. } = self.inventory;
        if self.search.suits.index.is_ok() && unsampled_spans < spans / 2.0 { unsampled_spans } else { 0.0 }
    }

    fn exact_spans_max(&self) -> f64 {
        self.budget().max(EXACT_SPANS_MIN)
    }

    const fn budget(&self) -> f64 {
        if self.is_comparison {
            COMPARISON_BUDGET
        } else if self.search.full_traces {
            FULL_TRACES_BUDGET
        } else {
            SINGLE_SPANS_BUDGET
        }
    }

    fn matches_min(&self) -> u64 {
        match &self.search.search.kind {
            Some(Kind::Series(kind)) if !self.is_comparison => {
                MATCHES_MIN.max(STEP_MATCHES_MIN * u64::from(kind.intervals))
            }
            _ => MATCHES_MIN,
        }
    }
}

/// A rate that reads at least one trace in `one_in_max`; none if sampling would save little.
fn rounded_rate(one_in_max: u64) -> Option<SampleRate> {
    // A power of two mostly stays the same while the range moves, so cached results of blocks stay valid.
    let exponent = one_in_max.checked_ilog2()?.min(u32::BITS - 1);
    let one_in = 1_u32 << exponent;
    if one_in < ONE_IN_MIN {
        return None;
    }

    let traces_one_in = one_in.min(TRACES_ONE_IN_MAX);
    Some(SampleRate { traces_one_in, row_groups_one_in: one_in / traces_one_in })
}

#[cfg(test)]
mod tests;
