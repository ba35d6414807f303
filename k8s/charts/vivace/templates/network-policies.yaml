{{- include "vivace.prepare" . }}
{{- if .Values.networkPolicy.enabled }}
{{- $components := list }}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- $components = append $components (include "vivace.component" (list $ .) | fromYaml) }}
{{- end }}
{{- if include "vivace.hasBackupPod" . }}
{{- $components = append $components (include "vivace.backupPod" . | fromYaml) }}
{{- end }}
{{- range $components }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "vivace.selector" (list $ .name) | nindent 6 }}
  policyTypes: [Ingress{{ if $.Values.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "vivace.selector" (list $ "") | nindent 14 }}
    {{- $receivers := .receivers }}
    {{- with .clients }}
    - ports:
        {{- range . }}
        - port: {{ . }}
          {{- if dig . "udp" false $receivers }}
          protocol: UDP
          {{- end }}
        {{- end }}
      {{- with $.Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- range $port, $_ := pick .ports "http-metrics" "probe-metrics" }}
    - ports:
        - port: {{ $port }}
      {{- with $.Values.networkPolicy.monitoring }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
  {{- $urls := list (and .stage $.Values.access.jwt.keys) (and (has "query-frontend" .runs) $.Values.history.url) }}
  {{- $urls = append $urls (and (or (has "query-frontend" .runs) (has "distributor" .runs)) $.Values.access.oidc.issuer) }}
  {{- with $.Values.networkPolicy.egress }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "vivace.selector" (list $ "") | nindent 14 }}
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- range compact $urls }}
    {{- with include "vivace.egressTo" (list $ .) | fromYamlArray }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- end }}
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}

{{- /*
Egress rules for a URL. Policies know no host names, and see the port of a pod, not that of its Service: so for a Service
they allow its namespace, and for other hosts the port. A name with one dot may be either.
Usage: include "vivace.egressTo" (list $ URL) | fromYamlArray
*/}}
{{- define "vivace.egressTo" -}}
{{- if regexMatch "^https?://" (index . 1) }}
{{- $url := urlParse (index . 1) }}
{{- $labels := splitList "." $url.hostname }}
{{- $service := or (regexMatch `^[^.:]+$` $url.hostname) (regexMatch `^[^.]+\.[^.]+\.svc(\.|$)` $url.hostname) }}
{{- if or $service (eq (len $labels) 2) }}
- to:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: {{ index (append $labels (index . 0).Release.Namespace) 1 | quote }}
{{- end }}
{{- if not $service }}
- ports:
    - port: {{ regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default (ternary 443 80 (eq $url.scheme "https")) }}
{{- end }}
{{- end }}
{{- end }}
