{{- include "vivace.prepare" . }}
{{- range (include "vivace.deployed" . | fromYaml).services }}
{{- with include "vivace.component" (list $ .) | fromYaml }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name .service.labels .service.annotations) | nindent 2 }}
spec:
  type: {{ .service.type }}
  {{- if and .headless (eq .service.type "ClusterIP") }}
  clusterIP: None
  {{- /* The status must reach a pod that is unready because of a fault. These Services have no other clients. */}}
  {{- if has .name (list "ingester" "compactor" "metrics-generator") }}
  publishNotReadyAddresses: true
  {{- end }}
  {{- end }}
  {{- /* Kubernetes refuses what belongs to another type, and `defaults` may have it. */}}
  {{- $options := omit .service "type" "annotations" "labels" }}
  {{- if ne .service.type "LoadBalancer" }}
  {{- $options = omit $options "loadBalancerIP" "loadBalancerSourceRanges" }}
  {{- end }}
  {{- if eq .service.type "ClusterIP" }}
  {{- $options = omit $options "externalTrafficPolicy" }}
  {{- end }}
  {{- range $key, $value := $options }}
  {{- with $value }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "vivace.selector" (list $ .runsIn) | nindent 4 }}
  ports:
    {{- /* In one pod, the port of metrics also answers queries, which the Service for senders must not expose. */}}
    {{- include "vivace.servicePorts" (list $ . (ternary (keys .ports) .clients (eq .runsIn .name))) | nindent 4 }}
{{- if has .name (list "distributor" "query-frontend") }}
---
# The addresses of all pods: for the status page, and for senders that balance by themselves, such as the exporter
# `loadbalancing` of the OpenTelemetry Collector.
apiVersion: v1
kind: Service
metadata:
  {{- include "vivace.metadata" (list $ (include "vivace.discovery" .) .name .service.labels) | nindent 2 }}
spec:
  clusterIP: None
  {{- range $key, $value := pick .service "ipFamilies" "ipFamilyPolicy" }}
  {{- with $value }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "vivace.selector" (list $ .runsIn) | nindent 4 }}
  ports:
    {{- /* With the port of metrics, a ServiceMonitor would read each pod twice. */}}
    {{- include "vivace.servicePorts" (list $ . (without .clients "http-metrics")) | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Ports of a component by their names. Usage: include "vivace.servicePorts" (list $ COMPONENT NAMES) */}}
{{- define "vivace.servicePorts" -}}
{{- $root := index . 0 }}
{{- $component := index . 1 }}
{{- $tls := and (include "vivace.tlsSecret" $root) (or $component.stage (eq $component.name "gateway")) }}
{{- /* Only by this does a Gateway know that a backend of an HTTPRoute speaks HTTP/2. */}}
{{- $routed := and $component.clients (not $tls) (include "vivace.grpcByHttpRoute" $root) }}
{{- range index . 2 | sortAlpha }}
- name: {{ dig . "service" . $component.receivers }}
  port: {{ ternary (include "vivace.gatewayPort" $root) (get $component.ports .) (eq . "http") }}
  targetPort: {{ . }}
  {{- if dig . "udp" false $component.receivers }}
  protocol: UDP
  {{- else if and (hasPrefix "grpc" .) (or $component.appProtocol.grpc $routed) }}
  appProtocol: {{ $component.appProtocol.grpc | default "kubernetes.io/h2c" }}
  {{- else if $tls }}
  appProtocol: https
  {{- end }}
{{- end }}
{{- end }}
