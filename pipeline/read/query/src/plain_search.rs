//! Asks Tempo, which does not know role fields, the nearest search without them.
//! Owns: giving its series the labels of the original search. Does not own: the nearest conditions
//! (vivace-traceql-evaluation).

use std::sync::Arc;

use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundSeries, Label, LabelValue, Search};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::{nearest_attribute, without_roles};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Query, Status, Target, Visit};

use crate::plan::SearchQuery;

/// A search without role fields.
#[derive(Debug)]
pub(crate) struct PlainSearch {
    pub(crate) query: Query,
    /// One for each metrics pipeline.
    groupings: Vec<Grouping>,
}

/// The `by()` of a pipeline.
#[derive(Debug)]
struct Grouping {
    original: Vec<(Attribute, LabelSource)>,
    /// The number of its attributes in the plain search.
    plain_len: usize,
}

/// Where an original label gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LabelSource {
    /// From the label at this position of the plain series.
    Plain(usize),
    /// From that label, which is a status.
    Status(usize),
    /// It is a flag that few spans have.
    False,
    /// Nothing stands for it.
    Nil,
}

impl PlainSearch {
    /// None if the search has no role fields, lists the values of one, or is of a kind that Tempo does not know.
    pub(crate) fn of(search: &SearchQuery) -> Option<Self> {
        let lists_role = search.listed_attribute().is_some_and(|attribute| attribute.role().is_some());
        if lists_role || matches!(search.search.kind, Some(Kind::Rows(_))) {
            return None;
        }
        let query = without_roles(&search.tree)?;

        let mut groupings = Vec::new();
        for ((_, _, by), (_, _, plain_by)) in search.tree.metrics_pipelines().zip(query.metrics_pipelines()) {
            let original =
                by.iter().map(|attribute| (attribute.clone(), source_of(attribute, plain_by))).collect();
            groupings.push(Grouping { original, plain_len: plain_by.len() });
        }
        Some(Self { query, groupings })
    }

    /// The original search with this query.
    pub(crate) fn in_place_of(&self, original: &SearchQuery) -> SearchQuery {
        let search = Search { query: self.query.to_string(), ..original.search.clone() };
        SearchQuery { search, tree: Arc::new(self.query.clone()), ..original.clone() }
    }

    /// A label that will be nil in all series.
    pub(crate) fn lost_label(&self) -> Option<&Attribute> {
        let mut labels = self.groupings.iter().flat_map(|grouping| &grouping.original);
        labels.find(|(_, source)| *source == LabelSource::Nil).map(|(attribute, _)| attribute)
    }

    /// Gives series the labels of the original search. Those that become equal are added up by their merger.
    pub(crate) fn restore(&self, found: &mut FoundSeries) {
        for series in &mut found.series {
            let Some(grouping) = self.groupings.get(series.pipeline as usize) else { continue };
            let plain = std::mem::take(&mut series.labels);

            for (attribute, source) in &grouping.original {
                let value = match *source {
                    LabelSource::Plain(position) => value_at(&plain, position),
                    LabelSource::Status(position) => Some(outcome_of(value_at(&plain, position))),
                    LabelSource::False => Some(Value::Bool(false)),
                    LabelSource::Nil => None,
                };
                series
                    .labels
                    .push(Label { name: attribute.written.to_string(), value: Some(LabelValue { value }) });
            }

            // The bucket of a histogram follows those of `by()`.
            series.labels.extend(plain.into_iter().skip(grouping.plain_len));
        }
    }
}

fn source_of(attribute: &Attribute, plain_by: &[Attribute]) -> LabelSource {
    let nearest = match attribute.target {
        Target::Intrinsic(field) => nearest_attribute(field),
        _ => None,
    };
    let target = &nearest.as_ref().unwrap_or(attribute).target;
    let position = plain_by.iter().position(|plain| plain.target == *target && plain.of == attribute.of);

    match (&attribute.target, position) {
        (Target::Intrinsic(Intrinsic::Outcome), Some(position)) => LabelSource::Status(position),
        (_, Some(position)) => LabelSource::Plain(position),
        (
            Target::Intrinsic(
                Intrinsic::HealthCheck
                | Intrinsic::Connection
                | Intrinsic::Healed
                | Intrinsic::Redelivery
                | Intrinsic::Batch,
            ),
            None,
        ) => LabelSource::False,
        (_, None) => LabelSource::Nil,
    }
}

fn value_at(labels: &[Label], position: usize) -> Option<Value> {
    labels.get(position)?.value.as_ref()?.value.clone()
}

fn outcome_of(status: Option<Value>) -> Value {
    let has_failed = status == Some(Value::Status(Status::Error as u32));
    let outcome = if has_failed { Outcome::Failed } else { Outcome::Ok };
    Value::Text(outcome.name().to_owned())
}
