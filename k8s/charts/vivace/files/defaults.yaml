# Made from values.yaml by `make chart-pages`.
nameOverride: ""
fullnameOverride: ""
global: {}
image: {"registry": "", "repository": "vivace", "tag": "", "digest": "", "pullPolicy": "IfNotPresent", "pullSecrets": []}
standalone: {"enabled": false, "replicas": 1, "podSecurityContext": {"fsGroupChangePolicy": "OnRootMismatch"}, "resources": {}}
persistence: {"size": "20Gi", "storageClass": "", "annotations": {}, "existingClaim": "", "restoreFrom": "", "restorePoint": "", "restoreSkipDamaged": false}
kafka: {"brokers": "", "readWithinZone": true, "racks": {}, "securityProtocol": "", "sasl": {"mechanism": "", "username": "", "existingSecret": "", "usernameKey": "username", "passwordKey": "password", "tokenUrl": "", "scope": "", "tokenFile": ""}, "tls": {"existingSecret": "", "caKey": "ca.crt", "certificateKey": "", "privateKeyKey": ""}}
topics: {"prefix": "", "create": "start", "partitions": 16, "grow": true, "replication": null, "retention": "24h", "strimzi": {"cluster": "", "namespace": ""}}
storage: {"url": "", "region": "", "endpoint": "", "existingSecret": "", "virtualHostedStyle": false, "sse": {"type": "", "kmsKeyId": ""}, "accountName": "", "tls": {"existingSecret": "", "caKey": "ca.crt", "insecureSkipVerify": false}}
backup: {"enabled": null, "url": "", "existingClaim": "", "every": "24h", "keep": "7d", "existingSecret": "", "region": "", "endpoint": "", "virtualHostedStyle": false, "sse": {"type": "", "kmsKeyId": ""}, "accountName": "", "tls": {"existingSecret": "", "caKey": "ca.crt", "insecureSkipVerify": false}, "extraEnv": [], "resources": {}}
retention: ""
queries: {"timeout": "", "searchRangeMax": "", "metricsRangeMax": "", "multiTenant": false}
history: {"url": "", "until": "", "tenants": [], "username": "", "existingSecret": "", "tls": {"existingSecret": "", "caKey": "ca.crt", "certificateKey": "", "privateKeyKey": ""}}
remoteWrite: {"url": "", "existingSecret": "", "authentication": "basic", "headers": {}, "externalLabels": {}, "tls": {"existingSecret": "", "caKey": "ca.crt", "certificateKey": "", "privateKeyKey": ""}}
log: {"level": "info", "format": "json"}
config: {}
secretConfig: {}
secretFiles: {}
tls: {"existingSecret": "", "issuerRef": {}, "dnsNames": [], "caKey": "ca.crt", "stageName": "vivace", "clientCertificate": "none", "existingClientSecret": ""}
access: {"modes": [], "credentials": {}, "existingSecret": "", "internalToken": {"name": "", "key": "internal-token"}, "proberToken": {"name": "", "key": "prober-token"}, "monitorToken": {"name": "", "key": "monitor-token"}, "checkedByProxy": false, "tenantHeaderTrusted": false, "jwt": {"keys": "", "issuer": "", "audience": "", "algorithms": [], "tenantsClaim": "", "verbsClaim": "", "maskClaim": ""}, "oidc": {"issuer": "", "clientId": "", "clientSecret": {"name": "", "key": "client-secret"}, "allow": [], "scopes": []}}
traces: {"zipkin": {"enabled": false, "receiverConfig": {}}, "jaeger": {"grpc": {"enabled": false}, "thriftHttp": {"enabled": false}, "thriftCompact": {"enabled": false}, "thriftBinary": {"enabled": false}, "sampling": {"enabled": false}, "udpTenant": ""}, "kafka": {}}
llm: {"file": null, "existingConfigMap": ""}
multitenancyEnabled: false
overrides: {"defaults": {}}
per_tenant_overrides: {}
externalRuntimeConfigName: ""
defaults: {"enabled": true, "replicas": 1, "annotations": {}, "labels": {}, "podAnnotations": {}, "podLabels": {}, "resources": {}, "image": {}, "config": {}, "extraArgs": [], "extraEnv": [], "extraEnvFrom": [], "extraVolumes": [], "extraVolumeMounts": [], "initContainers": [], "extraContainers": [], "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}, "minReadySeconds": 0, "revisionHistoryLimit": 10, "terminationGracePeriodSeconds": 60, "priorityClassName": "", "nodeSelector": {}, "tolerations": [], "affinity": null, "topologySpreadConstraints": [], "hostAliases": [], "dnsConfig": {}, "lifecycle": {}, "livenessProbe": {"httpGet": {"path": "/live", "port": "http-metrics"}, "periodSeconds": 10, "timeoutSeconds": 5, "failureThreshold": 6}, "readinessProbe": {"httpGet": {"path": "/ready", "port": "http-metrics"}, "periodSeconds": 5, "timeoutSeconds": 3, "failureThreshold": 3}, "startupProbe": {"httpGet": {"path": "/live", "port": "http-metrics"}, "periodSeconds": 1, "failureThreshold": 60}, "podSecurityContext": {"runAsNonRoot": true, "runAsUser": 10001, "runAsGroup": 10001, "fsGroup": 10001, "seccompProfile": {"type": "RuntimeDefault"}}, "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}}, "autoscaling": {"enabled": false, "type": "hpa", "minReplicas": 1, "maxReplicas": 4, "targetCPUUtilizationPercentage": 75, "targetMemoryUtilizationPercentage": null, "waitingThreshold": null, "lagThreshold": null, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 600, "policies": [{"type": "Pods", "value": 1, "periodSeconds": 120}]}}, "extraMetrics": [], "triggers": []}, "podDisruptionBudget": {"enabled": true, "maxUnavailable": 1, "minAvailable": null, "unhealthyPodEvictionPolicy": ""}, "service": {"type": "ClusterIP", "annotations": {}, "labels": {}, "loadBalancerIP": "", "loadBalancerSourceRanges": [], "externalTrafficPolicy": "", "internalTrafficPolicy": "", "trafficDistribution": "", "ipFamilies": [], "ipFamilyPolicy": ""}, "appProtocol": {"grpc": ""}}
distributor: {"resources": {}}
ingester: {"resources": {}}
querier: {"resources": {}}
queryFrontend: {"mcp_server": {"enabled": false}, "resources": {}}
compactor: {"resources": {}}
metricsGenerator: {"enabled": false, "resources": {}}
memcached: {"enabled": false, "image": {"repository": "memcached", "tag": "1.6.39-alpine"}, "livenessProbe": {"tcpSocket": {"port": "memcached"}}, "readinessProbe": {"tcpSocket": {"port": "memcached"}}, "startupProbe": {"tcpSocket": {"port": "memcached"}}, "resources": {}}
gateway: {"enabled": false, "image": {"repository": "nginxinc/nginx-unprivileged", "tag": "1.30-alpine"}, "livenessProbe": {"httpGet": {"path": "/live", "port": "http"}}, "readinessProbe": {"httpGet": {"path": "/live", "port": "http"}}, "startupProbe": {"httpGet": {"path": "/live", "port": "http"}}, "resources": {}}
basicAuth: {"existingSecret": ""}
keda: {"prometheus": {"serverAddress": "", "labels": {}, "customHeaders": "", "authModes": "", "authenticationRef": {}}}
ingress: {"enabled": false, "ingressClassName": "", "annotations": {"nginx.ingress.kubernetes.io/proxy-body-size": "64m", "nginx.ingress.kubernetes.io/proxy-read-timeout": "600"}, "labels": {}, "hosts": [], "paths": {"query-frontend": [{"path": "/api"}, {"path": "/status/services"}], "distributor": [{"path": "/v1/traces"}]}, "page": true, "jaeger": true, "tls": [], "grpc": {"enabled": false, "hosts": [], "pathType": "Prefix", "annotations": {"nginx.ingress.kubernetes.io/backend-protocol": "GRPC"}}}
route: {"enabled": false, "parentRefs": [], "hostnames": [], "page": true, "jaeger": true, "grpc": {"enabled": true, "hostnames": [], "parentRefs": []}, "timeouts": {}, "caCertificateRefs": [], "annotations": {}, "labels": {}}
networkPolicy: {"enabled": false, "clients": [], "monitoring": [], "egress": []}
serviceAccount: {"create": true, "name": "", "annotations": {}, "labels": {}, "imagePullSecrets": [], "automountServiceAccountToken": false}
metaMonitoring: {"serviceMonitor": {"enabled": false, "namespace": "", "annotations": {}, "labels": {}, "interval": "", "scrapeTimeout": "", "relabelings": [], "metricRelabelings": [], "scheme": "", "tlsConfig": {}, "authorization": {}, "basicAuth": {}, "oauth2": {}}, "podMonitor": {"enabled": false, "namespace": "", "annotations": {}, "labels": {}, "interval": "", "scrapeTimeout": "", "relabelings": [], "metricRelabelings": [], "scheme": "", "tlsConfig": {}, "authorization": {}, "basicAuth": {}, "oauth2": {}}}
prometheusRule: {"enabled": false, "namespace": "", "annotations": {}, "labels": {}, "runbookUrl": "", "groups": []}
dashboards: {"enabled": false, "namespace": "", "annotations": {}, "labels": {"grafana_dashboard": "1"}}
probe: {"enabled": true, "rate": 0.1, "duration": "30s", "tenant": "", "schedule": "", "extraArgs": [], "extraEnv": [], "resources": {}}
extraObjects: []
