//! The TraceQL query of a recording rule.
//! Owns: which queries can be recorded, and what their results are as labels and numbers.
//! Does not own: the language and its meaning (vivace-traceql-evaluation).

use std::borrow::Cow;
use std::collections::BTreeMap;

use arrow::array::RecordBatch;
use serde::{Deserialize, Serialize};
use vivace_model::WorkBudget;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_proto::internal::search::Kind as Output;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Extrapolation, Label, PartialSeries, SeriesKind, label_value};
use vivace_traceql_evaluation::{CompiledQuery, EvalError, ScanPlan, Spans};
use vivace_traceql_results::Collector;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, FieldExpr, Intrinsic, Kind, Literal, MetricsExpr, MetricsFunction, Query,
    Status, Target, Visit,
};
use vivace_traceql_syntax::parse;

use crate::labels::{Labels, label_name};

/// Most attributes in `by()`.
const LABELS_MAX: usize = 16;

/// The aggregation of the spans that a rule selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Function {
    /// The number of spans.
    Count,
    /// The sum of an attribute.
    Sum,
    /// The same of nanoseconds.
    SumOfTimes,
    /// A histogram of nanoseconds.
    Histogram,
}

/// A query that counts spans by its labels and, if it measures an attribute, by the value of that.
#[derive(Debug)]
pub(super) struct RuleQuery {
    pub(super) function: Function,
    labels: Vec<String>,
    plan: ScanPlan,
}

impl RuleQuery {
    /// `ratio_key` is the attribute with the sampling ratio, for a query that extrapolates; empty: none.
    ///
    /// # Errors
    /// Why it cannot be recorded, in words.
    pub(super) fn new(expr: &str, ratio_key: &str) -> Result<Self, String> {
        let query = parse(expr).map_err(|error| error.to_string())?.with_own_roles();
        let extrapolation = (query.extrapolates() == Some(true))
            .then(|| Extrapolation { ratio_keys: vec![ratio_key.to_owned()] });
        let Body::Metrics(MetricsExpr::Pipeline { spans, function, by }) = query.body else {
            return Err(
                "a rule is a filter with one function, such as { status = error } | rate() by(name); \
                 comparing and combining series is for PromQL"
                    .to_owned(),
            );
        };
        let (function, measured) = measured(function)?;
        let (labels, by): (_, Vec<Attribute>) = labels(by)?.into_iter().unzip();
        if spans.expressions().any(may_divide_by_zero) {
            return Err(
                "a rule divides by constants alone, as attributes may be zero: multiply the other side \
                 of the comparison instead"
                    .to_owned(),
            );
        }
        // Spans with equal numbers are counted together, so that their sum is exact. The maximum of such a group is
        // its number; its label would not do, as that of a list is the whole list.
        let counter = measured.clone().map_or(MetricsFunction::CountOverTime, MetricsFunction::MaxOverTime);
        let by = by.into_iter().chain(measured).collect();
        let counted = MetricsExpr::Pipeline { spans, function: counter, by };
        let counted = Query { body: Body::Metrics(counted), hints: Vec::new() };
        // One interval for all times.
        let output = SeriesKind { step: u64::MAX, intervals: 1, extrapolation, ..SeriesKind::default() };
        let compiled = CompiledQuery::compile(&counted, &Output::Series(output));
        let compiled = compiled.map_err(|error| error.to_string())?;
        if compiled.needs_full_trace() {
            return Err("it needs whole traces, but a rule counts each span as it arrives: use no operators \
                 between spansets but ||, no count() and the like, and nothing of the parent or the trace, such \
                 as rootName or traceDuration"
                .to_owned());
        }
        let plan = ScanPlan::of_query(compiled, None, &WorkBudget::unlimited());
        Ok(Self { function, labels, plan })
    }

    /// The columns that the query reads.
    pub(super) fn columns(&self) -> Projection {
        self.plan.columns()
    }

