{{- /*
What is deployed, and what differs between the components. The other templates loop over this table.
  values    their section of the values
  stage     whether it runs Vivace
  kind      kind of workload, by default Deployment. Queriers choose a memcached server by its name, so that must last
  ports     name: port
  clients   ports that senders and queries come to; the others are for the release itself
  headless  whether its Service only names the addresses of all pods, as nobody needs one for all of them
  lag       the topic and consumer group by which KEDA scales it without Prometheus, and the lag to aim at. The
            metrics-generator has none: it commits where a restart would begin, ten minutes back
  size      its requests and limits, unless the values have any. In values.yaml, Helm would mix the two
*/}}
{{- define "vivace.components" -}}
distributor:
  values: distributor
  size: {requests: {cpu: 200m, memory: 200Mi}, limits: {cpu: 400m, memory: 400Mi}}
  stage: true
  ports: {http-metrics: 3200, grpc-otlp: 4317, http-otlp: 4318}
  clients: [grpc-otlp, http-otlp]
ingester:
  values: ingester
  size: {requests: {cpu: 300m, memory: 300Mi}, limits: {cpu: 500m, memory: 600Mi}}
  stage: true
  ports: {http-metrics: 3200, grpc: 9095}
  headless: true
  lag: {topic: VIVACE_TOPICS_SPANS, group: VIVACE_INGESTER_GROUP, threshold: 20000}
querier:
  values: querier
  size: {requests: {cpu: 200m, memory: 200Mi}, limits: {cpu: 400m, memory: 400Mi}}
  stage: true
  ports: {http-metrics: 3200, grpc: 9095}
  headless: true
query-frontend:
  values: queryFrontend
  size: {requests: {cpu: 300m, memory: 300Mi}, limits: {cpu: 500m, memory: 500Mi}}
  stage: true
  ports: {http-metrics: 3200, grpc: 9095}
  clients: [http-metrics, grpc]
compactor:
  values: compactor
  size: {requests: {cpu: 300m, memory: 400Mi}, limits: {cpu: 500m, memory: 700Mi}}
  stage: true
  ports: {http-metrics: 3200}
  headless: true
  lag: {topic: VIVACE_TOPICS_LEDGER, group: VIVACE_COMPACTOR_GROUP, threshold: 100}
metrics-generator:
  values: metricsGenerator
  size: {requests: {cpu: 200m, memory: 200Mi}, limits: {cpu: 400m, memory: 400Mi}}
  stage: true
  ports: {http-metrics: 3200}
  headless: true
standalone:
  values: standalone
  size: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 2Gi}}
  stage: true
  kind: StatefulSet
  headless: true
memcached:
  values: memcached
  size: {requests: {cpu: 300m, memory: 400Mi}, limits: {cpu: 500m, memory: 700Mi}}
  kind: StatefulSet
  ports: {memcached: 11211}
  headless: true
gateway:
  values: gateway
  size: {requests: {cpu: 100m, memory: 32Mi}, limits: {memory: 128Mi}}
  ports: {http: 8080, grpc: 4317}
  clients: [http, grpc]
prober:
  values: probe
  size: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 128Mi}}
  ports: {probe-metrics: 3201}
  headless: true
{{- end }}

