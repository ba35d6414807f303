//! Corrects conditions by the names and values that exist.

use std::sync::Arc;

use vivace_traceql::ast::{Attribute, Field, FieldExpr, IntrinsicType, Target};

use super::conditions::{Condition, attributes, comparisons};
use super::findings::{Finding, Findings};
use super::lookups::{Lookups, computed};
use super::names::{Names, key};
use super::values::unmatched;
use super::written::Written;

/// An attribute that no span has.
struct Unknown {
    reason: String,
    /// The one that was probably meant.
    meant: Option<Attribute>,
}

async fn unknown(names: Arc<Names>, attribute: &Attribute) -> Unknown {
    let (written, own) = (Arc::clone(&attribute.written), key(attribute).to_owned());
    let meant = computed(move || names.with_key(&own).or_else(|| names.like(&written))).await;
    let reason = match &meant {
        Some(other) if matches!(other.target, Target::Intrinsic(_)) => {
            format!("No span has an attribute `{attribute}`; `{other}` is built in.")
        }
        Some(other) if key(other) == key(attribute) => {
            format!("No span has `{attribute}`; it is in another scope, as `{other}`.")
        }
        Some(other) => format!("No span has `{attribute}`, but there is `{other}`."),
        None => format!("No span has the attribute `{attribute}`."),
    };
    Unknown { reason, meant }
}

/// Corrects the attributes and services that no span has, wherever the query names them.
pub(super) async fn check(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    // Conditions come first, because another attribute may need another type of value.
    for expr in comparisons(&mut findings.meant.clone()) {
        let Some(condition) = Condition::of(expr) else { continue };
        let finding = match names_without(lookups, &condition.attribute).await {
            Some(names) => Some(of_name(lookups, names, &condition).await),
            None if key(&condition.attribute) == "service.name" => of_value(lookups, expr).await,
            None => None,
        };
        if let Some(finding) = finding.filter(|it| it.better.is_some())
            && lookups.matches(expr).await == Some(false)
        {
            findings.add(expr, finding);
        }
    }
    correct_names(lookups, findings).await;
}

/// Reports each attribute that no span has, and replaces it by the one that was meant.
pub(super) async fn correct_names(lookups: &mut Lookups<'_>, findings: &mut Findings) {
    let mut meant = findings.meant.clone();
    for attribute in attributes(&mut meant) {
        let Some(names) = names_without(lookups, attribute).await else { continue };
        let Unknown { reason, meant } = unknown(names, attribute).await;
        if let Some(meant) = meant {
            *attribute = meant;
            findings.changed(reason);
        } else {
            findings.say(reason);
        }
    }
    findings.meant = meant;
}

/// The names that exist, if no span of the caller's range has this one. The sample alone does not show that.
pub(super) async fn names_without(lookups: &mut Lookups<'_>, attribute: &Attribute) -> Option<Arc<Names>> {
    if attribute.parent || matches!(attribute.target, Target::Intrinsic(_)) {
        return None;
    }
    let names = lookups.names().await.filter(|names| !names.has(attribute))?;
    let exists = lookups.matches(&attribute.is_present()).await?;
    (!exists).then_some(names)
}

/// What is wrong with a condition whose attribute no span has.
pub(super) async fn of_name(lookups: &mut Lookups<'_>, names: Arc<Names>, condition: &Condition) -> Finding {
    let Unknown { reason, meant } = unknown(Arc::clone(&names), &condition.attribute).await;
    let (op, value) = (condition.op, Written::of(&condition.value));
    let better = computed(move || value.compared(&meant?, op, &names)).await;
    let also = match &better {
        Some(better) => of_value(lookups, better).await.filter(|also| also.better.is_some()),
        None => None,
    };
    match also {
        Some(also) => Finding { reason: format!("{reason} {}", also.reason), better: also.better },
        None => Finding { reason, better },
    }
}

/// What the values of its attribute say of a condition, if no span meets it.
pub(super) async fn of_value(lookups: &mut Lookups<'_>, expr: &FieldExpr) -> Option<Finding> {
    let condition = Condition::of(expr).filter(|condition| has_listed_values(&condition.attribute))?;
    let (values, reason) = (lookups.values(&condition.attribute).await?, unmatched(expr));
    computed(move || {
        values.check(&condition).or_else(|| {
            let examples = values.examples(&condition.attribute)?;
            Some(Finding { reason: format!("{reason} {examples}"), better: None })
        })
    })
    .await
}

fn has_listed_values(attribute: &Attribute) -> bool {
    let Target::Intrinsic(intrinsic) = attribute.target else { return true };
    matches!(intrinsic.value_type(), IntrinsicType::Text | IntrinsicType::TextOrEmpty)
}
