# Values of the chart tempo-distributed that this chart does not have, or has elsewhere. All others mean the same as there.
# The chart reads this table (templates/_check.tpl). k8s/migrate.py reads `moved` and `ignored`, and has all keys of
# Tempo's own configuration in k8s/migration/keys.yaml. `*` stands for every component.

# Old key: new key. migrate.py moves the value. The chart refuses the old key and names the new one.
moved:
  "*.containerSecurityContext": "*.securityContext"
  "*.maxSurge": "*.strategy.rollingUpdate.maxSurge"
  "*.maxUnavailable": "*.podDisruptionBudget.maxUnavailable"
  "*.rollingUpdate": "*.strategy.rollingUpdate"
  compactor.config.compaction.block_retention: retention
  gateway.basicAuth.existingSecret: basicAuth.existingSecret
  gateway.ingress.annotations: ingress.annotations
  gateway.ingress.enabled: ingress.enabled
  gateway.ingress.hosts: ingress.hosts
  gateway.ingress.ingressClassName: ingress.ingressClassName
  gateway.ingress.labels: ingress.labels
  gateway.ingress.tls: ingress.tls
  global_overrides.defaults: overrides.defaults
  global_overrides.metrics_generator_processors: overrides.defaults.metrics_generator.processors
  metricsGenerator.config.processor: overrides.defaults.metrics_generator.processor
  metricsGenerator.remoteWriteUrl: remoteWrite.url
  queryFrontend.config.metrics.max_duration: queries.metricsRangeMax
  queryFrontend.config.search.max_duration: queries.searchRangeMax
  server.logLevel: log.level
  tempo.image.pullSecrets: image.pullSecrets
  tempo.image.registry: image.registry
  tempo.podAnnotations: defaults.podAnnotations
  tempo.podLabels: defaults.podLabels
  tempo.podSecurityContext: defaults.podSecurityContext
  tempo.readinessProbe: defaults.readinessProbe
  tempo.securityContext: defaults.securityContext
  tempo.service: defaults.service

# Old key: what to do instead. The chart refuses it, as the installation would not do what the value says.
refused:
  "*.dnsConfigOverides.enabled": "*.dnsConfig"
  "*.extraPorts": a Service of your own in extraObjects
  adminApi.enabled: nothing; there is no enterprise version
  backendScheduler.enabled: retention; the compactor plans its merges itself
  compactor.autoscaling.hpa.enabled: compactor.autoscaling.enabled
  compactor.autoscaling.keda.enabled: "compactor.autoscaling.enabled with `type: keda`"
  enterprise.enabled: nothing; there is no enterprise version
  distributor.shutdownDelay: distributor.config.VIVACE_DISTRIBUTOR_SHUTDOWN_DELAY
  externalConfigSecretName: defaults.extraEnvFrom
  gateway.basicAuth.enabled: basicAuth.existingSecret, a Secret with the file `.htpasswd`
  gateway.basicAuth.htpasswd: basicAuth.existingSecret, a Secret with the file `.htpasswd`
  gateway.basicAuth.password: basicAuth.existingSecret, a Secret with the file `.htpasswd`
  gateway.basicAuth.username: basicAuth.existingSecret, a Secret with the file `.htpasswd`
  gateway.nginxConfig.httpSnippet: a proxy of your own
  gateway.nginxConfig.serverSnippet: a proxy of your own
  global_overrides.block_retention: retention
  global_overrides.compaction: overrides.defaults.compaction
  global_overrides.overrides: per_tenant_overrides
  ingest.kafka.address: kafka.brokers
  ingester.persistence.inMemory: nothing; ingesters have no volumes and lose no data
  memcached.host: config.VIVACE_CACHE_MEMCACHED_SERVERS
  metaMonitoring.grafanaAgent.enabled: metaMonitoring.serviceMonitor.enabled
  minio.enabled: storage.url, with a bucket that you run yourself
  querier.config.search.query_timeout: queries.timeout, which limits a whole query and not one of its jobs
  queryFrontend.ingress.enabled: ingress.enabled
  queryFrontend.query.enabled: the path /jaeger of the query-frontend's port 3200, which has Jaeger's API and can serve Jaeger UI; see docs/reference/api/jaeger.md
  storage.trace.azure: storage.url and storage.existingSecret
  storage.trace.backend: storage.url
  storage.trace.gcs: storage.url and storage.existingSecret
  storage.trace.s3: storage.url, storage.endpoint and storage.existingSecret
  tempo.backendScheduler: retention
  tempo.backendWorker: retention
  tempo.global_overrides: overrides.defaults
  tempo.image.repository: image.repository
  tempo.image.tag: image.tag
  tempo.multitenancyEnabled: multitenancyEnabled
  tempo.overrides: overrides.defaults and per_tenant_overrides
  tempo.per_tenant_overrides: per_tenant_overrides
  tempo.storage: storage.url
  tempo.structuredConfig: config
  traces.kafka.auth: kafka.securityProtocol, kafka.sasl and kafka.tls, which hold for these brokers, too
  traces.kafka.tls: kafka.securityProtocol and kafka.tls, which hold for these brokers, too
  traces.opencensus.enabled: an OpenTelemetry Collector that sends OTLP
  useExternalConfig: defaults.extraEnvFrom

