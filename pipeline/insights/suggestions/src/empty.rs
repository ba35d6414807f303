//! Finds out why a query has found nothing, by asking for less and less: any span, each condition, each filter, each
//! stage. Every step returns none when it cannot go on.

use std::time::Duration;

use vivace_keyword_parser::with_wildcards;
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Literal, MetricsExpr, Pipeline, Relation, SecondStage,
    SpansetExpr, SpansetOp, Stage, Visit,
};

use super::conditions::{ALWAYS, Condition, filters};
use super::findings::{Finding, Findings};
use super::lookups::Lookups;
use super::misspellings::{check_name, check_value, correct_names, names_if_unknown};
use super::omissions::compares_both_types;
use super::reasons::{Age, Reason};
use super::values::PART_BYTES_MIN;

/// How far back a query is tried again.
const LOOK_BACK: Duration = Duration::from_hours(24);
/// A span that starts more than this after now is from the future.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Adds the first reason that is found, from the most general to the most specific.
pub(super) async fn explain(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let Some(newest) = lookups.newest(Pipeline::filter([]), lookups.range.clone()).await? else {
        findings.report(why_no_spans(lookups).await);
        return Some(());
    };

    let sample_time = sample_time(lookups, newest).await;
    lookups.sample_at(sample_time);
    if findings.has_changes() {
        // A lint has corrected the query, which explains the empty answer.
        return Some(());
    }

    check_conditions(lookups, findings).await?;
    if findings.is_empty() {
        check_filters(lookups, findings).await?;
    }
    if findings.is_empty() {
        check_stages(lookups, findings).await?;
    }
    if findings.is_empty() {
        check_functions(lookups, findings).await;
    }
    if findings.is_empty() {
        check_second_stage(findings);
    }

    if !findings.has_changes() {
        check_other_times(lookups, findings).await?;
    }
    Some(())
}

/// The time whose names and values are looked at: that of the newest trace, unless it is from the future. One span of
/// a sender whose clock is wrong says nothing about the others.
async fn sample_time(lookups: &mut Lookups<'_>, newest: UnixNanos) -> UnixNanos {
    let present = lookups.engine.now().after(CLOCK_SKEW);
    let start = lookups.range.as_ref().map_or(UnixNanos(0), |range| range.start);
    if newest <= present || present <= start {
        return newest;
    }

    let last_day = present.before(LOOK_BACK).max(start)..present;
    let newest_until_now = lookups.newest(Pipeline::filter([]), Some(last_day)).await;
    newest_until_now.flatten().unwrap_or(newest)
}

/// The reason for a range without any span.
async fn why_no_spans(lookups: &mut Lookups<'_>) -> Reason {
    let newest_of_all_times = match lookups.range {
        Some(_) => lookups.newest(Pipeline::filter([]), None).await,
        None => Some(None),
    };

    let is_masked = lookups.caller.is_masked();
    match newest_of_all_times {
        None => Reason::EmptyRange { is_masked, newest_trace: None },
        Some(Some(time)) => {
            Reason::EmptyRange { is_masked, newest_trace: Some(Age { time, now: lookups.engine.now() }) }
        }
        Some(None) if is_masked => Reason::AllHidden,
        Some(None) if lookups.engine.has_tenants() => {
            Reason::EmptyTenants(lookups.caller.tenants().iter().map(ToString::to_string).collect())
        }
        Some(None) => Reason::NoSpansYet,
    }
}

/// Conditions that no span meets.
async fn check_conditions(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let mut original = findings.original();
    for filter in filters(&mut original) {
        for required in filter.operands(BinaryOp::And) {
            if *required == ALWAYS || lookups.matches(required).await? {
                continue;
            }

            if let Some(reason) = of_alternatives(required) {
                findings.report(reason);
                findings.blame([required]);
                continue;
            }

            for condition in required.operands(BinaryOp::Or) {
                let finding = match why_unmatched(lookups, condition).await {
                    Some(finding) => finding,
                    None => Finding { reason: Reason::Unmatched(condition.clone()), better: None },
                };
                findings.add(condition, finding);
                findings.blame([required]);
            }
        }
    }
    Some(())
}

/// One reason for all alternatives that a word has become. They try several attributes and types on purpose.
fn of_alternatives(required: &FieldExpr) -> Option<Reason> {
    let conditions: Vec<_> = required.operands(BinaryOp::Or).into_iter().filter_map(Condition::of).collect();
    let [first, .., last] = &conditions[..] else { return None };

    let pattern = last.value.plain();
    if let Some(text) = pattern.strip_prefix("(?is).*").and_then(|rest| rest.strip_suffix(".*")) {
        return Some(Reason::Unmentioned(text.replace(".*", " ").replace('\\', "")));
    }
    compares_both_types(&conditions, &first.attribute).then(|| Reason::Unmatched(required.clone()))
}

