# Vivace with all that surrounds it in production, on one machine, with the traces of a small shop coming in:
#
#   docker compose up
#
# It takes the image that IMAGE_OF_VIVACE names, or the one below. Beside the sources, it builds one that it cannot pull.
#
# Then open Vivace at http://localhost:3200/ or Grafana at http://localhost:3000/explore, and send your own spans to the
# collector on localhost:4317 (gRPC) or localhost:4318 (HTTP). compose/receivers.yaml publishes the ports of Zipkin and
# Jaeger, too. `make demo` runs Vivace alone. Nothing here has a safe password: it is not for production.
name: vivace

services:
  vivace:
    image: ${IMAGE_OF_VIVACE:-vivace:0.8.0}
    build: {context: ., dockerfile: Containerfile}
    command: [demo]
    environment:
      VIVACE_LISTEN_IP: 0.0.0.0
      VIVACE_ALLOWED_HOSTS: vivace
      VIVACE_KAFKA_BROKERS: kafka:9092
      VIVACE_STORAGE_URL: s3://traces
      AWS_ENDPOINT: http://s3:9000
      AWS_ALLOW_HTTP: "true"
      AWS_REGION: us-east-1
      AWS_ACCESS_KEY_ID: vivace
      AWS_SECRET_ACCESS_KEY: vivace-secret
      VIVACE_CACHE_MEMCACHED_SERVERS: memcached:11211
      VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL: http://prometheus:9090/api/v1/write
      VIVACE_QUERY_FRONTEND_STATUS_SOURCES: http://prober:3201
      VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN: 0.0.0.0:9411
      VIVACE_DISTRIBUTOR_JAEGER_GRPC_LISTEN: 0.0.0.0:14250
      VIVACE_DISTRIBUTOR_JAEGER_HTTP_LISTEN: 0.0.0.0:14268
      VIVACE_DISTRIBUTOR_JAEGER_COMPACT_LISTEN: 0.0.0.0:6831
      VIVACE_DISTRIBUTOR_JAEGER_BINARY_LISTEN: 0.0.0.0:6832
      VIVACE_DISTRIBUTOR_JAEGER_SAMPLING_LISTEN: 0.0.0.0:5778
    ports: ["127.0.0.1:3200:3200"]
    read_only: true
    depends_on:
      bucket: {condition: service_completed_successfully}
    restart: on-failure

  # Writes traces and reads them back, for the alerts.
  prober:
    image: ${IMAGE_OF_VIVACE:-vivace:0.8.0}
    pull_policy: never
    command: [probe, "--endpoint=http://vivace:3200", "--otlp=http://vivace:4317", --rate=0.1, "--listen=0.0.0.0:3201"]
    read_only: true
    # The image's check is for a server.
    healthcheck: {disable: true}
    depends_on: [vivace]
    restart: on-failure

  kafka:
    image: apache/kafka:4.4.0
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes: ["kafka:/var/lib/kafka/data"]

  s3:
    image: rustfs/rustfs:1.0.4
    environment:
      RUSTFS_ACCESS_KEY: vivace
      RUSTFS_SECRET_KEY: vivace-secret
      RUSTFS_VOLUMES: /data
    volumes: ["s3:/data"]

  # Creates the bucket. That it is there already is no error.
  bucket:
    image: curlimages/curl:8.16.0
    command: >-
      --silent --show-error --retry 60 --retry-connrefused --retry-delay 1 --request PUT --user vivace:vivace-secret
      --aws-sigv4 aws:amz:us-east-1:s3 http://s3:9000/traces
    depends_on: [s3]

  memcached:
    image: memcached:1.6.39-alpine
    command: [--memory-limit=256, --max-item-size=8m]

  collector:
    image: otel/opentelemetry-collector:0.165.0
    command: [--config=/etc/collector.yaml]
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    volumes: ["./compose/collector.yaml:/etc/collector.yaml:ro"]

  prometheus:
    image: prom/prometheus:v3.15.0
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.path=/prometheus
      - --web.enable-remote-write-receiver
      - --enable-feature=exemplar-storage
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./compose/prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ./k8s/charts/vivace/files/rules.yaml:/etc/prometheus/rules.yaml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.4.14
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Admin
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./compose/grafana/datasources.yaml:/etc/grafana/provisioning/datasources/vivace.yaml:ro
      - ./compose/grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/vivace.yaml:ro
      - ./k8s/charts/vivace/files/dashboards:/var/lib/grafana/dashboards:ro

volumes:
  kafka:
  s3:
  prometheus:
