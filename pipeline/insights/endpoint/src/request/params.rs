//! The query string of a request, and the parsers of its values.
//! Does not own: which parameters a route has (`typed`).

use std::collections::HashSet;
use std::time::Duration;

use axum::extract::Query;
use axum::http::Uri;
use jiff::tz::TimeZone;
use vivace_input::read_time;
use vivace_model::UnixNanos;
use vivace_model::duration_text::read_duration;
use vivace_query::QueryError;
use vivace_traceql_evaluation::TraceOrder;

use crate::error::ApiError;

/// Time range of a metrics query without one.
pub const DEFAULT_LOOKBACK: Duration = Duration::from_hours(1);

/// Default number of traces of a search.
pub const LIMIT_DEFAULT: u32 = 20;

/// The parameters of a request, in order.
#[derive(Debug, Default)]
pub struct Params(Vec<(String, String)>);

impl Params {
    /// Decodes the query string of a URL.
    pub fn of(uri: &Uri) -> Result<Self, QueryError> {
        let Query(pairs) = Query::try_from_uri(uri)
            .map_err(|error| QueryError::Invalid(format!("query parameters cannot be read: {error}")))?;
        Ok(Self(pairs))
    }

    /// Adds the parameters of a form. They replace those of the same name.
    pub(crate) fn with_form(mut self, form: &[u8]) -> Self {
        let pairs: Vec<_> = form_urlencoded::parse(form).into_owned().collect();
        let names: HashSet<_> = pairs.iter().map(|(name, _)| name).collect();
        self.0.retain(|(name, _)| !names.contains(name));
        self.0.extend(pairs);
        self
    }

    /// The same parameters, but for those of that name.
    pub fn without(mut self, name: &str) -> Self {
        self.0.retain(|(key, _)| key != name);
        self
    }

    /// The first parameter of that name, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(key, _)| key == name)?;
        (!value.is_empty()).then_some(value)
    }

    /// All parameters of that name, also empty ones.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first parameter of that name, to be parsed later.
    pub fn raw(&self, name: &'static str) -> RawParameter {
        RawParameter { name, text: self.get(name).map(str::to_owned) }
    }

    /// All parameters with other names.
    pub fn others<'a>(&'a self, known: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a str)> {
        let other = |(key, _): &&(String, String)| !known.contains(&key.as_str());
        self.0.iter().filter(other).map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

/// The string of one parameter, with the name for its errors.
#[derive(Debug)]
pub struct RawParameter {
    /// Its name in the URL.
    pub name: &'static str,
    /// None if it is absent or empty.
    pub text: Option<String>,
}

impl RawParameter {
    /// What `parse` makes of it. `expected` completes the error "… must be".
    pub fn parse<T>(&self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Parsed<Option<T>> {
        let invalid = |text| InvalidParameter(format!("{} must be {expected}, not {text:?}", self.name));
        self.text.as_deref().map(|text| parse(text).ok_or_else(|| invalid(text))).transpose()
    }

    /// An unsigned number.
    pub fn number(&self) -> Parsed<Option<u32>> {
        self.parse("a number", |text| text.parse().ok())
    }

    /// A truth value, in the spellings of Go; false if it is not given.
    pub fn flag(&self) -> Parsed<bool> {
        match self.text.as_deref().map(str::to_ascii_lowercase).as_deref() {
            None | Some("false" | "f" | "0") => Ok(false),
            Some("true" | "t" | "1") => Ok(true),
            Some(other) => {
                Err(InvalidParameter(format!("{} must be true or false, not {other:?}", self.name)))
            }
        }
    }

    /// A duration with its unit.
    pub fn duration(&self) -> Parsed<Option<Duration>> {
        self.parse("a duration such as 1h30m or 250ms", |text| read_duration(text).ok())
    }

    /// A time, which may be relative to `now`.
    pub fn time(&self, now: UnixNanos) -> Result<Option<UnixNanos>, QueryError> {
        self.text.as_deref().map(|text| time(self.name, text, now)).transpose()
    }
}

/// The value of a parameter, or what is wrong with it.
pub type Parsed<T> = Result<T, InvalidParameter>;

/// A parameter has a value that it cannot have.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidParameter(pub(super) String);

impl From<InvalidParameter> for QueryError {
    fn from(error: InvalidParameter) -> Self {
        Self::Invalid(error.0)
    }
}

impl From<InvalidParameter> for ApiError {
    fn from(error: InvalidParameter) -> Self {
        Self(error.into())
    }
}

/// The time of a parameter. Without an offset it is in UTC: the caller's zone is unknown, and all servers must agree.
pub fn time(name: &str, text: &str, now: UnixNanos) -> Result<UnixNanos, QueryError> {
    read_time(text, now, &TimeZone::UTC)
        .map_err(|error| QueryError::Invalid(format!("{name} {error}, not {text:?}")))
}

/// The order of a search that names none.
pub fn default_order(query: &vivace_traceql_syntax::ast::Query) -> TraceOrder {
    if query.asks_for_slowest() { TraceOrder::Slowest } else { TraceOrder::Newest }
}

/// The order of this name; none if it is empty.
pub fn trace_order(name: &str) -> Result<Option<TraceOrder>, QueryError> {
    match name {
        "" => Ok(None),
        "newest" => Ok(Some(TraceOrder::Newest)),
        "slowest" => Ok(Some(TraceOrder::Slowest)),
        _ => Err(QueryError::Invalid("order must be newest or slowest".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(query: &str) -> Params {
        Params::of(&format!("/api/traces/1{query}").parse().unwrap()).unwrap()
    }

    #[test]
    fn parameters_are_decoded() {
        assert_eq!(params("?q=%7B%20%7D&x=a+b").get("q"), Some("{ }"));
        assert_eq!(params("?q=1&q=2").get("q"), Some("1"));
        assert_eq!(params("?q=").get("q"), None);
    }
}
