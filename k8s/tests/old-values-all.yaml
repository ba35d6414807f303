# Each key of tempo-distributed 1.x and 2.x, with values that set something. Of a section that has one fate as a whole,
# such as `memberlist`, a few keys stand for all.
nameOverride: traces
fullnameOverride: tempo-prod
useExternalConfig: false
configStorageType: Secret
externalConfigSecretName: tempo-config
externalRuntimeConfigName: tempo-runtime
externalConfigVersion: "7"
reportingEnabled: true
streamOverHTTPEnabled: true
multitenancyEnabled: true

global:
  image: {registry: mirror.example.com, pullSecrets: [mirror]}
  commonLabels: {part: tracing}
  labels: {tier: backend}
  podLabels: {team: platform}
  priorityClassName: high
  clusterDomain: plant.local
  dnsService: coredns
  dnsNamespace: dns
  goSettings: {goMemLimitFactor: 0.8, gogc: 70}
  extraEnv: [{name: TZ, value: UTC}]
  extraEnvFrom: [{secretRef: {name: bucket}}]
  extraArgs: [-config.expand-env=true]
  storageClass: fast

tempo:
  image: {registry: images.example.com, pullSecrets: [images], repository: tempo, tag: 2.9.0, pullPolicy: Always}
  dnsConfig: {options: [{name: ndots, value: "2"}]}
  livenessProbe: &probe {httpGet: {path: /ready, port: http-metrics}, initialDelaySeconds: 20}
  readinessProbe: *probe
  startupProbe: *probe
  podLabels: {a: b}
  podAnnotations: {c: d}
  revisionHistoryLimit: 4
  securityContext: {runAsUser: 1000}
  podSecurityContext: {fsGroup: 1000}
  memberlist: {appProtocol: tcp, service: {annotations: {e: f}}}
  service: {ipFamilies: [IPv4], ipFamilyPolicy: SingleStack, trafficDistribution: PreferClose}
  useHeadlessGoverningService: true

defaults:
  containerSecurityContext: {runAsGroup: 1000}
  nodeSelector: {pool: tracing}
  resources: {requests: {cpu: 50m}}
  statefulSetRecreateJob: {image: {tag: v1.34.0}}

serviceAccount:
  create: true
  name: tempo
  imagePullSecrets: [{name: mirror}]
  labels: {g: h}
  annotations: {iam.gke.io/gcp-service-account: tempo@shop.iam.gserviceaccount.com}
  automountServiceAccountToken: true
rbac: {create: true, pspEnabled: true}

querier:
  <<: &pod
    replicas: 2
    annotations: {i: j}
    labels: {k: l}
    podLabels: {m: o}
    podAnnotations: {p: q}
    hostAliases: [{ip: 10.0.0.1, hostnames: [store]}]
    dnsConfig: {searches: [example.com]}
    image: {registry: images.example.com, pullSecrets: [images], repository: tempo, tag: 2.9.1}
    priorityClassName: higher
    extraEnv: [{name: HTTPS_PROXY, value: "http://proxy:3128"}]
    extraEnvFrom: [{configMapRef: {name: more}}]
    extraVolumes: [{name: ca, configMap: {name: ca}}]
    extraVolumeMounts: [{name: ca, mountPath: /ca}]
    initContainers: [{name: first, image: busybox}]
    extraContainers: [{name: beside, image: busybox}]
    extraPorts: [{name: debug, containerPort: 6060}]
    livenessProbe: *probe
    readinessProbe: *probe
    resources: {requests: {cpu: 100m, memory: 1Gi}, limits: {memory: 2Gi}}
    terminationGracePeriodSeconds: 90
    minReadySeconds: 5
    topologySpreadConstraints: |
      - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}
    affinity: |
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: host
            labelSelector:
              matchLabels:
                {{- include "tempo.querierSelectorLabels" . | nindent 10 }}
    podDisruptionBudget: {enabled: true, unhealthyPodEvictionPolicy: AlwaysAllow}
    maxUnavailable: 2
    nodeSelector: {disk: ssd}
    tolerations: [{key: tracing, operator: Exists}]
    appProtocol: {grpc: grpc}
    serviceDiscovery: {annotations: {r: s}, labels: {t: u}}
    service: {annotations: {v: w}}
  autoscaling: &scaling
    enabled: true
    minReplicas: 2
    maxReplicas: 5
    behavior: {scaleUp: {stabilizationWindowSeconds: 30}}
    targetCPUUtilizationPercentage: 50
    targetMemoryUtilizationPercentage: 80
  maxSurge: 0
  rollingUpdate: {maxUnavailable: 2}
  config:
    frontend_worker: {grpc_client_config: {max_send_msg_size: 1000}}
    trace_by_id: {query_timeout: 20s}
    search:
      query_timeout: 40s
      prefer_self: 5
      external_backend: google_cloud_run
      external_endpoints: ["http://function"]
      external_hedge_requests_at: 5s
      external_hedge_requests_up_to: 3
      google_cloud_run: {external_endpoints: ["http://function"]}
    max_concurrent_queries: 10

