//! One pipeline of a metrics query, as Tempo is asked for it.
//! Owns: the text of queries, the edges of their times, and the units of their answers.

use std::ops::Range;

use vivace_traceql::Grid;
use vivace_traceql::ast::{Attribute, Intrinsic, MetricsFunction, Pipeline, Target};

use crate::remote::call::Version;
use crate::remote::ranges::{MILLISECOND, Subrange};

const SECOND: f64 = 1e9;

#[derive(Clone)]
pub(super) struct Subquery {
    pub(super) number: u32,
    pub(super) spans: Pipeline,
    /// A further stage that selects spans, with its `|`; may be empty.
    pub(super) guard: String,
    pub(super) function: MetricsFunction,
    pub(super) by: Vec<Attribute>,
    /// The attributes that its filters name.
    pub(super) named: Vec<Target>,
    pub(super) scope: Scope,
}

/// What all requests of a query have in common.
#[derive(Clone)]
pub(super) struct Scope {
    pub(super) version: Version,
    pub(super) grid: Grid,
    /// Of all subranges.
    pub(super) time: Range<u64>,
    /// Whether any subrange is a range query.
    pub(super) has_steps: bool,
    pub(super) exemplars_max: u32,
    /// Whether Tempo weighs sampled spans.
    pub(super) extrapolates: bool,
}

impl Subquery {
    pub(super) const fn is_compare(&self) -> bool {
        matches!(self.function, MetricsFunction::Compare { .. })
    }

    /// The attribute whose minimum, maximum, sum or average is asked for.
    pub(super) fn measured(&self) -> Option<&Attribute> {
        self.function.attribute().filter(|_| !matches!(self.function, MetricsFunction::HistogramOverTime(_)))
    }

    /// The factor from the edges of Tempo's buckets to those of queriers, which have times in nanoseconds.
    pub(super) fn bucket_unit(&self) -> f64 {
        if self.function.attribute().is_some_and(Attribute::is_duration) { SECOND } else { 1.0 }
    }

    /// The same for values. Tempo returns seconds only for the span's own duration.
    pub(super) fn unit(&self) -> f64 {
        let is_as_bucket =
            !self.scope.version.is_tempo() || self.function.attribute().is_some_and(is_span_duration);
        if is_as_bucket { self.bucket_unit() } else { 1.0 }
    }

    /// The subquery for the number of its spans that pass the guard.
    pub(super) fn counting(&self, guard: String, by: &[Attribute]) -> Self {
        let scope = Scope { exemplars_max: 0, ..self.scope.clone() };
        Self { guard, function: MetricsFunction::CountOverTime, by: by.to_vec(), scope, ..self.clone() }
    }

    pub(super) fn parameters(&self, subrange: &Subrange) -> Vec<(&'static str, String)> {
        let Self { spans, guard, function, scope, .. } = self;
        let list = |name, items: Vec<&str>| {
            if items.is_empty() { String::new() } else { format!(" {name}({})", items.join(", ")) }
        };
        let by = list("by", self.by.iter().map(|by| &*by.written).collect());
        let exemplars = if subrange.step.is_some() { scope.exemplars_max } else { 0 };
        let hints =
            [(exemplars == 0).then_some("exemplars=false"), scope.extrapolates.then_some("extrapolate=true")];
        let hints = list("with", hints.into_iter().flatten().collect());
        let mut parameters = vec![("q", format!("{spans}{guard} | {function}{by}{hints}"))];
        let Range { mut start, mut end } = subrange.time;
        match subrange.step {
            Some(step) => parameters.push(("step", format!("{}ms", step / MILLISECOND))),
            None if !scope.version.is_tempo() => {}
            // It includes both ends.
            None if scope.version < Version::Tempo(2, 9) => end -= 1,
            // It covers `(start, end]`, as steps do. These cannot be moved, so an edge beside one stays.
            None => {
                start = start.saturating_sub(u64::from(!scope.has_steps || start == scope.time.start));
                end -= u64::from(!scope.has_steps || end == scope.time.end);
            }
        }
        parameters.extend((exemplars > 0).then(|| ("exemplars", exemplars.to_string())));
        parameters.extend([("start", start.to_string()), ("end", end.to_string())]);
        parameters
    }
}

pub(super) fn is_span_duration(attribute: &Attribute) -> bool {
    attribute.target == Target::Intrinsic(Intrinsic::Duration)
}

/// The guard for spans in which the attribute is a number that meets one of these comparisons with zero.
pub(super) fn with_number(of: &Attribute, comparisons: &[&str]) -> String {
    let zeros: &[_] = match of.target {
        _ if is_span_duration(of) => return String::new(),
        Target::Intrinsic(_) => &["0"],
        // In Tempo a constant matches only the numbers of its own type.
        _ => &["0", "0.0"],
    };
    let conditions =
        zeros.iter().flat_map(|zero| comparisons.iter().map(move |op| format!("{of} {op} {zero}")));
    format!(" | {{ {} }}", Vec::from_iter(conditions).join(" || "))
}

/// The guard for spans that have the attribute.
pub(super) fn with_value(of: &Attribute) -> String {
    if matches!(of.target, Target::Intrinsic(_)) { String::new() } else { format!(" | {{ {of} != nil }}") }
}
