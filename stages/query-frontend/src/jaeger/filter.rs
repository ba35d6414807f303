//! What Jaeger's searches mean in TraceQL.
//! Guarantee: a tag that `trace_json` shows as a string, number or boolean finds its span.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_model::schema::AttributeScope;
use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Literal, Pipeline, Query, Status, Target,
};

use super::failure::invalid;

/// What one span of a trace has to meet. Empty names and durations of 0 are no conditions.
#[derive(Debug, Default)]
pub(super) struct Filter {
    pub(super) service: String,
    pub(super) operation: String,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) duration_min: Duration,
    pub(super) duration_max: Duration,
}

impl Filter {
    pub(super) fn query(&self) -> Result<Query, QueryError> {
        let Self { service, operation, tags, duration_min, duration_max } = self;
        if !duration_max.is_zero() && duration_max < duration_min {
            return Err(invalid("the maximum duration must not be less than the minimum"));
        }
        if tags.contains_key("") {
            return Err(invalid("a tag has no name"));
        }
        let mut conditions = Vec::new();
        conditions.extend((!service.is_empty()).then(|| of_services([service.as_str()])));
        conditions.extend((!operation.is_empty()).then(|| Intrinsic::Name.equals(operation.as_str())));
        for (comparison, duration) in
            [(BinaryOp::GreaterOrEqual, duration_min), (BinaryOp::LessOrEqual, duration_max)]
        {
            let literal = Literal::Duration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX));
            conditions.extend((!duration.is_zero()).then(|| Intrinsic::Duration.op(comparison, literal)));
        }
        conditions.extend(tags.iter().map(|(key, value)| of_tag(key, value)));
        Ok(Pipeline::filter(conditions).into())
    }
}

/// The condition for spans of any of these services.
pub(super) fn of_services<'a>(services: impl IntoIterator<Item = &'a str>) -> FieldExpr {
    FieldExpr::any(services.into_iter().flat_map(|service| equals(Attribute::service(), service)))
}

/// A kind by its name, also by that of OTLP.
pub(super) fn kind(name: &str) -> Result<Kind, QueryError> {
    let lower = name.to_ascii_lowercase();
    Kind::from_name(lower.trim_start_matches("span_kind_")).ok_or_else(|| {
        invalid(format!("span kind must be one of {}, not {name:?}", Kind::ALL.map(Kind::name).join(", ")))
    })
}

/// The condition for spans of any of these kinds. Jaeger lists spans without a kind as internal.
pub(super) fn of_kinds(kinds: &[Kind]) -> FieldExpr {
    let unspecified = kinds.contains(&Kind::Internal).then_some(&Kind::Unspecified);
    FieldExpr::any(kinds.iter().chain(unspecified).map(|kind| Intrinsic::Kind.equals(*kind)))
}

/// Tags as Zipkin's and Jaeger's clients send them, and where their translation puts them.
const RENAMED: [(&str, AttributeScope, &str); 3] = [
    ("hostname", AttributeScope::Resource, "host.name"),
    ("faas.id", AttributeScope::Resource, "cloud.resource_id"),
    ("http.status_code", AttributeScope::Span, "http.response.status_code"),
];

fn of_tag(key: &str, value: &str) -> FieldExpr {
    let renamed = RENAMED.iter().filter(|(sent, ..)| *sent == key);
    let renamed = renamed.map(|(_, scope, stored)| Target::Scoped(*scope, (*stored).into()));
    let scoped =
        [AttributeScope::Span, AttributeScope::Resource].map(|scope| Target::Scoped(scope, key.into()));
    let places = scoped.into_iter().chain([Target::Event(key.into())]).chain(renamed);
    FieldExpr::any(
        of_field(key, value).into_iter().chain(places.flat_map(|place| equals(Attribute::new(place), value))),
    )
}

/// The condition for a tag that stands for something else in OTLP.
fn of_field(key: &str, value: &str) -> Option<FieldExpr> {
    Some(match (key, value.to_ascii_lowercase().as_str()) {
        ("error", "true") => Intrinsic::Status.equals(Status::Error),
        ("error", "false") => Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error),
        ("otel.status_code", name) => Intrinsic::Status.equals(Status::from_name(name)?),
        ("span.kind", name) => Intrinsic::Kind.equals(Kind::from_name(name)?),
        ("otel.status_description", _) => Intrinsic::StatusMessage.equals(value),
        ("otel.scope.name" | "otel.library.name", _) => Intrinsic::InstrumentationName.equals(value),
        ("otel.scope.version" | "otel.library.version", _) => Intrinsic::InstrumentationVersion.equals(value),
        ("event", _) => Intrinsic::EventName.equals(value),
        _ => return None,
    })
}

/// The values of searches are strings, whatever type the spans have.
fn equals(attribute: Attribute, value: &str) -> impl Iterator<Item = FieldExpr> {
    [attribute.equals(value)].into_iter().chain(typed(value).map(|literal| attribute.equals(literal)))
}

/// The number or boolean that a string stands for. Ids such as `007` and `12e34` stand for none.
fn typed(value: &str) -> Option<Literal> {
    if let Ok(number) = value.parse::<i64>() {
        return (number.to_string() == value).then_some(Literal::Int(number));
    }
    let float =
        value.parse::<f64>().ok().filter(|number| number.is_finite() && value.contains(['.', '-', '+']));
    float.map(Literal::Float).or_else(|| value.to_ascii_lowercase().parse().ok().map(Literal::Bool))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_match_the_types_that_they_look_like() {
        for (value, literal) in [
            ("500", Some(Literal::Int(500))),
            ("-1", Some(Literal::Int(-1))),
            ("0.50", Some(Literal::Float(0.5))),
            ("1e-7", Some(Literal::Float(1e-7))),
            ("True", Some(Literal::Bool(true))),
            ("007", None),
            ("12e34", None),
            ("-inf", None),
            ("1.2.3", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(typed(value), literal, "{value}");
        }
    }

    proptest! {
        /// A text that left its quotes would change the number of comparisons, or break the query.
        #[test]
        fn texts_of_users_stay_texts(key in "[a-c.\"\\\\ {}|&)\n\u{0}é`]{1,8}", value in "[a-c\"\\\\ {}|&)\n\u{0}é`]{1,8}") {
            let tags = [(key.clone(), value.clone())].into();
            let filter = Filter { service: value.clone(), operation: value.clone(), tags, ..Filter::default() };
            let parsed = format!("{:?}", vivace_traceql_syntax::parse(&filter.query().unwrap().to_string()).unwrap());
            prop_assert_eq!(parsed.matches(&format!("{:?}", Literal::Text(value.into()))).count(), 5);
            let target = format!("{:?}", Target::Event(key.into()));
            prop_assert!(parsed.contains(&target));
        }
    }

    #[test]
    fn a_tag_is_found_under_the_name_that_was_sent() {
        let condition = of_tag("http.status_code", "503").to_string();
        for expected in ["span.http.status_code = 503", r#"span.http.response.status_code = "503""#] {
            assert!(condition.contains(expected), "{condition}");
        }
    }
}
