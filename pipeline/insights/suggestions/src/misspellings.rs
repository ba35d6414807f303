//! Corrects conditions by the names and values that exist.

use std::sync::Arc;

use vivace_input::ENVIRONMENT_KEYS;
use vivace_keyword_parser::KnownNames;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, IntrinsicType, Target, Visit};

use super::conditions::{Condition, comparisons};
use super::findings::{Finding, Findings};
use super::lookups::{Lookups, computed};
use super::names::{is_known, is_service_name, key, with_key};
use super::reasons::Reason;

/// Corrects the attributes and services that no span has, wherever the query names them.
pub(super) async fn check(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    // Conditions come first, because another attribute may need another type of value.
    let mut query = findings.meant.clone();
    for expr in comparisons(&mut query) {
        let Some(condition) = Condition::of(expr) else { continue };
        if is_spelled_both_ways(&condition.attribute, findings) {
            continue;
        }

        let finding = match names_if_unknown(lookups, &condition.attribute).await {
            Some(names) => Some(check_name(lookups, names, &condition).await),
            None if is_service_name(&condition.attribute) => check_value(lookups, expr).await,
            None => None,
        };

        if let Some(finding) = finding
            && finding.better.is_some()
            && lookups.matches(expr).await == Some(false)
        {
            findings.add(expr, finding);
        }
    }

    correct_names(lookups, findings).await;
}

/// Reports each attribute that no span has, and replaces it by the one that was meant.
pub(super) async fn correct_names(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let mut query = findings.meant.clone();
    for attribute in query.attributes_mut() {
        if is_spelled_both_ways(attribute, findings) {
            continue;
        }

        let Some(names) = names_if_unknown(lookups, attribute).await else { continue };
        let meant = meant_attribute(names, attribute).await;

        let reason = Reason::UnknownAttribute { attribute: attribute.clone(), meant: meant.clone() };
        match meant {
            Some(meant) => {
                *attribute = meant;
                findings.report_change(reason);
            }
            None => findings.report(reason),
        }
    }
    findings.meant = query;
}

/// Whether it is the environment, and the query has both of its names. The queries of incidents do, on purpose.
fn is_spelled_both_ways(attribute: &Attribute, findings: &Findings) -> bool {
    let is_named = |name: &str| findings.meant.attributes().any(|other| key(other) == name);
    ENVIRONMENT_KEYS.contains(&key(attribute)) && ENVIRONMENT_KEYS.into_iter().all(is_named)
}

/// The names that exist, if no span of the caller's range has this one. The sample alone does not show that.
pub(super) async fn names_if_unknown(
    lookups: &mut Lookups<'_>,
    attribute: &Attribute,
) -> Option<Arc<KnownNames>> {
    if !attribute.is_own() || matches!(attribute.target, Target::Intrinsic(_)) {
        return None;
    }

    let names = lookups.names().await?;
    let exists = is_known(attribute, &names) || lookups.matches(&attribute.is_present()).await?;
    (!exists).then_some(names)
}

/// The attribute that was probably meant by one that no span has.
async fn meant_attribute(names: Arc<KnownNames>, unknown: &Attribute) -> Option<Attribute> {
    let written = Arc::clone(&unknown.written);
    let key = key(unknown).to_owned();
    computed(move || with_key(&key, &names).cloned().or_else(|| names.attribute_like(&written))).await
}

/// What is wrong with a condition whose attribute no span has.
pub(super) async fn check_name(
    lookups: &mut Lookups<'_>,
    names: Arc<KnownNames>,
    condition: &Condition,
) -> Finding {
    let meant = meant_attribute(Arc::clone(&names), &condition.attribute).await;
    let reason = Reason::UnknownAttribute { attribute: condition.attribute.clone(), meant: meant.clone() };

    let op = condition.op;
    let value = condition.value.clone();
    let Some(better) = computed(move || names.compare(&meant?, op, &value)).await else {
        return Finding { reason, better: None };
    };

    // The value may be wrong as well.
    match check_value(lookups, &better).await {
        Some(of_value) if of_value.better.is_some() => {
            Finding { reason: reason.and(of_value.reason), better: of_value.better }
        }
        _ => Finding { reason, better: Some(better) },
    }
}

/// What the values of its attribute say of a condition, if no span meets it.
pub(super) async fn check_value(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    let condition = Condition::of(expr).filter(|condition| has_listed_values(&condition.attribute))?;
    let values = lookups.values(&condition.attribute).await?;
    let unmatched = Reason::Unmatched(expr.clone());

    computed(move || {
        if let Some(finding) = values.check(&condition) {
            return Some(finding);
        }

        let examples = values.examples(&condition.attribute)?;
        Some(Finding { reason: unmatched.and(examples), better: None })
    })
    .await
}

/// Of the intrinsics, only strings have values that are worth looking up.
fn has_listed_values(attribute: &Attribute) -> bool {
    let Target::Intrinsic(intrinsic) = attribute.target else { return true };
    matches!(intrinsic.value_type(), IntrinsicType::Text | IntrinsicType::TextOrEmpty)
}
