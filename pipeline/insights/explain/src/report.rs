//! Makes the answer from the samples: which candidates are reported, and the query, examples and who of each.

use vivace_api::changes::ChangeKind;
use vivace_api::differences::Comparison;
use vivace_api::explain::{Example, Explanation, Finding, FindingKind, Side};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::Sample;
use vivace_summaries::samples::{service_name, with_roles};
use vivace_traceql_syntax::ast::Query;

use super::candidate::{Candidate, Cohorts};
use super::fact::Fact;
use super::features::Key;
use super::headline::{Circumstances, Headline, surge};
use super::operations::OperationChange;
use super::outlined_trace::OutlinedTrace;
use super::question::{Question, Selection};
use super::requests::Requests;
use super::statistics::{BASELINE, MEDIAN, Observation, WINDOW, margin_of_mean, quantile, ratio};
use super::tree::Tree;
use super::who::{self, Attribution};
use super::wording::{self, Precision};
use super::{culprits, own_work, queries, ranking, row_changes};

const FINDINGS_MAX: usize = 8;
/// Findings that may be chance fill the list up to this length, if they have this score and impact.
const DOUBTFUL_MAX: usize = 3;
const DOUBTFUL_SCORE_MIN: f64 = 2.0;
const DOUBTFUL_IMPACT_MIN: f64 = 0.02;

/// What all findings of an answer are made from.
struct Report<'a, 't> {
    question: &'a Question,
    selections: &'a [Selection],
    requests: &'a Requests<'a>,
    tree: &'t Tree,
    totals: TotalChanges,
    precision: Precision,
}

/// What all candidates together add to the mean duration, and take from it. Neither is negative.
#[derive(Clone, Copy)]
struct TotalChanges {
    slower_ms: f64,
    faster_ms: f64,
}

/// `samples` are those of the question's selections.
pub(super) fn report(
    question: &Question,
    about: Option<ChangeKind>,
    samples: &[Sample],
    is_masked: bool,
) -> Explanation {
    let spans = with_roles(samples.iter().flat_map(|sample| &sample.traces), service_name);
    let mut spans_by_trace = spans.iter();
    let mut traces = Vec::new();
    for (side, sample) in samples.iter().enumerate() {
        for (trace, spans) in sample.traces.iter().zip(&mut spans_by_trace) {
            traces.push(OutlinedTrace::new(sample, trace, spans, side));
        }
    }

    let requests = Requests::new(question, &traces, is_masked);
    let selections = question.selections();
    let window = describe_side(&requests, WINDOW, &selections[WINDOW]);
    let baseline = selections.get(BASELINE).map(|selection| describe_side(&requests, BASELINE, selection));

    let mut candidates = ranking::candidates(question, about, &requests);
    let is_gap = is_gap(question, &window, &candidates);
    if is_gap || question.incomplete_side.is_some() {
        candidates.clear();
    }

    // Suspects and shares count all candidates, also those that are not reported.
    let suspects = ranking::suspects(&candidates);
    let totals = TotalChanges::of(&candidates);

    if question.compares_times() {
        ranking::doubt_brief_evidence(&requests, &mut candidates);
    }
    let asked = question.incident_operation().and_then(|name| requests.operation_named(&name));
    if let Some(asked) = asked {
        ranking::lead_with_operation(&requests, asked, about, &mut candidates);
    }
    let significant = candidates.iter().filter(|candidate| candidate.is_significant).count();
    candidates.retain(is_worth_reporting);
    let is_compared = requests.population[BASELINE] > 0.0;
    candidates.truncate(if is_compared {
        significant.clamp(DOUBTFUL_MAX, FINDINGS_MAX)
    } else {
        FINDINGS_MAX
    });

    culprits::group(&mut candidates);
    own_work::confirm(&requests, &mut candidates);

    let changes: Vec<_> =
        candidates.iter().map(|candidate| OperationChange::of(&requests, candidate, asked)).collect();
    let first_change = changes.first().copied().flatten();
    let marked_calls = candidates.iter().filter_map(|candidate| candidate.calls.first().copied());
    let mut tree =
        Tree::new(&requests, baseline.is_some(), marked_calls, first_change.map(|change| change.operation));

    let precision = Precision::of(samples, requests.is_sampled_by_senders);
    let report =
        Report { question, selections: &selections, requests: &requests, tree: &tree, totals, precision };
    let (attributions, attributes) = report.attributions(&candidates);
    let mut findings = Vec::new();
    let mut rest_ms = requests.mean_ms[WINDOW] - requests.mean_ms[BASELINE];
    for ((candidate, who), change) in candidates.iter().zip(&attributions).zip(changes) {
        findings.push(report.finding(candidate, change, who.as_ref()));
        rest_ms -= candidate.change_ms;
    }
    for (finding, pair) in findings.iter_mut().skip(1).zip(candidates.windows(2)) {
        finding.same_culprit = pair[0].shares_culprit_with(&pair[1]);
    }
    row_changes::mark_findings(&mut tree.nodes, &findings);

    let who_of_first = attributions.first().and_then(Option::as_ref);
    let circumstances = Circumstances { window: &window, baseline: baseline.as_ref(), samples, about };
    let headline = if let Some(side) = question.incomplete_side {
        Headline::IncompleteTime { side }
    } else if is_gap {
        Headline::AllSpansMissing
    } else {
        Headline::new(&requests, &circumstances, candidates.first(), first_change, who_of_first)
    };
    let surge = surge(&headline, &candidates).map(|surge| (&candidates[surge], attributions[surge].as_ref()));
    let summary = wording::headline(&headline, first_change, surge, precision);

    let culprits = match headline {
        Headline::Cause { cause, .. } if question.culprits.is_none() => cause.culprits.clone(),
        _ => question.culprits.clone().unwrap_or_default(),
    };

    let omitted = significant.saturating_sub(FINDINGS_MAX);
    let mut notes = wording::notes(samples, requests.is_sampled_by_senders, omitted);
    notes.extend(question.is_cut.then(|| wording::ONLY_COMPLETE_TIME.to_owned()));
    Explanation {
        summary: summary.text(),
        summary_parts: summary.into_parts(),
        verdict: headline.verdict(),
        culprits,
        window,
        baseline,
        findings,
        rest_ms,
        suspects,
        tree: tree.nodes,
        attributes,
        notes,
        ..Explanation::default()
    }
}

