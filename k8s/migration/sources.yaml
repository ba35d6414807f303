# The kinds of input. Each is turned into the configuration that Tempo had in force, which keys.yaml then converts.
#
#   title      what the report calls it
#   signs      keys that no other kind has
#   retention  how long Tempo 2 keeps traces if the input does not say
#   defaults   what applies unless the input sets or removes it
#   keys       its keys, and their names in keys.yaml. It ignores all others

tempo-distributed:
  title: the chart tempo-distributed
  signs: [
    backendScheduler, backendWorker, blockBuilder, gateway, global_overrides, liveStore, memcached, metaMonitoring,
    metricsGenerator, minio, multitenancyEnabled, per_tenant_overrides, queryFrontend, reportingEnabled, route,
    streamOverHTTPEnabled, tempo.structuredConfig, traces, useExternalConfig,
    compactor.config, distributor.config, ingester.config, querier.config,
    compactor.replicas, distributor.replicas, ingester.replicas, querier.replicas,
  ]
  retention: 48h
  defaults:
    metricsGenerator:
      config:
        processor:
          span_metrics:
            histogram_buckets: [0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.02, 2.05, 4.1]

tempo:
  title: the single-binary chart tempo
  signs: [
    affinity, nodeSelector, persistence, podAnnotations, replicas, securityContext, service.type, serviceMonitor,
    tempoQuery, tolerations, tempo.backendScheduler, tempo.backendWorker, tempo.extraArgs, tempo.extraEnv,
    tempo.extraEnvFrom, tempo.global_overrides, tempo.ingester, tempo.liveStore, tempo.memBallastSizeMbs,
    tempo.metricsGenerator, tempo.multitenancyEnabled, tempo.overrides, tempo.per_tenant_overrides, tempo.querier,
    tempo.queryFrontend, tempo.receivers, tempo.reportingEnabled, tempo.repository, tempo.resources, tempo.retention,
    tempo.searchEnabled, tempo.server, tempo.storage, tempo.tag,
  ]
  retention: 24h
  defaults:
    persistence: {size: 10Gi}
    tempo:
      retention: 24h
      metricsGenerator: {remoteWriteUrl: "http://prometheus.monitoring:9090/api/v1/write"}
      receivers:
        jaeger:
          protocols:
            grpc: {endpoint: "0.0.0.0:14250"}
            thrift_binary: {endpoint: "0.0.0.0:6832"}
            thrift_compact: {endpoint: "0.0.0.0:6831"}
            thrift_http: {endpoint: "0.0.0.0:14268"}
  keys:
    affinity: standalone.affinity
    annotations: standalone.annotations
    config: config
    dnsConfig: standalone.dnsConfig
    enabled: enabled
    extraContainers: standalone.extraContainers
    extraLabels: global.commonLabels
    extraObjects: extraObjects
    extraVolumes: standalone.extraVolumes
    fullnameOverride: fullnameOverride
    global: global
    hostAliases: standalone.hostAliases
    initContainers: standalone.initContainers
    labels: standalone.labels
    nameOverride: nameOverride
    networkPolicy: networkPolicy
    nodeSelector: defaults.nodeSelector
    persistence: persistence
    podAnnotations: standalone.podAnnotations
    podLabels: standalone.podLabels
    priorityClassName: standalone.priorityClassName
    replicas: standalone.replicas
    revisionHistoryLimit: tempo.revisionHistoryLimit
    securityContext: tempo.podSecurityContext
    service: standalone.service
    serviceAccount: serviceAccount
    serviceMonitor: metaMonitoring.serviceMonitor
    serviceMonitor.additionalLabels: metaMonitoring.serviceMonitor.labels
    tempo.backendScheduler: config.backend_scheduler
    tempo.backendWorker: config.backend_worker
    tempo.extraArgs: standalone.extraArgs
    tempo.extraEnv: standalone.extraEnv
    tempo.extraEnvFrom: standalone.extraEnvFrom
    tempo.extraVolumeMounts: standalone.extraVolumeMounts
    tempo.global_overrides: config.overrides
    tempo.ingester: config.ingester
    tempo.liveStore: config.live_store
    tempo.livenessProbe: tempo.livenessProbe
    tempo.memBallastSizeMbs: global.goSettings.ballast
    tempo.metricsGenerator: config.metrics_generator
    tempo.metricsGenerator.enabled: metricsGenerator.enabled
    tempo.metricsGenerator.remoteWriteUrl: metricsGenerator.remoteWriteUrl
    tempo.multitenancyEnabled: config.multitenancy_enabled
    tempo.overrides: overrides
    tempo.per_tenant_overrides: per_tenant_overrides
    tempo.pullPolicy: tempo.image.pullPolicy
    tempo.pullSecrets: tempo.image.pullSecrets
    tempo.querier: config.querier
    tempo.queryFrontend: config.query_frontend
    tempo.readinessProbe: tempo.readinessProbe
    tempo.receivers: config.distributor.receivers
    tempo.registry: tempo.image.registry
    tempo.reportingEnabled: config.usage_report.reporting_enabled
    tempo.repository: tempo.image.repository
    tempo.resources: standalone.resources
    tempo.retention: config.compactor.compaction.block_retention
    tempo.searchEnabled: config.search_enabled
    tempo.securityContext: tempo.securityContext
    tempo.server: config.server
    tempo.storage: config.storage
    tempo.streamOverHttpEnabled: config.stream_over_http_enabled
    tempo.tag: tempo.image.tag
    tempo.updateStrategy: tempo.updateStrategy
    tempoQuery: queryFrontend.query
    tolerations: defaults.tolerations

tempo.yaml:
  title: Tempo's configuration file
  signs: [
    auth_enabled, backend_scheduler, backend_worker, compactor.compaction, distributor.receivers, http_api_prefix,
    ingester.lifecycler, ingester.max_block_duration, live_store, metrics_generator, multitenancy_enabled,
    query_frontend, server.grpc_listen_port, server.http_listen_address, server.http_listen_port, server.log_level,
    stream_over_http_enabled, target, usage_report,
  ]
  retention: 336h
