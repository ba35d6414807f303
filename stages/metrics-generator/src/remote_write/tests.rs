use axum::Router;
use axum::routing::post;
use http::{StatusCode, header};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use vivace_model::{HistogramKind, TraceId, UnixNanos};

use super::fake_receiver::{FakeReceiver, Fault, Labels, Stored, StoredValue};
use super::*;
use crate::config::Config;
use crate::histogram::{Histogram, HistogramLayout};
use crate::series::{Exemplar, Metric, MetricType, Series, SeriesSink, SeriesValue};
use crate::weight::Weight;

static CALLS: Metric<'static> = Metric { name: "calls", metric_type: MetricType::Counter, help: "Calls" };
static LATENCY: Metric<'static> =
    Metric { name: "latency", metric_type: MetricType::Histogram, help: "Latency" };
const TICK: Tick = Tick { at: UnixNanos::from_secs(1000), interval: Duration::from_secs(15) };
const STARTED: UnixNanos = UnixNanos(985_001_000_000);

fn config() -> Config {
    Config {
        remote_write_url: vec!["http://receiver".into()],
        external_labels: vec!["cluster=eu-1".into()],
        ..Config::default()
    }
}

fn remote_write(receiver: &Arc<FakeReceiver>) -> RemoteWrite {
    let receiver = Arc::clone(receiver);
    RemoteWrite::with_receiver(config().targets(false).remove(0), receiver, &RemoteWriteMetrics::default())
}

fn calls<'a>(labels: &'a [(&'a str, &'a str)], value: f64) -> Series<'a> {
    Series {
        metric: &CALLS,
        suffix: "_total",
        labels,
        le: None,
        value: SeriesValue::Number(value),
        started: Some(STARTED),
        is_new: false,
        exemplar: None,
    }
}

async fn send_for(remote_write: &RemoteWrite, tenant: &str, headers: &[(&str, &str)], series: &[Series<'_>]) {
    let mut rest = series.iter();
    let mut next_batch = |batch: &mut Batch| {
        while !batch.is_full() {
            let Some(series) = rest.next() else { return false };
            batch.add(series);
        }
        true
    };
    let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), Secret::from((*value).to_owned())));
    let origin = Origin {
        slot: 3,
        tenant: &tenant.parse().unwrap(),
        headers: &headers.collect(),
        trace_id_label: "traceID",
    };
    remote_write.send(&origin, TICK, &mut next_batch).await;
}

