{{- include "vivace.prepare" . }}
{{- if eq .Values.topics.create "job" }}
# Creates missing topics, and adds partitions. With `topics.grow: false`, too few partitions make it fail.
apiVersion: batch/v1
kind: Job
metadata:
  {{- $hook := dict
    "helm.sh/hook" "pre-install,pre-upgrade"
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "vivace.metadata" (list . (include "vivace.nameOf" (list . "topics")) "topics" dict $hook) | nindent 2 }}
spec:
  backoffLimit: 5
  template:
    {{- $size := (include "vivace.components" . | fromYaml).distributor.size }}
    {{- $values := dict "stage" true "resources" (include "vivace.resources" (list .Values.defaults.resources $size) | fromYaml) }}
    {{- $task := include "vivace.task" (list . "topics" (list "topics" "ensure") $values) | fromYaml }}
    {{- include "vivace.pod" (list . $task) | nindent 4 }}
{{- else if eq .Values.topics.create "strimzi" }}
{{- /* The topics of docs/reference/formats/topics.md, with the settings of the stages. A test compares the names. */}}
{{- $settings := include "vivace.settingsOf" (list . "ingester") | fromYaml }}
{{- $many := dict "partitions" $settings.VIVACE_TOPICS_PARTITIONS "retention" $settings.VIVACE_TOPICS_RETENTION }}
{{- $rejected := $settings.VIVACE_TOPICS_REJECTED_RETENTION | default "7d" }}
{{- $replicas := $settings.VIVACE_TOPICS_REPLICATION | default 3 | int }}
{{- range $topic, $of := dict
  "SPANS" $many
  "LEDGER" $many
  "OWNERS" (dict "partitions" 1)
  "REJECTED" (dict "partitions" 1 "retention" $rejected)
  "USAGE" (dict "partitions" 1 "retention" "1h") }}
{{- $name := get $settings (printf "VIVACE_TOPICS_%s" $topic) | default (printf "%v.%s" ($settings.VIVACE_TOPICS_PREFIX | default "vivace") (lower $topic)) }}
---
apiVersion: kafka.strimzi.io/{{ ternary "v1" "v1beta2" ($.Capabilities.APIVersions.Has "kafka.strimzi.io/v1") }}
kind: KafkaTopic
metadata:
  {{- $label := dict "strimzi.io/cluster" $.Values.topics.strimzi.cluster }}
  {{- /* Strimzi deletes a topic with its object, and so the spans that are in no block yet. */}}
  {{- $keep := dict "helm.sh/resource-policy" "keep" }}
  {{- $object := $name | lower | replace "_" "-" }}
  {{- include "vivace.metadata" (list $ $object "" $label $keep $.Values.topics.strimzi.namespace) | nindent 2 }}
spec:
  topicName: {{ $name }}
  partitions: {{ $of.partitions }}
  replicas: {{ $replicas }}
  config:
    message.timestamp.type: LogAppendTime
    min.insync.replicas: {{ max 1 (sub $replicas 1) }}
    unclean.leader.election.enable: false
    {{- if $of.retention }}
    {{- $retention := include "vivace.milliseconds" $of.retention }}
    cleanup.policy: delete
    retention.ms: {{ $retention }}
    retention.bytes: -1
    {{- /* Room for a span of 20 MiB. A user who sets a limit of their own has set that of the brokers. */}}
    {{- if not $settings.VIVACE_KAFKA_MESSAGE_BYTES_MAX }}
    max.message.bytes: 20975616
    {{- end }}
    {{- /* Kafka deletes only closed segments. */}}
    segment.ms: {{ div $retention 8 | max 600000 | min 604800000 }}
    {{- else }}
    cleanup.policy: compact
    {{- end }}
{{- end }}
{{- end }}

{{- /* A time such as 90s, 24h or 2d in milliseconds. */}}
{{- define "vivace.milliseconds" -}}
{{- if not (regexMatch "^[0-9]+[smhd]$" .) }}
{{- fail (printf "\n\nWith topics.create: strimzi, write the retention of topics as 24h or 2d, not %q.\n" .) }}
{{- end }}
{{- mul (regexFind "^[0-9]+" .) (get (dict "s" 1000 "m" 60000 "h" 3600000 "d" 86400000) (regexFind "[smhd]$" .)) }}
{{- end }}
