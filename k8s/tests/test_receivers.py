"""Zipkin, Jaeger and external topics come in as in tempo-distributed; Jaeger's API and agents are reached."""

import re

import pytest
import yaml

from chart import BEHIND_A_PROXY, container, example, minimal, pods, refusal, render, variables
from trees import notes

ON = {"enabled": True}
LISTEN = "VIVACE_DISTRIBUTOR_ZIPKIN_LISTEN"
TOPICS = "VIVACE_DISTRIBUTOR_TOPICS"
# Ports of the Service: number, protocol and setting.
PORTS = {
    "distributor-zipkin": (9411, "TCP", "ZIPKIN"),
    "grpc-distributor-jaeger": (14250, "TCP", "JAEGER_GRPC"),
    "distributor-jaeger-thrift-http": (14268, "TCP", "JAEGER_HTTP"),
    "distributor-jaeger-thrift-compact": (6831, "UDP", "JAEGER_COMPACT"),
    "distributor-jaeger-thrift-binary": (6832, "UDP", "JAEGER_BINARY"),
    "distributor-jaeger-sampling": (5778, "TCP", "JAEGER_SAMPLING"),
}
# Where a path must lead.
PATHS = {
    "/v1/traces": ("distributor", 4318),
    "/api/v1/spans": ("distributor", 9411),
    "/api/v2/spans": ("distributor", 9411),
    "/api/traces": ("distributor", 14268),
    "/api/sampling": ("distributor", 14268),
    "/sampling": ("distributor", 5778),
    "/api/traces/5b8e": ("query-frontend", 3200),
    "/api/v2/traces/5b8e": ("query-frontend", 3200),
    "/jaeger/api/traces": ("query-frontend", 3200),
    "/jaeger/api/v3/services": ("query-frontend", 3200),
    "/jaeger/search": ("query-frontend", 3200),
    "/api/mcp": ("query-frontend", 3200),
    "/api/llm/sessions": ("query-frontend", 3200),
}
# Path, whether it is exact, component and port.
Rule = tuple[str, bool, str, int]


def distributor(**values: object) -> dict:
    return variables(pods(render(minimal(**values)))["Deployment", "distributor"])


def zipkin(**config: object) -> dict:
    return {"zipkin": {"enabled": True, "receiverConfig": config}}


def ingress(values: dict, name: str = "") -> list[Rule]:
    paths = render(values)["Ingress", name]["spec"]["rules"][0]["http"]["paths"]
    services = [path["backend"]["service"] for path in paths]
    return [
        (path["path"], path["pathType"] == "Exact", service["name"].removeprefix("x-vivace-"), service["port"]["number"])
        for path, service in zip(paths, services)
    ]


def route(values: dict) -> list[Rule]:
    rules = render(values)["HTTPRoute", ""]["spec"]["rules"]
    assert len(rules) <= 16, "the Gateway API allows no more"
    return [
        (match["path"]["value"], match["path"]["type"] == "Exact", backend["name"].removeprefix("x-vivace-"), backend["port"])
        for rule in rules
        for match in rule["matches"]
        for backend in rule["backendRefs"]
    ]


def nginx(values: dict) -> str:
    return render({**values, "gateway": ON})["ConfigMap", "gateway"]["data"]["nginx.conf"]


def gateway(values: dict) -> list[Rule]:
    found = re.findall(r"location (= )?(\S+) \{\s+proxy_pass http://x-vivace-([\w-]+)\S*:(\d+);", nginx(values))
    return [(path, bool(exact), component, int(port)) for exact, path, component, port in found]


def reached(rules: list[Rule], path: str) -> tuple[str, int] | None:
    """The longest rule that matches wins, and of those the exact one."""
    matching = [rule for rule in rules if path == rule[0] or not rule[1] and path.startswith(f"{rule[0]}/")]
    return max(matching, key=lambda rule: (len(rule[0]), rule[1]))[2:] if matching else None


def test_they_are_off_by_default() -> None:
    assert not re.search("zipkin|jaeger|mcp|llm|UDP|DISTRIBUTOR_TOPICS", str(render(minimal())), re.IGNORECASE)
    # As the values of tempo-distributed have them, and as `helm upgrade --reuse-values` has none.
    off = {"enabled": False, "receiverConfig": {"tls": {"cert_file": "a"}}}
    assert render(minimal(traces={"zipkin": off, "jaeger": {"grpc": off}, "kafka": {}})) == render(minimal())
    assert render(minimal(traces=None, llm=None, queryFrontend={"mcp_server": None})) == render(minimal())


