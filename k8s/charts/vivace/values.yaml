# Values of the chart. The table in README.md is made from the comments here (`make chart-pages`).
# Keys are those of the chart tempo-distributed where they mean the same.
# After a change, `make chart-pages` also writes files/defaults.yaml, from which empty sections get their defaults.

# -- Names --

# Part of all names, in place of the chart's name. With `tempo`, Services are called as in tempo-distributed.
nameOverride: ""
# Beginning of the names of all objects, in place of release and chart.
fullnameOverride: ""
# Values that a parent chart shares: `image.registry`, `image.pullSecrets`, `priorityClassName`, `commonLabels`,
# `podLabels`, `clusterDomain`, `extraArgs`, `extraEnv`, `extraEnvFrom`.
global: {}

# -- Image of all stages --

image:
  # Registry, such as `registry.example.com`. It precedes `repository`, and replaces the host of a released chart's default.
  registry: ""
  # Name of the image, with or without a registry. A released chart has its release's image as the default.
  repository: vivace
  # One version for all stages. Default: the chart's `appVersion`.
  tag: ""
  # Digest, such as `sha256:…`. It takes precedence over the tag.
  digest: ""
  # Image pull policy.
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

# -- One pod --

# One pod with a volume that runs all stages. It takes the values of `defaults`, and the `config` of each stage.
standalone:
  # Run it in place of a Deployment for each stage. Kafka and a bucket are then optional.
  enabled: false
  # 0 stops the pod.
  replicas: 1
  podSecurityContext:
    fsGroupChangePolicy: OnRootMismatch
  # Default: requests 500m and 2Gi, limits 2Gi.
  resources: {}
persistence:
  # Size of the volume. `VIVACE_DISK_LIMIT` is 80 % of it.
  size: 20Gi
  # StorageClass. Default: that of the cluster.
  storageClass: ""
  # Annotations of the PersistentVolumeClaim.
  annotations: {}
  # Existing PersistentVolumeClaim, in place of the three above.
  existingClaim: ""
  # Backup that fills a new volume: `s3://backups/vivace`, or `/backup/vivace` for `backup.existingClaim`. It is read
  # with the keys of `backup`. It needs `standalone.enabled`.
  restoreFrom: ""
  # Number of its restore point, as `vivace restore --list` prints it. Default: the newest.
  restorePoint: ""
  # Leave out damaged files of the backup, and lose their spans.
  restoreSkipDamaged: false

# -- Kafka --

kafka:
  # Bootstrap brokers, as `host:port`; a list or a string with commas. Required, except with `standalone`.
  brokers: ""
  # Read from a replica in the pod's zone, which saves traffic between zones. It needs Kubernetes 1.35, which labels
  # pods with their zone, and brokers with `broker.rack` and the `RackAwareReplicaSelector`; otherwise it does nothing.
  readWithinZone: true
  # The `broker.rack` of each zone, if it is not the zone's name. Amazon MSK has ids: `{us-east-1a: use1-az4}`.
  racks: {}
  # `plaintext`, `ssl`, `sasl_plaintext` or `sasl_ssl`.
  securityProtocol: ""
  sasl:
    # `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`, or `AWS_MSK_IAM` with the role of the service account.
    mechanism: ""
    # User, if the Secret does not have it.
    username: ""
    # Existing Secret with user and password.
    existingSecret: ""
    # Key of the user in the Secret. Ignored if `username` is set.
    usernameKey: username
    # Key of the password in the Secret.
    passwordKey: password
    # For `OAUTHBEARER`: the OAuth 2 token endpoint. User and password are the client's id and secret.
    tokenUrl: ""
    # Scopes to ask the token endpoint for, separated by spaces.
    scope: ""
    # For `OAUTHBEARER`: the path of a token in the pods. It replaces the secret or, without `tokenUrl`, goes to Kafka.
    tokenFile: ""
  tls:
    # Existing Secret with the CA of the brokers, and with a client certificate if they ask for one.
    existingSecret: ""
    # Key of the CA in the Secret. Empty: those of the system.
    caKey: ca.crt
    # Key of the client certificate in the Secret. Empty: none.
    certificateKey: ""
    # Key of the client certificate's private key in the Secret.
    privateKeyKey: ""

