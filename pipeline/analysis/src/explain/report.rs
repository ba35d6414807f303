//! Makes the answer from two samples: which candidates are reported and in what order, the suspects, the headline.

use std::collections::{BTreeMap, HashSet};

use vivace_api::explain::{Example, Explanation, Finding, FindingKind, Side, Suspect, Verdict};
use vivace_model::counted;
use vivace_query::Sample;
use vivace_traceql::ast::Query;

use super::candidate::{Candidate, Groups};
use super::question::{Question, Selection};
use super::requests::{BEFORE, NOW, Requests, Shaped};
use super::statistics::{Observation, REQUESTS_MIN, SIGNIFICANT, Shift, is_enough, quantile, ratio};
use super::tree::Tree;
use super::{calls, errors, queries, silence, time, traffic, who, words};

const FINDINGS_MAX: usize = 8;
/// Findings that may be chance fill the list up to this length, if they have this score and impact.
const DOUBTFUL_MAX: usize = 3;
const SCORE_MIN: f64 = 2.0;
const IMPACT_MIN: f64 = 0.02;
const SUSPECTS_MAX: usize = 10;
/// A finding of this score and impact is the headline even if it rests on too few requests.
const LIKELY: (f64, f64) = (3.0, 0.1);

/// `samples` are those of the question's selections.
pub(super) fn report(question: &Question, samples: &[Sample], is_masked: bool) -> Explanation {
    let sides = samples.iter().enumerate();
    let traces: Vec<_> = sides
        .flat_map(|(side, it)| it.traces.iter().map(move |trace| Shaped::new(it, trace, side)))
        .collect();
    let (requests, selections) = (&Requests::new(question, &traces, is_masked), question.selections());
    let mut candidates = candidates(question, requests);
    let mut answer = Explanation {
        window: side(requests, NOW, &selections[NOW]),
        baseline: selections.get(BEFORE).map(|selection| side(requests, BEFORE, selection)),
        suspects: suspects(&candidates),
        rest_ms: requests.mean_ms[NOW] - requests.mean_ms[BEFORE],
        ..Explanation::default()
    };
    let sum = |sign: f64| candidates.iter().map(|it| (sign * it.finding.change_ms).max(0.0)).sum::<f64>();
    let (slower, faster) = (sum(1.0), sum(-1.0));
    candidates.retain(|it| it.finding.significant || (it.score >= SCORE_MIN && it.impact >= IMPACT_MIN));
    let significant = candidates.iter().filter(|it| it.finding.significant).count();
    let is_compared = requests.population[BEFORE] > 0.0;
    candidates.truncate(if is_compared {
        significant.clamp(DOUBTFUL_MAX, FINDINGS_MAX)
    } else {
        FINDINGS_MAX
    });
    let marked = candidates.iter().filter_map(|it| it.calls.first().copied());
    let tree = Tree::new(requests, answer.baseline.is_some(), marked);
    for candidate in &candidates {
        let change_ms = candidate.finding.change_ms;
        let (who, attributes) = who::who(requests, &candidate.groups, &selections[NOW].filter);
        if answer.findings.is_empty() {
            answer.attributes = attributes;
        }
        // Calls of the window come first, so this is the baseline only for calls that are gone.
        let side = candidate.calls.first().map_or(NOW, |call| requests.request_of(*call).side);
        let is_narrowed = question.requests.is_some() || question.durations.is_some();
        let spans = queries::spans(requests, candidate, is_narrowed.then(|| selections[side].filter.clone()));
        let [example, baseline_example] = examples(requests, &candidate.groups);
        answer.rest_ms -= change_ms;
        answer.findings.push(Finding {
            share: ratio(change_ms.abs(), if change_ms < 0.0 { faster } else { slower }),
            // A silence that began at one time is that of the whole service.
            who: who.filter(|_| candidate.finding.since_ms.is_none()),
            query: spans.map_or_else(|| answer.window.query.clone(), |spans| Query::from(spans).to_string()),
            example,
            baseline_example,
            nodes: tree.rows_of(&candidate.calls),
            ..candidate.finding.clone()
        });
    }
    (answer.verdict, answer.summary) = verdict(requests, &answer, candidates.first());
    Explanation { tree: tree.nodes, notes: notes(samples, significant), ..answer }
}