    /// The spans that match, by labels and measured value. In an order that depends on the spans alone.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form.
    pub(super) fn search(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<PartialSeries>, EvalError> {
        let mut collector = Collector::new(&self.plan);
        collector.search(&self.plan, &Spans::new(batch, traces))?;
        match collector.finish() {
            Found::Series(found) => Ok(found.series),
            _ => Ok(Vec::new()),
        }
    }

    /// The number by which each of these spans counts; none if it is no number, or one by which no counter can grow.
    pub(super) fn number(&self, found: &PartialSeries) -> Option<f64> {
        if self.function == Function::Count {
            return Some(1.0);
        }
        let number = *found.values.first()?;
        (number.is_finite() && number >= 0.0).then_some(number)
    }

    /// Adds the labels of these spans.
    pub(super) fn add_labels(&self, found: &PartialSeries, labels: &mut Labels) {
        for (name, label) in self.labels.iter().zip(&found.labels) {
            if let Some(value) = value(label) {
                labels.add(name, &text(value));
            }
        }
    }
}

fn value(label: &Label) -> Option<&label_value::Value> {
    label.value.as_ref()?.value.as_ref()
}

/// A value as labels have it.
fn text(value: &label_value::Value) -> Cow<'_, str> {
    let number = |number: u32| i32::try_from(number).unwrap_or_default();
    match value {
        label_value::Value::Text(text) => Cow::Borrowed(text),
        label_value::Value::Bool(value) => Cow::Borrowed(if *value { "true" } else { "false" }),
        label_value::Value::Int(value) => Cow::Owned(value.to_string()),
        label_value::Value::Float(value) => Cow::Owned(value.to_string()),
        label_value::Value::Duration(value) => Cow::Owned(Literal::Duration(*value).plain().into_owned()),
        label_value::Value::Status(status) => Cow::Borrowed(Status::from_number(number(*status)).name()),
        label_value::Value::Kind(kind) => Cow::Borrowed(Kind::from_number(number(*kind)).name()),
    }
}

/// What a function of TraceQL becomes, and the attribute that it measures.
fn measured(function: MetricsFunction) -> Result<(Function, Option<Attribute>), String> {
    let is_time = |attribute: &Attribute| {
        attribute.is_duration() && attribute.target != Target::Intrinsic(Intrinsic::TraceDuration)
    };
    match function {
        MetricsFunction::Rate | MetricsFunction::CountOverTime => Ok((Function::Count, None)),
        MetricsFunction::SumOverTime(attribute) if is_time(&attribute) => {
            Ok((Function::SumOfTimes, Some(attribute)))
        }
        MetricsFunction::SumOverTime(attribute) => Ok((Function::Sum, Some(attribute))),
        MetricsFunction::HistogramOverTime(attribute) if is_time(&attribute) => {
            Ok((Function::Histogram, Some(attribute)))
        }
        MetricsFunction::HistogramOverTime(_) => {
            Err("histogram_over_time() can be recorded of duration alone".to_owned())
        }
        MetricsFunction::QuantileOverTime(..) => {
            Err("quantiles cannot be added up: record histogram_over_time(duration), and use \
                 histogram_quantile() in PromQL"
                .to_owned())
        }
        _ => Err("only what grows with each span can be recorded: rate(), count_over_time(), \
             sum_over_time(…) and histogram_over_time(duration)"
            .to_owned()),
    }
}

/// The attributes of `by()` and their labels: keys without the scope, as other metrics have them. They are sorted, so
/// that attributes in another order lead to the same series.
fn labels(by: Vec<Attribute>) -> Result<BTreeMap<String, Attribute>, String> {
    if by.len() > LABELS_MAX {
        return Err(format!("by() has more than {LABELS_MAX} attributes"));
    }
    let mut labels = BTreeMap::new();
    for attribute in by {
        let label = label_name(attribute.answer_key());
        if label.is_empty() || label == "le" || label.starts_with("__") {
            return Err(format!("{} cannot be a label: {label:?} has another meaning", attribute.written));
        }
        if labels.contains_key(&label) {
            return Err(format!("two attributes in by() would be the label {label}"));
        }
        labels.insert(label, attribute);
    }
    Ok(labels)
}

/// Whether it is a division that may be by zero, which fails for all spans that are searched together.
fn may_divide_by_zero(expr: &FieldExpr) -> bool {
    let FieldExpr::Binary { op: BinaryOp::Divide | BinaryOp::Modulo, right, .. } = expr else { return false };
    match &**right {
        FieldExpr::Literal(divisor) => matches!(divisor, Literal::Int(0) | Literal::Duration(0)),
        _ => true,
    }
}
