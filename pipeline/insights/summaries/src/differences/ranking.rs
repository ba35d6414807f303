//! Ranks attributes by how well their values distinguish selected spans from the others. A pure function of counts.
//! Owns: what cannot be a cause, the test of significance, and the order.

use std::collections::BTreeMap;

use vivace_api::differences::{Difference, Sides, ValueCount};
use vivace_model::IndirectSort;
use vivace_suggestions::names::key;
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Target, Visit};

/// A difference lists at most so many values.
const VALUES_MAX: usize = 4;
/// The least difference of two shares that is reported.
const GAP_MIN: f64 = 0.02;
/// The same for an attribute that looks like an id. It is a cause only if many spans share a value, such as a customer.
const ID_GAP_MIN: f64 = 0.1;
/// The G statistic that chance reaches for one value in a thousand.
const SIGNIFICANT: f64 = 10.83;
/// What the score of a difference counts if it is more likely a consequence than a cause.
const WEAK_FACTOR: f64 = 0.5;

/// The endings of attributes that identify a connection, a thread or a single request.
const INCIDENTAL: [&str; 8] = [
    ".port",
    ".thread.id",
    ".trace.id",
    ".span.id",
    ".request.id",
    ".correlation.id",
    ".message.id",
    ".offset",
];
/// The endings of attributes that say whether a span has failed.
const OUTCOMES: [&str; 4] = [".status.code", ".status.text", ".http.status", ".error.type"];
/// These describe a span's place in its trace. Parents fail and wait with their children, so they count half.
const STRUCTURAL: [&str; 4] = ["kind", "span:childCount", "instrumentation:name", "instrumentation:version"];
/// The endings of attributes that mostly follow from the operation or from its outcome. They count half, too.
const DERIVED: [&str; 11] = [
    ".error.type",
    ".url",
    ".url.full",
    ".url.path",
    ".http.target",
    ".content.length",
    ".body.size",
    ".exception.stacktrace",
    ".exception.escaped",
    ".process.pid",
    ".thread.name",
];
/// The endings of attributes that come first among those with equal scores. A new version also has new pods.
const FAMILIAR: [&str; 11] = [
    ".service.name",
    ".deployment.environment.name",
    ".deployment.environment",
    ".service.version",
    ".pod.name",
    ".host.name",
    ".instance.id",
    ".zone",
    ".customer.id",
    ".tenant.id",
    ".user.id",
];

/// How well people know an attribute. Of those with equal scores, the best known comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Familiarity {
    /// It is the name of the service, which comes before everything.
    Service,
    /// It is the span's name or status message.
    Description,
    /// It has the ending with this index in [`FAMILIAR`].
    Listed(usize),
    /// It is the name of something else.
    OtherName,
    Other,
}

/// How often an attribute and its values occur.
#[derive(Debug, Default)]
pub struct AttributeCounts {
    /// The spans that have the attribute.
    pub total: Sides,
    /// The most frequent values of either side.
    pub values: Vec<ValueCount>,
    /// Whether the counts of values may be too low.
    pub truncated: bool,
    /// Its own, if it was counted in fewer spans than the other attributes.
    pub weights: Option<SpanWeights>,
}

impl AttributeCounts {
    /// The counts of an attribute that all spans have, scaled to `all` of them. They were read with these weights.
    /// None if a side lacks it.
    pub(super) fn standing_for(mut self, all: Sides, weights: SpanWeights) -> Option<Self> {
        if self.total.selected == 0 || self.total.others == 0 {
            return None;
        }

        let selected = all.selected as f64 / self.total.selected as f64;
        let others = all.others as f64 / self.total.others as f64;
        for ValueCount { spans, .. } in &mut self.values {
            spans.selected = (spans.selected as f64 * selected).round() as u64;
            spans.others = (spans.others as f64 * others).round() as u64;
        }

        let weights = SpanWeights { selected: weights.selected * selected, others: weights.others * others };
        Some(Self { total: all, weights: Some(weights), ..self })
    }
}

