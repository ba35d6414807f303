{{- /* The command of all probers: the Deployment, `helm test` and the CronJob. */}}
{{- define "vivace.probeCommand" -}}
{{- $scheme := include "vivace.scheme" . }}
- probe
- --endpoint
- {{ $scheme }}://{{ include "vivace.hostOf" (list . "query-frontend") }}:3200
- --otlp
- {{ $scheme }}://{{ include "vivace.hostOf" (list . "distributor") }}:4317
{{- if eq $scheme "https" }}
- --ca=/etc/vivace/authority/ca.crt
{{- if include "vivace.clientSecret" . }}
- --certificate=/etc/vivace/client/tls.crt
- --key=/etc/vivace/client/tls.key
{{- end }}
{{- end }}
{{- /* With access control, the credential decides which tenant is allowed. */}}
{{- $open := and .Values.multitenancyEnabled (not (include "vivace.modes" .)) }}
{{- with .Values.probe.tenant | default (ternary "vivace-probe" "" $open) }}
- --tenant
- {{ quote . }}
{{- end }}
{{- end }}

{{- /* The variables of all probers, as a YAML list. */}}
{{- define "vivace.probeVariables" -}}
{{- $variables := concat .Values.probe.extraEnv .Values.defaults.extraEnv | default list }}
{{- with and .Values.access.proberToken.name .Values.access.proberToken }}
{{- $variables = append $variables (dict "name" "VIVACE_TOKEN" "valueFrom" (dict "secretKeyRef" .)) }}
{{- end }}
{{- toJson $variables }}
{{- end }}

{{- /* Not empty if the release has both ends that a prober needs. */}}
{{- define "vivace.hasBothEnds" -}}
{{- $enabled := true }}
{{- range list "distributor" "query-frontend" }}
{{- $enabled = and $enabled (include "vivace.component" (list $ .) | fromYaml).enabled }}
{{- end }}
{{- if $enabled }}true{{ end }}
{{- end }}

{{- /* Not empty if `helm test` can succeed. */}}
{{- define "vivace.testable" -}}
{{- and (include "vivace.hasBothEnds" .) (include "vivace.proberMayEnter" .) }}
{{- end }}

{{- /*
How the prober differs from other components: it is one pod, and its own port speaks HTTP even if the stages have TLS.
Usage: include "vivace.prober" (list $ COMPONENT) | fromYaml
*/}}
{{- define "vivace.prober" -}}
{{- $root := index . 0 }}
{{- $component := index . 1 }}
enabled: {{ and $component.enabled (not (empty (include "vivace.hasBothEnds" $root))) }}
replicas: 1
autoscaling: {enabled: false}
image: {{ mergeOverwrite (deepCopy $root.Values.image) $component.image | toJson }}
extraEnv: {{ include "vivace.probeVariables" $root }}
args:
{{- include "vivace.probeCommand" $root }}
- --rate={{ $root.Values.probe.rate }}
- "--listen={{ include "vivace.anyAddress" $component }}:3201"
{{- range list "startupProbe" "livenessProbe" "readinessProbe" }}
{{ . }}:
  httpGet: {path: /live, port: probe-metrics, scheme: HTTP}
  timeoutSeconds: 5
{{- end }}
{{- end }}
