//! The parameters of `/api/search`, and the TraceQL that they stand for.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_endpoint::openapi::Parameter;
use vivace_endpoint::parameters;
use vivace_endpoint::request::max_age::MAX_AGE;
use vivace_endpoint::request::params::{LIMIT_DEFAULT, Params, Parsed, RawParameter};
use vivace_endpoint::request::time_range::OptionalRange;
use vivace_endpoint::request::typed::ParameterSet;
use vivace_input::{SimpleSearch, SimpleSearchError};
use vivace_query::{QueryError, compute_over};
use vivace_traceql_syntax::{compile_bytes, parse};

use crate::tempo::http::logfmt;
use crate::tempo::legacy_search::search_of_tags;

/// Parameters of Tempo that have no effect here.
const WITHOUT_EFFECT: [&str; 2] = ["mode", "skip_ast_transformations"];

parameters! {
    pub(in crate::tempo::http) struct SearchParameters {
        query: Option<String> = Parameter::text("q", "A query in TraceQL."),
        pub(super) range: OptionalRange,
        pub(super) max_age: Parsed<Duration> = MAX_AGE,
        service: Option<String> = Parameter::text(
            "service",
            "The service of a span. Like the next three, it is added to the first filter of `q`.",
        ),
        operation: Option<String> = Parameter::text("operation", "The name of that span."),
        slower_than: Parsed<Option<Duration>> =
            Parameter::text("slowerThan", "A duration that the span exceeds, such as `250ms`."),
        errors: Parsed<bool> = Parameter::flag("errors", "Whether that span must have failed."),
        pub(super) order: Option<String> = Parameter::choice(
            "order",
            &["newest", "slowest"],
            None,
            "Which traces come first. Default: `newest`, unless `q` ends in `with(slowest=true)`.",
        ),
        pub(super) limit: Parsed<Option<u32>> =
            Parameter::count("limit", LIMIT_DEFAULT, 262_144, "The number of traces."),
        pub(super) spans_max: Parsed<Option<u32>> =
            Parameter::up_to("spss", 3, 100, "The number of spans in each span set; 0: the default."),
        pub(super) hints: Parsed<bool> =
            Parameter::flag("hints", "Explains an empty or suspicious result."),
        pub(super) continuation: Option<String> = Parameter::text(
            "continuation",
            "From the error of a streamed search. The lines then cover only the newest part of the range, \
             back to `searchedSince`.",
        ),
        tags: Option<String> = Parameter::text(
            "tags",
            "In place of `q`: attributes in logfmt. They match substrings, on any spans.",
        ),
        min_duration: RawParameter =
            Parameter::text("minDuration", "Without `q`: the shortest duration of a trace."),
        max_duration: RawParameter =
            Parameter::text("maxDuration", "Without `q`: the longest duration of a trace."),
    }
}

impl SearchParameters {
    /// The names of all known parameters. Clients of Tempo's first API send attributes as further ones.
    pub(super) fn known() -> Vec<&'static str> {
        Self::declared().iter().map(|parameter| parameter.name).chain(WITHOUT_EFFECT).collect()
    }

    /// Whether unknown parameters are attributes to search for.
    pub(super) const fn others_are_tags(&self) -> bool {
        self.query.is_none() && self.tags.is_none() && !self.range.has_bound()
    }

    /// The names of the given parameters that `q` overrides.
    pub(super) fn overridden(&self) -> Vec<&'static str> {
        let given = [&self.min_duration, &self.max_duration].into_iter().filter(|bound| bound.text.is_some());
        given.filter(|_| self.query.is_some()).map(|bound| bound.name).collect()
    }

    /// The query of the search.
    pub(super) async fn traceql(&self, all: &Params) -> Result<String, QueryError> {
        let least = self.min_duration.duration()?;
        let most = self.max_duration.duration()?;
        match (&self.query, &self.tags) {
            (Some(_), Some(_)) => return Err(QueryError::Invalid("q and tags exclude each other".into())),
            (Some(query), None) => return narrowed(query.clone(), self.simple_search()?).await,
            (None, _) => {}
        }

        let tags = self.attributes(all)?;
        Ok(search_of_tags(&tags, least, most, &self.simple_search()?.conditions())?.to_string())
    }

    /// The attributes that a search without `q` asks for.
    fn attributes(&self, all: &Params) -> Result<BTreeMap<String, String>, QueryError> {
        if let Some(tags) = &self.tags {
            return logfmt::parse(tags).map_err(|error| QueryError::Invalid(format!("tags: {error}")));
        }

        let known = Self::known();
        let others = all.others(&known).filter(|_| self.others_are_tags());
        Ok(others.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    fn simple_search(&self) -> Parsed<SimpleSearch> {
        Ok(SimpleSearch {
            service: self.service.clone(),
            operation: self.operation.clone(),
            slower_than: self.slower_than.clone()?,
            errors: self.errors.clone()?,
        })
    }
}

/// The query, with the conditions of the search.
async fn narrowed(query: String, search: SimpleSearch) -> Result<String, QueryError> {
    if search.is_empty() {
        return Ok(query);
    }

    let bytes = compile_bytes(&query);
    compute_over(bytes, move || match search.narrow(&query) {
        // The search refuses it, with advice.
        Err(SimpleSearchError::Query(_)) if parse(&query).is_err() => Ok(query),
        narrowed => narrowed.map_err(|error| QueryError::Invalid(error.to_string())),
    })
    .await
}