topics:
  # Replaces `vivace` in the names of topics and consumer groups. Each installation on a shared Kafka needs its own.
  # Set it before the first install.
  prefix: ""
  # Who creates the topics. `start`: each process creates missing ones when it starts; `job`: a Job before each
  # install and upgrade; `strimzi`: the operator Strimzi, by `KafkaTopic` objects; `none`: they exist.
  create: start
  # Partitions of the spans topic, the upper bound for ingesters that share the work. It can be raised. A lower
  # number leaves the topics as they are.
  partitions: 16
  # With `start` or `job`: add partitions to topics that have fewer.
  grow: true
  # Replicas of each partition. With one, acknowledged spans are lost with their broker. Default: three, or one for
  # each broker if there are fewer; with `strimzi`, three.
  replication: null
  # How long Kafka keeps spans, which limits how far back a replay can go: `24h` or `2d`. A day of 1,000 spans a
  # second takes about 8 GB for each replica, and up to 20 GB if batches are small.
  retention: 24h
  strimzi:
    # Name of the `Kafka` object. Required for `strimzi`.
    cluster: ""
    # Namespace of the `Kafka` object. Default: the one of the release.
    namespace: ""

# -- Object storage --

storage:
  # Where blocks are kept: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`. Required with Kafka.
  url: ""
  # Region of an S3 bucket.
  region: ""
  # Endpoint of an S3-compatible store, such as `http://minio:9000`.
  endpoint: ""
  # Existing Secret whose keys are the variables of the cloud: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`,
  # `GOOGLE_SERVICE_ACCOUNT_KEY`, or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`. Empty: the
  # identity of the service account.
  existingSecret: ""
  # Put the bucket into the host name of S3 requests; `endpoint` must then begin with it. Default: into the path.
  virtualHostedStyle: false
  sse:
    # How S3 encrypts new files: `SSE-S3` or `SSE-KMS`. Empty: as the bucket is set up.
    type: ""
    # Id or ARN of the key for `SSE-KMS`. Empty: that of the account.
    kmsKeyId: ""
  # Storage account of Azure, if the Secret does not have it.
  accountName: ""
  tls:
    # Existing Secret with the CA of a store of your own.
    existingSecret: ""
    # Key of the CA in the Secret.
    caKey: ca.crt
    # Do not check the certificate of the store.
    insecureSkipVerify: false

# -- Backups --

backup:
  # Back up regularly: in a second container of the one pod, or else in the Deployment `backup`. Required with any
  # other value of `backup`: `true`, or `false` for no backups.
  enabled: null
  # Destination in a bucket: `s3://backups/vivace`.
  url: ""
  # Existing PersistentVolumeClaim, in place of `url`. The destination is `/backup/vivace`.
  existingClaim: ""
  # Time between backups: `30m`, `6h` or `2d`. The alert on old backups follows it.
  every: 24h
  # How long restore points are kept.
  keep: 7d
  # Existing Secret with the keys of the backup's bucket, named as in `storage.existingSecret`. With this or any of the
  # bucket's values below, none of `storage` apply to the backup.
  existingSecret: ""
  # Region of an S3 bucket.
  region: ""
  # Endpoint of an S3-compatible store.
  endpoint: ""
  # As in `storage`.
  virtualHostedStyle: false
  sse:
    # As in `storage`.
    type: ""
    # As in `storage`.
    kmsKeyId: ""
  # Storage account of Azure, if the Secret does not have it.
  accountName: ""
  tls:
    # Existing Secret with the CA of a store of your own.
    existingSecret: ""
    # Key of the CA in the Secret.
    caKey: ca.crt
    # Do not check the certificate of the store.
    insecureSkipVerify: false
  # More environment variables of backups and restores, such as `BACKUP_AWS_SESSION_TOKEN`.
  extraEnv: []
  # Default: requests 100m and 200Mi, limits 512Mi.
  resources: {}

# -- Settings --

# How long traces are kept: `14d`; `0s`: for ever.
retention: ""
queries:
  # Timeout of a query: `30s`.
  timeout: ""
  # Longest time range of a search, such as `7d`. Empty: any.
  searchRangeMax: ""
  # Longest time range of a metrics query, such as `1d`. Empty: any.
  metricsRangeMax: ""
  # Whether `X-Scope-OrgID` may name several tenants, as `a|b`.
  multiTenant: false
