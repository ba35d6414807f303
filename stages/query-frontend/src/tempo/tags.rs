//! Lookups of tags as Tempo's API spells them, over HTTP and gRPC.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_proto::internal::{FoundTags, LabelValue, label_value};
use vivace_query::{Caller, Engine, QueryError, QueryResult, Reports, Tags, TagsRequest};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

/// The names for all scopes together.
pub(super) const ALL_SCOPES: [&str; 3] = ["", "none", "all"];
pub(super) const INTRINSIC_SCOPE: &str = "intrinsic";
/// No attribute in the first version of the API: `tags=error=true` finds spans with that status.
const ERROR_TAG: &str = "error";

const CUT: &str = "the list is cut: it has only the first names or values (limit, VIVACE_QUERY_FRONTEND_TAGS_MAX), \
                   and no value over 64 KiB";

/// The parameters of a lookup.
pub(super) struct TagLookup {
    pub(super) subject: Subject,
    /// Only spans that match this filter count, as far as it is valid.
    pub(super) filter: String,
    pub(super) range: Option<Range<UnixNanos>>,
    /// 0: the configured limit.
    pub(super) limit: u32,
}

/// The scope whose names are requested, or the tag whose values are.
pub(super) enum Subject {
    Scope(String),
    Tag(String),
}

impl TagLookup {
    pub(super) async fn run(
        self,
        engine: &Engine,
        caller: &Caller,
        reports: Reports<FoundTags>,
    ) -> Result<QueryResult<FoundTags>, QueryError> {
        let tags = match self.subject {
            Subject::Scope(scope) if scope == INTRINSIC_SCOPE => return Ok(QueryResult::default()),
            Subject::Scope(scope) => Tags::Names(known_scope(&scope)?),
            Subject::Tag(tag) if tag == ERROR_TAG => {
                let values = vec![LabelValue { value: Some(label_value::Value::Bool(true)) }];
                return Ok(QueryResult::new(FoundTags { values, ..FoundTags::default() }));
            }
            Subject::Tag(tag) => {
                let parsed =
                    Attribute::parse(&tag).map_err(|error| QueryError::Invalid(error.to_string()))?;
                // Queriers and the remote source get the tag as the client has spelled it.
                Tags::Values(Attribute { written: tag.into(), ..parsed })
            }
        };
        let filter = engine.parse_filter(caller, &self.filter).await?;
        let request = TagsRequest { tags, filter, range: self.range, limit: self.limit };

        let mut found = engine.tags(caller, request, reports).await?;
        if found.value.truncated {
            found.warnings.truncated = Some(CUT.to_owned());
        }
        Ok(found)
    }
}

fn known_scope(scope: &str) -> Result<Option<&'static str>, QueryError> {
    let known = Tags::SCOPES.into_iter().find(|known| *known == scope);
    if known.is_some() || ALL_SCOPES.contains(&scope) {
        return Ok(known);
    }
    let scopes = Tags::SCOPES.join(", ");
    Err(QueryError::Invalid(format!("unknown scope {scope:?}: must be one of {scopes}, {INTRINSIC_SCOPE}")))
}

/// Converts a tag of the first version of the API, which mostly has no scope.
pub(super) fn unscoped(tag: &str) -> String {
    let scoped = tag.starts_with('.') || tag.starts_with("resource.") || tag.starts_with("span.");
    match tag {
        "status.code" => "status".to_owned(),
        _ if scoped || tag == ERROR_TAG || Intrinsic::from_name(tag).is_some() => tag.to_owned(),
        _ => format!(".{tag}"),
    }
}
