{{- include "vivace.prepare" . }}
{{- /* Probers that end: `helm test` runs one once, the CronJob regularly. */}}
{{- $test := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $arguments := concat (include "vivace.probeCommand" . | fromYamlArray) (list "--for" .Values.probe.duration) }}
{{- $arguments = append $arguments (printf "--listen=%s:3201" (include "vivace.anyAddress" .Values.defaults)) }}
{{- $resources := (include "vivace.component" (list . "prober") | fromYaml).resources }}
{{- $values := dict "resources" $resources "extraEnv" (include "vivace.probeVariables" . | fromJsonArray) }}
{{- $task := include "vivace.task" (list . "probe" (concat $arguments .Values.probe.extraArgs) $values) | fromYaml }}
{{- $pod := include "vivace.pod" (list . $task) }}
{{- if include "vivace.testable" . }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "vivace.metadata" (list . (include "vivace.nameOf" (list . "test")) "probe" dict $test) | nindent 2 }}
spec:
  {{- ($pod | fromYaml).spec | toYaml | nindent 2 }}
{{- end }}
{{- with .Values.probe.schedule }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "vivace.metadata" (list $ (include "vivace.nameOf" (list $ "probe")) "probe") | nindent 2 }}
spec:
  schedule: {{ . | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        {{- $pod | nindent 8 }}
{{- end }}
