//! Chooses the attributes that divide spans best, by the counts of their values alone.

use std::cmp::Ordering;

use vivace_model::IndirectSort;
use vivace_traceql_results::FACET_VALUES_MAX;
use vivace_traceql_syntax::ast::Literal;

use super::counts::Counts;

/// These come first, whatever their values.
const PINNED: [&str; 4] = ["resource.service.name", "name", "status", "kind"];
/// It comes next, if it tells more than the service does.
const VERSION: &str = "resource.service.version";
/// A person takes in so many values at a glance. An attribute is worth less if many spans have others.
const TOP_VALUES: usize = 8;
/// Values that are longer on average do not fit into a list.
const TEXT_CHARS_MAX: u64 = 60;
/// A value with so many hexadecimal digits in a row, dashes aside, is an id.
const ID_DIGITS_MIN: usize = 16;
/// An attribute that fewer than one in so many spans have divides nothing.
const RARE_ONE_IN: u64 = 1000;
/// What an attribute is still worth if it mostly follows from another: once for each chosen one of its family.
const CORRELATED_FACTOR: f64 = 0.25;
/// What it is worth that some spans have an attribute and others do not, compared with different values.
const ABSENCE_WEIGHT: f64 = 0.1;

/// An attribute that may still be chosen.
struct Candidate {
    counts: Counts,
    score: f64,
}

/// The best `limit` attributes of `spans` spans, in order.
pub(super) fn best(attributes: Vec<Counts>, spans: u64, limit: usize) -> Vec<Counts> {
    let mut chosen = Vec::new();
    let mut candidates = Vec::new();
    for counts in attributes {
        if pinned_position(&counts).is_some() {
            chosen.push(counts);
        } else if is_useful(&counts, spans) {
            candidates.push(Candidate { score: score(&counts, spans), counts });
        }
    }
    chosen.indirect_sort_by_key(pinned_position);
    chosen.truncate(limit);

    while chosen.len() < limit {
        candidates.retain(|candidate| !chosen.iter().any(|counts| divide_alike(&candidate.counts, counts)));
        candidates.indirect_sort_by(worst_first);
        let Some(Candidate { counts: next, .. }) = candidates.pop() else { break };

        for candidate in &mut candidates {
            if family(&candidate.counts) == family(&next) {
                candidate.score *= CORRELATED_FACTOR;
            }
        }
        chosen.push(next);
    }
    chosen
}

fn pinned_position(counts: &Counts) -> Option<usize> {
    PINNED.iter().position(|name| **name == *counts.attribute.written)
}

/// Of candidates with equal scores, the one with the shortest name is the plainest, and so the best.
fn worst_first(left: &Candidate, right: &Candidate) -> Ordering {
    let name_length = |candidate: &Candidate| candidate.counts.attribute.written.len();
    left.score.total_cmp(&right.score).then(name_length(right).cmp(&name_length(left)))
}

/// Whether it is not rare, no constant, no id, no port, no measurement and no long text.
fn is_useful(counts: &Counts, spans: u64) -> bool {
    if counts.attribute.written.ends_with(".port") {
        return false;
    }

    let values = &counts.values;
    let is_rare = counts.spans * RARE_ONE_IN < spans;
    let is_constant = values.iter().any(|(_, count)| *count == spans);
    let has_too_many_values = counts.more || values.len() > FACET_VALUES_MAX;
    // There are more than two values for every three spans.
    let is_mostly_unique = values.len() > 2 && values.len() as u64 * 3 > counts.spans * 2;

    let chars: u64 = values.iter().map(|(value, count)| value.plain().chars().count() as u64 * count).sum();
    let is_unreadable = chars > TEXT_CHARS_MAX * counts.spans || values.iter().all(|(value, _)| is_id(value));

    !(is_rare || is_constant || has_too_many_values || is_mostly_unique || is_unreadable)
}

fn is_id(value: &Literal) -> bool {
    let text = value.plain();
    let mut runs = text.split(|character: char| !character.is_ascii_hexdigit() && character != '-');
    runs.any(|run| run.bytes().filter(u8::is_ascii_hexdigit).count() >= ID_DIGITS_MIN)
}

/// From 0 to 1: high if it covers many spans, and a few values share them evenly.
fn score(counts: &Counts, spans: u64) -> f64 {
    if *counts.attribute.written == *VERSION {
        return 1.0;
    }

    // An empty string says no more than a missing one.
    let non_empty = counts.values.iter().filter(|(value, _)| !value.plain().is_empty());
    let frequencies: Vec<_> = non_empty.map(|(_, count)| *count as f64).collect();

    let covered = frequencies.iter().sum::<f64>().max(1.0);
    let coverage = covered / spans as f64;
    let top_share = frequencies.iter().take(TOP_VALUES).sum::<f64>() / covered;
    // This is how often two spans that have the attribute differ in it.
    let diversity = 1.0 - frequencies.iter().map(|count| (count / covered).powi(2)).sum::<f64>();

    // A library follows from the service and name.
    let is_library = counts.attribute.written.starts_with("instrumentation");
    let factor = if is_library { CORRELATED_FACTOR } else { 1.0 };

    factor * coverage.sqrt() * top_share.powi(2) * (diversity + ABSENCE_WEIGHT * (1.0 - coverage))
}

/// The namespace of an attribute of the span, such as `http`, or else its scope.
fn family(counts: &Counts) -> Option<&str> {
    let name = &*counts.attribute.written;
    name.strip_prefix("span.").unwrap_or(name).split(['.', ':']).next()
}

/// Whether both have the same counts, and hardly by chance: then they divide the spans in the same way.
fn divide_alike(left: &Counts, right: &Counts) -> bool {
    if !spans_by_value(left).eq(spans_by_value(right)) {
        return false;
    }

    // Unrelated attributes of spans may both divide them evenly.
    let is_even = left.values.len() > 1 && spans_by_value(left).min() == spans_by_value(left).max();
    !is_even || (is_of_resource(left) && is_of_resource(right))
}

fn spans_by_value(counts: &Counts) -> impl Iterator<Item = u64> {
    counts.values.iter().map(|(_, spans)| *spans)
}

fn is_of_resource(counts: &Counts) -> bool {
    counts.attribute.written.starts_with("resource.")
}
