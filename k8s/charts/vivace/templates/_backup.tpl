{{- /*
Scheduled backups: `vivace backup --every` runs beside the one pod, whose volume it reads, or else as a Deployment.
Only its container and that of a restore get the backup's keys and claim.
*/}}

{{- /* Where backups go. The root of a volume has lost+found, and a backup needs an empty folder. */}}
{{- define "vivace.backupDestination" -}}
{{- .Values.backup.url | default "/backup/vivace" }}
{{- end }}

{{- /* Not empty if backups have a pod of their own. */}}
{{- define "vivace.hasBackupPod" -}}
{{- if and .Values.backup.enabled (not .Values.standalone.enabled) }}true{{ end }}
{{- end }}

{{- /* What the container of backups has of its own, as a YAML map. */}}
{{- define "vivace.backupCommand" -}}
{{- with .Values.backup }}
{{- $size := dict "requests" (dict "cpu" "100m" "memory" "200Mi") "limits" (dict "memory" "512Mi") }}
args: {{ list "backup" (include "vivace.backupDestination" $) "--every" .every "--keep" .keep | toJson }}
resources: {{ include "vivace.resources" (list .resources $size) | fromYaml | toJson }}
{{- end }}
{{- end }}

{{- /* The variables by which `backup` and `restore` reach the backup's bucket, as a YAML map. */}}
{{- define "vivace.backupSettings" -}}
{{- $cloud := omit (include "vivace.storageSettings" .Values.backup | fromYaml) "VIVACE_STORAGE_URL" "SSL_CERT_FILE" }}
{{- range $variable, $value := $cloud }}
{{- with $value }}
BACKUP_{{ $variable }}: {{ toString . | quote }}
{{- end }}
{{- end }}
{{- /* SSL_CERT_FILE may name the CA of the store, which hides the public ones. These folders count beside it. */}}
{{- if .Values.backup.tls.existingSecret }}
SSL_CERT_DIR: /etc/ssl/certs:/etc/vivace/backup-ca
{{- else if .Values.storage.tls.existingSecret }}
SSL_CERT_DIR: /etc/ssl/certs
{{- end }}
{{- end }}

{{- /* The volumes of backups, in the form of "vivace.folders". */}}
{{- define "vivace.backupFolders" -}}
{{- with .Values.backup.existingClaim }}
- {name: backup, path: /backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- with .Values.backup.tls }}
{{- if .existingSecret }}
- name: backup-ca
  path: /etc/vivace/backup-ca
  secret: {secretName: {{ .existingSecret }}, items: [{key: {{ .caKey }}, path: ca.crt}]}
{{- end }}
{{- end }}
{{- end }}

{{- /*
A component whose container also reaches the backup. Variables that the user has set by name come first, and win.
Usage: include "vivace.withBackupAccess" (list $ COMPONENT) | fromYaml
*/}}
{{- define "vivace.withBackupAccess" -}}
{{- $root := index . 0 }}
{{- $component := deepCopy (index . 1) }}
{{- $variables := concat $root.Values.backup.extraEnv $component.extraEnv | default list }}
{{- range $name, $value := include "vivace.backupSettings" $root | fromYaml }}
{{- $variables = append $variables (dict "name" $name "value" $value) }}
{{- end }}
{{- $_ := set $component "extraEnv" $variables }}
{{- with $root.Values.backup.existingSecret }}
{{- $keys := dict "prefix" "BACKUP_" "secretRef" (dict "name" .) }}
{{- $_ := set $component "extraEnvFrom" (append $component.extraEnvFrom $keys) }}
{{- end }}
{{- range include "vivace.backupFolders" $root | fromYamlArray }}
{{- $_ := set $component "extraVolumes" (append $component.extraVolumes (omit . "path")) }}
{{- $_ := set $component "extraVolumeMounts" (append $component.extraVolumeMounts (dict "name" .name "mountPath" .path)) }}
{{- end }}
{{- toJson $component }}
{{- end }}

{{- /* The pod of backups beside the stages apart, in the form of a component. */}}
{{- define "vivace.backupPod" -}}
{{- $command := include "vivace.backupCommand" . | fromYaml }}
{{- $values := dict "stage" true "resources" $command.resources "ports" dict "fullname" (include "vivace.nameOf" (list . "backup")) }}
{{- $pod := include "vivace.task" (list . "backup" $command.args $values) | fromYaml }}
{{- $_ := set $pod "restartPolicy" "Always" }}
{{- /* Otherwise each start would change the owner of every file on the claim. */}}
{{- $_ := set $pod "podSecurityContext" (merge ($pod.podSecurityContext | default dict) (dict "fsGroupChangePolicy" "OnRootMismatch")) }}
{{- include "vivace.withBackupAccess" (list . $pod) }}
{{- end }}

{{- /* What cannot work, as a YAML list. */}}
{{- define "vivace.backupProblems" -}}
{{- with .Values.backup }}
{{- if and .url .existingClaim }}
- backup.url and backup.existingClaim are both set. Remove one.
{{- else if and .enabled (not (or .url .existingClaim)) }}
- "backup.enabled needs a destination: backup.url, such as s3://backups/vivace, or backup.existingClaim."
{{- end }}
{{- if hasPrefix "file:" .url }}
- backup.url names a folder of the pod. For a volume, set backup.existingClaim.
{{- end }}
{{- if and .existingClaim $.Values.standalone.enabled (eq .existingClaim (include "vivace.claim" $)) }}
- backup.existingClaim is the volume of the data, and would be lost with it. Name another claim.
{{- end }}
{{- $store := printf "%s/" (trimSuffix "/" $.Values.storage.url) }}
{{- $isSameServer := or (not .endpoint) (eq .endpoint $.Values.storage.endpoint) }}
{{- $isSameAccount := or (not .accountName) (eq .accountName $.Values.storage.accountName) }}
{{- if and .url $isSameServer $isSameAccount (not .existingSecret) (hasPrefix $store (printf "%s/" .url)) }}
- backup.url is within storage.url, and would be lost with it. Choose another bucket.
{{- end }}
{{- if and .sse.kmsKeyId (ne .sse.type "SSE-KMS") }}
- "backup.sse.kmsKeyId needs backup.sse.type: SSE-KMS."
{{- end }}
{{- if .enabled }}
{{- include "vivace.resourceProblems" (set (include "vivace.backupCommand" $ | fromYaml) "values" "backup") }}
{{- end }}
{{- end }}
{{- end }}

{{- /* For the notes. */}}
{{- define "vivace.backupNotes" -}}
{{- $pod := print "pod/" (include "vivace.nameOf" (list . "standalone")) "-0" }}
{{- if include "vivace.hasBackupPod" . }}
{{- $pod = print "deploy/" (include "vivace.nameOf" (list . "backup")) }}
{{- end }}
{{- $destination := include "vivace.backupDestination" . -}}
A backup goes to {{ .Values.backup.url | default (print "the claim " .Values.backup.existingClaim) }} every {{ .Values.backup.every }}. Its restore points:
  kubectl exec --namespace {{ .Release.Namespace }} {{ $pod }} -c backup -- vivace restore --list {{ $destination }}
{{- end }}
