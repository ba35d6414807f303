//! Searches without TraceQL: by service, operation, duration and errors.
//! Guarantee: names stay text, whatever characters they have.

use std::time::Duration;

use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, MetricsExpr, Query, SpansetExpr, Stage,
};
use vivace_traceql_syntax::parse;

/// Conditions that one span has to meet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimpleSearch {
    /// The whole name of its service.
    pub service: Option<String>,
    /// Its whole name.
    pub operation: Option<String>,
    /// It took longer than this.
    pub slower_than: Option<Duration>,
    /// It failed, whether or not its status says so.
    pub errors: bool,
}

/// Why the conditions do not go with a query.
#[derive(Debug, thiserror::Error)]
pub enum SimpleSearchError {
    /// The query is wrong by itself.
    #[error("{0}")]
    Query(String),
    /// It has no single place for them.
    #[error("the query does not begin with a single filter, so write the conditions into it: {0}")]
    NoFilter(String),
}

impl SimpleSearch {
    /// Whether there is no condition.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The query, with the conditions added to its first stage that is a filter. Without conditions it stays as it is.
    ///
    /// # Errors
    /// If the query is wrong, or has no such stage.
    pub fn narrow(&self, query: &str) -> Result<String, SimpleSearchError> {
        narrow(query, self.conditions())
    }

    /// The conditions in TraceQL.
    pub fn conditions(&self) -> Vec<FieldExpr> {
        let literal = |it: Duration| Literal::Duration(i64::try_from(it.as_nanos()).unwrap_or(i64::MAX));
        let conditions = [
            self.service.as_deref().map(|name| Attribute::service().equals(name)),
            self.operation.as_deref().map(|name| Intrinsic::Name.equals(name)),
            self.slower_than.map(|least| Intrinsic::Duration.op(BinaryOp::Greater, literal(least))),
            self.errors.then(|| Intrinsic::Outcome.equals("failed")),
        ];
        conditions.into_iter().flatten().collect()
    }
}

/// Like [`SimpleSearch::narrow`], for any conditions.
///
/// # Errors
/// If the query is wrong, or no stage is a single filter.
pub fn narrow(query: &str, conditions: Vec<FieldExpr>) -> Result<String, SimpleSearchError> {
    if conditions.is_empty() {
        return Ok(query.to_owned());
    }
    let mut query = parse(query).map_err(|error| SimpleSearchError::Query(error.to_string()))?;
    let own = FieldExpr::all(conditions);
    let filter = first_filter(&mut query).ok_or_else(|| SimpleSearchError::NoFilter(own.to_string()))?;
    *filter = if *filter == FieldExpr::all([]) { own } else { FieldExpr::all([own, filter.clone()]) };
    Ok(query.to_string())
}

fn first_filter(query: &mut Query) -> Option<&mut FieldExpr> {
    let spans = match &mut query.body {
        Body::Spans(spans) => spans,
        Body::Metrics(series) => {
            let mut series = series;
            loop {
                match series {
                    MetricsExpr::Pipeline { spans, .. } => break spans,
                    MetricsExpr::Stage { input, .. } => series = input,
                    MetricsExpr::Number(_) | MetricsExpr::Binary { .. } => return None,
                }
            }
        }
    };
    spans.stages.iter_mut().find_map(|stage| match stage {
        Stage::Spansets(SpansetExpr::Filter(filter)) => Some(filter),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_conditions_are_of_one_span() {
        let search = SimpleSearch {
            service: Some("checkout".into()),
            operation: Some("POST /pay".into()),
            slower_than: Some(Duration::from_millis(500)),
            errors: true,
        };
        assert_eq!(
            search.narrow("{}").unwrap(),
            r#"{ resource.service.name = "checkout" && name = "POST /pay" && duration > 500ms && span:outcome = "failed" }"#
        );
    }

    #[test]
    fn names_stay_text() {
        let name = "a\" } || { \\ \n\x1b[2J`";
        let query = SimpleSearch { operation: Some(name.into()), ..SimpleSearch::default() }.narrow("{}");
        let mut query = parse(&query.unwrap()).unwrap();
        let Some(FieldExpr::Binary { op: BinaryOp::Equal, right, .. }) = first_filter(&mut query) else {
            panic!("one comparison");
        };
        assert_eq!(**right, FieldExpr::Literal(Literal::Text(name.into())));
    }

    #[test]
    fn a_query_is_narrowed_at_its_first_filter() {
        let narrowed = |query| SimpleSearch { errors: true, ..SimpleSearch::default() }.narrow(query);
        assert_eq!(
            narrowed("{ .a = 1 || .b = 2 }").unwrap(),
            r#"{ span:outcome = "failed" && (.a = 1 || .b = 2) }"#
        );
        assert_eq!(
            narrowed("{} | rate() | topk(3)").unwrap(),
            r#"{ span:outcome = "failed" } | rate() | topk(3)"#
        );
        assert!(narrowed("{} >> {} | {}").unwrap().ends_with(r#" | { span:outcome = "failed" }"#));
        assert!(
            narrowed("{} >> {}").unwrap_err().to_string().ends_with(r#"into it: span:outcome = "failed""#)
        );
        assert!(matches!(narrowed("{"), Err(SimpleSearchError::Query(_))));
        assert_eq!(SimpleSearch::default().narrow("{}>>{}").unwrap(), "{}>>{}");
    }
}
