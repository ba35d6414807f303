# Every sender and every reader: Zipkin, Jaeger and topics of collectors in; Jaeger's API and agents out.
kafka:
  brokers: kafka:9092
storage:
  url: s3://traces/vivace
multitenancyEnabled: true
# The Ingress and the Gateway check callers.
access: {checkedByProxy: true}
config:
  VIVACE_ACCESS_TENANT_HEADER_TRUSTED: true
traces:
  zipkin: {enabled: true}
  jaeger:
    grpc: {enabled: true}
    thriftHttp: {enabled: true}
    thriftCompact: {enabled: true}
    thriftBinary: {enabled: true}
    sampling: {enabled: true}
    udpTenant: legacy
  kafka:
    brokers: [edge-0:9092, edge-1:9092]
    traces: {topics: [otlp_spans, jaeger-spans=jaeger_proto]}
    group_id: vivace-edge
    tenant: edge
distributor:
  appProtocol: {grpc: grpc}
queryFrontend:
  mcp_server: {enabled: true}
llm:
  file:
    prices:
      small-model*: {input: 0.15, output: 0.6}
ingress:
  enabled: true
  hosts: [traces.example.com]
  grpc: {enabled: true, hosts: [grpc.example.com]}
route:
  enabled: true
  parentRefs: [{name: public, sectionName: https}]
  grpc: {parentRefs: [{name: public, sectionName: grpc}]}
networkPolicy:
  enabled: true
  clients: [{namespaceSelector: {matchLabels: {traced: "true"}}}]
