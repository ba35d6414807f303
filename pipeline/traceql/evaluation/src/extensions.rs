//! Finds the parts of a search that extend Tempo's TraceQL, so that Tempo is not asked what it would misread.

use vivace_model::indexed_keys::has_wildcard;
use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Relative, Target};
use vivace_traceql_syntax::{Token, lex};

use crate::has_roles;

/// The times of spans that Tempo does not know.
const INTRINSICS: [Intrinsic; 4] =
    [Intrinsic::StartTime, Intrinsic::EndTime, Intrinsic::SelfTime, Intrinsic::CriticalTime];

/// Whether a search has role fields, or the prefix `root.`.
#[must_use]
pub fn has_roles_or_root(search: &Search) -> bool {
    has_roles(&search.query)
        || has_root(&search.query)
        || tag_of(search).is_some_and(|tag| has_roles(&tag.written) || has_root(&tag.written))
}

/// Whether a search has wildcards in keys, or times of spans.
#[must_use]
pub fn has_wildcards_or_times(search: &Search) -> bool {
    has_extensions(&search.query) || tag_of(search).is_some_and(|tag| is_new(&tag.target))
}

/// The attribute whose values a search lists.
fn tag_of(search: &Search) -> Option<Attribute> {
    let Some(Kind::TagValues(kind)) = &search.kind else { return None };
    Attribute::parse(&kind.tag).ok()
}

fn has_root(query: &str) -> bool {
    let is_of_root =
        |token: &Token<'_>| matches!(token, Token::Attribute(Attribute { of: Relative::Root, .. }));
    query.contains(Relative::Root.prefix()) && lex(query).iter().any(|lexed| is_of_root(&lexed.token))
}

fn has_extensions(query: &str) -> bool {
    let may_have = query.contains('*') || INTRINSICS.iter().any(|new| query.contains(new.name()));
    may_have
        && lex(query).iter().any(|lexed| match &lexed.token {
            Token::Attribute(attribute) => is_new(&attribute.target),
            Token::Word(word) => INTRINSICS.iter().any(|new| new.name() == *word),
            // Lookups of tags use what follows the error, too.
            Token::Bad(_) => true,
            _ => false,
        })
}

fn is_new(target: &Target) -> bool {
    match target {
        Target::Intrinsic(intrinsic) => INTRINSICS.contains(intrinsic),
        Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => {
            has_wildcard(key)
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_proto::internal::TagValuesKind;

    use super::*;
    use crate::testing::search;

    #[test]
    fn role_fields_and_the_root_are_found() {
        assert!(has_roles_or_root(&search("{ span:request }")));
        assert!(has_roles_or_root(&search("{ } | select(root.customer.id)")));
        assert!(!has_roles_or_root(&search("{ span:selfTime > 1s }")));
    }

    #[test]
    fn only_what_tempo_would_misread_is_found() {
        for query in [
            r#"{ span."a.*.b" = 1 }"#,
            r#"{ } | select(.a."*".b)"#,
            "{ span:endTime > 1 }",
            "{ } | sum_over_time(span:selfTime)",
        ] {
            assert!(has_wildcards_or_times(&search(query)), "{query}");
        }
        for query in ["{ span.a.0.b = 1 }", r#"{ name =~ "a.*.b" && .a * 2 > 1 }"#, ""] {
            assert!(!has_wildcards_or_times(&search(query)), "{query}");
        }
        let kind = Some(Kind::TagValues(TagValuesKind { tag: "event.a.*.b".into(), values_max: 1 }));
        assert!(has_wildcards_or_times(&Search { kind, ..Search::default() }));
    }
}
