{{- /*
Values that the chart would ignore at the cost of data: traces would be deleted early, not be backed up or restored,
or lack their encryption. These are refused, also in an upgrade. _idle.tpl has those that are harmless.
*/}}

{{- /* All of them, as a YAML list. */}}
{{- define "vivace.ignoredDataProblems" -}}
{{- range list "ignoredBackups" "ignoredStorage" "replacedValues" "ignoredVariables" "ignoredRetentions" "ignoredOldRetentions" }}
{{- range $key, $why := include (print "vivace." .) $ | fromYaml }}
- {{ printf "%s would be ignored, %s." $key $why | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Each of the following is a YAML map from a key to the consequence and the remedy. */}}
{{- define "vivace.ignoredBackups" -}}
{{- with .Values.persistence }}
{{- if and .restoreFrom (not $.Values.standalone.enabled) }}
persistence.restoreFrom: >-
  and nothing restored: only one pod can restore. Install with standalone.enabled: true and an empty storage.url
  prefix, wait until the pod is ready, and then remove both standalone and persistence:
  see docs/guides/recovery.md#restore-on-kafka
{{- end }}
{{- if and .existingClaim (not $.Values.standalone.enabled) }}
persistence.existingClaim: >-
  and the traces on it left behind. Set standalone.enabled: true, or remove it once they have moved:
  see docs/guides/kubernetes.md#move-to-kafka
{{- end }}
{{- range $key, $value := pick . "restorePoint" "restoreSkipDamaged" }}
{{- if and $value (not $.Values.persistence.restoreFrom) }}
persistence.{{ $key }}: and nothing restored. Name the backup in persistence.restoreFrom, or remove it
{{- end }}
{{- end }}
{{- end }}
{{- if not (hasKey .Values.backup "enabled") }}
{{- /* A restore uses the other values of `backup`, too. */}}
{{- range ternary (keys .Values.backup) (list "url" "every" "keep") (empty .Values.persistence.restoreFrom) }}
{{- if include "vivace.changed" (list $ (print "backup." .)) }}
backup.{{ . }}: "and no backup made. Set backup.enabled: true, or false if you want none"
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "vivace.ignoredStorage" -}}
{{- $backup := .Values.backup }}
{{- $backups := print $backup.url " " .Values.persistence.restoreFrom }}
{{- $pod := include "vivace.component" (list . (include "vivace.component" (list . "ingester") | fromYaml).runsIn) | fromYaml }}
{{- $variables := include "vivace.variablesOf" (list . "ingester") | fromYaml }}
{{- /* Variables from a ConfigMap or Secret are not known here. */}}
{{- $isKnown := not (or $pod.extraEnvFrom .Values.global.extraEnvFrom) }}
{{- $url := $variables.VIVACE_STORAGE_URL }}
{{- /* A backup without a connection of its own uses that of `storage`. */}}
{{- $shared := ternary "" $backups (not (empty (or $backup.existingSecret $backup.endpoint $backup.region $backup.accountName))) }}
{{- if and .Values.standalone.enabled $isKnown (not $url) (not (contains "://" $shared)) }}
{{- range list "region" "endpoint" "existingSecret" "sse" "accountName" "tls" }}
{{- if include "vivace.changed" (list $ (print "storage." .)) }}
storage.{{ . }}: and the volume would have the only copy of the traces. Name the bucket in storage.url, or remove it
{{- end }}
{{- end }}
{{- end }}
{{- $urls := dict "storage" (and (kindIs "string" $url) (print $url " " $shared)) "backup" (and $backup.enabled $backups) }}
{{- range $section, $buckets := $urls }}
{{- if and $buckets (not (regexMatch `\bs3a?://|\$\(` $buckets)) }}
{{- range $key, $cost := dict "endpoint" "go elsewhere" "sse" "not get this encryption" }}
{{- if include "vivace.changed" (list $ (print $section "." $key)) }}
{{ $section }}.{{ $key }}: "and traces would {{ $cost }}. Begin {{ $section }}.url with s3://, or remove it"
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $protocol := $variables.VIVACE_KAFKA_SECURITY_PROTOCOL | default "plaintext" }}
{{- if and $isKnown (hasSuffix "plaintext" (toString $protocol)) .Values.kafka.tls.existingSecret }}
kafka.tls: and spans would reach Kafka unencrypted. Set kafka.securityProtocol to ssl or sasl_ssl, or remove it
{{- end }}
{{- end }}

