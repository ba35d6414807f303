//! Groups spans by resource and scope.
//! Owns: finding the group of a resource and scope, and building the OTLP message.
//! Does not own: what makes resources and scopes equal (`equality`).

use hashbrown::HashTable;
use vivace_proto::otlp::common::InstrumentationScope;
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};

use crate::equality::Equality;

/// Distinct groups in the order in which they were first seen.
#[derive(Debug, Default)]
pub(crate) struct SpanGroups {
    pub(crate) equality: Equality,
    resources: Vec<ResourceGroup>,
    by_resource: HashTable<usize>,
    by_scope: HashTable<ScopeIndex>,
}

#[derive(Debug)]
struct ResourceGroup {
    hash: u64,
    resource: Resource,
    schema_url: String,
    scopes: Vec<ScopeGroup>,
}

#[derive(Debug)]
struct ScopeGroup {
    hash: u64,
    scope: InstrumentationScope,
    schema_url: String,
    spans: Vec<Span>,
}

/// Index of a scope's group. It stays valid when groups are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ScopeIndex {
    resource: usize,
    scope: usize,
}

/// Index of a span.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpanIndex {
    pub(crate) group: ScopeIndex,
    index: usize,
}

impl SpanGroups {
    /// The number of the resource's group, which is added if it is new.
    pub(crate) fn resource(&mut self, resource: Resource, schema_url: String) -> usize {
        let Self { equality, resources, by_resource, .. } = self;
        let hash = equality.hash_one((equality.hash_resource(&resource), &schema_url));
        let same = |&at: &usize| {
            let group = &resources[at];
            group.schema_url == schema_url && equality.same_resource(&group.resource, &resource)
        };
        if let Some(&at) = by_resource.find(hash, same) {
            return at;
        }
        let at = resources.len();
        resources.push(ResourceGroup { hash, resource, schema_url, scopes: Vec::new() });
        by_resource.insert_unique(hash, at, |&at| resources[at].hash);
        at
    }

    /// The index of the scope's group below a resource, which is added if it is new.
    pub(crate) fn scope(
        &mut self,
        resource: usize,
        scope: InstrumentationScope,
        schema_url: String,
    ) -> ScopeIndex {
        let Self { equality, resources, by_scope, .. } = self;
        let hash = equality.hash_one((resource, equality.hash_scope(&scope), &schema_url));
        let same = |at: &ScopeIndex| {
            let group = &resources[at.resource].scopes[at.scope];
            at.resource == resource
                && group.schema_url == schema_url
                && equality.same_scope(&group.scope, &scope)
        };
        if let Some(&at) = by_scope.find(hash, same) {
            return at;
        }
        let scopes = &mut resources[resource].scopes;
        let at = ScopeIndex { resource, scope: scopes.len() };
        scopes.push(ScopeGroup { hash, scope, schema_url, spans: Vec::new() });
        by_scope.insert_unique(hash, at, |at| resources[at.resource].scopes[at.scope].hash);
        at
    }

    /// Adds a span to a group.
    pub(crate) fn push(&mut self, group: ScopeIndex, span: Span) -> SpanIndex {
        let spans = &mut self.resources[group.resource].scopes[group.scope].spans;
        spans.push(span);
        SpanIndex { group, index: spans.len() - 1 }
    }

    /// A group's resource, with its scope as the only one.
    pub(crate) fn without_spans(&self, at: ScopeIndex) -> ResourceSpans {
        let ResourceGroup { resource, schema_url, scopes, .. } = &self.resources[at.resource];
        let group = &scopes[at.scope];
        let scope = ScopeSpans {
            scope: Some(group.scope.clone()),
            spans: Vec::new(),
            schema_url: group.schema_url.clone(),
        };
        ResourceSpans {
            resource: Some(resource.clone()),
            scope_spans: vec![scope],
            schema_url: schema_url.clone(),
        }
    }

    pub(crate) fn span(&self, at: SpanIndex) -> &Span {
        &self.resources[at.group.resource].scopes[at.group.scope].spans[at.index]
    }

    /// Builds the message. Spans are ordered by start, groups by their first span.
    pub(crate) fn into_sorted_traces_data(mut self) -> TracesData {
        for group in &mut self.resources {
            for scope in &mut group.scopes {
                scope.spans.sort_by_cached_key(order);
            }
            group.scopes.sort_by_cached_key(|scope| scope.spans.first().map(order));
        }
        self.resources.sort_by_cached_key(|group| {
            group.scopes.iter().filter_map(|scope| scope.spans.first()).map(order).min()
        });
        self.into_traces_data()
    }

    /// Builds the message without empty groups.
    pub(crate) fn into_traces_data(self) -> TracesData {
        let scope_spans = |scopes: Vec<ScopeGroup>| {
            let filled = scopes.into_iter().filter(|group| !group.spans.is_empty());
            filled
                .map(|group| ScopeSpans {
                    scope: Some(group.scope),
                    spans: group.spans,
                    schema_url: group.schema_url,
                })
                .collect::<Vec<_>>()
        };
        let resource_spans = self.resources.into_iter().map(|group| ResourceSpans {
            resource: Some(group.resource),
            scope_spans: scope_spans(group.scopes),
            schema_url: group.schema_url,
        });
        let filled = resource_spans.filter(|group| !group.scope_spans.is_empty());
        TracesData { resource_spans: filled.collect() }
    }
}

/// Orders by start, then by id, so that the result does not depend on the input order.
fn order(span: &Span) -> (u64, u64) {
    let id = span.span_id.first_chunk().map_or(0, |id| u64::from_be_bytes(*id));
    (span.start_time_unix_nano, id)
}
