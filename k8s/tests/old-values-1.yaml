# Values for tempo-distributed 1.x: several tenants, MinIO on premises, a gateway. Input of migrate.py.
fullnameOverride: tempo
reportingEnabled: false
multitenancyEnabled: true

global:
  clusterDomain: cluster.local
  dnsService: coredns
  extraEnv:
    - name: S3_ACCESS_KEY
      valueFrom:
        secretKeyRef: {name: tempo-bucket, key: access-key}
    - name: S3_SECRET_KEY
      valueFrom:
        secretKeyRef: {name: tempo-bucket, key: secret-key}

tempo:
  image:
    registry: docker.io
    repository: grafana/tempo
    tag: 2.5.0
  podLabels:
    team: observability
  podAnnotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "3100"
  structuredConfig:
    query_frontend:
      search:
        max_duration: 72h
        default_result_limit: 50
    ingester:
      lifecycler:
        ring:
          heartbeat_timeout: 10m

serviceAccount:
  create: true
  name: tempo

server:
  httpListenPort: 3100
  logLevel: info
  logFormat: json
  grpc_server_max_recv_msg_size: 16777216
  grpc_server_max_send_msg_size: 16777216
  http_server_write_timeout: 60s

storage:
  trace:
    backend: s3
    s3:
      bucket: traces
      prefix: tempo
      endpoint: minio.storage.svc:9000
      insecure: true
      forcepathstyle: true
      access_key: ${S3_ACCESS_KEY}
      secret_key: ${S3_SECRET_KEY}
      hedge_requests_at: 500ms
    block:
      version: vParquet3
    pool:
      max_workers: 200

traces:
  otlp:
    grpc:
      enabled: true
      receiverConfig:
        max_recv_msg_size_mib: 32
    http:
      enabled: true
      receiverConfig:
        cors:
          allowed_origins: ["https://shop.example.com"]
  jaeger:
    grpc:
      enabled: true
    thriftHttp:
      enabled: false
  zipkin:
    enabled: true

distributor:
  replicas: 2
  extraArgs: &expand ["-config.expand-env=true"]
  resources: &small
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}
  config:
    log_received_spans:
      enabled: false
    extend_writes: true

ingester:
  replicas: 3
  extraArgs: *expand
  extraEnv:
    - {name: GOMEMLIMIT, value: 900MiB}
  resources:
    requests: {cpu: 600m, memory: 512Mi}
    limits: {memory: 1Gi}
  persistence:
    enabled: true
    size: 30Gi
    storageClass: fast
  config:
    replication_factor: 3
    max_block_duration: 15m
    flush_all_on_shutdown: true
  affinity: |
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 50
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{- include "tempo.selectorLabels" (dict "ctx" . "component" "ingester") | nindent 12 }}

querier:
  replicas: 2
  maxUnavailable: 1
  extraArgs: *expand
  resources: *small
  config:
    max_concurrent_queries: 10
    search:
      query_timeout: 60s

queryFrontend:
  extraArgs: *expand
  resources: *small
  config:
    max_retries: 3
    search:
      concurrent_jobs: 500

compactor:
  extraArgs: *expand
  resources:
    <<: *small
    limits: {memory: 1Gi}
  config:
    compaction:
      block_retention: 336h
      compaction_window: 30m

metricsGenerator:
  enabled: true
  extraArgs: *expand
  config:
    registry:
      collection_interval: 30s
      external_labels:
        cluster: plant-1
    processor:
      service_graphs:
        max_items: 20000
      span_metrics:
        dimensions: [http.route]
    storage:
      remote_write:
        - url: http://prometheus.monitoring.svc:9090/api/v1/write
          send_exemplars: true

global_overrides:
  per_tenant_override_config: /runtime-config/overrides.yaml
  max_traces_per_user: 50000
  ingestion_rate_limit_bytes: 20000000
  metrics_generator_processors: [service-graphs, span-metrics]

overrides: |
  overrides:
    shop:
      ingestion_rate_limit_bytes: 40000000
      ingestion_burst_size_bytes: 60000000
      max_bytes_per_trace: 20000000
      block_retention: 2160h
      metrics_generator_processors: [span-metrics]
    warehouse:
      ingestion_rate_limit_bytes: 5000000
      ingestion_burst_size_bytes: 10000000
      max_search_duration: 24h

memcached:
  enabled: false

gateway:
  enabled: true
  verboseLogging: false
  ingress:
    enabled: true
    ingressClassName: nginx
    annotations:
      cert-manager.io/cluster-issuer: plant
    hosts:
      - host: tempo.example.com
        paths:
          - {path: /, pathType: Prefix}
    tls:
      - secretName: tempo-tls
        hosts: [tempo.example.com]

metaMonitoring:
  serviceMonitor:
    enabled: true
    labels:
      release: prometheus
