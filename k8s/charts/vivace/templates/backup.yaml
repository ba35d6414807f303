{{- include "vivace.prepare" . }}
{{- if include "vivace.hasBackupPod" . }}
{{- with include "vivace.backupPod" . | fromYaml }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name .labels .annotations) | nindent 2 }}
spec:
  replicas: 1
  revisionHistoryLimit: {{ .revisionHistoryLimit }}
  # A destination has one writer at a time, and a claim may have one node.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "vivace.selector" (list $ .name) | nindent 6 }}
  template:
    {{- include "vivace.pod" (list $ .) | nindent 4 }}
{{- end }}
{{- end }}
