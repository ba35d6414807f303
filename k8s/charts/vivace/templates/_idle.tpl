{{- /*
Values that are set and change nothing, as a YAML list of sentences. What is in a section with `enabled: false` does
not count: that is how one switches it off. _ignored.tpl refuses those that would cost data.
*/}}
{{- define "vivace.idleValues" -}}
{{- range $key, $why := include "vivace.idleKeys" . | fromYaml }}
{{- if include "vivace.changed" (list $ $key) }}
- {{ printf "%s changes nothing: %s." $key $why | toJson }}
{{- end }}
{{- end }}
{{- $used := dict }}
{{- range without (include "vivace.deployed" . | fromYaml).names "prober" }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- range $key, $why := include "vivace.idleKeysOf" (list $ $component) | fromYaml }}
{{- $own := print $component.values "." $key }}
{{- if not (include "vivace.changed" (list $ $own)) }}
{{- $_ := set $used $key (append (get $used $key | default list) $why) }}
{{- else }}
{{- /* The settings of a component are added to those of `defaults`. */}}
{{- $replaced := ternary "" "every component that could use it has its own" (eq $key "config") }}
{{- $_ := set $used $key (append (get $used $key | default list) ($why | default $replaced)) }}
{{- with $why }}
- {{ printf "%s changes nothing: %s." $own . | toJson }}
{{- end }}
{{- end }}
{{- end }}
{{- if ne . "standalone" }}
{{- include "vivace.foreignSettings" (list $ $component) }}
{{- end }}
{{- end }}
{{- range $key, $reasons := $used }}
{{- if and (not (has "" $reasons)) (include "vivace.changed" (list $ (print "defaults." $key))) }}
- {{ printf "defaults.%s changes nothing: %s." $key (first $reasons) | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Keys that would change nothing with the other values, and why. */}}
{{- define "vivace.idleKeys" -}}
{{- include "vivace.idleStandaloneKeys" . }}
{{- with .Values }}
{{- $settings := include "vivace.settingsOf" (list $ "ingester") | fromYaml }}
{{- /* Variables from a ConfigMap or Secret are not known here. */}}
{{- if not (or .defaults.extraEnvFrom .global.extraEnvFrom .defaults.extraEnv .global.extraEnv) }}
{{- $protocol := $settings.VIVACE_KAFKA_SECURITY_PROTOCOL | default "plaintext" }}
{{- if and (kindIs "string" $protocol) (not (hasPrefix "sasl" $protocol)) }}
kafka.sasl: it needs kafka.securityProtocol sasl_ssl or sasl_plaintext
{{- end }}
{{- end }}
{{- if not .kafka.readWithinZone }}
kafka.racks: it needs kafka.readWithinZone
{{- end }}
{{- $files := list "caKey" "certificateKey" "privateKeyKey" }}
{{- $keysOfSecrets := dict "kafka.sasl" (list "usernameKey" "passwordKey") "remoteWrite" (list "authentication") }}
{{- range list "kafka.tls" "remoteWrite.tls" "history.tls" "storage.tls" "backup.tls" }}
{{- $_ := set $keysOfSecrets . $files }}
{{- end }}
{{- range $section, $keys := $keysOfSecrets }}
{{- if not (include "vivace.changed" (list $ (print $section ".existingSecret"))) }}
{{- range $keys }}
{{ $section }}.{{ . }}: it needs {{ $section }}.existingSecret
{{- end }}
{{- end }}
{{- end }}
{{- range $token := list "internalToken" "proberToken" "monitorToken" }}
{{- if not (get $.Values.access $token).name }}
access.{{ $token }}.key: it needs access.{{ $token }}.name
{{- end }}
{{- end }}
{{- if not .history.url }}
history: it needs history.url
{{- end }}
{{- if ne .topics.create "strimzi" }}
topics.strimzi: it needs topics.create strimzi
{{- end }}
{{- if and .storage.url (not (hasPrefix "s3" .storage.url)) }}
{{- range list "region" "virtualHostedStyle" }}
storage.{{ . }}: it is for buckets with s3://
{{- end }}
{{- end }}
{{- if and .storage.url (not (regexMatch "^(az|abfs|adl)" .storage.url)) }}
storage.accountName: it is for containers with az://
{{- end }}
{{- if .externalRuntimeConfigName }}
overrides.defaults: externalRuntimeConfigName replaces it
per_tenant_overrides: externalRuntimeConfigName replaces it
{{- end }}
{{- if not .serviceAccount.create }}
{{- range list "annotations" "labels" "imagePullSecrets" }}
serviceAccount.{{ . }}: the chart creates no service account; put it on your own
{{- end }}
{{- end }}
{{- if .access.modes }}
access.tenantHeaderTrusted: with access.modes, the credential decides
{{- if not (has "jwt" .access.modes) }}
{{- range ternary (list "") (list ".keys" ".issuer" ".audience") (empty .access.oidc.issuer) }}
access.jwt{{ . }}: it needs jwt among access.modes
{{- end }}
{{- end }}
{{- end }}
{{- if eq .tls.clientCertificate "none" }}
tls.existingClientSecret: it needs tls.clientCertificate optional or required
{{- end }}
{{- if not .tls.issuerRef }}
tls.dnsNames: the names of tls.existingSecret are in its certificate
{{- end }}
{{- $types := list }}
{{- range $name, $_ := include "vivace.components" $ | fromYaml }}
{{- $types = append $types (include "vivace.component" (list $ $name) | fromYaml).autoscaling.type }}
{{- end }}
{{- if not .keda.prometheus.serverAddress }}
keda.prometheus: it needs keda.prometheus.serverAddress
{{- else if not (has "keda" $types) }}
keda.prometheus: no stage has autoscaling.type keda
{{- end }}
{{- if and .route.enabled (not (include "vivace.tlsSecret" $)) }}
route.caCertificateRefs: it needs tls.existingSecret or tls.issuerRef
{{- end }}
{{- $byName := merge (dict) .config .secretConfig }}
{{- range $key, $variable := include "vivace.variablesOfValues" . | fromYaml }}
{{- if get $byName $variable }}
{{ $key }}: {{ $variable }} in {{ ternary "config" "secretConfig" (hasKey $.Values.config $variable) }} replaces it
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Values that are one setting each. */}}
{{- define "vivace.variablesOfValues" -}}
access.modes: VIVACE_ACCESS_MODES
history.until: VIVACE_QUERY_FRONTEND_HISTORY_UNTIL
history.url: VIVACE_QUERY_FRONTEND_HISTORY_URL
kafka.brokers: VIVACE_KAFKA_BROKERS
kafka.securityProtocol: VIVACE_KAFKA_SECURITY_PROTOCOL
log.level: VIVACE_LOG_LEVEL
multitenancyEnabled: VIVACE_MULTITENANCY_ENABLED
queries.metricsRangeMax: VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX
queries.searchRangeMax: VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX
queries.timeout: VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT
remoteWrite.url: VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL
retention: VIVACE_COMPACTOR_RETENTION
storage.endpoint: AWS_ENDPOINT
storage.region: AWS_REGION
storage.url: VIVACE_STORAGE_URL
tls.clientCertificate: VIVACE_TLS_CLIENT_CERTIFICATE
tls.existingSecret: VIVACE_TLS_CERTIFICATE_FILE
topics.prefix: VIVACE_TOPICS_PREFIX
topics.partitions: VIVACE_TOPICS_PARTITIONS
topics.replication: VIVACE_TOPICS_REPLICATION
topics.retention: VIVACE_TOPICS_RETENTION
{{- end }}

