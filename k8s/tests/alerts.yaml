# What each alert fires on. The test takes the recorded run, in which all is well, and changes these series:
#   alert: {at: minute in which it fires, series: {SERIES: values in promtool's words, every 15 s}, also: [others that fire]}
# A metric without labels replaces all its recorded series.
# Words after the name tell several cases apart. With `nothing` as the name, no alert may fire.
VivaceStageDown: {at: 5, series: {vivace_querier_jobs_running: 0+0x4 stale}}
VivaceStageDown of an optional stage: {at: 30, series: {vivace_metrics_generator_partitions: 4x4 stale}}
VivaceBackgroundStageDown: {at: 5, series: {vivace_probe_sent_total: 1+1x4 stale}}
nothing without optional stages: {at: 9, series: {vivace_metrics_generator_partitions: _, vivace_probe_sent_total: _}}
nothing during a restart: {at: 3, series: {vivace_ingester_partitions: 4x4 stale _x8 4x9}}
VivacePartitionsWithoutOwner: {at: 6, series: {vivace_ingester_partitions: 3x40}}
VivacePartitionsWithoutOwner at all: {at: 7, series: {vivace_ingester_partitions: _}, also: [VivaceStageDown]}
VivacePartitionNotStored:
  at: 9
  series: {'vivace_topic_lag_records{group="g",partition="0"}': 1+1x40, 'vivace_topic_committed_offset{group="g",partition="0"}': 7x40}
nothing in an idle partition:
  at: 9
  series: {'vivace_topic_lag_records{group="g",partition="0"}': 0+0x40, 'vivace_topic_committed_offset{group="g",partition="0"}': 7x40}
VivaceProberRefused: {at: 5, series: {vivace_probe_refused_total: 0+1x40, vivace_probe_acknowledged_total: 9x40}}
VivaceProberUnanswered: {at: 5, series: {vivace_probe_errors_total: 0+9x40, vivace_probe_counts_total: 9x40}}
VivaceProberUnanswered by id:
  at: 5
  series: {vivace_probe_errors_total: 0+9x40, vivace_probe_acknowledged_total: 0+1x40, vivace_probe_found_by_id_total: 9x40}
VivaceProberSilent: {at: 8, series: {vivace_probe_sent_total: 9x40}}
VivaceStoreDown: {at: 5, series: {vivace_store_up: 0+0x40}}
VivaceStoreDown alone:
  at: 9
  series: {vivace_store_up: 0+0x40, 'vivace_store_operation_up{operation="read"}': 0+0x40, vivace_user_overrides_wrong: 1x40}
VivaceStoreDown when read-only:
  at: 9
  series: &read-only
    vivace_store_up: 0+0x40
    'vivace_store_operation_up{operation="read"}': 1x40
    'vivace_store_operation_up{operation="write"}': 0+0x40
    'vivace_store_operation_up{operation="delete"}': 0+0x40
VivaceStoreRefusesDeletes: {at: 9, series: {<<: *read-only, 'vivace_store_operation_up{operation="write"}': 1x40}}
VivaceTopicWeak: {at: 6, series: {'vivace_topic_weak{topic="vivace.spans",setting="segment.ms"}': 1x40}}
VivaceLogTruncated: {at: 5, series: {vivace_ingester_truncations_total: 0+0x8 1x40}}
VivaceLogTruncated before the first scrape:
  at: 2
  series:
    process_start_time_seconds: 0+0x40
    vivace_ingester_truncations_total: 1x40
    vivace_ingester_lost_offsets_total: 1x40
    vivace_metrics_generator_lost_records_total: 1x40
    vivace_query_frontend_damaged_blocks_total: 1x40
  also: [VivaceSpansLost, VivaceMetricsGeneratorSamplesLost, VivaceBlocksDamaged]
VivaceQueriesFailing: {at: 4, series: {'vivace_query_frontend_requests_total{route="/api/search",status_code="503"}': 0+900x40}}
VivaceQueriesLackPartitions: {at: 2, series: {vivace_query_frontend_partitions_refused: 1x40}}
VivaceMetricsGeneratorTenantsBehind: {at: 6, series: {vivace_metrics_generator_tenants_behind: 1x40}}
VivaceBadOverrides of users: {at: 6, series: {vivace_user_overrides_wrong: 1x40}}
VivaceLogDown: {at: 5, series: {vivace_log_up: 0+0x40}}
VivaceKafkaProduceFailing:
  at: 15
  series: {'vivace_distributor_requests_total{protocol="grpc",outcome="log_full"}': 0+1x80}
