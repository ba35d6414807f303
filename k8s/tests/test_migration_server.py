"""migrate.py turns a tempo.yaml into files with which one server or container starts."""

import copy
import random
import re
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
import yaml

from chart import ROOT, pods, render, variables
from converted import convert_file, started, vivace
from migration import server
from migration.convert import convert
from migration.report import report
from test_migration_keys import ODD, places

TEXT = (ROOT / "k8s/tests/old-tempo.yaml").read_text()
# Each section that becomes a value of the chart.
RICH = """
multitenancy_enabled: true
http_api_prefix: /tempo/
server: {log_level: warn, log_format: logfmt, http_server_write_timeout: 90s}
query_frontend: {search: {max_duration: 0}, metrics: {max_duration: 48h}, mcp_server: {enabled: true}}
distributor:
  receivers:
    kafka: {brokers: ["a:9092", "b:9092"], traces: {topics: [x, z], encoding: otlp_json}, tls: {}}
    otlp: {protocols: {http: {cors: {allowed_origins: ["https://*.shop.example", "localhost:3000"]}}}}
storage:
  trace:
    backend: s3
    s3: {bucket: b, endpoint: store, region: north, insecure: true, bucket_lookup_type: 1,
         tls_insecure_skip_verify: true, sse: {type: SSE-KMS, kms_key_id: key}}
metrics_generator:
  registry: {external_labels: {plant: north 1, floor: 2}}
  storage: {remote_write: [{url: "http://metrics/write", headers: {X-Team: a}}]}
"""


def otlp(options: str) -> str:
    return f"distributor: {{receivers: {{otlp: {{protocols: {{grpc: {options}}}}}}}}}\n"


def test_the_compose_file_of_the_guide_starts(tmp_path: Path) -> None:
    guide = (ROOT / "docs/guides/migrate-from-tempo.md").read_text()
    image = (ROOT / "Containerfile").read_text()
    compose = yaml.safe_load(re.findall(r"```yaml\n(services:.*?)```", guide, re.DOTALL)[0])
    (service,) = compose["services"].values()
    result = convert_file(tmp_path, TEXT, KEEP_TRACES="")
    assert result.code == 0 and "migrate.py tempo.yaml --output vivace\n" in guide
    assert (tmp_path / service["env_file"]).is_file() and "command" not in service
    assert service["image"] == "vivace:" + re.findall(r"ARG VERSION=(.*)", image)[0]

    settings = dict(re.findall(r"(VIVACE_\w+)=(\S+)", image)) | result.settings | service["environment"]
    mounts = {volume.split(":")[1]: volume.split(":")[0] for volume in service["volumes"]}
    assert mounts[settings["VIVACE_DATA_DIR"]] in compose["volumes"]
    addresses = re.findall(r"^VIVACE_\w+_LISTEN=(.*)", vivace(settings, "config").stdout, re.MULTILINE)
    assert {f"0.0.0.0:{port.split(':')[-1]}" for port in service["ports"]} <= set(addresses)

    settings["VIVACE_OVERRIDES_FILE"] = str(tmp_path / mounts[settings["VIVACE_OVERRIDES_FILE"]])
    with started(settings, tmp_path) as in_use:
        assert "VIVACE_COMPACTOR_RETENTION=30days" in vivace(in_use, "config").stdout


def test_a_server_gets_the_variables_that_the_chart_gives_a_pod() -> None:
    new = convert(yaml.safe_load(RICH)).new
    settings = server.variables(new)
    assert vivace(settings, "config").returncode == 0
    assert settings["VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX"] == "/tempo"
    assert settings["VIVACE_DISTRIBUTOR_CORS_ORIGINS"] == "https://*.shop.example"

    def of_pod(values: dict[str, object]) -> dict[str, str]:
        return dict(variables(pods(render(values | {"standalone": {"enabled": True}}))["StatefulSet", "standalone"]))

    new.set("metricsGenerator.enabled", True)
    assert of_pod(new.values).items() - of_pod({}).items() <= settings.items() <= of_pod(new.values).items()


