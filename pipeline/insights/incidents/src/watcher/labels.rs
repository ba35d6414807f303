//! The labels of an alert, by which Alertmanager identifies, routes, silences and inhibits it.
//! Guarantee: values from spans lose their credentials, but are otherwise exact, since matchers compare them. That
//! happens here and not when they are sent, so that an upgrade changes no label of an open alert.

use std::collections::BTreeMap;

use serde_json::json;
use vivace_api::changes::{Change, ChangeKind, CulpritKind};
use vivace_model::TenantId;

use super::config::IncidentsConfig;
use super::credentials::scrubbed_value;

const ALERT_NAME: &str = "VivaceIncident";

/// Values by name. To Alertmanager, an empty label is a missing one.
pub(super) type Labels = BTreeMap<String, String>;

/// `tenant` is none without multi-tenancy. `attributes` are the resource attributes of the incident's service.
pub(super) fn of(
    config: &IncidentsConfig,
    tenant: Option<&TenantId>,
    id: &str,
    incident: &Change,
    attributes: &BTreeMap<String, String>,
) -> Labels {
    let mut labels: Labels = config.fixed_labels().map(|(name, value)| (name.into(), value.into())).collect();
    for (name, attribute) in config.attributes_by_label() {
        set(&mut labels, name, attributes.get(attribute).map(String::as_str));
    }
    for (name, value) in identity(tenant, id, incident) {
        // A setting fills in the environment that spans lack.
        if !value.is_empty() || !labels.contains_key(&name) {
            labels.insert(name, scrubbed_value(&value));
        }
    }

    set(&mut labels, "dependency", incident.dependency.as_deref());
    labels.extend(incident.alert.clone().map(|rule| ("rule".into(), rule)));
    labels.insert("instance".into(), instance(tenant, incident));
    if config.service_in_alert_name {
        labels.insert("alertname".into(), alert_name(&labels, incident));
    }
    labels
}

/// `VivaceIncident:shop/production/checkout/dependency=pg`. By the default rules of kube-prometheus-stack, a critical
/// alert inhibits the warnings of its name. So only alerts about the same thing may have the same.
fn alert_name(labels: &Labels, incident: &Change) -> String {
    let label = |name: &str| labels.get(name).filter(|value| !value.is_empty()).map(|value| quoted(value));
    let service = label("service").unwrap_or_else(|| "*".to_owned());
    let mut parts: Vec<_> =
        [label("tenant"), label("environment"), Some(service)].into_iter().flatten().collect();

    let link = incident.culprits.first().filter(|culprit| culprit.kind == CulpritKind::Link);
    let callee = link.and_then(|link| link.service.as_deref()).map(|name| quoted(&scrubbed_value(name)));
    // These kinds are about the watch itself, which no outage may hide.
    let is_of_watch = matches!(incident.kind, ChangeKind::BlindAlert | ChangeKind::Unwatched);
    for (name, value) in [
        ("namespace", label("service_namespace")),
        ("dependency", label("dependency").or(callee)),
        ("rule", label("rule")),
        ("kind", label("kind").filter(|_| is_of_watch)),
    ] {
        parts.extend(value.map(|value| format!("{name}={value}")));
    }
    format!("{ALERT_NAME}:{}", parts.join("/"))
}

/// A value that cannot be taken for several parts of a name.
fn quoted(value: &str) -> String {
    if value.contains(['/', '=', '"']) { json!(value).to_string() } else { value.to_owned() }
}

