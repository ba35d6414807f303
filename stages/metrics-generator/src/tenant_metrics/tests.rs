use vivace_model::{DimensionMapping, HistogramKind, Processor, SpanMetricsSettings};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::Span;
use vivace_testkit::attribute;

use super::*;
use crate::spans::read_record;
use crate::testing::{Lines, record, span};

const SHOP: [(&str, &str); 4] = [
    ("service.name", "shop"),
    ("service.namespace", "eu"),
    ("service.instance.id", "pod-1"),
    ("k8s.node.name", "node-1"),
];

/// The metrics of a tenant. Ticks come every 15 s.
struct World {
    metrics: TenantMetrics,
    now: u64,
}

/// Settings with some processors, and buckets up to 0.1 s and 1 s.
fn settings(processors: &[Processor]) -> GeneratorSettings {
    let mut settings =
        GeneratorSettings { processors: processors.iter().copied().collect(), ..Default::default() };
    settings.processor.span_metrics.histogram_buckets = vec![0.1, 1.0];
    settings
}

impl World {
    fn new(settings: GeneratorSettings) -> Self {
        Self { metrics: TenantMetrics::new(settings.into()), now: 3000 }
    }

    fn span_metrics(change: impl FnOnce(&mut SpanMetricsSettings)) -> Self {
        let mut settings = settings(&[Processor::SpanMetricsCount]);
        change(&mut settings.processor.span_metrics);
        Self::new(settings)
    }

    fn fold(&mut self, spans: Vec<Span>) {
        let at = UnixNanos::from_secs(self.now);
        read_record(&record(&SHOP, spans), &mut |span| self.metrics.fold(span, at));
    }

    fn advance(&mut self) {
        self.now += 15;
        self.metrics.advance(Tick { at: UnixNanos::from_secs(self.now), interval: Duration::from_secs(15) });
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Lines::default();
        assert_eq!(self.metrics.write(Cursor::default(), &mut lines), None);
        lines.lines
    }

    fn tick(&mut self) -> Vec<String> {
        self.advance();
        let lines = self.lines();
        self.metrics.written();
        lines
    }

    fn stored_and_loaded(&self) -> Self {
        let json = serde_json::to_string(&self.metrics).unwrap();
        Self { metrics: serde_json::from_str(&json).unwrap(), now: self.now }
    }
}

#[test]
fn spans_are_counted_as_tempo_names_them() {
    let mut world = World::new(settings(&[Processor::SpanMetrics]));
    let failed = span(2, "GET", 500);
    let size = 2 * prost::Message::encoded_len(&failed);
    world.fold(vec![span(1, "GET", 100), failed]);
    let labels =
        r#"service="shop",span_name="GET",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_UNSET""#;
    let expected = [
        format!("traces_spanmetrics_calls_total{{{labels}}} 2 new"),
        format!("traces_spanmetrics_latency_bucket{{{labels},le=\"0.1\"}} 1 new"),
        format!("traces_spanmetrics_latency_bucket{{{labels},le=\"1\"}} 2 # 0.5 new"),
        format!("traces_spanmetrics_latency_bucket{{{labels},le=\"+Inf\"}} 2 new"),
        format!("traces_spanmetrics_latency_sum{{{labels}}} 0.6 new"),
        format!("traces_spanmetrics_latency_count{{{labels}}} 2 new"),
        format!("traces_spanmetrics_size_total{{{labels}}} {size} new"),
    ];
    assert_eq!(world.tick(), expected);
    assert_eq!(world.metrics.status().series, 7);
}

