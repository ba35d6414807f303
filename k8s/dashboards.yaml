# Grafana dashboards: `make chart-pages` makes k8s/charts/vivace/files/dashboards/*.json of them.
#
# dashboard: {title, rows: {ROW: [panel, …]}}. Three panels stand side by side.
# panel: a title, its unit in Grafana's words, and
#   queries   PromQL by legend. Metrics get the selection of jobs by themselves: write them without it.
#   quantiles a histogram, of which the median and the 99th percentile are shown, by the labels in `by`
#   about     what a reader should know (optional)

writes:
  title: Vivace / Writes
  rows:
    Distributor:
      - {title: Spans received, unit: ops, queries: {"{{job}}": "sum by (job) (rate(vivace_distributor_spans_received_total[$__rate_interval]))"}}
      - {title: Bytes received, unit: Bps, queries: {"{{job}}": "sum by (job) (rate(vivace_distributor_bytes_received_total[$__rate_interval]))"}}
      - title: Requests by outcome
        unit: reqps
        about: "`accepted` and `partial` are fine. docs/reference/alerts.md says what helps against the others."
        queries: {"{{outcome}}": "sum by (outcome) (rate(vivace_distributor_requests_total[$__rate_interval]))"}
      - {title: Time until Kafka has a request, unit: s, quantiles: vivace_distributor_append_seconds}
      - {title: Memory of requests in progress, unit: bytes, queries: {"{{instance}}": vivace_distributor_inflight_bytes}}
      - {title: Open connections, unit: short, queries: {"{{listener}}": "sum by (listener) (vivace_connections_open)"}}
      - {title: Requests by protocol, unit: reqps, queries: {"{{protocol}}": "sum by (protocol) (rate(vivace_distributor_requests_total[$__rate_interval]))"}}
      - title: UDP packets dropped
        unit: ops
        about: Packets of Jaeger's clients, which do not learn of it.
        queries: {"{{protocol}} {{reason}}": "sum by (protocol, reason) (rate(vivace_distributor_dropped_packets_total[$__rate_interval]))"}
      - title: Records of external topics
        unit: ops
        about: All but `accepted` have lost spans.
        queries: {"{{topic}} {{outcome}}": "sum by (topic, outcome) (rate(vivace_distributor_topic_records_total[$__rate_interval]))"}
      - {title: Lag of external topics, unit: short, queries: {"{{topic}}": "sum by (topic) (vivace_distributor_topic_lag_records)"}}
    Ingester:
      - {title: Spans ingested, unit: ops, queries: {"{{instance}}": "rate(vivace_ingester_spans_total[$__rate_interval])"}}
      - title: Lag
        unit: short
        about: Records that wait in Kafka. Queries read them from there.
        queries: {"partition {{partition}}": "max by (partition) (vivace_ingester_lag_records)"}
      - {title: Partitions, unit: short, queries: {"{{instance}}": vivace_ingester_partitions}}
      - {title: Blocks written, unit: ops, queries: {blocks: "sum(rate(vivace_ingester_blocks_total[$__rate_interval]))"}}
      - title: Why blocks are written
        unit: ops
        queries: {"{{cause}}": "sum by (cause) (rate(vivace_ingester_sealed_total[$__rate_interval]))"}
      - {title: Time to encode and upload, unit: s, quantiles: vivace_ingester_store_seconds}
      - {title: Memory of spans not yet in blocks, unit: bytes, queries: {"{{instance}}": "sum by (instance) (vivace_ingester_open_bytes)"}}
      - {title: Retries, unit: ops, queries: {"{{instance}}": "rate(vivace_ingester_retries_total[$__rate_interval])"}}
      - title: Duplicates dropped
        unit: ops
        about: Spans that senders sent again, as they saw no answer.
        queries: {spans: "sum(rate(vivace_ingester_duplicate_spans_total[$__rate_interval]))"}

