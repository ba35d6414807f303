//! Sends one request for metrics, and reads the series of its response.
//! Owns: which cell a sample belongs to. Does not own: their labels (`labels`).

use std::collections::BTreeMap;
use std::ops::Range;

use prost::Message;
use vivace_api::Number;
use vivace_api::messages::{
    self, InstantResponse, InstantSeries, MetricsDetails, RangeResponse, RangeSeries, Sample,
};
use vivace_model::time_units::MILLISECOND;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Exemplar, Label};

use super::subquery::Subquery;
use crate::remote::call::{Call, RequestKind};
use crate::remote::messages::{SPAN_ID_BYTES, TRACE_ID_BYTES, parse_id};
use crate::remote::ranges::Subrange;
use crate::remote_error::{RemoteError, clipped};

/// Weighted counts have rounding errors, so less than half a span counts as none.
pub(super) const COUNT_TOLERANCE: f64 = 0.5;

/// The series of a response, by their encoded labels.
pub(super) type SeriesMap = BTreeMap<Vec<u8>, TempoSeries>;

/// A series with Tempo's cells and units, and the labels of queriers.
#[derive(Default)]
pub(super) struct TempoSeries {
    pub(super) labels: Vec<Label>,
    /// The value of each cell, by its start.
    pub(super) cells: BTreeMap<u64, f64>,
    pub(super) exemplars: Vec<Exemplar>,
}

/// The sum of all cells.
pub(super) fn total<'a>(all_series: impl Iterator<Item = &'a TempoSeries>) -> f64 {
    all_series.flat_map(|series| series.cells.values()).sum()
}

/// Whether two totals are the same number of spans.
pub(super) fn is_same_count(left: f64, right: f64) -> bool {
    (left - right).abs() < COUNT_TOLERANCE
}

impl Subquery {
    pub(super) async fn fetch(&self, call: &Call, subrange: &Subrange) -> Result<SeriesMap, RemoteError> {
        let parameters = self.parameters(subrange);
        let subquery = self.clone();
        let time = subrange.time.clone();
        let own_call = call.clone();

        if let Some(step) = subrange.step {
            let read = move |RangeResponse { series, details, .. }: RangeResponse| {
                let series = series.into_iter().map(|series| subquery.read_range(series, step, &time));
                by_labels(series, &details, &own_call)
            };
            return call.get_json(RequestKind::Metrics, &["metrics", "query_range"], &parameters, read).await;
        }

        let read = move |InstantResponse { series, details }| {
            let series = series.into_iter().map(|series| subquery.read_instant(series, &time));
            by_labels(series, &details, &own_call)
        };
        call.get_json(RequestKind::Metrics, &["metrics", "query"], &parameters, read).await
    }

    /// The sum of all cells of all series.
    pub(super) async fn fetch_total(&self, call: &Call, subrange: &Subrange) -> Result<f64, RemoteError> {
        let all_series = self.fetch(call, subrange).await?;
        Ok(total(all_series.values()))
    }

    fn read_instant(&self, series: InstantSeries, time: &Range<u64>) -> Result<TempoSeries, RemoteError> {
        let mut cells = BTreeMap::from([(time.start, series.value.0)]);
        cells.retain(|start, value| time.contains(start) && !value.is_nan());

        Ok(TempoSeries { labels: self.convert_labels(series.labels)?, cells, exemplars: Vec::new() })
    }

    fn read_range(
        &self,
        series: RangeSeries,
        step: u64,
        time: &Range<u64>,
    ) -> Result<TempoSeries, RemoteError> {
        let mut cells = self.read_steps(&series.samples, step)?;
        // Tempo adds steps at the ends.
        cells.retain(|start, value| time.contains(start) && !value.is_nan());

        let exemplars = series.exemplars.iter().filter_map(|exemplar| self.read_exemplar(exemplar));
        let exemplars = exemplars.filter(|exemplar| time.contains(&exemplar.time)).collect();

        Ok(TempoSeries { labels: self.convert_labels(series.labels)?, cells, exemplars })
    }

    /// The samples of a range query, by the starts of their steps.
    fn read_steps(&self, samples: &[Sample], step: u64) -> Result<BTreeMap<u64, f64>, RemoteError> {
        let time_into_step = if self.context.version.has_right_closed_steps() { step } else { 0 };

        let mut cells = Vec::new();
        for sample in samples {
            let Some(start) = nanos_of(sample.timestamp_ms).checked_sub(time_into_step) else { continue };
            if start % step != 0 {
                return Err(RemoteError::unreadable("its steps are not those that were asked for"));
            }
            cells.push((start, sample.value.0));
        }

        // A map that is built at once has full nodes, and takes less memory.
        Ok(cells.into_iter().collect())
    }

    /// None if it names no trace.
    fn read_exemplar(&self, exemplar: &messages::Exemplar) -> Option<Exemplar> {
        let trace_id = id_in_label(exemplar, "trace:id", TRACE_ID_BYTES)?;
        let span_id = id_in_label(exemplar, "span:id", SPAN_ID_BYTES).unwrap_or_default();

        // A span has no count of its own, and Tempo may put that of a bucket in place of the span's value.
        let has_value = self.measured_attribute().is_some();
        let value = if has_value { exemplar.value.0 * self.value_factor() } else { f64::NAN };

        Some(Exemplar { trace_id, span_id, time: nanos_of(exemplar.timestamp_ms), value })
    }
}

/// Collects the series of a response. If that is partial, so is the call.
fn by_labels(
    response: impl Iterator<Item = Result<TempoSeries, RemoteError>>,
    details: &MetricsDetails,
    call: &Call,
) -> Result<SeriesMap, RemoteError> {
    if details.is_partial() {
        call.mark_partial(format!("Tempo says: {}", clipped(&details.message)));
    }

    let mut all_series = SeriesMap::new();
    for series in response {
        let series = series?;
        let key = series.labels.iter().flat_map(Message::encode_length_delimited_to_vec).collect();

        if all_series.insert(key, series).is_some() {
            return Err(RemoteError::unreadable("two series have the same labels"));
        }
    }
    Ok(all_series)
}

const fn nanos_of(millis: Number<u64>) -> u64 {
    millis.0.saturating_mul(MILLISECOND)
}

fn id_in_label(exemplar: &messages::Exemplar, key: &str, bytes: usize) -> Option<Vec<u8>> {
    let label = exemplar.labels.iter().find(|label| label.key == key)?;
    match label.value()? {
        Value::Text(text) => parse_id(&text, bytes).ok(),
        _ => None,
    }
}