VivaceIngestRequestsRefused:
  at: 20
  series: {'vivace_distributor_requests_total{protocol="grpc",outcome="busy"}': 0+1x100}
VivaceSpansDiscarded:
  at: 25
  series: {'vivace_distributor_discarded_spans_total{tenant="shop",reason="invalid"}': 0+900x120}
VivaceTenantRateLimited:
  at: 20
  series: {'vivace_distributor_discarded_bytes_total{tenant="shop",reason="rate_limited"}': 0+900x120}
VivaceUdpPacketsDropped:
  at: 15
  series:
    'vivace_distributor_requests_total{protocol="jaeger_compact",outcome="accepted"}': 0+900x80
    'vivace_distributor_dropped_packets_total{protocol="jaeger_compact",reason="receive_buffer"}': 0+90x80
nothing for a stray packet or record:
  at: 15
  series:
    'vivace_distributor_requests_total{protocol="jaeger_compact",outcome="accepted"}': 0+900x80
    'vivace_distributor_dropped_packets_total{protocol="jaeger_compact",reason="receive_buffer"}': 0+1x80
    'vivace_distributor_topic_records_total{topic="spans",outcome="accepted"}': 0+900x80
    'vivace_distributor_topic_records_total{topic="spans",outcome="invalid"}': 0+1x80
VivaceForeignTopicDown: {at: 6, series: {'vivace_distributor_topic_up{topic="spans"}': 0+0x40}}
VivaceForeignTopicLag: {at: 12, series: {'vivace_distributor_topic_lag_records{topic="spans",partition="0"}': 20000+10x80}}
VivaceForeignRecordsLost: {at: 8, series: {'vivace_distributor_topic_records_total{topic="spans",outcome="invalid"}': 0+9x40}}
VivaceRatesStale: {at: 10, series: {vivace_distributor_rates_stale: 1x80}}
VivacePartitionLagWarning: {at: 20, series: {'vivace_ingester_lag_records{partition="0"}': 5000x100}}
VivacePartitionLagCritical:
  at: 80
  series: {'vivace_ingester_lag_records{partition="0"}': 5000+10x400}
  also: [VivacePartitionLagWarning]
VivaceSpansLost: {at: 10, series: {vivace_ingester_lost_offsets_total: 0+0x20 90x80}}
VivaceRecordsQuarantined: {at: 10, series: {'vivace_ingester_rejected_records_total{reason="damaged"}': _x20 1x80}}
VivacePartitionRefused: {at: 5, series: {'vivace_compactor_partition_refused{partition="2"}': 1x80}}
VivaceRequestErrors:
  at: 25
  series: {'vivace_query_frontend_requests_total{route="/api/search",status_code="500"}': 0+3x120}
VivaceRequestLatency:
  at: 25
  series:
    'vivace_query_frontend_request_duration_seconds_bucket{route="/api/traces/{id}",le="4.096"}': 0+0x120
    'vivace_query_frontend_request_duration_seconds_bucket{route="/api/traces/{id}",le="8.192"}': 0+9x120
    'vivace_query_frontend_request_duration_seconds_bucket{route="/api/traces/{id}",le="+Inf"}': 0+9x120
    'vivace_query_frontend_request_duration_seconds_count{route="/api/traces/{id}"}': 0+9x120
VivaceMemcachedErrorsElevated:
  at: 20
  series:
    'vivace_cache_lookups_total{tier="Memcached",outcome="Hit"}': 0+5x120
    'vivace_cache_lookups_total{tier="Memcached",outcome="Failed"}': 0+5x120
VivaceAnswersIncomplete: {at: 15, series: {vivace_querier_answers_without_log_end_total: 0+1x80}}
VivaceBlocksDamaged: {at: 5, series: {vivace_query_frontend_damaged_blocks_total: 0+0x4 1x80}}
nothing long after a damaged block: {at: 20, series: {vivace_query_frontend_damaged_blocks_total: 0+0x4 1x80}}
VivaceCompactionTooManyOutstandingBlocks:
  at: 780
  series: {'vivace_compactor_backlog_blocks{partition="0"}': 200+1x3400}