ingester:
  <<: *pod
  autoscaling: *scaling
  extraArgs: [-mem-ballast-size-mbs=1024]
  persistence: &persistence
    enabled: true
    enableStatefulSetRecreationForSizeChange: true
    inMemory: true
    size: 5Gi
    storageClass: fast
    annotations: {a: b}
    labels: {a: b}
  statefulStrategy: {rollingUpdate: {partition: 1}}
  persistentVolumeClaimRetentionPolicy: &claims {enabled: true, whenScaled: Delete, whenDeleted: Delete}
  service: {type: ClusterIP, internalTrafficPolicy: Local}
  zoneAwareReplication: {enabled: true, maxUnavailable: 3, topologyKey: host, zones: [{name: east}]}
  config:
    replication_factor: 2
    trace_idle_period: 5s
    flush_check_period: 5s
    max_block_bytes: 1000000
    max_block_duration: 5m
    complete_block_timeout: 5m
    flush_all_on_shutdown: true

metricsGenerator:
  <<: *pod
  enabled: true
  kind: StatefulSet
  persistence: *persistence
  persistentVolumeClaimRetentionPolicy: *claims
  walEmptyDir: {medium: Memory}
  ports: [{name: grpc, port: 9095, service: true}]
  config:
    registry: {collection_interval: 30s, external_labels: {plant: one}, stale_duration: 5m}
    processor:
      service_graphs: {dimensions: [a], histogram_buckets: [0.1, 1], max_items: 5, wait: 5s, workers: 2}
      span_metrics: {dimensions: [b], histogram_buckets: [0.2, 2]}
    storage:
      path: /var/tempo/wal
      wal: {truncate_frequency: 1h}
      remote_write_flush_deadline: 30s
      remote_write_add_org_id_header: true
      remote_write: [{url: "http://mimir/api/v1/push", name: mimir, remote_timeout: 10s, queue_config: {capacity: 5}}]
    traces_storage: {path: /var/tempo/traces}
    metrics_ingestion_time_range_slack: 1m

distributor:
  <<: *pod
  autoscaling: *scaling
  shutdownDelay: 5s
  lifecycle: {preStop: {sleep: {seconds: 3}}}
  strategy: {rollingUpdate: {maxSurge: 0}}
  service:
    annotations: {service.beta.kubernetes.io/aws-load-balancer-name: tempo}
    labels: {a: b}
    type: LoadBalancer
    loadBalancerIP: 10.0.0.2
    loadBalancerSourceRanges: [10.0.0.0/8]
    externalTrafficPolicy: Local
    internalTrafficPolicy: Cluster
  config:
    log_received_traces: true
    log_received_spans: &logged {enabled: true, include_all_attributes: true, filter_by_status_error: true}
    log_discarded_spans: *logged
    extend_writes: true
    max_attribute_bytes: 1024
    cost_attribution: {enabled: true, max_cardinality: 500, stale_duration: 5m}

