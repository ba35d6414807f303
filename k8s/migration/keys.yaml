# What becomes of the keys of Tempo and of its charts, as far as no step has code for them. Keys below `config`
# are those of Tempo's configuration, wherever they were written. The longest pattern holds; `*` as its first part
# is any component. The chart's files/tempo-distributed.yaml counts as a part of this table.
# A key that is in neither keeps its name if the chart has it, and is else reported as not known.

# Values of tempo-distributed, and their place in Tempo's configuration.
aliases:
  backendScheduler.config: config.backend_scheduler
  backendWorker.config: config.backend_worker
  cache: config.cache
  compactor.config: config.compactor
  config.auth_enabled: config.multitenancy_enabled
  distributor.config: config.distributor
  distributor.config.cost_attribution: config.distributor.usage.cost_attribution
  global_overrides: config.overrides
  ingest: config.ingest
  ingester.config: config.ingester
  memberlist: config.memberlist
  metricsGenerator.config: config.metrics_generator
  multitenancyEnabled: config.multitenancy_enabled
  overrides: config.overrides
  per_tenant_overrides: config.overrides.overrides
  per_tenant_overrides.overrides: config.overrides.overrides
  querier.config: config.querier
  queryFrontend.config: config.query_frontend
  queryFrontend.mcp_server: config.query_frontend.mcp_server
  reportingEnabled: config.usage_report.reporting_enabled
  server: config.server
  server.httpListenPort: config.server.http_listen_port
  server.logFormat: config.server.log_format
  server.logLevel: config.server.log_level
  storage.trace: config.storage.trace
  streamOverHTTPEnabled: config.stream_over_http_enabled
  tempo.structuredConfig: config
  traces.jaeger.grpc: config.distributor.receivers.jaeger.protocols.grpc
  traces.jaeger.thriftBinary: config.distributor.receivers.jaeger.protocols.thrift_binary
  traces.jaeger.thriftCompact: config.distributor.receivers.jaeger.protocols.thrift_compact
  traces.jaeger.thriftHttp: config.distributor.receivers.jaeger.protocols.thrift_http
  traces.kafka: config.distributor.receivers.kafka
  traces.opencensus: config.distributor.receivers.opencensus
  traces.otlp: config.distributor.receivers.otlp.protocols
  traces.zipkin: config.distributor.receivers.zipkin

# Arguments of Tempo, and the same.
flags:
  auth.enabled: config.multitenancy_enabled
  backend-worker.compaction.block-retention: config.backend_worker.compaction.block_retention
  compactor.compaction.block-retention: config.compactor.compaction.block_retention
  compactor.disabled: config.compactor.disabled
  config.per-user-override-config: config.overrides.per_tenant_override_config
  http-api-prefix: config.http_api_prefix
  log.format: config.server.log_format
  log.level: config.server.log_level
  multitenancy.enabled: config.multitenancy_enabled
  reporting.enabled: config.usage_report.reporting_enabled
  search.enabled: config.search_enabled
  server.grpc-listen-address: config.server.grpc_listen_address
  server.grpc-listen-port: config.server.grpc_listen_port
  server.http-listen-address: config.server.http_listen_address
  server.http-listen-port: config.server.http_listen_port
  shutdown-delay: config.shutdown_delay
  storage.trace.azure.container_name: config.storage.trace.azure.container_name
  storage.trace.azure.storage_account_key: config.storage.trace.azure.storage_account_key
  storage.trace.azure.storage_account_name: config.storage.trace.azure.storage_account_name
  storage.trace.backend: config.storage.trace.backend
  storage.trace.gcs.bucket: config.storage.trace.gcs.bucket_name
  storage.trace.local.path: config.storage.trace.local.path
  storage.trace.s3.access_key: config.storage.trace.s3.access_key
  storage.trace.s3.bucket: config.storage.trace.s3.bucket
  storage.trace.s3.endpoint: config.storage.trace.s3.endpoint
  storage.trace.s3.prefix: config.storage.trace.s3.prefix
  storage.trace.s3.secret_key: config.storage.trace.s3.secret_key
  storage.trace.wal.path: config.storage.trace.wal.path
  target: config.target

