# GKE: Cloud Storage by workload identity, so without any key; the Gateway API; KEDA.
image:
  registry: europe-docker.pkg.dev
  repository: example/observability/vivace

kafka:
  brokers: bootstrap.traces.kafka.example.com:9092
topics:
  partitions: 12

storage:
  url: gs://traces/production
serviceAccount:
  name: vivace
  annotations:
    iam.gke.io/gcp-service-account: vivace@example.iam.gserviceaccount.com
retention: 14d

defaults:
  nodeSelector: {kubernetes.io/os: linux}
  tolerations:
    - {key: cloud.google.com/gke-spot, operator: Equal, value: "true", effect: NoSchedule}
  # Spot machines leave little time.
  terminationGracePeriodSeconds: 25
ingester:
  autoscaling: {enabled: true, type: keda, minReplicas: 1, maxReplicas: 12}
querier:
  replicas: 2

# The Gateway checks callers.
access: {checkedByProxy: true}
route:
  enabled: true
  parentRefs: [{name: internal, namespace: gateways}]
  hostnames: [traces.example.com]

metaMonitoring:
  podMonitor: {enabled: true, interval: 30s}
