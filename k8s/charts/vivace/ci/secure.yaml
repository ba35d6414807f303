# Certificates from cert-manager for everybody, tokens of an identity provider, and KEDA by what waits.
kafka:
  brokers: kafka:9092
storage:
  url: s3://traces/vivace
  sse: {type: SSE-KMS, kmsKeyId: alias/traces}
history: {url: "http://tempo-query-frontend.tempo.svc:3200", until: "2026-03-01T12:00:00Z"}
tls:
  issuerRef: {name: traces, kind: ClusterIssuer}
  dnsNames: [traces.internal.example.com]
  clientCertificate: optional
access:
  modes: [mtls, jwt]
  credentials:
    prober-and-monitors: {certificates: [x-vivace-client], tenants: all, verbs: [write, read, admin]}
  jwt: {keys: "https://login.example.com/keys.json", issuer: "https://login.example.com", audience: vivace, verbsClaim: scope}
multitenancyEnabled: true
probe: {tenant: vivace-probe}
remoteWrite:
  url: https://mimir.example.com/api/v1/push
  externalLabels: {cluster: eu-1}
  tls: {existingSecret: mimir}
metricsGenerator: {enabled: true}
gateway: {enabled: true}
defaults:
  autoscaling: {enabled: true, type: keda}
keda:
  prometheus: {serverAddress: "http://prometheus.monitoring:9090", labels: {cluster: eu-1}}
route:
  enabled: true
  parentRefs: [{name: public, namespace: gateways}]
  hostnames: [traces.example.com]
  timeouts: {request: 10m}
networkPolicy:
  enabled: true
  egress: [{ports: [{port: 9092}]}]
metaMonitoring:
  podMonitor: {enabled: true}
