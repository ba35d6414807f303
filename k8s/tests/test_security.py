"""Everything follows the values `tls` and `access`. test_gateway.py sees it run."""

import re

import pytest
import yaml

from chart import ROOT, container, example, minimal, pods, refusal, render, variables
from trees import Values, having, notes

TENANTS = yaml.safe_load((ROOT / "k8s/tests/values/tenants-tls.yaml").read_text())
TLS = {"tls.existingSecret": "certificate"}
TOKENS = {
    "access.modes": ["tokens"],
    "access.existingSecret": "a",
    "access.internalToken.name": "a",
    "access.proberToken.name": "a",
}
SIGN_ON = {
    "access.oidc.issuer": "https://login.example.com:8443",
    "access.oidc.clientId": "vivace",
    "access.oidc.clientSecret.name": "login",
    "access.oidc.allow": ["@example.com", "groups=sre"],
    "access.oidc.scopes": ["email", "offline_access"],
    "access.jwt.maskClaim": "mask",
}


def secrets_of(pod: Values) -> dict[str, list[str] | None]:
    """The Secrets that are mounted, with the keys that are; None for all."""
    found = [volume["secret"] for volume in pod["spec"].get("volumes", []) if "secret" in volume]
    return {one["secretName"]: [item["key"] for item in one.get("items", [])] or None for one in found}


def test_every_setting_of_security_has_a_value() -> None:
    page = (ROOT / "docs/reference/settings.md").read_text()
    items = (line for line in page.splitlines() if line.startswith(("- `VIVACE_TLS_", "- `VIVACE_ACCESS_")))
    offered = {item.removeprefix("- `").partition("=")[0] for item in items}
    changes = {"access.jwt.algorithms": ["ES256"], "access.jwt.tenantsClaim": "teams", "access.internalToken.name": "a"}
    made = set()
    for values in (having(example("secure"), changes | SIGN_ON), example("production")):
        made |= set(variables(pods(render(values))["Deployment", "query-frontend"]))
    assert offered - made == {"VIVACE_ACCESS_RELOAD", "VIVACE_ACCESS_OIDC_CLAIMS_OPTIONAL"}


@pytest.mark.parametrize("named", [{}, {"access.jwt.verbsClaim": "verbs"}])
def test_only_the_operator_names_a_claim(named: dict[str, str]) -> None:
    objects = render(having(minimal(), TOKENS | SIGN_ON | named))

    settings = variables(pods(objects)["Deployment", "query-frontend"])
    assert settings.get("VIVACE_ACCESS_JWT_VERBS_CLAIM") == named.get("access.jwt.verbsClaim")
    assert "VIVACE_ACCESS_JWT_TENANTS_CLAIM" not in settings


def test_single_sign_on_takes_claims_without_the_mode_jwt_and_reaches_its_provider() -> None:
    policy = {"networkPolicy.enabled": True, "networkPolicy.egress": [{"ports": [{"port": 9092}]}]}

    objects = render(having(minimal(), TOKENS | SIGN_ON | policy))

    settings = variables(pods(objects)["Deployment", "query-frontend"])
    assert settings["VIVACE_ACCESS_OIDC_ALLOW"] == "@example.com,groups=sre"
    for stage in ["query-frontend", "distributor"]:
        assert {"ports": [{"port": 8443}]} in objects["NetworkPolicy", stage]["spec"]["egress"]


@pytest.mark.parametrize(
    ("name", "frontend", "generator"),
    [("minimal", "query-frontend", "metrics-generator"), ("standalone", "standalone", "standalone")],
)
def test_only_the_pods_that_use_a_secret_get_it(name: str, frontend: str, generator: str) -> None:
    changes = {
        "secretConfig.VIVACE_INCIDENTS_SLACK_URL": {"name": "slack", "key": "url"},
        "history.url": "http://tempo",
        "history.until": "2026-03-01T12:00:00Z",
        "history.existingSecret": "tempo-token",
        "metricsGenerator.enabled": True,
        "remoteWrite.url": "http://prometheus/api/v1/write",
        "remoteWrite.existingSecret": "prometheus-token",
        "backup.enabled": True,
        "backup.existingClaim": "backups",
    }

    found = pods(render(having(example(name), TOKENS | SIGN_ON | changes)))

    def workloads_with(secret: str) -> list[str]:
        return [workload for (_, workload), pod in found.items() if repr(secret) in repr(pod)]

    for secret in ("login", "slack", "tempo-token"):
        assert workloads_with(secret) == [frontend], secret
    assert workloads_with("prometheus-token") == [generator]


