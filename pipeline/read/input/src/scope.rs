//! A scope: the part of a system that a user looks at, such as `production,team=pay`. The web UI builds the same
//! conditions, in `query/scope.ts`.

use std::collections::BTreeMap;
use std::fmt;

use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Query, Visit};

/// The attribute of today's semantic conventions, and the older one.
pub const ENVIRONMENT_KEYS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];
/// The resource attributes that may have a namespace.
pub const NAMESPACE_KEYS: [&str; 3] = ["service.namespace", "k8s.namespace.name", "namespace"];
const ENVIRONMENT: &str = "environment";
const HEALTH_CHECKS: &str = "healthChecks";
/// Maximum number of items in a scope. Each becomes a condition of every query.
const ITEMS_MAX: usize = 32;

/// Resource attributes, of which a span must have each, with one of its values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceScope {
    values: BTreeMap<String, Vec<String>>,
    /// Whether it also leaves out the spans of health checks.
    pub hides_health_checks: bool,
}

/// Why a string is no scope.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScopeError {
    /// An item is no pair of a key and a value.
    #[error("a scope is a list such as team=pay,namespace=shop, but this one has {0:?}")]
    Item(String),
    /// It has too many items.
    #[error("a scope has at most {ITEMS_MAX} values")]
    TooLong,
}

impl ResourceScope {
    /// Reads `key=value` pairs between commas. A name alone is an environment, and `all` adds nothing.
    /// `environment` replaces that of the list.
    ///
    /// # Errors
    /// If the list is malformed or too long.
    pub fn parse(environment: Option<&str>, list: Option<&str>) -> Result<Self, ScopeError> {
        let items = list.unwrap_or_default().split(',').map(str::trim);

        let mut scope = Self::default();
        for (position, item) in items.filter(|item| !matches!(*item, "" | "all")).enumerate() {
            if position == ITEMS_MAX {
                return Err(ScopeError::TooLong);
            }
            scope.add(item)?;
        }

        if environment.is_some() {
            scope.values.retain(|key, _| key != "env" && !ENVIRONMENT_KEYS.contains(&key.as_str()));
        }
        scope.values.extend(Self::of_environment(environment).values);
        Ok(scope)
    }

    fn add(&mut self, item: &str) -> Result<(), ScopeError> {
        let (key, value) =
            item.split_once('=').or_else(|| item.split_once(':')).unwrap_or((ENVIRONMENT, item));
        let key = key.strip_prefix("resource.").unwrap_or(key).trim();
        let value = value.trim().trim_matches('"');
        let is_other_operator = key.ends_with(['!', '<', '>']) || value.starts_with(['~', '=']);

        if key == HEALTH_CHECKS {
            self.hides_health_checks =
                !value.parse::<bool>().map_err(|_| ScopeError::Item(item.to_owned()))?;
        } else if key.is_empty() || value.is_empty() || is_other_operator {
            return Err(ScopeError::Item(item.to_owned()));
        } else {
            self.values.entry(unescaped(key)).or_default().push(unescaped(value));
        }
        Ok(())
    }

    /// One environment, or everything.
    #[must_use]
    pub fn of_environment(name: Option<&str>) -> Self {
        let values = name.map(|name| (ENVIRONMENT.to_owned(), vec![name.to_owned()]));
        Self { values: values.into_iter().collect(), hides_health_checks: false }
    }

    /// The same resources, in only this environment.
    #[must_use]
    pub fn with_environment(mut self, name: &str) -> Self {
        self.values.insert(ENVIRONMENT.to_owned(), vec![name.to_owned()]);
        self
    }

    /// Its environment, if it names exactly one.
    #[must_use]
    pub fn environment(&self) -> Option<&str> {
        let [name] = self.values.get(ENVIRONMENT)?.as_slice() else { return None };
        Some(name)
    }

    /// Whether it has all spans.
    #[must_use]
    pub fn is_everything(&self) -> bool {
        *self == Self::default()
    }

    /// Whether it chooses by more than one environment. Traces and incidents then cross its border.
    #[must_use]
    pub fn has_attributes(&self) -> bool {
        self.values.len() > usize::from(self.environment().is_some())
    }

    /// The conditions that its spans meet.
    #[must_use]
    pub fn conditions(&self) -> Vec<FieldExpr> {
        let mut conditions: Vec<_> =
            self.values.iter().map(|(key, values)| has_one_of(key, values)).collect();
        if self.hides_health_checks {
            conditions.push(FieldExpr::Not(Box::new(Intrinsic::HealthCheck.expr())));
        }
        conditions
    }

    /// The spans that may belong to it: where they lack its value, they have no other either.
    #[must_use]
    pub fn candidates(&self) -> Pipeline {
        Pipeline::filter(self.values.iter().map(|(key, values)| {
            let is_absent = FieldExpr::all(attributes_of(key).iter().map(Field::is_absent));
            FieldExpr::any([has_one_of(key, values), is_absent])
        }))
    }

