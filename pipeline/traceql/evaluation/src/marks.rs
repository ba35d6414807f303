//! Marks on a search that keep the previous release from answering it with other roles.
//! A search with role fields travels with a kind that the other release refuses. Then another querier is asked, or the
//! log is read in place of an ingester.

use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql_syntax::ast::Attribute;

use crate::has_roles;

/// Prepares a search for being sent to another stage.
pub fn mark_roles(search: &mut Search) {
    if !matches!(search.kind, Some(Kind::WithRevisedRoles(_)) | None) && asks_for_roles(search) {
        let inner = Search { kind: search.kind.take(), ..Search::default() };
        search.kind = Some(Kind::WithRevisedRoles(Box::new(inner)));
    }
}

/// Restores a search that another stage has sent. It gets no kind if it asks for the roles of release 0.6.
pub fn unmark(search: &mut Search) {
    match &mut search.kind {
        Some(Kind::Extended(inner) | Kind::WithRevisedRoles(inner)) => search.kind = inner.kind.take(),
        Some(Kind::WithRoles(inner)) => {
            search.kind = inner.kind.take();
            if asks_for_roles(search) {
                search.kind = None;
            }
        }
        _ => {}
    }
}

pub(crate) fn asks_for_roles(search: &Search) -> bool {
    has_roles(&search.query) || tag_of(search).is_some_and(|tag| has_roles(&tag.written))
}

/// The attribute whose values a search lists.
pub(crate) fn tag_of(search: &Search) -> Option<Attribute> {
    let Some(Kind::TagValues(kind)) = &search.kind else { return None };
    Attribute::parse(&kind.tag).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::search;

    fn marked(query: &str, mark: fn(Box<Search>) -> Kind) -> Search {
        let mut sent = search(query);
        let inner = Search { kind: sent.kind.take(), ..Search::default() };
        Search { kind: Some(mark(Box::new(inner))), ..sent }
    }

    #[test]
    fn only_role_fields_are_marked() {
        for query in ["{ span:request && span:selfTime > 1s }", "{ } | select(root.customer.id)"] {
            let original = search(query);
            let mut sent = original.clone();

            mark_roles(&mut sent);
            assert_eq!(matches!(sent.kind, Some(Kind::WithRevisedRoles(_))), has_roles(query));
            unmark(&mut sent);
            assert_eq!(sent, original);
        }
    }

    #[test]
    fn a_search_of_release_0_6_is_refused_only_if_it_asks_for_roles() {
        let mut sent = marked("{ span:request }", Kind::WithRoles);
        unmark(&mut sent);
        assert_eq!(sent.kind, None);

        for mut sent in
            [marked("{ root.a = 1 }", Kind::WithRoles), marked("{ span:endTime > 1 }", Kind::Extended)]
        {
            unmark(&mut sent);
            assert_eq!(sent, search(&sent.query));
        }
    }
}
