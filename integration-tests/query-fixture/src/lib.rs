//! A test fixture: a query-frontend with a real querier, blocks and ledger, a log in memory, and a scripted ingester.
//! The tests of the query-frontend and of the crates in `pipeline/insights/` ask it through its routes.
//! Its large functions return boxed futures, so that they are compiled once, and not for each test program.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]
#![allow(missing_docs, missing_debug_implementations, reason = "only tests use it")]

pub mod caller;
mod digests;
pub mod scripted;
pub mod status;
mod stopped_clock;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, StatusCode};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use prost::Message;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status};
use tower::ServiceExt;
use vivace_block::{BlockReader, ReaderConfig, write_block};
use vivace_doubles::log::{MemoryHandle, MemoryLog};
use vivace_ledger::{BlockMeta, Chain, EntryBody, PartitionState, Proposal, ViewKeeper};
use vivace_log::{NewRecord, Retention, SharedLog, TopicSpec};
use vivace_memory::Governor;
use vivace_model::block::BlockDescription;
use vivace_model::{
    BlockId, ByteSize, Clock, Limits, ManualClock, Offset, OffsetRange, Partition, Random, Sharding,
    TenantId, UnixNanos, partition_of,
};
use vivace_proto::internal::recent_server::Recent;
use vivace_proto::internal::{PartStream, QuerierService, RecentTracePart, RecentTraceRequest};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_proto::owners::Owner;
use vivace_proto::tempopb::Trace;
use vivace_querier::{Querier, RecentServices};
use vivace_query::{Config, Engine};
use vivace_query_frontend::{Dependencies, LlmMapping, Metrics};
// The unit tests of a crate have a second copy of its types, so they take these from here.
pub use vivace_query_frontend::{IncidentMetrics, IncidentsConfig, QueryFrontend, StreamingApi, Watcher};
use vivace_runtime::{BuildInfo, GrpcClient, Readiness, Watched};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_testkit::of_service;

pub use self::digests::digest_blocks;
use self::stopped_clock::StoppedClock;

pub const SPANS: &str = "vivace.spans";
pub const LEDGER: &str = "vivace.ledger";
pub const OWNERS: &str = "vivace.owners";
pub const PARTITIONS: u32 = 4;
pub const TRACE: [u8; 16] = [1; 16];
/// The header of a client that shows warnings.
pub const PARTIAL: (&str, &str) = ("x-vivace-partial", "allow");
/// The trace in a path.
pub const TRACE_HEX: &str = "01010101010101010101010101010101";
/// When blocks were made.
pub const NOW: UnixNanos = UnixNanos::from_secs(1_780_000_000);

/// The scripted answer of an ingester, by offset.
type Script = Box<dyn Fn(u64) -> Result<RecentTracePart, Status> + Send + Sync>;

/// An ingester that answers by a script, and hangs without one.
#[derive(Default)]
pub struct FakeIngester {
    script: Mutex<Option<Script>>,
    /// The requested offsets.
    pub requested_offsets: Mutex<Vec<u64>>,
}

impl FakeIngester {
    pub fn answer(&self, script: impl Fn(u64) -> Result<RecentTracePart, Status> + Send + Sync + 'static) {
        *self.script.lock() = Some(Box::new(script));
    }
}

#[tonic::async_trait]
impl Recent for FakeIngester {
    type TraceStream = PartStream<RecentTracePart>;
    type ColumnsStream = PartStream<vivace_proto::internal::RecentColumnsPart>;

    async fn columns(
        &self,
        _request: tonic::Request<vivace_proto::internal::RecentColumnsRequest>,
    ) -> Result<Response<Self::ColumnsStream>, Status> {
        Err(Status::unimplemented("searching"))
    }

    async fn trace(
        &self,
        request: tonic::Request<RecentTraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        let from = request.into_inner().from_offset;
        self.requested_offsets.lock().push(from);
        let answer = self.script.lock().as_ref().map(|script| script(from));
        match answer {
            Some(answer) => Ok(Response::new(stream::iter([answer?]).map(Ok).boxed())),
            None => std::future::pending().await,
        }
    }
}

pub struct Fixture {
    pub log: SharedLog,
    pub handle: MemoryHandle,
    pub store: Arc<dyn ObjectStore>,
    pub views: ViewKeeper,
    pub ingester: Arc<FakeIngester>,
    pub querier: Querier,
    pub frontend: QueryFrontend,
    pub engine: Arc<Engine>,
    pub metrics: vivace_query::Metrics,
    pub routes_metrics: Metrics,
    pub router: Router,
    pub routes: vivace_access::Routes,
    pub streaming: StreamingApi,
    pub tasks: JoinSet<()>,
    pub readiness: Readiness,
    /// How blocks are written.
    pub block_config: BlockConfig,
    claimed_rows: Option<u64>,
    clock: Arc<dyn Clock>,
    random: Random,
    blocks: AtomicU64,
}