def test_vivace_takes_the_settings_whatever_tempo_had() -> None:
    for seed in range(60):
        chance = random.Random(seed)
        values = yaml.safe_load(chance.choice([RICH, TEXT]))
        for container, step in chance.sample(list(places(values)), 4):
            container[step] = copy.deepcopy(chance.choice(ODD))

        move = convert(values)
        assert all(leaf.fate for leaf in move.old.leaves()) and report(move, each=False), seed
        assert vivace(server.variables(move.new), "config").stderr == "", seed


def test_tls_and_tenants_stay_on(tmp_path: Path) -> None:
    certificate = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=tempo -keyout a.key -out a.crt"
    subprocess.run(certificate.split(), cwd=tmp_path, check=True, capture_output=True)
    receiver = "otlp: {protocols: {grpc: {tls: {cert_file: a.crt, key_file: a.key, client_ca_file: a.crt}}}}"
    text = f"distributor: {{receivers: {{{receiver}, jaeger: {{protocols: {{thrift_compact: }}}}}}}}"
    result = convert_file(tmp_path, text, "--", "-config.file", "/etc/tempo.yaml", "--multitenancy.enabled")
    assert result.code == 0 and "UDP packet" in result.report
    with started(result.settings, tmp_path) as settings:
        assert settings["VIVACE_TLS_CLIENT_CERTIFICATE"] == "required"
        assert settings["VIVACE_MULTITENANCY_ENABLED"] == "true"


@pytest.mark.parametrize(
    "text, expected",
    [
        ("storage: {trace: {backend: local}}", "336h"),
        ("compactor: {compaction: {block_retention: 1h}}", "1h"),
        ("compactor: {disabled: true}", "0s"),
        ("backend_worker: {compaction: {block_retention: 2h}}\ningest: {kafka: {address: a, tls_enabled: true}}", "2h"),
    ],
)
def test_the_retention_is_that_in_force(text: str, expected: str, tmp_path: Path) -> None:
    result = convert_file(tmp_path, text)
    assert (result.code, result.settings["VIVACE_COMPACTOR_RETENTION"]) == (0, expected)
    assert "KAFKA" not in str(result.settings)


def test_the_scheduler_does_not_shorten_the_retention(tmp_path: Path) -> None:
    result = convert_file(tmp_path, "backend_scheduler: {provider: {compaction: {compaction: {block_retention: 1h}}}}")
    assert (result.code, result.settings["VIVACE_COMPACTOR_RETENTION"]) == (3, "336h")


@pytest.mark.parametrize(
    "endpoint, expected, code",
    [
        ("localhost:4317", "127.0.0.1:4317", 0),
        ("10.1.2.3:5000", "10.1.2.3:5000", 0),
        ("[::1]:4317", "[::1]:4317", 0),
        (":4318", "0.0.0.0:4318", 0),
        ("tempo:4317", None, 0),
        ("tempo:5000", "0.0.0.0:5000", 3),
    ],
)
def test_no_port_is_opened_silently(endpoint: str, expected: str | None, code: int, tmp_path: Path) -> None:
    result = convert_file(tmp_path, otlp(f"{{endpoint: '{endpoint}'}}"))
    assert (result.settings.get("VIVACE_DISTRIBUTOR_GRPC_LISTEN"), result.code) == (expected, code)
    assert result.settings["VIVACE_DISTRIBUTOR_HTTP_LISTEN"] == f"127.0.0.1:{0 if endpoint == ':4318' else 4318}"
    assert result.settings["VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN"] == "off"


@pytest.mark.parametrize("secret", ["hush #1 $(id) ${A} {{b}}", 'hush\'s "$A" `id` \\', "0071234"])
def test_a_secret_is_only_in_the_private_file(secret: str, tmp_path: Path) -> None:
    text = "storage: {trace: {backend: s3, s3: {bucket: ${BUCKET:b}, access_key: ${ID}, secret_key: ${KEY}}}}"
    (tmp_path / ".env").write_bytes(b"\xef\xbb\xbf# Keys\r\nexport ID='hush id' # ours\r\n")
    result = convert_file(tmp_path, text, "--all", "--env-file=.env", KEY=secret)
    assert (result.settings["AWS_ACCESS_KEY_ID"], result.settings["AWS_SECRET_ACCESS_KEY"]) == ("hush id", secret)
    assert "hush" not in result.report and secret not in result.report
    assert (tmp_path / "vivace/vivace.env").stat().st_mode & 0o777 == 0o600


