{{- include "vivace.prepare" . }}
{{- $tls := not (empty (include "vivace.tlsSecret" .)) }}
{{- $protocol := "nginx.ingress.kubernetes.io/backend-protocol" }}
{{- with .Values.ingress }}
{{- if .enabled }}
{{- $http := list }}
{{- range include "vivace.ingressPaths" $ | fromYamlArray }}
{{- $backend := include "vivace.backend" (list $ "http" .component (int .port)) | fromYaml }}
{{- $http = append $http (dict "path" .path "pathType" (.pathType | default (ternary "Exact" "Prefix" (default false .exact))) "backend" $backend) }}
{{- end }}
{{- $annotations := merge (dict) .annotations (ternary (dict $protocol "HTTPS") dict $tls) }}
{{- include "vivace.ingress" (list $ (include "vivace.fullname" $) .hosts $annotations $http) }}
{{- end }}
{{- if .grpc.enabled }}
{{- $grpc := list }}
{{- range (include "vivace.routes" $ | fromYaml).grpc }}
{{- $backend := include "vivace.backend" (list $ "grpc" .component .port) | fromYaml }}
{{- $grpc = append $grpc (dict "path" (printf "/%s" .service) "pathType" $.Values.ingress.grpc.pathType "backend" $backend) }}
{{- end }}
{{- $annotations := mergeOverwrite (deepCopy .annotations) .grpc.annotations }}
{{- if and $tls (eq (get $annotations $protocol) "GRPC") }}
{{- $_ := set $annotations $protocol "GRPCS" }}
{{- end }}
{{- $hosts := .grpc.hosts | default .hosts }}
{{- include "vivace.ingress" (list $ (include "vivace.nameOf" (list $ "grpc")) $hosts $annotations $grpc) }}
{{- end }}
{{- end }}

{{- /* The paths of `ingress.paths` and those that come with them, as a YAML list in the form of _routes.tpl. */}}
{{- define "vivace.ingressPaths" -}}
{{- $routes := list }}
{{- range (include "vivace.routes" . | fromYaml).http }}
{{- if dig (.option | default "") true $.Values.ingress }}
{{- $routes = append $routes . }}
{{- end }}
{{- end }}
{{- $listed := list }}
{{- range $component, $paths := .Values.ingress.paths }}
{{- range $paths }}
{{- $listed = append $listed (list $component .path) }}
{{- end }}
{{- end }}
{{- range $component, $paths := .Values.ingress.paths }}
{{- range $own := $paths }}
{{- $defaults := dict "component" $component "port" (ternary 4318 3200 (eq $component "distributor")) }}
{{- range $routes }}
{{- if and .receiver (eq .component $component) (eq .path $own.path) }}
{{- $defaults = . }}
{{- end }}
{{- end }}
- {{ merge (dict) $own $defaults | toJson }}
{{- $path := trimSuffix "/" .path }}
{{- /* /jaeger/api beside /api is Jaeger's API, and no second prefix. */}}
{{- $jaeger := has (list $component (trimSuffix "/jaeger/api" $path | printf "%s/api")) $listed }}
{{- if and (eq $component "query-frontend") (hasSuffix "/api" $path) (not $jaeger) }}
{{- range $routes }}
{{- $beside := print (trimSuffix "/api" $path) .path }}
{{- if and .option (eq .component $component) (not (has (list $component $beside) $listed)) }}
- {{ merge (dict "path" $beside) . | toJson }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* An Ingress without a path to the distributor is for queries only, and stays so. */}}
{{- range $routes }}
{{- if and .receiver ($.Values.ingress.paths).distributor (not (has (list .component .path) $listed)) }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Usage: include "vivace.ingress" (list $ NAME HOSTS ANNOTATIONS PATHS) */}}
{{- define "vivace.ingress" }}
{{- $root := index . 0 }}
{{- $paths := index . 4 }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "vivace.metadata" (list $root (index . 1) "" $root.Values.ingress.labels (index . 3)) | nindent 2 }}
spec:
  {{- with $root.Values.ingress.ingressClassName }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $root.Values.ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range index . 2 | default (list "") }}
    - {{ with . }}host: {{ tpl . $root | quote }}
      {{ end }}http:
        paths:
          {{- range $paths }}
          - path: {{ .path }}
            pathType: {{ .pathType | default "Prefix" }}
            backend:
              service:
                name: {{ .backend.name }}
                port: {number: {{ .backend.port }}}
          {{- end }}
    {{- end }}
{{- end }}
