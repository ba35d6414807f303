//! Makes the span ids of a trace unique, because clients that draw it rely on that.
//! Stored spans stay as they were sent.

use std::collections::{HashMap, HashSet};

use vivace_proto::otlp::trace::{Span, TracesData};

use super::SameId;

/// The factor of new ids. It is odd, so that different ids stay different, and large, so that the results are far from
/// sequential ids.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// Gives each server span that shares its client's id a new id, and sets the parent ids by [`SameId`]. New ids are the
/// same for each call.
pub fn separate(trace: &mut TracesData) {
    let scopes = trace.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
    let mut spans: Vec<&mut Span> = scopes.flat_map(|scope| &mut scope.spans).collect();
    let mut used: HashSet<u64> = spans.iter().map(|span| id_number(&span.span_id)).collect();
    if used.len() == spans.len() {
        return;
    }
    spans.sort_by_key(|span| span.start_time_unix_nano);
    let mut ids: Vec<u64> = spans.iter().map(|span| id_number(&span.span_id)).collect();
    let mut by_id = HashMap::new();
    for ((span, id), position) in spans.iter().zip(&ids).zip(0..) {
        by_id.entry(*id).or_insert(SameId::EMPTY).add(position, span.kind);
    }
    // Each new id derives from the previous one: from the shared id, each would try all that were given already.
    let mut previous = HashMap::new();
    for (span, id) in spans.iter().zip(&mut ids) {
        if by_id[id].client_above(span.kind).is_some() {
            let previous = previous.entry(*id).or_insert(*id);
            *previous = unused(*previous, &mut used);
            *id = *previous;
        }
    }
    for (span, id) in spans.into_iter().zip(&ids) {
        let parent_id = id_number(&span.parent_span_id);
        if *id != id_number(&span.span_id) {
            span.parent_span_id = std::mem::replace(&mut span.span_id, id.to_be_bytes().into());
        } else if parent_id != *id && previous.contains_key(&parent_id) {
            span.parent_span_id = ids[by_id[&parent_id].parent() as usize].to_be_bytes().into();
        }
    }
}

/// A span id as a number; 0 unless it has eight bytes.
#[must_use]
pub fn id_number(id: &[u8]) -> u64 {
    id.try_into().map_or(0, u64::from_be_bytes)
}

/// The id that [`separate`] gives a server that shares this one with its client, unless the trace has it already.
#[must_use]
pub const fn separated_id(shared: u64) -> u64 {
    shared.wrapping_mul(FACTOR)
}

/// A new unique id, derived from `id`.
fn unused(id: u64, used: &mut HashSet<u64>) -> u64 {
    let mut own = separated_id(id);
    while own == 0 || !used.insert(own) {
        own = own.wrapping_add(FACTOR);
    }
    own
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::trace::span::SpanKind;
    use vivace_testkit::traces_data;

    use super::*;

    fn trace(spans: &[(&str, u64, u64, SpanKind)]) -> TracesData {
        let spans = spans.iter().map(|(name, id, parent, kind)| Span {
            name: (*name).to_owned(),
            span_id: id.to_be_bytes().into(),
            parent_span_id: if *parent == 0 { Vec::new() } else { parent.to_be_bytes().into() },
            kind: (*kind).into(),
            ..Span::default()
        });
        traces_data(spans.collect())
    }

    /// Name, id and parent's id of each span.
    fn separated(mut trace: TracesData) -> Vec<(String, u64, u64)> {
        separate(&mut trace);
        let spans = trace.resource_spans.remove(0).scope_spans.remove(0).spans.into_iter();
        spans.map(|span| (span.name, id_number(&span.span_id), id_number(&span.parent_span_id))).collect()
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
    fn of_several_servers_the_earliest_is_the_parent_as_in_the_tree() {
        use SpanKind::{Client, Internal, Server};
        let mut sent = trace(&[
            ("a", 2, 0, Client),
            ("late", 2, 0, Server),
            ("early", 2, 0, Server),
            ("b", 3, 2, Internal),
        ]);
        sent.resource_spans[0].scope_spans[0].spans[1].start_time_unix_nano = 1;
        let found = separated(sent);
        assert_eq!(found[3].2, found[2].1);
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