    /// Those of the resulting spans that belong to it. The other side of `{ a } >> { b }` may be anywhere.
    #[must_use]
    pub fn narrow(&self, spans: Pipeline) -> Pipeline {
        self.conditions().into_iter().fold(spans, Pipeline::and)
    }

    /// The same for a search, or for each function of a metrics query.
    pub fn narrow_query(&self, query: &mut Query) {
        for spans in query.pipelines_mut() {
            *spans = self.narrow(spans.clone());
        }
    }

    /// `environment` and `scope`, for the API and the web UI.
    #[must_use]
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let mut parameters = Vec::new();
        let mut rest = self.clone();
        if let Some(name) = self.environment() {
            parameters.push((ENVIRONMENT, name.to_owned()));
            rest.values.remove(ENVIRONMENT);
        }
        if !rest.is_everything() {
            parameters.push(("scope", rest.to_string()));
        }
        parameters
    }
}

impl fmt::Display for ResourceScope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut items = Vec::new();
        for (key, values) in &self.values {
            items.extend(values.iter().map(|value| format!("{}={}", escaped(key), escaped(value))));
        }
        if self.hides_health_checks {
            items.push(format!("{HEALTH_CHECKS}=false"));
        }
        formatter.write_str(&items.join(","))
    }
}

fn escaped(text: &str) -> String {
    text.replace('%', "%25").replace(',', "%2C")
}

fn unescaped(text: &str) -> String {
    text.replace("%2C", ",").replace("%25", "%")
}

fn attributes_of(key: &str) -> Vec<Attribute> {
    match key {
        ENVIRONMENT => ENVIRONMENT_KEYS.map(Attribute::resource).into(),
        "env" => ENVIRONMENT_KEYS.into_iter().chain(["env"]).map(Attribute::resource).collect(),
        "namespace" => NAMESPACE_KEYS.map(Attribute::resource).into(),
        "service" => vec![Attribute::service()],
        "version" => ["service.version", "version"].map(Attribute::resource).into(),
        _ => vec![Attribute::resource(key)],
    }
}

/// A scope has no types, so `shard=3` is the string or the number.
fn has_one_of(key: &str, values: &[String]) -> FieldExpr {
    let mut alternatives = Vec::new();
    for attribute in attributes_of(key) {
        for value in values {
            let number = value.parse::<i64>().ok().filter(|number| number.to_string() == *value);
            alternatives.push(attribute.equals(value.as_str()));
            alternatives.extend(number.map(|number| attribute.equals(number)));
            alternatives.extend(value.parse::<bool>().ok().map(|truth| attribute.equals(truth)));
        }
    }
    FieldExpr::any(alternatives)
}

#[cfg(test)]
mod tests {
    use vivace_traceql_syntax::parse;

    use super::*;

    fn scope(list: &str) -> ResourceScope {
        ResourceScope::parse(None, Some(list)).unwrap()
    }

    #[test]
    fn it_narrows_the_results_of_any_query() {
        for (list, query, expected) in [
            ("all", "{ }", "{ }"),
            (r#" resource.team = "pay", "#, "{ }", r#"{ resource.team = "pay" }"#),
            ("team=a,team=b%2Cc", "{ }", r#"{ resource.team = "a" || resource.team = "b,c" }"#),
            ("shard=3", "{ }", r#"{ resource.shard = "3" || resource.shard = 3 }"#),
            (
                "service=a,healthChecks=false",
                "{ }",
                r#"{ resource.service.name = "a" && !span:healthCheck }"#,
            ),
            ("team=a", "{ .x } >> { .y }", r#"{ .x } >> { .y } | { resource.team = "a" }"#),
            (
                "team=a",
                "({ .x } | rate()) / ({ } | rate())",
                r#"({ .x && resource.team = "a" } | rate()) / ({ resource.team = "a" } | rate())"#,
            ),
        ] {
            let mut query = parse(query).unwrap();
            scope(list).narrow_query(&mut query);
            assert_eq!(query.to_string(), parse(expected).unwrap().to_string());
        }
    }

    #[test]
    fn one_environment_is_a_parameter_of_its_own() {
        let replaced =
            ResourceScope::parse(Some("staging"), Some("production,env=live,team:5%25%2C")).unwrap();
        assert_eq!(
            replaced.parameters(),
            [("environment", "staging".into()), ("scope", "team=5%25%2C".into())]
        );
        assert_eq!(scope(&replaced.to_string()), replaced);

        assert!(!scope("production").has_attributes());
        assert_eq!(scope("eu,us").parameters(), [("scope", "environment=eu,environment=us".into())]);
    }

    #[test]
    fn what_is_no_list_of_pairs_is_refused() {
        for item in ["team=", "=pay", "team != pay", "team=~p.*", "healthChecks=no"] {
            assert_eq!(ResourceScope::parse(None, Some(item)), Err(ScopeError::Item(item.into())));
        }
        assert_eq!(ResourceScope::parse(None, Some(&"a=b,".repeat(33))), Err(ScopeError::TooLong));
    }
}
