{{- include "vivace.prepare" . }}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- with include "vivace.component" (list $ .) | fromYaml }}
---
apiVersion: apps/v1
kind: {{ .kind }}
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name .labels .annotations) | nindent 2 }}
spec:
  {{- if not .autoscaling.enabled }}
  replicas: {{ .replicas }}
  {{- end }}
  revisionHistoryLimit: {{ .revisionHistoryLimit }}
  minReadySeconds: {{ .minReadySeconds }}
  {{- if eq .kind "Deployment" }}
  strategy:
    {{- ternary (omit .strategy "rollingUpdate") .strategy (eq (toString .strategy.type) "Recreate") | toYaml | nindent 4 }}
  {{- else }}
  serviceName: {{ .fullname }}
  podManagementPolicy: Parallel
  {{- end }}
  selector:
    matchLabels:
      {{- include "vivace.selector" (list $ .name) | nindent 6 }}
  template:
    {{- include "vivace.pod" (list $ .) | nindent 4 }}
{{- end }}
{{- end }}