def test_setting_pod_services_and_policy_agree_on_each_port() -> None:
    objects = render(example("receivers"))
    pod = pods(objects)["Deployment", "distributor"]
    listening = {port["name"]: (port["containerPort"], port.get("protocol", "TCP")) for port in container(pod)["ports"]}
    assert all(len(name) <= 15 for name in listening), "Kubernetes allows no longer names"
    clients = objects["NetworkPolicy", "distributor"]["spec"]["ingress"][1]
    assert clients["from"] == example("receivers")["networkPolicy"]["clients"]
    allowed = {(port["port"], port.get("protocol", "TCP")) for port in clients["ports"]}
    for service in ("distributor", "distributor-discovery"):
        ports = {port["name"]: port for port in objects["Service", service]["spec"]["ports"]}
        for name, (number, protocol, setting) in PORTS.items():
            port = ports[name]
            assert (port["port"], port.get("protocol", "TCP")) == listening[port["targetPort"]] == (number, protocol)
            assert port.get("appProtocol") == ("grpc" if number == 14250 else None)
            assert (port["targetPort"], protocol) in allowed
            assert variables(pod)[f"VIVACE_DISTRIBUTOR_{setting}_LISTEN"] == f"0.0.0.0:{number}"


def test_only_the_stage_that_is_concerned_restarts() -> None:
    def restarted(before: dict, after: dict) -> list[str]:
        old, new = pods(render(minimal(**before))), pods(render(minimal(**after)))
        return [name for kind, name in old if old[kind, name] != new[kind, name]]

    assert restarted({}, {"traces": example("receivers")["traces"]}) == ["distributor"]
    assert restarted({}, {"queryFrontend": {"mcp_server": ON}}) == ["query-frontend"]
    assert restarted({"llm": {"file": "a: 1"}}, {"llm": {"file": "a: 2"}}) == ["query-frontend"]


@pytest.mark.parametrize(
    ("endpoint", "listen"),
    [("", "0.0.0.0:9411"), (":9412", "0.0.0.0:9412"), ("${env:POD_IP}:9411", "0.0.0.0:9411"), ("[::]:80", "[::]:80")],
)
def test_endpoints_as_people_write_them(endpoint: str, listen: str) -> None:
    assert distributor(traces=zipkin(endpoint=endpoint))[LISTEN] == listen


def test_another_port_holds_everywhere() -> None:
    values = {**example("receivers"), "traces": zipkin(endpoint="0.0.0.0:9412")}
    values["defaults"] = {"service": {"ipFamilies": ["IPv6"]}}
    objects = render(values)
    assert variables(pods(objects)["Deployment", "distributor"])[LISTEN] == "[::]:9412"
    assert objects["Service", "distributor"]["spec"]["ports"][-1]["port"] == 9412
    assert {reached(way(values), "/api/v2/spans") for way in (ingress, route, gateway)} == {("distributor", 9412)}


@pytest.mark.parametrize(
    ("traces", "text"),
    [
        (zipkin(endpoint="localhost:9411"), "Services do not reach localhost. Write 0.0.0.0:9411"),
        (zipkin(endpoint="0.0.0.0"), "endpoint"),
        (zipkin(endpoint=":0"), "traces.zipkin.receiverConfig.endpoint needs a port from 1 to 65535"),
        (zipkin(endpoint=":4318"), "traces.zipkin has the port 4318, which is that of OTLP"),
        ({**zipkin(endpoint=":14268"), "jaeger": {"thriftHttp": ON}}, "which is that of traces.jaeger.thriftHttp"),
        (zipkin(tls={"cert_file": "a"}), "traces.zipkin.receiverConfig.tls would not protect the port"),
        ({"jaeger": {"thriftHTTP": ON}}, "thriftHTTP"),
        ({"kafka": {"encoding": "avro"}}, "zipkin_json"),
        ({"kafka": {"topic": "^spans-.*"}}, "Name each topic in traces.kafka.traces.topics"),
    ],
)
def test_what_cannot_work_is_refused(traces: dict, text: str) -> None:
    assert text in refusal(minimal(traces=traces))