history:
  # URL of the Tempo that has the traces from before the move: `http://tempo-query-frontend.tempo.svc:3200`.
  url: ""
  # The time from which Vivace has all spans: `2026-03-01T12:00:00Z`. Tempo answers for times before it.
  until: ""
  # The tenants that have history. Empty: all.
  tenants: []
  # User name for basic authentication at Tempo.
  username: ""
  # Existing Secret with its `password` or, without a name, with a bearer `token`.
  existingSecret: ""
  tls:
    # Existing Secret with the CA of Tempo, and with a client certificate if it asks for one.
    existingSecret: ""
    # Key of the CA in the Secret. Empty: those of the system.
    caKey: ca.crt
    # Key of the client certificate in the Secret. Empty: none.
    certificateKey: ""
    # Key of the client certificate's private key in the Secret.
    privateKeyKey: ""
remoteWrite:
  # Remote write URL of the metrics-generator, such as `http://prometheus:9090/api/v1/write`. Required if
  # `metricsGenerator.enabled`.
  url: ""
  # Existing Secret with `token`, or with `username` and `password`.
  existingSecret: ""
  # Type of authentication: `bearer` or `basic`.
  authentication: basic
  # Headers of all requests: `{X-Scope-OrgID: traces}`.
  headers: {}
  # Labels of all series: `{cluster: eu-1}`.
  externalLabels: {}
  tls:
    # Existing Secret with the CA of the receiver, and with a client certificate if it asks for one.
    existingSecret: ""
    # Key of the CA in the Secret. Empty: those of the system.
    caKey: ca.crt
    # Key of the client certificate in the Secret. Empty: none.
    certificateKey: ""
    # Key of the client certificate's private key in the Secret.
    privateKeyKey: ""
log:
  # `error`, `warn`, `info`, `debug` or `trace`.
  level: info
  # `text` or `json`.
  format: json

# All other settings, by the names of docs/reference/settings.md: `VIVACE_BLOCK_ZSTD_LEVEL: 3`. Those of a single stage are
# better placed in `<stage>.config`, as only its pods restart then.
config: {}
# Settings from existing Secrets: `VIVACE_…: {name: SECRET, key: KEY}`. Only query-frontends get the URLs for incidents
# and the OIDC client secret.
secretConfig: {}
# Existing Secrets that all stages find as folders, for settings that name a file: `{keys: SECRET}` is
# `/etc/vivace/secrets/keys`.
secretFiles: {}

# -- TLS and access control: probes, monitors, gateway, routes and prober follow them --

tls:
  # Existing Secret with `tls.crt`, `tls.key` and the CA. With it, all ports speak TLS only. The certificate
  # needs the name `stageName`, and the full names of the Services of distributor and query-frontend.
  existingSecret: ""
  # In place of `existingSecret`, an issuer of cert-manager, which then makes the certificates: `{name: NAME, kind: ClusterIssuer}`.
  issuerRef: {}
  # More names for the certificate of `issuerRef`, by which clients reach the release.
  dnsNames: []
  # Key of the CA in the Secret.
  caKey: ca.crt
  # The name by which stages know each other. Give no client a certificate that has it.
  stageName: vivace
  # Whether clients show a certificate: `none`, `optional` or `required`.
  clientCertificate: none
  # Existing Secret with the `tls.crt` and `tls.key` that prober and monitors show. With `issuerRef`, the default is a
  # certificate for the name `<release>-client`.
  existingClientSecret: ""
