//! Finds the derived fields of a query, and the columns that they need.

use vivace_model::scan::Projection;
use vivace_proto::internal::search::Kind;
use vivace_traceql_syntax::ast::{Attribute, Body, Query, Target, Visit};

use super::projection;
use super::references::References;
use crate::derived::DerivedFields;
use crate::eval::Filter;
use crate::{EvalError, VisibleSpans};

/// Also adds what they are computed from to `columns`.
pub(super) fn of(query: &Query, output: &Kind, columns: &mut Projection) -> Result<DerivedFields, EvalError> {
    let mut attributes = attributes_of(query, output);
    if let Kind::TagValues(kind) = output {
        attributes.push(Attribute::parse(&kind.tag)?);
    }

    let fields = attributes.iter().filter_map(|attribute| match attribute.target {
        Target::Intrinsic(field) if field.is_derived() => Some(field),
        _ => None,
    });
    let mut derived = DerivedFields { fields: fields.collect(), visible: None };
    columns.merge(&derived.columns());

    if !derived.fields.is_empty()
        && let Some(mask) = VisibleSpans::of_hint(query)?
    {
        let mut references = References::default();
        references.field(&mask);
        projection::add_filter_columns(&references, columns);
        derived.visible = Some(Filter::new(&mask)?);
    }
    Ok(derived)
}

fn attributes_of(query: &Query, output: &Kind) -> Vec<Attribute> {
    let series = match &query.body {
        Body::Spans(pipeline) => {
            let references = References::of(pipeline);
            let returns_spans = matches!(output, Kind::Traces(_) | Kind::SlowestTraces(_) | Kind::Rows(_));
            let selected = if returns_spans { references.selected } else { Vec::new() };
            return [references.in_conditions, selected].concat();
        }
        Body::Metrics(series) => series,
    };

    let mut attributes = Vec::new();
    for (spans, function, by) in series.metrics_pipelines() {
        let mut references = References::of(spans);
        if let Some(selection) = function.filter() {
            references.field(selection);
        }
        attributes.extend(references.in_conditions);
        attributes.extend(by.iter().chain(function.attribute()).cloned());
    }
    attributes
}
