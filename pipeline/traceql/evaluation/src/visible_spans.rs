//! Row-level security: limits queries to the spans that a caller may see.
//! Owns: which filters can decide that, and how a query is limited.
//! Guarantee: the result of a limited query does not depend on what hidden spans contain, except for their ids, times,
//! services, and places in their traces.

use std::fmt;

use vivace_model::schema::AttributeScope;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, FieldExpr, Intrinsic, Literal, Pipeline, Query, Reach, SpansetExpr, Stage,
    Target, VISIBLE_HINT, Visit,
};
use vivace_traceql_syntax::{ParseError, clip, parse, parse_lenient_filter};

use crate::plain_roles::{names_role, nearest_condition};

/// The spans that a caller may see: those that match a filter. All others are hidden.
#[derive(Clone, Debug, PartialEq)]
pub struct VisibleSpans(FieldExpr);

/// Why a query cannot be limited.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// The query reads a property of other spans, which may be hidden.
    #[error(
        "this credential sees some spans only, so its queries cannot use {0}, which belongs to other spans"
    )]
    OtherSpans(String),
    /// With the mask, the query exceeds the size limit.
    #[error("the query is too long with the filter of this credential: {0}")]
    TooLong(String),
}

type Result<T> = std::result::Result<T, LimitError>;

impl VisibleSpans {
    /// Reads a filter such as `{ resource.k8s.namespace.name = "shop" }`.
    ///
    /// # Errors
    /// It is no valid query, no single filter, or names something other than attributes with a scope, name, kind and
    /// status of the span itself.
    pub fn parse(text: &str) -> std::result::Result<Self, ParseError> {
        let Query { body, hints } = parse(text)?;
        let filter = match body {
            Body::Spans(Pipeline { mut stages }) if stages.len() == 1 && hints.is_empty() => stages.pop(),
            _ => None,
        };
        let Some(Stage::Spansets(SpansetExpr::Filter(filter))) = filter else {
            return Err(ParseError::invalid("visible spans are chosen by a single { … }"));
        };
        if let Some(other) = filter.attributes().find(|attribute| !decides(attribute)) {
            return Err(ParseError::invalid(format!(
                "{other} cannot decide which spans are visible: use resource.…, span.…, name, kind or status"
            )));
        }
        let visible = Self(filter);
        let example = parse("{ span.x = 1 || span.y = 1 }")?;
        visible.limit(example).map_err(|error| ParseError::invalid(error.to_string()))?;
        Ok(visible)
    }

    /// The query over visible spans alone, and its text.
    ///
    /// # Errors
    /// [`LimitError`] for a query that reads other spans, or is too long with the filter.
    pub fn limit(&self, mut query: Query) -> Result<(Query, String)> {
        refuse_other_spans(&query)?;

        // A pipeline begins with filters, or with numbers of pipelines that do, so no hidden span gets into it.
        for filter in query.filters_mut() {
            *filter = self.and(filter.clone());
        }

        let text = checked_text(&query)?;
        Ok((query, text))
    }

    /// The text of a limited query, with a hint that makes its roles depend on visible spans alone. None if its roles
    /// depend on no other spans.
    ///
    /// # Errors
    /// [`LimitError::TooLong`].
    pub fn limit_roles(&self, query: &Query) -> Result<Option<String>> {
        if !names_role(query, Reach::Instance) {
            return Ok(None);
        }

        let mut query = query.clone();
        query.hints.retain(|(name, _)| name != VISIBLE_HINT);
        query.hints.push((VISIBLE_HINT.to_owned(), Literal::Text(self.to_string().into())));
        checked_text(&query).map(Some)
    }

    /// The condition that [`Self::limit_roles`] has put into a query.
    pub(crate) fn of_hint(query: &Query) -> std::result::Result<Option<FieldExpr>, ParseError> {
        let hint = query.hints.iter().rev().find(|(name, _)| name == VISIBLE_HINT);
        hint.map(|(_, mask)| Self::parse(&mask.plain()).map(|visible| visible.0)).transpose()
    }

    /// The filter of a lookup of tags over visible spans alone; none: all of them. A filter that is too long is
    /// ignored, as in all lookups.
    ///
    /// # Errors
    /// [`LimitError::OtherSpans`].
    pub fn limit_filter(&self, filter: Option<FieldExpr>) -> Result<FieldExpr> {
        let Some(mut filter) = filter else {
            return Ok(self.0.clone());
        };
        refuse_other_spans(&filter)?;
        // A lookup has no hints, so its roles would depend on hidden spans.
        for attribute in filter.attributes_mut() {
            *attribute = attribute.clone().with_own_role();
        }
        let both = self.and(nearest_condition(&filter, Reach::Instance));
        // The lenient parser drops invalid parts of a filter. It must never drop the mask.
        let same = parse_lenient_filter(&format!("{{ {both} }}")).is_some_and(|read| read == both);
        Ok(if same { both } else { self.0.clone() })
    }

    /// Whether the spans of one resource are all visible, or all hidden.
    #[must_use]
    pub fn tests_only_resources(&self) -> bool {
        self.0.is_only_about(&|attribute| {
            matches!(attribute.target, Target::Scoped(AttributeScope::Resource, _))
        })
    }

    /// The query for all of them.
    #[must_use]
    pub fn to_query(&self) -> Query {
        Query::of_filter(Some(self.0.clone()))
    }

