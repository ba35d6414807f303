{{- /* Refuses values that cannot work, all at once, and says what to do. */}}
{{- define "vivace.check" -}}
{{- /* These come first and alone: what else is wrong follows from them. */}}
{{- with include "vivace.oldValues" . | fromYamlArray }}
{{- fail (printf "\n\n- %s\n\nk8s/migrate.py turns values of tempo-distributed into values of this chart.\n" (join "\n- " .)) }}
{{- end }}
{{- $problems := list }}
{{- range list "moveProblems" "missingSettings" "standaloneProblems" "backupProblems" "securityProblems" "receiverProblems" "routeProblems" "exposureProblems" "ignoredDataProblems" }}
{{- $problems = concat $problems (include (print "vivace." .) $ | fromYamlArray) }}
{{- end }}
{{- range (include "vivace.deployed" . | fromYaml).names }}
{{- $component := include "vivace.component" (list $ .) | fromYaml }}
{{- $problems = concat $problems (include "vivace.resourceProblems" $component | fromYamlArray) }}
{{- $problems = concat $problems (include "vivace.scalingProblems" (list $ $component) | fromYamlArray) }}
{{- end }}
{{- /*
Harmless values: others are notes, and in an upgrade all are, since a file that installed once must not hold up Helm.
Argo CD renders every sync as an installation, so a new refusal here needs a step in docs/guides/upgrading.md.
*/}}
{{- range include "vivace.idleValues" . | fromYamlArray }}
{{- if and (not $.Release.IsUpgrade) (regexMatch "^(defaults|tls|access|history|keda)[. ]" .) }}
{{- $problems = append $problems . }}
{{- end }}
{{- end }}
{{- if not .Release.IsUpgrade }}
{{- $problems = concat $problems (include "vivace.lostTls" . | fromYamlArray) }}
{{- end }}
{{- with $problems }}
{{- fail (printf "\n\n- %s\n" (join "\n- " .)) }}
{{- end }}
{{- end }}

{{- /* The values by which tempo-distributed encrypts a port that would be in plain text here, as a YAML list. */}}
{{- define "vivace.lostTls" -}}
{{- $keys := list }}
{{- range list "traces.otlp.grpc" "traces.otlp.http" }}
{{- if include "vivace.valueAt" (list $.Values (print . ".enabled")) }}
{{- $keys = append $keys (print . ".receiverConfig.tls.cert_file") }}
{{- $keys = append $keys (print . ".receiverConfig.tls.cert_pem") }}
{{- end }}
{{- end }}
{{- if and .Values.gateway.enabled (not .Values.ingress.tls) }}
{{- $keys = append $keys "gateway.nginxConfig.ssl" }}
{{- end }}
{{- range $keys }}
{{- if include "vivace.valueAt" (list $.Values .) }}
{{- if not (include "vivace.settingsOf" (list $ "distributor") | fromYaml).VIVACE_TLS_CERTIFICATE_FILE }}
- {{ . }} of tempo-distributed would not protect the port. Set `tls`, or remove it.
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Values that others need, as a YAML list. */}}
{{- define "vivace.missingSettings" -}}
{{- /* These may also come from a ConfigMap or Secret. */}}
{{- if not (or .Values.defaults.extraEnvFrom .Values.global.extraEnvFrom) }}
{{- $settings := include "vivace.settingsOf" (list . "distributor") | fromYaml }}
{{- if not (or $settings.VIVACE_KAFKA_BROKERS .Values.standalone.enabled) }}
- "kafka.brokers is missing: the addresses of Kafka, such as kafka:9092. For one pod without Kafka, set standalone.enabled: true."
{{- end }}
{{- if not (or $settings.VIVACE_STORAGE_URL (include "vivace.embedded" .)) }}
- "storage.url is missing: where blocks are kept, such as s3://bucket/prefix."
{{- end }}
{{- if and .Values.multitenancyEnabled (not (or $settings.VIVACE_ACCESS_MODES $settings.VIVACE_ACCESS_TENANT_HEADER_TRUSTED)) }}
- "multitenancyEnabled needs access control (access.modes) or, if a proxy checks callers and sets X-Scope-OrgID, access.tenantHeaderTrusted: true."
{{- end }}
{{- if (include "vivace.component" (list . "metrics-generator") | fromYaml).enabled }}
{{- if not (include "vivace.settingsOf" (list . "metrics-generator") | fromYaml).VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL }}
- metricsGenerator.enabled needs remoteWrite.url, where metrics are written to.
{{- end }}
{{- end }}
{{- end }}
{{- with .Values }}
{{- if .standalone.persistence }}
- standalone.persistence is not read. Move persistence to the top level.
{{- end }}
{{- if and .basicAuth.existingSecret (not .gateway.enabled) }}
- basicAuth.existingSecret needs gateway.enabled.
{{- end }}
{{- if and .llm.file .llm.existingConfigMap }}
- llm.file and llm.existingConfigMap are both set. Remove one.
{{- end }}
{{- if and .history.url (not .history.until) }}
- "history.url needs history.until: the time from which Vivace has all spans, such as 2026-03-01T12:00:00Z."
{{- end }}
{{- if and .history.username (not .history.existingSecret) }}
- history.username needs history.existingSecret, with the key password.
{{- end }}
{{- if and .storage.sse.kmsKeyId (ne .storage.sse.type "SSE-KMS") }}
- "storage.sse.kmsKeyId needs storage.sse.type: SSE-KMS."
{{- end }}
{{- if and (eq .topics.create "job") (not .kafka.brokers) }}
- "topics.create: job needs kafka.brokers."
{{- else if and (eq .topics.create "job") (eq .kafka.sasl.mechanism "AWS_MSK_IAM") .serviceAccount.annotations }}
- "topics.create: job runs before the service account exists, so it lacks the role for AWS_MSK_IAM. Use start."
{{- else if and (eq .topics.create "strimzi") (not .topics.strimzi.cluster) }}
- "topics.create: strimzi needs topics.strimzi.cluster, the name of the Kafka object."
{{- end }}
{{- end }}
{{- end }}