/// Settings of a fixture.
#[derive(Default)]
pub struct Options {
    pub config: Config,
    pub querier: vivace_querier::Config,
    /// Answers the jobs instead of a real querier.
    pub fake: Option<QuerierService>,
    pub multitenancy: bool,
    /// Memory limit of the query-frontend and its querier.
    pub memory: Option<Arc<Governor>>,
    pub limits: Limits,
    /// Does not start the query-frontend, so its ledger is not read.
    pub not_started: bool,
    /// The store of blocks and ledger; none: a new one.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// How blocks are read.
    pub reader: Option<ReaderConfig>,
    /// The spans that each block has by the ledger, so that plans take it for large.
    pub claimed_rows: Option<u64>,
    pub incidents: IncidentsConfig,
    /// The present of queries; none: [`NOW`].
    pub clock: Option<Arc<dyn Clock>>,
}

async fn make_topics(log: &SharedLog) {
    for (name, partitions) in [(SPANS, PARTITIONS), (LEDGER, PARTITIONS), (OWNERS, 1)] {
        let retention = Retention::Time(Duration::from_secs(3600));
        let spec = TopicSpec { name: name.into(), partitions, replication: Some(1), retention };
        log.ensure_topic(&spec).await.unwrap();
    }
}

impl Fixture {
    pub fn new(options: Options) -> BoxFuture<'static, Self> {
        Box::pin(Self::start(options))
    }

    async fn start(options: Options) -> Self {
        let in_memory = MemoryLog::new(1);
        let handle = in_memory.handle();
        let log: SharedLog = in_memory;
        let memory = options.memory.unwrap_or_else(Governor::unlimited);
        make_topics(&log).await;
        let store = options.store.unwrap_or_else(|| Arc::new(InMemory::new()));
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(NOW));
        let ingester = Arc::new(FakeIngester::default());
        let dependencies = vivace_querier::Dependencies {
            blocks: block_reader(&store, options.reader),
            store: Arc::clone(&store),
            // To it no block is recent, so it reads no fingerprints. Tests count the requests for blocks.
            clock: Arc::new(ManualClock::new(NOW.after(Duration::from_hours(1)))),
            log: Arc::clone(&log),
            spans_topic: SPANS.into(),
            is_remote: true,
            owners_topic: OWNERS.into(),
            recent: RecentServices::default().with_local("local", Arc::clone(&ingester) as _),
            memory: Arc::clone(&memory),
            metrics: vivace_querier::Metrics::new(&mut Registry::default()),
        };
        let querier = Querier::new(options.querier, dependencies);
        let views = ViewKeeper::new(Arc::clone(&store), SPANS, PARTITIONS, Arc::clone(&clock));
        let metrics = vivace_query::Metrics::new(&mut Registry::default());
        let routes_metrics = Metrics::new(&mut Registry::default());
        let dependencies = vivace_query::Dependencies {
            views: views.clone(),
            log: Arc::clone(&log),
            limits: Watched::fixed(options.limits),
            partitions: watch::channel(PARTITIONS).1,
            ledger_topic: LEDGER.into(),
            querier: Some(options.fake.unwrap_or_else(|| querier.service())),
            client: GrpcClient::default(),
            clock: options.clock.unwrap_or_else(|| Arc::clone(&clock)),
            multitenancy_enabled: options.multitenancy,
            memory,
            metrics: metrics.clone(),
        };
        let engine = Engine::new(options.config, dependencies);
        let frontend = frontend(engine, Arc::clone(&store), options.incidents, routes_metrics.clone());
        let (engine, routes, streaming) = (frontend.engine(), frontend.routes(), frontend.streaming_api());
        let (mut tasks, readiness) = (JoinSet::new(), Readiness::default());
        let (running, ready) = (querier.clone(), readiness.check("querier"));
        tasks.spawn(async move { running.run(ready, CancellationToken::new()).await.unwrap() });
        if !options.not_started {
            let ready = readiness.check("query-frontend");
            let engine = frontend.engine();
            tasks.spawn(async move { engine.run(ready, CancellationToken::new()).await.unwrap() });
            while readiness.state().is_err() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        Self {
            log,
            handle,
            store,
            views,
            ingester,
            querier,
            frontend,
            engine,
            metrics,
            routes_metrics,
            router: routes.clone().into(),
            routes,
            streaming,
            tasks,
            readiness,
            block_config: BlockConfig::default(),
            claimed_rows: options.claimed_rows,
            clock,
            random: Random::seeded(0),
            blocks: AtomicU64::new(0),
        }
    }

    /// Makes the fake ingester the owner of a partition.
    pub async fn own(&self, partition: Partition) {
        let owner = Owner {
            partition: partition.0,
            address: "local".into(),
            instance: "fake".into(),
            since: 1,
            start: 0,
            is_other_topic: false,
        };
        let record = NewRecord {
            partition: Partition(0),
            key: Some(Owner::key(SPANS, partition.0).into()),
            headers: vec![],
            value: owner.to_value().into(),
        };
        self.log.append(OWNERS, vec![record]).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    /// Appends records to the spans topic.
    pub async fn append(&self, partition: Partition, records: &[TracesData]) {
        let record = |traces: &TracesData| NewRecord {
            partition,
            key: None,
            headers: vec![],
            value: traces.encode_to_vec().into(),
        };
        self.log.append(SPANS, records.iter().map(record).collect()).await.unwrap();
    }

    /// Stores a block and lists it: it replaces the next `offsets` records. Returns the block.
    pub async fn ingest(&self, partition: Partition, offsets: u64, traces: &TracesData) -> BlockMeta {
        self.ingest_as(partition, PARTITIONS, &TenantId::default(), offsets, traces).await
    }

    pub fn ingest_as<'a>(
        &'a self,
        partition: Partition,
        partition_count: u32,
        tenant: &'a TenantId,
        offsets: u64,
        traces: &'a TracesData,
    ) -> BoxFuture<'a, BlockMeta> {
        Box::pin(async move {
            let chain = self.chain(partition);
            let state = chain.load().await.unwrap();
            let offsets = OffsetRange::new(state.end(), Offset(state.end().0 + offsets));
            let description = BlockDescription {
                tenant: tenant.clone(),
                partition,
                sharding: Sharding::all(partition_count),
                offsets,
                level: 0,
                created: self.engine.now(),
            };
            let block = self.store_block(description, traces).await;
            let body =
                EntryBody::Ingested { offsets, blocks: vec![block.clone()], rejected: vec![], last: None };
            chain.append(&state, &Proposal::new(body, rand_bytes(&block))).await.unwrap();
            block
        })
    }

    /// Stores a block without listing it.
    pub async fn store_block(&self, description: BlockDescription, traces: &TracesData) -> BlockMeta {
        let mut open = OpenBlock::new(description.tenant.clone(), &self.block_config);
        open.append(&traces.encode_to_vec(), &mut DuplicateFilter::new(1));
        let sealed = open.seal();

        let file: Bytes = write_block(&sealed, &description, &self.block_config).unwrap();
        let mut random = [0; 10];
        random[2..].copy_from_slice(&self.blocks.fetch_add(1, Ordering::Relaxed).to_be_bytes());
        let id = BlockId::new(NOW, random);
        let mut block = BlockMeta::new(id, 0, description, sealed.stats, file.len() as u64);
        block.rows = self.claimed_rows.unwrap_or(block.rows);
        self.store.put(&block.path(), PutPayload::from(file)).await.unwrap();
        block
    }

    /// Counts all blocks of all tenants, as an idle compactor does.
    pub async fn count_spans(&self) {
        self.count_spans_within(Governor::unlimited()).await;
    }

    pub fn count_spans_within(&self, memory: Arc<Governor>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let counting = vivace_rollups::Dependencies { memory, ..self.counting() };
            let states = self.states().await;
            let blocks = states.iter().flat_map(|state| state.live().to_vec());
            for tenant in blocks.map(|block| block.tenant.clone()).collect::<BTreeSet<_>>() {
                Box::pin(vivace_rollups::count_all(&counting, &tenant, &states, Default::default()))
                    .await
                    .unwrap();
            }
        })
    }

    /// Adds the new blocks of the default tenant to its counts, as a busy compactor does.
    pub fn add_counts(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let states = self.states().await;
            Box::pin(vivace_rollups::add_once(&self.counting(), &TenantId::default(), &states))
                .await
                .unwrap();
        })
    }

    fn counting(&self) -> vivace_rollups::Dependencies {
        vivace_rollups::Dependencies {
            store: Arc::clone(&self.store),
            reader: BlockReader::new(Arc::clone(&self.store), ReaderConfig::default(), Default::default()),
            clock: Arc::clone(&self.clock),
            random: Random::seeded(u64::from_le_bytes(self.random.bytes())),
            memory: Governor::unlimited(),
            attributes: vec!["team".into()],
        }
    }

    async fn states(&self) -> Vec<PartitionState> {
        let mut states = Vec::new();
        for partition in 0..PARTITIONS {
            states.push(self.chain(Partition(partition)).load().await.unwrap());
        }
        states
    }

    pub fn chain(&self, partition: Partition) -> Chain {
        Chain::new(Arc::clone(&self.store), SPANS, partition, Arc::clone(&self.clock))
    }

    /// Reads the ledger, as a query-frontend does regularly.
    pub fn refresh(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.views.refresh_all().await.unwrap();
        })
    }

    pub async fn get(&self, path: &str, headers: &[(&str, &str)]) -> HttpResponse {
        self.ask("GET", path, headers).await
    }

    pub async fn ask(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> HttpResponse {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (parts, body) = self.send(request.body(Body::empty()).unwrap()).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        HttpResponse { status: parts.status, headers: parts.headers, body }
    }

    /// The complete response to a request, which does not depend on the speed of the machine.
    pub async fn send(&self, request: Request<Body>) -> axum::response::Response {
        // A paused clock would jump to the timeout while the query waits for the socket of a remote source.
        let has_sockets = !self.engine.config().history_url.is_empty();
        let _clock = if has_sockets { None } else { StoppedClock::new() };

        let (parts, body) = self.router.clone().oneshot(request).await.unwrap().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        axum::response::Response::from_parts(parts, body.into())
    }

    /// Names of the trace's spans, by the first version of the API, in order of their start.
    pub async fn names(&self) -> Vec<String> {
        let headers = [("accept", "application/protobuf"), PARTIAL];
        let answer = self.get(&format!("/api/traces/{TRACE_HEX}"), &headers).await;
        if answer.status == StatusCode::NOT_FOUND {
            return vec![];
        }
        assert_eq!(answer.status, 200, "{}", answer.text());
        names(&Trace::decode(answer.body).unwrap())
    }
}

