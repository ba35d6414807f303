{{- /*
What is reached from outside, for Ingress, Gateway API and our own gateway. Of a path:
  exact     no path below it is meant
  option    the value of `ingress` and `route` that leaves it out
  receiver  the receiver that it belongs to
  aliasOf   the path to which the gateway hands on what is posted to it
*/}}
{{- define "vivace.routes" -}}
{{- $deployed := (include "vivace.deployed" . | fromYaml).services }}
{{- range $protocol, $routes := include "vivace.allRoutes" . | fromYaml }}
{{ $protocol }}:
{{- range $routes }}
{{- if has .component $deployed }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The same, also for components that are not deployed. */}}
{{- define "vivace.allRoutes" -}}
{{- $receivers := (include "vivace.component" (list . "distributor") | fromYaml).receivers -}}
http:
- {path: /api, component: query-frontend, port: 3200}
- {path: /status/services, component: query-frontend, port: 3200}
- {path: /v1/traces, component: distributor, port: 4318}
{{- range include "vivace.pagePaths" . | fromYamlArray }}
- {{ merge (dict "component" "query-frontend" "port" 3200 "option" "page") . | toJson }}
{{- end }}
- {path: /jaeger, component: query-frontend, port: 3200, option: jaeger}
{{- range $name, $receiver := $receivers }}
{{- $common := dict "exact" true "component" "distributor" "port" .port "receiver" $name }}
{{- range .paths }}
- {{ merge (dict "path" .) $common | toJson }}
{{- end }}
{{- if and .alias $.Values.gateway.enabled }}
- {{ merge (dict "path" .alias "aliasOf" (first .paths) "option" (regexFind "jaeger" .alias)) $common | toJson }}
{{- end }}
{{- end }}
grpc:
- {service: opentelemetry.proto.collector.trace.v1.TraceService, component: distributor, port: 4317}
- {service: tempopb.StreamingQuerier, component: query-frontend, port: 9095}
- {service: jaeger.api_v3.QueryService, component: query-frontend, port: 9095}
{{- range $receiver := $receivers }}
{{- range .services }}
- {service: {{ . }}, component: distributor, port: {{ $receiver.port }}}
{{- end }}
{{- end }}
{{- end }}

{{- /* The web page. As prefixes, `/` and `/status` would also lead to `/metrics` and other pages for operators. */}}
{{- define "vivace.pagePaths" -}}
{{- range list "/" "/incident" "/service" "/dependency" "/explain" "/search" "/compare" "/checkup" "/services" "/saved" "/status" "/login" }}
- {path: {{ . }}, exact: true}
{{- end }}
- {path: /trace}
- {path: /assets}
{{- end }}

{{- /*
The Service that a route leads to, as `name` and `port`: the gateway if there is one, as it may ask for a password.
Usage: include "vivace.backend" (list $ "http" COMPONENT PORT) | fromYaml
*/}}
{{- define "vivace.backend" -}}
{{- $root := index . 0 }}
{{- $gateway := $root.Values.gateway.enabled }}
name: {{ include "vivace.nameOf" (list $root (ternary "gateway" (index . 2) $gateway)) }}
port: {{ ternary (get (dict "http" (include "vivace.gatewayPort" $root) "grpc" 4317) (index . 1)) (index . 3) $gateway }}
{{- end }}

{{- /* The port of the gateway's Service for HTTP, as in tempo-distributed; with TLS, the one that URLs imply. */}}
{{- define "vivace.gatewayPort" -}}
{{ if include "vivace.tlsSecret" . }}443{{ else }}80{{ end }}
{{- end }}

{{- /* Not empty if gRPC has no place of its own at a Gateway, and so comes by an HTTPRoute. */}}
{{- define "vivace.grpcByHttpRoute" -}}
{{- with .Values.route }}
{{- if and .enabled .grpc.enabled (not (or .grpc.hostnames .grpc.parentRefs)) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* What a Gateway would not accept, as a YAML list. */}}
{{- define "vivace.routeProblems" -}}
{{- with and .Values.route.enabled .Values.route }}
{{- if not .parentRefs }}
- "route.enabled needs route.parentRefs: [{name: GATEWAY, namespace: NAMESPACE}]."
{{- end }}
{{- $shared := false }}
{{- range .grpc.parentRefs | default .parentRefs }}
{{- $shared = or $shared (has . $.Values.route.parentRefs) }}
{{- end }}
{{- /* No host name stands for all, and `*.example.com` for all below it. */}}
{{- $overlap := false }}
{{- range $grpc := .grpc.hostnames | default .hostnames | default (list "*") }}
{{- range $http := $.Values.route.hostnames | default (list "*") }}
{{- range list (list $grpc $http) (list $http $grpc) }}
{{- $overlap = or $overlap (eq $grpc $http) (and (hasPrefix "*" (first .)) (hasSuffix (trimPrefix "*" (first .)) (last .))) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and .grpc.enabled (not (include "vivace.grpcByHttpRoute" $)) $shared $overlap }}
- route.grpc shares a host name and a listener with the HTTPRoute, and a Gateway may accept only one of them. Give both other host names, or remove those of route.grpc.
{{- end }}
{{- end }}
{{- end }}
