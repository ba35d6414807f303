apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-datasource
  labels: {grafana_datasource: "1"}
data:
  traces.yaml: |
    apiVersion: 1
    datasources:
      - {name: Traces, type: tempo, url: "http://{{ .Release.Name }}-tempo-query-frontend:3200"}