/// The likeliest cause first.
fn candidates(question: &Question, requests: &Requests<'_>) -> Vec<Candidate> {
    let mut all = errors::changes(requests);
    if question.baseline_requests.is_some() || question.durations.is_some() {
        for Candidate { finding, clause, .. } in &mut all {
            for sentence in [&mut finding.summary, clause] {
                sentence.insert_str(0, "In the selected requests, ");
            }
        }
    }
    if requests.population[BEFORE] == 0.0 {
        all.extend(time::parts(requests));
    } else if requests.population[NOW] > 0.0 {
        all.extend(
            [time::changes, calls::changes, silence::changes].into_iter().flat_map(|find| find(requests)),
        );
        all.extend(traffic::mix(requests));
    }
    if question.compares_times() {
        all.extend(traffic::rate(requests));
        all.extend(traffic::stop(requests, &question.range));
    }
    if !all.iter().any(|it| it.finding.significant) {
        accept_small_slowdowns(requests, &mut all);
    }
    // A service that fails fast has not become faster.
    let failing =
        all.iter().map(|it| &it.finding).filter(|it| it.significant && it.kind == FindingKind::Errors);
    let failing: HashSet<String> = failing.map(|it| it.service.clone()).collect();
    all.retain(|it| it.finding.kind != FindingKind::Faster || !failing.contains(&it.finding.service));
    all.sort_by(|a, b| {
        b.finding.significant.cmp(&a.finding.significant).then(b.evidence().total_cmp(&a.evidence()))
    });
    all
}

fn durations(requests: &Requests<'_>) -> Shift {
    Shift::of_means(&requests.observe(&requests.tops(), |top| requests.calls[top].ms()))
}

/// If requests are clearly slower, many small slowdowns matter together, although none does alone.
fn accept_small_slowdowns(requests: &Requests<'_>, candidates: &mut [Candidate]) {
    let durations = durations(requests);
    for Candidate { finding, score, .. } in candidates {
        let is_slowdown =
            matches!(finding.kind, FindingKind::Slower | FindingKind::Waiting) && finding.change_ms > 0.0;
        finding.significant =
            durations.is_clear && durations.change() > 0.0 && is_slowdown && *score >= SIGNIFICANT;
    }
}

fn side(requests: &Requests<'_>, side: usize, selection: &Selection) -> Side {
    let failed = requests.of(side).filter(|it| it.failed).map(|it| it.trace.weight).sum();
    Side {
        query: Query::of_filter(Some(selection.filter.clone())).to_string(),
        start_ms: selection.range.start.as_millis(),
        end_ms: selection.range.end.as_millis(),
        requests: requests.population[side].round() as u64,
        sampled: requests.of(side).count() as u64,
        mean_ms: requests.mean_ms[side],
        error_share: ratio(failed, requests.population[side]),
    }
}

fn suspects(candidates: &[Candidate]) -> Vec<Suspect> {
    let mut services = BTreeMap::<&str, f64>::new();
    for candidate in candidates {
        *services.entry(&candidate.finding.service).or_default() += candidate.evidence();
    }
    let total = services.values().sum();
    let suspect =
        |(service, evidence): (&str, f64)| Suspect { service: service.into(), score: ratio(evidence, total) };
    let mut suspects: Vec<_> = services.into_iter().map(suspect).collect();
    suspects.sort_by(|a, b| b.score.total_cmp(&a.score));
    suspects.truncate(SUSPECTS_MAX);
    suspects
}

/// The operation whose requests have most of these calls.
fn main_operation(requests: &Requests<'_>, calls: &[Observation]) -> Option<usize> {
    let mut operations = BTreeMap::<usize, f64>::new();
    calls
        .iter()
        .for_each(|it| *operations.entry(requests.all[it.request].operation).or_default() += it.weight);
    operations.into_iter().max_by(|a, b| a.1.total_cmp(&b.1)).map(|(operation, _)| operation)
}

/// The median affected call, and the median call of the baseline, in requests of the same operation.
fn examples(requests: &Requests<'_>, groups: &Groups) -> [Option<Example>; 2] {
    let operation = main_operation(requests, &groups.affected);
    let [_, usual] = requests.observe(&requests.tops(), |top| requests.calls[top].ms());
    [&groups.affected, if groups.baseline.is_empty() { &usual } else { &groups.baseline }].map(|calls| {
        let mut alike = calls.clone();
        alike.retain(|it| Some(requests.all[it.request].operation) == operation);
        alike.sort_by(|a, b| requests.all[a.request].ms.total_cmp(&requests.all[b.request].ms));
        let median = quantile(&alike, 0.5).or_else(|| quantile(calls, 0.5))?;
        Some(Example {
            trace_id: hex::encode(requests.all[median.request].trace.id.as_bytes()),
            span_id: format!("{:016x}", requests.calls[median.call].id),
        })
    })
}

