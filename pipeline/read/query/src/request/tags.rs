//! Lookups of names and values of attributes.

use std::ops::Range;
use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{LabelValue, TagNamesKind, TagValuesKind, label_value};
use vivace_traceql_syntax::ast::{self, Attribute, FieldExpr, Intrinsic, IntrinsicType, Target};

use super::check_range;
use crate::plan::SearchQuery;
use crate::plan::scope::Window;
use crate::{Caller, Config, QueryError};

/// Default time range of a lookup: recent data, and blocks with spans of the last hour.
const DEFAULT_LOOKBACK: Duration = Duration::from_hours(1);

/// A lookup of names or values.
#[derive(Clone, Debug)]
pub struct TagsRequest {
    /// What is looked up.
    pub tags: Tags,
    /// Only spans that match count. A filter that does not compile is ignored: the user is still typing it.
    pub filter: Option<FieldExpr>,
    /// When the spans started; none: the newest data.
    pub range: Option<Range<UnixNanos>>,
    /// Names in each scope, or values; 0: the configured limit.
    pub limit: u32,
}

/// What a lookup returns.
#[derive(Clone, Debug)]
pub enum Tags {
    /// The names of attributes in one of [`Self::SCOPES`]; none: in all.
    Names(Option<&'static str>),
    /// The values of an attribute.
    Values(Attribute),
}

impl Tags {
    /// The scopes that have attributes.
    pub const SCOPES: [&str; 5] = ["resource", "span", "event", "link", "instrumentation"];
}

/// How a lookup is answered.
#[derive(Debug)]
pub(crate) enum TagLookup {
    /// With fixed values.
    Known(Vec<LabelValue>),
    /// With a search; the number limits the names of each scope, or the values.
    Search(Box<SearchQuery>, usize),
}

impl TagsRequest {
    pub(crate) fn plan(
        self,
        caller: &Caller,
        now: UnixNanos,
        config: &Config,
    ) -> Result<TagLookup, QueryError> {
        check_range(self.range.as_ref(), config)?;

        let tags_max = match self.limit as usize {
            0 => config.tags_max,
            requested => requested.min(config.tags_max),
        };
        let job_tags_max = u32::try_from(tags_max).unwrap_or(u32::MAX);

        let kind = match self.tags {
            Tags::Names(scope) => Kind::TagNames(TagNamesKind {
                scope: scope.unwrap_or_default().into(),
                names_max: job_tags_max,
            }),
            Tags::Values(attribute) => {
                caller.check(&attribute)?;
                let attribute = if caller.is_masked() { attribute.with_own_role() } else { attribute };

                if let Target::Intrinsic(intrinsic) = attribute.target
                    && let Some(values) = known_values(intrinsic, caller)
                {
                    return Ok(TagLookup::Known(values));
                }
                Kind::TagValues(TagValuesKind { tag: attribute.to_string(), values_max: job_tags_max })
            }
        };

        let restricted = caller.restrict_filter(self.filter)?;

        let mut query = match SearchQuery::new(caller, &restricted, self.range.clone(), kind.clone()) {
            Ok(query) => query,
            // The user is still typing a filter that does not compile, so it is ignored.
            Err(_) => SearchQuery::new(caller, &caller.restrict_filter(None)?, self.range.clone(), kind)?,
        };
        if self.range.is_none() {
            query.blocks = Window::Since(now.before(DEFAULT_LOOKBACK));
        }

        Ok(TagLookup::Search(Box::new(query), tags_max))
    }
}

/// The values of an intrinsic that need no search: its fixed values, or an empty list if it has too many for one.
fn known_values(intrinsic: Intrinsic, caller: &Caller) -> Option<Vec<LabelValue>> {
    let label = |value| LabelValue { value: Some(value) };

    match intrinsic.value_type() {
        IntrinsicType::Status => {
            let statuses = [ast::Status::Error, ast::Status::Ok, ast::Status::Unset];
            Some(statuses.map(|status| label(label_value::Value::Status(status as u32))).to_vec())
        }
        IntrinsicType::Kind => {
            Some(ast::Kind::ALL.map(|kind| label(label_value::Value::Kind(kind as u32))).to_vec())
        }
        IntrinsicType::Bool => Some([false, true].map(|flag| label(label_value::Value::Bool(flag))).to_vec()),
        // A lookup cannot keep such a role from the spans that a mask hides.
        _ if caller.is_masked() && intrinsic.role_reach() > Some(ast::Reach::Span) => Some(Vec::new()),
        IntrinsicType::Text | IntrinsicType::TextOrEmpty => None,
        _ if intrinsic == Intrinsic::EventTimeSinceStart => None,
        _ => Some(Vec::new()),
    }
}
