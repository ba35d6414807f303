//! Tells apart services that have one name in several namespaces. All other services are known by their name alone.

use std::collections::{BTreeMap, BTreeSet};

use vivace_proto::otlp::trace::ResourceSpans;
use vivace_query::{Group, Groups, QueryError};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Pipeline};

use crate::Scope;
use crate::name::Name;
use crate::plain::{attributes_of, text};
use crate::services::service_of;

/// The names that services of several namespaces have, with these services.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namesakes(BTreeMap<String, BTreeSet<ServiceKey>>);

/// A service on the map, or in an incident.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServiceKey {
    pub(crate) name: Name,
    /// Only if it has namesakes. It is nil for those of their spans that have no namespace.
    pub(crate) namespace: Option<LabelKey>,
    /// `cart`, or `shop/cart` as Prometheus names its job.
    pub(crate) text: String,
}

/// Whose service is meant.
#[derive(Clone, Copy)]
pub(crate) enum Of {
    Span,
    Parent,
}

impl Of {
    fn name(self) -> Attribute {
        self.attribute(Attribute::service())
    }

    fn namespace(self) -> Attribute {
        self.attribute(Attribute::resource("service.namespace"))
    }

    fn attribute(self, own: Attribute) -> Attribute {
        match self {
            Self::Span => own,
            Self::Parent => own.of_parent(),
        }
    }
}

impl Namesakes {
    /// Those among services that all have their namespace. One that gains a namespace is no namesake of itself.
    pub(crate) fn among(services: impl Iterator<Item = ServiceKey>) -> Self {
        let mut by_name = BTreeMap::<String, BTreeSet<ServiceKey>>::new();
        for service in services.filter(|service| !service.lacks_namespace()) {
            by_name.entry(service.name.text.clone()).or_default().insert(service);
        }

        by_name.retain(|_, services| services.len() > 1);
        Self(by_name)
    }

    /// Those of a range.
    pub(crate) async fn find(scope: &Scope) -> Result<Self, QueryError> {
        let mut aggregate = scope.aggregate();
        // Rollups take far fewer reads than calls. With a mask, neither may answer, and it is estimated like the map.
        aggregate.accepts_calls = scope.caller.is_masked();
        let spans = Pipeline::filter([Of::Span.namespace().is_present()]);
        let services = aggregate.count(spans, &ServiceKey::attributes());

        let read = move |groups: &Groups| Self::among(groups.of(services).map(ServiceKey::of));
        scope.read(aggregate, read).await
    }

    /// Tells a service from the spans of its name that have no namespace.
    pub(crate) fn add(&mut self, service: ServiceKey) {
        self.0.entry(service.name.text.clone()).or_default().insert(service);
    }

    /// Keeps the names whose services pass a test.
    pub(crate) fn retain(&mut self, are_apart: impl Fn(&BTreeSet<ServiceKey>) -> bool) {
        self.0.retain(|_, services| are_apart(services));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The services with this name in their namespaces; none if it has no namesakes.
    pub(crate) fn named(&self, name: &Name) -> Vec<ServiceKey> {
        self.0
            .get(&name.text)
            .into_iter()
            .flatten()
            .filter(|service| service.name == *name)
            .cloned()
            .collect()
    }

    /// The service without its namespace, unless that tells it from another.
    pub(crate) fn shortest(&self, service: ServiceKey) -> ServiceKey {
        if self.0.contains_key(&service.name.text) { service } else { ServiceKey::new(service.name, None) }
    }

    /// The [text](ServiceKey::text) of the service that has sent some spans.
    pub(crate) fn text_of<'a>(&'a self, resource: &'a ResourceSpans) -> &'a str {
        let attributes = attributes_of(resource);
        let name = text(attributes, "service.name").unwrap_or_default();
        let namespace = text(attributes, "service.namespace");

        let mut namesakes = self.0.get(name).into_iter().flatten();
        namesakes
            .find(|service| service.namespace_text().as_deref() == namespace)
            .map_or(name, |service| &service.text)
    }

    /// The service that has such a text.
    pub(crate) fn with_text(&self, text: &str) -> ServiceKey {
        let namesake = self.0.values().flatten().find(|service| service.text == text).cloned();
        namesake.unwrap_or_else(|| self.shortest(ServiceKey::new(Name::of_text(text), Some(LabelKey::Nil))))
    }

    /// What spans must be grouped by for [`Self::service`].
    pub(crate) fn attributes(&self, of: Of) -> Vec<Attribute> {
        if self.is_empty() { vec![of.name()] } else { vec![of.name(), of.namespace()] }
    }

    pub(crate) fn service(&self, of: Of, group: Group<'_>) -> ServiceKey {
        let name = Name::of(group.label(&of.name()));
        let namespace = self.0.contains_key(&name.text).then(|| group.label(&of.namespace()).clone());
        ServiceKey::new(name, namespace)
    }
}

impl ServiceKey {
    pub(crate) fn new(name: Name, namespace: Option<LabelKey>) -> Self {
        let mut service = Self { text: name.text.clone(), name, namespace };
        if let Some(namespace) = service.namespace_text() {
            service.text = format!("{namespace}/{}", service.text);
        }
        service
    }

    /// What spans must be grouped by for [`Self::of`].
    pub(crate) fn attributes() -> [Attribute; 2] {
        [Of::Span.name(), Of::Span.namespace()]
    }

    /// The service of a group with its namespace, while it is not known whether it has namesakes.
    pub(crate) fn of(group: Group<'_>) -> Self {
        Self::new(service_of(group), Some(group.label(&Of::Span.namespace()).clone()))
    }

    /// Whether it stands for the spans of a name that have no namespace.
    pub(crate) fn lacks_namespace(&self) -> bool {
        self.namespace == Some(LabelKey::Nil)
    }

    /// The namespace that tells it from its namesakes.
    pub(crate) fn namespace_text(&self) -> Option<String> {
        let namespace = self.namespace.as_ref().filter(|namespace| **namespace != LabelKey::Nil)?;
        Some(Name::of(namespace).text)
    }

    /// The condition that a span belongs to it.
    pub(crate) fn condition(&self) -> FieldExpr {
        FieldExpr::all(self.conditions(Of::Span))
    }

    /// The conditions that a span, or its parent, belongs to it.
    pub(crate) fn conditions(&self, of: Of) -> Vec<FieldExpr> {
        let mut conditions = vec![self.name.is_in(&of.name())];
        conditions
            .extend(self.namespace.as_ref().map(|namespace| of.namespace().equals(namespace.literal())));
        conditions
    }
}