# Regular expressions for keys that protect data or access. If one is not carried over, the exit code is 3.
protects:
  - (?<![a-z])(m?tls|ssl|sse|kms)|encrypt|cipher|cert|(?<![a-z])ca_
  - auth|sasl|sigv4|azuread|password|token|credential|secret.?key|access.?key|account.?key|api.?key
  - multitenancy|multi_tenant|enterprise|deny|allow.?list|white.?list|source.?range|internal_server
  - networkPolicy|securityContext|Snippet|nginxConfig\.file|extraContainers|route\..*filters|middlewares
  - compact(ion_|or\.)disabled|override.?config|write_relabel_configs|filter_policies|^config\.storage\..*endpoint
  - ^ignored\.storage\.trace\.(s3|gcs|azure)\.(bucket|container)
# Exceptions: these weaken a protection, or go together with all that they protected.
harmless:
  - insecure|skip_verify|opencensus
  - ^(minio|memcached|queryFrontend\.query|metaMonitoring\.grafanaAgent|config\.cache)\b
  - ^config\.storage\.trace\.(memcached|redis)

# The same for keys that may say how long traces are kept, in any section.
retains:
  - reten|retain|(?<![a-z])ttl|expir|(?<![a-z])keep(?!.?alive)|max.?age|delete.?after|^profile\b
# Exceptions: these are about other things, or say how the retention is enforced.
retainsNoTraces:
  - compacted.block.retention|retention.concurrency|provider\.retention\.interval|RetentionPolicy
  - cache|redis|cors|memberlist|(?<![a-z])ring\b|annotations|labels|Probe|^gateway|^metaMonitoring|ttlSeconds

# Sections that count only with `enabled: true`, and what else depends on that.
offByDefault:
  "*.autoscaling": []
  "*.dnsConfigOverides": []
  backendScheduler: [backendWorker]
  enterprise: []
  gateway: []
  gateway.basicAuth: []
  gateway.ingress: []
  ingress: []
  memcachedExporter: []
  metaMonitoring.grafanaAgent: []
  metaMonitoring.serviceMonitor: []
  metricsGenerator: [config.metrics_generator]
  minio: []
  prometheusRule: []
  queryFrontend.ingress: []
  queryFrontend.query: []

# Old key: new key. Of several with one target, the first holds.
replaced:
  config.query_frontend.api_timeout: queries.timeout
  config.server.http_server_write_timeout: queries.timeout
  config.query_frontend.search.max_duration: queries.searchRangeMax
  config.query_frontend.metrics.max_duration: queries.metricsRangeMax
  config.query_frontend.mcp_server.enabled: queryFrontend.mcp_server.enabled
  config.server.log_level: log.level
  config.server.log_format: log.format
  config.overrides.per_tenant_override_period: config.VIVACE_OVERRIDES_RELOAD
  distributor.shutdownDelay: distributor.config.VIVACE_DISTRIBUTOR_SHUTDOWN_DELAY
  config.shutdown_delay: distributor.config.VIVACE_DISTRIBUTOR_SHUTDOWN_DELAY
  global.labels: global.commonLabels
  tempo.dnsConfig: defaults.dnsConfig
  tempo.image.pullPolicy: image.pullPolicy
  tempo.revisionHistoryLimit: defaults.revisionHistoryLimit

# New keys for which the chart's schema takes more than Vivace starts with, and the pattern of their values.
patterns:
  config.VIVACE_OVERRIDES_RELOAD: (?=.*[1-9])(\d+(ms|[smhdw]))+
  distributor.config.VIVACE_DISTRIBUTOR_SHUTDOWN_DELAY: (\d+(ms|[smhdw]))+
  log.level: (?i)error|warn|info|debug
  metricsGenerator.config.VIVACE_METRICS_GENERATOR_TENANT_LABEL: "[a-zA-Z_][a-zA-Z0-9_]*"
  queryFrontend.config.VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX: (/[\w.~-]+)*
  remoteWrite.url: https?://\S+
  storage.url: \w+://[\w.-]+(/.*)?
  traces.kafka.brokers: '.*\w.*'
  traces.kafka.topic: &topic '[\w.-]+'
  traces.kafka.traces.topic: *topic
  traces.kafka.traces.topics: *topic

