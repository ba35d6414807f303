//! Finds what an answer has left out without an error: values of another type, and later events of a span.
//! Guarantee: it reports an omission only after a search has found such a span.

use std::cmp::Ordering;

use vivace_api::table::Table;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Literal, Pipeline, Target, Visit,
};

use super::conditions::{Condition, comparisons_of, filters};
use super::findings::{Finding, Findings};
use super::lookups::Lookups;
use super::reasons::Reason;

/// Maximum number of strings that a suggested condition lists. With more, nobody would read it.
const LISTED_STRINGS_MAX: usize = 16;
/// Maximum number of values of an event's attribute that are told apart. Each doubling costs a search.
const EVENT_VALUES_MAX: usize = 64;

pub(super) async fn check(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let mut original = findings.original();
    for filter in filters(&mut original) {
        for attribute in compared_in_one_type(filter) {
            check_comparisons(lookups, findings, filter.clone(), &attribute).await;
        }
    }

    let pipelines: Vec<_> = original.metrics_pipelines().collect();
    for (spans, function, by) in pipelines {
        let name = function.name();
        if let Some(attribute) = function.attribute()
            && has_strings(lookups, spans, attribute).await == Some(true)
        {
            findings.report(Reason::SkipsStrings { attribute: attribute.clone(), function: name });
        }

        for attribute in by {
            if has_several_values(lookups, spans, attribute).await == Some(true) {
                findings.report(Reason::GroupsByFirst(attribute.clone()));
            }
        }
    }
}

/// The same for the keys and the sums of a table of groups, which its query does not name.
pub(super) async fn check_columns(lookups: &mut Lookups<'_>, findings: &mut Findings, table: &Table) {
    let Body::Spans(spans) = findings.original().body else { return };
    let is_of_groups = table.total.is_some();

    for column in table.columns.iter().filter(|_| is_of_groups) {
        let summed = column.key.strip_prefix("sum(").and_then(|rest| rest.strip_suffix(')'));
        let Ok(attribute) = Attribute::parse(summed.unwrap_or(&column.key)) else { continue };

        if summed.is_some() && has_strings(lookups, &spans, &attribute).await == Some(true) {
            findings.report(Reason::SkipsStrings { attribute, function: "sum" });
        } else if has_several_values(lookups, &spans, &attribute).await == Some(true) {
            findings.report(Reason::GroupsByFirst(attribute));
        }
    }
}

/// Whoever compares an attribute with both strings and numbers knows that it has both.
pub(super) fn compares_both_types(conditions: &[Condition], attribute: &Attribute) -> bool {
    let mut own = conditions.iter().filter(|own| own.attribute == *attribute && own.value != Literal::Nil);
    own.clone().any(|own| is_string(&own.value)) && own.any(|own| !is_string(&own.value))
}

fn compared_in_one_type(filter: &mut FieldExpr) -> Vec<Attribute> {
    let conditions: Vec<_> =
        comparisons_of(filter).into_iter().filter_map(|expr| Condition::of(expr)).collect();

    let mut attributes = Vec::new();
    for Condition { attribute, .. } in &conditions {
        if !is_intrinsic(attribute)
            && !attributes.contains(attribute)
            && !compares_both_types(&conditions, attribute)
        {
            attributes.push(attribute.clone());
        }
    }
    attributes
}

/// Lets each comparison of the attribute also take the other type, and reports if the filter then finds more.
async fn check_comparisons(
    lookups: &mut Lookups<'_>,
    findings: &mut Findings,
    mut filter: FieldExpr,
    attribute: &Attribute,
) {
    let mut corrections = Vec::new();
    let mut all_added = Vec::new();

    for comparison in comparisons_of(&mut filter) {
        let Some(condition) = Condition::of(comparison).filter(|own| own.attribute == *attribute) else {
            continue;
        };
        let mut added = in_other_type(lookups, &condition).await.unwrap_or_default();
        if added.is_empty() {
            continue;
        }

        let lists_all = added.len() <= LISTED_STRINGS_MAX;
        added.truncate(LISTED_STRINGS_MAX);
        let wider = FieldExpr::any([comparison.clone()].into_iter().chain(added.clone()));
        let reason =
            Reason::OtherType { attribute: attribute.clone(), lacks_strings: !is_string(&condition.value) };

        corrections.push((comparison.clone(), Finding { reason, better: lists_all.then(|| wider.clone()) }));
        all_added.extend(added);
        *comparison = wider;
    }

    let left_out = FieldExpr::all([filter, FieldExpr::any(all_added)]);
    if !corrections.is_empty() && lookups.matches(&left_out).await == Some(true) {
        for (comparison, finding) in corrections {
            findings.add(&comparison, finding);
        }
    }
}

