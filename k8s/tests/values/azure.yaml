# Azure Kubernetes Service: Blob Storage by the key of the account, an internal load balancer, a shared cache.
image:
  registry: example.azurecr.io
  pullSecrets: [registry]

kafka:
  brokers: kafka.example.com:9092
topics:
  partitions: 8

storage:
  url: az://traces/production
  # AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY.
  existingSecret: storage-account
retention: 7d

distributor:
  replicas: 2
  service:
    type: LoadBalancer
    annotations:
      service.beta.kubernetes.io/azure-load-balancer-internal: "true"
    loadBalancerSourceRanges: [10.0.0.0/8]
memcached:
  enabled: true
  replicas: 2

# An application gateway checks callers.
access: {checkedByProxy: true}
ingress:
  enabled: true
  ingressClassName: webapprouting.kubernetes.azure.com
  hosts: [traces.example.com]
  tls: [{hosts: [traces.example.com], secretName: traces-tls}]
  grpc: {enabled: true, hosts: [otlp.example.com]}