/// Lets so much time pass that cached catalogs are read again.
pub async fn expire_catalogs() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(31)).await;
    tokio::time::resume();
}

fn rand_bytes(block: &BlockMeta) -> [u8; 16] {
    let mut bytes = [0; 16];
    let name = block.id.to_string();
    bytes.copy_from_slice(&name.as_bytes()[name.len() - 16..]);
    bytes
}

#[derive(Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl HttpResponse {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> serde_json::Value {
        assert_eq!(self.header("content-type"), "application/json");
        serde_json::from_slice(&self.body).unwrap()
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// The partition of the trace.
pub fn home() -> Partition {
    partition_of(&TRACE, PARTITIONS)
}

/// A span of the trace; `start` in seconds.
pub fn span(name: &str, start: u64) -> Span {
    let mut span_id = [1; 8];
    span_id[..name.len().min(8)].copy_from_slice(&name.as_bytes()[..name.len().min(8)]);
    Span {
        trace_id: TRACE.to_vec(),
        span_id: span_id.to_vec(),
        name: name.into(),
        start_time_unix_nano: start * 1_000_000_000,
        end_time_unix_nano: start * 1_000_000_000 + 1,
        ..Span::default()
    }
}

pub fn traces(spans: Vec<Span>) -> TracesData {
    TracesData { resource_spans: vec![of_service("shop", spans)] }
}

