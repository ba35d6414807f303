# A large installation: Kafka with passwords, everything scaled, reached through Ingress and Gateway API.
image:
  registry: registry.example.com
  repository: tracing/vivace
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullSecrets: [registry]
kafka:
  brokers: [kafka-0:9093, kafka-1:9093]
  securityProtocol: sasl_ssl
  sasl:
    mechanism: SCRAM-SHA-512
    existingSecret: kafka-user
topics:
  create: job
  partitions: 32
  retention: 2d
storage:
  url: s3://traces/vivace
  region: eu-central-1
backup:
  enabled: true
  url: s3://backups/vivace
  every: 6h
  existingSecret: backup-keys
  endpoint: https://s3.example.com
retention: 30d
queries:
  timeout: 60s
  searchRangeMax: 168h0m0s
  metricsRangeMax: 24h
log:
  level: info,vivace_ingester=debug
remoteWrite:
  url: http://prometheus:9090/api/v1/write
  existingSecret: prometheus
config:
  VIVACE_KAFKA_MESSAGE_BYTES_MAX: 2000000
# The gateway asks for passwords.
access: {tenantHeaderTrusted: true}
secretConfig:
  VIVACE_KAFKA_CLIENT_ID: {name: kafka-user, key: client}
secretFiles:
  access: vivace-access
multitenancyEnabled: true
overrides:
  defaults:
    metrics_generator:
      processors: [span-metrics, service-graphs]
per_tenant_overrides:
  shop:
    retention: {keep: 72h}
serviceAccount:
  annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::1:role/vivace"}
defaults:
  replicas: 3
  priorityClassName: tracing
  podLabels: {team: observability}
distributor:
  autoscaling: {enabled: true, minReplicas: 3, maxReplicas: 20}
  appProtocol: {grpc: kubernetes.io/h2c}
ingester:
  autoscaling: {enabled: true, minReplicas: 3, maxReplicas: 32, targetMemoryUtilizationPercentage: 90}
  config: {VIVACE_INGESTER_BLOCK_AGE_MAX: 1m}
queryFrontend:
  podDisruptionBudget: {minAvailable: 50%, unhealthyPodEvictionPolicy: AlwaysAllow}
metricsGenerator: {enabled: true, replicas: 1}
memcached: {enabled: true}
gateway: {enabled: true}
basicAuth: {existingSecret: users}
ingress:
  enabled: true
  ingressClassName: nginx
  hosts: [traces.example.com]
  tls: [{hosts: [traces.example.com], secretName: traces-tls}]
  grpc: {enabled: true, hosts: [otlp.example.com]}
route:
  enabled: true
  parentRefs: [{name: public, namespace: gateways}]
  hostnames: [traces.example.com]
  grpc: {hostnames: [otlp.example.com]}
networkPolicy:
  enabled: true
  clients: [{namespaceSelector: {}}]
  monitoring: [{namespaceSelector: {matchLabels: {name: monitoring}}}]
  egress: [{ports: [{port: 443}, {port: 9093}, {port: 9090}]}]
metaMonitoring:
  serviceMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}}
prometheusRule:
  enabled: true
  groups: [{name: own, rules: [{alert: ManySpans, expr: 'sum(rate(vivace_distributor_spans_received_total[5m])) > 1e5'}]}]
dashboards: {enabled: true, annotations: {grafana_folder: Vivace}}
probe: {schedule: "*/30 * * * *", tenant: probe}
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: '{{ include "vivace.fullname" . }}-extra'}
  - |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: {{ .Release.Name }}-text}
