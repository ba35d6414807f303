global:
  image:
    registry: registry.example.com
  commonLabels: {team: observability}
  # What other subcharts read.
  environment: production

tempo:
  enabled: true
  kafka:
    brokers: kafka.kafka.svc:9092
  storage:
    url: s3://traces/vivace
    endpoint: http://minio.storage.svc:9000
    existingSecret: bucket
  retention: 14d
  queryFrontend:
    replicas: 2
  dashboards:
    enabled: true