/// Why no span meets a condition, if more can be said than that.
async fn why_unmatched(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    if let FieldExpr::Attribute(attribute) = expr {
        return if_matching(lookups, attribute.is_present(), Reason::BareAttribute(attribute.clone())).await;
    }

    let condition = Condition::of(expr)?;
    if let Some(names) = names_if_unknown(lookups, &condition.attribute).await {
        return Some(check_name(lookups, names, &condition).await);
    }

    if condition.op == BinaryOp::Matches
        && let Literal::Text(pattern) = &condition.value
        && let Some(finding) = widen_pattern(lookups, &condition.attribute, pattern).await
    {
        return Some(finding);
    }

    let finding = check_value(lookups, expr).await;
    let is_corrected = finding.as_ref().is_some_and(|finding| finding.better.is_some());

    // There may be more values than a lookup returns, or longer ones.
    if !is_corrected
        && condition.op == BinaryOp::Equal
        && let Literal::Text(text) = &condition.value
        && text.len() >= PART_BYTES_MIN
        && let Some(contains) =
            with_wildcards(&condition.attribute, BinaryOp::Equal, &format!("*{text}*"), '*')
        && let Some(partial) = if_matching(lookups, contains, Reason::PartialText).await
    {
        return Some(partial);
    }
    finding
}

/// Tries whether a pattern matches a part of some value, first as it is, then in any case.
async fn widen_pattern(lookups: &mut Lookups<'_>, attribute: &Attribute, pattern: &str) -> Option<Finding> {
    let grouped = if pattern.contains('|') { format!("({pattern})") } else { pattern.to_owned() };
    let part = grouped.trim_start_matches(".*").trim_end_matches(".*");

    for (wider, reason) in [
        (format!(".*{part}.*"), Reason::PartialPattern),
        (format!("(?i).*{part}.*"), Reason::PartialPatternInOtherCase),
    ] {
        if wider == pattern {
            continue;
        }

        let better = attribute.op(BinaryOp::Matches, wider.as_str());
        if let Some(finding) = if_matching(lookups, better, reason).await {
            return Some(finding);
        }
    }
    None
}

/// The finding that suggests another condition, if a span meets that.
async fn if_matching(lookups: &mut Lookups<'_>, better: FieldExpr, reason: Reason) -> Option<Finding> {
    let matches = lookups.matches(&better).await?;
    matches.then_some(Finding { reason, better: Some(better) })
}

/// Conditions that each match, but never on one span.
async fn check_filters(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let mut original = findings.original();
    for filter in filters(&mut original) {
        let required = filter.operands(BinaryOp::And);
        if required.len() < 2 || lookups.matches(filter).await? {
            continue;
        }

        let on_one_span = SpansetExpr::Filter(filter.clone());
        let in_one_trace =
            required.iter().copied().cloned().map(SpansetExpr::Filter).reduce(|left, right| {
                SpansetExpr::Binary { op: SpansetOp::And, left: Box::new(left), right: Box::new(right) }
            })?;
        let match_in_one_trace = replace_if_found(lookups, findings, &on_one_span, in_one_trace).await;

        let conditions = conflicting(lookups, required.into_iter().cloned().collect()).await;
        let reason = Reason::NeverOnOneSpan { conditions: conditions.clone(), match_in_one_trace };
        if match_in_one_trace {
            findings.report_change(reason);
        } else {
            findings.report(reason);
        }
        findings.blame(&conditions);
    }
    Some(())
}

/// Of conditions that no span meets together, those that it takes for that: a deletion filter. It begins with the
/// last, where clients add the conditions of a scope. Each condition matches by itself, so at least two remain.
async fn conflicting(lookups: &mut Lookups<'_>, mut conditions: Vec<FieldExpr>) -> Vec<FieldExpr> {
    for index in (0..conditions.len()).rev() {
        let mut others = conditions.clone();
        others.remove(index);

        if others.len() > 1 && lookups.finds(Pipeline::filter(others.clone())).await == Some(false) {
            conditions = others;
        }
    }
    conditions
}