def test_probes_speak_as_their_container_does() -> None:
    def schemes(values: Values) -> dict[str, set[str]]:
        found = {name: container(pod) for (kind, name), pod in pods(render(values)).items() if kind == "Deployment"}
        kinds = ("startupProbe", "livenessProbe", "readinessProbe")
        return {
            name: {found[name][kind]["httpGet"]["scheme"] for kind in kinds}
            for name in ("querier", "gateway", "prober")
        }

    assert schemes(example("secure")) == {"querier": {"HTTPS"}, "gateway": {"HTTPS"}, "prober": {"HTTP"}}
    by_hand = {
        "config.VIVACE_TLS_CERTIFICATE_FILE": "/a",
        "defaults.livenessProbe.httpGet.scheme": "HTTPS",
        "gateway.enabled": True,
    }
    assert schemes(having(minimal(), by_hand)) == {"querier": {"HTTPS"}, "gateway": {"HTTP"}, "prober": {"HTTP"}}
    assert "only if these are set by the values `tls` and `access`" in notes(having(minimal(), by_hand))


def test_each_pod_gets_only_its_own_secrets() -> None:
    found = pods(render(having(TENANTS, {"probe.schedule": "0 * * * *"})))
    assert secrets_of(found["Deployment", "querier"]) == {"vivace-tls": None, "vivace-access": ["credentials.yaml"]}
    for name in (("Deployment", "prober"), ("CronJob", "probe"), ("Pod", "test")):
        assert secrets_of(found[name]) == {"vivace-tls": ["ca.crt"]} and list(variables(found[name])) == [
            "VIVACE_TOKEN"
        ]
        assert [argument[:8] for argument in container(found[name])["args"] if "://" in argument] == ["https://"] * 2
    job = found["Job", "topics"]
    assert secrets_of(job) == {} and not [name for name in variables(job) if "ACCESS" in name or "TLS" in name]


def test_every_file_of_a_setting_is_mounted() -> None:
    both = {"existingSecret": "a", "certificateKey": "tls.crt", "privateKeyKey": "tls.key"}
    changes = {"history.username": "a", "history.existingSecret": "a", "kafka.securityProtocol": "ssl"}
    changes |= {
        "storage.tls.existingSecret": "a",
        **dict.fromkeys(["history.tls", "kafka.tls", "remoteWrite.tls"], both),
    }
    files = set()
    for name, pod in pods(render(having(example("secure"), changes))).items():
        own = set(re.findall(r"/etc/vivace/[\w/.-]+", f"{variables(pod)} {container(pod).get('args')}"))
        folders = {mount["mountPath"] for mount in container(pod)["volumeMounts"]}
        assert {file.rpartition("/")[0] for file in own} <= folders, name
        files |= own
    assert len(files) == 19 and "/etc/vivace/secrets/history/password" in files


def test_monitors_get_in() -> None:
    stages, prober = render(TENANTS)["ServiceMonitor", ""]["spec"]["endpoints"]
    assert stages["scheme"] == "https" and stages["tlsConfig"]["serverName"] == "vivace"
    assert stages["authorization"]["credentials"] == {"name": "vivace-access", "key": "monitor-token"}
    assert not {"scheme", "tlsConfig", "authorization"} & set(prober)
    basic = {"username": {"name": "a", "key": "b"}}
    own = render(having(TENANTS, {"metaMonitoring.serviceMonitor.basicAuth": basic}))["ServiceMonitor", ""]["spec"][
        "endpoints"
    ][0]
    assert own["basicAuth"] == basic and "authorization" not in own
    shown = render(example("secure"))["PodMonitor", ""]["spec"]["podMetricsEndpoints"][0]["tlsConfig"]
    assert shown["keySecret"]["name"] == "x-vivace-client-tls"


