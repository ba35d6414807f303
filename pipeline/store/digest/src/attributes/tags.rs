//! Answers lookups of tags that have no filter, from the section of names.
//! Guarantee: an answer has what a scan of the digest's blocks finds. In doubt there is none.

use prost::DecodeError;
use vivace_model::indexed_keys;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundTagScope, FoundTags, Search};
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::keys::{AttributeName, INTRINSIC_SCOPE};
use super::names::{NAMES_PAGE, Page, StoredAttribute, page_of};
use super::time_bounds::Overlap;

/// A lookup of tags that digests can answer.
#[derive(Clone, Debug)]
pub struct TagLookup {
    /// The scope that is searched. If it is empty, all scopes are, except that of intrinsics.
    scope: String,
    /// The key whose values are looked up. If there is none, names are looked up.
    key: Option<String>,
}

impl TagLookup {
    /// None for other searches. A mask is a filter, so callers who have one never get names from digests.
    #[must_use]
    pub fn of(search: &Search) -> Option<Self> {
        let has_filter = !search.query.is_empty();
        if has_filter {
            return None;
        }

        match search.kind.as_ref()? {
            Kind::TagNames(names) => Some(Self { scope: names.scope.clone(), key: None }),
            Kind::TagValues(values) => Self::of_values(&values.tag),
            _ => None,
        }
    }

    fn of_values(tag: &str) -> Option<Self> {
        let attribute = Attribute::parse(tag).ok()?;
        if attribute.needs_trace() {
            return None;
        }

        let AttributeName { scope, key } = match &attribute.target {
            Target::Unscoped(key) => AttributeName { scope: "".into(), key: key.to_string() },
            target => AttributeName::of(target)?,
        };
        // The values of `a.0.b` are stored together with those of `a.1.b`, and cannot be told apart.
        if indexed_keys::common_name(&key) != key {
            return None;
        }
        Some(Self { scope: scope.into(), key: Some(key) })
    }

    /// The number of the page that answers it.
    pub(super) fn page(&self) -> usize {
        self.key.as_deref().map_or(NAMES_PAGE, page_of)
    }

    /// The tags of the spans that ran during the range, without a limit. None if the blocks have to be read.
    pub(super) fn answer(&self, page: Page, range: &TimeRange) -> Result<Option<FoundTags>, DecodeError> {
        let mut attributes = page.attributes;
        attributes
            .retain(|attribute| self.asks_for(attribute) && attribute.times.overlap(range) != Overlap::No);

        match self.key {
            Some(_) => values_during(&attributes, range),
            None => Ok(names_during(attributes, range)),
        }
    }

    fn asks_for(&self, attribute: &StoredAttribute) -> bool {
        let is_in_scope = if self.scope.is_empty() {
            attribute.scope != INTRINSIC_SCOPE
        } else {
            attribute.scope == self.scope
        };
        is_in_scope && self.key.as_ref().is_none_or(|key| attribute.key == *key)
    }
}

/// The names of those attributes that spans had during the range; none if that is unknown for one of them.
fn names_during(attributes: Vec<StoredAttribute>, range: &TimeRange) -> Option<FoundTags> {
    let mut scopes = Vec::new();
    for attribute in attributes {
        match attribute.times.overlap(range) {
            Overlap::Yes => scopes.push(FoundTagScope { name: attribute.scope, tags: vec![attribute.key] }),
            Overlap::No => {}
            Overlap::Unknown => return None,
        }
    }
    Some(FoundTags { scopes, ..FoundTags::default() })
}

/// The values that spans had during the range; none if they are not all known. The attributes have one key.
fn values_during(
    attributes: &[StoredAttribute],
    range: &TimeRange,
) -> Result<Option<FoundTags>, DecodeError> {
    let attribute = match attributes {
        [] => return Ok(Some(FoundTags::default())),
        [only] => only,
        // The key is in several scopes. The value of a span hides that of its resource, which only the rows show.
        _ => return Ok(None),
    };
    let Some(stored_values) = attribute.decode_values()? else { return Ok(None) };

    let mut values = Vec::new();
    for (value, times) in stored_values {
        match times.overlap(range) {
            Overlap::Yes => values.push(value),
            Overlap::No => {}
            Overlap::Unknown => return Ok(None),
        }
    }
    Ok(Some(FoundTags { values, ..FoundTags::default() }))
}