access:
  # Authentication methods: any of `tokens`, `basic`, `mtls` and `jwt`. Empty: none.
  modes: []
  # The callers, as `vivace access new` prints them. They have hashes, not secrets. Changes need no restart.
  credentials: {}
  # Existing Secret with `credentials.yaml`, in place of `credentials`.
  existingSecret: ""
  # `{name, key}` in an existing Secret: 32 random characters or more, by which stages know each other. Required with
  # `modes` and Kafka, unless there is `tls.clientCertificate`.
  internalToken: {name: "", key: internal-token}
  # The same for the secret of the prober and of `helm test`: a credential for one tenant, with `write` and `read`.
  proberToken: {name: "", key: prober-token}
  # The same for the secret with which the monitors scrape: a credential for all tenants, with `admin`.
  monitorToken: {name: "", key: monitor-token}
  # Whether a proxy checks all callers from outside the cluster. Without this, `modes` or the gateway's `basicAuth`, the
  # chart refuses an Ingress, a route, and a Service of the type `LoadBalancer` or `NodePort`.
  checkedByProxy: false
  # Without `modes`: trust `X-Scope-OrgID`, because a proxy checks callers and sets it.
  tenantHeaderTrusted: false
  jwt:
    # URL of the JWKS, or a file of `secretFiles`.
    keys: ""
    # The issuer that a JWT must have (`iss`).
    issuer: ""
    # The audience that a JWT must have (`aud`).
    audience: ""
    # Allowed signature algorithms. Default: `[RS256, ES256]`.
    algorithms: []
    # Claim with the tenants. If it is set, people without the claim are refused. Default: `tenants`.
    tenantsClaim: ""
    # Claim with the verbs. If it is set, people without the claim are refused. Default: `verbs`.
    verbsClaim: ""
    # Claim with a mask or `all`, which each reader's token must then have.
    maskClaim: ""
  oidc:
    # URL of the OpenID Connect provider for single sign-on. The algorithms and claims of `jwt` apply to it, too.
    issuer: ""
    # Client id at that provider. The redirect URI is `/login` of the web page.
    clientId: ""
    # `{name, key}` in an existing Secret: the client secret, if the provider has issued one.
    clientSecret: {name: "", key: client-secret}
    # Which people may sign in, or read with a JWT: mail addresses, `"@DOMAIN"` and `CLAIM=VALUE`.
    allow: []
    # Scopes to request besides `openid`. Default: `[email, profile]`.
    scopes: []

# -- Receivers: OTLP is always on, at 4317 and 4318 --

traces:
  zipkin:
    # Receive Zipkin's formats at port 9411.
    enabled: false
    # `{endpoint: "0.0.0.0:PORT"}` gives pods and Services another port. Each receiver of Jaeger has this value, too.
    receiverConfig: {}
  jaeger:
    grpc:
      # Receive Jaeger's gRPC at port 14250.
      enabled: false
    thriftHttp:
      # Receive Jaeger's Thrift over HTTP at port 14268.
      enabled: false
    thriftCompact:
      # Receive Jaeger's compact Thrift at UDP port 6831.
      enabled: false
    thriftBinary:
      # Receive Jaeger's binary Thrift at UDP port 6832.
      enabled: false
    sampling:
      # Serve Jaeger's remote sampling at port 5778.
      enabled: false
    # Tenant of the spans that come by UDP, without credentials. Required for these with `multitenancyEnabled`; with
    # access control or TLS also without it, as `single-tenant`.
    udpTenant: ""
  # Read external topics, with keys of the collector's Kafka receiver: `topic` (default `otlp_spans`) or
  # `traces.topics`, `encoding` (default `otlp_proto`), `brokers` (default: `kafka.brokers`) and `group_id`; and
  # `tenant`, for records that name none. Empty: read none.
  kafka: {}

# -- LLM traces --

llm:
  # Names of attributes and prices of models, as YAML or as a string: the file of docs/guides/llm.md.
  file: null
  # Existing ConfigMap with `llm.yaml`, in place of `file`.
  existingConfigMap: ""

# -- Tenants --

# Require each request to name its tenant in `X-Scope-OrgID`. Needs `access.modes` or `access.tenantHeaderTrusted`.
multitenancyEnabled: false
overrides:
  # Overrides for all tenants. Pods see changes of overrides within a minute or two, without a restart.
  defaults: {}
# Overrides of single tenants, by name.
per_tenant_overrides: {}
# Existing ConfigMap with `overrides.yaml`, in place of the two above.
externalRuntimeConfigName: ""

# -- Pods: `defaults` holds for all components, and each can have the same values of its own --

