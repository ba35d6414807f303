# Alerts on Vivace, and what they are computed from. The chart installs them with `prometheusRule.enabled`; any other
# Prometheus reads this file by `rule_files`. docs/reference/alerts.md has a section for each alert. Where Tempo has an alert
# on the same thing, the name after `Vivace` is Tempo's.
# The label `namespace` tells installations apart. A Prometheus with only one does not need it.
groups:
  # The stages that must run: five always, and any other that ran within the last day. The chart replaces this group by
  # the stages that it deploys, and by its schedule of backups.
  - name: vivace.expected
    rules:
      - record: namespace_stage:vivace_processes:expected
        expr: |
          group by (namespace, stage) (last_over_time(namespace_stage:vivace_processes:count[1d]))
          or on (stage) label_replace(vector(1), "stage", "distributor", "", "")
          or on (stage) label_replace(vector(1), "stage", "ingester", "", "")
          or on (stage) label_replace(vector(1), "stage", "querier", "", "")
          or on (stage) label_replace(vector(1), "stage", "query-frontend", "", "")
          or on (stage) label_replace(vector(1), "stage", "compactor", "", "")
      # Daily backups are expected once there has been one. For another schedule, write its seconds here. Without
      # `> 0`, the first backup is expected, too.
      - record: namespace:vivace_backup_interval_seconds:expected
        expr: 86400 * group by (namespace) (vivace_backup_last_success_timestamp_seconds > 0)

  # A process that is gone reports nothing, so these rules do not depend on its metrics.
  - name: vivace.absent
    rules:
      # A stage is known by a metric of its own, whatever its job is called and whichever stages share its process.
      - record: namespace_stage:vivace_processes:count
        expr: |
          label_replace(count by (namespace) (vivace_distributor_inflight_bytes), "stage", "distributor", "", "")
          or label_replace(count by (namespace) (vivace_ingester_partitions), "stage", "ingester", "", "")
          or label_replace(count by (namespace) (vivace_querier_jobs_running), "stage", "querier", "", "")
          or label_replace(count by (namespace) (vivace_query_frontend_queries_running), "stage", "query-frontend", "", "")
          or label_replace(count by (namespace) (vivace_compactor_partitions), "stage", "compactor", "", "")
          or label_replace(count by (namespace) (vivace_metrics_generator_partitions), "stage", "metrics-generator", "", "")
          or label_replace(count by (namespace) (vivace_probe_sent_total), "stage", "prober", "", "")
      - alert: VivaceStageDown
        expr: namespace_stage:vivace_processes:expected{stage!~"compactor|prober"} unless namespace_stage:vivace_processes:count
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacestagedown
          summary: &stage_summary No {{ $labels.stage }} is running.
          description: &stage_description >-
            Its processes are gone or do not finish their start, or Prometheus cannot read their metrics.
      # Under the same name, the usual inhibit rules would let any other stage suppress it.
      - alert: VivaceBackgroundStageDown
        expr: namespace_stage:vivace_processes:expected{stage=~"compactor|prober"} unless namespace_stage:vivace_processes:count
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebackgroundstagedown
          summary: *stage_summary
          description: *stage_description
      - alert: VivacePartitionsWithoutOwner
        expr: |
          count by (namespace) (group by (namespace, partition) (vivace_topic_lag_records))
          - (
            sum by (namespace) (vivace_ingester_partitions)
            or 0 * sum by (namespace) (namespace_stage:vivace_processes:expected{stage="ingester"})
          ) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacepartitionswithoutowner
          summary: "{{ $value }} partitions have no ingester."
          description: Their spans wait in Kafka, and are lost when the retention of the topic is over.
      - alert: VivacePartitionNotStored
        # Ingesters commit after each block, so some lag is normal. A commit that stands still beside it is not.
        expr: |
          max by (namespace, group, partition) (vivace_topic_lag_records) > 0
          unless max by (namespace, group, partition) (changes(vivace_topic_committed_offset[2m])) > 0
        for: 8m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacepartitionnotstored
          summary: "{{ $value | humanize }} records wait in partition {{ $labels.partition }}, and none is being stored."
          description: Ingesters are gone, stuck or cannot write. The spans are lost when the retention of the topic is over.

  - name: vivace.prober
    rules:
      - alert: VivaceProberRefused
        expr: rate(vivace_probe_refused_total[2m]) > rate(vivace_probe_acknowledged_total[2m])
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceproberrefused
          summary: Most traces of the prober are not acknowledged.
          description: Other senders are probably refused, too. The log of the prober has the error.
      - alert: VivaceProberUnanswered
        expr: |
          rate(vivace_probe_errors_total[2m]) > 0
          and (
            rate(vivace_probe_counts_total[2m]) == 0
            or rate(vivace_probe_acknowledged_total[2m]) > 0 and rate(vivace_probe_found_by_search_total[2m]) == 0
            or rate(vivace_probe_acknowledged_total[2m]) > 0 and rate(vivace_probe_found_by_id_total[2m]) == 0
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceproberunanswered
          summary: The queries of the prober fail, or get partial answers.
          description: Those of users probably do, too. The log of the prober has the error.
      - alert: VivaceProberSilent
        expr: rate(vivace_probe_sent_total[5m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceprobersilent
          summary: The prober {{ $labels.instance }} runs, but sends nothing.
          description: Lost spans would go unnoticed. Read its log, and restart it.
      - alert: VivaceVultureHighErrorRate
        expr: |
          increase(vivace_probe_missing_total[15m]) > 0
          or increase(vivace_probe_twice_total[15m]) > 0
          or increase(vivace_probe_strange_total[15m]) > 0
          or increase(vivace_probe_miscounts_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacevulturehigherrorrate
          summary: The prober found lost, duplicate or miscounted spans.
          description: Its log names the traces. `vivace audit --deep` tells whether blocks and ledger are sound.

  # A ratio has no value while there are no requests, so that nothing divides by zero.
  - name: vivace.ratios
    rules:
      - record: job_route:vivace_query_frontend_errors:ratio_rate5m
        expr: |
          sum by (namespace, job, route) (rate(vivace_query_frontend_requests_total{status_code=~"5.."}[5m]))
          / (sum by (namespace, job, route) (rate(vivace_query_frontend_requests_total[5m])) > 0)
      - record: job_route:vivace_query_frontend_request_duration_seconds:99quantile
        expr: |
          histogram_quantile(0.99, sum by (namespace, job, route, le) (rate(vivace_query_frontend_request_duration_seconds_bucket[5m])))
          and on (namespace, job, route) sum by (namespace, job, route) (rate(vivace_query_frontend_request_duration_seconds_count[5m])) > 0
      - record: job_outcome:vivace_distributor_refused_requests:ratio_rate5m
        expr: |
          sum by (namespace, job, outcome) (rate(vivace_distributor_requests_total{outcome!~"accepted|partial"}[5m]))
          / on (namespace, job) group_left () (sum by (namespace, job) (rate(vivace_distributor_requests_total[5m])) > 0)

  - name: vivace.dependencies
    rules:
      - alert: VivaceStoreDown
        expr: |
          vivace_store_up == 0
          unless on (job, instance) min by (job, instance) (vivace_store_operation_up{operation!="delete"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacestoredown
          summary: "{{ $labels.instance }} cannot read from the bucket, or cannot write to it."
          description: >-
            Ingesters keep what they have, then stop reading from Kafka: nothing is lost as long as Kafka retains it. Queries of
            stored traces fail. `/ready?detail` of the process has the error; check credentials, network and the store itself.
      - alert: VivaceStoreRefusesDeletes
        expr: |
          vivace_store_operation_up{operation="delete"} == 0
          unless on (job, instance) vivace_store_operation_up{operation!="delete"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacestorerefusesdeletes
          summary: "{{ $labels.instance }} cannot delete files in the bucket."
          description: The bucket grows, and expired or redacted traces stay in it. Check the permission to delete, and object locks.
      - alert: VivaceTopicWeak
        expr: max by (namespace, topic, setting) (vivace_topic_weak) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacetopicweak
          summary: "`{{ $labels.setting }}` of the topic {{ $labels.topic }} is weaker than Vivace needs it."
          description: "`vivace status` says what is at risk, and how to change the topic."
      - alert: VivaceLogTruncated
        # A process often finds this before its first scrape, which `increase` would miss.
        expr: |
          increase(vivace_ingester_truncations_total[15m]) > 0
          or vivace_ingester_truncations_total > 0 and on (job, instance) time() - process_start_time_seconds < 900
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacelogtruncated
          summary: Kafka lost the end of a partition.
          description: Ingest goes on, but acknowledged spans may be lost. The log of {{ $labels.instance }} names the offsets.
      - alert: VivaceLogDown
        expr: vivace_log_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacelogdown
          summary: Kafka does not answer {{ $labels.instance }}.
          description: >-
            Senders are asked to retry, and drop spans once their queues are full. `/ready?detail` of the process has the error.
      - alert: VivaceKafkaProduceFailing
        expr: sum by (namespace, job) (job_outcome:vivace_distributor_refused_requests:ratio_rate5m{outcome=~"log_.*"}) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacekafkaproducefailing
          summary: Kafka does not take {{ $value | humanizePercentage }} of the requests of {{ $labels.job }}.
          description: >-
            Senders retry them. `log_full`: brokers are slower than the senders. `log_unavailable`: brokers refuse records or do not
            answer in time; the log of the distributor has their error.

  - name: vivace.write
    rules:
      - alert: VivaceIngestRequestsRefused
        expr: job_outcome:vivace_distributor_refused_requests:ratio_rate5m{outcome!~"log_.*|rate_limited|cancelled"} > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceingestrequestsrefused
          summary: "{{ $labels.job }} refuses {{ $value | humanizePercentage }} of all requests as {{ $labels.outcome }}."
          description: >-
            `busy`: add distributors, or raise VIVACE_DISTRIBUTOR_INFLIGHT_BYTES_MAX. `invalid`, `too_large`, `tenant`, `slow`: look at
            the sender, whose responses say why; see docs/reference/senders.md.
      - alert: VivaceSpansDiscarded
        expr: |
          sum by (namespace, job, tenant, reason) (rate(vivace_distributor_discarded_spans_total{reason!="rate_limited"}[5m]))
          / on (namespace, job) group_left () (sum by (namespace, job) (rate(vivace_distributor_spans_received_total[5m])) > 0) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacespansdiscarded
          summary: "{{ $value | humanizePercentage }} of all spans are those of tenant {{ $labels.tenant }} that are discarded as {{ $labels.reason }}."
          description: The responses to the sender say what is wrong with them; see docs/reference/senders.md.
      - alert: VivaceTenantRateLimited
        expr: sum by (namespace, job, tenant) (increase(vivace_distributor_discarded_bytes_total{reason="rate_limited"}[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacetenantratelimited
          summary: Tenant {{ $labels.tenant }} exceeds its rate limit.
          description: Its senders drop spans when their queues are full. Raise its limits or have it send less; see docs/reference/limits.md.
      - alert: VivaceUdpPacketsDropped
        expr: |
          sum by (namespace, job, reason) (rate(vivace_distributor_dropped_packets_total[5m]))
          > on (namespace, job) group_left ()
          0.01 * sum by (namespace, job) (rate(vivace_distributor_requests_total{protocol=~"jaeger_(compact|binary)"}[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceudppacketsdropped
          summary: "{{ $labels.job }} drops {{ $value | humanize }} UDP packets a second as {{ $labels.reason }}."
          description: Their spans are lost, and senders do not learn of it. The log of the distributor has the cause.
      - alert: VivaceForeignTopicDown
        expr: max by (namespace, topic) (vivace_distributor_topic_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceforeigntopicdown
          summary: No distributor can read the topic {{ $labels.topic }}.
          description: It does not exist, or its brokers do not answer. `/ready?detail` of a distributor has the error.
      - alert: VivaceForeignTopicLag
        expr: min_over_time(max by (namespace, topic) (vivace_distributor_topic_lag_records)[10m:1m]) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceforeigntopiclag
          summary: At least {{ $value | humanize }} records wait in a partition of the topic {{ $labels.topic }}.
          description: Queries do not find their spans yet, which are lost when the retention of that topic is over.
      - alert: VivaceForeignRecordsLost
        expr: |
          sum by (namespace, topic, outcome) (rate(vivace_distributor_topic_records_total{outcome!~"accepted|partial"}[15m]))
          / on (namespace, topic) group_left () (sum by (namespace, topic) (rate(vivace_distributor_topic_records_total[15m])) > 0) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceforeignrecordslost
          summary: "{{ $value | humanizePercentage }} of the records of the topic {{ $labels.topic }} are skipped as {{ $labels.outcome }}."
          description: They are not read again. The log of the distributor says what is wrong with them.
      - alert: VivaceRatesStale
        expr: vivace_distributor_rates_stale == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceratesstale
          summary: "{{ $labels.instance }} cannot divide global rates with other distributors."
          description: >-
            Tenants may send more than their limit, or less. The usage topic is missing, or Kafka does not answer.
      - alert: VivacePartitionLagWarning
        expr: min_over_time(vivace_ingester_lag_records[10m]) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacepartitionlagwarning
          summary: "Ingesters are {{ $value | humanize }} records behind in partition {{ $labels.partition }}."
          description: >-
            Queries still find these spans, but more slowly. Add ingesters, up to the number of partitions; check that the bucket
            answers quickly. Spans that wait for longer than the retention of the topic are lost.
      - alert: VivacePartitionLagCritical
        expr: min_over_time(vivace_ingester_lag_records[1h]) > 1000 and deriv(vivace_ingester_lag_records[1h]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacepartitionlagcritical
          summary: "Ingesters are {{ $value | humanize }} records behind in partition {{ $labels.partition }}, and do not catch up."
          description: Add ingesters, and raise the retention of the topic. Spans that wait for longer than that are lost.
      - alert: VivaceSpansLost
        expr: |
          increase(vivace_ingester_lost_offsets_total[15m]) > 0
          or vivace_ingester_lost_offsets_total > 0 and on (job, instance) time() - process_start_time_seconds < 900
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacespanslost
          summary: Records were deleted or damaged before {{ $labels.instance }} could store them.
          description: >-
            Their spans are lost. The retention of the topic is too short, or ingesters were down for too long: raise
            `retention.ms` of the topic until they have caught up. Without Kafka, check the disk.
      - alert: VivaceRecordsQuarantined
        # A series begins with its first record, which `increase` would miss.
        expr: |
          sum by (namespace, job) (vivace_ingester_rejected_records_total)
          > (sum by (namespace, job) (vivace_ingester_rejected_records_total offset 15m) or 0 * sum by (namespace, job) (vivace_ingester_rejected_records_total))
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacerecordsquarantined
          summary: "{{ $labels.job }} could not store acknowledged spans."
          description: This is a bug. The records are on the topic of rejected records, and `vivace audit` names them.
      - alert: VivacePartitionRefused
        expr: vivace_ingester_partition_refused == 1 or vivace_compactor_partition_refused == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacepartitionrefused
          summary: "{{ $labels.job }} stores nothing of partition {{ $labels.partition }} until an operator repairs it."
          description: The topic was replaced, or the ledger is damaged. `/ready?detail` of the process says which, and what to do.

  - name: vivace.read
    rules:
      - alert: VivaceQueriesFailing
        expr: |
          sum by (namespace, job) (rate(vivace_query_frontend_requests_total{status_code=~"5.."}[2m]))
          / (sum by (namespace, job) (rate(vivace_query_frontend_requests_total[2m])) > 0) > 0.25
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacequeriesfailing
          summary: "{{ $value | humanizePercentage }} of all queries fail."
          description: The log of the query-frontend has the reason of each. See whether queriers, bucket and Kafka answer.
      - alert: VivaceQueriesLackPartitions
        expr: vivace_query_frontend_partitions_refused > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacequerieslackpartitions
          summary: Answers of {{ $labels.instance }} lack the spans of {{ $value }} partitions.
          description: Their ledger cannot be used. The log of the query-frontend says why, and what to do.
      - alert: VivaceRequestErrors
        expr: job_route:vivace_query_frontend_errors:ratio_rate5m > 0.01
        for: 15m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacerequesterrors
          summary: "{{ $value | humanizePercentage }} of the queries to {{ $labels.route }} fail."
          description: The log of the query-frontend has the reason of each. See whether queriers, bucket and Kafka answer.
      - alert: VivaceRequestLatency
        expr: job_route:vivace_query_frontend_request_duration_seconds:99quantile{route=~"/api/(v2/)?traces/.*"} > 3
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacerequestlatency
          summary: One of a hundred lookups of a trace takes {{ $value | humanizeDuration }} or longer.
          description: >-
            Look at the dashboard "Vivace / Reads". Waiting jobs: add queriers. Many requests to the bucket: enlarge the caches. A
            backlog of the compactor: there are too many small blocks.
      - alert: VivaceMemcachedErrorsElevated
        expr: |
          sum by (namespace, job) (rate(vivace_cache_lookups_total{tier="Memcached",outcome=~"Failed|Skipped"}[5m]))
          / (sum by (namespace, job) (rate(vivace_cache_lookups_total{tier="Memcached"}[5m])) > 0) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacememcachederrorselevated
          summary: "{{ $value | humanizePercentage }} of the lookups in memcached fail."
          description: Queriers read from the bucket instead, which is slower. Check the servers and their connections.
      - alert: VivaceAnswersIncomplete
        expr: increase(vivace_querier_answers_without_log_end_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceanswersincomplete
          summary: Answers may lack the newest spans.
          description: Kafka does not answer queriers, and VIVACE_QUERIER_ANSWER_WITHOUT_LOG lets them go on without it.
      - alert: VivaceBlocksDamaged
        expr: |
          increase(vivace_query_frontend_damaged_blocks_total[15m]) > 0
          or vivace_query_frontend_damaged_blocks_total > 0 and on (job, instance) time() - process_start_time_seconds < 900
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceblocksdamaged
          summary: Queries met blocks whose files are damaged or missing.
          description: The log of the query-frontend names them. `vivace replay` builds them again from Kafka while it retains their spans.

  - name: vivace.compaction
    rules:
      - alert: VivaceCompactionTooManyOutstandingBlocks
        expr: &backlog |
          sum by (namespace, job) (min_over_time(vivace_compactor_backlog_blocks[6h])) > 100
          and sum by (namespace, job) (deriv(vivace_compactor_backlog_blocks[6h])) > 0
        for: 6h
        labels: {severity: warning}
        annotations: &compactors
          runbook_url: docs/reference/alerts.md#vivacecompactiontoomanyoutstandingblocks
          summary: "{{ $value }} blocks wait to be merged, and their number grows."
          description: Merges are slower than ingest, which makes queries slow. Add compactors, or give them more CPU.
      - alert: VivaceCompactionTooManyOutstandingBlocks
        expr: *backlog
        for: 24h
        labels: {severity: critical}
        annotations: *compactors
      - alert: VivaceBlocksSetAside
        expr: vivace_compactor_blocks_aside > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceblockssetaside
          summary: Merges of {{ $value }} blocks fail.
          description: Queries still read them. `vivace audit --deep` says what is wrong with them.
      - alert: VivaceClockSuspect
        expr: vivace_compactor_clock_suspect == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceclocksuspect
          summary: The clock of {{ $labels.instance }} may be wrong, so nothing is merged or deleted.
          description: >-
            Retention has stopped, and waiting does not end that. Fix the time synchronisation of the machine. If the clock is
            right, start once with VIVACE_COMPACTOR_CLOCK_TRUSTED=true.

  - name: vivace.data
    rules:
      - alert: VivaceBackupTooOld
        # Half an interval and the `for` leave time for a slow backup, and for its retries.
        expr: |
          time() - max by (namespace) (vivace_backup_last_success_timestamp_seconds > 0)
          > on (namespace) 1.5 * max by (namespace) (namespace:vivace_backup_interval_seconds:expected)
        for: 1h
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebackuptooold
          summary: The last good backup is {{ $value | humanizeDuration }} old.
          description: Backups fail or no longer run, so newer traces have no copy. The log of `vivace backup` says why.
      - alert: VivaceBackupMissing
        expr: |
          max by (namespace) (vivace_backup_last_success_timestamp_seconds) == 0
          and on (namespace) namespace:vivace_backup_interval_seconds:expected
        for: 2h
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebackupmissing
          summary: Backups are scheduled, but none has succeeded.
          description: Check the destination and its keys. The log of `vivace backup` has the error, or its progress.
      - alert: VivaceVolumeFull
        expr: vivace_disk_volume_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacevolumefull
          summary: "{{ $labels.instance }} refuses spans, as something else has filled or shrunk its volume."
          description: No trace is deleted for that, but senders drop spans once their queues are full. Free space, or grow the volume.
      - alert: VivaceDiskRefusing
        # It may refuse and accept in turns.
        expr: |
          avg_over_time(vivace_disk_refusing[5m]) > 0.5
          unless on (job, instance) max_over_time(vivace_disk_volume_full[5m]) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacediskrefusing
          summary: "{{ $labels.instance }} refuses spans at its disk limit."
          description: Old traces cannot be deleted as fast as new ones come, or the log cannot be stored. The page `/status` says which.
      - alert: VivaceDiskTooSmall
        # A short estimate alone does no harm if the retention is shorter still.
        expr: |
          vivace_disk_fits_seconds > 0 < 86400
          and on (job, instance) increase(vivace_disk_deleted_spans_total[6h]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacedisktoosmall
          summary: The disk of {{ $labels.instance }} has room for only {{ $value | humanizeDuration }} of traces.
          description: Older ones are deleted before their retention ends. Give Vivace more room, or send less.
      - alert: VivaceRetentionHeld
        expr: sum by (namespace) (vivace_compactor_retention_held_spans) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceretentionheld
          summary: A shorter retention will delete {{ $value | humanize }} spans within a day.
          description: Run `vivace retention` to see whose, and when. Set the retention back, or confirm it.
      - alert: VivaceDiskLimitHeld
        expr: sum by (namespace) (vivace_disk_held_spans) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacedisklimitheld
          summary: A lower disk limit will delete {{ $value | humanize }} spans within a day.
          description: Run `vivace retention` to see whose. Raise the limit, or confirm it.

  - name: vivace.metrics-generator
    rules:
      - alert: VivaceMetricsGeneratorCollectionsFailing
        expr: time() - max by (namespace, job, slot, target) (vivace_metrics_generator_tick_timestamp_seconds > 0) > 120
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacemetricsgeneratorcollectionsfailing
          summary: Span metrics for {{ $labels.target }} are {{ $value | humanizeDuration }} old.
          description: >-
            If `vivace_metrics_generator_remote_write_up` is 0, the receiver does not take samples: they wait in Kafka and come
            later. Otherwise the metrics-generator makes up for a lag, or needs more CPU or slots.
      - alert: VivaceMetricsGeneratorSamplesLost
        expr: |
          increase(vivace_metrics_generator_lost_records_total[15m]) > 0
          or vivace_metrics_generator_lost_records_total > 0 and on (job, instance) time() - process_start_time_seconds < 900
          or increase(vivace_metrics_generator_remote_write_refused_samples_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacemetricsgeneratorsampleslost
          summary: Span metrics lack spans or samples.
          description: >-
            Kafka deleted or damaged records before they were counted, or the receiver refused samples for good. The log of the
            metrics-generator says why; see docs/reference/span-metrics.md.
      - alert: VivaceMetricsGeneratorTenantsBehind
        expr: vivace_metrics_generator_tenants_behind > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacemetricsgeneratortenantsbehind
          summary: "{{ $labels.target }} does not take the samples of {{ $value }} tenants."
          description: Their curves have gaps. The log of the metrics-generator names them, with the answer of the receiver.
      - alert: VivaceMetricsGeneratorSeriesLimited
        expr: delta(vivace_metrics_generator_overflowed_spans[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacemetricsgeneratorserieslimited
          summary: A tenant has reached its series limit.
          description: >-
            New series are counted together as `metric_overflow="true"`. `/status/metrics-generator` names the labels with the
            most values: leave them out, or raise `max_active_series`.

  - name: vivace.processes
    rules:
      - alert: VivaceBadOverrides
        # The overrides of users are in the bucket, whose outage has its own alert.
        expr: |
          vivace_overrides_wrong == 1
          or vivace_user_overrides_wrong == 1 unless on (namespace) vivace_store_operation_up{operation="read"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebadoverrides
          summary: "{{ $labels.instance }} cannot use new overrides of tenants."
          description: The previous ones still hold. The log, and `/ready?detail`, say what is wrong with the file or the bucket.
      - alert: VivaceIncidentsNotSent
        # A message is retried twice a minute.
        expr: |
          increase(vivace_incidents_send_failures_total[5m]) > 0
          or increase(vivace_incidents_look_failures_total[5m]) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceincidentsnotsent
          summary: "{{ $labels.instance }} cannot look for incidents, or cannot send them."
          description: Nobody may be told of an outage. The log has the reason.
      - alert: VivaceBadCredentials
        expr: vivace_access_credentials_wrong == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebadcredentials
          summary: "{{ $labels.instance }} has a mistake in its credentials file."
          description: Only its valid entries count, so some callers may be refused. The log, and `/ready?detail`, say what is wrong.
      - alert: VivaceIdentityProviderDown
        expr: vivace_identity_provider_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceidentityproviderdown
          summary: "{{ $labels.instance }} cannot use the identity provider."
          description: People cannot sign in or renew their logins. The log and `vivace status` have the reason.
      - alert: VivaceCertificateExpires
        expr: vivace_tls_expiry_timestamp_seconds > 0 and vivace_tls_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacecertificateexpires
          summary: The certificate of {{ $labels.instance }} expires within a week.
          description: Renew it. Processes read the new files by themselves.
      - alert: VivaceBadCertificate
        expr: vivace_tls_wrong == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacebadcertificate
          summary: "{{ $labels.instance }} cannot use the new certificate files."
          description: The previous ones are still in use, until they expire. The log says what is wrong.
      - alert: VivaceMemoryRefused
        expr: increase(vivace_memory_refused_total[10m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacememoryrefused
          summary: "{{ $labels.instance }} is short of memory for {{ $labels.part }}."
          description: >-
            Senders get 429, queries 422 or 429, and merges take fewer blocks. Raise the memory limit of the container, or the
            setting that the responses name.
      - alert: VivaceConnectionsRefused
        expr: sum by (namespace, job, instance, listener, reason) (increase(vivace_connections_refused_total[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceconnectionsrefused
          summary: "{{ $labels.instance }} refuses connections to {{ $labels.listener }}: {{ $labels.reason }}."
          description: >-
            `address`: one client opens too many; behind a load balancer, raise the limit per address. `accept`: the process has
            no file descriptors left. `tls`: the handshake failed, for example of a client without TLS.
      - alert: VivaceConnectionsEvicted
        expr: sum by (namespace, job, instance, listener) (increase(vivace_connections_evicted_total[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceconnectionsevicted
          summary: "{{ $labels.listener }} of {{ $labels.instance }} is full."
          description: Idle connections are closed for new ones. Add processes, or raise the limit of connections.
      - alert: VivaceFileDescriptorsShort
        expr: process_open_fds / (process_max_fds > 0) > 0.9 and on (job, instance) vivace_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivacefiledescriptorsshort
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: Raise the limit on open files (`ulimit -n`).
      - alert: VivaceLogLinesLost
        expr: increase(vivace_log_lines_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: docs/reference/alerts.md#vivaceloglineslost
          summary: Nobody reads the output of {{ $labels.instance }}.
          description: Lines are dropped until somebody does. Check the container runtime, or what collects its logs.
