//! Tells apart services that have one name in several namespaces. All other services are known by their name alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use vivace_query::Group;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic};

use crate::name::Name;
use crate::services::service_of;

/// The names that services of several namespaces have, with these services.
#[derive(Clone, Debug, Default)]
pub struct Namesakes(BTreeMap<String, BTreeSet<ServiceKey>>);

/// A service on the map, or in an incident.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceKey {
    /// Its `service.name`.
    pub name: Name,
    /// Only if it has namesakes. It is nil for those of their spans that have no namespace.
    pub namespace: Option<LabelKey>,
    /// `cart`, or `shop/cart` as Prometheus names its job.
    pub text: String,
}

/// Whose service is meant.
#[derive(Clone, Copy, Debug)]
pub enum Of {
    /// That of the span itself.
    Span,
    /// That of its parent.
    Parent,
    /// That which it calls.
    Callee,
}

impl Of {
    /// What spans must be grouped by for [`Namesakes::service`].
    pub fn attributes(self) -> [Attribute; 2] {
        self.name_and_namespace().clone()
    }

    /// The attribute with the name of that service.
    pub fn name(self) -> &'static Attribute {
        &self.name_and_namespace()[0]
    }

    /// The attribute with its namespace.
    pub fn namespace(self) -> &'static Attribute {
        &self.name_and_namespace()[1]
    }

    /// They are built once, because a map asks for them in each of its groups.
    fn name_and_namespace(self) -> &'static [Attribute; 2] {
        static SPAN: LazyLock<[Attribute; 2]> =
            LazyLock::new(|| [Attribute::service(), Attribute::resource("service.namespace")]);
        static PARENT: LazyLock<[Attribute; 2]> = LazyLock::new(|| SPAN.clone().map(Attribute::of_parent));
        static CALLEE: LazyLock<[Attribute; 2]> =
            LazyLock::new(|| [Intrinsic::Callee.into(), Intrinsic::CalleeNamespace.into()]);

        match self {
            Self::Span => &SPAN,
            Self::Parent => &PARENT,
            Self::Callee => &CALLEE,
        }
    }
}

impl Namesakes {
    /// Those among services that all have their namespace. One that gains a namespace is no namesake of itself.
    pub fn among(services: impl Iterator<Item = ServiceKey>) -> Self {
        let mut by_name = BTreeMap::<String, BTreeSet<ServiceKey>>::new();
        for service in services.filter(|service| !service.lacks_namespace()) {
            by_name.entry(service.name.text.clone()).or_default().insert(service);
        }

        by_name.retain(|_, services| services.len() > 1);
        Self(by_name)
    }

    /// The service without its namespace, unless that tells it from another.
    pub fn shortest(&self, service: ServiceKey) -> ServiceKey {
        if self.0.contains_key(&service.name.text) { service } else { ServiceKey::new(service.name, None) }
    }

    /// The service of a group, with its namespace only if it has namesakes.
    pub fn service(&self, of: Of, group: Group<'_>) -> ServiceKey {
        let name = Name::of(group.label(of.name()));
        let namespace = self.0.contains_key(&name.text).then(|| group.label(of.namespace()).clone());
        ServiceKey::new(name, namespace)
    }

    /// The service of the parent or the callee of some spans, if they have one.
    pub(crate) fn neighbour(&self, of: Of, group: Group<'_>) -> Option<ServiceKey> {
        (*group.label(of.name()) != LabelKey::Nil).then(|| self.service(of, group))
    }
}

impl ServiceKey {
    /// A service with this name and namespace.
    pub fn new(name: Name, namespace: Option<LabelKey>) -> Self {
        let mut service = Self { text: name.text.clone(), name, namespace };
        if let Some(namespace) = service.namespace_text() {
            service.text = format!("{namespace}/{}", service.text);
        }
        service
    }

    /// What spans must be grouped by for [`Self::of`].
    pub fn attributes() -> [Attribute; 2] {
        Of::Span.attributes()
    }

    /// The service of a group with its namespace, while it is not known whether it has namesakes.
    pub fn of(group: Group<'_>) -> Self {
        Self::new(service_of(group), Some(group.label(Of::Span.namespace()).clone()))
    }

    /// Whether it stands for the spans of a name that have no namespace.
    pub(crate) fn lacks_namespace(&self) -> bool {
        self.namespace == Some(LabelKey::Nil)
    }

    /// The namespace that tells it from its namesakes.
    pub fn namespace_text(&self) -> Option<String> {
        let namespace = self.namespace.as_ref().filter(|namespace| **namespace != LabelKey::Nil)?;
        Some(Name::of(namespace).text)
    }

    /// The condition that a span belongs to it.
    pub fn condition(&self) -> FieldExpr {
        FieldExpr::all(self.conditions(Of::Span))
    }

    /// The conditions that a span, or its parent, belongs to it.
    pub fn conditions(&self, of: Of) -> Vec<FieldExpr> {
        let mut conditions = vec![self.name.is_in(of.name())];
        conditions
            .extend(self.namespace.as_ref().map(|namespace| of.namespace().equals(namespace.literal())));
        conditions
    }
}
