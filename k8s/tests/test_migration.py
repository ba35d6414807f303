"""migrate.py takes values over by their meaning, and its result installs beside the Tempo that it came from."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from chart import ROOT, VIVACE, pods, refusal, render, variables
from migration import files
from migration.convert import convert
from migration.move import duration
from migration.report import report
from test_settings import environment_of, run

Values = dict[str, Any]


def sample(name: str) -> Values:
    return files.read([str(ROOT / f"k8s/tests/old-values-{name}.yaml")])[0]


def converted(old: Values | str) -> tuple[Values, str]:
    """The new values, and the report with a line for each old one."""
    move = convert(yaml.safe_load(old) if isinstance(old, str) else old)
    return yaml.safe_load(move.new.text()), " ".join(report(move, each=True).split())


def installed(new: Values) -> dict[tuple[str, str], Values]:
    """The objects, once the steps before the installation are done."""
    values = json.loads(json.dumps(new))
    values["kafka"]["brokers"] = "kafka:9092"
    values["storage"]["url"] = values["storage"]["url"] or "s3://traces/vivace"
    values.setdefault("access", {})["checkedByProxy"] = True
    return render(values)


def bucket(backend: str, **options: Any) -> tuple[Values, str]:
    return converted({"storage": {"trace": {"backend": backend, backend: options}}})


@pytest.mark.parametrize("name", ["1", "2", "all"])
def test_the_result_starts_after_the_switch(name: str, tmp_path: Path) -> None:
    new, _ = converted(sample(name))
    new["metricsGenerator"]["enabled"] = True
    objects = installed(new)
    for (kind, of), pod in pods(objects).items():
        if kind == "Deployment" and of != "gateway":
            done = run("config", environment=tuple(environment_of(pod).items()))
            assert done.returncode == 0, f"{of}: {done.stderr}"
    file = tmp_path / "overrides.yaml"
    file.write_text(objects["ConfigMap", "overrides"]["data"]["overrides.yaml"])
    done = subprocess.run([VIVACE, "config", "--check-overrides", file], capture_output=True, text=True)
    assert done.returncode == 0 and "no effect" not in done.stdout + done.stderr, done


@pytest.mark.parametrize("name", ["1", "2", "all"])
def test_nothing_collides_with_tempo(name: str) -> None:
    objects = installed(converted(sample(name))[0])
    assert ("Deployment", "metrics-generator") not in objects, "Tempo writes the same series"
    assert not [thing["metadata"]["name"] for thing in objects.values() if "vivace" not in thing["metadata"]["name"]]
    text = json.dumps(list(objects.values()))
    hosts = [f'"{host}.example.com"' for host in ("tempo", "traces", "otlp", "direct", "jaeger")]
    claims = ["tempo-tls", "10.0.0.2", "30080", "load-balancer-name", ': "tempo"']
    places = ['"s3://traces"', "s3://traces/tempo", "gs://traces/plant/one"]
    assert not [taken for taken in hosts + claims + places if taken in text]


@pytest.mark.parametrize("name", ["1", "2"])
def test_the_chart_lists_all_replacements_of_old_values_at_once(name: str) -> None:
    text = refusal(sample(name))
    assert "Instead: retention" in text and "ingester.config has settings by" in text and "k8s/migrate.py" in text


def test_values_of_1_x() -> None:
    new, said = converted(sample("1"))
    assert new["storage"] == {"url": "s3://traces/vivace", "endpoint": "http://minio.storage.svc:9000"}
    assert new["secretConfig"]["AWS_SECRET_ACCESS_KEY"] == {"name": "tempo-bucket", "key": "secret-key"}
    assert new["per_tenant_overrides"]["shop"]["compaction"] == {"block_retention": "2160h"}
    assert new["overrides"]["defaults"]["ingestion"] == {"rate_limit_bytes": 20_000_000}
    assert new["overrides"]["defaults"]["metrics_generator"]["collection_interval"] == "30s"
    assert new["queries"] == {"timeout": "60s", "searchRangeMax": "72h", "multiTenant": True}
    assert new["remoteWrite"]["externalLabels"] == {"cluster": "plant-1"}
    assert new["defaults"]["podAnnotations"]["prometheus.io/port"] == "3200"
    assert new["ingress"]["tls"] == [{"secretName": "vivace-tls", "hosts": ["vivace.example.com"]}]
    assert "history.url (http://tempo-query-frontend:3100)" in said and "HISTORY_SEARCH_RANGE_MAX: 72h" in said
    found = pods(installed(new))
    settings = variables(found["Deployment", "distributor"])
    assert settings["VIVACE_DISTRIBUTOR_CORS_ORIGINS"] == "https://shop.example.com"
    ingester = found["Deployment", "ingester"]
    term = ingester["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"][0]
    assert term["podAffinityTerm"]["labelSelector"]["matchLabels"].items() <= ingester["metadata"]["labels"].items()
    assert "GOMEMLIMIT" not in variables(ingester)


def test_values_of_2_x() -> None:
    new, said = converted(sample("2"))
    settings = variables(pods(installed(new))["Deployment", "ingester"])
    assert {name: value for name, value in settings.items() if name.startswith("AWS_") or "STORAGE" in name} == {
        "AWS_OBJECT_TAGS": "owner=observability",
        "AWS_REGION": "eu-central-1",
        "AWS_SERVER_SIDE_ENCRYPTION": "aws:kms",
        "AWS_SSE_KMS_KEY_ID": "arn:aws:kms:eu-central-1:111122223333:key/traces",
        "AWS_STORAGE_CLASS": "STANDARD",
        "AWS_STS_REGIONAL_ENDPOINTS": "regional",
        "VIVACE_STORAGE_URL": "s3://vivace-traces",
    }
    assert "Create the bucket s3://vivace-traces" in said, "Tempo has no prefix"
    assert "serviceaccount:NAMESPACE:vivace to the trust policy of arn:aws:iam::111122223333:role/tempo" in said
    assert new["overrides"]["defaults"]["metrics_generator"]["processors"] == ["service-graphs", "span-metrics"]
    assert new["compactor"]["autoscaling"]["targetCPUUtilizationPercentage"] == 90
    assert new["log"] == {"level": "warn"} and new["memcached"] == {"enabled": True, "replicas": 1}


def test_buckets() -> None:
    assert bucket("gcs", bucket_name="b", prefix="a/prod/")[0]["storage"] == {"url": "gs://b/a/vivace-prod"}
    assert bucket("gcs", bucket_name="b", endpoint="gcs:4443")[0]["config"]["GOOGLE_BASE_URL"] == "https://gcs:4443"
    assert bucket("gcs", bucket_name="b", endpoint="http://gcs/storage/v1/")[0]["config"]["GOOGLE_ALLOW_HTTP"]
    china = {"container_name": "tempo", "storage_account_name": "shop", "endpoint_suffix": "blob.core.chinacloudapi.cn"}
    new, _ = bucket("azure", **china)
    assert new["storage"] == {"url": "az://vivace", "accountName": "shop"}
    assert new["config"] == {"AZURE_STORAGE_ENDPOINT": "https://shop.blob.core.chinacloudapi.cn"}
    new, said = bucket("s3", bucket="b", prefix="p", endpoint="ceph", bucket_lookup_type=1, insecure_skip_verify=True)
    assert new["storage"]["endpoint"] == "https://b.ceph" and new["storage"]["virtualHostedStyle"]
    assert new["storage"]["tls"] == {"insecureSkipVerify": True} and "no credentials for the bucket" in said
    new, _ = bucket("s3", bucket="${BUCKET:-b}", endpoint="s3.dualstack.us-gov-west-1.amazonaws.com")
    assert new["storage"]["region"] == "us-gov-west-1" and new["storage"]["url"] == "s3://vivace-b"
    assert "Set storage.region" in bucket("s3", bucket="b", endpoint="s3.amazonaws.com")[1]
    assert "Set storage.url" in converted("storage: {trace: {backend: local}}")[1]


def test_credentials_are_neither_written_nor_lost() -> None:
    new, said = converted("""
        storage: {trace: {backend: s3, s3: {bucket: b, access_key: hush, sse: {type: SSE-C, encryption_key: hush}}}}
        global: {extraArgs: [-storage.trace.s3.secret_key=hush]}
        gateway: {enabled: true, basicAuth: {enabled: true, username: me, password: hush}}
        traces: {otlp: {grpc: {enabled: true, receiverConfig: {tls: {key_pem: hush}}}}}
        metricsGenerator:
          enabled: true
          config:
            storage:
              remote_write:
                - {url: "http://a", bearer_token: hush, headers: {X-Api-Key: hush}}
                - {url: "http://b"}
    """)
    assert "hush" not in f"{new} {said}"
    assert new["secretConfig"]["AWS_ACCESS_KEY_ID"] == {"name": "vivace-credentials", "key": "AWS_ACCESS_KEY_ID"}
    assert "generic vivace-credentials --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET" in said
    assert new["basicAuth"] == {"existingSecret": "vivace-users"}, "the gateway must not be open"
    assert new["tls"] == {"existingSecret": "vivace-server-tls"}
    assert new["remoteWrite"] == {"url": "http://a"}, "b must not get the token of a"
    assert "remote_write[1]: to check" in said and "headers.X-Api-Key: to check" in said


def test_variables_that_only_some_stages_have() -> None:
    new, said = converted("""
        storage: {trace: {backend: s3, s3: {bucket: b, access_key: "${KEY}", secret_key: "${AWS_SECRET_ACCESS_KEY}"}}}
        ingester: &keys {extraEnvFrom: [{secretRef: {name: bucket}}]}
        querier: *keys
    """)
    assert new["config"] == {"AWS_ACCESS_KEY_ID": "$(KEY)"}
    assert "Give its variables and files to distributor, queryFrontend, compactor, too" in said


def test_the_place_that_tempo_reads_last_holds() -> None:
    new, said = converted("""
        compactor: {config: {compaction: {block_retention: 1h}}}
        config: "compactor: {compaction: {block_retention: 2h}}"
        tempo: {structuredConfig: {compactor: {compaction: {block_retention: 3h}}}}
    """)
    assert new["retention"] == "3h" and said.count("Tempo takes tempo.structuredConfig.compactor") == 2


def test_defaults_of_the_old_chart_are_written_out() -> None:
    new, _ = converted("metricsGenerator: {enabled: true, replicas: 20}\nquerier: {maxSurge: 0}")
    assert new["retention"] == "48h" and new["overrides"]["defaults"]["metrics_generator"]["processors"] == []
    assert new["querier"]["strategy"] == {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    assert new["metricsGenerator"]["config"]["VIVACE_METRICS_GENERATOR_SLOTS"] == new["topics"]["partitions"] == 20


@pytest.mark.parametrize(
    "old",
    [
        "overrides: {shop: {compaction: {block_retention: 2160h}}}",
        "overrides: {shop: {block_retention: 2160h}}",
        "overrides: {overrides: {shop: {block_retention: 90d}}}",
        "overrides: 'overrides: {shop: {block_retention: 2160h}}'",
        "per_tenant_overrides: {shop: {block_retention: 2160h}, other: {block_retention: 0s}}",
    ],
)
def test_tenants_keep_their_retention(old: str) -> None:
    tenants = converted(old)[0]["per_tenant_overrides"]
    assert tenants.pop("shop")["compaction"]["block_retention"] in ("2160h", "90d")
    assert "retention" not in str(tenants)


def test_durations() -> None:
    for old, new in {0: "0s", "1.5h": "90m", "1y": "365d", "168h0m0s": "168h0m0s", "0.25s": "250ms"}.items():
        assert duration(old) == new


def test_many_tenants_make_no_longer_report() -> None:
    limits = {"block_retention": "5h", "max_traces_per_user": 5}
    said = report(convert({"per_tenant_overrides": {f"t{number}": limits for number in range(500)}}), each=False)
    assert len(said.splitlines()) < 40 and "per_tenant_overrides.*.max_traces_per_user" in said


def test_receivers() -> None:
    on = {"zipkin": {"enabled": True}, "jaeger": {"thriftHttp": {"enabled": True}}}
    assert converted("traces: {zipkin: true, jaeger: {thriftHttp: true, grpc: false}}")[0]["traces"] == on
    receivers = "{zipkin: , jaeger: {protocols: {thrift_http: }}, kafka: }"
    new, _ = converted(f"tempo: {{structuredConfig: {{distributor: {{receivers: {receivers}}}}}}}")
    assert new["traces"] == on | {"kafka": {"topic": "otlp_spans"}}
    new, said = converted(sample("all"))
    assert new["traces"]["kafka"] == {"brokers": ["edge:9092"], "topic": "spans", "encoding": "jaeger_proto"}
    assert new["traces"]["jaeger"]["grpc"]["receiverConfig"] == {"endpoint": "0.0.0.0:14251"}
    assert new["distributor"]["config"]["VIVACE_DISTRIBUTOR_REQUEST_BYTES_MAX"] == 100 * 2**20
    assert "thriftCompact" not in new["traces"]["jaeger"] and "traces.jaeger.udpTenant" in said
    for kafka, advice in (("encoding: avro", "this encoding"), ("traces: {topics: [^a.*]}", "name each topic")):
        new, said = converted(f"traces: {{kafka: {{{kafka}}}}}")
        assert "traces" not in new and advice in said


def test_pods_take_nothing_that_belongs_to_tempo() -> None:
    new, _ = converted("""
        tempo: {securityContext: {runAsUser: null}}
        ingester:
          extraVolumes: [{name: disk, persistentVolumeClaim: {claimName: tempo}}, {name: ca, secret: {}}]
          extraVolumeMounts: [{name: disk, mountPath: /disk}, {name: ca, mountPath: /ca}]
          initContainers: [{name: chown, volumeMounts: [{name: data, mountPath: /data}]}]
          topologySpreadConstraints: [{labelSelector: {matchLabels: {app.kubernetes.io/name: tempo}}}]
    """)
    assert new["defaults"] == {"podSecurityContext": {"runAsUser": None}}
    assert new["ingester"] == {
        "extraVolumes": [{"name": "ca", "secret": {}}],
        "extraVolumeMounts": [{"name": "ca", "mountPath": "/ca"}],
        "topologySpreadConstraints": [{"labelSelector": {"matchLabels": {"app.kubernetes.io/name": "vivace"}}}],
    }


def test_routes_for_http_and_grpc_on_one_host() -> None:
    new, _ = converted("""
        route:
          grpc: &route {enabled: true, kind: GRPCRoute, hostnames: [tempo.example.com], parentRefs: [{name: edge}]}
          main: {<<: *route, kind: HTTPRoute}
    """)
    assert new["route"] == {"enabled": True, "parentRefs": [{"name": "edge"}], "hostnames": ["vivace.example.com"]}
    assert "HTTPRoute" in {kind for kind, _ in installed(new)}


def test_series_keep_the_labels_of_tempo() -> None:
    pod = pods(installed(converted(sample("1"))[0]))["Deployment", "query-frontend"]
    assert variables(pod)["VIVACE_QUERY_FRONTEND_TEMPO_LABELS"] == "true"
