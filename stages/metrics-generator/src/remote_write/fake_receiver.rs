//! A receiver in memory, for tests. It is as strict as the specifications of remote write, and keeps samples as
//! Prometheus does.
//! Source: <https://prometheus.io/docs/specs/prw/remote_write_spec_2_0/>.

mod messages;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use parking_lot::Mutex;
use prost::Message;
use vivace_model::TenantId;

use self::messages::{Exemplar, Histogram, Label, RequestV2, TimeSeries, WriteRequest};
use super::Receiver;
use super::answer::{EXEMPLARS_WRITTEN, HISTOGRAMS_WRITTEN, SAMPLES_WRITTEN, WriteResponse};
use super::encode::STALE_BITS;
use super::protocol::Protocol;

/// Labels of a series. If the request names a tenant, that is one, too: [`TenantId::HEADER`].
pub(crate) type Labels = BTreeMap<String, String>;

/// Keeps all samples that it is sent.
#[derive(Debug)]
pub(crate) struct FakeReceiver {
    /// The newest version that it knows.
    protocol: Protocol,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    series: BTreeMap<Labels, Vec<Stored>>,
    exemplars: Vec<Exemplar>,
    /// What happens to the next requests.
    faults: VecDeque<Fault>,
    is_down: bool,
    /// The tenant whose requests are too many.
    limited: Option<TenantId>,
    /// The headers of all requests.
    requests: Vec<HeaderMap>,
}

/// A sample that was written.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Stored {
    /// Milliseconds.
    pub(crate) at: i64,
    /// Milliseconds; 0 if the sender did not say it.
    pub(crate) started: i64,
    pub(crate) value: StoredValue,
}

/// The value of a sample.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StoredValue {
    Number(f64),
    Histogram(Histogram),
    Stale,
}

/// What goes wrong with a request.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Its samples are written, but there is no answer.
    LostAnswer,
    /// Nothing is written, and this is the answer.
    WriteResponse(WriteResponse),
}

impl FakeReceiver {
    /// An empty receiver that knows this version, and those before it.
    pub(crate) fn new(protocol: Protocol) -> Arc<Self> {
        Arc::new(Self { protocol, state: Mutex::default() })
    }

    /// While it is down, nobody reaches it.
    pub(crate) fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// From now on all requests of this tenant are too many, and none of others.
    pub(crate) fn limit(&self, tenant: Option<TenantId>) {
        self.state.lock().limited = tenant;
    }

    /// Lets the next request fail; several faults happen one after the other.
    pub(crate) fn fail(&self, fault: Fault) {
        self.state.lock().faults.push_back(fault);
    }

    /// The headers of all requests so far, also of those that failed.
    pub(crate) fn requests(&self) -> Vec<HeaderMap> {
        self.state.lock().requests.clone()
    }

    /// The first label of each exemplar, and its value.
    pub(crate) fn exemplars(&self) -> Vec<(String, f64)> {
        let exemplars = &self.state.lock().exemplars;
        let label = |label: &Label| format!("{}={}", label.name, label.value);
        exemplars.iter().map(|exemplar| (label(&exemplar.labels[0]), exemplar.value)).collect()
    }

    /// The samples of all series of this name that have these labels.
    pub(crate) fn series(&self, name: &str, labels: &[(&str, &str)]) -> Vec<(Labels, Vec<Stored>)> {
        let matches = |series: &Labels| {
            let has = |(name, value): &(&str, &str)| series.get(*name).is_some_and(|found| found == value);
            has(&("__name__", name)) && labels.iter().all(has)
        };
        let state = self.state.lock();
        let found = state.series.iter().filter(|(labels, _)| matches(labels));
        found.map(|(labels, samples)| (labels.clone(), samples.clone())).collect()
    }

    /// By how much these series grew together from their first samples on: PromQL's `sum(increase())` over all time. A
    /// native histogram grows by its count.
    pub(crate) fn increase(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let number = |sample: &Stored| match &sample.value {
            StoredValue::Number(number) => Some(*number),
            StoredValue::Histogram(histogram) => Some(histogram.count()),
            StoredValue::Stale => None,
        };
        let increase = |samples: &[Stored]| -> f64 {
            let numbers: Vec<_> = samples.iter().filter_map(number).collect();
            // What is below the value before was reset to zero in between.
            let step = |pair: &[f64]| if pair[1] < pair[0] { pair[1] } else { pair[1] - pair[0] };
            numbers.windows(2).map(step).sum()
        };
        self.series(name, labels).iter().map(|(_, samples)| increase(samples)).sum()
    }