def test_cert_manager_gets_every_name_and_clients_none_of_a_stage() -> None:
    objects = render(example("secure"))
    names = objects["Certificate", "tls"]["spec"]["dnsNames"]
    asked = [argument for argument in container(pods(objects)["Deployment", "prober"])["args"] if "://" in argument]
    assert {url.split("/")[2].split(":")[0] for url in asked} < set(names)
    assert {"vivace", "x-vivace-gateway.tracing.svc", "traces.internal.example.com"} < set(names)
    assert objects["Certificate", "client-tls"]["spec"]["dnsNames"] == ["x-vivace-client"]


def test_credentials_change_without_a_restart() -> None:
    more = having(
        example("secure"), {"access.credentials.grafana": {"secrets": ["sha256:" + "0" * 64], "verbs": ["read"]}}
    )
    assert pods(render(more)) == pods(render(example("secure")))
    assert "grafana" in yaml.safe_load(render(more)["ConfigMap", "access"]["data"]["credentials.yaml"])


def test_ways_in_speak_tls_to_their_backends() -> None:
    objects = render(TENANTS)
    protocol = "nginx.ingress.kubernetes.io/backend-protocol"
    assert [objects["Ingress", name]["metadata"]["annotations"][protocol] for name in ("", "grpc")] == [
        "HTTPS",
        "GRPCS",
    ]
    objects = render(example("secure"))
    assert objects["BackendTLSPolicy", "gateway"]["spec"]["validation"]["hostname"] == "vivace"
    assert objects["HTTPRoute", ""]["spec"]["rules"][0]["backendRefs"] == [{"name": "x-vivace-gateway", "port": 443}]
    assert 443 in [port["port"] for port in objects["Service", "gateway"]["spec"]["ports"]]
    assert "http://x-" not in notes(example("secure"))


@pytest.mark.parametrize(
    ("changes", "texts"),
    [
        (
            {"access.modes": ["tokens", "jwt"], "metaMonitoring.podMonitor.enabled": True},
            ["needs callers", "access.jwt.issuer", "access.internalToken", "access.monitorToken", "access.proberToken"],
        ),
        (
            {"tls.clientCertificate": "optional", "access.existingSecret": "a"},
            ["tls.clientCertificate needs a certificate", "access.existingSecret protects nothing"],
        ),
        (TLS | {"tls.clientCertificate": "required"}, ["tls.existingClientSecret"]),
        (
            TOKENS | {"access.modes": ["mtls"], "gateway.enabled": True, "basicAuth.existingSecret": "users"},
            ["mtls needs tls.clientCertificate", "cannot pass on", "both use the header", "proberToken needs tokens"],
        ),
        ({"access.oidc.clientId": "vivace"}, ["access.oidc protects nothing", "oidc.issuer", "oidc.allow"]),
        ({"access.credentials.a.secrets": ["not a hash"]}, ["does not match pattern"]),
    ],
)
def test_what_cannot_work_is_refused(changes: Values, texts: list[str]) -> None:
    said = refusal(having(minimal(), changes))
    assert [text for text in texts if text not in said] == []


def test_there_is_no_test_that_must_fail() -> None:
    values = having(minimal(), TOKENS | {"access.proberToken.name": "", "probe.enabled": False})
    assert ("Pod", "test") not in render(values) and "there is no `helm test`" in notes(values)


@pytest.mark.parametrize(
    ("url", "allowed"),
    [
        ("http://tempo-gateway", ["tracing"]),
        ("http://tempo.old.svc.cluster.local:3200/", ["old"]),
        ("http://tempo.old:3100", ["old", 3100]),
        ("https://tempo.example.com/tempo", [443]),
        ("http://[2001:db8::1]:3200", [3200]),
    ],
)
def test_policies_let_stages_reach_the_old_tempo_and_the_keys(url: str, allowed: list[str | int]) -> None:
    objects = render(having(example("secure"), {"history.url": url}))

    def added(name: str) -> list[str | int]:
        rules = objects["NetworkPolicy", name]["spec"]["egress"][2:-1]
        labels = [
            rule["to"][0]["namespaceSelector"]["matchLabels"] if "to" in rule else rule["ports"][0] for rule in rules
        ]
        return [value for one in labels for value in one.values()]

    assert (added("query-frontend"), added("querier"), added("gateway")) == ([443, *allowed], [443], [])
    assert variables(pods(objects)["Deployment", "query-frontend"])["VIVACE_QUERY_FRONTEND_HISTORY_URL"] == url
