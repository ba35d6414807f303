//! One pipeline of a metrics query, as Tempo is asked for it.
//! Owns: the text of queries, the edges of their times, and the units of their answers.

use std::ops::Range;

use vivace_model::time_units::{MILLISECOND, SECOND};
use vivace_traceql_evaluation::Grid;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction, Pipeline, Target};

use crate::remote::call::Call;
use crate::remote::dialect::Dialect;
use crate::remote::ranges::Subrange;
use crate::remote::version::Version;

/// A pipeline of a metrics query, as Tempo gets it.
#[derive(Clone)]
pub(super) struct Subquery {
    /// The position of the pipeline in its query.
    pub(super) number: u32,
    spans: Pipeline,
    /// A further stage that selects spans, with its `|`. It may be empty.
    pub(super) extra_filter: String,
    pub(super) function: MetricsFunction,
    pub(super) by: Vec<Attribute>,
    /// The attributes that its filters name.
    pub(super) filtered_attributes: Vec<Target>,
    pub(super) context: Context,
}

/// A pipeline of a metrics query, as the caller has written it.
#[derive(Clone)]
pub(super) struct MetricsPipeline {
    pub(super) spans: Pipeline,
    pub(super) function: MetricsFunction,
    pub(super) by: Vec<Attribute>,
}

/// What all requests of a query have in common.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) version: Version,
    pub(super) grid: Grid,
    /// The time of all subranges together.
    pub(super) time: Range<u64>,
    /// Whether the query goes on after `time`, where Vivace counts the spans.
    pub(super) vivace_counts_rest: bool,
    /// Whether any subrange is a range query.
    pub(super) has_steps: bool,
    pub(super) exemplars_max: u32,
    /// Whether Tempo weighs sampled spans.
    pub(super) extrapolates: bool,
}

impl Subquery {
    /// Rewrites the filters for Tempo, and replaces the function by one whose results add up.
    pub(super) fn new(number: u32, pipeline: MetricsPipeline, context: &Context, call: &Call) -> Self {
        let MetricsPipeline { mut spans, mut function, by } = pipeline;

        let mut dialect = Dialect::default();
        dialect.rewrite_pipeline(&mut spans);
        if let MetricsFunction::Compare { selection, .. } = &mut function {
            dialect.rewrite_filter(selection);
        }
        dialect.warn_if_misread(call);

        let function = match function {
            MetricsFunction::Rate => MetricsFunction::CountOverTime,
            MetricsFunction::QuantileOverTime(attribute, _) => MetricsFunction::HistogramOverTime(attribute),
            additive => additive,
        };

        // Tempo loses the sum of a step in which a span has no number, so such spans are left out.
        let extra_filter = match measured_attribute(&function) {
            Some(attribute) => number_filter(attribute, &[">=", "<"]),
            None => String::new(),
        };

        let filtered_attributes = dialect.attributes;
        Self { number, spans, extra_filter, function, by, filtered_attributes, context: context.clone() }
    }

    /// The subquery for the number of its spans that pass this filter.
    pub(super) fn counting(&self, extra_filter: String, by: &[Attribute]) -> Self {
        Self {
            extra_filter,
            function: MetricsFunction::CountOverTime,
            by: by.to_vec(),
            context: Context { exemplars_max: 0, ..self.context.clone() },
            ..self.clone()
        }
    }

    pub(super) const fn is_compare(&self) -> bool {
        matches!(self.function, MetricsFunction::Compare { .. })
    }

    /// The attribute whose minimum, maximum, sum or average is asked for.
    pub(super) fn measured_attribute(&self) -> Option<&Attribute> {
        measured_attribute(&self.function)
    }

    /// The factor from the edges of Tempo's buckets to those of queriers, which have times in nanoseconds.
    pub(super) fn bucket_factor(&self) -> f64 {
        let is_duration = self.function.attribute().is_some_and(Attribute::is_duration);
        if is_duration { SECOND as f64 } else { 1.0 }
    }

