//! Searches from before TraceQL: attributes, their values, and the duration of the trace.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_query::QueryError;
use vivace_summaries::pattern::containing;
use vivace_traceql_syntax::TEXT_BYTES_MAX;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline, SpansetOp, Status, Target,
};

/// The search for traces that have all these attributes and took from `least` to `most`. Each attribute may be on
/// another span, which must meet the `shared` conditions. A string matches if it contains the value. Zero is no limit,
/// as in the messages of gRPC.
pub(crate) fn search_of_tags(
    tags: &BTreeMap<String, String>,
    least: Option<Duration>,
    most: Option<Duration>,
    shared: &[FieldExpr],
) -> Result<Pipeline, QueryError> {
    let most = most.filter(|most| !most.is_zero());
    if least.zip(most).is_some_and(|(least, most)| most < least) {
        return Err(QueryError::Invalid("maxDuration must not be less than minDuration".into()));
    }
    if tags.len() * Pipeline::filter(shared.to_vec()).to_string().len() > TEXT_BYTES_MAX {
        return Err(QueryError::Invalid(format!(
            "the tags make a query of more than {TEXT_BYTES_MAX} bytes"
        )));
    }
    let mut filters: Vec<_> =
        tags.iter().map(|(key, value)| [shared, &[condition(key, value)]].concat()).collect();
    filters.resize(tags.len().max(1), shared.to_vec());
    for (op, limit) in [(BinaryOp::GreaterOrEqual, least), (BinaryOp::LessOrEqual, most)] {
        let nanos = limit.map(|limit| i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX));
        filters[0].extend(nanos.map(|nanos| Intrinsic::TraceDuration.op(op, Literal::Duration(nanos))));
    }
    Ok(joined(&filters))
}

/// Joins at least one filter by `&&`, as a balanced tree.
fn joined(filters: &[Vec<FieldExpr>]) -> Pipeline {
    match filters.split_at(filters.len().div_ceil(2)) {
        (only, []) => Pipeline::filter(only.concat()),
        (left, right) => joined(left).join(SpansetOp::And, &joined(right)),
    }
}

fn condition(key: &str, value: &str) -> FieldExpr {
    let contains = |attribute: Attribute| attribute.op(BinaryOp::Matches, &*containing(value));
    match (key, Status::from_name(value)) {
        ("name", _) => contains(Intrinsic::Name.into()),
        ("root.name", _) => contains(Intrinsic::RootName.into()),
        ("root.service.name", _) => contains(Intrinsic::RootServiceName.into()),
        ("status.code", Some(status)) => Intrinsic::Status.equals(status),
        ("error", _) if value == "true" => Intrinsic::Status.equals(Status::Error),
        _ => {
            // Such searches have only strings as values, whatever type the spans have.
            let attribute = Attribute::new(Target::Unscoped(key.into()));
            let equals = typed(value).map(|value| attribute.equals(value));
            FieldExpr::any([contains(attribute)].into_iter().chain(equals))
        }
    }
}

/// The number or boolean that a string stands for. Ids that look like `12e34` or have 30 digits stand for none.
fn typed(text: &str) -> Option<Literal> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if is_digits(whole) && is_digits(fraction) && whole.parse::<i64>().is_ok() {
        return text.parse().map(Literal::Int).or_else(|_| text.parse().map(Literal::Float)).ok();
    }
    text.parse().ok().map(Literal::Bool)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(tags: &[(&str, &str)], least: Option<u64>, most: Option<u64>) -> Result<String, String> {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let query =
            search_of_tags(&tags, least.map(Duration::from_millis), most.map(Duration::from_millis), &[]);
        query.map(|spans| spans.to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn tags_become_a_query_that_parses() {
        for (tags, least, most, expected) in [
            (&[][..], None, None, "{ true }"),
            (&[("service.name", "shop")], None, None, r#"{ .service.name =~ "(?i).*shop.*" }"#),
            (
                &[("error", "true"), ("http.status_code", "500")],
                Some(100),
                Some(2500),
                r#"{ status = error && traceDuration >= 100ms && traceDuration <= 2s500ms } && { .http.status_code =~ "(?i).*500.*" || .http.status_code = 500 }"#,
            ),
            (&[("name", "a \"b\"")], None, None, r#"{ name =~ "(?i).*a \"b\".*" }"#),
            (&[("root.name", "a.b(")], None, None, r#"{ rootName =~ "(?i).*a\\.b\\(.*" }"#),
            (&[("a", "-1.5")], None, None, r#"{ .a =~ "(?i).*-1\\.5.*" || .a = -1.5 }"#),
            (&[("a", "12e34")], None, None, r#"{ .a =~ "(?i).*12e34.*" }"#),
            (&[("a", "99999999999999999999")], None, None, r#"{ .a =~ "(?i).*99999999999999999999.*" }"#),
            (&[], Some(5), Some(0), "{ traceDuration >= 5ms }"),
        ] {
            let query = query(tags, least, most).unwrap();
            assert_eq!(query, expected);
            vivace_traceql_syntax::parse(&query).unwrap();
        }
        assert!(query(&[], Some(2), Some(1)).is_err());
    }
}
