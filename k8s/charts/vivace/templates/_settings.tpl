{{- /* Environment variables of Vivace. Their meaning is in docs/reference/settings.md. */}}

{{- /*
The settings of a stage: `VARIABLE: text` or `VARIABLE: {secretKeyRef: …}`. Without empty ones, so that Vivace's
own defaults apply.
Usage: include "vivace.settings" (list $ COMPONENT) | fromYaml
*/}}
{{- define "vivace.settings" -}}
{{- $root := index . 0 }}
{{- $kept := printf "vivace.settings.%s" (index . 1).name }}
{{- if not (hasKey $root $kept) }}
{{- $settings := include "vivace.typedSettings" . | fromYaml }}
{{- with $settings.Error }}
{{- fail (printf "\n\nA value cannot be made a setting: %s\n" .) }}
{{- end }}
{{- $isFrontend := has "query-frontend" (index . 1).runs }}
{{- range $variable, $key := $root.Values.secretConfig }}
{{- /* Only the query-frontend sends incidents and signs people in. */}}
{{- if or $isFrontend (not (regexMatch "^VIVACE_(INCIDENTS_.*_URL|ACCESS_OIDC_CLIENT_SECRET)$" $variable)) }}
{{- $_ := set $settings $variable (dict "secretKeyRef" $key) }}
{{- end }}
{{- end }}
{{- range list $root.Values.config (index . 1).config }}
{{- range $variable, $value := . }}
{{- $_ := set $settings $variable $value }}
{{- end }}
{{- end }}
{{- $destination := "VIVACE_INCIDENTS_(ALERTMANAGER|WEBHOOK|SLACK)_URL" }}
{{- if and (regexMatch $destination (keys $settings | join " ")) (not (hasKey $settings "VIVACE_INCIDENTS_PAGE_URL")) }}
{{- $_ := set $settings "VIVACE_INCIDENTS_PAGE_URL" (include "vivace.pageUrl" $root) }}
{{- end }}
{{- $texts := dict }}
{{- range $variable, $value := $settings }}
{{- if kindIs "map" $value }}
{{- $_ := set $texts $variable $value }}
{{- else if not (kindIs "invalid" $value) }}
{{- with include "vivace.text" $value }}
{{- $_ := set $texts $variable . }}
{{- end }}
{{- end }}
{{- end }}
{{- $_ := set $root $kept (toJson $texts) }}
{{- end }}
{{- get $root $kept }}
{{- end }}

{{- /* Those of the pods that run a stage. Usage: include "vivace.settingsOf" (list $ "ingester") | fromYaml */}}
{{- define "vivace.settingsOf" -}}
{{- $host := list (index . 0) (include "vivace.component" . | fromYaml).runsIn }}
{{- include "vivace.settings" (list (index . 0) (include "vivace.component" $host | fromYaml)) }}
{{- end }}

{{- /*
The same with `extraEnv`, which wins: all variables that the chart can see.
Usage: include "vivace.variablesOf" (list $ "ingester") | fromYaml
*/}}
{{- define "vivace.variablesOf" -}}
{{- $host := list (index . 0) (include "vivace.component" . | fromYaml).runsIn }}
{{- $variables := dict }}
{{- range include "vivace.env" (list (index . 0) (include "vivace.component" $host | fromYaml)) | fromYamlArray }}
{{- $_ := set $variables .name (.valueFrom | default .value) }}
{{- end }}
{{- toJson $variables }}
{{- end }}

{{- /* The URL of the web page behind the Ingress; empty without one. */}}
{{- define "vivace.pageUrl" -}}
{{- with .Values.ingress }}
{{- if and .enabled .hosts .page }}http{{ if .tls }}s{{ end }}://{{ tpl (first .hosts) $ }}/{{ end }}
{{- end }}
{{- end }}

{{- /* A map as `NAME=VALUE`, in a JSON list. */}}
{{- define "vivace.pairs" -}}
{{- $pairs := list }}
{{- range $name, $value := . }}
{{- $pairs = append $pairs (printf "%s=%s" $name (include "vivace.text" $value)) }}
{{- end }}
{{- toJson $pairs }}
{{- end }}

