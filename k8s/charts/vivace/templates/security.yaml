{{- include "vivace.prepare" . }}
{{- with .Values.access.credentials }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vivace.metadata" (list $ (include "vivace.nameOf" (list $ "access")) "") | nindent 2 }}
data:
  credentials.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- with .Values.tls }}
{{- if .issuerRef }}
{{- $names := concat (list .stageName "localhost") (include "vivace.serverNames" $ | fromYamlArray) .dnsNames | uniq }}
{{- $certificates := dict (include "vivace.tlsSecret" $) (dict "dnsNames" $names "usages" (list "server auth" "client auth")) }}
{{- with and (not .existingClientSecret) (include "vivace.clientSecret" $) }}
{{- $_ := set $certificates . (dict "dnsNames" (list (include "vivace.nameOf" (list $ "client"))) "usages" (list "client auth")) }}
{{- end }}
{{- range $secret, $certificate := $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "vivace.metadata" (list $ $secret "") | nindent 2 }}
spec:
  secretName: {{ $secret }}
  commonName: {{ first .dnsNames | quote }}
  dnsNames:
    {{- toYaml .dnsNames | nindent 4 }}
  usages: {{ prepend .usages "digital signature" | toJson }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
{{- end }}
{{- end }}
{{- end }}