async fn send(remote_write: &RemoteWrite, series: &[Series<'_>]) {
    send_for(remote_write, TenantId::DEFAULT, &[], series).await;
}

/// The samples of the only series with this label.
fn only(receiver: &FakeReceiver, name: &str, service: &str) -> (Labels, Vec<Stored>) {
    let mut found = receiver.series(name, &[("service", service)]);
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

#[tokio::test]
async fn a_label_tells_tenants_apart() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let target = config().targets(true).remove(0);
    let remote_write =
        RemoteWrite::with_receiver(target, Arc::clone(&receiver) as _, &RemoteWriteMetrics::default());
    for (tenant, value) in [("shop", 1.0), ("bank", 2.0)] {
        send_for(&remote_write, tenant, &[], &[calls(&[("service", "a")], value)]).await;
        let found = receiver.series("calls_total", &[("service", "a"), ("tenant", tenant)]);
        assert_eq!(found.len(), 1, "{found:?}");
    }

    // The dimensions of spans can neither replace it, nor each other.
    let series = [calls(&[("tenant", "bank")], 3.0), calls(&[("exported_tenant", "bank")], 4.0)];
    send_for(&remote_write, "shop", &[], &series).await;
    for name in ["exported_tenant", "exported_exported_tenant"] {
        assert_eq!(receiver.series("calls_total", &[("tenant", "shop"), (name, "bank")]).len(), 1, "{name}");
    }
    assert_eq!(receiver.series("calls_total", &[("tenant", "bank")]).len(), 1);
}

#[tokio::test]
async fn samples_arrive_in_both_versions() {
    let trace_id = TraceId::from_bytes([7; 16]);
    let layout = HistogramLayout::new(HistogramKind::Native, &[]);
    let mut histogram = Histogram::default();
    for nanos in [0, 1_000_000_000, 1_000_000_001, 30_000_000_000] {
        histogram.observe(&layout, nanos, Weight::ONE, trace_id, TICK.at);
    }
    let native = SeriesValue::Histogram(histogram.native(&layout).unwrap());
    let exemplar = Some(Exemplar { trace_id, value: 0.5, at: UnixNanos::from_secs(999) });
    let labels = [("service", "a"), ("cluster", "own"), ("empty", "")];
    let series = [
        Series { is_new: true, exemplar, ..calls(&labels, 5.0) },
        Series { value: SeriesValue::Ended, ..calls(&[("service", "b")], 0.0) },
        Series {
            metric: &LATENCY,
            suffix: "",
            value: native,
            is_new: true,
            ..calls(&[("service", "a")], 0.0)
        },
        Series { suffix: "_bucket", le: Some("+Inf"), ..calls(&[("service", "a")], 4.0) },
    ];
    for (protocol, started) in [(Protocol::V1, 0), (Protocol::V2, 985_001)] {
        let receiver = FakeReceiver::new(protocol);
        send(&remote_write(&receiver), &series).await;

        let (labels, samples) = only(&receiver, "calls_total", "a");
        let expected = [
            ("__metrics_gen_instance", "slot-3"),
            ("__name__", "calls_total"),
            ("cluster", "own"),
            ("service", "a"),
        ];
        assert_eq!(labels, Labels::from(expected.map(|(name, value)| (name.to_owned(), value.to_owned()))));
        let zero = Stored { at: 985_001, started: 0, value: StoredValue::Number(0.0) };
        assert_eq!(samples, [zero, Stored { at: 1_000_000, started, value: StoredValue::Number(5.0) }]);
        assert_eq!(receiver.exemplars(), [(format!("traceID={trace_id}"), 0.5)]);

        let (labels, samples) = only(&receiver, "calls_total", "b");
        assert_eq!(labels["cluster"], "eu-1");
        assert_eq!(samples, [Stored { at: 1_000_000, started: 0, value: StoredValue::Stale }]);
        assert_eq!(only(&receiver, "calls_bucket", "a").0["le"], "+Inf");

        let (_, samples) = only(&receiver, "latency", "a");
        let [Stored { value: StoredValue::Histogram(zero), .. }, Stored { value, .. }] = samples.as_slice()
        else {
            panic!("{samples:?}");
        };
        let StoredValue::Histogram(latency) = value else { panic!("{value:?}") };
        assert_eq!((zero.count(), latency.count(), latency.schema), (0.0, 4.0, 3));
        assert_eq!(latency.buckets(), BTreeMap::from([(0, 1.0), (1, 1.0), (40, 1.0)]));
        assert!((latency.sum - 32.000_000_001).abs() < 1e-12, "{latency:?}");
    }
}

#[tokio::test]
async fn a_tick_that_is_sent_again_changes_nothing() {
    for protocol in [Protocol::V1, Protocol::V2] {
        let receiver = FakeReceiver::new(protocol);
        let series = [
            Series { is_new: true, ..calls(&[("service", "a")], 5.0) },
            Series { value: SeriesValue::Ended, ..calls(&[("service", "b")], 0.0) },
            calls(&[("service", "c")], 6.0),
        ];
        send(&remote_write(&receiver), &series).await;
        let before = receiver.series("calls_total", &[]);
        let restarted = remote_write(&receiver);
        send(&restarted, &series).await;
        assert_eq!(receiver.series("calls_total", &[]), before);
        assert_eq!(restarted.metrics.refused_samples.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn samples_wait_while_the_receiver_is_down() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let remote_write = remote_write(&receiver);
    receiver.set_down(true);
    let series = [Series { is_new: true, ..calls(&[("service", "a")], 5.0) }];
    let up = async {
        sleep(Duration::from_secs(3600)).await;
        assert_eq!(remote_write.metrics.up.get(), 0);
        receiver.fail(Fault::LostAnswer);
        receiver.set_down(false);
    };
    tokio::join!(send(&remote_write, &series), up);
    assert_eq!(receiver.increase("calls_total", &[]), 5.0);
    assert_eq!(remote_write.metrics.up.get(), 1);
    let attempts = remote_write.metrics.retries.get();
    assert!((360..500).contains(&attempts), "{attempts} attempts in an hour");
    assert!(receiver.requests()[1].contains_key("retry-attempt"));
}

#[tokio::test(start_paused = true)]
async fn a_receiver_can_ask_for_a_pause() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let headers = [(header::RETRY_AFTER, HeaderValue::from(120))].into_iter().collect();
    let busy = WriteResponse { status: StatusCode::TOO_MANY_REQUESTS, headers, text: "busy".into() };
    receiver.fail(Fault::WriteResponse(busy));
    let started = Instant::now();
    send(&remote_write(&receiver), &[calls(&[("service", "a")], 5.0)]).await;
    assert_eq!(started.elapsed().as_secs(), 120);
    assert_eq!(receiver.series("calls_total", &[]).len(), 1);
}

#[tokio::test]
async fn a_bad_sample_takes_no_good_ones_with_it() {
    for protocol in [Protocol::V1, Protocol::V2] {
        let receiver = FakeReceiver::new(protocol);
        let remote_write = remote_write(&receiver);
        send(&remote_write, &[calls(&[("service", "77")], 9.0)]).await;
        let services: Vec<_> = (0..1000).map(|number| number.to_string()).collect();
        let labels: Vec<_> = services.iter().map(|service| [("service", service.as_str())]).collect();
        let series: Vec<_> = labels.iter().map(|labels| calls(labels, 1.0)).collect();
        send(&remote_write, &series).await;
        assert_eq!(remote_write.metrics.refused_samples.get(), 1);
        assert_eq!(remote_write.metrics.samples.get(), 1000);
        let found = receiver.series("calls_total", &[]);
        let written = found.iter().filter(|(_, samples)| samples.len() == 1).count();
        assert_eq!(written, 1000);
    }
}

#[tokio::test]
async fn requests_have_a_limited_size() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let services: Vec<_> = (0..5000).map(|number| number.to_string()).collect();
    let labels: Vec<_> = services.iter().map(|service| [("service", service.as_str())]).collect();
    let series: Vec<_> = labels.iter().map(|labels| calls(labels, 1.0)).collect();
    send(&remote_write(&receiver), &series).await;
    assert_eq!(receiver.series("calls_total", &[]).len(), 5000);
    assert_eq!(receiver.requests().len(), 3);
}

#[tokio::test]
async fn requests_name_their_tenant() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let target = config().targets(true).remove(0);
    let shared = Arc::clone(&receiver);
    let remote_write = RemoteWrite::with_receiver(target, shared, &RemoteWriteMetrics::default());
    let series = [calls(&[], 1.0)];
    send_for(&remote_write, "a", &[], &series).await;
    send_for(&remote_write, "b", &[("X-Scope-OrgID", "other"), ("x-key", "1")], &series).await;
    send_for(&remote_write, "c", &[("not a name", "1")], &series).await;
    let tenants: Vec<_> =
        receiver.requests().iter().map(|headers| headers[TenantId::HEADER].clone()).collect();
    assert_eq!(tenants, ["a", "other"]);
    assert_eq!(remote_write.metrics.refused_samples.get(), 1, "nobody knows where to send that of c");
}

