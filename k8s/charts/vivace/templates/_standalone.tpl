{{- /*
One pod with a volume that runs all stages. The stages keep their settings, and those with clients their Services, so
nothing changes for senders and readers when the stages get pods of their own.
*/}}

{{- /* How its component differs from others. Usage: include "vivace.standalone" $ | fromYaml */}}
{{- define "vivace.standalone" -}}
{{- $pod := dict "args" (list "all") "runs" list "clients" list "ports" dict "receivers" dict }}
{{- $config := deepCopy .Values.defaults.config }}
{{- range $name, $facts := omit (include "vivace.components" . | fromYaml) "standalone" }}
{{- with and $facts.stage (include "vivace.component" (list $ $name) | fromYaml) }}
{{- if .enabled }}
{{- $_ := set $pod "runs" (append $pod.runs $name) }}
{{- $_ := set $pod "clients" (concat $pod.clients (.clients | default list)) }}
{{- $pod = merge $pod (pick . "ports" "receivers") }}
{{- include "vivace.overlay" (list $config (get $.Values .values).config true) }}
{{- end }}
{{- end }}
{{- end }}
{{- include "vivace.overlay" (list $config .Values.standalone.config true) }}
{{- set $pod "config" $config | toJson }}
{{- end }}

{{- /* Not empty if the message log is on the volume, and not in Kafka. */}}
{{- define "vivace.embedded" -}}
{{- with .Values }}
{{- $byName := merge (dict) .config .secretConfig (.standalone.config | default dict) .defaults.config }}
{{- if and .standalone.enabled (not (or .kafka.brokers $byName.VIVACE_KAFKA_BROKERS)) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "vivace.claim" -}}
{{- .Values.persistence.existingClaim | default (include "vivace.nameOf" (list . "data")) }}
{{- end }}

{{- /* Four fifths of the volume. It is a size if possible, as some StorageClasses give a folder on the node's disk. */}}
{{- define "vivace.diskLimit" -}}
{{- with .Values.persistence }}
{{- if .existingClaim }}80%{{ else }}{{ divf (mulf (include "vivace.quantity" .size) 0.8) 1048576 | int }}MiB{{ end }}
{{- end }}
{{- end }}

{{- /*
The one pod with the containers that share its volume. Init containers bring the data to where the settings expect it,
and do nothing if it is there. A StatefulSet starts them only after the old pod has ended, so no span is acknowledged
meanwhile.
Usage: include "vivace.withDataContainers" (list $ COMPONENT) | fromYaml
*/}}
{{- define "vivace.withDataContainers" -}}
{{- $root := index . 0 }}
{{- $pod := deepCopy (index . 1) }}
{{- $withBackup := include "vivace.withBackupAccess" . | fromYaml }}
{{- if (include "vivace.settings" . | fromYaml).VIVACE_STORAGE_URL }}
{{- $move := include "vivace.commandContainer" (list $root $pod (dict "args" (list "move" "--delete"))) | fromYaml }}
{{- $_ := set $pod "initContainers" (append $pod.initContainers $move) }}
{{- end }}
{{- /* This comes second, or an old backup would fill the bucket that the volume is to move to. */}}
{{- if $root.Values.persistence.restoreFrom }}
{{- $command := dict "args" (include "vivace.restoreArgs" $root | fromYamlArray) }}
{{- $restore := include "vivace.commandContainer" (list $root $withBackup $command) | fromYaml }}
{{- $_ := set $pod "initContainers" (append $pod.initContainers $restore) }}
{{- end }}
{{- if $root.Values.backup.enabled }}
{{- $command := include "vivace.backupCommand" $root | fromYaml }}
{{- $backup := include "vivace.commandContainer" (list $root $withBackup $command) | fromYaml }}
{{- $_ := set $pod "extraContainers" (prepend $pod.extraContainers $backup) }}
{{- end }}
{{- if or $root.Values.persistence.restoreFrom $root.Values.backup.enabled }}
{{- $_ := set $pod "extraVolumes" $withBackup.extraVolumes }}
{{- end }}
{{- toJson $pod }}
{{- end }}

{{- /*
A container that runs a command with the settings and folders of a component. KEYS replace the component's, and have `args`.
Usage: include "vivace.commandContainer" (list $ COMPONENT KEYS) | fromYaml
*/}}
{{- define "vivace.commandContainer" -}}
{{- $main := include "vivace.container" . | fromYaml }}
{{- $container := omit $main "ports" "lifecycle" "startupProbe" "livenessProbe" "readinessProbe" }}
{{- range $key, $value := index . 2 }}
{{- $_ := set $container $key $value }}
{{- end }}
{{- set $container "name" (first $container.args) | toJson }}
{{- end }}

{{- define "vivace.restoreArgs" -}}
{{- with .Values.persistence }}
- restore
- --if-empty
{{- with .restorePoint }}
- --point
- {{ include "vivace.text" . | quote }}
{{- end }}
{{- /* After a loss it exits with 3, and its next run finds the data. So the loss shows as one restart. */}}
{{- if .restoreSkipDamaged }}
- --skip-damaged
{{- end }}
- {{ quote .restoreFrom }}
{{- end }}
{{- end }}