defaults:
  # Whether the component is deployed.
  enabled: true
  # Number of pods, without autoscaling.
  replicas: 1
  # Annotations of the Deployment.
  annotations: {}
  # Labels of the Deployment.
  labels: {}
  # Annotations of pods.
  podAnnotations: {}
  # Labels of pods. Azure's workload identity wants `azure.workload.identity/use: "true"`.
  podLabels: {}
  # Requests and limits; in `defaults`, those of the stages. They replace the chart's as a whole. Memory budgets follow
  # the limit by themselves.
  resources: {}
  # Image, as `image` above. Empty keys are taken from there.
  image: {}
  # Settings of this component only, by the names of docs/reference/settings.md.
  config: {}
  # More arguments.
  extraArgs: []
  # More environment variables.
  extraEnv: []
  # ConfigMaps and Secrets with environment variables.
  extraEnvFrom: []
  # More volumes.
  extraVolumes: []
  # More mounts.
  extraVolumeMounts: []
  # Init containers.
  initContainers: []
  # Sidecar containers.
  extraContainers: []
  # Deployment strategy. A new pod is ready before an old one stops.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  # How long a pod must be ready to count as available, in seconds.
  minReadySeconds: 0
  # Old ReplicaSets to keep for rollbacks.
  revisionHistoryLimit: 10
  # Time between SIGTERM and SIGKILL, in seconds. Stages have three quarters of it to finish.
  terminationGracePeriodSeconds: 60
  # Priority class.
  priorityClassName: ""
  # Node labels that pods need.
  nodeSelector: {}
  # Taints that pods tolerate.
  tolerations: []
  # Affinity, as YAML or as a string with templates.
  affinity: null
  # Spread over nodes and zones, as YAML or as a string with templates. Default: evenly, as far as possible.
  topologySpreadConstraints: []
  # Entries for /etc/hosts.
  hostAliases: []
  # DNS options of pods.
  dnsConfig: {}
  # Lifecycle hooks. Default: components that clients connect to wait for 5 s before they stop, so that load
  # balancers notice first (Kubernetes 1.30).
  lifecycle: {}
  # Liveness probe. It depends on nothing but the process. `enabled: false` removes a probe.
  livenessProbe:
    httpGet: {path: /live, port: http-metrics}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  # Readiness probe.
  readinessProbe:
    httpGet: {path: /ready, port: http-metrics}
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 3
  # Startup probe.
  startupProbe:
    httpGet: {path: /live, port: http-metrics}
    periodSeconds: 1
    failureThreshold: 60
  # Security context of pods. OpenShift chooses the user and groups, unless you change one of them.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  # Security context of containers.
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  autoscaling:
    # Enable autoscaling.
    enabled: false
    # `hpa` or `keda`. With `keda`, stages also follow their backlog: see `keda.prometheus`.
    type: hpa
    # Fewest pods.
    minReplicas: 1
    # Most pods. More ingesters than `topics.partitions` have nothing to do.
    maxReplicas: 4
    # Average CPU use in percent of the requests. null: ignore.
    targetCPUUtilizationPercentage: 75
    # Average memory use in percent of the requests. null: ignore.
    targetMemoryUtilizationPercentage: null
    # With `keda.prometheus`: how much may wait for each pod. docs/reference/sizing.md has the unit and default of each stage.
    waitingThreshold: null
    # Without `keda.prometheus`: records of the consumer group's lag per pod. Ingesters commit when blocks are stored, so their normal
    # lag is what arrives in about two minutes. Default: 20000 for the ingester, 100 for the compactor.
    lagThreshold: null
    # Speed of scaling. Each change moves partitions, so pods are removed slowly.
    behavior:
      scaleDown:
        stabilizationWindowSeconds: 600
        policies: [{type: Pods, value: 1, periodSeconds: 120}]
    # More metrics of an HPA.
    extraMetrics: []
    # More triggers of KEDA.
    triggers: []
  podDisruptionBudget:
    # Create a PodDisruptionBudget for components that always have two pods or more.
    enabled: true
    # Pods that may be missing.
    maxUnavailable: 1
    # Pods that must be there, in place of `maxUnavailable`.
    minAvailable: null
    # Whether pods that are not ready may always be evicted (Kubernetes 1.27).
    unhealthyPodEvictionPolicy: ""
  service:
    # `ClusterIP`, `NodePort` or `LoadBalancer`.
    type: ClusterIP
    # Annotations of the Service.
    annotations: {}
    # Labels of the Service.
    labels: {}
    # Address of a load balancer.
    loadBalancerIP: ""
    # Address ranges that a load balancer lets in.
    loadBalancerSourceRanges: []
    # `Cluster` or `Local`.
    externalTrafficPolicy: ""
    # `Cluster` or `Local`.
    internalTrafficPolicy: ""
    # `PreferClose` keeps traffic within a zone (Kubernetes 1.31).
    trafficDistribution: ""
    # IP families: `[IPv6]` in clusters that have only these.
    ipFamilies: []
    # `SingleStack`, `PreferDualStack` or `RequireDualStack`.
    ipFamilyPolicy: ""
  appProtocol:
    # `appProtocol` of gRPC ports, for service meshes: `grpc` or `kubernetes.io/h2c`.
    grpc: ""

# Receives spans and appends them to Kafka.
distributor:
  # Default: requests 200m and 200Mi, limits 400m and 400Mi.
  resources: {}