compactor:
  <<: *pod
  strategy: {type: Recreate}
  dnsConfigOverides: {enabled: true, dnsConfig: {options: [{name: ndots, value: "1"}]}}
  autoscaling:
    enabled: true
    minReplicas: 1
    maxReplicas: 2
    hpa: {enabled: false, behavior: {a: b}, targetCPUUtilizationPercentage: 90, targetMemoryUtilizationPercentage: 90}
    keda:
      enabled: true
      annotations: {a: b}
      pollingInterval: 10
      cooldownPeriod: 10
      initialCooldownPeriod: 10
      fallback: {replicas: 1}
      advanced: {horizontalPodAutoscalerConfig: {behavior: {scaleUp: {stabilizationWindowSeconds: 5}}}}
      triggers:
        - {type: prometheus, metadata: {serverAddress: "http://prometheus:9090", query: sum(tempodb_blocks)}}
        - {type: cron, metadata: {start: 0 6 * * *, end: 0 8 * * *, timezone: UTC, desiredReplicas: "2"}}
  config:
    compaction: &compaction
      block_retention: 100h
      compacted_block_retention: 2h
      compaction_window: 2h
      v2_in_buffer_bytes: 1000
      v2_out_buffer_bytes: 1000
      v2_prefetch_traces_count: 10
      max_compaction_objects: 1000
      max_block_bytes: 1000
      retention_concurrency: 2
      max_time_per_tenant: 1m
      compaction_cycle: 1m
backendScheduler: {<<: *pod, enabled: true, config: {job_timeout: 5s, provider: {compaction: {compaction: *compaction}}}}
backendWorker: {<<: *pod, config: {finish_on_shutdown_timeout: 5s}}
blockBuilder: {enabled: true, replicas: 3}
liveStore: {enabled: true, replicas: 3}
ingest:
  kafka: {address: "kafka:9092", topic: tempo, auto_create_topic_enabled: true, auto_create_topic_default_partitions: 3}

queryFrontend:
  <<: *pod
  autoscaling: *scaling
  mcp_server: {enabled: true}
  query: {enabled: true, image: {tag: 2.9.0}, config: "backend: localhost:3200"}
  service: {port: 16686, httpMetricsPort: 3100, grpcPort: 9095, type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}
  ingress: {enabled: true, hosts: [{host: jaeger.example.com}]}
  config:
    max_outstanding_per_tenant: 100
    max_retries: 1
    search: {concurrent_jobs: 10, target_bytes_per_job: 1000, max_spans_per_span_set: 10}
    trace_by_id: {query_shards: 5, hedge_requests_at: 1s, hedge_requests_up_to: 2}
    metrics:
      concurrent_jobs: 10
      target_bytes_per_job: 1000
      max_duration: 1.5h
      query_backend_after: 10m
      interval: 1m
      duration_slo: 1s
      throughput_bytes_slo: 1000

traces:
  jaeger:
    grpc: {enabled: true, receiverConfig: {endpoint: "${env:POD_IP}:14251"}}
    thriftBinary: {enabled: true}
    thriftCompact: {enabled: true}
    thriftHttp: {enabled: true}
  zipkin: {enabled: true}
  otlp:
    http: {enabled: true, receiverConfig: {endpoint: "0.0.0.0:4318"}}
    grpc: {enabled: true, port: 4317, receiverConfig: {max_recv_msg_size_mib: 100}}
  opencensus: {enabled: true}
  kafka: {brokers: ["edge:9092"], topic: spans, encoding: jaeger_proto, group_id: tempo, protocol_version: 2.0.0}

memberlist: {node_name: a, cluster_label: "{{ .Release.Name }}", bind_port: 7946}
search: {enabled: true}
server:
  httpListenPort: 3100
  logLevel: debug
  logFormat: logfmt
  grpc_server_max_recv_msg_size: 1000
  grpc_server_max_send_msg_size: 1000
  http_server_read_timeout: 1m
  http_server_write_timeout: 1m
cache:
  caches:
    - {memcached: {host: '{{ include "tempo.fullname" . }}-memcached'}, roles: [bloom]}
    - {redis: {endpoint: redis}, roles: [parquet-page]}
storage:
  trace:
    backend: gcs
    gcs: {bucket_name: traces, prefix: plant/one, chunk_buffer_size: 1000}
    block: {version: vParquet4, dedicated_columns: [{name: a}]}
    pool: {max_workers: 10, queue_depth: 10}
    search: {prefetch_trace_count: 10}
    blocklist_poll: 1m
    blocklist_poll_concurrency: 5
    blocklist_poll_fallback: true
    blocklist_poll_tenant_index_builders: 1
    blocklist_poll_stale_tenant_index: 1h
    empty_tenant_deletion_age: 1h
    empty_tenant_deletion_enabled: true
  admin: {backend: filesystem}

