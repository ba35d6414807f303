//! Asks Tempo for names and values of attributes.

use std::ops::Range;

use vivace_api::messages::{Scope, TagValue, TagsResponse};
use vivace_model::UnixNanos;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundTagScope, FoundTags, LabelValue};
use vivace_traceql::ast::{Attribute, Query, Target};
use vivace_traceql::parse_lenient_filter;

use super::call::{Call, Parameters, Version, all};
use super::dialect::Dialect;
use super::error::RemoteError;
use super::messages::duration;
use super::ranges::windows;
use super::search::{SPANS_MAX, find};
use super::{RemoteSource, check_search};
use crate::Answer;
use crate::jobs::planner::SearchQuery;

/// Values that Tempo does not list are taken from this many traces.
const TRACES_MAX: u32 = 200;

impl RemoteSource {
    /// What a lookup finds in Tempo during this time.
    pub(crate) async fn tags(
        &self,
        query: &SearchQuery,
        time: Range<UnixNanos>,
        tags_max: usize,
    ) -> Result<Answer<Vec<FoundTags>>, RemoteError> {
        check_search(query)?;
        let search = &query.search;
        // One more shows whether there are too many.
        let mut parameters = vec![("limit", tags_max.saturating_add(1).to_string())];
        let path = match &search.kind {
            Some(Kind::TagValues(kind)) => vec!["v2", "search", "tag", &kind.tag, "values"],
            _ => vec!["v2", "search", "tags"],
        };
        if let Some(Kind::TagNames(kind)) = &search.kind {
            parameters.extend((!kind.scope.is_empty()).then(|| ("scope", kind.scope.clone())));
        }
        let windows = windows(time, self.config.history_search_range_max)?;
        let (mut filter, mut dialect) = (parse_lenient_filter(&search.query), Dialect::default());
        filter.iter_mut().for_each(|filter| dialect.filter(filter));
        let filter = Query::of_filter(filter).to_string();
        self.ask(&query.caller, self.config.answer_bytes_max, |call| async move {
            dialect.warn(&call);
            let is_third = call.version.is_tempo() && call.version >= Version::Tempo(3, 0);
            // Tempo 2 ignores a filter that has `||`.
            let query = if is_third { &filter } else { &search.query };
            parameters.extend((!search.query.is_empty()).then(|| ("q", query.clone())));
            let (mut answers, call) = (Vec::new(), &call);
            for window in &windows {
                answers.push(async {
                    let parameters = [&parameters[..], &window[..]].concat();
                    let mut tags = call.json("tags", &path, &parameters, |answer| Ok(found(answer))).await?;
                    match &search.kind {
                        Some(Kind::TagValues(kind)) if is_third && tags.values.is_empty() => {
                            tags.values = searched_values(call, &kind.tag, &filter, &window[..]).await?;
                        }
                        Some(Kind::TagNames(_)) if is_third => {
                            call.partial("Tempo may not list the names of its dedicated columns".into());
                        }
                        _ => {}
                    }
                    Ok(tags)
                });
            }
            all(answers).await
        })
        .await
    }
}

/// Tempo 3 lists no values for a dedicated column, such as `http.route`, but a search returns them.
async fn searched_values(
    call: &Call,
    tag: &str,
    filter: &str,
    window: &Parameters,
) -> Result<Vec<LabelValue>, RemoteError> {
    let Ok(attribute) = Attribute::parse(tag) else { return Ok(Vec::new()) };
    let (Target::Scoped(_, key) | Target::Unscoped(key)) = &attribute.target else { return Ok(Vec::new()) };
    let query = format!("{filter} | {{ {attribute} != nil }} | select({attribute})");
    let traces = find(call, &query, TRACES_MAX, SPANS_MAX, window).await?;
    let spansets = || traces.iter().flat_map(|trace| &trace.spansets);
    if traces.len() >= TRACES_MAX as usize || spansets().any(|set| set.matched > SPANS_MAX) {
        call.partial(format!(
            "Tempo does not list these values, so they are those of at most {TRACES_MAX} traces"
        ));
    }
    let attributes = spansets().flat_map(|set| &set.spans).flat_map(|span| &span.attributes);
    Ok(attributes.filter(|it| it.name == **key).filter_map(|it| it.value.clone()).collect())
}

fn found(TagsResponse { scopes, tag_values, .. }: TagsResponse) -> FoundTags {
    let scopes = scopes.into_iter().map(|Scope { name, tags }| FoundTagScope { name, tags });
    let values = tag_values.into_iter().map(|TagValue { r#type, value }| {
        let typed = match r#type.as_str() {
            "int" => value.parse().ok().map(Value::Int),
            "float" => value.parse().ok().map(Value::Float),
            "bool" => value.parse().ok().map(Value::Bool),
            "duration" => duration(&value),
            _ => None,
        };
        LabelValue { value: Some(typed.unwrap_or(Value::Text(value))) }
    });
    FoundTags { scopes: scopes.collect(), values: values.collect(), truncated: false }
}
