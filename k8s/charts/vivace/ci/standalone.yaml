# One pod for a team: a volume and a bucket, no Kafka; with backups, TLS, logins, span metrics and monitoring.
standalone: {enabled: true}
persistence: {size: 10Gi, storageClass: ssd}
storage: {url: "s3://traces/vivace", existingSecret: bucket}
backup: {enabled: true, existingClaim: backups}
retention: 30d
tls:
  issuerRef: {name: traces, kind: ClusterIssuer}
access:
  modes: [tokens, basic]
  existingSecret: vivace-access
  proberToken: {name: vivace-access}
  monitorToken: {name: vivace-access}
traces:
  zipkin: {enabled: true}
queryFrontend:
  mcp_server: {enabled: true}
metricsGenerator: {enabled: true}
remoteWrite: {url: "http://prometheus.monitoring:9090/api/v1/write"}
ingress: {enabled: true, hosts: [traces.example.com]}
networkPolicy: {enabled: true}
metaMonitoring:
  serviceMonitor: {enabled: true}
prometheusRule: {enabled: true}
dashboards: {enabled: true}