/// Whether the incident is a gap in all spans, and the window shows it. Any finding would blame an innocent service.
fn is_gap(question: &Question, window: &Side, candidates: &[Candidate<'_>]) -> bool {
    let lacks_requests = window.sampled == 0
        || candidates.iter().any(|candidate| {
            candidate.is_significant && matches!(candidate.kind(), FindingKind::Silent | FindingKind::Traffic)
        });
    lacks_requests && question.culprits.as_ref().is_some_and(Vec::is_empty)
}

fn is_worth_reporting(candidate: &Candidate<'_>) -> bool {
    candidate.is_significant
        || (candidate.score >= DOUBTFUL_SCORE_MIN && candidate.impact >= DOUBTFUL_IMPACT_MIN)
}

fn can_account_for(who: &Attribution<'_>, fact: &Fact<'_>) -> bool {
    // If all calls are slower, the attributes of their spans only tell long ones from short ones.
    let is_resource = matches!(who.best.feature.key, Key::Resource(_));
    match fact {
        Fact::SlowDependency(slow) => is_resource || slow.slow_calls.is_some(),
        Fact::SlowLinks(_) => is_resource,
        Fact::LostDependency(_) => false,
        // A silence that began at one time is that of the whole service.
        _ => fact.onset().is_none(),
    }
}

fn describe_side(requests: &Requests<'_>, side: usize, selection: &Selection) -> Side {
    let failed = requests.of_side(side).filter(|request| request.failed);
    let failed_weight = failed.map(|request| request.sampling_weight).sum();
    let durations = requests.observe_roots(|root| requests.calls[root].ms());

    Side {
        query: selection.query.text(),
        start_ms: selection.range.start.as_millis(),
        end_ms: selection.range.end.as_millis(),
        requests: (requests.population[side] * requests.requests_per_weight[side]).round() as u64,
        sampled: requests.of_side(side).count() as u64,
        mean_ms: requests.mean_ms[side],
        margin: margin_of_mean(&durations[side]),
        error_share: ratio(failed_weight, requests.population[side]),
    }
}

impl<'a> Report<'a, '_> {
    /// The value that accounts for each candidate, and the ranking of attributes for the first one.
    fn attributions(&self, candidates: &[Candidate<'_>]) -> (Vec<Option<Attribution<'a>>>, Comparison) {
        let mut attributions = Vec::new();
        let mut attributes_of_first = Comparison::default();
        for candidate in candidates {
            let (who, attributes) =
                who::who(self.requests, candidate, &self.selections[WINDOW].query.filter());
            if attributions.is_empty() {
                attributes_of_first = attributes;
            }

            let is_unrelated = |who: &Attribution<'_>| {
                self.question.unrelated_release.as_deref() == Some(candidate.service)
                    && who.best.is_new_resource(who.control)
            };
            attributions.push(who.filter(|who| can_account_for(who, &candidate.fact) && !is_unrelated(who)));
        }

        who::share_with_errors(candidates, &mut attributions);
        who::prefer_shared(candidates, &mut attributions);
        (attributions, attributes_of_first)
    }

    fn finding(
        &self,
        candidate: &Candidate<'_>,
        change: Option<OperationChange>,
        who: Option<&Attribution<'_>>,
    ) -> Finding {
        let requests = self.requests;
        let base = change.map(|change| change.operation);
        let operation = base.or_else(|| requests.main_operation(&candidate.cohorts.affected));

        let mut words = wording::finding(candidate, change, self.precision);
        let has_others = |base: &usize| requests.all.iter().any(|request| request.operation != *base);
        if let Some(base) = base.filter(has_others) {
            words.summary = words.summary.and(wording::base_of_times(candidate, requests.sites[base]));
        }
        Finding {
            kind: candidate.kind(),
            service: candidate.service.into(),
            dependency: candidate.culprits.first().and_then(|culprit| culprit.dependency.clone()),
            same_culprit: false,
            summary: words.summary.text(),
            summary_parts: words.summary.into_parts(),
            detail: words.detail,
            significant: candidate.is_significant,
            figure: words.figure,
            change_ms: candidate.change_ms,
            share: self.totals.share_of(candidate.change_ms),
            since_ms: candidate.fact.onset().map(|onset| UnixNanos(onset.nanos).as_millis()),
            who: who.map(wording::who),
            query: self.query(candidate),
            example: self.example(&candidate.cohorts.affected, operation),
            baseline_example: self.baseline_example(&candidate.cohorts, operation),
            nodes: self.tree.rows_of(&candidate.calls),
        }
    }

    /// TraceQL for the spans of a candidate. One that is about all requests gets that of the window.
    fn query(&self, candidate: &Candidate<'_>) -> String {
        // Calls of the window come first, so this is the baseline only for calls that are gone.
        let side = candidate.calls.first().map_or(WINDOW, |call| self.requests.request_of(*call).side);
        let scope = self.question.narrows_requests().then(|| &self.selections[side].query);

        match queries::spans(self.requests, candidate, scope) {
            Some(spans) => Query::from(spans).to_string(),
            None => self.selections[WINDOW].query.text(),
        }
    }

    /// A call of the baseline, or one of its requests if it has no such call.
    fn baseline_example(&self, cohorts: &Cohorts, operation: Option<usize>) -> Option<Example> {
        if !cohorts.baseline.is_empty() {
            return self.example(&cohorts.baseline, operation);
        }

        let root_calls = self.requests.observe_durations(&self.requests.root_calls());
        self.example(&root_calls[BASELINE], operation)
    }

    /// The median of those calls that belong to requests of the operation, or else of all.
    fn example(&self, calls: &[Observation], operation: Option<usize>) -> Option<Example> {
        let request_of = |observation: &Observation| &self.requests.all[observation.request];

        // Among calls with the same value, the duration of their requests decides.
        let mut of_operation = calls.to_vec();
        of_operation.retain(|call| Some(request_of(call).operation) == operation);
        of_operation.indirect_sort_by(|left, right| request_of(left).ms.total_cmp(&request_of(right).ms));

        let median = quantile(&of_operation, MEDIAN).or_else(|| quantile(calls, MEDIAN))?;
        Some(Example {
            trace_id: hex::encode(request_of(&median).trace.sampled.id.as_bytes()),
            span_id: format!("{:016x}", self.requests.calls[median.call].span_id),
        })
    }
}

impl TotalChanges {
    fn of(candidates: &[Candidate<'_>]) -> Self {
        Self {
            slower_ms: candidates.iter().map(|candidate| candidate.change_ms.max(0.0)).sum(),
            faster_ms: candidates.iter().map(|candidate| (-candidate.change_ms).max(0.0)).sum(),
        }
    }

    /// The part that one change has of all changes in its direction.
    fn share_of(self, change_ms: f64) -> f64 {
        ratio(change_ms.abs(), if change_ms < 0.0 { self.faster_ms } else { self.slower_ms })
    }
}
