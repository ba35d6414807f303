{{- /*
Finds what the values publish outside the cluster, and refuses it unless callers are checked on the way.
Only `access.checkedByProxy` lifts the refusal. An internal load balancer or a list of source ranges names no caller.
*/}}

{{- /* What is published without access control, as a YAML list. */}}
{{- define "vivace.exposureProblems" -}}
{{- if not .Values.access.checkedByProxy }}
{{- $published := concat (include "vivace.publishedByValues" . | fromYamlArray) (include "vivace.publishedByObjects" . | fromYamlArray) }}
{{- $problems := list }}
{{- range $entry := $published }}
{{- with .open | default (include "vivace.missingLogin" (list $ .component)) }}
{{- $problem := printf "%s publishes the %s outside the cluster without access control. %s If a proxy in front of Vivace checks all callers, set access.checkedByProxy: true." $entry.by $entry.component . }}
{{- $problems = append $problems $problem }}
{{- end }}
{{- end }}
{{- uniq $problems | toYaml }}
{{- end }}
{{- end }}

{{- /* The remedy, if anybody may call a component. Usage: include "vivace.missingLogin" (list $ NAME) */}}
{{- define "vivace.missingLogin" -}}
{{- $root := index . 0 }}
{{- $name := index . 1 }}
{{- $hasGatewayLogin := $root.Values.basicAuth.existingSecret }}
{{- if eq $name "memcached" }}
{{- "It has traces, and no login: keep it inside the cluster." }}
{{- else if not (and (eq $name "gateway") $hasGatewayLogin) }}
{{- /* The gateway passes callers on, and the prober's figures are as private as the API. */}}
{{- $stages := get (dict "gateway" (list "distributor" "query-frontend") "prober" (list "query-frontend")) $name | default (list $name) }}
{{- $isOpen := false }}
{{- range $stages }}
{{- $modes := (include "vivace.variablesOf" (list $root .) | fromYaml).VIVACE_ACCESS_MODES | default "none" }}
{{- $isOpen = or $isOpen (and (include "vivace.component" (list $root .) | fromYaml).enabled (has (toString $modes | trim | lower) (list "" "none"))) }}
{{- end }}
{{- if and $isOpen $hasGatewayLogin }}
{{- "This bypasses basicAuth: publish only the gateway, or use access.modes instead." }}
{{- else if $isOpen }}
{{- "Set access.modes: see docs/guides/kubernetes.md#tls-and-access-control." }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
What the chart's own objects publish, as a YAML list of:
  by         the value that does so
  component  what it reaches
  open       the remedy, if no login can protect it
*/}}
{{- define "vivace.publishedByValues" -}}
{{- $routes := include "vivace.routes" . | fromYaml }}
{{- $routed := dict }}
{{- if .Values.ingress.enabled }}
{{- $_ := set $routed "ingress.enabled" (include "vivace.ingressPaths" . | fromYamlArray) }}
{{- end }}
{{- if .Values.ingress.grpc.enabled }}
{{- $_ := set $routed "ingress.grpc.enabled" $routes.grpc }}
{{- end }}
{{- if .Values.route.enabled }}
{{- $_ := set $routed "route.enabled" $routes.http }}
{{- end }}
{{- range $key, $rules := $routed }}
{{- range $rules }}
- {by: {{ $key }}, component: {{ ternary "gateway" .component $.Values.gateway.enabled }}}
{{- end }}
{{- end }}
{{- $deployed := include "vivace.deployed" . | fromYaml }}
{{- range $name := $deployed.services }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- if include "vivace.isPublicService" $component.service }}
{{- $section := ternary $component.values "defaults" (not (empty ((get $.Values $component.values).service).type)) }}
- by: "{{ $section }}.service.type {{ $component.service.type }}"
  component: {{ $name }}
{{- range $component.receivers }}
{{- if .udp }}
- by: traces.{{ .key }}.enabled
  component: {{ $name }}
  open: "UDP has no login: disable it, or publish the gateway in place of this Service."
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- range $name := $deployed.names }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- range $container := concat $component.initContainers $component.extraContainers }}
{{- range .ports }}
{{- if .hostPort }}
- {by: "The hostPort of the container {{ $container.name }}", component: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Not empty if a Service is reached from outside the cluster. Takes its `spec`. */}}
{{- define "vivace.isPublicService" -}}
{{- if or (has .type (list "LoadBalancer" "NodePort")) .externalIPs }}true{{ end }}
{{- end }}

{{- /* What `extraObjects` publish, in the same form: Services by their selectors, and routes by the Services that they name. */}}
{{- define "vivace.publishedByObjects" -}}
{{- $objects := list }}
{{- range .Values.extraObjects }}
{{- range regexSplit "(?m)^---" (include "vivace.render" (list $ .)) -1 }}
{{- $object := fromYaml . }}
{{- $objects = concat $objects (get $object "items" | default (list $object)) }}
{{- end }}
{{- end }}
{{- range $name := and $objects (include "vivace.deployed" . | fromYaml).services }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- $pod := include "vivace.component" (list $ $component.runsIn) | fromYaml }}
{{- $labels := merge (include "vivace.selector" (list $ $pod.name) | fromYaml) $pod.podLabels ($.Values.global.podLabels | default dict) }}
{{- $services := list $component.fullname (include "vivace.discovery" $component) }}
{{- range $object := $objects }}
{{- $isSelected := and (eq (toString .kind) "Service") (eq $name $pod.name) (.spec).selector }}
{{- range $label, $value := $isSelected | default dict }}
{{- $isSelected = and $isSelected (eq (toString $value) (get $labels $label)) }}
{{- end }}
{{- if $isSelected }}
{{- $services = append $services .metadata.name }}
{{- if include "vivace.isPublicService" .spec }}
- {by: "The Service {{ .metadata.name }} of extraObjects", component: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}
{{- /* Those of Kubernetes, the Gateway API, OpenShift, Traefik, Contour, Emissary and Istio. */}}
{{- range $object := $objects }}
{{- $isRoute := regexMatch "^Ingress|Route$|^HTTPProxy$|Mapping$" (toString .kind) }}
{{- $isRoute = or $isRoute (and (eq (toString .kind) "VirtualService") (without ((.spec).gateways | default list) "mesh")) }}
{{- if and $isRoute (regexMatch (printf `["/](%s)[".:]` (join "|" $services)) (toJson .spec)) }}
- {by: "The {{ .kind }} {{ .metadata.name }} of extraObjects", component: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
