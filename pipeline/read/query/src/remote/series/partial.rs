//! Turns Tempo's series into the partial series that queriers return.
//! Owns: how the cells of an interval add up for each function.

use vivace_model::Weight;
use vivace_proto::internal::{FoundSeries, PartialSeries, Weighting};
use vivace_traceql_syntax::ast::MetricsFunction;

use super::response::{COUNT_TOLERANCE, SeriesMap, TempoSeries};
use super::subquery::Subquery;
use crate::remote::call::Call;

/// Weighted counts are millionths of spans.
const WEIGHT_UNIT: f64 = Weight::ONE.millionths() as f64;

impl Subquery {
    /// Adds up the cells of each interval. There are `values` if the function measures an attribute.
    pub(super) fn add_up(
        &self,
        counts: SeriesMap,
        mut values: Option<SeriesMap>,
        weighting: Weighting,
        call: &Call,
    ) -> FoundSeries {
        let mut found = FoundSeries::default();

        for (key, counted) in counts {
            let measured = values.as_mut().map(|values| values.remove(&key).unwrap_or_default());
            let series = self.partial_series(counted, measured, weighting, call);

            if self.is_compare() && series.counts.is_empty() {
                continue;
            }
            found.series.push(series);
        }

        found
    }

    fn partial_series(
        &self,
        counted: TempoSeries,
        mut measured: Option<TempoSeries>,
        weighting: Weighting,
        call: &Call,
    ) -> PartialSeries {
        let exemplars = match &mut measured {
            Some(measured) => std::mem::take(&mut measured.exemplars),
            None => counted.exemplars,
        };
        let mut series = PartialSeries {
            pipeline: self.number,
            labels: counted.labels,
            exemplars,
            weighting: weighting.into(),
            ..PartialSeries::default()
        };

        let cells_with_spans = counted.cells.into_iter().filter(|(_, count)| *count >= COUNT_TOLERANCE);
        for (start, count) in cells_with_spans {
            let mut value = None;
            if let Some(measured) = &measured {
                let Some(tempo_value) = measured.cells.get(&start) else {
                    call.mark_partial("Tempo has no value for some steps that have spans");
                    continue;
                };
                value = Some(tempo_value * self.value_factor());
            }

            if let Some(interval) = self.context.grid.interval(start) {
                self.add_cell(&mut series, interval, count, value);
            }
        }

        series
    }

    /// Cells come in the order of time, so a cell belongs to the last interval of the series or to a new one.
    fn add_cell(&self, series: &mut PartialSeries, interval: u32, count: f64, value: Option<f64>) {
        // Queriers return an average as a sum and a count.
        let is_average = matches!(self.function, MetricsFunction::AvgOverTime(_));
        let value = value.map(|value| if is_average { value * count } else { value });

        let count = if self.context.extrapolates { count * WEIGHT_UNIT } else { count };
        let count = count.round() as u64;

        if series.intervals.last() != Some(&interval) {
            series.intervals.push(interval);
            series.counts.push(count);
            if let Some(value) = value {
                series.values.push(value);
            }
            return;
        }

        if let Some(last_count) = series.counts.last_mut() {
            *last_count = last_count.saturating_add(count);
        }
        if let (Some(last_value), Some(value)) = (series.values.last_mut(), value) {
            *last_value = match self.function {
                MetricsFunction::MinOverTime(_) => last_value.min(value),
                MetricsFunction::MaxOverTime(_) => last_value.max(value),
                _ => *last_value + value,
            };
        }
    }
}