# What to do instead: keys. They are not carried over, and somebody must decide. If they are false or 0, nobody must.
manual:
  "Tempo's chart is not known to pass these on, so they probably had no effect": [backup, ignored, persistence]
  "queries see the newest spans, whose traces may be incomplete: end the range of an alert 30 seconds earlier":
    - config.query_frontend.query_end_cutoff
  "Tempo's release owns these objects: move those that Vivace needs before you remove it": [extraObjects]
  "these rules stay with Tempo's release: the chart brings its own, as Vivace has other metrics":
    - prometheusRule.groups
  "the chart has no MinIO: name a bucket that you run yourself in storage.url": [minio]
  "instead: metaMonitoring.serviceMonitor, and an agent that you run yourself": [metaMonitoring.grafanaAgent]
  "instead of the enterprise version: `access` has tenants and tokens (docs/guides/security.md)":
    - enterprise
    - config.auth
  "instead: /jaeger of the query-frontend has Jaeger's API, and can serve Jaeger UI (docs/reference/api/jaeger.md)":
    - queryFrontend.query
  "the gateway has a fixed configuration: for more, use a proxy of your own":
    - gateway.nginxConfig.*Snippet
    - gateway.nginxConfig.file
  "instead: `tls`, for all ports (docs/guides/security.md)":
    - gateway.nginxConfig.ssl
    - gateway.nginxConfig.tlsSecretName
    - config.server.*tls*
    - config.internal_server
  "for memcached servers of your own, version 1.6 or newer: querier.config.VIVACE_CACHE_MEMCACHED_SERVERS":
    - config.cache.caches
    - config.storage.trace.memcached
    - memcached.host
  "there is no cache in Redis: use memcached.enabled, or a disk (docs/reference/sizing.md#caches)": [config.storage.trace.redis]
  "spans are not forwarded: add an exporter to the collector": [config.distributor.forwarders]
  "spans are not logged or counted one by one: the metrics-generator counts them by service":
    - config.distributor.log_received_*
    - config.distributor.metric_received_spans
  "instead: kafka.securityProtocol, kafka.sasl and kafka.tls, which hold for these brokers, too":
    - config.distributor.receivers.kafka.auth
    - config.distributor.receivers.kafka.tls
  "no such option of the bucket: docs/reference/buckets.md has those that exist":
    - config.storage.trace.azure.endpoint_suffix
    - config.storage.trace.gcs.insecure
    - config.storage.trace.gcs.object_*
    - config.storage.trace.s3.metadata
    - config.storage.trace.s3.signature_v2
    - config.storage.trace.s3.sse
    - config.storage.trace.s3.tls_*
    - config.storage.trace.s3.insecure_skip_verify
  "for two IP families, write the dual-stack URL into storage.endpoint": [config.storage.trace.s3.enable_dual_stack]
  "what users have set by the API is not copied: they must set it again (docs/reference/limits.md)":
    - config.overrides.user_configurable_overrides
  "pods and Services have fixed ports: add a Service of your own to extraObjects":
    - "*.extraPorts"
    - "*.service.additionalPorts"
  "instead: config.VIVACE_CONNECTIONS_MAX, for each port": [config.server.*_listen_conn_limit]
  "a search has the limit that it names, and else 20 traces":
    - config.query_frontend.search.default_result_limit
    - config.query_frontend.search.max_result_limit
  "no query is refused by a pattern: limit them in the overrides, under `read`": [config.query_frontend.url_deny_list]
  "for traces of Vivace itself, set config.VIVACE_TRACING_ENDPOINT": [config.use_otel_tracer]

