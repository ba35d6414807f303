#!/usr/bin/env bash
# Installs what the cluster of the tests (k8s/cluster) needs beside scripts/service-tools.sh and scripts/chart-tools.sh:
# Kubernetes, nginx, and the definitions of the operators' objects. A second run does nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PATH:/usr/sbin:/sbin"

scripts/conda-packages.sh .tools/chart/kubernetes kubernetes-server=1.34.3 etcd=3.4.16
scripts/conda-packages.sh .tools/chart/nginx nginx=1.31.1
scripts/debian-packages.sh ip:iproute2 iptables runc openssl curl

# Go modules, and their files with the kinds that the chart makes.
definitions=(
    sigs.k8s.io/gateway-api@v1.3.0/config/crd/standard/gateway.networking.k8s.io_{httproutes,grpcroutes}.yaml
    github.com/kedacore/keda/v2@v2.17.2/config/crd/bases/keda.sh_{scaledobjects,triggerauthentications}.yaml
    github.com/prometheus-operator/prometheus-operator@v0.85.0/example/prometheus-operator-crd/monitoring.coreos.com_{servicemonitors,podmonitors,prometheusrules}.yaml
)
folder=.tools/chart/definitions
[ "$(cat $folder/installed.txt 2>/dev/null)" != "${definitions[*]}" ] || exit 0
if ! command -v go >/dev/null; then
    scripts/conda-packages.sh .tools/go go-nocgo=1.26.3
    PATH="$PATH:$PWD/.tools/go/bin"
fi
rm -rf $folder
mkdir $folder
for file in "${definitions[@]}"; do
    go mod download "$(grep -o '^[^@]*@[^/]*' <<<"$file")"
    install -m 644 "$(go env GOMODCACHE)/$file" $folder
done
echo "${definitions[*]}" >$folder/installed.txt
