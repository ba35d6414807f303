{{- /* Names and labels. */}}

{{- define "vivace.name" -}}
{{- /* The name of the chart is its alias, which may have capitals and underscores. */}}
{{- .Values.nameOverride | default (lower .Chart.Name | replace "_" "-") | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- /* The beginning of all names. 40 characters leave room for what follows. */}}
{{- define "vivace.fullname" -}}
{{- $name := include "vivace.name" . }}
{{- $both := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) }}
{{- .Values.fullnameOverride | default $both | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- /* Usage: include "vivace.nameOf" (list $ "ingester") */}}
{{- define "vivace.nameOf" -}}
{{- printf "%s-%s" (include "vivace.fullname" (index . 0)) (index . 1) }}
{{- end }}

{{- /* The address of a component for pods of any namespace. Usage: include "vivace.hostOf" (list $ "querier") */}}
{{- define "vivace.hostOf" -}}
{{- $root := index . 0 }}
{{- $domain := $root.Values.global.clusterDomain | default "cluster.local" }}
{{- printf "%s.%s.svc.%s" (include "vivace.nameOf" .) $root.Release.Namespace $domain }}
{{- end }}

{{- /* The name of the headless Service of a component that has another one, too. Takes the component. */}}
{{- define "vivace.discovery" -}}
{{- printf "%s-discovery" .fullname | trunc 63 }}
{{- end }}

{{- /* Labels that never change, as selectors cannot. Usage: include "vivace.selector" (list $ "ingester") */}}
{{- define "vivace.selector" -}}
app.kubernetes.io/name: {{ include "vivace.name" (index . 0) }}
app.kubernetes.io/instance: {{ (index . 0).Release.Name }}
{{- with index . 1 }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{- /*
The `metadata` of an object. That of pods has no versions, as they would restart with each release of the chart.
Usage: include "vivace.metadata" (list $ NAME COMPONENT LABELS ANNOTATIONS NAMESPACE), of which the last may be missing
*/}}
{{- define "vivace.metadata" -}}
{{- $arguments := concat . (list dict dict dict) }}
{{- $root := index . 0 }}
{{- $labels := mergeOverwrite (deepCopy ($root.Values.global.commonLabels | default dict)) (index $arguments 3) -}}
name: {{ index . 1 }}
namespace: {{ index $arguments 5 | default $root.Release.Namespace }}
labels:
  {{- mergeOverwrite $labels (include "vivace.selector" (list $root (index . 2)) | fromYaml) | toYaml | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- with index $arguments 4 }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "vivace.serviceAccount" -}}
{{- $own := ternary (include "vivace.fullname" .) "default" .Values.serviceAccount.create }}
{{- .Values.serviceAccount.name | default $own }}
{{- end }}

{{- /* A value that may be YAML or text, with templates in it. Usage: include "vivace.render" (list $ VALUE) */}}
{{- define "vivace.render" -}}
{{- $value := index . 1 }}
{{- tpl (ternary $value (toYaml $value) (kindIs "string" $value)) (index . 0) }}
{{- end }}