/// How many spans each one that was read stands for, on each side. Only those that were read are evidence.
#[derive(Clone, Copy, Debug)]
pub struct SpanWeights {
    /// In the selection.
    pub selected: f64,
    /// In the baseline.
    pub others: f64,
}

impl SpanWeights {
    /// All spans were read.
    pub const EXACT: Self = Self { selected: 1.0, others: 1.0 };

    /// The spans that were read for these counts.
    fn evidence(self, spans: Sides) -> Evidence {
        Evidence {
            selected: spans.selected as f64 / self.selected,
            others: spans.others as f64 / self.others,
        }
    }
}

/// Numbers of spans that were read. Those of an estimate have fractions.
#[derive(Clone, Copy)]
struct Evidence {
    selected: f64,
    others: f64,
}

impl Evidence {
    fn sum(self) -> f64 {
        self.selected + self.others
    }
}

/// The attributes that differ, the likeliest cause first. `all` counts all spans; `selection` has selected them.
pub fn rank(
    attributes: BTreeMap<String, AttributeCounts>,
    all: Sides,
    weights: SpanWeights,
    selection: FieldExpr,
) -> Vec<Difference> {
    if all.selected == 0 || all.others == 0 {
        return Vec::new();
    }

    let selected_by: Vec<_> = selection.attributes().collect();
    let mut ranked = Vec::new();
    for (name, counts) in attributes {
        let is_candidate =
            !ends_with(&name, &INCIDENTAL) && !selected_by.iter().any(|by| restates(&name, by));
        if is_candidate && let Some(difference) = difference(name, counts, all, weights) {
            ranked.push(difference);
        }
    }

    ranked.indirect_sort_by(|left, right| {
        let by_score = weighted_score(right, all).total_cmp(&weighted_score(left, all));
        by_score.then_with(|| familiarity(&left.attribute).cmp(&familiarity(&right.attribute)))
    });
    fold_alike(ranked)
}

/// The score of the value that differs most, or less if the attribute is hardly a cause.
fn weighted_score(difference: &Difference, all: Sides) -> f64 {
    let Difference { attribute, values, .. } = difference;
    let first = &values[0];

    let differs_by_presence = first.literal.is_none();
    let is_weak =
        STRUCTURAL.contains(&attribute.as_str()) || ends_with(attribute, &DERIVED) || differs_by_presence;
    let factor = if is_weak { WEAK_FACTOR } else { 1.0 };
    score(first.spans, all) * factor
}

fn familiarity(attribute: &str) -> Familiarity {
    if matches!(attribute, "name" | "statusMessage") {
        return Familiarity::Description;
    }

    match FAMILIAR.iter().position(|ending| ends_with(attribute, &[ending])) {
        Some(0) => Familiarity::Service,
        Some(index) => Familiarity::Listed(index),
        None if attribute.to_lowercase().ends_with("name") => Familiarity::OtherName,
        None => Familiarity::Other,
    }
}

/// Puts each difference below the first one whose first value has the same counts.
fn fold_alike(ranked: Vec<Difference>) -> Vec<Difference> {
    let mut folded: Vec<Difference> = Vec::new();
    for difference in ranked {
        match folded.iter_mut().find(|first| first.values[0].spans == difference.values[0].spans) {
            Some(first) => first.alike.push(difference),
            None => folded.push(difference),
        }
    }
    folded
}

/// Whether the attribute `name` only repeats that spans were selected by `by`.
fn restates(name: &str, by: &Attribute) -> bool {
    if !by.is_own() {
        return false;
    }

    let is_same = match &by.target {
        Target::Intrinsic(intrinsic) => Intrinsic::from_name(name) == Some(*intrinsic),
        Target::Unscoped(key) => name.split_once('.').is_some_and(|(_, unscoped)| unscoped == &**key),
        scoped => scoped.to_string() == name,
    };
    let is_by_role = matches!(by.target, Target::Intrinsic(Intrinsic::Outcome | Intrinsic::Origin));
    is_same || ((is_by_role || is_outcome(key(by))) && is_outcome(name))
}