{{- /* Values of tempo-distributed that would mislead, as a YAML list. */}}
{{- define "vivace.oldValues" -}}
{{- $old := .Files.Get "files/tempo-distributed.yaml" | fromYaml }}
{{- range $key, $new := mergeOverwrite $old.moved $old.refused }}
{{- range include "vivace.present" (list $ $key) | fromYamlArray }}
{{- $instead := $new | replace "*" (splitList "." . | first) }}
- {{ printf "%s of tempo-distributed has no effect here. Instead: %s" . $instead | toJson }}
{{- end }}
{{- end }}
{{- $sections := dict "config" .Values.config "defaults.config" .Values.defaults.config }}
{{- range include "vivace.components" . | fromYaml }}
{{- $_ := set $sections (print .values ".config") (get $.Values .values).config }}
{{- end }}
{{- range $section, $config := $sections }}
{{- $unknown := list }}
{{- range $name, $_ := ternary $config dict (kindIs "map" $config) }}
{{- if not (regexMatch "^[A-Z][A-Z0-9_]*$" $name) }}
{{- $unknown = append $unknown $name }}
{{- end }}
{{- end }}
{{- if or $unknown (and $config (kindIs "string" $config)) }}
- {{ printf "%s has settings by the names of docs/reference/settings.md, not %s." $section (join ", " $unknown | default "a string") | toJson }}
{{- end }}
{{- end }}
{{- with .Values.overrides }}
{{- with ternary . (dict "as a string" true) (kindIs "map" .) }}
{{- with without (keys .) "defaults" "per_tenant_override_config" | sortAlpha }}
- {{ printf "overrides has only defaults, not %s. Those of tenants are in per_tenant_overrides." (join ", " .) | toJson }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
Which keys are set: KEY, or if it begins with `*`, that of each component. Empty values and `false` do not count.
Usage: include "vivace.present" (list $ KEY) | fromYamlArray
*/}}
{{- define "vivace.present" -}}
{{- $root := index . 0 }}
{{- $key := index . 1 }}
{{- $keys := list $key }}
{{- if hasPrefix "*" $key }}
{{- $keys = list }}
{{- range list "distributor" "ingester" "querier" "queryFrontend" "compactor" "metricsGenerator" "memcached" "gateway" }}
{{- $keys = append $keys ($key | replace "*" .) }}
{{- end }}
{{- end }}
{{- range $keys }}
{{- if include "vivace.valueAt" (list $root.Values .) }}
- {{ . }}
{{- end }}
{{- end }}
{{- end }}