pub fn names(trace: &Trace) -> Vec<String> {
    let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    scopes.flat_map(|scope| &scope.spans).map(|span| span.name.clone()).collect()
}

/// A part of an ingester's answer.
pub fn part(spans: Vec<Span>, through_offset: u64) -> RecentTracePart {
    RecentTracePart { traces_data: traces(spans).encode_to_vec().into(), through_offset, spans: 0 }
}

fn block_reader(store: &Arc<dyn ObjectStore>, config: Option<ReaderConfig>) -> Arc<BlockReader> {
    // With a cache of small files, only the first query would read them, and others would report no bytes.
    let nothing_kept = ReaderConfig { small_file_cache_bytes: ByteSize(0), ..ReaderConfig::default() };
    let config = config.unwrap_or(nothing_kept);
    let reader = BlockReader::new(Arc::clone(store), config, vivace_block::Metrics::default());
    Arc::new(reader)
}

fn frontend(
    engine: Engine,
    store: Arc<dyn ObjectStore>,
    incidents: IncidentsConfig,
    metrics: Metrics,
) -> QueryFrontend {
    QueryFrontend::new(Dependencies {
        build: BuildInfo::new("1.2.3"),
        services: Arc::new(|| "querier running\n".into()),
        llm_mapping: LlmMapping::load(&engine.config().llm_file).unwrap(),
        metrics,
        engine,
        store,
        incidents,
    })
}