# Old key: why it has no effect any more. The chart accepts it and says so after an installation.
ignored:
  "*.persistence": there are no volumes
  "*.persistentVolumeClaimRetentionPolicy": there are no volumes
  "*.statefulStrategy": there are no volumes
  "*.serviceDiscovery": every stage always has a headless Service
  backendWorker: the compactor does its work; only a block_retention above 14 days counts, unless `retention` is set
  cache: "`memcached.enabled` is enough"
  configStorageType: settings are environment variables of the pods
  enterpriseFederationFrontend: there is no enterprise version
  enterpriseGateway: there is no enterprise version
  externalConfigVersion: settings are environment variables of the pods
  federationFrontend: there is no enterprise version
  gateway.nginxConfig: the gateway has its own configuration
  gateway.verboseLogging: the gateway logs errors only
  global_overrides.per_tenant_override_config: the chart mounts the file of overrides
  ingester.zoneAwareReplication: Kafka replicates, and pods spread over zones
  kubectlImage: no Job needs kubectl
  license: there is no enterprise version
  memberlist: there is no gossip ring
  memcachedExporter: queriers have metrics of the cache
  metricsGenerator.kind: it is a Deployment
  metricsGenerator.walEmptyDir: the log is the WAL
  provisioner: there is no enterprise version
  rbac: no component uses the Kubernetes API
  reportingEnabled: nothing is reported to anyone
  rollout_operator: ingesters need no order
  server: ports and limits are settings, see docs/reference/settings.md
  storage.admin: there is no enterprise version
  storage.trace: blocks need no options
  streamOverHTTPEnabled: streaming is always on
  tempo.dnsConfig: its place is defaults.dnsConfig
  tempo.image.pullPolicy: its place is image.pullPolicy
  tempo.livenessProbe: pods are asked for /live; /ready fails while Kafka or the bucket is down, and they would restart
  tempo.memberlist: there is no gossip ring
  tempo.revisionHistoryLimit: its place is defaults.revisionHistoryLimit
  tests: "`helm test` always writes traces and reads them back"
  tokengenJob: there is no enterprise version
  traces.otlp: OTLP over gRPC and HTTP is always on, and takes requests of 64 MiB
  traces.otlp.grpc.receiverConfig.tls: "`tls` protects all ports"
  traces.otlp.http.receiverConfig.cors: browsers need distributor.config.VIVACE_DISTRIBUTOR_CORS_ORIGINS
  traces.otlp.http.receiverConfig.tls: "`tls` protects all ports"

# Old keys that stand in for a missing `retention`, if they are longer than its default.
retentions:
  - backendScheduler.config.provider.compaction.compaction.block_retention
  - backendWorker.config.compaction.block_retention
  - tempo.retention

# Old key: why migrate.py leaves it out, although the chart has a value of this name.
different:
  "*.livenessProbe": the chart has probes that fit its pods
  gateway.readinessProbe: the chart has probes that fit its pods
  memcached.readinessProbe: the chart has probes that fit its pods
  traces.kafka.group_id: in one group with Tempo, each gets only a part of the spans; set it when Tempo has stopped, to go on at its offsets
  compactor.image.repository: &image it names an image of Tempo; all stages have `image`
  compactor.image.tag: *image
  distributor.image.repository: *image
  distributor.image.tag: *image
  ingester.image.repository: *image
  ingester.image.tag: *image
  metricsGenerator.image.repository: *image
  metricsGenerator.image.tag: *image
  querier.image.repository: *image
  querier.image.tag: *image
  queryFrontend.image.repository: *image
  queryFrontend.image.tag: *image
  compactor.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  distributor.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  global.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  ingester.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  metricsGenerator.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  querier.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
  queryFrontend.extraArgs: arguments of Tempo mean nothing to Vivace, whose settings are in `config`
