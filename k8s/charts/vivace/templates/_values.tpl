{{- /*
Completes the values and checks them. Every template begins with this; only the first call does something.

A section whose lines are all commented out is null, and Helm then removes its defaults. Templates cannot read
values.yaml, so they come back from its copy, files/defaults.yaml. That also gives `helm upgrade --reuse-values` the
values that the older chart did not have.
*/}}
{{- define "vivace.prepare" -}}
{{- if not (hasKey . "vivace.builtIn") }}
{{- $builtIn := .Files.Get "files/defaults.yaml" | fromYaml }}
{{- $_ := set . "vivace.builtIn" (deepCopy $builtIn) }}
{{- $_ := set . "Values" (.Values | toJson | fromJson) }}
{{- include "vivace.fill" (list .Values $builtIn) }}
{{- /* The nulls of components mean something when they are laid over `defaults`. */}}
{{- $later := list "defaults" "global" }}
{{- range include "vivace.components" . | fromYaml }}
{{- $later = append $later .values }}
{{- end }}
{{- include "vivace.prune" (list .Values $later) }}
{{- include "vivace.prune" (list (get . "vivace.builtIn") $later) }}
{{- include "vivace.keepOldRetention" . }}
{{- include "vivace.leaveUserToOpenShift" . }}
{{- include "vivace.check" . }}
{{- end }}
{{- end }}

{{- /*
Removes the default user and groups on OpenShift, whose restricted profile refuses them. Nulls cannot do that in a
parent chart, where Helm 4.2 ignores them.
*/}}
{{- define "vivace.leaveUserToOpenShift" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- $context := .Values.defaults.podSecurityContext }}
{{- $builtIn := pick (get . "vivace.builtIn").defaults.podSecurityContext "runAsUser" "runAsGroup" "fsGroup" }}
{{- $isChanged := false }}
{{- range $key, $default := $builtIn }}
{{- $isChanged = or $isChanged (not (has (index $context $key) (list nil $default))) }}
{{- end }}
{{- if not $isChanged }}
{{- range keys $builtIn }}
{{- $_ := unset $context . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Without `retention`, takes the longest retention of Tempo's charts that exceeds the default of 14 days. */}}
{{- define "vivace.keepOldRetention" -}}
{{- if not .Values.retention }}
{{- $units := dict "s" 1 "m" 60 "h" 3600 "d" 86400 }}
{{- $longest := mul 14 $units.d }}
{{- range (.Files.Get "files/tempo-distributed.yaml" | fromYaml).retentions }}
{{- $written := include "vivace.valueAt" (list $.Values .) | trimAll "\"" }}
{{- $seconds := 0 }}
{{- range regexFindAll "[0-9]+[smhd]" (regexFind "^([0-9]+[smhd])+$" $written) -1 }}
{{- $seconds = add $seconds (mul (regexFind "[0-9]+" . | atoi) (get $units (regexFind "[smhd]" .))) }}
{{- end }}
{{- if gt $seconds $longest }}
{{- $longest = $seconds }}
{{- $_ := set $.Values "retention" $written }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Sections that go into objects of Kubernetes as they are. Within them, null removes a default. */}}
{{- define "vivace.verbatim" -}}
annotations behavior config dnsConfig labels lifecycle livenessProbe nodeSelector paths podAnnotations podLabels
podSecurityContext readinessProbe securityContext startupProbe strategy affinity
{{- end }}

{{- /* Values whose null means "none". */}}
{{- define "vivace.nullable" -}}
targetCPUUtilizationPercentage targetMemoryUtilizationPercentage minAvailable
{{- end }}

{{- /* Puts defaults where values are missing. Usage: include "vivace.fill" (list VALUES DEFAULTS) */}}
{{- define "vivace.fill" -}}
{{- $values := index . 0 }}
{{- $verbatim := regexSplit "\\s" (include "vivace.verbatim" .) -1 }}
{{- $nullable := splitList " " (include "vivace.nullable" .) }}
{{- range $key, $default := index . 1 }}
{{- $value := index $values $key }}
{{- if kindIs "invalid" $value }}
{{- $_ := set $values $key (ternary nil $default (has $key $nullable)) }}
{{- else if and $default (kindIs "map" $default) (kindIs "map" $value) (not (has $key $verbatim)) }}
{{- include "vivace.fill" (list $value $default) }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
Lays the values of a component over others, by the same rules.
Usage: include "vivace.overlay" (list BELOW ABOVE IS_VERBATIM)
*/}}
{{- define "vivace.overlay" -}}
{{- $below := index . 0 }}
{{- $within := index . 2 }}
{{- range $key, $value := index . 1 }}
{{- if kindIs "invalid" $value }}
{{- if or $within (has $key (splitList " " (include "vivace.nullable" .))) }}
{{- $_ := unset $below $key }}
{{- end }}
{{- else if and (kindIs "map" $value) (kindIs "map" (index $below $key)) }}
{{- $verbatim := or $within (has $key (regexSplit "\\s" (include "vivace.verbatim" .) -1)) }}
{{- include "vivace.overlay" (list (get $below $key) $value $verbatim) }}
{{- else }}
{{- $_ := set $below $key $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Removes nulls at any depth, but not below some keys. Usage: include "vivace.prune" (list VALUES KEYS) */}}
{{- define "vivace.prune" -}}
{{- $values := index . 0 }}
{{- $spared := index . 1 }}
{{- range $key, $value := $values }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $values $key }}
{{- else if and $value (kindIs "map" $value) (not (has $key $spared)) }}
{{- include "vivace.prune" (list $value list) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The value with a key such as `kafka.sasl`, as JSON. Usage: include "vivace.valueAt" (list VALUES KEY) */}}
{{- define "vivace.valueAt" -}}
{{- $value := index . 0 }}
{{- range splitList "." (index . 1) }}
{{- $value = get (ternary $value dict (kindIs "map" $value)) . }}
{{- end }}
{{- if $value }}{{ toJson $value }}{{ end }}
{{- end }}

{{- /* Not empty if the user has set a value that is neither empty nor its default. Usage: (list $ KEY) */}}
{{- define "vivace.changed" -}}
{{- $root := index . 0 }}
{{- with include "vivace.valueAt" (list $root.Values (index . 1)) }}
{{- if ne . (include "vivace.valueAt" (list (get $root "vivace.builtIn") (index $ 1))) }}true{{ end }}
{{- end }}
{{- end }}