#[tokio::test]
async fn requests_reach_a_server() {
    let receiver = FakeReceiver::new(Protocol::V2);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/api/v1/write", listener.local_addr().unwrap());
    let shared = Arc::clone(&receiver);
    let write = move |headers: HeaderMap, body: Bytes| async move {
        let answer = shared.post(headers, body).await.unwrap();
        (answer.status, answer.headers, answer.text)
    };
    let router = Router::new().route("/api/v1/write", post(write));
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { axum::serve(listener, router).await.unwrap() });
    let config = Config {
        remote_write_url: vec![url],
        remote_write_username: "user".into(),
        remote_write_password: Secret::from("password".to_owned()),
        ..config()
    };
    let target = config.targets(false).remove(0);
    let remote_write = RemoteWrite::new(target, &RemoteWriteMetrics::default()).unwrap();
    send(&remote_write, &[calls(&[("service", "a")], 5.0)]).await;
    assert_eq!(only(&receiver, "calls_total", "a").1.len(), 1);
    let requests = receiver.requests();
    assert_eq!(requests[0][header::AUTHORIZATION], "Basic dXNlcjpwYXNzd29yZA==");
    assert!(requests[0][header::USER_AGENT].to_str().unwrap().starts_with("vivace/"));
    tasks.shutdown().await;
}
