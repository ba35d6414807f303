{{- include "vivace.prepare" . }}
{{- with .Values.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "vivace.metadata" (list $ (include "vivace.serviceAccount" $) "" .labels .annotations) | nindent 2 }}
automountServiceAccountToken: {{ .automountServiceAccountToken }}
{{- with .imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