def test_a_secret_with_a_dash_is_not_taken_for_a_flag(tmp_path: Path) -> None:
    result = convert_file(tmp_path, RICH, "--", "-storage.trace.s3.secret_key", "-hush")
    assert result.settings["AWS_SECRET_ACCESS_KEY"] == "-hush" and "hush" not in result.report


def test_overrides_that_a_flag_names_may_have_a_longer_retention(tmp_path: Path) -> None:
    result = convert_file(tmp_path, TEXT, "--", "-config.per-user-override-config=/mounted/limits.yaml")
    assert (result.code, result.settings["VIVACE_COMPACTOR_RETENTION"]) == (3, "0s")


def test_history_does_not_come_from_the_address_that_vivace_takes_over(tmp_path: Path) -> None:
    said = convert_file(tmp_path, TEXT).report
    assert "under another name or port" in said and "tempo:3200" not in said


def test_ports_that_the_file_does_not_name_are_in_doubt(tmp_path: Path) -> None:
    first = convert_file(tmp_path, "target: all").report.partition("Before you install")[0]
    assert "80 before 2.8" in first and "names no receiver" in first


def test_a_variable_without_a_value_is_asked_for(tmp_path: Path) -> None:
    result = convert_file(tmp_path, "compactor: {compaction: {block_retention: '${KEEP}'}}")
    assert result.code == 1 and "not set: KEEP" in result.report and not (tmp_path / "vivace").exists()


@pytest.mark.parametrize(
    "text, environment, code",
    [
        ("compactor: {compaction: {block_retention: '${GIVEN:-1h}'}}", {}, 3),
        ("compactor: {compaction: {block_retention: '${GIVEN:-1h}'}}", {"GIVEN": ""}, 0),
        ("multitenancy_enabled: ${GIVEN:-false}", {}, 3),
        ("compactor: {disabled: '${GIVEN:-false}'}", {}, 3),
    ],
)
def test_a_default_may_hide_the_protection_that_tempo_had(
    text: str, environment: dict[str, str], code: int, tmp_path: Path
) -> None:
    result = convert_file(tmp_path, text, **environment)
    assert result.code == code and ("were used: GIVEN" in result.report) == (not environment)


def test_flags_may_have_variables(tmp_path: Path) -> None:
    flags = ["--", "-compactor.compaction.block-retention=${KEEP:-1h}", "-multitenancy.enabled=${TENANTS:-false}"]
    result = convert_file(tmp_path, "server: {log_level: warn}", *flags, TENANTS="true")
    assert result.code == 3 and "were used: KEEP." in result.report
    assert result.settings["VIVACE_MULTITENANCY_ENABLED"] == "true"


def test_the_overrides_beside_the_file_are_read(tmp_path: Path) -> None:
    (tmp_path / "limits.yaml").write_text("overrides:\n  shop:\n    block_retention: ${LONG}\n")
    text = TEXT + "  per_tenant_override_config: /mounted/limits.yaml"
    result = convert_file(tmp_path, text, LONG="2160h", KEEP_TRACES="720h")
    file = result.settings["VIVACE_OVERRIDES_FILE"]
    assert yaml.safe_load(Path(file).read_text()) == {
        "defaults": {"global": {"max_bytes_per_trace": 9_000_000}, "ingestion": {"rate_limit_bytes": 30_000_000}},
        "tenants": {"shop": {"compaction": {"block_retention": "2160h"}, "global": {"max_bytes_per_trace": 0}}},
    }
    assert result.code == vivace({}, "config", "--check-overrides", file).returncode == 0


@pytest.mark.parametrize(
    "text, named",
    [
        (otlp("{auth: {authenticator: basic}}"), "auth.authenticator"),
        (otlp("{tls: {cert_pem: hush, key_pem: hush}}"), "tls.key_pem"),
        ("distributor: {receivers: {zipkin: , otlp: {protocols: {http: {endpoint: ':4318'}}}}}", "ports on 0.0.0.0"),
        ("query_frontend: {url_deny_list: [a]}", "url_deny_list"),
        ("storage: {trace: {backend: gcs, gcs: {bucket_name: b, future_encryption: hush}}}", "future_encryption"),
        ("overrides: {per_tenant_override_config: /conf/overrides.yaml}", "kept for ever"),
        (RICH.replace("remote_write:", "remote_write_add_org_id_header: false, remote_write:"), "add_org_id_header"),
    ],
)
def test_a_lost_protection_is_said_first_and_gives_exit_code_3(text: str, named: str, tmp_path: Path) -> None:
    result = convert_file(tmp_path, text)
    assert result.code == 3 and "hush" not in result.report
    assert named in re.split("To check: |Before you install", result.report)[0]