/// The labels that no setting adds.
pub(super) fn identity(tenant: Option<&TenantId>, id: &str, incident: &Change) -> Labels {
    let kind = json!(incident.kind);
    let labels = [
        ("alertname", ALERT_NAME),
        ("incident", id),
        ("service", incident.service.as_str()),
        ("service_namespace", incident.namespace.as_deref().unwrap_or_default()),
        ("kind", kind.as_str().unwrap_or_default()),
        ("severity", if incident.kind.is_critical() { "critical" } else { "warning" }),
        ("tenant", tenant.map_or("", TenantId::as_str)),
        ("environment", incident.environment.as_deref().unwrap_or_default()),
    ];
    labels.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// `shop/production/checkout`.
fn instance(tenant: Option<&TenantId>, incident: &Change) -> String {
    let service = if incident.service.is_empty() { "*" } else { &incident.service };
    let parts = [
        tenant.map(TenantId::as_str),
        incident.environment.as_deref(),
        incident.namespace.as_deref(),
        Some(service),
    ];
    parts.into_iter().flatten().map(scrubbed_value).collect::<Vec<_>>().join("/")
}

fn set(labels: &mut Labels, name: &str, value: Option<&str>) {
    if let Some(value) = value.filter(|value| !value.is_empty()) {
        labels.insert(name.into(), scrubbed_value(value));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use vivace_api::changes::Culprit;

    use super::*;

    fn incident() -> Change {
        Change {
            kind: ChangeKind::Errors,
            service: "Catalog.API".into(),
            environment: Some("production".into()),
            dependency: Some("pg.example".into()),
            ..Change::default()
        }
    }

    #[test]
    fn labels_are_exact_and_spans_take_precedence_over_settings() {
        let config = IncidentsConfig {
            labels: vec!["namespace=monitoring".into(), "team=platform".into()],
            label_attributes: vec!["team=resource.owner".into()],
            ..IncidentsConfig::default()
        };
        let attributes = [("owner".into(), "search".into())].into();

        assert_eq!(
            json!(of(&config, Some(&"shop".parse().unwrap()), "1", &incident(), &attributes)),
            json!({
                "alertname": "VivaceIncident:shop/production/Catalog.API/dependency=pg.example",
                "instance": "shop/production/Catalog.API",
                "incident": "1",
                "tenant": "shop",
                "environment": "production",
                "service": "Catalog.API",
                "service_namespace": "",
                "dependency": "pg.example",
                "kind": "errors",
                "severity": "critical",
                "namespace": "monitoring",
                "team": "search",
            })
        );
    }

    #[test]
    fn unrelated_alerts_have_different_names() {
        let service =
            |name: &str| Change { kind: ChangeKind::Errors, service: name.into(), ..Change::default() };
        let rule = |kind, name: &str| Change { kind, alert: Some(name.into()), ..service("") };
        let link = Culprit { kind: CulpritKind::Link, service: Some("c".into()), ..Culprit::default() };
        let incidents = [
            service("a"),
            service("b"),
            service("a/b"),
            service(""),
            Change { environment: Some("a".into()), ..service("b") },
            Change { namespace: Some("a".into()), ..service("b") },
            Change { dependency: Some("b".into()), ..service("a") },
            Change { culprits: vec![link], ..service("a") },
            Change { service: "a".into(), ..rule(ChangeKind::Alert, "a") },
            Change { kind: ChangeKind::Unwatched, ..service("") },
            rule(ChangeKind::Alert, "a"),
            rule(ChangeKind::BlindAlert, "a"),
            rule(ChangeKind::BlindAlert, "b"),
        ];
        let name = |tenant: &str, incident: &Change| {
            let tenant = tenant.parse().unwrap();
            of(&IncidentsConfig::default(), Some(&tenant), "1", incident, &BTreeMap::new())["alertname"]
                .clone()
        };

        let names: BTreeSet<_> =
            incidents.iter().flat_map(|incident| [name("shop", incident), name("bank", incident)]).collect();
        assert_eq!(names.len(), 2 * incidents.len(), "{names:#?}");

        let slower = Change { kind: ChangeKind::Slower, ..service("a") };
        assert_eq!([name("shop", &slower), name("shop", &service("a"))], ["VivaceIncident:shop/a"; 2]);
    }

    #[test]
    fn no_label_has_a_credential() {
        let url = || "redis://:hunter@cache".to_owned();
        let incident = Change { service: url(), dependency: Some(url()), ..incident() };
        let labels = of(&IncidentsConfig::default(), None, "1", &incident, &[("team".into(), url())].into());
        assert!(!format!("{labels:?}").contains("hunter"), "{labels:?}");
    }

    #[test]
    fn the_plain_name_can_be_kept() {
        let config = IncidentsConfig { service_in_alert_name: false, ..IncidentsConfig::default() };
        let labels = of(&config, None, "1", &incident(), &BTreeMap::new());
        assert_eq!(labels["alertname"], "VivaceIncident");
    }
}
