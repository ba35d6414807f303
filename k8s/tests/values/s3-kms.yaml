# EKS: S3 by the role of the service account, encrypted with a key of KMS; MSK with SCRAM; an ALB.
image:
  registry: 111122223333.dkr.ecr.eu-central-1.amazonaws.com
  repository: observability/vivace

kafka:
  brokers:
    - b-1.traces.kafka.example.com:9096
    - b-2.traces.kafka.example.com:9096
  securityProtocol: sasl_ssl
  sasl:
    mechanism: SCRAM-SHA-512
    existingSecret: kafka-user
topics:
  create: job
  partitions: 24
  retention: 2d

storage:
  url: s3://traces/production
  region: eu-central-1
  sse:
    type: SSE-KMS
    kmsKeyId: arn:aws:kms:eu-central-1:111122223333:key/traces
serviceAccount:
  annotations:
    eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/vivace
retention: 30d

distributor:
  autoscaling: {enabled: true, minReplicas: 2, maxReplicas: 10}
ingester:
  replicas: 2
  podAnnotations:
    karpenter.sh/do-not-disrupt: "true"
  resources:
    requests: {cpu: 1, memory: 2Gi}
    limits: {cpu: 2, memory: 2Gi}

# The ALB checks callers.
access: {checkedByProxy: true}
ingress:
  enabled: true
  ingressClassName: alb
  hosts: [traces.example.com]
  annotations:
    alb.ingress.kubernetes.io/scheme: internal
    alb.ingress.kubernetes.io/target-type: ip
    alb.ingress.kubernetes.io/healthcheck-path: /ready

metaMonitoring:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
