# Values for tempo-distributed 2.x: one tenant, Amazon S3 by a role of the service account, autoscaling.
# Input of migrate.py.
nameOverride: tempo
streamOverHTTPEnabled: true
reportingEnabled: false

global:
  image:
    registry: mirror.example.com
  commonLabels:
    cost-center: platform
  podLabels:
    team: observability
  extraArgs:
    - -config.expand-env=true
    - -log.level=warn
  extraEnv:
    - name: AWS_STS_REGIONAL_ENDPOINTS
      value: regional
    - name: GOGC
      value: "80"
    - name: MIMIR_PASSWORD
      valueFrom:
        secretKeyRef: {name: mimir-writer, key: password}

tempo:
  image:
    tag: 2.10.1
  revisionHistoryLimit: 3
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities:
      drop: [ALL]
  readinessProbe:
    initialDelaySeconds: 45
  structuredConfig:
    query_frontend:
      api_timeout: 45s
      search:
        max_duration: 168h
        duration_slo: 5s
    distributor:
      retry_after_on_resource_exhausted: 10s
    memberlist:
      cluster_label: traces-prod

serviceAccount:
  name: tempo
  annotations:
    eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/tempo

storage:
  trace:
    backend: s3
    s3:
      bucket: traces
      endpoint: s3.eu-central-1.amazonaws.com
      storage_class: STANDARD
      bucket_lookup_type: 2
      tags:
        owner: observability
      sse:
        type: SSE-KMS
        kms_key_id: arn:aws:kms:eu-central-1:111122223333:key/traces
    block:
      version: vParquet4
      dedicated_columns:
        - {scope: span, name: http.route, type: string}
        - {scope: resource, name: k8s.namespace.name, type: string}
    blocklist_poll: 2m

traces:
  otlp:
    grpc:
      enabled: true
    http:
      enabled: true

overrides:
  defaults:
    ingestion:
      rate_strategy: global
      rate_limit_bytes: 50000000
      burst_size_bytes: 80000000
      max_traces_per_user: 100000
    global:
      max_bytes_per_trace: 30000000
    metrics_generator:
      processors: [service-graphs, span-metrics, local-blocks]
      max_active_series: 200000
      generate_native_histograms: classic

distributor:
  autoscaling:
    enabled: true
    minReplicas: 2
    maxReplicas: 6
    targetCPUUtilizationPercentage: 70
  resources:
    requests: {cpu: 200m, memory: 256Mi}
    limits: {memory: 512Mi}
  appProtocol:
    grpc: grpc
  config:
    max_attribute_bytes: 4096
    log_discarded_spans:
      enabled: true

ingester:
  replicas: 2
  terminationGracePeriodSeconds: 600
  resources:
    requests: {cpu: 300m, memory: 512Mi}
    limits: {memory: 1Gi}
  zoneAwareReplication:
    enabled: true
    topologyKey: kubernetes.io/hostname
  persistence:
    enabled: true
    size: 50Gi
    storageClass: gp3
  config:
    trace_idle_period: 20s
    complete_block_timeout: 30m

rollout_operator:
  enabled: true

querier:
  replicas: 2
  maxSurge: 1
  rollingUpdate:
    maxUnavailable: 0
  resources:
    requests: {cpu: 200m, memory: 256Mi}
    limits: {memory: 1Gi}
  topologySpreadConstraints: |
    - topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      maxSkew: 2
      labelSelector:
        matchLabels:
          {{- include "tempo.selectorLabels" (dict "ctx" . "component" "querier") | nindent 6 }}

queryFrontend:
  mcp_server:
    enabled: true
  config:
    max_outstanding_per_tenant: 4000
    metrics:
      max_duration: 48h
      concurrent_jobs: 500

compactor:
  autoscaling:
    enabled: true
    minReplicas: 1
    maxReplicas: 3
    hpa:
      enabled: true
      targetCPUUtilizationPercentage: 90
  config:
    compaction:
      block_retention: 720h
      max_block_bytes: 53687091200

metricsGenerator:
  enabled: true
  kind: StatefulSet
  persistence:
    enabled: true
  config:
    processor:
      local_blocks:
        flush_to_storage: true
      span_metrics:
        enable_target_info: true
    storage:
      remote_write:
        - url: http://mimir.metrics.svc/api/v1/push
          headers:
            X-Scope-OrgID: platform
          basic_auth:
            username: traces
            password: ${MIMIR_PASSWORD}

memcached:
  replicas: 1
  extraArgs: ["-m 512"]
memcachedExporter:
  enabled: true

ingress:
  enabled: true
  ingressClassName: alb
  annotations:
    alb.ingress.kubernetes.io/scheme: internal
    external-dns.alpha.kubernetes.io/hostname: traces.example.com
  hosts:
    - traces.example.com

metaMonitoring:
  serviceMonitor:
    enabled: true
    interval: 30s
prometheusRule:
  enabled: true
  groups:
    - name: tempo
      rules:
        - alert: TempoDiscardsSpans
          expr: sum(rate(tempo_discarded_spans_total[5m])) > 0
