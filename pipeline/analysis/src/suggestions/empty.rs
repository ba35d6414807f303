//! Finds out why a query has found nothing, by asking for less and less: any span, each condition, each filter, each
//! stage. Every step returns none when it cannot go on.

use std::time::Duration;

use jiff::Timestamp;
use vivace_model::UnixNanos;
use vivace_traceql::ast::{
    BinaryOp, Body, Field, FieldExpr, Literal, MetricsExpr, Pipeline, Relation, SecondStage, SpansetExpr,
    SpansetOp, Stage,
};

use super::conditions::{Condition, filters, functions, measured, operands, pipelines};
use super::findings::{Finding, Findings};
use super::lookups::Lookups;
use super::misspellings::{correct_names, names_without, of_name, of_value};
use super::values::{PART_BYTES_MIN, unmatched};
use super::written::matching;

/// How far back a query is tried again.
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A span that starts more than this after now is from the future.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

pub(super) async fn explain(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let Some(newest) = lookups.newest(Pipeline::filter([]), lookups.range.clone()).await? else {
        findings.say(no_spans(lookups).await);
        return Some(());
    };
    let present = lookups.engine.now().after(CLOCK_SKEW);
    let start = lookups.range.as_ref().map_or(UnixNanos(0), |range| range.start);
    // One span of a sender whose clock is wrong says nothing about the others.
    let usual = match start < present && present < newest {
        true => lookups.newest(Pipeline::filter([]), Some(present.before(DAY).max(start)..present)).await,
        false => None,
    };
    lookups.sample_at(usual.flatten().unwrap_or(newest));
    if findings.has_changes() {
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
    if findings.is_empty()
        && let Body::Metrics(MetricsExpr::Stage { stage: SecondStage::Filter(op, value), .. }) =
            findings.original().body
    {
        findings.say(format!("Spans match, but `{op} {value}` keeps no value of their series."));
    }
    if !findings.has_changes() {
        check_other_times(lookups, findings).await?;
    }
    Some(())
}

/// The sentence for a range without any span.
async fn no_spans(lookups: &mut Lookups<'_>) -> String {
    let newest = match lookups.range {
        Some(_) => lookups.newest(Pipeline::filter([]), None).await,
        None => Some(None),
    };
    let masked = lookups.caller.is_masked();
    let none = if masked {
        "This credential sees no span of this time range."
    } else {
        "This time range has no spans."
    };
    match newest {
        None => none.to_owned(),
        Some(Some(time)) => format!("{none} The newest trace began {}.", when(time, lookups.engine.now())),
        Some(None) if masked => {
            "This credential sees some spans only, and there are none of these.".to_owned()
        }
        Some(None) if lookups.engine.has_tenants() => {
            let names: Vec<_> = lookups.caller.tenants().iter().map(ToString::to_string).collect();
            format!(
                "The tenant \"{}\" has no spans. Do senders name another one in X-Scope-OrgID?",
                names.join("|")
            )
        }
        Some(None) => {
            "Vivace has no spans yet: docs/guides/send-traces.md shows how to send some.".to_owned()
        }
    }
}

/// Conditions that no span meets.
async fn check_conditions(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let mut original = findings.original();
    for filter in filters(&mut original) {
        for required in operands(BinaryOp::And, filter) {
            if *required == FieldExpr::Literal(Literal::Bool(true)) || lookups.matches(required).await? {
                continue;
            }
            for condition in operands(BinaryOp::Or, required) {
                let plain = || Finding { reason: unmatched(condition), better: None };
                findings.add(condition, why_unmatched(lookups, condition).await.unwrap_or_else(plain));
            }
        }
    }
    Some(())
}

async fn why_unmatched(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    if let FieldExpr::Attribute(attribute) = expr {
        let better = attribute.is_present();
        let reason = format!("`{attribute}` alone asks whether its value is true.");
        return lookups.matches(&better).await?.then_some(Finding { reason, better: Some(better) });
    }
    let condition = Condition::of(expr)?;
    if let Some(names) = names_without(lookups, &condition.attribute).await {
        return Some(of_name(lookups, names, &condition).await);
    }
    if let (BinaryOp::Matches, Literal::Text(pattern)) = (condition.op, &condition.value) {
        let part = if pattern.contains('|') { format!("({pattern})") } else { pattern.to_string() };
        let part = part.trim_start_matches(".*").trim_end_matches(".*");
        for (wider, reason) in [
            (format!(".*{part}.*"), "`=~` must match the whole text, not a part of it."),
            (format!("(?i).*{part}.*"), "`=~` must match the whole text, and tells upper from lower case."),
        ] {
            let better = condition.attribute.op(BinaryOp::Matches, Literal::Text(wider.into()));
            if better != *expr && lookups.matches(&better).await == Some(true) {
                return Some(Finding { reason: reason.to_owned(), better: Some(better) });
            }
        }
    }
    let finding = of_value(lookups, expr).await;
    // There may be more values than a lookup returns, or longer ones.
    if let (BinaryOp::Equal, Literal::Text(text)) = (condition.op, &condition.value)
        && text.len() >= PART_BYTES_MIN
        && finding.as_ref().is_none_or(|finding| finding.better.is_none())
        && let Some(better) = matching(&condition.attribute, BinaryOp::Equal, &format!("*{text}*"), '*')
        && lookups.matches(&better).await == Some(true)
    {
        return Some(Finding { reason: "`=` compares the whole text.".to_owned(), better: Some(better) });
    }
    finding
}

/// Conditions that each match, but never on one span.
async fn check_filters(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let mut original = findings.original();
    for filter in filters(&mut original) {
        let required = operands(BinaryOp::And, filter);
        if required.len() < 2 || lookups.matches(filter).await? {
            continue;
        }
        let all = if required.len() == 2 { "both" } else { "all of them" };
        let reason =
            format!("Each condition of `{{ {filter} }}` matches some spans, but no span matches {all}.");
        let apart = required.into_iter().cloned().map(SpansetExpr::Filter).reduce(|left, right| {
            SpansetExpr::Binary { op: SpansetOp::And, left: Box::new(left), right: Box::new(right) }
        })?;
        let together = SpansetExpr::Filter(filter.clone());
        if replace_if_found(lookups, findings, &together, apart).await {
            findings.changed(format!("{reason} Different spans of one trace do."));
        } else {
            findings.say(reason);
        }
    }
    Some(())
}

/// Filters that each match, and an operator or a stage that leaves nothing of them.
async fn check_stages(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let mut original = findings.original();
    let stages = pipelines(&mut original).into_iter().next()?.stages.clone();
    for (index, stage) in stages.iter().enumerate() {
        let is_checked = index == 0 && matches!(stage, Stage::Spansets(SpansetExpr::Filter(_)));
        if is_checked || lookups.finds(Pipeline { stages: stages[..=index].to_vec() }).await? {
            continue;
        }
        match stage {
            Stage::Spansets(spansets @ SpansetExpr::Binary { .. }) => {
                unrelated(lookups, findings, spansets).await
            }
            _ => {
                findings.say(format!("Spans match, but `{stage}` keeps none of them."));
            }
        }
        break;
    }
    Some(())
}

/// Tries what people mean when an operator between filters finds nothing.
async fn unrelated(lookups: &mut Lookups<'_>, findings: &mut Findings, spansets: &SpansetExpr) {
    let SpansetExpr::Binary { op, left, right } = spansets else { return };
    let (children, other_way) =
        ("`>` and `<` look one level away only.", "The spans are related the other way round.");
    let others: &[_] = match op {
        SpansetOp::Structural { relation, negated: false, .. } => match relation {
            Relation::Child => &[(Relation::Descendant, children), (Relation::Ancestor, other_way)],
            Relation::Parent => &[(Relation::Ancestor, children), (Relation::Descendant, other_way)],
            Relation::Descendant => &[(Relation::Ancestor, other_way)],
            Relation::Ancestor => &[(Relation::Descendant, other_way)],
            Relation::Sibling => &[],
        },
        _ => &[],
    };
    let union = matches!(op, SpansetOp::Structural { union: true, .. });
    for (relation, reason) in others {
        let op = SpansetOp::Structural { relation: *relation, negated: false, union };
        let other = SpansetExpr::Binary { op, left: left.clone(), right: right.clone() };
        if replace_if_found(lookups, findings, spansets, other).await {
            return findings.changed((*reason).to_owned());
        }
    }
    findings.say(format!("Spans match, but no trace has them as `{op}` asks."));
}

/// Replaces a whole stage of the query by another, if that finds something.
async fn replace_if_found(
    lookups: &mut Lookups<'_>,
    findings: &mut Findings,
    old: &SpansetExpr,
    new: SpansetExpr,
) -> bool {
    let mut first_stages = pipelines(&mut findings.meant).into_iter().filter_map(|it| it.stages.first_mut());
    let old = Stage::Spansets(old.clone());
    let Some(stage) = first_stages.find(|stage| **stage == old) else { return false };
    let new = Stage::Spansets(new);
    let found = lookups.finds(Pipeline { stages: vec![new.clone()] }).await == Some(true);
    if found {
        *stage = new;
    }
    found
}

/// Functions of an attribute that no span has as a number.
async fn check_functions(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    for series in functions(&mut findings.original()) {
        let MetricsExpr::Pipeline { function, .. } = series else { continue };
        let name = function.name();
        let Some(attribute) = measured(function) else { continue };
        if lookups.values(attribute).await.is_some_and(|values| values.are_strings()) {
            findings.say(format!("`{attribute}` is a string, and {name}() needs a number."));
        } else {
            correct_names(lookups, findings).await;
        }
    }
}

/// Whether the same spans are there in the last day.
async fn check_other_times(lookups: &mut Lookups<'_>, findings: &mut Findings) -> Option<()> {
    let (range, now) = (lookups.range.clone()?, lookups.engine.now());
    // Without a finding, spans of the range match, and a function has made nothing of them.
    if findings.is_empty() || (range.start <= now.before(DAY) && range.end >= now) {
        return Some(());
    }
    let search = pipelines(&mut findings.original()).into_iter().next()?.clone();
    let time = lookups.newest(search, Some(now.before(DAY)..now)).await??;
    if !range.contains(&time) {
        findings.say(format!(
            "It matches outside of this time range: the newest such trace began {}.",
            when(time, now)
        ));
    }
    Some(())
}

/// `3 hours ago, at 2026-01-31T12:00:00Z`.
fn when(time: UnixNanos, now: UnixNanos) -> String {
    let seconds = time.as_secs().abs_diff(now.as_secs());
    let units = [("day", 86_400), ("hour", 3600), ("minute", 60)];
    let (unit, size) = units.into_iter().find(|(_, size)| seconds >= 2 * size).unwrap_or(("second", 1));
    let (count, plural) = (seconds / size, if seconds == 1 { "" } else { "s" });
    let at =
        Timestamp::from_second(time.as_secs().cast_signed()).expect("64 bits of nanoseconds end in 2554");
    format!("{count} {unit}{plural} {}, at {at}", if time > now { "from now" } else { "ago" })
}