{{- /* Values that no stage gets, because their variable is set to something else by its name. */}}
{{- define "vivace.replacedValues" -}}
{{- $all := include "vivace.variablesOfValues" . | fromYaml }}
{{- $keys := list "retention" "storage.url" "storage.endpoint" "topics.prefix" "topics.replication" "topics.retention" }}
{{- range $key := concat $keys (list "access.modes" "multitenancyEnabled" "tls.clientCertificate") }}
{{- if include "vivace.changed" (list $ $key) }}
{{- $written := (printf `{"value": %s}` (include "vivace.valueAt" (list $.Values $key)) | fromJson).value }}
{{- $variable := get $all $key }}
{{- $isReplaced := true }}
{{- range ternary (list "compactor") (list "distributor" "query-frontend") (eq $key "retention") }}
{{- $variables := include "vivace.variablesOf" (list $ .) | fromYaml }}
{{- $isSet := or (hasKey $variables $variable) (hasKey $.Values.config $variable) }}
{{- $isReplaced = and $isReplaced $isSet (ne (include "vivace.text" $written) (toString (get $variables $variable))) }}
{{- end }}
{{- if $isReplaced }}
{{ $key }}: because {{ $variable }} has another value in config, secretConfig or extraEnv. Remove one of them
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The one pod gets the `config` of its stages, but not their `extraEnv` and `extraEnvFrom`. */}}
{{- define "vivace.ignoredVariables" -}}
{{- if .Values.standalone.enabled }}
{{- $pod := include "vivace.component" (list . "standalone") | fromYaml }}
{{- $variables := include "vivace.variablesOf" (list . "standalone") | fromYaml }}
{{- range $pod.runs }}
{{- $section := (include "vivace.component" (list $ .) | fromYaml).values }}
{{- $own := get $.Values $section }}
{{- range $own.extraEnv }}
{{- $isAboutData := regexMatch "^(AWS|AZURE|GOOGLE|VIVACE_(ACCESS|DATA|DISK|KAFKA|MULTITENANCY|OVERRIDES|STORAGE|TLS|TOPICS))_" .name }}
{{- if and $isAboutData (ne (toJson (.valueFrom | default .value)) (toJson (get $variables .name))) }}
{{ $section }}.extraEnv.{{ .name }}: because the stage has no pods of its own. Set it in standalone.extraEnv
{{- end }}
{{- end }}
{{- $missing := $own.extraEnvFrom | default list }}
{{- range concat $pod.extraEnvFrom ($.Values.global.extraEnvFrom | default list) }}
{{- $missing = without $missing . }}
{{- end }}
{{- if $missing }}
{{ $section }}.extraEnvFrom: and so would a retention or a bucket in it. Set it in standalone.extraEnvFrom
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "vivace.ignoredRetentions" -}}
{{- $variables := include "vivace.variablesOf" (list . "compactor") | fromYaml }}
{{- range include "vivace.components" . | fromYaml }}
{{- $own := get $.Values .values }}
{{- $written := dict }}
{{- range $variable, $value := $own.config }}
{{- $_ := set $written (print "config." $variable) $value }}
{{- end }}
{{- range $own.extraEnv }}
{{- $_ := set $written (print "extraEnv." .name) (.valueFrom | default .value) }}
{{- end }}
{{- $section := .values }}
{{- range $key, $value := $written }}
{{- $variable := regexFind "VIVACE_COMPACTOR_(RETENTION|MATCHING|SLOW_MIN).*" $key }}
{{- if and $variable $value (ne (include "vivace.text" $value) (include "vivace.text" (get $variables $variable))) }}
{{ $section }}.{{ $key }}: because the compactor, which deletes traces, does not get this value. Set it only once, in config
{{- end }}
{{- end }}
{{- end }}
{{- $keeps := "retention|compaction_disabled" }}
{{- if or .Values.externalRuntimeConfigName (ne (toString $variables.VIVACE_OVERRIDES_FILE) "/etc/vivace/overrides/overrides.yaml") }}
{{- range list "overrides.defaults" "per_tenant_overrides" }}
{{- if regexMatch $keeps (include "vivace.valueAt" (list $.Values .)) }}
{{ . }}: and so would its retention, because externalRuntimeConfigName or VIVACE_OVERRIDES_FILE names another file. Move it there
{{- end }}
{{- end }}
{{- else if eq (toString $variables.VIVACE_MULTITENANCY_ENABLED) "false" }}
{{- if regexMatch $keeps (omit .Values.per_tenant_overrides "single-tenant" "*" | toJson) }}
per_tenant_overrides: >-
  because all spans go to the tenant single-tenant. Set multitenancyEnabled: true, or move the retention to overrides.defaults
{{- end }}
{{- end }}
{{- end }}

{{- /* Retentions of Tempo's charts that "vivace.keepOldRetention" cannot take over. */}}
{{- define "vivace.ignoredOldRetentions" -}}
{{- range (.Files.Get "files/tempo-distributed.yaml" | fromYaml).retentions }}
{{- $written := include "vivace.valueAt" (list $.Values .) }}
{{- if and $written (not $.Values.retention) (not (regexMatch `^"([1-9][0-9]*[smhd])([0-9]+[smhd])*"$` $written)) }}
{{ . }}: because the chart cannot compare it with the default of 14 days. Set retention
{{- end }}
{{- end }}
{{- range list "overrides.per_tenant_override_config" "global_overrides.per_tenant_override_config" }}
{{- $path := include "vivace.valueAt" (list $.Values .) }}
{{- if and (hasPrefix `"` $path) (not (regexMatch `^"/(conf|runtime-config)/overrides.yaml"$` $path)) }}
{{ . }}: and so would the retentions in that file. Name its ConfigMap in externalRuntimeConfigName, and remove it
{{- end }}
{{- end }}
{{- end }}