{{- /* Keys of a component, each with the reason why it would change nothing, or with none. Usage: (list $ COMPONENT) */}}
{{- define "vivace.idleKeysOf" -}}
{{- $prometheus := (index . 0).Values.keda.prometheus.serverAddress }}
{{- with index . 1 }}
{{- $keda := eq .autoscaling.type "keda" }}
replicas: "{{ if and (eq .name "standalone") .replicas }}standalone.enabled means one pod{{ end }}"
resources: "{{ if not .stage }}{{ if not (get (index $ 0).Values .values).resources }}every stage has its own{{ end }}{{ end }}"
config: "{{ if not .stage }}the {{ .name }} is not Vivace{{ end }}"
mcp_server.enabled: "{{ if ne .name "query-frontend" }}it belongs below queryFrontend{{ end }}"
{{- if eq .name "memcached" }}
strategy: memcached is a StatefulSet
autoscaling.enabled: queriers have the name of each memcached; set replicas
{{- else if eq .name "standalone" }}
strategy: the old pod must end before the new one gets its volume
autoscaling.enabled: standalone.enabled means one pod
{{- else }}
strategy: ""
autoscaling.enabled: ""
{{- end }}
autoscaling.triggers: "{{ if not $keda }}it needs autoscaling.type keda{{ end }}"
autoscaling.extraMetrics: "{{ if $keda }}KEDA has autoscaling.triggers{{ end }}"
autoscaling.waitingThreshold: "{{ if not (and $keda $prometheus .stage) }}it is for stages with autoscaling.type keda, and needs keda.prometheus.serverAddress{{ end }}"
autoscaling.lagThreshold: "{{ if not (and $keda .lag (not $prometheus)) }}it is for ingester and compactor with autoscaling.type keda, without keda.prometheus{{ end }}"
{{- range $key := list "loadBalancerIP" "loadBalancerSourceRanges" }}
service.{{ $key }}: "{{ if ne (index $ 1).service.type "LoadBalancer" }}it needs service.type LoadBalancer{{ end }}"
{{- end }}
service.externalTrafficPolicy: "{{ if eq .service.type "ClusterIP" }}it needs service.type LoadBalancer or NodePort{{ end }}"
{{- end }}
{{- end }}

{{- /* Settings in the `config` of a stage that only another one reads, as a YAML list. Usage: (list $ COMPONENT) */}}
{{- define "vivace.foreignSettings" -}}
{{- $component := index . 1 }}
{{- $sections := dict "DISTRIBUTOR" "distributor" "INGESTER" "ingester" "QUERIER" "querier" "QUERY_FRONTEND" "queryFrontend" "COMPACTOR" "compactor" "METRICS_GENERATOR" "metricsGenerator" }}
{{- range $variable, $_ := (get (index . 0).Values $component.values).config }}
{{- range $prefix, $section := $sections }}
{{- /* Other stages, or the commands of operators, read these, too. */}}
{{- $shared := regexMatch "_COMPACTOR_(RETENTION|MATCHING|SLOW_MIN|GRACE)|_INGESTER_GROUP|_WITHOUT_LOG|_VIEW_REFRESH" $variable }}
{{- if and $component.stage (hasPrefix (printf "VIVACE_%s_" $prefix) $variable) (ne $section $component.values) (not $shared) }}
- "{{ $component.values }}.config.{{ $variable }} changes nothing: it belongs into {{ $section }}.config."
{{- end }}
{{- end }}
{{- end }}
{{- end }}
