//! Finds what is valid TraceQL but hardly meant, whether or not the query has found something.

use std::sync::Arc;

use vivace_query::SAMPLE_HINTS;
use vivace_traceql::Series;
use vivace_traceql::ast::{
    Attribute, FieldExpr, Intrinsic, Literal, MetricsExpr, Query, ScalarExpr, Stage, Target,
};

use super::conditions::{Condition, comparisons, functions, pipelines};
use super::findings::{Finding, Findings};
use super::lookups::{Lookups, computed};
use super::misspellings::correct_names;
use super::names::Names;
use super::written::{Written, duration};

/// A larger duration without a unit is meant as nanoseconds.
const UNITLESS_MAX: f64 = 100_000.0;

/// Durations without a unit, HTTP status codes as a status, and samples that are no share.
pub(super) async fn check(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let mut original = findings.original();
    for expr in comparisons(&mut original) {
        if let Some(finding) = of_condition(lookups, expr).await {
            findings.add(expr, finding);
        }
    }
    for reason in aggregates_without_unit(&mut findings.meant) {
        findings.changed(reason);
    }
    if let Some(reason) = findings.meant.hints.iter_mut().find_map(sample_without_share) {
        findings.changed(reason);
    }
}

/// The engine ignores such a hint. `sample=7` may mean 7 %.
fn sample_without_share((name, value): &mut (String, Literal)) -> Option<String> {
    let number = value.plain().parse::<f64>().unwrap_or(0.0);
    let is_valid =
        matches!(value, Literal::Bool(_) | Literal::Int(1) | Literal::Float(f64::MIN_POSITIVE..=1.0));
    if is_valid || !SAMPLE_HINTS.contains(&name.as_str()) {
        return None;
    }
    let reason = format!("`{name}={value}` is ignored: a sample is `true`, or a share between 0 and 1.");
    *value =
        if number > 1.0 && number <= 100.0 { Literal::Float(number / 100.0) } else { Literal::Bool(true) };
    Some(reason)
}

async fn of_condition(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    let Condition { attribute, op, value } = Condition::of(expr)?;
    let (reason, names) = match (&attribute.target, &value) {
        (Target::Intrinsic(Intrinsic::Status), Literal::Int(100..600)) => {
            let reason = "`status` is error, ok or unset, not the code of an HTTP response.".to_owned();
            (reason, lookups.names().await)
        }
        _ if attribute.is_duration() => (without_unit(&value)?, None),
        _ => return None,
    };
    let names = names.unwrap_or_else(|| Arc::new(Names::of(&[])));
    let better = computed(move || Written::of(&value).compared(&attribute, op, &names)).await;
    Some(Finding { reason, better })
}

/// Gives a unit to those such as `avg(duration) > 1`, and returns the reasons.
fn aggregates_without_unit(query: &mut Query) -> Vec<String> {
    let correct = |stage: &mut Stage| match stage {
        Stage::ScalarFilter {
            left: ScalarExpr::Aggregate(_, Some(FieldExpr::Attribute(attribute))),
            right: ScalarExpr::Literal(value),
            ..
        } if attribute.is_duration() => {
            let reason = without_unit(value)?;
            *value = duration(&value.plain())?;
            Some(reason)
        }
        _ => None,
    };
    pipelines(query).into_iter().flat_map(|pipeline| &mut pipeline.stages).filter_map(correct).collect()
}

fn without_unit(value: &Literal) -> Option<String> {
    let number = match value {
        Literal::Int(number) => *number as f64,
        Literal::Float(number) => *number,
        _ => return None,
    };
    (number > 0.0 && number < UNITLESS_MAX)
        .then(|| format!("A duration without a unit is in nanoseconds: {value} means {value}ns."))
}

/// Corrects names if no series has a value for an attribute of `by (…)`.
pub(super) async fn check_groups(lookups: &mut Lookups<'_>, findings: &mut Findings, all: &[Series]) {
    let labels = || all.iter().flat_map(|series| &series.labels).filter(|(_, value)| *value != Literal::Nil);
    let is_absent = |by: &Attribute| labels().all(|(name, _)| *name != by.written);
    let lacks_label =
        |it: &mut MetricsExpr| matches!(it, MetricsExpr::Pipeline { by, .. } if by.iter().any(is_absent));
    if functions(&mut findings.meant).into_iter().any(lacks_label) {
        correct_names(lookups, findings).await;
    }
}