def test_udp_needs_a_tenant_if_there_are_several() -> None:
    values = {**example("receivers"), "traces": {"jaeger": {"thriftCompact": ON}}}
    assert "thriftCompact.enabled with multitenancyEnabled needs traces.jaeger.udpTenant" in refusal(values)
    tenant = "VIVACE_DISTRIBUTOR_JAEGER_UDP_TENANT"
    for own in ({"config": {tenant: "legacy"}}, {"extraEnv": [{"name": tenant, "value": "legacy"}]}):
        assert variables(pods(render({**values, "distributor": own}))["Deployment", "distributor"])[tenant] == "legacy"
    assert tenant not in distributor(traces=values["traces"])


def test_udp_goes_around_access_control_only_on_request() -> None:
    jaeger = {"thriftBinary": ON}
    for config in ({"VIVACE_ACCESS_MODES": ["tokens"]}, {"VIVACE_TLS_CERTIFICATE_FILE": "/tls.crt"}):
        assert "udpTenant: single-tenant" in refusal(minimal(traces={"jaeger": jaeger}, config=config))
    render(minimal(traces={"jaeger": jaeger}, config={"VIVACE_ACCESS_MODES": "none"}))
    allowed = minimal(traces={"jaeger": jaeger | {"udpTenant": "single-tenant"}}, config={"VIVACE_ACCESS_MODES": "tokens"})
    assert "UDP has no credentials" in notes(allowed)


@pytest.mark.parametrize(
    ("kafka", "settings"),
    [
        ({"protocol_version": "2.0.0"}, {"": "otlp_spans"}),
        ({"topic": "a", "encoding": "zipkin_json", "brokers": "k:1"}, {"": "a=zipkin_json", "_BROKERS": "k:1"}),
        ({"topic": "old", "traces": {"topic": "a", "encoding": "otlp_json"}}, {"": "a=otlp_json"}),
        ({"traces": {"topics": ["a", "b=otlp_json"], "encoding": "jaeger_proto"}}, {"": "a=jaeger_proto,b=otlp_json"}),
        (
            {"brokers": ["k:1", "k:2"], "group_id": "g", "tenant": "t"},
            {"": "otlp_spans", "_BROKERS": "k:1,k:2", "_GROUP": "g", "_TENANT": "t"},
        ),
    ],
)
def test_topics_as_old_and_new_collectors_name_them(kafka: dict, settings: dict) -> None:
    found = distributor(traces={"kafka": kafka}).items()
    assert {name.removeprefix(TOPICS): value for name, value in found if name.startswith(TOPICS)} == settings


@pytest.mark.parametrize("way", [ingress, route, gateway])
def test_each_path_leads_to_its_port(way) -> None:
    rules = way(example("receivers"))
    assert {path: reached(rules, path) for path in PATHS} == PATHS
    assert len({rule[:2] for rule in rules}) == len(rules)
    without = way({**example("receivers"), "traces": {}})
    assert [rule[0] for rule in without if rule[2] == "distributor"] == ["/v1/traces"]


def test_each_grpc_service_leads_to_its_port() -> None:
    values = example("receivers")
    rules = render(values)["GRPCRoute", ""]["spec"]["rules"]
    routed = {rule["matches"][0]["method"]["service"]: rule["backendRefs"][0]["port"] for rule in rules}
    for service, component, port in (
        ("jaeger.api_v2.CollectorService", "distributor", 14250),
        ("jaeger.api_v2.SamplingManager", "distributor", 14250),
        ("jaeger.api_v3.QueryService", "query-frontend", 9095),
    ):
        assert routed[service] == port
        assert reached(ingress(values, "grpc"), f"/{service}/Method") == (component, port)
        assert re.search(rf"location /{service}/ \{{\s+grpc_pass grpc://x-vivace-{component}\.\S+:{port};", nginx(values))


def test_the_gateway_takes_spans_where_that_of_tempo_does() -> None:
    values = {**example("receivers"), "gateway": ON}
    for alias, path in (("/zipkin/spans", "/api/v2/spans"), ("/jaeger/api/traces", "/api/traces")):
        posted = rf"location = {alias} \{{\s+if \(\$request_method = POST\) \{{\s+rewrite \^ {path} last;\s+\}}"
        assert re.search(rf"{posted}[^}}]+proxy_pass http://x-vivace-query-frontend", nginx(values))
        assert reached(ingress(values), alias) == reached(route(values), alias) == ("gateway", 80)
    assert {rule[2] for rule in ingress(values) + route(values) + ingress(values, "grpc")} == {"gateway"}


