"""The chart publishes nothing outside the cluster without access control, and its pods name where they listen."""

import pytest

from chart import CHART, example, helm, minimal, pods, refusal, render, variables
from trees import Values, having

ONE = {"standalone": {"enabled": True}}
MODES = {
    "access": {"modes": ["tokens"], "existingSecret": "access", "internalToken": {"name": "access"}},
    "probe.enabled": False,
}
GATEWAY_LOGIN = {"gateway.enabled": True, "basicAuth.existingSecret": "users"}
ROUTE = {"enabled": True, "parentRefs": [{"name": "public"}]}
ON_HOST = [{"name": "proxy", "ports": [{"containerPort": 80, "hostPort": 80}]}]
FRONTEND = '{{ include "vivace.fullname" . }}-query-frontend'
ALL_PODS = {"app.kubernetes.io/instance": "{{ .Release.Name }}"}


def extra(kind: str, **spec: object) -> Values:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": kind.lower()}, "spec": spec}


THROUGH_THE_GATEWAY: Values = {
    "ingress.enabled": True,
    "ingress.grpc.enabled": True,
    "route": ROUTE,
}
PAST_THE_GATEWAY: Values = {
    "distributor.service.type": "NodePort",
    "queryFrontend.service.type": "LoadBalancer",
}


def published(values: Values) -> set[tuple[str, str]]:
    """The values and components that the refusal names."""
    lines = [line for line in refusal(values).splitlines() if line.startswith("- ")]
    assert all("without access control" in line and "access.checkedByProxy: true" in line for line in lines), lines
    pairs = (line.removeprefix("- ").split(" publishes the ") for line in lines)
    return {(by, rest.split()[0]) for by, rest in pairs}


@pytest.mark.parametrize("mode", [minimal(), ONE], ids=["apart", "one pod"])
def test_each_way_out_needs_access_control_or_a_proxy(mode: Values) -> None:
    values = having(mode, THROUGH_THE_GATEWAY | PAST_THE_GATEWAY)
    routes = ["ingress.enabled", "ingress.grpc.enabled", "route.enabled"]

    assert published(values) == {
        *((key, stage) for key in routes for stage in ("distributor", "query-frontend")),
        ("distributor.service.type NodePort", "distributor"),
        ("queryFrontend.service.type LoadBalancer", "query-frontend"),
    }
    assert helm("template", "x", CHART, "--is-upgrade", values=values).returncode != 0
    assert ("Ingress", "") in render(having(values, MODES))
    assert ("Ingress", "") in render(having(values, {"access.checkedByProxy": True}))


def test_each_component_counts() -> None:
    changes = {"defaults.service.type": "NodePort", "gateway.enabled": True, "memcached.enabled": True}
    stages = {"compactor", "distributor", "ingester", "querier", "query-frontend"}

    assert {name for _, name in published(having(minimal(), changes))} == {*stages, "gateway", "memcached", "prober"}
    assert published(having(minimal(), changes | MODES)) == {("defaults.service.type NodePort", "memcached")}
    assert {name for _, name in published(having(ONE, {"standalone.service.type": "NodePort"}))} == {"standalone"}


def test_the_login_of_the_gateway_protects_only_what_passes_it() -> None:
    values = having(minimal(), GATEWAY_LOGIN | THROUGH_THE_GATEWAY | {"gateway.service.type": "LoadBalancer"})

    assert ("Ingress", "") in render(values)
    assert {name for _, name in published(having(values, PAST_THE_GATEWAY))} == {"distributor", "query-frontend"}
    assert "bypasses basicAuth" in refusal(having(values, PAST_THE_GATEWAY))
    assert {name for _, name in published(having(values, {"basicAuth": {}}))} == {"gateway"}


@pytest.mark.parametrize(
    "changes",
    [
        {"config.VIVACE_ACCESS_MODES": "tokens"},
        {"defaults.config.VIVACE_ACCESS_MODES": ["tokens", "basic"]},
        {"secretConfig.VIVACE_ACCESS_MODES": {"name": "access", "key": "modes"}},
        {"global.extraEnv": [{"name": "VIVACE_ACCESS_MODES", "value": "tokens"}]},
        {"queryFrontend.config.VIVACE_ACCESS_MODES": "tokens", "ingress.paths.distributor": []},
    ],
)
def test_access_control_counts_wherever_it_is_set(changes: Values) -> None:
    assert ("Ingress", "") in render(having(minimal(ingress={"enabled": True}), changes))