VivaceBlocksSetAside: {at: 15, series: {vivace_compactor_blocks_aside: 2x80}}
VivaceClockSuspect: {at: 10, series: {vivace_compactor_clock_suspect: 1x80}}
VivaceBackupTooOld: {at: 2260, series: {vivace_backup_last_success_timestamp_seconds: 60x9100}}
nothing while a daily backup is some hours late: {at: 2000, series: {vivace_backup_last_success_timestamp_seconds: 60x9100}}
VivaceBackupMissing:
  at: 140
  series: {vivace_backup_last_success_timestamp_seconds: 0+0x600, 'namespace:vivace_backup_interval_seconds:expected': 86400x600}
nothing without any backup: {at: 140, series: {vivace_backup_last_success_timestamp_seconds: 0+0x600}}
VivaceVolumeFull: {at: 9, series: {vivace_disk_volume_full: 1x40, vivace_disk_refusing: 1x40}}
VivaceDiskRefusing: {at: 9, series: {vivace_disk_volume_full: 0+0x40, vivace_disk_refusing: 1x8 0 0 1x8 0 0 1x8 0 0 1x8}}
nothing for a moment at the disk limit: {at: 9, series: {vivace_disk_volume_full: 0+0x40, vivace_disk_refusing: 0+0x20 1x4 0+0x20}}
VivaceDiskTooSmall: {at: 40, series: {vivace_disk_fits_seconds: 7200x200, vivace_disk_deleted_spans_total: 0+9x200}}
nothing while the retention is shorter than what fits:
  at: 40
  series: {vivace_disk_fits_seconds: 7200x200, vivace_disk_deleted_spans_total: 0+0x200}
nothing while the disk limit keeps days, or has no estimate:
  at: 40
  series: {vivace_disk_fits_seconds: 0+0x150 400000x50, vivace_disk_deleted_spans_total: 0+9x200}
VivaceDiskLimitHeld: {at: 20, series: {vivace_disk_held_spans: 1000x100}}
VivaceRetentionHeld: {at: 20, series: {vivace_compactor_retention_held_spans: 1000x100}}
VivaceMetricsGeneratorCollectionsFailing:
  at: 15
  series: {'vivace_metrics_generator_tick_timestamp_seconds{slot="0",target="other"}': 10x80}
VivaceMetricsGeneratorSamplesLost: {at: 10, series: {vivace_metrics_generator_lost_records_total: 0+0x20 7x80}}
VivaceMetricsGeneratorSeriesLimited:
  at: 40
  series: {'vivace_metrics_generator_overflowed_spans{slot="0",target="prometheus"}': 0+5x200}
VivaceBadOverrides: {at: 10, series: {vivace_overrides_wrong: 1x80}}
VivaceIncidentsNotSent: {at: 15, series: {'vivace_incidents_send_failures_total{destination="slack"}': 0+1x80}}
VivaceBadCredentials: {at: 10, series: {vivace_access_credentials_wrong: 1x80}}
VivaceIdentityProviderDown: {at: 10, series: {vivace_identity_provider_up: 0+0x80}}
VivaceCertificateExpires: {at: 10, series: {vivace_tls_expiry_timestamp_seconds: 5000x80}}
VivaceBadCertificate: {at: 10, series: {vivace_tls_wrong: 1x80}}
VivaceMemoryRefused: {at: 50, series: {'vivace_memory_refused_total{part="decode"}': 0+1x240}}
VivaceConnectionsRefused: {at: 20, series: {'vivace_connections_refused_total{listener="http",reason="address"}': 0+1x100}}
VivaceConnectionsEvicted: {at: 50, series: {'vivace_connections_evicted_total{listener="http"}': 0+1x240}}
VivaceFileDescriptorsShort: {at: 10, series: {process_open_fds: 99x80, process_max_fds: 100x80, vivace_build_info: 1x80}}
VivaceLogLinesLost: {at: 10, series: {vivace_log_lines_lost_total: 0+0x20 7x80}}
VivaceVultureHighErrorRate: {at: 10, series: {vivace_probe_missing_total: 0+0x20 1x80}}