def test_paths_of_ones_own_in_the_ingress() -> None:
    def rules(paths: dict) -> list[Rule]:
        return ingress({**example("receivers"), "ingress": {"enabled": True, "page": False, "paths": paths}})

    assert {rule[2] for rule in rules({"distributor": []})} == {"query-frontend"}, "it is for queries only"
    listed = rules(
        {
            "distributor": [{"path": "/v1/traces"}, {"path": "/api/traces", "port": 14268}, {"path": "/api/v2/spans"}],
            "query-frontend": [{"path": "/api"}, {"path": "/jaeger/api"}],
        }
    )
    assert {path: reached(listed, path) for path in PATHS} == PATHS and len(listed) == 9
    moved = rules({"query-frontend": [{"path": "/tempo/api"}]})
    assert reached(moved, "/tempo/jaeger/api/services") and not reached(moved, "/jaeger/api/services")


def test_a_jaeger_on_the_same_host_keeps_its_path() -> None:
    values = {**example("receivers"), "gateway": ON}
    values["ingress"]["jaeger"] = values["route"]["jaeger"] = False
    assert [rule for rule in ingress(values) + route(values) if rule[0].startswith("/jaeger")] == []


def test_the_query_frontend_has_mcp_and_the_file_for_llm_traces() -> None:
    def mounted(objects: dict) -> str:
        pod = pods(objects)["Deployment", "query-frontend"]
        folders = {mount["mountPath"]: mount["name"] for mount in container(pod)["volumeMounts"]}
        volume = folders[variables(pod)["VIVACE_QUERY_FRONTEND_LLM_FILE"].removesuffix("/llm.yaml")]
        return next(found["configMap"]["name"] for found in pod["spec"]["volumes"] if found["name"] == volume)

    file = example("receivers")["llm"]["file"]
    for objects in (render(example("receivers")), render(minimal(llm={"file": yaml.safe_dump(file)}))):
        assert mounted(objects) == objects["ConfigMap", "llm"]["metadata"]["name"]
        assert yaml.safe_load(objects["ConfigMap", "llm"]["data"]["llm.yaml"]) == file
    existing = render(minimal(llm={"existingConfigMap": "prices"}))
    assert mounted(existing) == "prices" and ("ConfigMap", "llm") not in existing
    assert "Remove one" in refusal(minimal(llm={"file": file, "existingConfigMap": "prices"}))
    frontend = variables(pods(render(example("receivers")))["Deployment", "query-frontend"])
    assert frontend["VIVACE_QUERY_FRONTEND_MCP_ENABLED"] == "true"


def test_notes_say_where_to_send_and_what_has_no_effect() -> None:
    host = "x-vivace-{}.tracing.svc.cluster.local"
    direct, proxied = notes(example("receivers")), notes({**example("receivers"), "gateway": ON})
    for end in (":9411/api/v2/spans", ":14250", ":14268/api/traces", ":6831", ":6832", ":5778/sampling"):
        assert f"{host.format('distributor')}{end}\n" in direct
    for end in ("/jaeger", "/api/mcp"):
        assert f"{host.format('query-frontend')}:3200{end}\n" in direct and f"{host.format('gateway')}{end}\n" in proxied
    assert f"{host.format('gateway')}/api/v2/spans\n" in proxied and f"{host.format('distributor')}:6831\n" in proxied
    assert "still reads in the group vivace-edge" in direct and "are skipped" not in direct
    assert "are skipped" in notes({**example("receivers"), "traces": {"kafka": {"topic": "spans"}}})

    traces = {**zipkin(parse_string_tags=True), "jaeger": {"thriftBinary": ON}, "kafka": {"client_id": "a"}}
    said = notes(BEHIND_A_PROXY | minimal(traces=traces, distributor={"service": {"type": "LoadBalancer"}}))
    for text in ("receiverConfig.parse_string_tags has no effect", "kafka.client_id has no effect", "TCP and UDP ports"):
        assert text in said
