# Takes spans of any sender and hands them on to Vivace. While that does not answer, they wait in memory;
# docs/guides/send-traces.md has a configuration that keeps them on disk.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: 0.0.0.0:4317}
      http: {endpoint: 0.0.0.0:4318}

processors:
  memory_limiter: {check_interval: 1s, limit_percentage: 80, spike_limit_percentage: 20}

exporters:
  otlp_grpc:
    endpoint: vivace:4317
    tls: {insecure: true}
    compression: zstd
    retry_on_failure: {max_elapsed_time: 0s}
    sending_queue:
      sizer: items
      queue_size: 100000
      batch: {flush_timeout: 1s, min_size: 1000, max_size: 10000}

service:
  pipelines:
    traces: {receivers: [otlp], processors: [memory_limiter], exporters: [otlp_grpc]}