# Why they have no meaning here: keys.
unused:
  "a compactor always runs; without Tempo's, the new retention is for ever": [config.compactor.disabled]
  "the one pod is replaced at each upgrade": [tempo.updateStrategy]
  "there is no ring: the message log shares the work":
    - config.*.ring
    - config.*_client
    - config.distributor.extend_writes
    - config.distributor.override_ring_key
    - config.ingester.lifecycler
    - config.ingester.override_ring_key
    - config.ingester.replication_factor
    - config.memberlist
    - config.querier.frontend_worker
    - config.querier.query_relevant_ingesters
    - config.querier.shuffle_sharding_*
    - tempo.memberlist
  "spans are safe in the message log, and are stored every two minutes (VIVACE_INGESTER_BLOCK_AGE_MAX)":
    - config.ingester.complete_block_timeout
    - config.ingester.concurrent_flushes
    - config.ingester.flush_*
    - config.ingester.max_block_*
    - config.ingester.trace_*_period
    - config.storage.trace.wal
  "blocks are merged by a plan of their own, to 256 MiB (VIVACE_COMPACTOR_BLOCK_BYTES_MAX)":
    - backendScheduler
    - backendWorker
    - config.backend_scheduler
    - config.backend_worker
    - config.compactor.compaction.chunk_size_bytes
    - config.compactor.compaction.compacted_block_retention
    - config.compactor.compaction.compaction_*
    - config.compactor.compaction.flush_size_bytes
    - config.compactor.compaction.iterator_buffer_size
    - config.compactor.compaction.max_*
    - config.compactor.compaction.retention_concurrency
    - config.compactor.compaction.v2_*
  "blocks have one format, and common attributes get columns by themselves": [config.storage.trace.block]
  "nobody polls the bucket: the ledger lists the blocks":
    - config.storage.trace.*.list_blocks_concurrency
    - config.storage.trace.blocklist_*
    - config.storage.trace.empty_tenant_*
  "they tune Tempo's client of the bucket":
    - config.storage.trace.*.*buffer*
    - config.storage.trace.*.hedge_requests_*
    - config.storage.trace.*.max_retries
    - config.storage.trace.*.retry_*
    - config.storage.trace.azure.use_v2_sdk
    - config.storage.trace.local
    - config.storage.trace.s3.part_size
  "the identity of the pod is found without them":
    - config.storage.trace.azure.use_federated_token
    - config.storage.trace.azure.use_managed_identity
    - config.storage.trace.s3.native_aws_auth_enabled
  "they tune Tempo's jobs and queues; those here have other sizes, and follow the memory limit":
    - config.querier.max_concurrent_queries
    - config.querier.metrics
    - config.querier.search.external_*
    - config.querier.search.prefer_self
    - config.querier.search.google_cloud_run
    - config.query_frontend.*.concurrent_*
    - config.query_frontend.*.hedge_requests_*
    - config.query_frontend.*.ingester_shards
    - config.query_frontend.*.most_recent_shards
    - config.query_frontend.*.query_shards
    - config.query_frontend.*.target_bytes_per_job
    - config.query_frontend.max_batch_size
    - config.query_frontend.max_outstanding_per_tenant
    - config.query_frontend.max_retries
    - config.query_frontend.metrics.interval
    - config.query_frontend.query_shards
    - config.query_frontend.response_consumers
    - config.query_frontend.weights
    - config.storage.trace.pool
    - config.storage.trace.search
  "each query reads recent and stored spans, and counts each once":
    - config.query_frontend.*.query_backend_after
    - config.query_frontend.*.query_ingesters_until
    - config.query_frontend.rf1_after
  "they limit one job of a query; queries.timeout limits the whole query": [config.querier.*.query_timeout]
  "answers are limited by their size (VIVACE_QUERY_FRONTEND_ANSWER_BYTES_MAX and others)":
    - config.query_frontend.metrics.max_response_series
    - config.query_frontend.search.max_spans_per_span_set
    - config.server.grpc_server_max_*_msg_size
  "Vivace's alerts judge queries by their histograms": [config.query_frontend.*.*_slo]
  "ports are fixed: 3200 for HTTP, 9095 for gRPC, 80 at the gateway":
    - "*.ports"
    - "*.service.*Port"
    - "*.service.port"
    - standalone.service.protocol
    - config.server.*_listen_*
  "the servers have timeouts of their own":
    - config.server.graceful_shutdown_timeout
    - config.server.grpc_server_*
    - config.server.http_server_*_timeout
  "streaming is always on": [config.stream_over_http_enabled]
  "search and the metrics-generator need no switch": [config.metrics_generator_enabled, config.search_enabled, search]
  "senders are always told when to retry (VIVACE_DISTRIBUTOR_RETRY_DELAY)":
    - config.distributor.retry_after_on_resource_exhausted
  "the sender is told of each refused span, and a metric counts them": [config.distributor.log_discarded_spans]
  "costs are counted for tenants with cost_attribution.dimensions":
    - config.distributor.usage.cost_attribution.enabled
    - config.distributor.usage.cost_attribution.stale_duration
  "the metrics-generator has no files: spans wait in the message log":
    - config.metrics_generator.storage.path
    - config.metrics_generator.storage.remote_write_flush_deadline
    - config.metrics_generator.storage.wal
    - config.metrics_generator.traces_*storage
    - metricsGenerator.walEmptyDir
  "requests name their tenant in X-Scope-OrgID, unless a header of yours does":
    - config.metrics_generator.storage.remote_write_add_org_id_header
  "a series ends after 15 minutes without a span": [config.metrics_generator.registry.stale_duration]
  "late spans count, too": [config.metrics_generator.metrics_ingestion_time_range_slack]
  "all records are read, by a client that asks the brokers for their version":
    - config.distributor.receivers.kafka.client_id
    - config.distributor.receivers.kafka.initial_offset
    - config.distributor.receivers.kafka.protocol_version
  "Vivace has a message log and ingesters of its own":
    - blockBuilder
    - config.block_builder
    - config.ingest.enabled
    - config.ingest.kafka.auto_create_*
    - config.ingest.kafka.consumer_group
    - config.ingest.kafka.topic
    - config.live_store
    - liveStore
  "`memcached.enabled` is enough for all that is cached":
    - config.cache.background
    - config.storage.trace.background_cache
    - config.storage.trace.cache*
    - memcachedBloom
    - memcachedFrontendSearch
    - memcachedParquet*
  "Vivace gets a file of overrides of its own, in the format with groups":
    - config.overrides.enable_legacy_overrides
    - config.overrides.per_tenant_override_config
    - externalRuntimeConfigName
  "settings are environment variables":
    - config.target
    - configStorageType
    - externalConfigSecretName
    - externalConfigVersion
    - useExternalConfig
  "nothing is reported to anyone": [config.usage_report]
  "there is no enterprise version": [adminApi, config.admin_*, config.federation, config.gateway, config.license]
  "the chart has probes that fit its pods": ["*.*Probe", tempo.*Probe]
  "the chart has versions that fit its configuration": [gateway.image.tag, memcached.image.tag]
  "there are no volumes": [defaults.statefulSetRecreateJob, global.storageClass, tempo.useHeadlessGoverningService]
  "the gateway has its own configuration": [global.dnsNamespace, global.dnsService]
  "Vivace is no program in Go: memory follows the limit of the container": [global.goSettings, config.memory]
  "the monitor looks in the namespace of the release": [metaMonitoring.serviceMonitor.namespaceSelector]
  "they are for other charts": [grafana-agent-operator, enabled]

