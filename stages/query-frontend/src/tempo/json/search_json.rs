//! Converts the protobuf messages of searches, tag lookups and metrics queries to their JSON types, and writes them.
//! Strings move and are not copied. Does not own: the fields and their encoding (vivace-api).

use std::io::{self, Write};

use serde::Serialize;
use vivace_api::messages::{
    self, Advice, FoundRequest, InstantResponse, JobMetrics, MetricsDetails, PartialStatus, RangeResponse,
    RangeSeries, SearchProgress, SeriesUnit, Spanset, Stats, TagNamesV1, TagNamesV2, TagScope, TagValuesV1,
    TagValuesV2, Trace,
};
use vivace_api::{Double, Estimate, KeyValue, Number, Suggestion};
use vivace_proto::internal::TraceSummary;
use vivace_proto::{otlp, tempopb};
use vivace_traceql_results::{Margin, Support, stand_in_for_root};
use vivace_traceql_syntax::ast::{Unit, Units};

use super::LazyList;
use crate::tempo::responses::SearchLine;

/// What an answer has beyond Tempo's fields, for clients that are known to read them.
#[derive(Debug, Default)]
pub(crate) struct Remarks {
    pub(crate) suggestions: Vec<Suggestion>,
    /// Whether `message` says only that the numbers are from a sample, so that nothing is missing.
    pub(crate) only_sampled: bool,
    pub(crate) estimate: Option<Estimate>,
    /// For each series of an estimate, the margins of its samples.
    pub(crate) margins: Vec<Vec<Margin>>,
    pub(crate) units: Option<Units>,
}

impl Remarks {
    fn advice(&self) -> Advice {
        Advice {
            hints: self.suggestions.iter().map(Suggestion::to_string).collect(),
            suggestions: self.suggestions.clone(),
            only_sampled: self.only_sampled,
        }
    }

    fn details(
        &self,
        metrics: Option<tempopb::SearchMetrics>,
        status: i32,
        message: String,
    ) -> MetricsDetails {
        let is_partial = status == i32::from(tempopb::PartialStatus::Partial);
        MetricsDetails {
            metrics: search_metrics(metrics.unwrap_or_default()),
            status: if is_partial { PartialStatus::Partial } else { PartialStatus::Complete },
            message,
            advice: self.advice(),
            estimate: self.estimate,
            unit: self.units.map(|units| unit(units.values)),
            bucket_unit: self.units.and_then(|units| units.buckets).map(unit),
        }
    }
}

/// The answer of a search, a tag lookup or a metrics query.
pub(crate) trait WriteJson: Sized {
    /// What follows the object.
    const END: &[u8] = b"";

    fn into_json(self, remarks: &Remarks) -> impl Serialize;

    /// Writes the answer and its remarks. Without any, it is what Tempo's clients know.
    fn write_json<W: Write>(self, out: &mut W, remarks: &Remarks) -> io::Result<()> {
        serde_json::to_writer(&mut *out, &self.into_json(remarks))?;
        out.write_all(Self::END)
    }
}

impl WriteJson for tempopb::SearchResponse {
    fn into_json(self, remarks: &Remarks) -> impl Serialize {
        messages::SearchResponse {
            traces: self.traces.into_iter().map(trace).collect(),
            metrics: search_metrics(self.metrics.unwrap_or_default()),
            advice: remarks.advice(),
        }
    }
}

impl WriteJson for SearchLine {
    const END: &[u8] = b"\n";

    fn into_json(self, remarks: &Remarks) -> impl Serialize {
        let traces = self.answer.traces.into_iter().map(trace).zip(&self.summaries);
        messages::SearchLine::Progress(Box::new(SearchProgress {
            traces: traces.map(|(trace, summary)| with_summary(trace, summary)).collect(),
            metrics: search_metrics(self.answer.metrics.unwrap_or_default()),
            done: self.done,
            as_of: self.as_of,
            searched_since: Number(self.searched_since),
            warnings: self.warnings,
            message: self.message,
            advice: remarks.advice(),
        }))
    }
}

impl WriteJson for tempopb::SearchTagsResponse {
    fn into_json(self, _: &Remarks) -> impl Serialize {
        TagNamesV1 { tag_names: self.tag_names, metrics: job_metrics(self.metrics.unwrap_or_default()) }
    }
}

impl WriteJson for tempopb::SearchTagsV2Response {
    fn into_json(self, _: &Remarks) -> impl Serialize {
        let scopes = self.scopes.into_iter().map(|scope| TagScope { name: scope.name, tags: scope.tags });
        TagNamesV2 { scopes: scopes.collect(), metrics: job_metrics(self.metrics.unwrap_or_default()) }
    }
}

impl WriteJson for tempopb::SearchTagValuesResponse {
    fn into_json(self, _: &Remarks) -> impl Serialize {
        TagValuesV1 { tag_values: self.tag_values, metrics: job_metrics(self.metrics.unwrap_or_default()) }
    }
}