{{- /* What cannot work in one pod, as a YAML list. */}}
{{- define "vivace.standaloneProblems" -}}
{{- if .Values.standalone.enabled }}
{{- if gt (int .Values.standalone.replicas) 1 }}
- "standalone.replicas must be 1, or 0 to stop the pod. More pods need Kafka: see docs/guides/kubernetes.md#move-to-kafka."
{{- end }}
{{- range list "distributor" "ingester" "querier" "query-frontend" "compactor" }}
{{- $stage := include "vivace.component" (list $ .) | fromYaml }}
{{- if not $stage.enabled }}
- {{ $stage.values }}.enabled is false, but the pod of standalone.enabled always runs this stage.
{{- end }}
{{- end }}
{{- if and (include "vivace.embedded" .) (eq .Values.topics.create "strimzi") }}
- "topics.create: strimzi needs kafka.brokers."
{{- end }}
{{- $size := include "vivace.quantity" .Values.persistence.size | float64 }}
{{- if lt $size 1e9 }}
- persistence.size is {{ .Values.persistence.size }}. Write at least 1Gi, as Kubernetes does.
{{- else if not .Values.persistence.existingClaim }}
{{- /* Kubernetes refuses to shrink the claim, but Helm would still give the pod the lower disk limit. */}}
{{- with (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "vivace.claim" .)).spec }}
{{- if lt $size (include "vivace.quantity" .resources.requests.storage | float64) }}
- "The volume cannot shrink. Set persistence.size: {{ .resources.requests.storage }}, or more."
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Upgrades that would leave data behind, as a YAML list. `helm template` sees no cluster, and so finds none. */}}
{{- define "vivace.moveProblems" -}}
{{- if .Release.IsUpgrade }}
{{- $one := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "vivace.nameOf" (list . "standalone")) }}
{{- $inUse := include "vivace.variablesInUse" $one | fromYaml }}
{{- if .Values.standalone.enabled }}
{{- if lookup "apps/v1" "Deployment" .Release.Namespace (include "vivace.nameOf" (list . "ingester")) }}
{{- $inUse = dict "VIVACE_KAFKA_BROKERS" "" "VIVACE_STORAGE_URL" "" }}
{{- end }}
{{- $settings := include "vivace.settingsOf" (list . "standalone") | fromYaml }}
{{- range $key, $variable := pick (include "vivace.variablesOfValues" . | fromYaml) "kafka.brokers" "storage.url" }}
{{- if and (hasKey $inUse $variable) (not (get $settings $variable)) }}
- {{ $key }} is missing, but the release has its spans there, and they do not move back to the volume. Set it again.
{{- end }}
{{- end }}
{{- $url := $settings.VIVACE_STORAGE_URL }}
{{- if and $inUse.VIVACE_STORAGE_URL (kindIs "string" $url) (ne $url $inUse.VIVACE_STORAGE_URL) }}
- "The traces would stay behind in {{ $inUse.VIVACE_STORAGE_URL }}. Keep storage.url, or stop the pod (standalone.replicas: 0), copy the files, and then change it."
{{- end }}
{{- else if and $one (not (hasKey $inUse "VIVACE_KAFKA_BROKERS")) }}
- "The spans of {{ $one.metadata.name }} have not moved to Kafka. Keep standalone.enabled: true, upgrade with kafka.brokers and storage.url, and wait until the pod is ready: see docs/guides/kubernetes.md#move-to-kafka."
{{- end }}
{{- end }}
{{- end }}

{{- /* The variables of a StatefulSet, as a YAML map. It is empty until a pod with them is ready. */}}
{{- define "vivace.variablesInUse" -}}
{{- with .status }}
{{- if and .readyReplicas .updatedReplicas (eq (int .observedGeneration) (int $.metadata.generation)) }}
{{- range (first $.spec.template.spec.containers).env }}
{{ .name }}: {{ toJson .value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Keys that would change nothing with or without the one pod, and why. */}}
{{- define "vivace.idleStandaloneKeys" -}}
{{- if .Values.standalone.enabled }}
{{- range omit (include "vivace.components" . | fromYaml) "standalone" }}
{{- $section := .values }}
{{- $own := omit (get $.Values $section) "enabled" "config" "mcp_server" }}
{{- if .clients }}
{{- $own = omit $own "service" "appProtocol" }}
{{- end }}
{{- range $key, $_ := and .stage $own }}
{{ $section }}.{{ $key }}: the stage has no pods of its own; see standalone.{{ $key }}
{{- end }}
{{- end }}
{{- range and .Values.persistence.existingClaim (list "size" "storageClass" "annotations") | default list }}
persistence.{{ . }}: persistence.existingClaim replaces it
{{- end }}
{{- else }}
persistence: it needs standalone.enabled
{{- end }}
{{- if include "vivace.embedded" . }}
topics: it needs kafka.brokers
{{- end }}
{{- end }}

{{- /* Where the data is, for the notes. */}}
{{- define "vivace.standaloneNotes" -}}
{{- $settings := include "vivace.settingsOf" (list . "standalone") | fromYaml -}}
All stages run in the pod {{ include "vivace.nameOf" (list . "standalone") }}-0. `helm uninstall` keeps its volume, {{ include "vivace.claim" . }}.
{{- if not (include "vivace.embedded" .) }}
When the pod is ready, all spans are in Kafka and the bucket. Then standalone.enabled: false runs the stages apart.
{{- else if $settings.VIVACE_STORAGE_URL }}
The volume has the newest spans until they are stored in the bucket.
{{- else }}
{{- with $settings.VIVACE_DISK_LIMIT }}
The oldest traces are deleted to keep the data below {{ . }}.
{{- end }}
{{- if not .Values.backup.enabled }}
The volume has the only copy: see docs/guides/kubernetes.md#backup-and-restore.
{{- end }}
{{- end }}
{{- end }}
