//! Finds how many spans each span of a batch stands for: the weight of its sender's sampling, times that of its trace
//! in our sample.
//! Does not own: the rule for senders ([`Weight::of_span`]).

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, AsArray, DictionaryArray};
use arrow::datatypes::Int32Type;
use vivace_model::Weight;
use vivace_model::schema::TRACE_STATE;
use vivace_proto::internal::Weighting;
use vivace_traceql_evaluation::{ColumnVector, EvalError, Lists, SamplingUnit, Spans, Value};
use vivace_traceql_syntax::ast::Attribute;

use crate::Batch;
use crate::trace_weights::TraceWeights;

/// Weighs the spans of a job.
#[derive(Debug, Default)]
pub(super) struct Weigher {
    /// If it extrapolates: the attributes that may have the sampling ratio. Then it counts millionths of spans.
    pub(super) ratios: Option<Vec<Attribute>>,
    /// None unless the job reads a sample.
    pub(super) traces: Option<Arc<TraceWeights>>,
    pub(super) sampling_unit: Option<SamplingUnit>,
    /// Whether a sender has dropped spans.
    is_extrapolated: bool,
}

/// The weights of the rows of a batch.
#[derive(Debug)]
pub(crate) struct RowWeights {
    /// What each row adds to a count.
    pub(super) counts: Vec<u64>,
    /// The count of a span that stands for itself.
    pub(super) unit: f64,
    /// The trace of each row; empty unless the job reads a sample.
    pub(super) traces: Vec<SampledTrace>,
    /// The rows of rare fragments, each with the weight that the usual chance gives it.
    rare_rows: Vec<(usize, u32)>,
}

/// A trace of a sample, or a whole batch if that is the [`SamplingUnit`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SampledTrace {
    /// It ascends with the rows of a batch.
    number: u32,
    weight: u32,
}

impl RowWeights {
    /// These rows, without those that the sample has only along with a rare fragment of their trace.
    pub(super) fn counted<'a>(&self, mut rows: Cow<'a, [u32]>) -> Cow<'a, [u32]> {
        let is_counted = |row: &u32| self.traces[*row as usize].weight > 0;
        if !self.traces.is_empty() && !rows.iter().all(is_counted) {
            rows.to_mut().retain(is_counted);
        }
        rows
    }

    /// The weights by the usual chance alone, which draws only whole traces; none if they are the same.
    pub(super) fn by_usual_chance(&self) -> Option<Self> {
        if self.rare_rows.is_empty() {
            return None;
        }

        let mut counts = self.counts.clone();
        let mut traces = self.traces.clone();
        for &(row, weight) in &self.rare_rows {
            let by_sender = counts[row] / u64::from(traces[row].weight.max(1));
            counts[row] = by_sender.saturating_mul(weight.into());
            traces[row].weight = weight;
        }
        Some(Self { counts, unit: self.unit, traces, rare_rows: Vec::new() })
    }

    /// What these rows add to a count.
    pub(super) fn counts_of(&self, rows: &[u32]) -> impl Iterator<Item = u64> {
        rows.iter().map(|row| self.counts[*row as usize])
    }
}

impl SampledTrace {
    pub(super) fn weight(self) -> f64 {
        self.weight.into()
    }

    /// What the square of its weighted total adds to a variance: (w² - w) y² is (1 - 1 / w) (w y)².
    pub(super) fn variance_factor(self) -> f64 {
        1.0 - f64::from(self.weight.max(1)).recip()
    }
}

impl Weigher {
    /// None if each span counts once.
    pub(super) fn weigh(&mut self, batch: &Batch<'_>) -> Result<Option<RowWeights>, EvalError> {
        let (mut counts, unit) = match &self.ratios {
            Some(ratios) => (millionths_by_sender(batch, ratios)?, Weight::ONE.millionths()),
            None if self.traces.is_some() => (vec![1; batch.rows()], 1),
            None => return Ok(None),
        };
        self.is_extrapolated |= counts.iter().any(|count| *count != unit);

        let mut rare_rows = Vec::new();
        let traces = match (&self.traces, self.sampling_unit) {
            (None, _) => Vec::new(),
            (Some(weights), Some(SamplingUnit::Batch)) => {
                vec![SampledTrace { number: 0, weight: weights.usual() }; batch.rows()]
            }
            (Some(weights), _) => traces_of_rows(batch, weights, &mut rare_rows)?,
        };
        for (count, trace) in counts.iter_mut().zip(&traces) {
            *count = count.saturating_mul(trace.weight.into());
        }

        Ok(Some(RowWeights { counts, unit: unit as f64, traces, rare_rows }))
    }

