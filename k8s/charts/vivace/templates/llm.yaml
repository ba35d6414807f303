{{- include "vivace.prepare" . }}
{{- with .Values.llm.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vivace.metadata" (list $ (include "vivace.llmConfigMap" $) "query-frontend") | nindent 2 }}
data:
  llm.yaml: |
    {{- ternary . (toYaml .) (kindIs "string" .) | nindent 4 }}
{{- end }}

{{- /* The name of the ConfigMap with llm.yaml, if there is one. */}}
{{- define "vivace.llmConfigMap" -}}
{{- if .Values.llm.file }}{{ include "vivace.nameOf" (list . "llm") }}{{ else }}{{ .Values.llm.existingConfigMap }}{{ end }}
{{- end }}