global_overrides: {per_tenant_override_config: /conf/overrides.yaml, max_bytes_per_tag_values_query: 1000}
overrides:
  per_tenant_override_config: /runtime-config/overrides.yaml
  defaults: {metrics_generator: {processors: [host-info]}}
per_tenant_overrides:
  shop:
    cost_attribution: {dimensions: {resource.service.name: service}}
    metrics_generator: {processors: [], processor: {span_metrics: {intrinsic_dimensions: {span_kind: false}}}}
  "*": {ingestion: {rate_limit_bytes: 1000}}

memcached:
  <<: *pod
  enabled: true
  image: {registry: mirror.example.com, repository: memcached, tag: 1.5.0, pullPolicy: Always}
  host: memcached
  extraArgs: [-m, "2048", -v]
memcachedExporter: {enabled: true, image: {tag: v0.15.0}}
memcachedParquetPage: {enabled: true}

metaMonitoring:
  serviceMonitor:
    enabled: true
    namespace: monitoring
    namespaceSelector: {any: true}
    annotations: {a: b}
    labels: {a: b}
    interval: 15s
    scrapeTimeout: 5s
    relabelings: [{targetLabel: plant, replacement: one}]
    metricRelabelings: [{action: labeldrop, regex: id}]
    scheme: https
    tlsConfig: {insecureSkipVerify: true}
  grafanaAgent: {enabled: true, installOperator: true}
prometheusRule: {enabled: true, namespace: monitoring, annotations: {a: b}, labels: {a: b}, groups: [{name: tempo}]}

gateway:
  <<: *pod
  enabled: true
  autoscaling: *scaling
  verboseLogging: true
  image: {repository: nginxinc/nginx-unprivileged, tag: 1.19-alpine, pullPolicy: Always}
  service:
    port: 8080
    type: NodePort
    clusterIP: 10.0.0.3
    nodePort: 30080
    grpcNodePort: 30081
    loadBalancerIP: 10.0.0.4
    additionalPorts: [{name: more, port: 81}]
  ingress:
    enabled: true
    labels: {a: b}
    ingressClassName: nginx
    annotations: {a: b}
    hosts: [{host: tempo.example.com, paths: [{path: /, pathType: Prefix}]}]
    tls: [{secretName: wildcard, hosts: ["*.example.com"]}]
  route:
    main:
      enabled: true
      apiVersion: gateway.networking.k8s.io/v1
      kind: HTTPRoute
      annotations: {a: b}
      labels: {a: b}
      hostnames: [traces.example.com]
      parentRefs: [{name: edge}]
      matches: [{path: {type: PathPrefix, value: /}}]
      timeouts: {request: 2m}
      filters: [{type: RequestRedirect}]
      additionalRules: [{name: more}]
  basicAuth: {enabled: true, username: grafana, password: hush, htpasswd: "grafana:hush", existingSecret: users}
  nginxConfig:
    logFormat: main
    mainSnippet: a
    serverSnippet: b
    httpSnippet: c
    resolver: 10.0.0.10
    ssl: true
    tlsSecretName: gateway
    enableIPv6: true
    file: d
ingress:
  enabled: true
  hosts: [direct.example.com]
  paths: {ingester: [{path: /flush}]}
route:
  grpc: {enabled: true, kind: GRPCRoute, hostnames: [otlp.example.com], parentRefs: [{name: edge}]}
  udp: {enabled: true, kind: UDPRoute}

minio: {enabled: true, rootPassword: hush}
rollout_operator: {enabled: true}
enterprise: {enabled: true, image: {tag: v2.8.0}}
enterpriseFederationFrontend: {enabled: true}
enterpriseGateway: {replicas: 2}
adminApi: {replicas: 2}
license: {contents: hush}
tokengenJob: {enable: true}
provisioner: {enabled: true}
kubectlImage: {tag: latest}
extraObjects: [{apiVersion: v1, kind: ConfigMap, metadata: {name: more}}]
tests: {integration: {enabled: true}}