#[test]
fn attributes_become_labels() {
    let mut world = World::span_metrics(|settings| {
        settings.intrinsic_dimensions.span_kind = false;
        settings.intrinsic_dimensions.status_code = false;
        settings.dimensions =
            ["http.route", "http/route", "missing", "span.name", "job", "code"].map(String::from).into();
        settings.dimension_mappings = vec![DimensionMapping {
            name: "where".to_owned(),
            source_labels: ["service.namespace", "missing", "k8s.node.name"].map(String::from).into(),
            join: "/".to_owned(),
        }];
    });
    let attributes = vec![
        attribute("http.route", "/pay"),
        attribute("span.name", "x"),
        attribute("job", "nightly"),
        attribute("code", 200),
    ];
    world.fold(vec![Span { attributes, ..span(1, "GET", 1) }]);
    let labels =
        r#"service="shop",span_name="GET",__job="nightly",__span_name="x",code="200",http_route="/pay""#;
    let expected = format!(r#"traces_spanmetrics_calls_total{{{labels},where="eu/node-1"}} 1 new"#);
    assert_eq!(world.tick(), [expected]);
}

#[test]
fn of_attributes_with_one_label_the_first_that_a_span_has_counts() {
    let mut settings = settings(&[Processor::SpanMetricsCount, Processor::ServiceGraphsRequest]);
    let dimensions = ["http.method", "http_method", "http/method"].map(String::from);
    settings.processor.span_metrics.dimensions = dimensions.to_vec();
    settings.processor.service_graphs.dimensions = dimensions.to_vec();
    for (attributes, value) in [
        (vec![attribute("http_method", "PUT"), attribute("http/method", "POST")], "PUT"),
        (vec![attribute("http/method", "POST"), attribute("http.method", "GET")], "GET"),
    ] {
        let mut world = World::new(settings.clone());
        world.fold(vec![Span { attributes, ..span(1, "call", 1) }]);
        let lines = world.tick();
        assert!(lines[0].starts_with("traces_spanmetrics") && lines[1].starts_with("traces_service_graph"));
        for line in lines {
            let values: Vec<_> = line.split("http_method=\"").skip(1).collect();
            assert!(values.len() == 1 && values[0].starts_with(value), "{line}");
        }
    }
}

#[test]
fn target_info_keeps_attributes_that_are_named_as_its_own_labels() {
    let mut world = World::span_metrics(|settings| settings.enable_target_info = true);
    let resource = [("service.name", "shop"), ("job", "nightly"), ("instance", "a"), ("__name__", "x")];
    let at = UnixNanos::from_secs(world.now);
    read_record(&record(&resource, vec![span(1, "GET", 1)]), &mut |span| world.metrics.fold(span, at));
    assert_eq!(world.tick()[1], r#"traces_target_info{job="shop",__instance="a",__job="nightly"} 1"#);
}

#[test]
fn labels_in_another_order_are_the_same_series() {
    let with = |dimensions: [&str; 2]| {
        let mut settings = settings(&[Processor::SpanMetricsCount]);
        settings.processor.span_metrics.dimensions = dimensions.map(String::from).into();
        settings.processor.span_metrics.enable_target_info = true;
        settings
    };
    let mut world = World::new(with(["region", "zone"]));
    let (name, region, zone) = (("service.name", "shop"), ("region", "eu"), ("zone", "a"));
    for (dimensions, resource) in
        [(["region", "zone"], [name, region, zone]), (["zone", "region"], [zone, region, name])]
    {
        world.metrics.apply(with(dimensions).into());
        let at = UnixNanos::from_secs(world.now);
        read_record(&record(&resource, vec![span(1, "GET", 1)]), &mut |span| world.metrics.fold(span, at));
    }
    let lines = world.tick();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].ends_with("} 2 new") && lines[1].starts_with("traces_target_info"), "{lines:?}");
}

#[test]
fn resources_and_hosts_are_reported() {
    let mut settings = settings(&[Processor::SpanMetricsCount, Processor::HostInfo]);
    let span_metrics = &mut settings.processor.span_metrics;
    span_metrics.enable_target_info = true;
    span_metrics.intrinsic_dimensions.span_kind = false;
    span_metrics.intrinsic_dimensions.status_code = false;
    let mut world = World::new(settings);
    world.fold(vec![span(1, "GET", 1), span(2, "GET", 1)]);
    let expected = [
        r#"traces_spanmetrics_calls_total{service="shop",span_name="GET",job="eu/shop",instance="pod-1"} 2 new"#,
        r#"traces_target_info{job="eu/shop",instance="pod-1",k8s_node_name="node-1"} 1"#,
        r#"traces_host_info{grafana_host_id="node-1",host_source="k8s.node.name"} 1"#,
    ];
    assert_eq!(world.tick(), expected);
    let labels = world.metrics.status().labels;
    assert!(labels.contains(&LabelStatus { name: "job".to_owned(), values: 1 }), "{labels:?}");
}

#[test]
fn a_span_can_stand_for_several() {
    use Value::{DoubleValue, IntValue, StringValue};
    for (value, trace_state, calls) in [
        (DoubleValue(0.25), "", "4"),
        (DoubleValue(0.3), "", "3.333333"),
        (DoubleValue(0.001), "", "1000"),
        (DoubleValue(1.0), "", "1"),
        (DoubleValue(1.5), "", "1.5"),
        (IntValue(10), "", "10"),
        (IntValue(0), "", "1"),
        (DoubleValue(0.0), "", "1"),
        (DoubleValue(-0.25), "", "1"),
        (DoubleValue(1e-12), "", "1"),
        (DoubleValue(f64::NAN), "", "1"),
        (DoubleValue(f64::INFINITY), "", "1"),
        (StringValue("0.25".to_owned()), "", "1"),
        (DoubleValue(0.25), "ot=th:8", "2"),
        (DoubleValue(0.25), "ot=th:xyz", "4"),
    ] {
        let mut world = World::span_metrics(|settings| {
            settings.span_multiplier_key = "ratio".to_owned();
            settings.enable_tracestate_span_multiplier = true;
        });
        let attributes = vec![attribute("ratio", value.clone())];
        world.fold(vec![Span { attributes, trace_state: trace_state.to_owned(), ..span(1, "GET", 1) }]);
        let lines = world.tick();
        assert!(lines[0].ends_with(&format!("}} {calls} new")), "{value:?} {trace_state}: {lines:?}");
    }
}

