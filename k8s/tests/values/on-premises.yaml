# A company's own machines: MinIO, Kafka with SCRAM and the company's CA, a gateway, span metrics.
global:
  image:
    registry: harbor.example.com:5000

kafka:
  brokers: main-kafka-bootstrap.kafka.svc:9093
  securityProtocol: sasl_ssl
  sasl:
    mechanism: SCRAM-SHA-512
    existingSecret: kafka-user
  tls:
    existingSecret: company-ca
topics:
  create: job
  partitions: 6

storage:
  url: s3://traces/plant-1
  endpoint: http://minio.storage.svc:9000
  existingSecret: bucket
retention: 90d

metricsGenerator:
  enabled: true
remoteWrite:
  url: http://prometheus.monitoring.svc:9090/api/v1/write
overrides:
  defaults:
    metrics_generator:
      processors: [span-metrics, service-graphs]

ingester:
  replicas: 2
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/component: ingester}
# The company's proxy checks callers.
access: {checkedByProxy: true}
gateway:
  enabled: true
  service: {type: NodePort}
networkPolicy:
  enabled: true
log:
  format: text
