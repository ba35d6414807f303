//! The output of a search: the attributes that are returned with each span, their names, and which columns have to be
//! read for them.

use vivace_model::scan::Projection;
use vivace_model::schema::{EVENTS, ROOT_SERVICE_NAME, ROOT_SPAN_NAME, START_TIME, TRACE_ID};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, IntrinsicType, Target};

use super::projection::{self, SUMMARY};
use super::references::References;
use super::{PlanKind, ScanPlan};

impl ScanPlan {
    /// Those of [`Self::output_columns`] that are read for the needed rows; none if the filter columns include all. A
    /// collector takes the others from the filter batch.
    #[must_use]
    pub fn output_columns_to_read(&self) -> Option<Projection> {
        self.output_columns_besides(self.filter_columns_within())
    }

    /// As [`Self::output_columns_to_read`], if the collector needs no starts: see [`Self::needs_starts`].
    #[must_use]
    pub fn output_columns_without_starts(&self) -> Option<Projection> {
        let mut filter = self.filter_columns_within().clone();
        filter.fixed.insert(START_TIME);
        self.output_columns_besides(&filter)
    }

    /// Whether the search reads events only for its summaries, in which an exception can mean that a span has failed.
    #[must_use]
    pub fn needs_only_exceptions(&self) -> bool {
        match self.kind() {
            PlanKind::Traces { attributes, .. } => {
                let mut of_query = self.filter_columns().clone();
                for attribute in attributes {
                    projection::add(attribute, &mut of_query);
                }
                !of_query.fixed.contains(EVENTS)
            }
            PlanKind::Summaries { .. } => !self.returns_spans(),
            _ => false,
        }
    }

    fn output_columns_besides(&self, filter: &Projection) -> Option<Projection> {
        let mut output = self.output_columns().clone();
        let is_covered = output.fixed.is_subset(&filter.fixed)
            && output.scopes.is_subset(&filter.scopes)
            && output.attributes.iter().all(|(scope, key)| filter.includes(*scope, key));
        // Series often need most rows: taking their start times is cheaper than decoding them again.
        if self.kind().goes_by_start() && filter.fixed.contains(START_TIME) {
            output.fixed.remove(START_TIME);
        }
        if matches!(self.kind(), PlanKind::Draw) {
            output.fixed.remove(TRACE_ID);
        }
        if matches!(self.kind(), PlanKind::Traces { .. } | PlanKind::Summaries { .. }) {
            // Summaries take ids from the runs, and find the root by parent ids.
            let unused = [TRACE_ID, ROOT_SERVICE_NAME, ROOT_SPAN_NAME];
            let is_filtered = |name: &&str| SUMMARY.contains(name) && filter.fixed.contains(name);
            output.fixed.retain(|name| !unused.contains(name) && !is_filtered(name));
        }
        (!is_covered).then_some(output)
    }
}

/// Whether results always contain an attribute, for the span or its trace, so that a filter on it does not add it.
const fn is_always_returned(attribute: &Attribute) -> bool {
    attribute.is_own()
        && matches!(
            attribute.target,
            Target::Intrinsic(
                Intrinsic::Name
                    | Intrinsic::Duration
                    | Intrinsic::SpanId
                    | Intrinsic::ParentId
                    | Intrinsic::TraceId
                    | Intrinsic::TraceDuration
                    | Intrinsic::RootName
                    | Intrinsic::RootServiceName
            )
        )
}

/// Whether an attribute is a separate field of each returned span. Clients show fields and attributes alike as
/// columns, so returning it as an attribute too would show it twice.
const fn is_field(attribute: &Attribute) -> bool {
    attribute.is_own()
        && matches!(
            attribute.target,
            Target::Intrinsic(Intrinsic::Name | Intrinsic::Duration | Intrinsic::SpanId | Intrinsic::TraceId)
        )
}

/// The attributes of `select()` that are no fields of each returned span.
pub(super) fn columns(references: &References) -> Vec<Attribute> {
    references.selected.iter().filter(|attribute| !is_field(attribute)).cloned().collect()
}

/// The returned attributes, without duplicates: those of conditions and those of `select()`.
pub(super) fn attributes(references: &References) -> Vec<Attribute> {
    let filtered = references.in_conditions.iter().filter(|attribute| !is_always_returned(attribute));
    // A flag of the role would only repeat the condition for each span.
    let filtered =
        filtered.filter(|attribute| attribute.target.intrinsic_type() != Some(IntrinsicType::Bool));
    let mut attributes: Vec<Attribute> = Vec::new();
    let selected = columns(references);
    for attribute in filtered.chain(&selected) {
        let same = |other: &Attribute| other.of == attribute.of && other.target == attribute.target;
        if !attributes.iter().any(same) {
            attributes.push(attribute.clone());
        }
    }
    attributes
}
