//! Finds the operations and services that have only got another name. A pure function of counts.
//! Guarantee: a name has a successor only if exactly one other name has taken over its requests.

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;

use super::counts::Counts;
use super::moves::follows;
use super::series::{Frame, Series};
use super::shifts::BASELINE_STEPS_MIN;
use crate::name::Name;
use crate::namesakes::ServiceKey;

/// Both names may be in use for so long, during a rollout.
const OVERLAP_MAX: u64 = 30 * MINUTE;
/// Neither may be in use for so long, or for the time of so many requests.
const PAUSE_MAX: u64 = 5 * MINUTE;
const PAUSE_REQUESTS_MAX: f64 = 3.0;
/// The rate of the former name is that of so many steps with requests.
const RATE_STEPS: usize = 20;
/// The successor's requests may differ from the expected ones by this factor, and by so many more.
const RATE_FACTOR_MAX: f64 = 2.0;
const REQUESTS_SLACK: f64 = 2.0;
/// Unrelated operations have these words in common.
const COMMON_WORDS: [&str; 9] = ["api", "delete", "get", "http", "patch", "post", "process", "put", "run"];
const WORD_LETTERS_MIN: usize = 3;

/// Adds the series of each renamed operation to that of its successor. Returns the former name of each successor, and
/// when that was last used.
pub(super) fn join_operations(
    operations: &mut BTreeMap<Name, Series>,
    frame: &Frame,
) -> BTreeMap<Name, (Name, u64)> {
    let shares_a_word = |former: &Name, next: &Name| !words_of(former).is_disjoint(&words_of(next));

    // The oldest first, so that a name may change several times.
    let mut renames = successors(operations, frame, shares_a_word);
    renames.indirect_sort_by_key(|(former, _)| operations[former].active().start);

    let mut formers = BTreeMap::new();
    for (former, next) in renames {
        let series = operations.remove(&former).unwrap_or_default();
        formers.insert(next.clone(), (former, frame.steps.time(series.active().end)));
        operations.entry(next).or_default().absorb(series);
    }
    formers
}

/// The services whose operations have gone on under the name of a new service.
pub(super) fn former_services(counts: &Counts, frame: &Frame) -> BTreeSet<ServiceKey> {
    let has_same_operations = |former: &ServiceKey, next: &ServiceKey| {
        let both = counts.operations.get(former).zip(counts.operations.get(next));
        both.is_some_and(|(former, next)| {
            let shared = next.keys().filter(|operation| former.contains_key(operation)).count();
            2 * shared > next.len()
        })
    };
    let renamed =
        successors(&counts.requests, frame, has_same_operations).into_iter().map(|(former, _)| former);

    // Several services of one name may get their namespaces at once.
    let has_got_namespace = |(service, spans): &(&ServiceKey, &Series)| {
        let took_over = |other: &ServiceKey| {
            counts.spans.get(other).is_some_and(|next| follows(&next.active(), &spans.active(), &frame.steps))
        };
        service.lacks_namespace() && counts.namesakes.named(&service.name).iter().any(took_over)
    };
    renamed.chain(counts.spans.iter().filter(has_got_namespace).map(|(service, _)| service.clone())).collect()
}

/// Pairs of a former name and the next.
fn successors<K: Clone + Ord>(
    all: &BTreeMap<K, Series>,
    frame: &Frame,
    is_alike: impl Fn(&K, &K) -> bool,
) -> Vec<(K, K)> {
    let first_step = all.values().map(|series| series.active().start).min().unwrap_or_default();
    let new: Vec<_> =
        all.iter().filter(|(_, series)| series.active().start >= first_step + BASELINE_STEPS_MIN).collect();

    let mut formers = BTreeMap::<&K, Vec<&K>>::new();
    for (name, series) in all.iter().filter(|(_, series)| series.steps.len() >= BASELINE_STEPS_MIN) {
        let mut candidates =
            new.iter().filter(|(next, of_next)| takes_over(of_next, series, frame) && is_alike(name, next));
        if let (Some((next, _)), None) = (candidates.next(), candidates.next()) {
            formers.entry(next).or_default().push(name);
        }
    }

    let unique = formers.into_iter().filter(|(_, formers)| formers.len() == 1);
    unique.map(|(next, formers)| (formers[0].clone(), next.clone())).collect()
}

/// Whether one series began when another ended, and has about its rate.
fn takes_over(next: &Series, former: &Series, frame: &Frame) -> bool {
    let steps = &frame.steps;
    let start = next.active().start;
    let end = former.active().end;
    let overlap = start..end.saturating_sub(1);
    if next.active().end <= end || steps.nanos(&overlap) > OVERLAP_MAX {
        return false;
    }

    let latest: Vec<_> = former.steps.range(..start).rev().take(RATE_STEPS).map(|(step, _)| *step).collect();
    if latest.len() < BASELINE_STEPS_MIN {
        return false;
    }
    let before = latest[latest.len() - 1]..latest[0];
    let per_nano = former.count(before.clone()) as f64 / steps.nanos(&before) as f64;

    let pause = steps.nanos(&(end..start));
    let is_prompt = pause <= PAUSE_MAX || per_nano * pause as f64 <= PAUSE_REQUESTS_MAX;

    let since = steps.time(start.max(end));
    let after = steps.during(&(since..since + steps.nanos(&before)));
    let expected = per_nano * steps.time(after.end).min(frame.settled).saturating_sub(since) as f64;
    let likely = expected / RATE_FACTOR_MAX - REQUESTS_SLACK..=expected * RATE_FACTOR_MAX + REQUESTS_SLACK;

    // The requests of the last seconds are still arriving.
    let requests = next.count(after.clone()) as f64;
    let is_young = steps.nanos(&after) <= 2 * MINUTE && after.end == steps.len();
    is_prompt && (likely.contains(&requests) || (is_young && requests > *likely.start()))
}

fn words_of(name: &Name) -> BTreeSet<String> {
    let words = name.text.split(|letter: char| !letter.is_alphabetic()).map(str::to_lowercase);
    words.filter(|word| word.len() >= WORD_LETTERS_MIN && !COMMON_WORDS.contains(&word.as_str())).collect()
}
