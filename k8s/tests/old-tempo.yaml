# A tempo.yaml from a compose file, with the flat overrides of early versions.
server:
  http_listen_port: 3200
  log_level: warn
shutdown_delay: 30s
distributor:
  receivers:
    otlp:
      protocols:
        grpc:
          endpoint: "tempo:4317"
        http:
ingester:
  max_block_bytes: 2_000_000
compactor:
  compaction:
    block_retention: ${KEEP_TRACES:-720h}
storage:
  trace:
    backend: local
    local: {path: /var/tempo/blocks}
overrides:
  max_bytes_per_trace: 9000000
  per_tenant_override_period: 5m
