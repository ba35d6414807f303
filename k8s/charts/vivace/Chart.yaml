apiVersion: v2
name: vivace
description: Distributed tracing on a message log, with the API of Grafana Tempo. One pod with a volume, or stages on Kafka and a bucket.
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [tracing, opentelemetry, tempo, traceql]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: monitoring-logging
