//! Finds what is valid TraceQL but hardly meant, whether or not the query has found something.

use std::sync::Arc;

use vivace_keyword_parser::read_constant;
use vivace_query::SAMPLE_HINTS;
use vivace_traceql_results::Series;
use vivace_traceql_syntax::ast::{
    Attribute, Field, FieldExpr, Intrinsic, Literal, Query, ScalarExpr, Stage, Target, Visit,
};

use super::conditions::{Condition, comparisons};
use super::findings::{Finding, Findings};
use super::lookups::{Lookups, computed};
use super::misspellings::correct_names;
use super::names::known_names;
use super::reasons::Reason;

/// A larger duration without a unit is meant as nanoseconds.
const UNITLESS_MAX: f64 = 100_000.0;
/// A duration without a unit is likely in seconds up to this number, and in milliseconds above.
const SECONDS_MAX: f64 = 10.0;

/// Durations without a unit, HTTP status codes as a status, and samples that are no share.
pub(super) async fn check(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let mut original = findings.original();
    for expr in comparisons(&mut original) {
        if let Some(finding) = check_condition(lookups, expr).await {
            findings.add(expr, finding);
        }
    }

    for reason in correct_aggregates(&mut findings.meant) {
        findings.report_change(reason);
    }

    let mut hints = findings.meant.hints.iter_mut();
    if let Some(reason) = hints.find_map(|(name, value)| correct_sample(name, value)) {
        findings.report_change(reason);
    }
}

/// Corrects a hint for a sample whose value is no share, as the engine ignores it. `sample=7` may mean 7 %.
fn correct_sample(hint: &str, value: &mut Literal) -> Option<Reason> {
    let is_valid =
        matches!(value, Literal::Bool(_) | Literal::Int(1) | Literal::Float(f64::MIN_POSITIVE..=1.0));
    if is_valid || !SAMPLE_HINTS.contains(&hint) {
        return None;
    }

    let number = value.plain().parse::<f64>().unwrap_or(0.0);
    let is_percent = number > 1.0 && number <= 100.0;
    let better = if is_percent { Literal::Float(number / 100.0) } else { Literal::Bool(true) };

    let ignored = std::mem::replace(value, better);
    Some(Reason::IgnoredSample { hint: hint.to_owned(), value: ignored })
}

async fn check_condition(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    let Condition { attribute, op, value } = Condition::of(expr)?;
    let is_http_code_as_status =
        attribute.target == Target::Intrinsic(Intrinsic::Status) && matches!(value, Literal::Int(100..600));

    if is_http_code_as_status {
        let names = lookups.names().await.unwrap_or_else(|| Arc::new(known_names([])));
        let better = computed(move || names.compare(&attribute, op, &value)).await;
        return Some(Finding { reason: Reason::HttpCodeAsStatus, better });
    }
    if !attribute.is_duration() {
        return None;
    }

    let better = attribute.op(op, with_likely_unit(&value)?);
    Some(Finding { reason: Reason::DurationWithoutUnit(value), better: Some(better) })
}

/// Gives a unit to those such as `avg(duration) > 1`, and returns the reasons.
fn correct_aggregates(query: &mut Query) -> Vec<Reason> {
    let stages = query.pipelines_mut().into_iter().flat_map(|pipeline| &mut pipeline.stages);
    stages.filter_map(correct_aggregate).collect()
}

fn correct_aggregate(stage: &mut Stage) -> Option<Reason> {
    let Stage::ScalarFilter { left, right, .. } = stage else { return None };
    let ScalarExpr::Aggregate(_, Some(FieldExpr::Attribute(attribute))) = left else { return None };
    let ScalarExpr::Literal(value) = right else { return None };
    if !attribute.is_duration() {
        return None;
    }

    let with_unit = with_likely_unit(value)?;
    let without_unit = std::mem::replace(value, with_unit);
    Some(Reason::DurationWithoutUnit(without_unit))
}

/// The duration for a number that is too small to be meant as nanoseconds.
fn with_likely_unit(value: &Literal) -> Option<Literal> {
    let number = match value {
        Literal::Int(number) => *number as f64,
        Literal::Float(number) => *number,
        _ => return None,
    };
    if number <= 0.0 || number >= UNITLESS_MAX {
        return None;
    }

    let unit = if number <= SECONDS_MAX { "s" } else { "ms" };
    read_constant(&format!("{number}{unit}"))
}

/// Corrects names if no series has a value for an attribute of `by (…)`.
pub(super) async fn check_groups(lookups: &mut Lookups<'_>, findings: &mut Findings, series: &[Series]) {
    let has_empty_label = findings
        .meant
        .metrics_pipelines()
        .flat_map(|(_, _, by)| by)
        .any(|attribute| !has_label(series, attribute));

    if has_empty_label {
        correct_names(lookups, findings).await;
    }
}

/// Whether any of the series has a value for the attribute.
fn has_label(series: &[Series], attribute: &Attribute) -> bool {
    let mut labels = series.iter().flat_map(|series| &series.labels);
    labels.any(|(name, value)| *name == attribute.written && *value != Literal::Nil)
}