@pytest.mark.parametrize("name", ["vivace.env", "overrides.yaml"])
def test_no_file_is_replaced(name: str, tmp_path: Path) -> None:
    (tmp_path / "vivace").mkdir()
    (tmp_path / "vivace" / name).write_text("mine")
    result = convert_file(tmp_path, TEXT)
    assert result.code == 1 and f"{name} cannot be written: File exists" in result.report
    assert [file.read_text() for file in (tmp_path / "vivace").iterdir()] == ["mine"]


@pytest.mark.parametrize("text, expected", [("", None), ("server: {http_server_write_timeout: 2m}", "2m")])
def test_the_timeout_of_a_job_is_not_that_of_a_query(text: str, expected: str | None, tmp_path: Path) -> None:
    result = convert_file(tmp_path, "querier: {search: {query_timeout: 5s}}\n" + text)
    assert result.settings.get("VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT") == expected
    assert ("ends after 30 seconds" in result.report) == (expected is None)


@pytest.mark.parametrize("text, expected", [("", "/traces"), ("http_api_prefix: /tempo", "/traces/tempo")])
def test_the_api_keeps_its_path(text: str, expected: str, tmp_path: Path) -> None:
    text += "\nserver: {http_path_prefix: /traces/, http_listen_port: 3200}"
    result = convert_file(tmp_path, text)
    assert "To check" not in result.report and "/ready and /metrics" in result.report
    assert f":3200{expected}\n" in convert({"tempo": {"structuredConfig": yaml.safe_load(text)}}).new.ending

    with started(result.settings, tmp_path) as settings:
        for path in (f"{expected}/api/echo", "/ready", "/metrics"):
            with closing(HTTPConnection(settings["VIVACE_HTTP_LISTEN"])) as connection:
                connection.request("GET", path)
                assert connection.getresponse().status == 200, path


@pytest.mark.parametrize(
    "old, new, named",
    [
        ("floor", "plant.floor", "plant.floor"),
        ("registry: {", "registry: {inject_tenant_id_as: a-b, ", "inject_tenant_id_as"),
        ("log_level: warn", "http_listen_conn_limit: 9", "conn_limit"),
    ],
)
def test_what_vivace_does_not_take_is_said_first(old: str, new: str, named: str, tmp_path: Path) -> None:
    result = convert_file(tmp_path, RICH.replace(old, new))
    assert named in result.report.partition("Before you install")[0]
    assert vivace(result.settings, "config").stderr == ""


def test_a_bucket_without_tls_keeps_port_443(tmp_path: Path) -> None:
    result = convert_file(tmp_path, "storage: {trace: {backend: s3, s3: {endpoint: 'store:443', insecure: true}}}")
    assert result.settings["AWS_ENDPOINT"] == "http://store:443"


@pytest.mark.parametrize("secret", ["0123456", "1_000", "0x1f", "12e3", "1.50", "12:34"])
def test_a_secret_that_looks_like_a_number_stays_as_it_is(secret: str, tmp_path: Path) -> None:
    bucket = f"{{bucket: b, access_key: {secret}, secret_key: {secret}}}"
    settings = convert_file(tmp_path, f"storage: {{trace: {{backend: s3, s3: {bucket}}}}}").settings
    assert settings["AWS_ACCESS_KEY_ID"] == settings["AWS_SECRET_ACCESS_KEY"] == secret


def test_an_interval_of_zero_leaves_that_of_the_registry() -> None:
    text = RICH.replace("registry: {", "registry: {collection_interval: 1m, ")
    text += "overrides: {defaults: {metrics_generator: {collection_interval: 0s}}}"
    new = convert(yaml.safe_load(text)).new
    assert new.get("overrides.defaults.metrics_generator.collection_interval") == "1m"
