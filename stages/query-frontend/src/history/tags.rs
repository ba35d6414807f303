//! Asks Tempo for names and values of attributes.

use std::ops::Range;

use serde::Deserialize;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundTagScope, FoundTags, LabelValue, Search};

use super::call::all;
use super::gap::Gap;
use super::messages::duration;
use super::pieces::windows;
use super::{Earlier, History, check_search};

/// Names or values.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Answer {
    scopes: Vec<Scope>,
    tag_values: Vec<TagValue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Scope {
    name: String,
    tags: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TagValue {
    r#type: String,
    value: String,
}

impl History {
    /// What a lookup finds in Tempo during this time.
    pub(crate) async fn tags(
        &self,
        (tenants, masked): (&[TenantId], bool),
        search: &Search,
        time: Range<UnixNanos>,
        tags_max: usize,
    ) -> Result<Earlier<Vec<FoundTags>>, Gap> {
        check_search(search, masked)?;
        // One more shows whether there are too many.
        let mut parameters = vec![("limit", tags_max.saturating_add(1).to_string())];
        parameters.extend((!search.query.is_empty()).then(|| ("q", search.query.clone())));
        let path = match &search.kind {
            Some(Kind::TagValues(kind)) => vec!["v2", "search", "tag", &kind.tag, "values"],
            _ => vec!["v2", "search", "tags"],
        };
        if let Some(Kind::TagNames(kind)) = &search.kind {
            parameters.extend((!kind.scope.is_empty()).then(|| ("scope", kind.scope.clone())));
        }
        let windows = windows(time, self.config.history_search_range_max)?;
        let requests: Vec<_> = windows.iter().map(|window| [&parameters[..], window].concat()).collect();
        self.ask(tenants, self.config.answer_bytes_max, |call| async move {
            let mut answers = Vec::new();
            for parameters in &requests {
                answers.push(call.json("tags", &path, parameters, |answer| Ok(found(answer))));
            }
            all(answers).await
        })
        .await
    }
}

fn found(Answer { scopes, tag_values }: Answer) -> FoundTags {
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
