{{- /*
Requests and limits: the first of some that name a quantity, as a whole, since a user's request may be above the chart's
limit. Those that have only nulls take these away from the next.
Usage: include "vivace.resources" (list OWN DEFAULTS BUILT_IN) | fromYaml
*/}}
{{- define "vivace.resources" -}}
{{- $chosen := dict }}
{{- range compact . | reverse }}
{{- $named := deepCopy . }}
{{- include "vivace.prune" (list $named list) }}
{{- if or $named.requests $named.limits $named.claims }}
{{- $chosen = $named }}
{{- else }}
{{- range $kind, $quantities := pick . "requests" "limits" }}
{{- range $name, $_ := $quantities }}
{{- $_ := unset (get $chosen $kind | default dict) $name }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- range $kind, $quantities := $chosen }}
{{- if $quantities }}
{{ $kind }}: {{ toJson $quantities }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A quantity such as 500m, 1.5, 700Mi or 1e9 as a number. Empty if it is none. */}}
{{- define "vivace.quantity" -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $number := regexFind `^([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?` (toString .) }}
{{- with and $number (get $units (trimPrefix $number (toString .))) }}{{ mulf (float64 $number) . }}{{ end }}
{{- end }}

{{- /* What Kubernetes would refuse in the resources of a component, as a YAML list. */}}
{{- define "vivace.resourceProblems" -}}
{{- $component := . }}
{{- range $kind, $quantities := pick .resources "requests" "limits" }}
{{- range $name, $quantity := $quantities }}
{{- $number := include "vivace.quantity" $quantity }}
{{- $limit := dig "limits" $name "" $component.resources }}
{{- $most := include "vivace.quantity" $limit }}
{{- $key := printf "%s.resources.%s.%s" $component.values $kind $name }}
{{- if not $number }}
- {{ printf "%s is %v. Write it as Kubernetes does: 500m or 2 for cpu, 700Mi or 2Gi for memory." $key $quantity | quote }}
{{- else if and $most (gt (float64 $number) (float64 $most)) }}
- {{ printf "%s (%v) is above its limit (%v). Raise the limit, or leave it out." $key $quantity $limit | quote }}
{{- else if and (eq $name "memory") (hasSuffix "m" (toString $quantity)) }}
- {{ printf "%s is %v, in thousandths of a byte. Write %sMi." $key $quantity (trimSuffix "m" $quantity) | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