fn is_outcome(name: &str) -> bool {
    name == "status" || ends_with(name, &OUTCOMES)
}

/// Whether the last words of a name are one of these endings, whatever separates them.
fn ends_with(name: &str, endings: &[&str]) -> bool {
    let words = format!(".{name}").to_lowercase().replace(['_', '-'], ".");
    endings.iter().any(|ending| words.ends_with(ending))
}

/// The values of an attribute that differ, or else its presence. None if nothing differs.
fn difference(
    attribute: String,
    counts: AttributeCounts,
    all: Sides,
    weights: SpanWeights,
) -> Option<Difference> {
    let weights = counts.weights.unwrap_or(weights);
    let AttributeCounts { total, mut values, truncated, .. } = counts;

    let listed_spans: u64 = values.iter().map(|value| sum(value.spans)).sum();
    let has_unlisted_values = listed_spans < sum(total);
    let looks_like_id = listed_spans < sum(total) / 2;
    let gap_min = if looks_like_id { ID_GAP_MIN } else { GAP_MIN };

    values.retain(|value| {
        // A missing message only repeats that the span has not failed.
        let is_no_message = attribute == "statusMessage" && value.text.is_empty();
        let is_unique = has_unlisted_values && is_at_most_one(weights.evidence(value.spans).sum());
        !is_no_message && !is_unique && differs(value.spans, all, weights, gap_min)
    });
    if values.is_empty() {
        if !differs(total, all, weights, gap_min) {
            return None;
        }
        values.push(ValueCount { text: "any value".into(), literal: None, spans: total });
    }

    values.indirect_sort_by(|left, right| score(right.spans, all).total_cmp(&score(left.spans, all)));
    values.truncate(VALUES_MAX);
    Some(Difference { attribute, values, everywhere: total == all, truncated, alike: Vec::new() })
}

const fn sum(spans: Sides) -> u64 {
    spans.selected + spans.others
}

/// The share among the selected spans minus the share among the others.
fn gap(spans: Sides, all: Sides) -> f64 {
    spans.selected as f64 / all.selected as f64 - spans.others as f64 / all.others as f64
}

/// What the selected spans have says more about them than what they lack, which counts half.
fn score(spans: Sides, all: Sides) -> f64 {
    let gap = gap(spans, all);
    gap.max(-gap / 2.0)
}

/// Whether the shares of both sides differ by at least `gap_min`, and hardly by chance.
fn differs(spans: Sides, all: Sides, weights: SpanWeights, gap_min: f64) -> bool {
    let gap = gap(spans, all);
    let hits = weights.evidence(spans);
    let all = weights.evidence(all);

    // One span among several is no pattern, however rare its value is.
    let is_single = is_at_most_one(hits.selected) && !is_at_most_one(all.selected) && gap > 0.0;

    !is_single && gap.abs() >= gap_min && g_statistic(hits, all) >= SIGNIFICANT
}

fn is_at_most_one(spans: f64) -> bool {
    spans.round() <= 1.0
}

/// The statistic of a G-test. A z-test would take a few spans with a rare value for significant.
fn g_statistic(hits: Evidence, all: Evidence) -> f64 {
    let separate = log_likelihood(hits.selected, all.selected) + log_likelihood(hits.others, all.others);
    let pooled = log_likelihood(hits.sum(), all.sum());
    2.0 * (separate - pooled)
}

/// The log-likelihood of `hits` among `all`, if their share is the true probability.
fn log_likelihood(hits: f64, all: f64) -> f64 {
    let term = |count: f64| if count > 0.0 { count * (count / all).ln() } else { 0.0 };
    term(hits) + term(all - hits)
}