# Tempo's default limits that protect the server, and are carried over. Of those of several versions, the highest.
defaultLimits:
  global.max_bytes_per_trace: 5000000
  ingestion.rate_limit_bytes: 30000000

# Limits that Tempo lifts for a tenant whose entry leaves them out, and the value that does so in Vivace.
notInherited:
  global.max_bytes_per_trace: 0
  metrics_generator.max_active_entities: 0
  metrics_generator.max_active_series: 0
  read.max_metrics_duration: 0s
  read.max_search_duration: 0s

# Defaults that differ, and are only reported: the new key, and the difference. Tempo's would depend on its version,
# refuse the long ranges of Vivace's page, or leave memory unbounded.
otherDefaults:
  overrides.defaults.ingestion.max_attribute_bytes: >-
    Attributes are not truncated. Recent versions of Tempo cut them at 2,048 bytes (max_attribute_bytes).
  queries.timeout: A query ends after 30 seconds. Tempo has no limit for streamed queries (queries.timeout).
  queries.searchRangeMax: A search may cover any range. Tempo allows 7 days (queries.searchRangeMax).
  queries.metricsRangeMax: A metrics query may cover any range. Tempo allows 3 or 24 hours (queries.metricsRangeMax).
  overrides.defaults.metrics_generator.max_active_series: >-
    Span metrics have at most 1,000,000 series. Tempo has no limit (max_active_series).
  overrides.defaults.metrics_generator.max_active_entities: >-
    Span metrics have at most 100,000 label combinations. Tempo has no limit (max_active_entities).
  overrides.defaults.metrics_generator.ingestion_time_range_slack: >-
    Span metrics count late spans. Tempo skips those older than 30 seconds (ingestion_time_range_slack).