reads:
  title: Vivace / Reads
  rows:
    Queries:
      - {title: Requests, unit: reqps, queries: {"{{route}}": "sum by (route) (rate(vivace_query_frontend_requests_total[$__rate_interval]))"}}
      - title: Requests that failed
        unit: reqps
        about: "499: the client did not wait. 429: too much at once."
        queries: {"{{route}} {{status_code}}": 'sum by (route, status_code) (rate(vivace_query_frontend_requests_total{status_code=~"[45].."}[$__rate_interval]))'}
      - {title: Time until an answer begins, unit: s, quantiles: vivace_query_frontend_request_duration_seconds, by: [route]}
      - {title: Queries at work, unit: short, queries: {"{{instance}}": vivace_query_frontend_queries_running}}
      - {title: Spans looked at, unit: ops, queries: {spans: "sum(rate(vivace_query_frontend_inspected_spans_total[$__rate_interval]))"}}
      - title: Spans by access path
        unit: ops
        about: "used: the path answers for them. Any other reason says why it does not, so that they are scanned."
        queries: {"{{path}} {{reason}}": "sum by (path, reason) (rate(vivace_query_frontend_planned_spans_total[$__rate_interval]))"}
      - title: Cached answers
        unit: percentunit
        about: Share of jobs whose answer the query-frontend had already.
        queries:
          "{{instance}}": >-
            rate(vivace_query_frontend_result_cache_hits_total[$__rate_interval]) / (rate(vivace_query_frontend_result_cache_hits_total[$__rate_interval])
            + rate(vivace_query_frontend_result_cache_misses_total[$__rate_interval]) > 0)
    Queriers:
      - {title: Jobs, unit: ops, queries: {"{{source}} {{outcome}}": "sum by (source, outcome) (rate(vivace_querier_jobs_total[$__rate_interval]))"}}
      - {title: Time of a job, unit: s, quantiles: vivace_querier_job_duration_seconds, by: [source]}
      - {title: Threads that compute, unit: short, queries: {"{{instance}}": vivace_query_threads_busy}}
      - {title: Requests to the bucket, unit: reqps, queries: {"{{job}}": "sum by (job) (rate(vivace_block_reads_total[$__rate_interval]))"}}
      - {title: Bytes from the bucket, unit: Bps, queries: {"{{job}}": "sum by (job) (rate(vivace_block_read_bytes_total[$__rate_interval]))"}}
      - title: Found in memory
        unit: percentunit
        about: Share of lookups that the caches of blocks answer.
        queries:
          "{{cache}}": >-
            sum by (cache) (rate(vivace_block_cache_hits_total[$__rate_interval])) / (sum by (cache) (rate(vivace_block_cache_hits_total[$__rate_interval]))
            + sum by (cache) (rate(vivace_block_cache_misses_total[$__rate_interval])) > 0)
    Shared caches:
      - {title: Lookups, unit: ops, queries: {"{{tier}} {{outcome}}": "sum by (tier, outcome) (rate(vivace_cache_lookups_total[$__rate_interval]))"}}
      - {title: Bytes not read from the bucket, unit: Bps, queries: {"{{tier}}": "sum by (tier) (rate(vivace_cache_hit_bytes_total[$__rate_interval]))"}}
      - {title: Cache on disk, unit: bytes, queries: {"{{instance}}": vivace_cache_disk_bytes}}
    Recent data:
      - {title: Where answers came from, unit: ops, queries: {"{{from}}": "sum by (from) (rate(vivace_querier_recent_answers_total[$__rate_interval]))"}}
      - {title: Read from Kafka, unit: Bps, queries: {"{{instance}}": "rate(vivace_querier_log_read_bytes_total[$__rate_interval])"}}
      - {title: Ingesters that did not answer, unit: ops, queries: {"{{instance}}": "rate(vivace_querier_owner_failures_total[$__rate_interval])"}}