    /// Writes what can be written.
    fn receive(&self, headers: &HeaderMap, body: &[u8]) -> WriteResponse {
        let header = |name: &str| headers.get(name).map_or("", |value| value.to_str().unwrap());
        assert_eq!(header("content-encoding"), "snappy");
        let message = snap::raw::Decoder::new().decompress_vec(body).unwrap();
        assert!(message.len() <= 32 << 20, "Prometheus reads no more");
        let protocol = match (header("content-type"), header("x-prometheus-remote-write-version")) {
            ("application/x-protobuf", "0.1.0") => Protocol::V1,
            ("application/x-protobuf;proto=io.prometheus.write.v2.Request", "2.0.0") => Protocol::V2,
            other => panic!("no such version: {other:?}"),
        };
        let request = match (protocol, self.protocol) {
            (Protocol::V2, Protocol::V2) => RequestV2::decode(&*message).unwrap().resolved(),
            // An old receiver ignores fields that it does not know.
            (Protocol::V1, _) | (Protocol::V2, Protocol::V1) => WriteRequest::decode(&*message).unwrap(),
        };
        let mut state = self.state.lock();
        let before = (protocol == Protocol::V1).then(|| state.series.clone());
        let (mut samples, mut histograms, mut exemplars, mut errors) = (0, 0, 0, Vec::new());
        for series in request.timeseries {
            let labels = checked_labels(&series, header(TenantId::HEADER));
            let stored = state.series.entry(labels).or_default();
            for sample in stored_samples(&series) {
                match append(stored, sample) {
                    Ok(()) if series.histograms.is_empty() => samples += 1,
                    Ok(()) => histograms += 1,
                    Err(error) => errors.push(error),
                }
            }
            exemplars += series.exemplars.len();
            state.exemplars.extend(series.exemplars);
        }
        if let Some(before) = before.filter(|_| !errors.is_empty()) {
            state.series = before;
        }
        let status = if errors.is_empty() { StatusCode::NO_CONTENT } else { StatusCode::BAD_REQUEST };
        let written =
            [(SAMPLES_WRITTEN, samples), (HISTOGRAMS_WRITTEN, histograms), (EXEMPLARS_WRITTEN, exemplars)];
        let written = written.map(|(name, count)| (HeaderName::from_static(name), HeaderValue::from(count)));
        let knows_both = protocol == Protocol::V2 && self.protocol == Protocol::V2;
        let headers = if knows_both { written.into_iter().collect() } else { HeaderMap::new() };
        WriteResponse { status, headers, text: errors.join("\n") }
    }
}

#[async_trait]
impl Receiver for FakeReceiver {
    async fn post(
        &self,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<WriteResponse, Box<dyn Error + Send + Sync>> {
        let fault = {
            let mut state = self.state.lock();
            state.requests.push(headers.clone());
            if state.is_down {
                return Err("connection refused".into());
            }
            let tenant = headers.get(TenantId::HEADER).and_then(|tenant| tenant.to_str().ok());
            if state.limited.as_ref().is_some_and(|limited| Some(limited.as_str()) == tenant) {
                let (status, text) = (StatusCode::TOO_MANY_REQUESTS, "rate limit".to_owned());
                return Ok(WriteResponse { status, headers: HeaderMap::new(), text });
            }
            state.faults.pop_front()
        };
        match fault {
            Some(Fault::WriteResponse(answer)) => Ok(answer),
            Some(Fault::LostAnswer) => {
                self.receive(&headers, &body);
                Err("connection reset".into())
            }
            None => Ok(self.receive(&headers, &body)),
        }
    }
}

/// The labels of a series, as senders must form them.
fn checked_labels(series: &TimeSeries, tenant: &str) -> Labels {
    let names: Vec<_> = series.labels.iter().map(|label| label.name.as_str()).collect();
    assert!(names.is_sorted_by(|one, other| one < other), "labels are sorted, each is there once: {names:?}");
    assert!(names.contains(&"__name__"), "{names:?}");
    let is_full = |text: &String| !text.is_empty();
    assert!(series.labels.iter().all(|label| is_full(&label.name) && is_full(&label.value)), "{names:?}");
    let labels = series.labels.iter().map(|label| (label.name.clone(), label.value.clone()));
    let tenant = (!tenant.is_empty()).then(|| (TenantId::HEADER.to_owned(), tenant.to_owned()));
    labels.chain(tenant).collect()
}

fn stored_samples(series: &TimeSeries) -> Vec<Stored> {
    let samples = series.samples.iter().map(|sample| Stored {
        at: sample.timestamp,
        started: sample.start_timestamp,
        value: if sample.value.to_bits() == STALE_BITS {
            StoredValue::Stale
        } else {
            StoredValue::Number(sample.value)
        },
    });
    let histograms = series.histograms.iter().map(|histogram| Stored {
        at: histogram.timestamp,
        started: histogram.start_timestamp,
        value: StoredValue::Histogram(histogram.clone()),
    });
    samples.chain(histograms).collect()
}

/// Prometheus takes a sample that is newer than all of its series, or equal to the newest.
fn append(stored: &mut Vec<Stored>, sample: Stored) -> Result<(), String> {
    assert!(sample.at > 0 && sample.started <= sample.at, "{sample:?}");
    match stored.last() {
        Some(newest) if newest.at > sample.at => Err(format!("out of order sample: {sample:?}")),
        Some(newest) if newest.at == sample.at && newest.value == sample.value => Ok(()),
        Some(newest) if newest.at == sample.at => Err(format!("duplicate sample for timestamp: {sample:?}")),
        _ => {
            stored.push(sample);
            Ok(())
        }
    }
}

impl Histogram {
    /// Spans counted. Fails the test if the buckets have another number of them.
    pub(crate) fn count(&self) -> f64 {
        let count = self.count_float.or(self.count_int.map(|count| count as f64)).unwrap();
        let zero = self.zero_count_float.or(self.zero_count_int.map(|count| count as f64)).unwrap();
        let buckets = self.buckets();
        assert!((buckets.values().sum::<f64>() + zero - count).abs() < 1e-6, "{self:?}");
        count
    }

    /// The count of each bucket.
    pub(crate) fn buckets(&self) -> BTreeMap<i32, f64> {
        let mut count = 0;
        let whole = self.positive_deltas.iter().map(|delta| {
            count += delta;
            count as f64
        });
        let counts: Vec<_> = whole.chain(self.positive_counts.iter().copied()).collect();
        let mut next = 0;
        let mut numbers = Vec::new();
        for span in &self.positive_spans {
            next += span.offset;
            numbers.extend(next..next + span.length as i32);
            next += span.length as i32;
        }
        assert_eq!(numbers.len(), counts.len(), "{self:?}");
        numbers.into_iter().zip(counts).collect()
    }
}
