//! Asks Tempo for names and values of attributes.

use std::ops::Range;

use vivace_api::messages::{TagNamesV2, TagScope, TagValue, TagValuesV2};
use vivace_model::UnixNanos;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundTagScope, FoundTags, LabelValue, Search};
use vivace_traceql_syntax::ast::{Attribute, Query, Target, Visit};

use super::call::{Call, RequestKind, run_all};
use super::dialect::Dialect;
use super::messages::parse_duration;
use super::ranges::{SearchWindow, search_windows};
use super::search::{SPANS_MAX, find_traces};
use super::{RemoteSource, check_search};
use crate::QueryResult;
use crate::plan::SearchQuery;
use crate::remote_error::RemoteError;

/// Values that Tempo does not list are taken from this many traces.
const TRACES_MAX: u32 = 200;

impl RemoteSource {
    /// What a lookup finds in Tempo during this time.
    pub(crate) async fn tags(
        &self,
        query: &SearchQuery,
        time: Range<UnixNanos>,
        tags_max: usize,
    ) -> Result<QueryResult<Vec<FoundTags>>, RemoteError> {
        check_search(query)?;
        let windows = search_windows(time, self.config.history_search_range_max)?;

        let mut dialect = Dialect::default();
        let mut rewritten = Query::clone(&query.tree);
        for filter in rewritten.filters_mut() {
            dialect.rewrite_filter(filter);
        }

        let lookup = TagLookup { search: &query.search, rewritten_filter: rewritten.to_string(), tags_max };

        self.ask(&query.caller, self.config.answer_bytes_max, |call| async move {
            dialect.warn_if_misread(&call);

            let mut requests = Vec::new();
            for window in &windows {
                requests.push(lookup.run(&call, window));
            }
            run_all(requests).await
        })
        .await
    }
}

/// A lookup of the names of attributes, or of the values of one.
struct TagLookup<'a> {
    search: &'a Search,
    /// The filter of the search in Tempo's dialect.
    rewritten_filter: String,
    tags_max: usize,
}

impl TagLookup<'_> {
    async fn run(&self, call: &Call, window: &SearchWindow) -> Result<FoundTags, RemoteError> {
        let parameters = self.parameters(call, window);
        let mut tags = match &self.search.kind {
            Some(Kind::TagValues(kind)) => {
                let path = ["v2", "search", "tag", &kind.tag, "values"];
                call.get_json(RequestKind::Tags, &path, &parameters, |values| Ok(convert_values(values)))
                    .await?
            }
            _ => {
                let path = ["v2", "search", "tags"];
                call.get_json(RequestKind::Tags, &path, &parameters, |names| Ok(convert_names(names))).await?
            }
        };

        if call.version.is_tempo_3_or_later() {
            match &self.search.kind {
                Some(Kind::TagValues(kind)) if tags.values.is_empty() => {
                    tags.values = self.search_for_values(call, &kind.tag, window).await?;
                }
                Some(Kind::TagNames(_)) => {
                    call.mark_partial("Tempo may not list the names of its dedicated columns");
                }
                _ => {}
            }
        }

        Ok(tags)
    }

    fn parameters(&self, call: &Call, window: &SearchWindow) -> Vec<(&'static str, String)> {
        // One more shows whether there are too many.
        let limit = self.tags_max.saturating_add(1);
        let mut parameters = vec![("limit", limit.to_string())];

        if let Some(Kind::TagNames(kind)) = &self.search.kind
            && !kind.scope.is_empty()
        {
            parameters.push(("scope", kind.scope.clone()));
        }

        if !self.search.query.is_empty() {
            // Tempo 2 ignores a filter that has `||`, as a rewritten one may.
            let takes_rewritten = call.version.is_tempo_3_or_later();
            let filter = if takes_rewritten { &self.rewritten_filter } else { &self.search.query };
            parameters.push(("q", filter.clone()));
        }

        parameters.extend_from_slice(window);
        parameters
    }

    /// Tempo 3 lists no values for a dedicated column, such as `http.route`, but a search returns them.
    async fn search_for_values(
        &self,
        call: &Call,
        tag: &str,
        window: &SearchWindow,
    ) -> Result<Vec<LabelValue>, RemoteError> {
        let Ok(attribute) = Attribute::parse(tag) else { return Ok(Vec::new()) };
        let (Target::Scoped(_, key) | Target::Unscoped(key)) = &attribute.target else {
            return Ok(Vec::new());
        };

        let query = format!("{} | {{ {attribute} != nil }} | select({attribute})", self.rewritten_filter);
        let traces = find_traces(call, &query, TRACES_MAX, SPANS_MAX, window).await?;
        let spansets = || traces.iter().flat_map(|trace| &trace.spansets);

        let may_lack_traces = traces.len() >= TRACES_MAX as usize;
        let lacks_spans = spansets().any(|spanset| spanset.matched > SPANS_MAX);
        if may_lack_traces || lacks_spans {
            call.mark_partial(format!(
                "Tempo does not list these values, so they are those of at most {TRACES_MAX} traces"
            ));
        }

        let spans = spansets().flat_map(|spanset| &spanset.spans);
        let labels = spans.flat_map(|span| &span.attributes).filter(|label| label.name == **key);
        Ok(labels.filter_map(|label| label.value.clone()).collect())
    }
}

fn convert_names(response: TagNamesV2) -> FoundTags {
    let scopes = response.scopes.into_iter().map(|TagScope { name, tags }| FoundTagScope { name, tags });
    FoundTags { scopes: scopes.collect(), ..FoundTags::default() }
}

fn convert_values(response: TagValuesV2) -> FoundTags {
    FoundTags { values: response.tag_values.into_iter().map(convert_value).collect(), ..FoundTags::default() }
}

/// A value that cannot be read as its type stays a string.
fn convert_value(tag_value: TagValue) -> LabelValue {
    let text = tag_value.value;
    let typed = match tag_value.r#type.as_str() {
        "int" => text.parse().ok().map(Value::Int),
        "float" => text.parse().ok().map(Value::Float),
        "bool" => text.parse().ok().map(Value::Bool),
        "duration" => parse_duration(&text),
        _ => None,
    };

    LabelValue { value: Some(typed.unwrap_or(Value::Text(text))) }
}