    fn and(&self, filter: FieldExpr) -> FieldExpr {
        if filter == FieldExpr::Literal(Literal::Bool(true)) {
            return self.0.clone();
        }
        FieldExpr::Binary { op: BinaryOp::And, left: Box::new(self.0.clone()), right: Box::new(filter) }
    }
}

/// The filter as a query.
impl fmt::Display for VisibleSpans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ {} }}", self.0)
    }
}

/// Queriers get the text, and it must be the same query to them, or hidden spans could be in their answers.
fn checked_text(query: &Query) -> Result<String> {
    let text = query.to_string();
    match parse(&text) {
        Ok(parsed) if parsed == *query => Ok(text),
        Ok(_) => Err(LimitError::TooLong("its parts would be read otherwise".into())),
        Err(error) => Err(LimitError::TooLong(error.to_string())),
    }
}

/// Whether an attribute can decide that a span is visible. One without a scope could be overridden by whoever sends the
/// span.
const fn decides(attribute: &Attribute) -> bool {
    let own = matches!(
        attribute.target,
        Target::Scoped(..) | Target::Intrinsic(Intrinsic::Name | Intrinsic::Kind | Intrinsic::Status)
    );
    own && attribute.is_own()
}

fn refuse_other_spans(tree: &impl Visit) -> Result<()> {
    match tree.attributes().find(|attribute| attribute.reveals_other_spans()) {
        Some(attribute) => Err(LimitError::OtherSpans(clip(&attribute.written))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visible() -> VisibleSpans {
        VisibleSpans::parse(r#"{ resource.team = "a" || resource.shared = true }"#).unwrap()
    }

    fn limited(query: &str) -> std::result::Result<String, LimitError> {
        visible().limit(parse(query).unwrap()).map(|(_, text)| text)
    }

    #[test]
    fn every_filter_of_a_query_is_limited() {
        const M: &str = r#"resource.team = "a" || resource.shared = true"#;
        for (query, expected) in [
            ("{}", format!("{{ {M} }}")),
            ("{ .x = 1 || .y = 2 }", format!("{{ {M} && (.x = 1 || .y = 2) }}")),
            ("{ .x = 1 } >> { }", format!("{{ {M} && .x = 1 }} >> {{ {M} }}")),
            ("{} | by(.x) | count() > 2", format!("{{ {M} }} | by(.x) | count() > 2")),
            ("by(.x)", format!("{{ {M} }} | by(.x)")),
            ("count() > 2", format!("{{ {M} }} | count() > 2")),
            ("max(.x) > 2 | rate()", format!("{{ {M} }} | max(.x) > 2 | rate()")),
            ("({} | count()) > 1", format!("({{ {M} }} | count()) > 1")),
            ("{ .x = 1 } | rate() by (.y)", format!("{{ {M} && .x = 1 }} | rate() by(.y)")),
            ("{} | compare({ status = error })", format!("{{ {M} }} | compare({{ status = error }}, 10)")),
            ("({} | rate()) / ({} | rate())", format!("({{ {M} }} | rate()) / ({{ {M} }} | rate())")),
        ] {
            assert_eq!(limited(query).as_deref(), Ok(expected.as_str()), "{query}");
        }
    }

    #[test]
    fn what_other_spans_contain_cannot_be_asked_for() {
        for query in [
            "{ rootName = \"x\" }",
            "{ parent.x = 1 }",
            "{} | select(trace:rootName)",
            "{} | by(parent.name)",
            "{} | max(parent.duration) > 1s",
            "{} | rate() by (rootName)",
            "{} | max_over_time(parent.span.x)",
            "{} | compare({ rootName = \"x\" })",
            "{} >> ({} | by(parent.x) | coalesce())",
        ] {
            assert!(
                matches!(limited(query), Err(LimitError::OtherSpans(_))),
                "{query}: {:?}",
                limited(query)
            );
        }
        for query in ["{ nestedSetParent < 0 }", "{ rootServiceName = \"x\" }", "{ traceDuration > 1s }"] {
            assert!(limited(query).is_ok(), "{query}");
        }
    }

    #[test]
    fn filters_of_lookups_are_limited_even_if_they_are_too_long() {
        let text = |filter: &str| visible().limit_filter(parse_lenient_filter(filter)).unwrap().to_string();
        let mask = visible().0.to_string();
        assert_eq!(text(""), mask);
        assert_eq!(text("{ .x = 1 && }"), format!("{mask} && .x = 1"));
        let long = format!("{{ .x = \"{}\" }}", "x".repeat(vivace_traceql_syntax::TEXT_BYTES_MAX - 20));
        assert!(parse_lenient_filter(&long).is_some());
        assert_eq!(text(&long), mask);
        assert!(visible().limit_filter(parse_lenient_filter("{ parent.x = 1 }")).is_err());
    }

    #[test]
    fn only_what_a_span_has_itself_decides_whether_it_is_visible() {
        for text in [
            "{",
            "{} | rate()",
            "{} && {}",
            "{ .team = \"a\" }",
            "{ parent.resource.team = \"a\" }",
            "{ rootServiceName = \"a\" }",
            "{ event.x = 1 }",
            "{ resource.team = \"a\" } with(x=1)",
        ] {
            assert!(VisibleSpans::parse(text).is_err(), "{text}");
        }
        let text = "{ resource.team = \"a\" && kind = server }";
        assert_eq!(VisibleSpans::parse(text).unwrap().to_string(), text);
    }
}