# Writes blocks and serves recent data. It has no volumes: add and remove pods at any time.
ingester:
  # Default: requests 300m and 300Mi, limits 500m and 600Mi.
  resources: {}

# Searches blocks and recent data.
querier:
  # Default: requests 200m and 200Mi, limits 400m and 400Mi.
  resources: {}

# Serves the query API.
queryFrontend:
  mcp_server:
    # Serve `/api/mcp`, by which agents read traces.
    enabled: false
  # Default: requests 300m and 300Mi, limits 500m and 500Mi.
  resources: {}

# Merges blocks and deletes expired traces.
compactor:
  # Default: requests 300m and 400Mi, limits 500m and 700Mi.
  resources: {}

# Writes span metrics to Prometheus. Needs `remoteWrite.url`.
metricsGenerator:
  enabled: false
  # Default: requests 200m and 200Mi, limits 400m and 400Mi.
  resources: {}

# Cache of blocks that queriers share. Four fifths of the memory limit are for entries.
memcached:
  enabled: false
  image:
    repository: memcached
    tag: 1.6.39-alpine
  livenessProbe: &memcached
    tcpSocket: {port: memcached}
  readinessProbe: *memcached
  startupProbe: *memcached
  # Default: requests 300m and 400Mi, limits 500m and 700Mi.
  resources: {}

# One address for senders, queries and the page, with optional basic authentication. Ingress and routes lead to it.
gateway:
  enabled: false
  image:
    repository: nginxinc/nginx-unprivileged
    tag: 1.30-alpine
  livenessProbe: &gateway
    httpGet: {path: /live, port: http}
  readinessProbe: *gateway
  startupProbe: *gateway
  # Default: requests 100m and 32Mi, limits 128Mi.
  resources: {}
basicAuth:
  # Existing Secret with the file `.htpasswd`, for the gateway. Empty: no authentication.
  existingSecret: ""

keda:
  prometheus:
    # The Prometheus that scrapes the release: `http://prometheus.monitoring:9090`. With it, KEDA scales each stage by
    # its backlog. Without it, only ingester and compactor, by the lag of their consumer groups.
    serverAddress: ""
    # Labels that tell this cluster's series from others: `{cluster: eu-1}`.
    labels: {}
    # Headers of the queries: `X-Scope-OrgID=metrics`.
    customHeaders: ""
    # How KEDA authenticates at Prometheus: `bearer`, `basic` or `tls`.
    authModes: ""
    # Its existing TriggerAuthentication: `{name: NAME}`.
    authenticationRef: {}

# -- Access from outside --

ingress:
  # Create an Ingress.
  enabled: false
  # Ingress class.
  ingressClassName: ""
  # Annotations of both Ingresses. Without these, ingress-nginx refuses batches above 1 MB, and ends queries after 60 s.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 64m
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
  # Labels of both Ingresses.
  labels: {}
  # Host names.
  hosts: []
  # Paths of the Ingress for HTTP, by component. The port is 3200, for the distributor 4318. If the distributor has
  # any, those of the receivers that are enabled are added.
  paths:
    query-frontend: [{path: /api}, {path: /status/services}]
    distributor: [{path: /v1/traces}]
  # Add the paths of the web page beside the path that ends with `/api`. Disable it if others use `/` of the host.
  page: true
  # Add `/jaeger`, for Jaeger's API, in the same way. Disable it if a Jaeger has this path of the host.
  jaeger: true
  # Certificates, as in an Ingress.
  tls: []
  grpc:
    # Create a second Ingress, for spans and queries over gRPC.
    enabled: false
    # Its host names. Default: those above.
    hosts: []
    # Type of its paths. They have dots, for which some versions of ingress-nginx want `ImplementationSpecific`.
    pathType: Prefix
    # Its annotations. Those of ingress-nginx are set; other controllers have their own.
    annotations:
      nginx.ingress.kubernetes.io/backend-protocol: GRPC