fn verdict(requests: &Requests<'_>, answer: &Explanation, first: Option<&Candidate>) -> (Verdict, String) {
    let (sampled, mean) = (answer.window.sampled, words::time(answer.window.mean_ms));
    match (&answer.baseline, first.zip(answer.findings.first())) {
        (_, Some((first, finding))) if finding.significant => {
            (Verdict::Changed, headline(requests, first, finding))
        }
        _ if sampled == 0 => (Verdict::TooFew, "There are no such requests in this time range".into()),
        (None, _) => {
            let largest = first.map(|first| format!("; {}", first.clause)).unwrap_or_default();
            (Verdict::Described, format!("The mean request takes {mean}{largest}"))
        }
        (Some(baseline), _) if sampled.min(baseline.sampled) < REQUESTS_MIN as u64 => {
            let counts = format!("{sampled} in the window, and {} in the baseline", baseline.sampled);
            (Verdict::TooFew, format!("There are too few requests to tell: {counts}"))
        }
        (_, Some((Candidate { score, impact, groups, clause, .. }, _)))
            if *score >= LIKELY.0
                && *impact >= LIKELY.1
                && !(is_enough(&groups.affected) && is_enough(&groups.baseline)) =>
        {
            (
                Verdict::TooFew,
                format!("Too few requests show it to be sure, but the likeliest change is: {clause}"),
            )
        }
        (Some(baseline), _) => {
            let means = format!("the mean request takes {mean}, against {}", words::time(baseline.mean_ms));
            match durations(requests).is_clear {
                true => (Verdict::Changed, format!("No single cause was found, but {means}")),
                false => (Verdict::Unchanged, format!("Nothing has clearly changed: {means}")),
            }
        }
    }
}

/// What users notice, the cause, and who.
fn headline(requests: &Requests<'_>, candidate: &Candidate, finding: &Finding) -> String {
    let (clause, service) = (&candidate.clause, &finding.service);
    let cause = match (&finding.who, clause.strip_prefix(&format!("{service} "))) {
        (Some(who), Some(rest)) if who.attribute == "resource.service.version" => {
            format!("{service} {} {rest}", who.value)
        }
        (Some(who), _) => format!("{clause} ({} = {})", who::key_of(&who.attribute), who.value),
        (None, _) => clause.clone(),
    };
    let operation = main_operation(requests, &candidate.groups.affected);
    match operation.and_then(|operation| effect(requests, operation, finding)) {
        Some(effect) => format!("{effect}, because {cause}"),
        None => cause,
    }
}

/// What a finding does to the requests of an operation, unless its own sentence says so.
fn effect(requests: &Requests<'_>, operation: usize, finding: &Finding) -> Option<String> {
    let (name, mut tops) = (requests.places[operation].name, requests.tops());
    tops.retain(|top| requests.calls[*top].place == operation);
    let ms = Shift::of_means(&requests.observe(&tops, |top| requests.calls[top].ms()));
    let is_cause = ms.before > 0.0 && ms.change() * finding.change_ms > 0.0;
    if !is_cause || matches!(finding.kind, FindingKind::Errors | FindingKind::Mix | FindingKind::Queue) {
        return None;
    }
    let failed =
        Shift::of_shares(&requests.observe(&tops, |top| requests.calls[top].failed.into()), |it| it > 0.0);
    let failures = match failed.is_clear && failed.change() > 0.0 {
        true => format!(" fails in {} of requests, and", words::percent(failed.now)),
        false => String::new(),
    };
    let direction = if ms.change() > 0.0 { "longer" } else { "less" };
    Some(format!("{name}{failures} takes {} {direction}", words::time(ms.change())))
}

fn notes(samples: &[Sample], significant: usize) -> Vec<String> {
    let sampled = samples.iter().zip(["Window", "Baseline"]).filter(|(sample, _)| !sample.complete);
    let mut notes: Vec<_> = sampled.map(|(sample, name)| format!("{name}: {}", sample.describe())).collect();
    if samples.iter().any(|sample| sample.link_weight > 1.0) {
        notes.push("Waits in queues are estimated from a part of the span links.".into());
    }
    if significant > FINDINGS_MAX {
        notes
            .push(format!("The list leaves out {}.", counted(significant - FINDINGS_MAX, "smaller finding")));
    }
    notes
}