/// Filters that each match, and an operator or a stage that leaves nothing of them.
async fn check_stages(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let stages = first_pipeline(findings)?.stages;
    for (index, stage) in stages.iter().enumerate() {
        // The checks before have shown that a single filter matches.
        let is_checked = index == 0 && matches!(stage, Stage::Spansets(SpansetExpr::Filter(_)));
        if is_checked || lookups.finds(Pipeline { stages: stages[..=index].to_vec() }).await? {
            continue;
        }

        match stage {
            Stage::Spansets(spansets @ SpansetExpr::Binary { .. }) => {
                check_relation(lookups, findings, spansets).await
            }
            _ => findings.report(Reason::StageKeepsNothing(stage.clone())),
        }
        break;
    }
    Some(())
}

/// Tries what people mean when an operator between filters finds nothing.
async fn check_relation(lookups: &mut Lookups<'_>, findings: &mut Findings, spansets: &SpansetExpr) {
    let SpansetExpr::Binary { op, left, right } = spansets else { return };

    if let SpansetOp::Structural { relation, negated: false, union } = *op {
        for (relation, reason) in alternatives(relation) {
            let op = SpansetOp::Structural { relation, negated: false, union };
            let alternative = SpansetExpr::Binary { op, left: left.clone(), right: right.clone() };
            if replace_if_found(lookups, findings, spansets, alternative).await {
                findings.report_change(reason);
                return;
            }
        }
    }
    findings.report(Reason::Unrelated(*op));
}

/// The relations that somebody may have meant instead, the likeliest first.
fn alternatives(relation: Relation) -> Vec<(Relation, Reason)> {
    match relation {
        Relation::Child => {
            vec![
                (Relation::Descendant, Reason::NotDirectlyRelated),
                (Relation::Ancestor, Reason::RelatedInReverse),
            ]
        }
        Relation::Parent => {
            vec![
                (Relation::Ancestor, Reason::NotDirectlyRelated),
                (Relation::Descendant, Reason::RelatedInReverse),
            ]
        }
        Relation::Descendant => vec![(Relation::Ancestor, Reason::RelatedInReverse)],
        Relation::Ancestor => vec![(Relation::Descendant, Reason::RelatedInReverse)],
        Relation::Sibling => Vec::new(),
    }
}

/// Replaces the first stage of a pipeline by another, if that finds something. Returns whether it did.
async fn replace_if_found(
    lookups: &mut Lookups<'_>,
    findings: &mut Findings,
    old: &SpansetExpr,
    new: SpansetExpr,
) -> bool {
    let old = Stage::Spansets(old.clone());
    let new = Stage::Spansets(new);

    let mut first_stages =
        findings.meant.pipelines_mut().into_iter().filter_map(|pipeline| pipeline.stages.first_mut());
    let Some(stage) = first_stages.find(|stage| **stage == old) else { return false };

    let is_found = lookups.finds(Pipeline { stages: vec![new.clone()] }).await == Some(true);
    if is_found {
        *stage = new;
    }
    is_found
}

/// Functions of an attribute that no span has as a number.
async fn check_functions(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let original = findings.original();
    let pipelines: Vec<_> = original.metrics_pipelines().collect();
    for (_, function, _) in pipelines {
        let name = function.name();
        let Some(attribute) = function.attribute() else { continue };

        if lookups.values(attribute).await.is_some_and(|values| values.are_strings()) {
            findings.report(Reason::MeasuresString { attribute: attribute.clone(), function: name });
        } else {
            correct_names(lookups, findings).await;
        }
    }
}

/// A comparison after a metrics function, when nothing before it is wrong.
fn check_second_stage(findings: &mut Findings) {
    if let Body::Metrics(MetricsExpr::Stage { stage: SecondStage::Filter(op, value), .. }) =
        findings.original().body
    {
        findings.report(Reason::ComparisonKeepsNothing { op, value });
    }
}

/// Whether the same spans are there in the last day.
async fn check_other_times(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let range = lookups.range.clone()?;
    let now = lookups.engine.now();
    let last_day = now.before(LOOK_BACK)..now;

    // Without a finding, spans of the range match, and a function has made nothing of them.
    let covers_last_day = range.start <= last_day.start && range.end >= last_day.end;
    if findings.is_empty() || covers_last_day {
        return Some(());
    }

    let search = first_pipeline(findings)?;
    let time = lookups.newest(search, Some(last_day)).await.flatten()?;
    if !range.contains(&time) {
        findings.report(Reason::MatchesAtOtherTime(Age { time, now }));
    }
    Some(())
}

/// The first pipeline of the query as it was sent.
fn first_pipeline(findings: &Findings) -> Option<Pipeline> {
    let mut original = findings.original();
    let first = original.pipelines_mut().into_iter().next()?;
    Some(first.clone())
}
