{{- include "vivace.prepare" . }}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- with include "vivace.component" (list $ .) | fromYaml }}
{{- if .autoscaling.enabled }}
{{- $component := . }}
{{- $targets := include "vivace.targets" . | fromYaml }}
---
{{- if eq .autoscaling.type "hpa" }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name) | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ .fullname }}
  minReplicas: {{ .autoscaling.minReplicas }}
  maxReplicas: {{ .autoscaling.maxReplicas }}
  metrics:
    {{- range $resource, $percent := $targets }}
    - type: Resource
      resource:
        name: {{ $resource }}
        target:
          type: Utilization
          averageUtilization: {{ $percent }}
    {{- end }}
    {{- with .autoscaling.extraMetrics }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .autoscaling.behavior }}
  behavior:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- else }}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name) | nindent 2 }}
spec:
  scaleTargetRef:
    name: {{ .fullname }}
  minReplicaCount: {{ .autoscaling.minReplicas }}
  maxReplicaCount: {{ .autoscaling.maxReplicas }}
  triggers:
    {{- with include "vivace.waitingTriggers" (list $ .) | trim }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- range $resource, $percent := $targets }}
    - type: {{ $resource }}
      metricType: Utilization
      metadata:
        value: {{ $percent | quote }}
    {{- end }}
    {{- with .autoscaling.triggers }}
    {{- include "vivace.render" (list $ .) | fromYamlArray | toYaml | nindent 4 }}
    {{- end }}
  {{- with .autoscaling.behavior }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        {{- toYaml . | nindent 8 }}
  {{- end }}
{{- with include "vivace.kedaCredentials" (list $ .) | trim }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  {{- include "vivace.metadata" (list $ $component.fullname $component.name) | nindent 2 }}
spec:
  {{- . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
