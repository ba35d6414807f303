{{- include "vivace.prepare" . }}
{{- if and .Values.standalone.enabled (not .Values.persistence.existingClaim) }}
{{- /* It is not among the StatefulSet's claim templates, as the size of those cannot change. */}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
  {{- $annotations := mergeOverwrite $keep .Values.persistence.annotations }}
  {{- include "vivace.metadata" (list . (include "vivace.claim" .) "standalone" dict $annotations) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ quote .Values.persistence.size }}
{{- end }}
