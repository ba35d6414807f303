//! The exact bytes of the JSON of searches, tag lookups and metrics queries. Released clients read them.

use vivace_api::{Estimate, Suggestion};
use vivace_proto::internal::{FoundRoot, TraceSummary};
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::tempopb::{
    Exemplar, InstantSeries, MetadataMetrics, PartialStatus, QueryInstantResponse, QueryRangeResponse,
    Sample, SearchMetrics, SearchResponse, SearchTagValuesResponse, SearchTagValuesV2Response,
    SearchTagsResponse, SearchTagsV2Response, SearchTagsV2Scope, ServiceStats, Span, SpanSet, TagValue,
    TimeSeries, TraceSearchMetadata,
};
use vivace_testkit::attribute;
use vivace_traceql_results::{Margin, Support};
use vivace_traceql_syntax::ast::{Unit, Units};

use super::{Remarks, WriteJson};
use crate::tempo::responses::SearchLine;

fn json_with(message: impl WriteJson, remarks: &Remarks) -> String {
    let mut out = Vec::new();
    message.write_json(&mut out, remarks).unwrap();
    String::from_utf8(out).unwrap()
}

fn json(message: impl WriteJson) -> String {
    json_with(message, &Remarks::default())
}

fn suggestion() -> Remarks {
    let suggestion = Suggestion { query: Some("{ }".into()), ..Suggestion::from("No.".to_owned()) };
    Remarks { suggestions: vec![suggestion], ..Remarks::default() }
}

const SUGGESTION: &str =
    r#""hints":["No. Did you mean `{ }`?"],"suggestions":[{"text":"No.","query":"{ }"}]"#;

