//! Maps attributes to the columns that have them.

use vivace_model::scan::Projection;
use vivace_model::schema::{self, AttributeScope};

use super::references::References;
use crate::ast::{Attribute, Target};

/// Columns of trace summaries and returned spans.
pub(super) const SUMMARY: [&str; 9] = [
    schema::TRACE_ID,
    schema::SPAN_ID,
    schema::PARENT_SPAN_ID,
    schema::NAME,
    schema::START_TIME,
    schema::DURATION_NANOS,
    schema::STATUS_CODE,
    schema::ROOT_SERVICE_NAME,
    schema::ROOT_SPAN_NAME,
];

/// Columns that `compare()` reads besides attributes.
pub(super) const COMPARED: [&str; 8] = [
    schema::NAME,
    schema::KIND,
    schema::STATUS_CODE,
    schema::STATUS_MESSAGE,
    schema::ROOT_SPAN_NAME,
    schema::ROOT_SERVICE_NAME,
    schema::SCOPE_NAME,
    schema::SCOPE_VERSION,
];

/// Adds the columns of an attribute.
pub(super) fn add(attribute: &Attribute, columns: &mut Projection) {
    if attribute.parent {
        columns.fixed.extend([schema::NESTED_SET_LEFT, schema::NESTED_SET_PARENT]);
    }
    match &attribute.target {
        Target::Intrinsic(intrinsic) => columns.fixed.extend(intrinsic.columns()),
        Target::Scoped(scope, key) => {
            columns.attributes.insert((*scope, key.to_string()));
        }
        Target::Event(_) => {
            columns.fixed.insert(schema::EVENTS);
        }
        Target::Link(_) => {
            columns.fixed.insert(schema::LINKS);
        }
        Target::Unscoped(key) => {
            columns.fixed.extend([schema::EVENTS, schema::LINKS]);
            columns.attributes.extend(AttributeScope::ALL.map(|scope| (scope, key.to_string())));
        }
    }
}

/// Adds the filter columns: those that decide which spans match.
pub(super) fn add_filter_columns(references: &References, columns: &mut Projection) {
    references.in_conditions.iter().for_each(|attribute| add(attribute, columns));
    if references.structural {
        columns.fixed.extend([schema::NESTED_SET_LEFT, schema::NESTED_SET_RIGHT, schema::NESTED_SET_PARENT]);
    }
}