/// The alternatives that mean the same as a condition for values of the other type.
async fn in_other_type(lookups: &mut Lookups<'_>, condition: &Condition) -> Option<Vec<FieldExpr>> {
    let Condition { attribute, op, value } = condition;
    match value {
        _ if matches!(op, BinaryOp::Matches | BinaryOp::NotMatches) => None,
        Literal::Text(text) => {
            let typed = text.parse().map(Literal::Int).or_else(|_| text.parse().map(Literal::Bool));
            Some(vec![attribute.op(*op, typed.ok()?)])
        }
        // As a string, "1000" is less than "500". So the strings that pass as numbers are listed.
        Literal::Int(_) | Literal::Float(_) if op.is_ordering() => {
            let bound: f64 = value.plain().parse().ok()?;
            let values = lookups.values(attribute).await?;
            let passing = values.texts().into_iter().filter(|text| passes(text, *op, bound));
            Some(passing.map(|text| attribute.equals(text)).collect())
        }
        Literal::Int(_) | Literal::Float(_) | Literal::Bool(_) => {
            Some(vec![attribute.op(*op, &*value.plain())])
        }
        _ => None,
    }
}

fn passes(text: &str, op: BinaryOp, bound: f64) -> bool {
    match text.parse::<f64>().ok().and_then(|number| number.partial_cmp(&bound)) {
        Some(Ordering::Less) => matches!(op, BinaryOp::Less | BinaryOp::LessOrEqual),
        Some(Ordering::Equal) => matches!(op, BinaryOp::LessOrEqual | BinaryOp::GreaterOrEqual),
        Some(Ordering::Greater) => matches!(op, BinaryOp::Greater | BinaryOp::GreaterOrEqual),
        None => false,
    }
}

/// Whether one of the spans has the attribute as a string.
async fn has_strings(lookups: &mut Lookups<'_>, spans: &Pipeline, attribute: &Attribute) -> Option<bool> {
    if is_intrinsic(attribute) {
        return Some(false);
    }
    lookups.finds(spans.clone().and(attribute.op(BinaryOp::Matches, ".+"))).await
}

/// Whether one of the spans has events or links that differ in the attribute.
async fn has_several_values(
    lookups: &mut Lookups<'_>,
    spans: &Pipeline,
    attribute: &Attribute,
) -> Option<bool> {
    let is_repeated =
        matches!(attribute.target, Target::Event(_) | Target::Link(_)) || &*attribute.written == "event:name";
    if !is_repeated {
        return Some(false);
    }

    let mut values = lookups.values(attribute).await?.all;
    values.truncate(EVENT_VALUES_MAX);

    // TraceQL cannot compare two events. But the positions of two values differ in some bit.
    for bit in 0..values.len().next_power_of_two().ilog2() {
        let [without_bit, with_bit] = [0, 1].map(|side| {
            let half = values.iter().enumerate().filter(|(position, _)| (position >> bit) & 1 == side);
            spans.clone().and(FieldExpr::any(half.map(|(_, value)| attribute.equals(value.clone()))))
        });
        if lookups.finds(without_bit.then(&with_bit)).await? {
            return Some(true);
        }
    }
    Some(false)
}

const fn is_intrinsic(attribute: &Attribute) -> bool {
    matches!(attribute.target, Target::Intrinsic(_))
}

const fn is_string(value: &Literal) -> bool {
    matches!(value, Literal::Text(_))
}
