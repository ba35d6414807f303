{{- /* What people read after an installation: addresses, and what they should know about their values. */}}
{{- define "vivace.notes" -}}
{{- $gateway := .Values.gateway.enabled }}
{{- $scheme := include "vivace.scheme" . }}
{{- $frontend := include "vivace.hostOf" (list . (ternary "gateway" "query-frontend" $gateway)) }}
{{- $distributor := include "vivace.hostOf" (list . (ternary "gateway" "distributor" $gateway)) }}
{{- $api := print $scheme "://" $frontend (ternary "" ":3200" $gateway) -}}
Vivace {{ .Values.image.tag | default .Chart.AppVersion }} is being started.

{{ if include "vivace.pageUrl" . -}}
The web page:                  {{ include "vivace.pageUrl" . }}
{{ else -}}
The web page:                  {{ $scheme }}://localhost:3200/ while this runs:
  kubectl port-forward --namespace {{ .Release.Namespace }} service/{{ include "vivace.nameOf" (list . "query-frontend") }} 3200
{{ end -}}
Grafana, data source "Tempo":  {{ $api }}
OTLP over gRPC:                {{ $distributor }}:4317
OTLP over HTTP:                {{ $scheme }}://{{ $distributor }}{{ if not $gateway }}:4318{{ end }}/v1/traces
{{- range (include "vivace.component" (list . "distributor") | fromYaml).receivers }}
{{ printf "%-31s" (print .title ":") }}
{{- if .udp }}{{ include "vivace.hostOf" (list $ "distributor") }}:{{ .port }}
{{- else if .services }}{{ $distributor }}:{{ ternary 4317 .port $gateway }}
{{- else }}{{ $scheme }}://{{ $distributor }}{{ if not $gateway }}:{{ .port }}{{ end }}{{ first .paths }}
{{- end }}
{{- end }}
Clients of Jaeger's API:       {{ $api }}/jaeger
{{- if ((include "vivace.component" (list . "query-frontend") | fromYaml).mcp_server).enabled }}
Agents, by MCP:                {{ $api }}/api/mcp
{{- end }}
{{- if .Values.standalone.enabled }}

{{ include "vivace.standaloneNotes" . }}
{{- end }}
{{- if .Values.backup.enabled }}

{{ include "vivace.backupNotes" . }}
{{- end }}
{{- with include "vivace.tlsSecret" . }}

All ports speak TLS{{ if eq $.Values.tls.clientCertificate "required" }}, and want a client certificate{{ end }}. Clients need the CA:
  kubectl get secret --namespace {{ $.Release.Namespace }} {{ . }} -o jsonpath='{.data.{{ replace "." "\\." $.Values.tls.caKey }}}' | base64 -d > ca.crt
{{- end }}
{{- with include "vivace.modes" . }}

Callers need a credential ({{ replace "," ", " . }}): see docs/guides/security.md.
{{- end }}
{{- with .Values.history.url }}

Traces from before {{ $.Values.history.until }} come from {{ . }}.
{{- end }}
{{- if include "vivace.testable" . }}

Check the installation: helm test {{ .Release.Name }} --namespace {{ .Release.Namespace }}
{{- end }}
{{- $notes := list }}
{{- range list "idleValues" "podNotes" "securityNotes" "otherNotes" "receiverNotes" }}
{{- $notes = concat $notes (include (print "vivace." .) $ | fromYamlArray) }}
{{- end }}
{{- range $notes }}

NOTE: {{ . }}
{{- end }}
{{- end }}