    /// What the counts of the job are.
    pub(super) const fn weighting(&self) -> Weighting {
        match self.ratios {
            None => Weighting::Stored,
            Some(_) if self.is_extrapolated => Weighting::Sampled,
            Some(_) => Weighting::Unsampled,
        }
    }
}

fn traces_of_rows(
    batch: &Batch<'_>,
    weights: &TraceWeights,
    rare_rows: &mut Vec<(usize, u32)>,
) -> Result<Vec<SampledTrace>, EvalError> {
    let runs = batch.filter_runs().ok_or_else(|| EvalError::Batch("a sample lacks its trace ids".into()))?;

    let mut traces = Vec::with_capacity(batch.rows());
    let mut number = 0;
    let mut rare_fragments = &[][..];
    let mut trace_end = 0;

    for (row, start) in batch.starts()?.iter().enumerate() {
        let filter_row = batch.filter_row(row) as usize;
        if filter_row >= trace_end {
            number = runs.trace_of(filter_row);
            rare_fragments = weights.rare_fragments(&runs.ids()[number]);
            trace_end = runs.rows_of(number).end;
        }

        let weight = weights.of_span(rare_fragments, *start);
        let usual_weight = weights.by_usual_chance(rare_fragments);
        if usual_weight != weight {
            rare_rows.push((row, usual_weight));
        }
        traces.push(SampledTrace { number: number as u32, weight });
    }
    Ok(traces)
}

/// The weight of each row by its trace state alone. Each entry of the dictionary is parsed once.
fn millionths_by_state(states: Option<&DictionaryArray<Int32Type>>, rows: usize) -> Vec<u64> {
    let one = Weight::ONE.millionths();
    let Some(states) = states else { return vec![one; rows] };

    let weight_of = |state: &str| Weight::of_span(state, || None).millionths();
    let texts = states.values().as_string::<i32>();
    let mut by_key = vec![None; texts.len()];

    let mut weight_of_key = |key: usize| *by_key[key].get_or_insert_with(|| weight_of(texts.value(key)));
    states.keys_iter().map(|key| key.map_or(one, &mut weight_of_key)).collect()
}

/// The weight of each row by its sender's sampling. `ratios` are the attributes that may have the sampling ratio.
fn millionths_by_sender(batch: &Batch<'_>, ratios: &[Attribute]) -> Result<Vec<u64>, EvalError> {
    let states = Spans::without_traces(batch.columns()).texts(TRACE_STATE)?;
    let ratios = ratios.iter().map(|ratio| batch.values(ratio, Lists::Whole));
    let ratios = ratios.collect::<Result<Vec<_>, _>>()?;

    if ratios.iter().all(|values| values.vectors.is_empty() && values.default_value.is_none()) {
        return Ok(millionths_by_state(states, batch.rows()));
    }
    let states = states.map(ColumnVector::Text);

    // The spans of a trace follow each other, and mostly have the same state: it is parsed once for them.
    let mut last_source = ("", None);
    let mut last_weight = Weight::ONE;

    let weight_of = |row: usize| {
        let state = match states.as_ref().and_then(|states| states.first(row)) {
            Some(Value::Text(state)) => state,
            _ => "",
        };
        let ratio = match ratios.iter().find_map(|values| values.first(row)) {
            Some(Value::Float(number)) => Some(number),
            Some(Value::Int(number)) => Some(number as f64),
            _ => None,
        };
        if state.is_empty() && ratio.is_none() {
            return Weight::ONE;
        }

        if last_source != (state, ratio) {
            last_source = (state, ratio);
            last_weight = Weight::of_span(state, || ratio);
        }
        last_weight
    };
    Ok((0..batch.rows()).map(weight_of).map(Weight::millionths).collect())
}
