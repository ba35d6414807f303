{{- include "vivace.prepare" . }}
{{- /* Helm does not show the notes of a subchart. */}}
{{- if contains "/charts/" .Template.BasePath }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vivace.metadata" (list . (include "vivace.nameOf" (list . "notes")) "") | nindent 2 }}
data:
  notes: |
    {{- include "vivace.notes" . | nindent 4 }}
{{- end }}