{{- /*
A component: its line of the table above, and its values over `defaults`, as YAML. Also gives `name` and `fullname`,
the `receivers` of _receivers.tpl, whose ports are among its own, the component whose pods it `runsIn`, and the
components that its own pods run (`runs`).
Usage: include "vivace.component" (list $ "ingester") | fromYaml
*/}}
{{- define "vivace.component" -}}
{{- $root := index . 0 }}
{{- $name := index . 1 }}
{{- /* Most templates ask for every component, so each is computed once and kept. */}}
{{- $kept := printf "vivace.component.%s" $name }}
{{- if not (hasKey $root $kept) }}
{{- $facts := get (include "vivace.components" $root | fromYaml) $name }}
{{- $own := deepCopy (get $root.Values $facts.values) }}
{{- $component := deepCopy $root.Values.defaults }}
{{- include "vivace.overlay" (list $component $own false) }}
{{- include "vivace.prune" (list $component list) }}
{{- $component = mergeOverwrite $component (dict "kind" "Deployment") (omit $facts "size") }}
{{- if eq $component.kind "StatefulSet" }}
{{- $_ := set $component.autoscaling "enabled" false }}
{{- end }}
{{- $shared := and $facts.stage $root.Values.defaults.resources }}
{{- $resources := include "vivace.resources" (list (get $root.Values $facts.values).resources $shared $facts.size) | fromYaml }}
{{- /* An autoscaler divides by the request. Where the values have neither request nor limit, it is the chart's. */}}
{{- range $resource, $_ := ternary (include "vivace.targets" $component | fromYaml) dict $component.autoscaling.enabled }}
{{- if not (or (dig "requests" $resource "" $resources) (dig "limits" $resource "" $resources)) }}
{{- $resources = merge $resources (dict "requests" (pick $facts.size.requests $resource)) }}
{{- end }}
{{- end }}
{{- $_ := set $component "resources" $resources }}
{{- if eq $name "prober" }}
{{- range $key, $value := include "vivace.prober" (list $root $component) | fromYaml }}
{{- $_ := set $component $key $value }}
{{- end }}
{{- end }}
{{- $_ := set $component "receivers" dict }}
{{- if eq $name "distributor" }}
{{- range $port, $receiver := include "vivace.receivers" $root | fromYaml }}
{{- $_ := set $component.receivers $port $receiver }}
{{- $_ := set $component.ports $port $receiver.port }}
{{- $_ := set $component "clients" (append $component.clients $port) }}
{{- end }}
{{- end }}
{{- $_ := set $component "runs" (list $name) }}
{{- $_ := set $component "runsIn" (and $facts.stage $root.Values.standalone.enabled "standalone" | default $name) }}
{{- if and (eq $name "standalone") $component.enabled }}
{{- range $key, $value := include "vivace.standalone" $root | fromYaml }}
{{- $_ := set $component $key $value }}
{{- end }}
{{- end }}
{{- $_ := set $component "name" $name }}
{{- $_ := set $component "fullname" (include "vivace.nameOf" (list $root $name)) }}
{{- $_ := set $root $kept (toJson $component) }}
{{- end }}
{{- get $root $kept }}
{{- end }}

{{- /* The components that have pods, as a list below `names`, and those that have a Service, below `services`. */}}
{{- define "vivace.deployed" -}}
{{- $names := list }}
{{- $services := list }}
{{- range $name, $_ := include "vivace.components" . | fromYaml }}
{{- with include "vivace.component" (list $ $name) | fromYaml }}
{{- if and .enabled (eq .runsIn $name) }}
{{- $names = append $names $name }}
{{- end }}
{{- if and .enabled (or .clients (eq .runsIn $name)) }}
{{- $services = append $services $name }}
{{- end }}
{{- end }}
{{- end }}
{{- dict "names" $names "services" $services | toJson }}
{{- end }}

{{- /* The fewest pods that a component has at any time. */}}
{{- define "vivace.podsMin" -}}
{{- ternary .autoscaling.minReplicas .replicas .autoscaling.enabled | int }}
{{- end }}

{{- /*
A pod that runs a command of Vivace and ends, in the form of a component. It has what `defaults` says, and VALUES.
Usage: include "vivace.task" (list $ NAME ARGUMENTS VALUES) | fromYaml
*/}}
{{- define "vivace.task" -}}
{{- $task := deepCopy (index . 0).Values.defaults }}
{{- include "vivace.prune" (list $task list) }}
{{- $image := mergeOverwrite (deepCopy (index . 0).Values.image) $task.image }}
{{- range $key, $value := merge (dict "name" (index . 1) "args" (index . 2) "runs" list "image" $image "restartPolicy" "Never") (index . 3) }}
{{- $_ := set $task $key $value }}
{{- end }}
{{- toJson $task }}
{{- end }}
