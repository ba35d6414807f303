//! Blocks are plain Parquet: DuckDB, pyarrow, polars and pandas read many of them as one table and find the same spans,
//! and what `docs/guides/sql.md` shows works.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use serde::Deserialize;
use vivace_integration_tests::{
    Acknowledged, Sender, Vivace, VivaceOptions, all_stored_once, bounded, run_python,
};
use vivace_sample::{Options, Shop};
use vivace_testkit::attribute;

const TEST_LIMIT: Duration = Duration::from_secs(180);
const PARTITIONS: u32 = 2;
/// Requests of each round: as many as make blocks with strings that hardly repeat.
const REQUESTS: usize = 150;
/// One in this many spans has the attributes that the test looks for.
const KEYS_ONE_IN: usize = 3;
const SLOWEST: usize = 5;

/// What a reader found.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
struct Counts {
    spans: usize,
    traces: usize,
    services: BTreeMap<String, usize>,
    /// Spans whose parent is of another service.
    calls: usize,
    /// The longest durations.
    slowest: Vec<i64>,
    /// Spans that have an attribute, by its key.
    keys: BTreeMap<String, usize>,
}

/// Ids of a trace and of a span in it.
type SpanKey = (Vec<u8>, Vec<u8>);

/// What was sent of a span.
struct SentSpan {
    service: Option<String>,
    parent: SpanKey,
    nanos: i64,
}

/// What was sent.
#[derive(Default)]
struct Sent {
    spans: HashMap<SpanKey, SentSpan>,
    keys: BTreeMap<String, usize>,
}

impl Sent {
    /// Notes the spans of a request, to which it adds attributes of that value. Of two keys that differ only in case
    /// the rarer one is looked for.
    fn note(&mut self, request: &mut ExportTraceServiceRequest, value: &Value) {
        for group in &mut request.resource_spans {
            let service = service(group);
            for span in group.scope_spans.iter_mut().flat_map(|scoped| &mut scoped.spans) {
                add(span, "userId", value);
                if self.spans.len().is_multiple_of(KEYS_ONE_IN) {
                    for key in ["code", "userid"] {
                        add(span, key, value);
                        *self.keys.entry(key.to_owned()).or_default() += 1;
                    }
                }
                let nanos = span.end_time_unix_nano - span.start_time_unix_nano;
                let parent = (span.trace_id.clone(), span.parent_span_id.clone());
                let sent = SentSpan { service: service.clone(), parent, nanos: nanos.cast_signed() };
                self.spans.insert((span.trace_id.clone(), span.span_id.clone()), sent);
            }
        }
    }

    fn counts(&self) -> Counts {
        let mut counts = Counts { spans: self.spans.len(), keys: self.keys.clone(), ..Counts::default() };
        let mut traces: Vec<_> = self.spans.keys().map(|(trace, _)| trace).collect();
        traces.sort_unstable();
        traces.dedup();
        counts.traces = traces.len();
        for SentSpan { service, parent, nanos } in self.spans.values() {
            counts.slowest.push(*nanos);
            let Some(service) = service else { continue };
            *counts.services.entry(service.clone()).or_default() += 1;
            let caller = self.spans.get(parent).and_then(|caller| caller.service.as_ref());
            counts.calls += usize::from(caller.is_some_and(|caller| caller != service));
        }
        counts.slowest.sort_unstable_by(|a, b| b.cmp(a));
        counts.slowest.truncate(SLOWEST);
        counts
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, DuckDB, pyarrow, polars and pandas"]
async fn readers_of_parquet_find_the_spans_of_the_blocks() {
    bounded(TEST_LIMIT, async {
        let options = VivaceOptions::embedded().partitions(PARTITIONS).blocks_every(Duration::from_secs(1));
        // A merged block would have the columns of all rounds.
        let options = options.set("VIVACE_COMPACTOR_INPUTS_MIN", "32");
        let mut vivace = Vivace::start(options).await.expect("vivace starts");
        let noted = Arc::new(Acknowledged::default());
        let mut sender = Sender::new(&vivace.otlp_grpc(), &noted).expect("an address");
        let mut shop = Shop::new(Options::default());
        let mut sent = Sent::default();
        let store = vivace.store().expect("a store");
        // Each round makes blocks of its own, in which the keys have another type. Those of the last have no names of
        // services, so no column for them.
        let values = [
            Value::StringValue("7".into()),
            Value::IntValue(7),
            Value::DoubleValue(7.5),
            Value::BoolValue(true),
            Value::BytesValue(vec![1, 254]),
        ];
        for value in &values {
            for _ in 0..REQUESTS {
                let mut request = shop.next_request();
                if matches!(value, Value::BytesValue(_)) {
                    remove_service_names(&mut request);
                }
                sent.note(&mut request, value);
                sender.send(request).await.expect("acknowledged");
            }
            all_stored_once(&store, &noted, PARTITIONS as usize).await.expect("stored once");
        }
        vivace.sigterm().await.expect("it stops well");

        let folder = vivace.storage_folder();
        assert!(folder.join("blocks/README.txt").is_file(), "a README says how to read the folder");
        let lists = [
            ("blocks --duckdb", "spans.sql"),
            ("blocks --duckdb --tenant nobody", "no_spans.sql"),
            ("blocks --files", "blocks.txt"),
        ];
        for (command, file) in lists {
            let output = vivace.operate(&command.split(' ').collect::<Vec<_>>()).await.expect("it runs");
            assert!(output.status.success());
            std::fs::write(folder.join(file), output.stdout).expect("there is room");
        }
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guides/sql.md");
        let printed = run_python("read_blocks.py", &[folder.to_str().expect("a plain path"), page]).await;
        let printed = printed.expect("the script counts");
        let found: BTreeMap<String, Counts> = serde_json::from_str(&printed).expect("the script prints JSON");
        assert_eq!(found.keys().collect::<Vec<_>>(), ["duckdb", "pandas", "polars", "pyarrow"]);
        let sent = sent.counts();
        for (reader, counts) in found {
            assert_eq!(counts, sent, "{reader}");
        }
    })
    .await;
}

fn add(span: &mut Span, key: &str, value: &Value) {
    span.attributes.push(attribute(key, value));
}

fn remove_service_names(request: &mut ExportTraceServiceRequest) {
    for resource in request.resource_spans.iter_mut().filter_map(|group| group.resource.as_mut()) {
        resource.attributes.retain(|pair| pair.key != "service.name");
    }
}

fn service(group: &ResourceSpans) -> Option<String> {
    let attributes = group.resource.iter().flat_map(|resource| &resource.attributes);
    let name =
        attributes.filter(|pair| pair.key == "service.name").find_map(|pair| pair.value.clone()?.value);
    match name {
        Some(Value::StringValue(name)) => Some(name),
        None => None,
        other => panic!("a service's name is text, not {other:?}"),
    }
}
