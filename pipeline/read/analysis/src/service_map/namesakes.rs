//! Tells apart services that have one name in several namespaces. All other services are known by their name alone.

use std::collections::{BTreeMap, BTreeSet};

use vivace_query::{Group, Groups, QueryError};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Pipeline};

use crate::Scope;
use crate::name::Name;
use crate::services::service_of;

/// The names that services of several namespaces have, with these namespaces.
#[derive(Clone, Default)]
pub(super) struct Namesakes(BTreeMap<Name, BTreeSet<LabelKey>>);

/// A service on the map.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServiceKey {
    pub(super) name: Name,
    /// Only if it has namesakes. It is nil for those of their spans that have no namespace.
    pub(super) namespace: Option<LabelKey>,
}

/// Whose service is meant.
#[derive(Clone, Copy)]
pub(super) enum Of {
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
    /// A service that gains a namespace within the range is no namesake of itself.
    pub(super) async fn find(scope: &Scope) -> Result<Self, QueryError> {
        let namespace = Of::Span.namespace();

        let mut aggregate = scope.aggregate();
        // Rollups take far fewer reads than calls. With a mask, neither may answer, and it is estimated like the map.
        aggregate.accepts_calls = scope.caller.is_masked();
        let spans = Pipeline::filter([namespace.is_present()]);
        let services = aggregate.count(spans, &[Attribute::service(), namespace.clone()]);

        let read = move |groups: &Groups| {
            let mut namespaces = BTreeMap::<Name, BTreeSet<LabelKey>>::new();
            for group in groups.of(services) {
                namespaces.entry(service_of(group)).or_default().insert(group.label(&namespace).clone());
            }

            namespaces.retain(|_, namespaces| namespaces.len() > 1);
            Self(namespaces)
        };
        scope.read(aggregate, read).await
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The services with this name in their namespaces; none if it has no namesakes.
    pub(super) fn named(&self, name: &Name) -> Vec<ServiceKey> {
        let namespaces = self.0.get(name).into_iter().flatten();
        namespaces
            .map(|namespace| ServiceKey { name: name.clone(), namespace: Some(namespace.clone()) })
            .collect()
    }

    /// What spans must be grouped by for [`Self::service`].
    pub(super) fn attributes(&self, of: Of) -> Vec<Attribute> {
        if self.is_empty() { vec![of.name()] } else { vec![of.name(), of.namespace()] }
    }

    pub(super) fn service(&self, of: Of, group: Group<'_>) -> ServiceKey {
        let name = Name::of(group.label(&of.name()));
        let namespace = self.0.contains_key(&name).then(|| group.label(&of.namespace()).clone());
        ServiceKey { name, namespace }
    }
}

impl ServiceKey {
    /// The namespace that tells it from its namesakes.
    pub(super) fn namespace_text(&self) -> Option<String> {
        let namespace = self.namespace.as_ref().filter(|namespace| **namespace != LabelKey::Nil)?;
        Some(Name::of(namespace).text)
    }

    /// `cart`, or `shop/cart` as Prometheus names its job.
    pub(super) fn text(&self) -> String {
        let name = &self.name.text;
        self.namespace_text().map_or_else(|| name.clone(), |namespace| format!("{namespace}/{name}"))
    }

    /// The conditions that a span, or its parent, belongs to it.
    pub(super) fn conditions(&self, of: Of) -> Vec<FieldExpr> {
        let mut conditions = vec![self.name.is_in(&of.name())];
        conditions
            .extend(self.namespace.as_ref().map(|namespace| of.namespace().equals(namespace.literal())));
        conditions
    }
}