@pytest.mark.parametrize(
    "changes",
    [
        {"config.VIVACE_ACCESS_MODES": "none"},
        {"queryFrontend.config.VIVACE_ACCESS_MODES": "tokens"},
        {"multitenancyEnabled": True, "access.tenantHeaderTrusted": True},
        {"defaults.extraEnvFrom": [{"configMapRef": {"name": "settings"}}]},
        MODES | {"distributor.config.VIVACE_ACCESS_MODES": ""},
        MODES | {"distributor.extraEnv": [{"name": "VIVACE_ACCESS_MODES", "value": "none"}]},
    ],
)
def test_each_published_stage_must_check_callers(changes: Values) -> None:
    assert ("ingress.enabled", "distributor") in published(having(minimal(ingress={"enabled": True}), changes))


def test_udp_has_no_login() -> None:
    udp = {"traces.jaeger": {"thriftCompact": {"enabled": True}, "udpTenant": "single-tenant"}}
    values = having(minimal(), MODES | udp | PAST_THE_GATEWAY)
    assert published(values) == {("traces.jaeger.thriftCompact.enabled", "distributor")}


def test_the_node_is_outside() -> None:
    assert {name for _, name in published(minimal(querier={"extraContainers": ON_HOST}))} == {"querier"}
    for key, value in {"hostNetwork": True, "service.externalIPs": ["192.0.2.1"]}.items():
        assert "not allowed" in refusal(having(minimal(), {f"queryFrontend.{key}": value}))


@pytest.mark.parametrize(
    "objects",
    [
        [extra("Ingress", defaultBackend={"service": {"name": FRONTEND}})],
        [extra("TCPRoute", rules=[{"backendRefs": [{"name": FRONTEND}]}])],
        [extra("Route", to={"name": FRONTEND})],
        [extra("VirtualService", gateways=["edge"], http=[{"route": [{"destination": {"host": f"{FRONTEND}.a"}}]}])],
        [extra("Service", type="LoadBalancer", selector=ALL_PODS)],
        [extra("Service", externalIPs=["192.0.2.1"], selector=ALL_PODS)],
        [extra("Service", selector=ALL_PODS), extra("TLSRoute", rules=[{"backendRefs": [{"name": "service"}]}])],
        [f"kind: ConfigMap\n---\nkind: Route\nmetadata: {{name: a}}\nspec:\n  to:\n    name: {FRONTEND}"],
    ],
)
def test_extra_objects_count(objects: list[object]) -> None:
    for mode in (minimal(), ONE):
        assert {"query-frontend", "standalone"} & {name for _, name in published(mode | {"extraObjects": objects})}


def test_extra_objects_that_publish_something_else_do_not() -> None:
    objects = [
        extra("Service", type="LoadBalancer", selector={"app": "other"}),
        extra("Ingress", defaultBackend={"service": {"name": "service"}}),
        extra("VirtualService", hosts=[FRONTEND]),
    ]
    assert ("Ingress", "ingress") in render(minimal(extraObjects=objects))


@pytest.mark.parametrize("name, address", [("production", "0.0.0.0"), ("standalone", "0.0.0.0"), ("ipv6", "::")])
def test_each_pod_with_settings_names_its_address_and_takes_any_host_name(name: str, address: str) -> None:
    found = [variables(pod) for pod in pods(render(example(name))).values()]
    stages = [settings for settings in found if "VIVACE_LOG_LEVEL" in settings]
    assert {(settings["VIVACE_LISTEN_IP"], settings["VIVACE_ALLOWED_HOSTS"]) for settings in stages} == {(address, "*")}


@pytest.mark.parametrize("hosts, expected", [("traces.example.com", "traces.example.com"), ("", None)])
def test_the_user_may_name_the_hosts(hosts: str, expected: str | None) -> None:
    pod = pods(render(minimal(config={"VIVACE_ALLOWED_HOSTS": hosts})))["Deployment", "query-frontend"]
    assert variables(pod).get("VIVACE_ALLOWED_HOSTS") == expected
