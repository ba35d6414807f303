# A team's own chart, in which Vivace has taken the place of tempo-distributed and kept its name.
apiVersion: v2
name: observability
version: 1.0.0
dependencies:
  - name: vivace
    alias: tempo
    version: ">=0.1.0"
    repository: file://../../../charts/vivace
    condition: tempo.enabled