{{- /* About the number and size of pods, as a YAML list. */}}
{{- define "vivace.podNotes" -}}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- with include "vivace.component" (list $ .) | fromYaml }}
{{- $pods := ternary .autoscaling.maxReplicas .replicas .autoscaling.enabled | int }}
{{- if and (has .name (list "ingester" "compactor")) (gt $pods (int $.Values.topics.partitions)) }}
- there can be {{ $pods }} pods of the {{ .name }}, but topics.partitions is {{ $.Values.topics.partitions }}. The others have nothing to do.
{{- else if eq .name "metrics-generator" }}
{{- $slots := (include "vivace.settings" (list $ .) | fromYaml).VIVACE_METRICS_GENERATOR_SLOTS | default 1 | int }}
{{- if gt $pods $slots }}
- there can be {{ $pods }} pods of the {{ .name }}, but VIVACE_METRICS_GENERATOR_SLOTS is {{ $slots }}. The others stand by.
{{- end }}
{{- end }}
{{- $replicas := (get $.Values .values).replicas }}
{{- if and .autoscaling.enabled $replicas (ne (int $replicas) (int .autoscaling.minReplicas)) }}
- "{{ .values }}.replicas has no effect with autoscaling: there may be as few pods as minReplicas, {{ .autoscaling.minReplicas }}."
{{- end }}
{{- $limit := include "vivace.quantity" (dig "limits" "memory" "" .resources) }}
{{- $request := include "vivace.quantity" (dig "requests" "memory" "" .resources) | default $limit }}
{{- $percent := and .autoscaling.enabled .autoscaling.targetMemoryUtilizationPercentage }}
{{- if and .stage (not $limit) (not .config.VIVACE_MEMORY_LIMIT) (not $.Values.config.VIVACE_MEMORY_LIMIT) }}
- the {{ .name }} has no resources.limits.memory, so it plans with the memory of its node.
{{- else if and .stage $limit $percent (ne .name "distributor") (lt (mulf $request $percent) (mulf $limit 70)) }}
- the {{ .name }} fills most of its memory limit with caches and recent data, so {{ $percent }} % of its smaller request keeps it at maxReplicas. Request as much as the limit, or scale by CPU.
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* About who gets in, as a YAML list. */}}
{{- define "vivace.securityNotes" -}}
{{- with .Values }}
{{- $settings := include "vivace.settingsOf" (list $ "query-frontend") | fromYaml }}
{{- $secret := include "vivace.tlsSecret" $ }}
{{- if and (or $settings.VIVACE_TLS_CERTIFICATE_FILE (include "vivace.modes" $)) (not (or $secret .access.modes)) }}
- prober, `helm test`, monitors and gateway follow TLS and access control only if these are set by the values `tls` and `access`.
{{- else if not (include "vivace.proberMayEnter" $) }}
- there is no `helm test`, as it would need access.proberToken or tls.existingClientSecret.
{{- end }}
{{- if and .tls.existingSecret (include "vivace.testable" $) }}
- the certificate in {{ $secret }} needs the names {{ .tls.stageName }}, {{ include "vivace.hostOf" (list $ "query-frontend") }} and {{ include "vivace.hostOf" (list $ "distributor") }}, beside those that your clients use.
{{- end }}
{{- if and (or .ingress.enabled .ingress.grpc.enabled .route.enabled .gateway.enabled) (has "mtls" .access.modes) }}
- a proxy ends TLS, so the mode mtls works only for callers that reach the Services of the stages.
{{- end }}
{{- if and (or .ingress.enabled .ingress.grpc.enabled .route.enabled) (eq .tls.clientCertificate "required") }}
- your Ingress or Gateway must show a client certificate, for ingress-nginx by the annotation proxy-ssl-secret.
{{- end }}
{{- range $kind, $monitor := pick .metaMonitoring "serviceMonitor" "podMonitor" }}
{{- if and .enabled .namespace (ne .namespace $.Release.Namespace) (or $secret $.Values.access.monitorToken.name) }}
- the {{ $kind }} looks for its Secrets in the namespace {{ .namespace }}. Copy them there, or leave its namespace empty.
{{- end }}
{{- end }}
{{- if and .networkPolicy.enabled .networkPolicy.clients (not .networkPolicy.monitoring) }}
- queries and metrics share a port, so everyone may query until networkPolicy.monitoring is set, too.
{{- end }}
{{- if eq (toString $settings.VIVACE_QUERY_FRONTEND_STATUS_ENABLED) "false" }}
- "the page's view /status tells about all tenants, and is off. If only operators can reach the API, or with access control, set queryFrontend.config.VIVACE_QUERY_FRONTEND_STATUS_ENABLED: true."
{{- end }}
{{- end }}
{{- end }}

{{- define "vivace.otherNotes" -}}
{{- with .Values }}
{{- if and (eq (int .topics.replication) 1) (not (include "vivace.embedded" $)) }}
- "topics.replication is {{ .topics.replication }}: spans that were acknowledged are lost if their broker is."
{{- end }}
{{- if and (not .multitenancyEnabled) (without (keys .per_tenant_overrides) "single-tenant") }}
- per_tenant_overrides have no effect without multitenancyEnabled, but for the tenant single-tenant.
{{- end }}
{{- if and .metaMonitoring.serviceMonitor.enabled .metaMonitoring.podMonitor.enabled }}
- with both a serviceMonitor and a podMonitor, every pod is scraped twice, and sums are twice as high.
{{- end }}
{{- end }}
{{- range $key, $why := (.Files.Get "files/tempo-distributed.yaml" | fromYaml).ignored }}
{{- range include "vivace.present" (list $ $key) | fromYamlArray }}
- {{ printf "%s has no effect: %s." . $why | toJson }}
{{- end }}
{{- end }}
{{- end }}
