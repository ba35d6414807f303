{{- include "vivace.prepare" . }}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- with include "vivace.component" (list $ .) | fromYaml }}
{{- if and .podDisruptionBudget.enabled (gt (include "vivace.podsMin" . | int) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "vivace.metadata" (list $ .fullname .name) | nindent 2 }}
spec:
  {{- with .podDisruptionBudget }}
  {{- if kindIs "invalid" .minAvailable }}
  maxUnavailable: {{ .maxUnavailable }}
  {{- else }}
  minAvailable: {{ .minAvailable }}
  {{- end }}
  {{- if and .unhealthyPodEvictionPolicy (semverCompare ">=1.27-0" $.Capabilities.KubeVersion.Version) }}
  unhealthyPodEvictionPolicy: {{ .unhealthyPodEvictionPolicy }}
  {{- end }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "vivace.selector" (list $ .name) | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