#[test]
fn empty_responses_have_their_list_and_metrics() {
    assert_eq!(json(SearchResponse::default()), r#"{"traces":[],"metrics":{}}"#);
    assert_eq!(json(SearchLine::default()), "{\"traces\":[],\"metrics\":{}}\n");
    assert_eq!(json(SearchTagsResponse::default()), r#"{"tagNames":[],"metrics":{}}"#);
    assert_eq!(json(SearchTagsV2Response::default()), r#"{"scopes":[],"metrics":{}}"#);
    assert_eq!(json(SearchTagValuesResponse::default()), r#"{"tagValues":[],"metrics":{}}"#);
    assert_eq!(json(SearchTagValuesV2Response::default()), r#"{"tagValues":[],"metrics":{}}"#);
    assert_eq!(json(QueryRangeResponse::default()), r#"{"series":[],"metrics":{}}"#);
    assert_eq!(json(QueryInstantResponse::default()), r#"{"series":[],"metrics":{}}"#);
}

#[test]
fn a_search_has_all_fields_in_order() {
    let span = Span {
        span_id: "0b".into(),
        name: "a\"\u{1}\nü<".into(),
        start_time_unix_nano: 1,
        duration_nanos: 2,
        attributes: vec![attribute("k", 1)],
    };
    let trace = TraceSearchMetadata {
        trace_id: "a".into(),
        root_service_name: "shop".into(),
        root_trace_name: "GET".into(),
        start_time_unix_nano: u64::MAX,
        duration_ms: 3,
        span_set: Some(SpanSet { spans: vec![Span::default()], ..SpanSet::default() }),
        span_sets: vec![
            SpanSet { spans: vec![span], matched: 4, attributes: vec![attribute("by", true)] },
            SpanSet::default(),
        ],
        service_stats: [
            ("b\"".to_owned(), ServiceStats { span_count: 5, error_count: 6 }),
            (String::new(), ServiceStats::default()),
        ]
        .into(),
    };
    let metrics = SearchMetrics {
        inspected_traces: 1,
        inspected_bytes: 2,
        total_blocks: 3,
        completed_jobs: 4,
        total_jobs: 5,
        total_block_bytes: 6,
        inspected_spans: 7,
    };
    let response =
        SearchResponse { traces: vec![trace, TraceSearchMetadata::default()], metrics: Some(metrics) };

    let expected = [
        r#"{"traces":[{"traceID":"a","rootServiceName":"shop","rootTraceName":"GET","#,
        r#""startTimeUnixNano":"18446744073709551615","durationMs":3,"spanSet":{"spans":[{}]},"#,
        r#""spanSets":[{"spans":[{"spanID":"0b","name":"a\"\u0001\nü<","startTimeUnixNano":"1","#,
        r#""durationNanos":"2","attributes":[{"key":"k","value":{"intValue":"1"}}]}],"matched":4,"#,
        r#""attributes":[{"key":"by","value":{"boolValue":true}}]},{"spans":[]}],"#,
        r#""serviceStats":{"":{},"b\"":{"spanCount":5,"errorCount":6}}},{"spanSets":[]}],"#,
        r#""metrics":{"inspectedTraces":1,"inspectedBytes":"2","totalBlocks":3,"completedJobs":4,"#,
        r#""totalJobs":5,"totalBlockBytes":"6","inspectedSpans":"7"},"#,
        SUGGESTION,
        "}",
    ];
    assert_eq!(json_with(response, &suggestion()), expected.concat());
}

#[test]
fn a_line_adds_exact_durations_and_its_progress() {
    let root = FoundRoot { duration: Some(0), failed: Some(false), ..FoundRoot::default() };
    let server = FoundRoot {
        service: "shop".into(),
        name: "GET".into(),
        duration: Some(9),
        failed: Some(true),
        ..FoundRoot::default()
    };
    let line = SearchLine {
        answer: SearchResponse { traces: vec![TraceSearchMetadata::default(); 3], metrics: None },
        summaries: vec![
            TraceSummary { start: 10, end: 30, root: Some(root), ..TraceSummary::default() },
            TraceSummary { server: Some(server), ..TraceSummary::default() },
            TraceSummary { server: Some(FoundRoot::default()), ..TraceSummary::default() },
        ],
        done: true,
        message: "a; b".into(),
        searched_since: 600,
        warnings: vec!["a".into()],
        as_of: "2026-03-01T14:05:07Z".into(),
    };

    let expected = [
        r#"{"traces":[{"durationNanos":"20","rootDurationNanos":"0","rootFailed":false,"spanSets":[]},"#,
        r#"{"durationNanos":"0","request":{"service":"shop","name":"GET","durationNanos":"9","failed":true},"#,
        r#""spanSets":[]},{"durationNanos":"0","request":{"failed":false},"spanSets":[]}],"metrics":{},"#,
        r#""done":true,"asOf":"2026-03-01T14:05:07Z","searchedSince":"600","warnings":["a"],"message":"a; b","#,
        SUGGESTION,
        "}\n",
    ];
    assert_eq!(json_with(line, &suggestion()), expected.concat());
}

#[test]
fn tags_have_the_metrics_of_their_jobs() {
    let metrics = Some(MetadataMetrics {
        inspected_bytes: 1,
        total_jobs: 2,
        completed_jobs: 3,
        total_blocks: 4,
        total_block_bytes: 5,
        truncated: true,
    });
    let with_metrics = |list: &str| {
        let metrics =
            r#""inspectedBytes":"1","totalJobs":2,"completedJobs":3,"totalBlocks":4,"totalBlockBytes":"5""#;
        format!(r#"{{{list},"metrics":{{{metrics}}}}}"#)
    };
    let names = vec!["a\\".to_owned(), String::new()];

    let response = SearchTagsResponse { tag_names: names.clone(), metrics };
    assert_eq!(json(response), with_metrics(r#""tagNames":["a\\",""]"#));

    let response = SearchTagValuesResponse { tag_values: names.clone(), metrics };
    assert_eq!(json(response), with_metrics(r#""tagValues":["a\\",""]"#));

    let scopes = vec![SearchTagsV2Scope { name: "span".into(), tags: names }, SearchTagsV2Scope::default()];
    let expected = with_metrics(r#""scopes":[{"name":"span","tags":["a\\",""]},{"tags":[]}]"#);
    assert_eq!(json(SearchTagsV2Response { scopes, metrics }), expected);

    let tag_values =
        ["7", ""].map(|value| TagValue { r#type: "string".into(), value: value.into() }).to_vec();
    let expected = with_metrics(r#""tagValues":[{"type":"string","value":"7"},{"type":"string"}]"#);
    assert_eq!(json(SearchTagValuesV2Response { tag_values, metrics }), expected);
}

#[test]
fn labels_keep_their_type_also_if_they_are_empty() {
    let labels = vec![
        attribute("string", ""),
        attribute("bool", false),
        attribute("int", -9_007_199_254_740_993),
        attribute("zero", 0),
        attribute("double", 512.0),
        attribute("nan", f64::NAN),
        KeyValue { value: Some(AnyValue::default()), ..KeyValue::default() },
        KeyValue { key: "none".into(), ..KeyValue::default() },
    ];
    let response = QueryInstantResponse {
        series: vec![InstantSeries { labels, value: 0.0 }],
        ..QueryInstantResponse::default()
    };

    let expected = [
        r#"{"series":[{"labels":[{"key":"string","value":{"stringValue":""}},"#,
        r#"{"key":"bool","value":{"boolValue":false}},{"key":"int","value":{"intValue":"-9007199254740993"}},"#,
        r#"{"key":"zero","value":{"intValue":"0"}},{"key":"double","value":{"doubleValue":512.0}},"#,
        r#"{"key":"nan","value":{"doubleValue":"NaN"}},{"value":{}},{"key":"none"}],"value":0.0}],"metrics":{}}"#,
    ];
    assert_eq!(json(response), expected.concat());
}

fn margins() -> Vec<Vec<Margin>> {
    let bounded = Margin { low: 0.0, high: 2.5, support: Support::Enough };
    let unbounded = Margin { low: f64::NEG_INFINITY, high: f64::INFINITY, support: Support::Few };
    vec![vec![bounded, unbounded]]
}

#[test]
fn a_range_has_its_margins_estimate_and_units() {
    let samples = [(0, 0.0), (1000, f64::INFINITY), (2000, f64::NEG_INFINITY)];
    let series = TimeSeries {
        labels: vec![attribute("p", 0.5)],
        samples: samples.map(|(timestamp_ms, value)| Sample { value, timestamp_ms }).to_vec(),
        exemplars: vec![Exemplar { labels: Vec::new(), value: f64::NAN, timestamp_ms: 0 }],
    };
    let response = QueryRangeResponse {
        series: vec![series, TimeSeries::default()],
        metrics: None,
        status: PartialStatus::Partial.into(),
        message: "sampled".into(),
        step: 1_000_000_000,
    };
    let remarks = Remarks {
        only_sampled: true,
        estimate: Some(Estimate {
            one_in: 4,
            sender_weight: None,
            margin: Some(0.25),
            lacks_large_traces: false,
        }),
        margins: margins(),
        units: Some(Units { values: Unit::Spans, buckets: Some(Unit::Seconds) }),
        ..suggestion()
    };

    let expected = [
        r#"{"series":[{"labels":[{"key":"p","value":{"doubleValue":0.5}}],"#,
        r#""samples":[{"timestampMs":"0","value":0.0,"low":0.0,"high":2.5},"#,
        r#"{"timestampMs":"1000","value":"Infinity","tooFew":true},{"timestampMs":"2000","value":"-Infinity"}],"#,
        r#""exemplars":[{"labels":[],"value":"NaN","timestampMs":"0"}]},{"labels":[],"samples":[]}],"#,
        r#""step":"1000000000","metrics":{},"status":"PARTIAL","message":"sampled","#,
        SUGGESTION,
        r#","onlySampled":true,"estimate":{"oneIn":4,"margin":0.25},"unit":"spans","bucketUnit":"seconds"}"#,
    ];
    assert_eq!(json_with(response, &remarks), expected.concat());
}

#[test]
fn instant_series_have_one_margin_each() {
    let series = [1.5, 2.0, 3.0].map(|value| InstantSeries { labels: Vec::new(), value }).to_vec();
    let response = QueryInstantResponse { series, ..QueryInstantResponse::default() };

    for (values, name) in [(Unit::Number, "number"), (Unit::SpansPerSecond, "spansPerSecond")] {
        let units = Some(Units { values, buckets: None });
        let remarks = Remarks { margins: margins(), units, ..Remarks::default() };

        let expected = [
            r#"{"series":[{"labels":[],"value":1.5,"low":0.0,"high":2.5},"#,
            r#"{"labels":[],"value":2.0,"tooFew":true},{"labels":[],"value":3.0}],"metrics":{},"unit":""#,
            name,
            r#""}"#,
        ];
        assert_eq!(json_with(response.clone(), &remarks), expected.concat());
    }
}
