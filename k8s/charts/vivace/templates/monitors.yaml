{{- include "vivace.prepare" . }}
{{- $name := include "vivace.fullname" . }}
{{- with .Values.metaMonitoring }}
{{- range $kind, $monitor := dict "ServiceMonitor" .serviceMonitor "PodMonitor" .podMonitor }}
{{- if $monitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata:
  {{- include "vivace.metadata" (list $ $name "" .labels .annotations .namespace) | nindent 2 }}
spec:
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  selector:
    matchLabels:
      {{- include "vivace.selector" (list $ "") | nindent 6 }}
    {{- if and $.Values.standalone.enabled (eq $kind "ServiceMonitor") }}
    {{- /* This Service leads to the same pod, which would be scraped twice. */}}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: NotIn, values: [query-frontend]}
    {{- end }}
  {{ ternary "endpoints" "podMetricsEndpoints" (eq $kind "ServiceMonitor") }}:
    {{- $secure := include "vivace.scrapeSecurity" $ | fromYaml }}
    {{- if or .authorization .basicAuth .oauth2 }}
    {{- $_ := unset $secure "authorization" }}
    {{- end }}
    {{- $secure = mergeOverwrite $secure (pick . "tlsConfig" "authorization" "basicAuth" "oauth2") }}
    {{- $_ := set $secure "scheme" (.scheme | default $secure.scheme) }}
    {{- /* The port of the prober has neither TLS nor access control. */}}
    {{- range $port, $security := dict "http-metrics" $secure "probe-metrics" dict }}
    - port: {{ $port }}
      {{- range $key, $value := merge (pick $monitor "interval" "scrapeTimeout" "metricRelabelings") $security }}
      {{- with $value }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      relabelings:
        # Dashboards for Tempo go by this form of `job`.
        - sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_label_app_kubernetes_io_component]
          separator: /
          targetLabel: job
          action: replace
        {{- with $monitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "vivace.metadata" (list $ $name "" .labels .annotations .namespace) | nindent 2 }}
spec:
  groups:
    {{- /* In place of the first group of the file, which has to guess what is deployed. */}}
    - name: vivace.expected
      rules:
        {{- range (include "vivace.deployed" $ | fromYaml).names }}
        {{- $component := include "vivace.component" (list $ .) | fromYaml }}
        {{- if and (or $component.stage (eq . "prober")) (include "vivace.podsMin" $component | int) }}
        {{- range $component.runs }}
        - record: namespace_stage:vivace_processes:expected
          expr: vector(1)
          labels: {namespace: {{ quote $.Release.Namespace }}, stage: {{ . }}}
        {{- end }}
        {{- end }}
        {{- end }}
        - record: namespace:vivace_backup_interval_seconds:expected
          {{- if $.Values.backup.enabled }}
          expr: vector({{ div (include "vivace.milliseconds" $.Values.backup.every) 1000 }})
          {{- else }}
          expr: 86400 * group(vivace_backup_last_success_timestamp_seconds{namespace="{{ $.Release.Namespace }}"} > 0)
          {{- end }}
          labels: {namespace: {{ quote $.Release.Namespace }}}
    {{- $rules := $.Files.Get "files/rules.yaml" | replace "docs/reference/alerts.md" (.runbookUrl | default "docs/reference/alerts.md") }}
    {{- concat (rest ($rules | fromYaml).groups) .groups | toYaml | nindent 4 }}
{{- end }}
{{- end }}
{{- with .Values.dashboards }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vivace.metadata" (list $ (printf "%s-dashboards" $name) "" .labels .annotations .namespace) | nindent 2 }}
data:
  {{- ($.Files.Glob "files/dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}
