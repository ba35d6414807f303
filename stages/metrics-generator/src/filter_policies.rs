//! Filter policies: which spans are counted, by their attributes.
//! Owns: the meaning of filter policies. Does not own: their format (vivace-model).

use regex::Regex;
use vivace_model::{FilterPolicy, MatchType, PolicyAttribute, PolicyMatch, PolicyValue};
use vivace_traceql_syntax::from_go_syntax;

use crate::spans::{AttributeValue, SpanView};

/// Filter policies, ready for use. A span matches a list of conditions if all of them hold.
#[derive(Debug, Default)]
pub(crate) struct FilterPolicies {
    /// A span that matches all of these is included.
    include: Vec<Vec<Condition>>,
    /// A span that matches any of these is included, too.
    include_any: Vec<Vec<Condition>>,
    /// A span that matches any of these does not count, although it is included.
    exclude: Vec<Vec<Condition>>,
}

/// One attribute of a policy.
#[derive(Debug)]
struct Condition {
    property: Property,
    pattern: Pattern,
}

#[derive(Debug)]
enum Property {
    Name,
    Kind,
    Status,
    Resource(String),
    Span(String),
    /// An attribute of the span, or else of the resource.
    Either(String),
}

#[derive(Debug)]
enum Pattern {
    Equal(PolicyValue),
    Text(Regex),
    /// An invalid pattern. [`check`] finds it before it gets here.
    Nothing,
}

impl FilterPolicies {
    pub(crate) fn new(policies: &[FilterPolicy]) -> Self {
        let conditions = |one: &PolicyMatch| {
            one.attributes.iter().map(|own| Condition::new(one.match_type, own)).collect()
        };
        let all = |part: fn(&FilterPolicy) -> Option<&PolicyMatch>| {
            policies.iter().filter_map(part).map(conditions).collect()
        };
        Self {
            include: all(|policy| policy.include.as_ref()),
            include_any: all(|policy| policy.include_any.as_ref()),
            exclude: all(|policy| policy.exclude.as_ref()),
        }
    }

    /// Whether the span counts.
    pub(crate) fn pass(&self, span: &SpanView<'_>) -> bool {
        let matches =
            |conditions: &Vec<Condition>| conditions.iter().all(|condition| condition.matches(span));
        let is_included = if self.include.is_empty() {
            self.include_any.is_empty()
        } else {
            self.include.iter().all(matches)
        };
        (is_included || self.include_any.iter().any(matches)) && !self.exclude.iter().any(matches)
    }
}

impl Condition {
    fn new(match_type: MatchType, attribute: &PolicyAttribute) -> Self {
        let property = match attribute.key.as_str() {
            "name" => Property::Name,
            "kind" => Property::Kind,
            "status" => Property::Status,
            key => match key.split_once('.') {
                Some(("resource", key)) => Property::Resource(key.to_owned()),
                Some(("span", key)) => Property::Span(key.to_owned()),
                Some(("", key)) => Property::Either(key.to_owned()),
                _ => Property::Either(key.to_owned()),
            },
        };
        let pattern = match match_type {
            MatchType::Strict => Pattern::Equal(attribute.value.clone()),
            MatchType::Regex => pattern(&attribute.value)
                .and_then(|text| Regex::new(&from_go_syntax(text)).ok())
                .map_or(Pattern::Nothing, Pattern::Text),
        };
        Self { property, pattern }
    }

    fn matches(&self, span: &SpanView<'_>) -> bool {
        let value = match &self.property {
            Property::Name => Some(AttributeValue::Text(span.name)),
            Property::Kind => Some(AttributeValue::Text(span.kind_name())),
            Property::Status => Some(AttributeValue::Text(span.status_name())),
            Property::Resource(key) => span.resource.attribute(key),
            Property::Span(key) => span.attribute(key),
            Property::Either(key) => span.attribute(key).or_else(|| span.resource.attribute(key)),
        };
        let Some(value) = value else { return false };
        match &self.pattern {
            Pattern::Equal(expected) => is_equal(value, expected),
            Pattern::Text(pattern) => value.as_text().is_some_and(|text| pattern.is_match(text)),
            Pattern::Nothing => false,
        }
    }
}

fn is_equal(value: AttributeValue<'_>, expected: &PolicyValue) -> bool {
    match (value, expected) {
        (AttributeValue::Text(value), PolicyValue::Text(expected)) => value == expected,
        (AttributeValue::Bool(value), PolicyValue::Bool(expected)) => value == *expected,
        (AttributeValue::Int(value), PolicyValue::Int(expected)) => value == *expected,
        (AttributeValue::Double(value), PolicyValue::Double(expected)) => value == *expected,
        (AttributeValue::Double(value), PolicyValue::Int(expected)) => value == *expected as f64,
        _ => false,
    }
}

fn pattern(value: &PolicyValue) -> Option<&str> {
    match value {
        PolicyValue::Text(text) => Some(text),
        PolicyValue::Bool(_) | PolicyValue::Int(_) | PolicyValue::Double(_) => None,
    }
}

/// Checks what the format of policies leaves open.
///
/// # Errors
/// What is wrong, in words.
pub(crate) fn check(policies: &[FilterPolicy]) -> Result<(), String> {
    let matches = policies.iter().flat_map(|policy| [&policy.include, &policy.include_any, &policy.exclude]);
    for one in matches.flatten() {
        for PolicyAttribute { key, value } in &one.attributes {
            if matches!(value, PolicyValue::Double(number) if !number.is_finite()) {
                return Err(format!("filter policy: the value for {key} must be finite"));
            }
            if one.match_type == MatchType::Regex {
                let text = pattern(value);
                let text = text.ok_or_else(|| format!("filter policy: the pattern for {key} is no text"))?;
                Regex::new(&from_go_syntax(text))
                    .map_err(|error| format!("filter policy: {key}: {error}"))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