compaction:
  title: Vivace / Compaction
  rows:
    Backlog:
      - {title: Blocks that wait, unit: short, queries: {"partition {{partition}}": "max by (partition) (vivace_compactor_backlog_blocks)"}}
      - {title: Age of the oldest, unit: s, queries: {"partition {{partition}}": "max by (partition) (vivace_compactor_backlog_seconds)"}}
      - title: Set aside
        unit: short
        about: Blocks that are not merged, as this failed. `vivace audit --deep` says why.
        queries: {"{{instance}}": vivace_compactor_blocks_aside}
    Merges:
      - {title: Merges and expirations, unit: ops, queries: {"{{outcome}}": "sum by (outcome) (rate(vivace_compactor_jobs_total[$__rate_interval]))"}}
      - {title: Time of a merge, unit: s, quantiles: vivace_compactor_merge_seconds}
      - title: Blocks
        unit: ops
        queries:
          merged: sum(rate(vivace_compactor_input_blocks_total[$__rate_interval]))
          written: sum(rate(vivace_compactor_output_blocks_total[$__rate_interval]))
      - title: Bytes
        unit: Bps
        queries:
          read: sum(rate(vivace_compactor_input_bytes_total[$__rate_interval]))
          written: sum(rate(vivace_compactor_output_bytes_total[$__rate_interval]))
      - {title: Duplicates dropped, unit: ops, queries: {spans: "sum(rate(vivace_compactor_duplicate_spans_total[$__rate_interval]))"}}
      - {title: Partitions, unit: short, queries: {"{{instance}}": vivace_compactor_partitions}}
    Retention:
      - {title: Blocks expired, unit: ops, queries: {blocks: "sum(rate(vivace_compactor_expired_blocks_total[$__rate_interval]))"}}
      - {title: Spans expired, unit: ops, queries: {spans: "sum(rate(vivace_compactor_expired_spans_total[$__rate_interval]))"}}
      - title: Files deleted
        unit: ops
        queries:
          of blocks: sum(rate(vivace_compactor_deleted_files_total[$__rate_interval]))
          orphans: sum(rate(vivace_compactor_orphan_files_total[$__rate_interval]))
      - title: Spans that a shorter retention is about to delete
        unit: short
        about: They wait for a day. `vivace retention` says whose they are.
        queries: {spans: sum(vivace_compactor_retention_held_spans)}
      - title: Age of the last good backup
        unit: s
        about: Empty if there never was one.
        queries: {"{{job}}": "time() - max by (job) (vivace_backup_last_success_timestamp_seconds > 0)"}
    Disk of a single server:
      - title: Data folder
        unit: bytes
        queries:
          used: sum(vivace_disk_used_bytes)
          limit: sum(vivace_disk_limit_bytes > 0)
          free on the volume: sum(vivace_disk_available_bytes)
      - title: Period of traces that fits
        unit: s
        about: At the recent rate. Older traces are deleted, even within their retention.
        queries: {"{{instance}}": vivace_disk_fits_seconds > 0}
      - title: Spans are refused
        unit: bool_yes_no
        queries:
          for any reason: max(vivace_disk_refusing)
          as the volume is full: max(vivace_disk_volume_full)

metrics-generator:
  title: Vivace / Metrics-generator
  rows:
    Spans:
      - {title: Spans counted, unit: ops, queries: {"{{instance}}": "rate(vivace_metrics_generator_spans_total[$__rate_interval])"}}
      - {title: Records that wait, unit: short, queries: {"slot {{slot}} to {{target}}": "max by (slot, target) (vivace_metrics_generator_waiting_records)"}}
      - {title: Duplicates left out, unit: ops, queries: {spans: "sum(rate(vivace_metrics_generator_duplicate_spans_total[$__rate_interval]))"}}
    Series:
      - {title: Series, unit: short, queries: {"slot {{slot}} to {{target}}": "max by (slot, target) (vivace_metrics_generator_series)"}}
      - title: Spans beyond limits
        unit: short
        about: They are counted in series with `metric_overflow="true"`. `/status/metrics-generator` names the tenant and its largest labels.
        queries: {"slot {{slot}} to {{target}}": "max by (slot, target) (vivace_metrics_generator_overflowed_spans)"}
      - {title: Partitions, unit: short, queries: {"{{instance}}": vivace_metrics_generator_partitions}}
    Remote write:
      - title: Age of the newest samples
        unit: s
        about: Samples are written every 15 s. With a receiver that is down, they wait in Kafka.
        queries: {"{{target}}": "time() - max by (target) (vivace_metrics_generator_tick_timestamp_seconds > 0)"}
      - title: Samples
        unit: ops
        queries:
          "written to {{target}}": sum by (target) (rate(vivace_metrics_generator_remote_write_samples_total[$__rate_interval]))
          "refused by {{target}}": sum by (target) (rate(vivace_metrics_generator_remote_write_refused_samples_total[$__rate_interval]))
      - {title: Time of a request, unit: s, quantiles: vivace_metrics_generator_remote_write_seconds, by: [target]}

