# What `tls` and `access` of tenants-tls.yaml were for the previous chart, which had neither.
secretFiles:
  tls: vivace-tls
  access: vivace-access
config:
  VIVACE_TLS_CERTIFICATE_FILE: /etc/vivace/secrets/tls/tls.crt
  VIVACE_TLS_KEY_FILE: /etc/vivace/secrets/tls/tls.key
  VIVACE_TLS_CA_FILE: /etc/vivace/secrets/tls/ca.crt
  VIVACE_ACCESS_MODES: tokens,basic
  VIVACE_ACCESS_CREDENTIALS_FILE: /etc/vivace/secrets/access/credentials.yaml
secretConfig:
  VIVACE_ACCESS_INTERNAL_TOKEN: {name: vivace-access, key: internal-token}
defaults:
  startupProbe: &secure
    httpGet: {scheme: HTTPS}
  livenessProbe: *secure
  readinessProbe: *secure
# It added its own limit of 500m to the request.
ingester:
  resources:
    limits: {cpu: 1}