route:
  # Create routes of the Gateway API.
  enabled: false
  # Gateways: `[{name: NAME, namespace: NAMESPACE}]`.
  parentRefs: []
  # Host names.
  hostnames: []
  # Add the paths of the web page. Disable it if others use `/` of the host.
  page: true
  # Add `/jaeger`, for Jaeger's API. Disable it if a Jaeger has this path of the host.
  jaeger: true
  grpc:
    # Route gRPC, too: spans and streamed searches.
    enabled: true
    # Host names of a GRPCRoute, other than those above. Without these and `parentRefs`, gRPC comes by an HTTPRoute.
    hostnames: []
    # Its Gateways or listeners. Default: those above.
    parentRefs: []
  # Timeouts of HTTPRoutes: `{request: 10m}`. Gateways on Envoy may end queries after 15 s without it.
  timeouts: {}
  # With `tls`: where Gateways find the CA, as in a BackendTLSPolicy. Default: the Secret of `tls`; some take only
  # `[{group: "", kind: ConfigMap, name: NAME}]`.
  caCertificateRefs: []
  # Annotations of both routes.
  annotations: {}
  # Labels of both routes.
  labels: {}

networkPolicy:
  # Create network policies. Pods of the release always reach each other.
  enabled: false
  # Who may send spans and queries: peers, as in a NetworkPolicy. Empty: everyone.
  clients: []
  # Who may read metrics. Empty: everyone.
  monitoring: []
  # Egress rules for Kafka, bucket and Prometheus. With any, other egress is denied but for DNS, the release itself,
  # `history.url`, `access.jwt.keys` and `access.oidc.issuer`.
  egress: []

# -- Accounts --

serviceAccount:
  # Create a service account.
  create: true
  # Its name. Default: that of the release; `default` if none is created.
  name: ""
  # Its annotations, for workload identity: `eks.amazonaws.com/role-arn`, `iam.gke.io/gcp-service-account` or
  # `azure.workload.identity/client-id`.
  annotations: {}
  # Its labels.
  labels: {}
  # Its image pull Secrets.
  imagePullSecrets: []
  # Mount a token for the Kubernetes API, which no component needs.
  automountServiceAccountToken: false

# -- Monitoring --

metaMonitoring:
  serviceMonitor: &monitor
    # Create a ServiceMonitor, for the Prometheus operator.
    enabled: false
    # Its namespace. Default: that of the release.
    namespace: ""
    # Its annotations.
    annotations: {}
    # Its labels, by which Prometheus finds it.
    labels: {}
    # Interval of scrapes: `15s`.
    interval: ""
    # Timeout of scrapes: `10s`.
    scrapeTimeout: ""
    # More rules that change the labels of targets.
    relabelings: []
    # Rules that change the labels of metrics.
    metricRelabelings: []
    # `http` or `https`. Default: by `tls`.
    scheme: ""
    # TLS options, over those that follow from `tls`.
    tlsConfig: {}
    # A credential, as in a ServiceMonitor, in place of `access.monitorToken`.
    authorization: {}
    # The same for the mode `basic`.
    basicAuth: {}
    # The same for the mode `jwt`.
    oauth2: {}
  # The same for a PodMonitor, which needs no Services.
  podMonitor: *monitor
prometheusRule:
  # Create a PrometheusRule with the alerts of `files/rules.yaml`.
  enabled: false
  # Its namespace. Default: that of the release.
  namespace: ""
  # Its annotations.
  annotations: {}
  # Its labels, by which Prometheus finds it.
  labels: {}
  # Runbook URL: your copy of docs/reference/alerts.md. Each alert links to its section there.
  runbookUrl: ""
  # More groups of rules.
  groups: []
dashboards:
  # Create a ConfigMap with the dashboards of `files/dashboards`, for Grafana's sidecar.
  enabled: false
  # Its namespace. Default: that of the release.
  namespace: ""
  # Its annotations, such as `grafana_folder` for the sidecar.
  annotations: {}
  # Its labels, by which the sidecar finds it.
  labels: {grafana_dashboard: "1"}

# -- Prober: writes traces and reads them back --

probe:
  # Run it all the time, as the Deployment `prober`. The monitors scrape it.
  enabled: true
  # Traces that the Deployment sends in a second. It makes four queries for each.
  rate: 0.1
  # How long a run of `helm test` or the CronJob takes.
  duration: 30s
  # Tenant of its traces, if there are several. Default without access control: `vivace-probe`.
  tenant: ""
  # Also run it regularly, as a CronJob: `*/30 * * * *`. Empty: never.
  schedule: ""
  # More arguments.
  extraArgs: []
  # More environment variables.
  extraEnv: []
  # Default: requests 50m and 64Mi, limits 128Mi.
  resources: {}

# -- More --

# More objects, as YAML or as a string, with templates.
extraObjects: []
