# One installation for several teams: each has its tenant, its tokens and its limits, and all ports speak TLS.
# `secrets()` of ../credentials.py makes the Secrets vivace-tls and vivace-access.
kafka:
  brokers: kafka:9092
topics:
  create: job
  partitions: 8
storage:
  url: s3://traces/tenants
  region: eu-central-1
  existingSecret: bucket
retention: 14d

tls:
  existingSecret: vivace-tls
access:
  modes: [tokens, basic]
  existingSecret: vivace-access
  internalToken: {name: vivace-access}
  proberToken: {name: vivace-access}
  monitorToken: {name: vivace-access}

multitenancyEnabled: true
queries:
  multiTenant: true
overrides:
  defaults:
    ingestion: {rate_limit_bytes: 15000000, burst_size_bytes: 20000000}
per_tenant_overrides:
  shop:
    ingestion: {rate_limit_bytes: 40000000, burst_size_bytes: 60000000}
  bank:
    compaction: {block_retention: 2160h}

distributor:
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 512Mi}
ingester:
  replicas: 2
  resources:
    requests: {cpu: 600m, memory: 512Mi}
    limits: {memory: 1Gi}
memcached:
  # enabled: true
  # replicas: 2

ingress:
  enabled: true
  ingressClassName: nginx
  hosts: [traces.example.com]
  tls: [{hosts: [traces.example.com, otlp.example.com], secretName: public-tls}]
  grpc: {enabled: true, hosts: [otlp.example.com]}
networkPolicy:
  enabled: true
  clients: [{namespaceSelector: {}}]
  monitoring: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
metaMonitoring:
  serviceMonitor: {enabled: true, interval: 15s}
prometheusRule:
  enabled: true