tenants:
  title: Vivace / Tenants
  rows:
    Writes:
      - {title: Spans, unit: ops, queries: {"{{tenant}}": "sum by (tenant) (rate(vivace_distributor_acknowledged_spans_total[$__rate_interval]))"}}
      - {title: Bytes, unit: Bps, queries: {"{{tenant}}": "sum by (tenant) (rate(vivace_distributor_acknowledged_bytes_total[$__rate_interval]))"}}
      - title: Bytes discarded
        unit: Bps
        about: "`rate_limited`: the tenant sends more than it may. Others: docs/reference/senders.md."
        queries: {"{{tenant}} {{reason}}": "sum by (tenant, reason) (rate(vivace_distributor_discarded_bytes_total[$__rate_interval]))"}
    Storage and queries:
      - {title: Written to blocks, unit: Bps, queries: {"{{tenant}}": "sum by (tenant) (rate(vivace_ingester_stored_bytes_total[$__rate_interval]))"}}
      - {title: Read for queries, unit: Bps, queries: {"{{tenant}}": "sum by (tenant) (rate(vivace_query_frontend_bytes_read_total[$__rate_interval]))"}}
      - title: Share of the bytes stored
        unit: percentunit
        about: For the division of costs, over the whole time range.
        queries:
          "{{tenant}}": >-
            sum by (tenant) (increase(vivace_ingester_stored_bytes_total[$__range]))
            / ignoring (tenant) group_left () (sum(increase(vivace_ingester_stored_bytes_total[$__range])) > 0)
    Senders and access:
      - title: Spans repaired
        unit: ops
        about: What is repaired is in docs/reference/senders.md.
        queries: {"{{tenant}} {{kind}}": "sum by (tenant, kind) (rate(vivace_distributor_repairs_total[$__rate_interval]))"}
      - {title: Requests without access, unit: reqps, queries: {"{{port}} {{reason}}": "sum by (port, reason) (rate(vivace_access_refused_total[$__rate_interval]))"}}

cost:
  title: Vivace / Cost
  rows:
    Machines:
      - {title: CPU, unit: short, about: Cores in use., queries: {"{{job}}": "sum by (job) (rate(process_cpu_seconds_total[$__rate_interval]))"}}
      - {title: Memory, unit: bytes, queries: {"{{job}}": "sum by (job) (process_resident_memory_bytes)"}}
      - title: CPU time of a million spans
        unit: s
        about: All stages together, queries included.
        queries: {seconds: "1e6 * sum(rate(process_cpu_seconds_total[$__rate_interval])) / (sum(rate(vivace_distributor_spans_received_total[$__rate_interval])) > 0)"}
      - title: Memory in percent of the limit
        unit: percentunit
        queries: {"{{instance}}": "process_resident_memory_bytes / (vivace_memory_limit_bytes > 0)"}
      - {title: Memory refused, unit: ops, queries: {"{{job}} {{part}}": "sum by (job, part) (rate(vivace_memory_refused_total[$__rate_interval])) > 0"}}
      - {title: Processes, unit: short, queries: {"{{job}} {{version}}": "count by (job, version) (vivace_build_info)"}}
    Bucket:
      - title: Growth
        unit: decbytes
        about: Bytes that a day adds at the present rate, with merges, before anything expires.
        queries:
          a day: >-
            86400 * (sum(rate(vivace_ingester_block_bytes_total[$__rate_interval]))
            + (sum(rate(vivace_compactor_output_bytes_total[$__rate_interval])) - sum(rate(vivace_compactor_input_bytes_total[$__rate_interval])) or vector(0)))
      - title: Bytes of a span
        unit: decbytes
        queries:
          as received: sum(rate(vivace_distributor_bytes_received_total[$__rate_interval])) / (sum(rate(vivace_distributor_spans_received_total[$__rate_interval])) > 0)
          in blocks: sum(rate(vivace_ingester_block_bytes_total[$__rate_interval])) / (sum(rate(vivace_ingester_spans_total[$__rate_interval])) > 0)
      - title: Reads of blocks
        unit: reqps
        about: Stores charge for requests. Merges and queries read blocks.
        queries: {"{{job}}": "sum by (job) (rate(vivace_block_reads_total[$__rate_interval]))"}
    Kafka:
      - {title: Written, unit: Bps, queries: {"{{topic}}": "sum by (topic) (rate(vivace_log_appended_bytes_total[$__rate_interval]))"}}
      - title: Spans in a batch
        unit: short
        about: Small batches cost more CPU time and traffic. Fewer partitions and fewer distributors make them larger.
        queries:
          spans: sum(rate(vivace_distributor_spans_received_total[$__rate_interval])) / (max(sum by (topic) (rate(vivace_log_appended_batches_total[$__rate_interval]))) > 0)
      - {title: Read, unit: Bps, queries: {"{{topic}}": "sum by (topic) (rate(vivace_log_read_bytes_total[$__rate_interval]))"}}
      - {title: Time of an append, unit: s, quantiles: vivace_log_append_seconds, by: [topic]}
