# What most installations set. Apply it by `kubectl apply -k k8s/kustomize/example`.
# The web page is then on http://localhost:3200/ by `kubectl -n tracing port-forward service/vivace-query-frontend 3200`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tracing
resources:
  - ../base
images:
  - name: vivace
    newName: registry.example.com/vivace
    newTag: 0.8.0
replicas:
  - {name: vivace-distributor, count: 2}
  - {name: vivace-ingester, count: 3}
configMapGenerator:
  - name: vivace-settings
    behavior: merge
    literals:
      - VIVACE_KAFKA_BROKERS=kafka-0:9092,kafka-1:9092
      - VIVACE_STORAGE_URL=s3://company-traces
      - VIVACE_COMPACTOR_RETENTION=30d
# All stages take their credentials from here: use `envs` with a file that is not in git, or a Secret that is there.
secretGenerator:
  - name: vivace-credentials
    literals:
      - AWS_ACCESS_KEY_ID=key
      - AWS_SECRET_ACCESS_KEY=secret
