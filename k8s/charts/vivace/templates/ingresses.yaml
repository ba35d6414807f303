{{- with .Values.ingress }}
{{- if .enabled }}
{{- $http := list }}
{{- range $component, $paths := .paths }}
{{- range $paths }}
{{- $port := .port | default (ternary 4318 3200 (eq $component "distributor")) | int }}
{{- $backend := include "vivace.backend" (list $ "http" $component $port) | fromYaml }}
{{- $http = append $http (dict "path" .path "pathType" .pathType "backend" $backend) }}
{{- if and (eq $component "query-frontend") (hasSuffix "/api" (trimSuffix "/" .path)) (dig "page" true $.Values.ingress) }}
{{- $prefix := trimSuffix "/" .path | trimSuffix "/api" }}
{{- range include "vivace.pagePaths" $ | fromYamlArray }}
{{- $type := ternary "Exact" "Prefix" (default false .exact) }}
{{- $http = append $http (dict "path" (print $prefix .path) "pathType" $type "backend" $backend) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- include "vivace.ingress" (list $ (include "vivace.fullname" $) .hosts .annotations $http) }}
{{- end }}
{{- if .grpc.enabled }}
{{- $grpc := list }}
{{- range (include "vivace.routes" $ | fromYaml).grpc }}
{{- $backend := include "vivace.backend" (list $ "grpc" .component .port) | fromYaml }}
{{- $grpc = append $grpc (dict "path" (printf "/%s" .service) "backend" $backend) }}
{{- end }}
{{- $annotations := mergeOverwrite (deepCopy .annotations) .grpc.annotations }}
{{- $hosts := .grpc.hosts | default .hosts }}
{{- include "vivace.ingress" (list $ (include "vivace.nameOf" (list $ "grpc")) $hosts $annotations $grpc) }}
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