{{- /* A value as text: lists with commas, and numbers in full (`toString` makes 1e+06 of a million). */}}
{{- define "vivace.text" -}}
{{- if kindIs "slice" . }}{{ join "," . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{- /* Settings for which the chart has values of their own. */}}
{{- define "vivace.typedSettings" -}}
{{- $root := index . 0 }}
{{- $component := index . 1 }}
{{- $any := include "vivace.anyAddress" $component }}
{{- with $root.Values }}
VIVACE_LISTEN_IP: "{{ trimAll "[]" $any }}"
{{- /* Services, Ingresses and proxies have names that the chart cannot know. */}}
VIVACE_ALLOWED_HOSTS: "*"
VIVACE_HTTP_LISTEN: "{{ $any }}:3200"
VIVACE_GRPC_LISTEN: "{{ $any }}:9095"
{{- $grace := div (mul $component.terminationGracePeriodSeconds 3) 4 }}
VIVACE_SHUTDOWN_GRACE: {{ $grace }}s
{{- /* No stage starts with less than the distributor's requests may take, by default 20 s. */}}
{{- if lt $grace 20 }}
VIVACE_DISTRIBUTOR_SHUTDOWN_GRACE: {{ $grace }}s
{{- end }}
VIVACE_LOG_LEVEL: {{ toJson .log.level }}
VIVACE_LOG_FORMAT: {{ toJson .log.format }}
{{- if ne $component.name "topics" }}
VIVACE_MULTITENANCY_ENABLED: {{ .multitenancyEnabled }}
VIVACE_OVERRIDES_FILE: /etc/vivace/overrides/overrides.yaml
{{- include "vivace.securitySettings" $root }}
{{- end }}
{{- include "vivace.storageSettings" .storage }}
{{- if eq $component.name "standalone" }}
VIVACE_DATA_DIR: /data
{{- end }}
{{- if include "vivace.embedded" $root }}
VIVACE_DISK_LIMIT: {{ include "vivace.diskLimit" $root }}
{{- else }}
{{- if and .topics.grow (or (eq .topics.create "start") (eq $component.name "topics")) }}
VIVACE_TOPICS_GROW: true
{{- end }}
VIVACE_TOPICS_PREFIX: {{ toJson .topics.prefix }}
VIVACE_TOPICS_PARTITIONS: {{ int .topics.partitions }}
VIVACE_TOPICS_REPLICATION: {{ toJson .topics.replication }}
VIVACE_TOPICS_RETENTION: {{ toJson .topics.retention }}
VIVACE_KAFKA_TOPICS_CREATE: {{ or (eq .topics.create "start") (eq $component.name "topics") }}
VIVACE_KAFKA_BROKERS: {{ toJson .kafka.brokers }}
{{- if .kafka.readWithinZone }}
VIVACE_KAFKA_RACK: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
VIVACE_KAFKA_RACK_NAMES: {{ include "vivace.pairs" .kafka.racks }}
{{- end }}
{{- end }}
VIVACE_KAFKA_SECURITY_PROTOCOL: {{ toJson .kafka.securityProtocol }}
{{- with .kafka.sasl }}
VIVACE_KAFKA_SASL_MECHANISM: {{ toJson .mechanism }}
VIVACE_KAFKA_SASL_TOKEN_URL: {{ toJson .tokenUrl }}
VIVACE_KAFKA_SASL_SCOPE: {{ toJson .scope }}
VIVACE_KAFKA_SASL_TOKEN_FILE: {{ toJson .tokenFile }}
{{- if .existingSecret }}
VIVACE_KAFKA_SASL_USERNAME: {secretKeyRef: {name: {{ .existingSecret }}, key: {{ .usernameKey }}}}
VIVACE_KAFKA_SASL_PASSWORD: {secretKeyRef: {name: {{ .existingSecret }}, key: {{ .passwordKey }}}}
{{- end }}
{{- with .username }}
VIVACE_KAFKA_SASL_USERNAME: {{ toJson . }}
{{- end }}
{{- end }}
{{- include "vivace.certificateSettings" (list .kafka.tls "VIVACE_KAFKA_SSL_%s_LOCATION" "kafka") }}
{{- if has "distributor" $component.runs }}
VIVACE_DISTRIBUTOR_GRPC_LISTEN: "{{ $any }}:4317"
VIVACE_DISTRIBUTOR_HTTP_LISTEN: "{{ $any }}:4318"
{{- include "vivace.receiverSettings" (list $root $component) | nindent 0 }}
{{- end }}
{{- if eq $component.name "distributor" }}
{{- /* It warns senders of spans that the compactor would delete at once. */}}
{{- $compactor := include "vivace.component" (list $root "compactor") | fromYaml }}
{{- range $variable, $value := mergeOverwrite (dict "VIVACE_COMPACTOR_RETENTION" .retention) $compactor.config }}
{{- if regexMatch "^VIVACE_COMPACTOR_(RETENTION|MATCHING|SLOW_MIN)" $variable }}
{{ $variable }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
{{- if has "ingester" $component.runs }}
VIVACE_INGESTER_INSTANCE: $(POD_NAME)
VIVACE_ADVERTISE_ADDRESS: "{{ ternary "[$(POD_IP)]" "$(POD_IP)" (eq $any "[::]") }}:9095"
{{- end }}
{{- if has "querier" $component.runs }}
VIVACE_CACHE_MEMCACHED_SERVERS: {{ include "vivace.memcachedServers" $root }}
{{- end }}
{{- if has "query-frontend" $component.runs }}
{{- $frontend := include "vivace.component" (list $root "query-frontend") | fromYaml }}
{{- if not (has "querier" $component.runs) }}
VIVACE_QUERY_FRONTEND_QUERIERS: {{ include "vivace.hostOf" (list $root "querier") }}:9095
{{- end }}
VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT: {{ toJson .queries.timeout }}
VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX: {{ toJson .queries.searchRangeMax }}
VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX: {{ toJson .queries.metricsRangeMax }}
{{- if .queries.multiTenant }}
VIVACE_QUERY_FRONTEND_MULTI_TENANT_QUERIES_ENABLED: true
{{- end }}
{{- if .access.oidc.clientSecret.name }}
VIVACE_ACCESS_OIDC_CLIENT_SECRET: {secretKeyRef: {{ toJson .access.oidc.clientSecret }}}
{{- end }}
{{- with .history }}
{{- range $key, $value := pick . "url" "until" "tenants" "username" }}
VIVACE_QUERY_FRONTEND_HISTORY_{{ upper $key }}: {{ toJson $value }}
{{- end }}
{{- if .existingSecret }}
VIVACE_QUERY_FRONTEND_HISTORY_SECRET_FILE: /etc/vivace/secrets/history/{{ ternary "token" "password" (empty .username) }}
{{- end }}
{{- include "vivace.certificateSettings" (list .tls "VIVACE_QUERY_FRONTEND_HISTORY_%s_FILE" "history-tls") }}
{{- end }}
VIVACE_QUERY_FRONTEND_STATUS_SOURCES: {{ include "vivace.statusSources" $root | fromYamlArray | toJson }}
{{- if ($frontend.mcp_server).enabled }}
VIVACE_QUERY_FRONTEND_MCP_ENABLED: true
{{- end }}
{{- if include "vivace.llmConfigMap" $root }}
VIVACE_QUERY_FRONTEND_LLM_FILE: /etc/vivace/llm/llm.yaml
{{- end }}
{{- /* An Ingress cannot leave out one path below /api, so the query-frontend refuses it. */}}
{{- $outside := or .ingress.enabled .route.enabled .gateway.enabled (ne $frontend.service.type "ClusterIP") (ne $component.service.type "ClusterIP") }}
{{- $modes := $component.config.VIVACE_ACCESS_MODES | default (include "vivace.modes" $root) | default "none" }}
{{- if and $outside (eq (include "vivace.text" $modes) "none") }}
VIVACE_QUERY_FRONTEND_STATUS_ENABLED: false
{{- end }}
{{- end }}
{{- if has "compactor" $component.runs }}
VIVACE_COMPACTOR_RETENTION: {{ toJson .retention }}
{{- end }}
{{- if has "metrics-generator" $component.runs }}
VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL: {{ toJson .remoteWrite.url }}
{{- with .remoteWrite }}
VIVACE_METRICS_GENERATOR_REMOTE_WRITE_HEADERS: {{ include "vivace.pairs" .headers }}
VIVACE_METRICS_GENERATOR_EXTERNAL_LABELS: {{ include "vivace.pairs" .externalLabels }}
{{- include "vivace.certificateSettings" (list .tls "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_%s_FILE" "remote-write") }}
{{- if and .existingSecret (eq .authentication "bearer") }}
VIVACE_METRICS_GENERATOR_REMOTE_WRITE_BEARER_TOKEN: {secretKeyRef: {name: {{ .existingSecret }}, key: token}}
{{- else if .existingSecret }}
VIVACE_METRICS_GENERATOR_REMOTE_WRITE_USERNAME: {secretKeyRef: {name: {{ .existingSecret }}, key: username}}
VIVACE_METRICS_GENERATOR_REMOTE_WRITE_PASSWORD: {secretKeyRef: {name: {{ .existingSecret }}, key: password}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The files by which a stage calls a server. Usage: (list TLS_VALUES PATTERN_OF_VARIABLES FOLDER) */}}
{{- define "vivace.certificateSettings" }}
{{- $tls := index . 0 }}
{{- range $file, $key := dict "CA" $tls.caKey "CERTIFICATE" $tls.certificateKey "KEY" $tls.privateKeyKey }}
{{- if and $key $tls.existingSecret }}
{{ printf (index $ 1) $file }}: /etc/vivace/secrets/{{ index $ 2 }}/{{ $key }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The settings of the bucket. Takes the value `storage`. */}}
{{- define "vivace.storageSettings" }}
VIVACE_STORAGE_URL: {{ toJson .url }}
AWS_REGION: {{ toJson .region }}
AWS_ENDPOINT: {{ toJson .endpoint }}
{{- if hasPrefix "http://" .endpoint }}
AWS_ALLOW_HTTP: true
{{- end }}
{{- if .virtualHostedStyle }}
AWS_VIRTUAL_HOSTED_STYLE_REQUEST: true
{{- end }}
AWS_SERVER_SIDE_ENCRYPTION: {{ get (dict "SSE-S3" "AES256" "SSE-KMS" "aws:kms") .sse.type | toJson }}
AWS_SSE_KMS_KEY_ID: {{ toJson .sse.kmsKeyId }}
AZURE_STORAGE_ACCOUNT_NAME: {{ toJson .accountName }}
{{- if .tls.existingSecret }}
SSL_CERT_FILE: /etc/vivace/secrets/storage/{{ .tls.caKey }}
{{- end }}
{{- if .tls.insecureSkipVerify }}
{{ get (dict "gs" "GOOGLE" "az" "AZURE" "ab" "AZURE") (trunc 2 .url) | default "AWS" }}_ALLOW_INVALID_CERTIFICATES: true
{{- end }}
{{- end }}

