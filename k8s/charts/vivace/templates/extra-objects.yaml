{{- include "vivace.prepare" . }}
{{- range .Values.extraObjects }}
---
{{ include "vivace.render" (list $ .) }}
{{- end }}