#[test]
fn other_buckets_reset_the_histogram_and_nothing_else() {
    let mut world = World::new(settings(&[Processor::SpanMetrics]));
    world.fold(vec![span(1, "GET", 1)]);
    world.tick();
    let mut changed = settings(&[Processor::SpanMetrics]);
    changed.processor.span_metrics.histogram_buckets = vec![5.0];
    world.metrics.apply(changed.into());
    let names = |lines: Vec<String>| -> Vec<(String, String)> {
        let parts = lines.iter().map(|line| line.split_once('{').unwrap());
        parts.map(|(name, rest)| (name.to_owned(), rest.split_once("} ").unwrap().1.to_owned())).collect()
    };
    let of = |name: &str, value: &str| (format!("traces_spanmetrics_{name}"), value.to_owned());
    let idle = names(world.tick());
    assert_eq!(idle.len(), 2, "{idle:?}");
    assert_eq!(idle[0], of("calls_total", "1"));
    world.fold(vec![span(2, "GET", 1000)]);
    let lines = names(world.tick());
    assert_eq!(lines[0], of("calls_total", "2"));
    assert_eq!(lines[1], of("latency_bucket", "1 # 1 new"));
    assert_eq!(lines[4], of("latency_count", "1 new"));
}

#[test]
fn what_is_switched_off_ends() {
    let mut world = World::span_metrics(|_| ());
    world.fold(vec![span(1, "GET", 1)]);
    assert_eq!(world.tick().len(), 1);
    world.metrics.apply(settings(&[Processor::HostInfo]).into());
    world.fold(vec![span(2, "GET", 1)]);
    let lines = world.tick();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].ends_with(" ended"));
    assert_eq!(world.tick().len(), 1, "host info");
}

#[test]
fn a_longer_interval_leaves_ticks_out() {
    let interval = Duration::from_secs(60);
    let mut world = World::new(GeneratorSettings {
        collection_interval: interval,
        ..settings(&[Processor::SpanMetricsCount])
    });
    let mut written = Vec::new();
    for _ in 0..8 {
        world.fold(vec![span(1, "GET", 1)]);
        // A restart in between changes nothing.
        world = world.stored_and_loaded();
        written.extend(world.tick().into_iter().map(|line| (world.now, line.contains("} 4 new"))));
    }
    assert_eq!(written, [(3060, true), (3120, false)]);
}

#[test]
fn only_spans_of_about_now_count_if_that_is_set() {
    let slack = Duration::from_secs(2500);
    let mut world = World::new(GeneratorSettings {
        ingestion_time_range_slack: slack,
        ..settings(&[Processor::SpanMetricsCount])
    });
    let late = Span { end_time_unix_nano: 0, ..span(1, "late", 1) };
    let early = Span { end_time_unix_nano: 9_000_000_000_000, ..span(1, "early", 1) };
    world.fold(vec![late, early, span(3, "now", 1)]);
    assert_eq!(world.tick().len(), 1);
    assert_eq!(world.metrics.status().outside_slack, 2);
}

#[test]
fn changing_parts_of_names_are_replaced() {
    for (sanitization, series) in [
        (SpanNameSanitization::Disabled, 3),
        (SpanNameSanitization::DryRun, 3),
        (SpanNameSanitization::Enabled, 2),
    ] {
        let settings = settings(&[Processor::SpanMetricsCount]);
        let mut world = World::new(GeneratorSettings { span_name_sanitization: sanitization, ..settings });
        world.fold(["GET /1", "GET /2", "GET /3"].map(|name| span(1, name, 1)).into());
        assert_eq!(world.tick().len(), series, "{sanitization:?}");
        let patterns = usize::from(sanitization != SpanNameSanitization::Disabled);
        assert_eq!(world.metrics.status().span_name_patterns, patterns);
    }
}

#[test]
fn loading_a_stored_state_changes_no_sample() {
    let kind = HistogramKind::Both;
    let processors = [Processor::SpanMetrics, Processor::ServiceGraphs, Processor::HostInfo];
    let settings = GeneratorSettings { generate_native_histograms: kind, ..settings(&processors) };
    let mut world = World::new(settings.clone());
    let mut restarted = World::new(settings);
    for tick in 0..20_u8 {
        let spans =
            || (0..tick % 7).map(|id| span(id + 1, ["a", "b", "c"][usize::from(id) % 3], 7 << id)).collect();
        world.fold(spans());
        restarted.fold(spans());
        restarted = restarted.stored_and_loaded();
        world.advance();
        restarted.advance();
        let lines = world.lines();
        // As if the process ended before the receiver had acknowledged the tick.
        assert_eq!(restarted.stored_and_loaded().lines(), lines);
        assert_eq!(restarted.lines(), lines);
        world.metrics.written();
        restarted.metrics.written();
    }
}
