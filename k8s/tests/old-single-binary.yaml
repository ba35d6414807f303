# Values of the single-binary chart `tempo`, for a team with a volume and span metrics.
tempo:
  tag: 2.9.0
  retention: 240h
  memBallastSizeMbs: 0
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  extraArgs:
    config.expand-env: true
    log.level: warn
  extraEnv:
    - {name: PLANT, value: north}
  server: {http_listen_port: 3100}
  receivers:
    jaeger:
      protocols: {thrift_binary: null}
    zipkin: {endpoint: "0.0.0.0:9412"}
  queryFrontend:
    search: {max_duration: 240h}
  metricsGenerator:
    enabled: true
    registry:
      collection_interval: 5s
      external_labels: {plant: "${PLANT}"}
  overrides:
    defaults:
      metrics_generator:
        processors: [span-metrics, local-blocks]
persistence: {enabled: true, size: 30Gi, storageClassName: fast}
securityContext: {runAsUser: 0, fsGroup: 0}
service:
  type: LoadBalancer
  loadBalancerSourceRanges: [10.0.0.0/8]
serviceMonitor:
  enabled: true
  additionalLabels: {release: metrics}
networkPolicy: {enabled: true}
nodeSelector: {pool: tools}