    /// The factor from Tempo's values to those of queriers. Tempo returns seconds only for the duration of the span,
    /// and Vivace for all durations.
    pub(super) fn value_factor(&self) -> f64 {
        let has_unit_of_buckets =
            !self.context.version.is_tempo() || self.function.attribute().is_some_and(is_span_duration);
        if has_unit_of_buckets { self.bucket_factor() } else { 1.0 }
    }

    /// The parameters of its request for a subrange.
    pub(super) fn parameters(&self, subrange: &Subrange) -> Vec<(&'static str, String)> {
        let exemplars = if subrange.step.is_some() { self.context.exemplars_max } else { 0 };
        let mut parameters = vec![("q", self.text(exemplars > 0))];

        if let Some(step) = subrange.step {
            parameters.push(("step", format!("{}ms", step / MILLISECOND)));
        }
        if exemplars > 0 {
            parameters.push(("exemplars", exemplars.to_string()));
        }

        let time = self.requested_time(subrange);
        parameters.push(("start", time.start.to_string()));
        parameters.push(("end", time.end.to_string()));
        parameters
    }

    fn text(&self, has_exemplars: bool) -> String {
        let keys: Vec<&str> = self.by.iter().map(|attribute| &*attribute.written).collect();

        let mut hints = Vec::new();
        if !has_exemplars {
            hints.push("exemplars=false");
        }
        if self.context.extrapolates {
            hints.push("extrapolate=true");
        }

        let Self { spans, extra_filter, function, .. } = self;
        format!("{spans}{extra_filter} | {function}{}{}", clause("by", &keys), clause("with", &hints))
    }

    /// The `start` and `end` for which Tempo counts the spans of a subrange, which is half-open.
    fn requested_time(&self, subrange: &Subrange) -> Range<u64> {
        let context = &self.context;
        let Range { mut start, mut end } = subrange.time;

        if subrange.step.is_some() || !context.version.is_tempo() {
            return start..end;
        }

        // In an older Tempo, an instant query includes both ends.
        if !context.version.has_right_closed_steps() {
            return start..end - 1;
        }

        // In a newer one it covers `(start, end]`, as steps do. Steps cannot be moved, so an edge beside one stays.
        if !context.has_steps || start == context.time.start {
            start = start.saturating_sub(1);
        }
        if !context.has_steps || end == context.time.end {
            end -= 1;
        }
        start..end
    }
}

fn measured_attribute(function: &MetricsFunction) -> Option<&Attribute> {
    match function {
        MetricsFunction::HistogramOverTime(_) => None,
        _ => function.attribute(),
    }
}

/// A clause such as ` by(a, b)`; empty if there are no items.
fn clause(keyword: &str, items: &[&str]) -> String {
    if items.is_empty() { String::new() } else { format!(" {keyword}({})", items.join(", ")) }
}

pub(super) fn is_span_duration(attribute: &Attribute) -> bool {
    attribute.target == Target::Intrinsic(Intrinsic::Duration)
}

/// The extra filter for spans in which the attribute is a number that meets one of these comparisons with zero.
pub(super) fn number_filter(attribute: &Attribute, comparisons: &[&str]) -> String {
    if is_span_duration(attribute) {
        return String::new();
    }

    let zeros: &[&str] = match attribute.target {
        Target::Intrinsic(_) => &["0"],
        // In Tempo a constant matches only the numbers of its own type.
        _ => &["0", "0.0"],
    };

    let mut conditions = Vec::new();
    for zero in zeros {
        for comparison in comparisons {
            conditions.push(format!("{attribute} {comparison} {zero}"));
        }
    }
    format!(" | {{ {} }}", conditions.join(" || "))
}

/// The extra filter for spans that have the attribute.
pub(super) fn presence_filter(attribute: &Attribute) -> String {
    match attribute.target {
        Target::Intrinsic(_) => String::new(),
        _ => format!(" | {{ {attribute} != nil }}"),
    }
}
