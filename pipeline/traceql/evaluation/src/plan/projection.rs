//! Maps attributes to the columns that have them.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use arrow::datatypes::Field;
use vivace_model::conventions::spellings::LOG_LEVEL;
use vivace_model::scan::Projection;
use vivace_model::schema::{self, AttributeScope};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::references::References;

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

/// All columns.
pub(super) fn everything() -> Projection {
    static FIXED: LazyLock<Vec<Field>> = LazyLock::new(schema::fixed_fields);
    let fixed = FIXED.iter().map(|field| field.name().as_str()).collect();
    Projection { fixed, scopes: AttributeScope::ALL.into(), ..Projection::default() }
}

/// Adds the columns of an attribute.
pub fn add(attribute: &Attribute, columns: &mut Projection) {
    if !attribute.is_own() {
        columns.fixed.extend([schema::NESTED_SET_LEFT, schema::NESTED_SET_PARENT]);
    }
    let only = |key: &str| Some([key.to_owned()].into());
    match &attribute.target {
        Target::Intrinsic(Intrinsic::EventName) => {
            columns.add_elements(schema::EVENTS, Some(BTreeSet::new()))
        }
        Target::Intrinsic(intrinsic) => {
            let fixed = intrinsic.columns().iter().copied().collect();
            columns.merge(&Projection { fixed, ..Projection::default() });
        }
        Target::Scoped(scope, key) => {
            columns.attributes.insert((*scope, key.to_string()));
        }
        Target::Event(key) if **key == *Attribute::LOGGED_ERROR => {
            columns.add_elements(schema::EVENTS, Some(LOG_LEVEL.map(str::to_owned).into()));
        }
        Target::Event(key) => columns.add_elements(schema::EVENTS, only(key)),
        Target::Link(key) => columns.add_elements(schema::LINKS, only(key)),
        Target::Unscoped(key) => {
            columns.add_elements(schema::EVENTS, only(key));
            columns.add_elements(schema::LINKS, only(key));
            columns.attributes.extend(AttributeScope::ALL.map(|scope| (scope, key.to_string())));
        }
    }
}

/// Makes the projections of a query read the same of events and links: a list that one has read is not read again.
pub(super) fn share_element_keys(projections: [&mut Projection; 3]) {
    let mut all = Projection::default();
    projections.iter().for_each(|columns| all.merge(columns));
    for columns in projections.into_iter().filter(|columns| columns.has_elements()) {
        columns.element_keys.clone_from(&all.element_keys);
    }
}

/// Adds the filter columns: those that decide which spans match.
pub(super) fn add_filter_columns(references: &References, columns: &mut Projection) {
    references.in_conditions.iter().for_each(|attribute| add(attribute, columns));
    if references.structural {
        columns.fixed.extend([schema::NESTED_SET_LEFT, schema::NESTED_SET_RIGHT, schema::NESTED_SET_PARENT]);
    }
}
