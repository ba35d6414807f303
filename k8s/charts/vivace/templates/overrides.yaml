{{- include "vivace.prepare" . }}
{{- if not .Values.externalRuntimeConfigName }}
# Always there, so that the first override needs no restart either.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vivace.metadata" (list . (include "vivace.nameOf" (list . "overrides")) "") | nindent 2 }}
data:
  overrides.yaml: |
    {{- dict "defaults" .Values.overrides.defaults "tenants" .Values.per_tenant_overrides | toYaml | nindent 4 }}
{{- end }}