{{- /* The address to listen on. */}}
{{- define "vivace.anyAddress" -}}
{{- if eq (join "," .service.ipFamilies | trunc 4) "IPv6" }}[::]{{ else }}0.0.0.0{{ end }}
{{- end }}

{{- /* The names of all pods whose metrics the status page adds up, as a YAML list. */}}
{{- define "vivace.statusSources" -}}
{{- range without (include "vivace.deployed" . | fromYaml).names "standalone" }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- $host := include "vivace.hostOf" (list $ .) }}
{{- if not (include "vivace.podsMin" $component | int) }}
{{- /* A name without pods would be a problem in the status. */}}
{{- else if eq . "prober" }}
- http://{{ $host }}:3201
{{- else if and $component.stage $component.headless }}
- {{ $host }}:3200
{{- else if $component.stage }}
- {{ include "vivace.discovery" $component }}{{ trimPrefix $component.fullname $host }}:3200
{{- end }}
{{- end }}
{{- end }}

{{- define "vivace.memcachedServers" -}}
{{- $memcached := include "vivace.component" (list . "memcached") | fromYaml }}
{{- if $memcached.enabled }}
{{- $servers := list }}
{{- $host := include "vivace.hostOf" (list . "memcached") }}
{{- range until (int $memcached.replicas) }}
{{- $servers = append $servers (printf "%s-%d.%s:11211" $memcached.fullname . $host) }}
{{- end }}
{{- join "," $servers }}
{{- end }}
{{- end }}