# Keys of `overrides` that are neither limits nor tenants.
noLimits: [enable_legacy_overrides, per_tenant_override_config, per_tenant_override_period, user_configurable_overrides]
# Limits that are maps.
limitMaps: [dimensions, intrinsic_dimensions, remote_write_headers]
# Tempo's limits of a tenant: nothing if Vivace has them, why they have no meaning, or what to do instead.
limits:
  compaction.block_retention:
  compaction.compaction_disabled:
  compaction.compaction_window: blocks are merged by a plan of their own, to 256 MiB (VIVACE_COMPACTOR_BLOCK_BYTES_MAX)
  cost_attribution.dimensions:
  cost_attribution.max_cardinality:
  forwarders: {instead: "spans are not forwarded: add an exporter to the collector"}
  global.max_bytes_per_trace:
  ingestion.artificial_delay: {instead: answers to senders are not delayed}
  ingestion.burst_size_bytes:
  ingestion.max_attribute_bytes:
  ingestion.max_global_traces_per_user: &open traces are not held open, so their number needs no limit
  ingestion.max_traces_per_user: *open
  ingestion.rate_limit_bytes:
  ingestion.rate_strategy:
  ingestion.retry_info_enabled: senders are always told when to retry (VIVACE_DISTRIBUTOR_RETRY_DELAY)
  ingestion.tenant_shard_size: {instead: "it counts ingesters: a tenant's `shard_size` here counts partitions"}
  max_search_bytes_per_trace: &format blocks have one format, and common attributes get columns by themselves
  metrics_generator.collection_interval:
  metrics_generator.disable_collection:
  metrics_generator.forwarder: &wait "the metrics-generator has no files: spans wait in the message log"
  metrics_generator.forwarder.queue_size: *wait
  metrics_generator.forwarder.workers: *wait
  metrics_generator.generate_native_histograms:
  metrics_generator.ingestion_time_range_slack: late spans count, too
  metrics_generator.max_active_entities:
  metrics_generator.max_active_series:
  metrics_generator.max_cardinality_per_label:
  metrics_generator.native_histogram_bucket_factor:
  metrics_generator.native_histogram_max_bucket_number:
  metrics_generator.native_histogram_min_reset_duration:
  metrics_generator.processor.host_info.host_identifiers:
  metrics_generator.processor.host_info.metric_name:
  metrics_generator.processor.local_blocks: &local TraceQL metrics need no processor
  metrics_generator.processor.local_blocks.complete_block_timeout: *local
  metrics_generator.processor.local_blocks.flush_check_period: *local
  metrics_generator.processor.local_blocks.max_block_bytes: *local
  metrics_generator.processor.local_blocks.max_block_duration: *local
  metrics_generator.processor.local_blocks.max_live_traces: *local
  metrics_generator.processor.local_blocks.trace_idle_period: *local
  metrics_generator.processor.service_graphs.database_name_attributes:
  metrics_generator.processor.service_graphs.dimensions:
  metrics_generator.processor.service_graphs.enable_client_server_prefix:
  metrics_generator.processor.service_graphs.enable_messaging_system_latency_histogram:
  metrics_generator.processor.service_graphs.enable_tracestate_span_multiplier:
  metrics_generator.processor.service_graphs.enable_virtual_node_label:
  metrics_generator.processor.service_graphs.filter_policies:
  metrics_generator.processor.service_graphs.histogram_buckets:
  metrics_generator.processor.service_graphs.max_items: it counts all spans of 25 s here, not open requests; the default is 100000
  metrics_generator.processor.service_graphs.peer_attributes:
  metrics_generator.processor.service_graphs.span_multiplier_key:
  metrics_generator.processor.service_graphs.wait:
  metrics_generator.processor.service_graphs.workers: *wait
  metrics_generator.processor.span_metrics.dimension_mappings:
  metrics_generator.processor.span_metrics.dimensions:
  metrics_generator.processor.span_metrics.enable_instance_label:
  metrics_generator.processor.span_metrics.enable_target_info:
  metrics_generator.processor.span_metrics.enable_tracestate_span_multiplier:
  metrics_generator.processor.span_metrics.filter_policies:
  metrics_generator.processor.span_metrics.histogram_buckets:
  metrics_generator.processor.span_metrics.intrinsic_dimensions:
  metrics_generator.processor.span_metrics.span_multiplier_key:
  metrics_generator.processor.span_metrics.target_info_excluded_dimensions:
  metrics_generator.processors:
  metrics_generator.remote_write_headers:
  metrics_generator.ring_size: "there is no ring: the message log shares the work"
  metrics_generator.span_name_sanitization:
  metrics_generator.trace_id_label_name:
  read.left_pad_trace_ids: {instead: ids in search results lack leading zeros}
  read.max_blocks_per_tag_values_query: &tags lookups of tags are limited by their number (VIVACE_QUERY_FRONTEND_TAGS_MAX)
  read.max_bytes_per_tag_values_query: *tags
  read.max_metrics_duration:
  read.max_search_duration:
  read.unsafe_query_hints: no hint of a query is unsafe
  storage.parquet_dedicated_columns: *format
