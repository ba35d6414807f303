//! Makes the span ids of a trace unique, because clients that draw it rely on that.
//! Owns: ids of servers that share the id of their client, as in Zipkin and B3, and the parent ids of their children.
//! Stored spans stay as they were sent. Searches relate such spans in the same way (vivace-block).

use std::collections::{HashMap, HashSet};

use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, TracesData};

/// The server spans with a shared id.
struct Servers {
    /// New id of the first one, which other spans have as their parent.
    first: u64,
    /// The new id that was given last; none yet.
    last: Option<u64>,
}

/// Gives each server span that shares its client's id a new id. It becomes the child of the client, and the parent of
/// all other spans below the shared id. New ids are the same for each call.
pub(crate) fn separate(trace: &mut TracesData) {
    let spans = |trace: &TracesData| -> Vec<(u64, SpanKind)> {
        let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
        scopes.flat_map(|scope| &scope.spans).map(|span| (number(&span.span_id), span.kind())).collect()
    };
    let all = spans(trace);
    let clients: HashSet<u64> =
        all.iter().filter(|(_, kind)| *kind == SpanKind::Client).map(|(id, _)| *id).collect();
    let shared = |(id, kind): (u64, SpanKind)| kind == SpanKind::Server && clients.contains(&id);
    if !all.iter().any(|span| shared(*span)) {
        return;
    }
    let mut used: HashSet<u64> = all.iter().map(|(id, _)| *id).collect();
    let mut servers: HashMap<u64, Servers> = HashMap::new();
    for (id, _) in all.iter().filter(|span| shared(**span)) {
        servers.entry(*id).or_insert_with(|| Servers { first: unused(*id, &mut used), last: None });
    }
    let scopes = trace.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
    for span in scopes.flat_map(|scope| &mut scope.spans) {
        let id = number(&span.span_id);
        if shared((id, span.kind())) {
            let servers = servers.get_mut(&id).expect("all shared ids are there");
            // Each from the one before: from the shared id, each would try all that were given already.
            let own = servers.last.map_or(servers.first, |last| unused(last, &mut used));
            servers.last = Some(own);
            span.parent_span_id = std::mem::replace(&mut span.span_id, own.to_be_bytes().into());
        } else if let Some(server) =
            servers.get(&number(&span.parent_span_id)).filter(|_| !is_own_parent(span))
        {
            span.parent_span_id = server.first.to_be_bytes().into();
        }
    }
}

fn is_own_parent(span: &Span) -> bool {
    span.parent_span_id == span.span_id
}

/// Ids have eight bytes, or none.
fn number(id: &[u8]) -> u64 {
    id.try_into().map_or(0, u64::from_be_bytes)
}

/// A new unique id, derived from `id`.
fn unused(id: u64, used: &mut HashSet<u64>) -> u64 {
    // Odd, so that different ids stay different; large, so that results are far from sequential ids.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut own = id.wrapping_mul(FACTOR);
    while own == 0 || !used.insert(own) {
        own = own.wrapping_add(FACTOR);
    }
    own
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans};

    use super::*;

    fn trace(spans: &[(&str, u64, u64, SpanKind)]) -> TracesData {
        let spans = spans.iter().map(|(name, id, parent, kind)| Span {
            name: (*name).to_owned(),
            span_id: id.to_be_bytes().into(),
            parent_span_id: if *parent == 0 { Vec::new() } else { parent.to_be_bytes().into() },
            kind: (*kind).into(),
            ..Span::default()
        });
        let scope_spans = vec![ScopeSpans { spans: spans.collect(), ..ScopeSpans::default() }];
        TracesData { resource_spans: vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }] }
    }

    /// Name, id and parent's id of each span.
    fn separated(mut trace: TracesData) -> Vec<(String, u64, u64)> {
        separate(&mut trace);
        let spans = trace.resource_spans.remove(0).scope_spans.remove(0).spans.into_iter();
        spans.map(|span| (span.name, number(&span.span_id), number(&span.parent_span_id))).collect()
    }

    #[test]
    fn a_server_that_shares_its_clients_id_stands_between_client_and_children() {
        use SpanKind::{Client, Internal, Server};
        let spans = [
            ("root", 1, 0, Server),
            ("child", 3, 2, Internal),
            ("server", 2, 1, Server),
            ("client", 2, 1, Client),
        ];
        let found = separated(trace(&spans));
        let server = found[2].1;
        assert!(![0, 1, 2, 3].contains(&server));
        let expected = [("root", 1, 0), ("child", 3, server), ("server", server, 2), ("client", 2, 1)];
        assert_eq!(found, expected.map(|(name, id, parent)| (name.to_owned(), id, parent)));
        assert_eq!(separated(trace(&spans)), found, "the same again");
    }

    #[test]
    fn ids_are_unique_however_many_servers_share_one() {
        use SpanKind::{Client, Server};
        let found = separated(trace(&[("a", 2, 0, Client), ("b", 2, 0, Server), ("c", 2, 0, Server)]));
        let ids: HashSet<u64> = found.iter().map(|(_, id, _)| *id).collect();
        assert_eq!((ids.len(), found[1].2, found[2].2), (3, 2, 2));
    }

    #[test]
    fn all_else_stays_as_it_is() {
        use SpanKind::{Client, Internal, Server};
        let spans = [
            ("a", 1, 0, Server),
            ("b", 2, 1, Client),
            ("c", 3, 2, Server),
            ("d", 4, 4, Internal),
            ("e", 4, 3, Internal),
        ];
        let expected = spans.map(|(name, id, parent, _)| (name.to_owned(), id, parent));
        assert_eq!(separated(trace(&spans)), expected);
    }
}
