//! Converts names and values of attributes to the messages of Tempo's API.

use std::collections::BTreeSet;

use vivace_proto::internal::{FoundTags, LabelValue};
use vivace_proto::tempopb::{
    SearchTagValuesResponse, SearchTagValuesV2Response, SearchTagsResponse, SearchTagsV2Response,
    SearchTagsV2Scope, TagValue,
};
use vivace_query::QueryResult;
use vivace_traceql_syntax::ast::Intrinsic;

use super::{metadata_metrics, text, type_name};
use crate::tempo::tags::{ALL_SCOPES, INTRINSIC_SCOPE};

/// Names without their scopes and without duplicates.
pub(crate) fn names_v1(scope: &str, found: QueryResult<FoundTags>) -> SearchTagsResponse {
    let metrics = Some(metadata_metrics(&found));
    let mut names: BTreeSet<String> = found.value.scopes.into_iter().flat_map(|scope| scope.tags).collect();
    if scope == INTRINSIC_SCOPE {
        names.extend(Intrinsic::tag_names().into_iter().map(str::to_owned));
    }
    SearchTagsResponse { tag_names: names.into_iter().collect(), metrics }
}

/// Names by scope.
pub(crate) fn names_v2(scope: &str, found: QueryResult<FoundTags>) -> SearchTagsV2Response {
    let metrics = Some(metadata_metrics(&found));
    let scopes = found.value.scopes.into_iter().filter(|scope| !scope.tags.is_empty());
    let mut scopes: Vec<_> =
        scopes.map(|scope| SearchTagsV2Scope { name: scope.name, tags: scope.tags }).collect();
    if scope == INTRINSIC_SCOPE || ALL_SCOPES.contains(&scope) {
        let tags = Intrinsic::tag_names().into_iter().map(str::to_owned).collect();
        scopes.push(SearchTagsV2Scope { name: INTRINSIC_SCOPE.to_owned(), tags });
    }
    SearchTagsV2Response { scopes, metrics }
}

/// Values as text, without duplicates.
pub(crate) fn values_v1(found: QueryResult<FoundTags>) -> SearchTagValuesResponse {
    let metrics = Some(metadata_metrics(&found));
    let values: BTreeSet<String> = non_empty(found.value.values).map(|(_, value)| value).collect();
    SearchTagValuesResponse { tag_values: values.into_iter().collect(), metrics }
}

/// Values with their types.
pub(crate) fn values_v2(found: QueryResult<FoundTags>) -> SearchTagValuesV2Response {
    let metrics = Some(metadata_metrics(&found));
    let value = |(r#type, value): (&str, String)| TagValue { r#type: r#type.to_owned(), value };
    SearchTagValuesV2Response { tag_values: non_empty(found.value.values).map(value).collect(), metrics }
}

fn non_empty(values: Vec<LabelValue>) -> impl Iterator<Item = (&'static str, String)> {
    let typed =
        values.into_iter().filter_map(|label| label.value).map(|value| (type_name(&value), text(value)));
    typed.filter(|(_, value)| !value.is_empty())
}