impl WriteJson for tempopb::SearchTagValuesV2Response {
    fn into_json(self, _: &Remarks) -> impl Serialize {
        let values = self.tag_values.into_iter();
        TagValuesV2 {
            tag_values: values
                .map(|tag| messages::TagValue { r#type: tag.r#type, value: tag.value })
                .collect(),
            metrics: job_metrics(self.metrics.unwrap_or_default()),
        }
    }
}

impl WriteJson for tempopb::QueryRangeResponse {
    fn into_json(self, remarks: &Remarks) -> impl Serialize {
        let mut margins = remarks.margins.iter().map(Vec::as_slice);
        let series = self
            .series
            .into_iter()
            .map(move |series| range_series(series, margins.next().unwrap_or_default()));
        RangeResponse {
            series: LazyList::new(series),
            step: Number(self.step),
            details: remarks.details(self.metrics, self.status, self.message),
        }
    }
}

impl WriteJson for tempopb::QueryInstantResponse {
    fn into_json(self, remarks: &Remarks) -> impl Serialize {
        let mut margins = remarks.margins.iter().flatten();
        let series = self.series.into_iter().map(|series| messages::InstantSeries {
            labels: key_values(series.labels),
            value: Double(series.value),
            margin: margins.next().map(margin).unwrap_or_default(),
        });
        InstantResponse {
            series: series.collect(),
            details: remarks.details(self.metrics, self.status, self.message),
        }
    }
}

fn trace(trace: tempopb::TraceSearchMetadata) -> Trace {
    let stats = trace.service_stats.into_iter().map(|(service, stats)| {
        (service, Stats { span_count: stats.span_count, error_count: stats.error_count })
    });
    Trace {
        id: trace.trace_id,
        root_service_name: trace.root_service_name,
        root_trace_name: trace.root_trace_name,
        start_time_unix_nano: Number(trace.start_time_unix_nano),
        duration_ms: trace.duration_ms,
        span_set: trace.span_set.map(spanset),
        span_sets: trace.span_sets.into_iter().map(spanset).collect(),
        service_stats: stats.collect(),
        ..Trace::default()
    }
}

/// Adds the fields that only lines have.
fn with_summary(trace: Trace, summary: &TraceSummary) -> Trace {
    let root = summary.root.as_ref();
    let request = stand_in_for_root(summary).map(|server| FoundRequest {
        service: server.service.clone(),
        name: server.name.clone(),
        duration_nanos: server.duration.filter(|nanos| *nanos > 0).map(Number),
        failed: server.failed == Some(true),
    });
    Trace {
        duration_nanos: Some(Number(summary.start_and_duration().1)),
        root_duration_nanos: root.and_then(|root| root.duration).map(Number),
        root_failed: root.and_then(|root| root.failed),
        request,
        ..trace
    }
}

fn spanset(set: tempopb::SpanSet) -> Spanset {
    let spans = set.spans.into_iter().map(|span| messages::Span {
        id: span.span_id,
        name: span.name,
        start_time_unix_nano: Number(span.start_time_unix_nano),
        duration_nanos: Number(span.duration_nanos),
        attributes: key_values(span.attributes),
    });
    Spanset { spans: spans.collect(), matched: set.matched, attributes: key_values(set.attributes) }
}

fn key_values(attributes: Vec<otlp::common::KeyValue>) -> Vec<KeyValue> {
    attributes.into_iter().map(KeyValue::from).collect()
}

const fn search_metrics(metrics: tempopb::SearchMetrics) -> messages::SearchMetrics {
    messages::SearchMetrics {
        inspected_traces: metrics.inspected_traces,
        inspected_bytes: Number(metrics.inspected_bytes),
        total_blocks: metrics.total_blocks,
        completed_jobs: metrics.completed_jobs,
        total_jobs: metrics.total_jobs,
        total_block_bytes: Number(metrics.total_block_bytes),
        inspected_spans: Number(metrics.inspected_spans),
    }
}

const fn job_metrics(metrics: tempopb::MetadataMetrics) -> JobMetrics {
    JobMetrics {
        inspected_bytes: Number(metrics.inspected_bytes),
        total_jobs: metrics.total_jobs,
        completed_jobs: metrics.completed_jobs,
        total_blocks: metrics.total_blocks,
        total_block_bytes: Number(metrics.total_block_bytes),
    }
}

fn range_series(series: tempopb::TimeSeries, margins: &[Margin]) -> RangeSeries {
    let samples = series.samples.into_iter().enumerate().map(|(index, sample)| messages::Sample {
        timestamp_ms: Number(sample.timestamp_ms.cast_unsigned()),
        value: Double(sample.value),
        margin: margins.get(index).map(margin).unwrap_or_default(),
    });
    let exemplars = series.exemplars.into_iter().map(|exemplar| messages::Exemplar {
        labels: key_values(exemplar.labels),
        value: Double(exemplar.value),
        timestamp_ms: Number(exemplar.timestamp_ms.cast_unsigned()),
    });
    RangeSeries {
        labels: key_values(series.labels),
        samples: samples.collect(),
        exemplars: exemplars.collect(),
    }
}

fn margin(margin: &Margin) -> messages::Margin {
    messages::Margin {
        low: margin.low.is_finite().then_some(margin.low),
        high: margin.high.is_finite().then_some(margin.high),
        too_few: margin.support != Support::Enough,
    }
}

const fn unit(unit: Unit) -> SeriesUnit {
    match unit {
        Unit::Number => SeriesUnit::Number,
        Unit::Spans => SeriesUnit::Spans,
        Unit::SpansPerSecond => SeriesUnit::SpansPerSecond,
        Unit::Seconds => SeriesUnit::Seconds,
    }
}
