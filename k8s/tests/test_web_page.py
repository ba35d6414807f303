"""Every ingress leads to the web page, and none to pages for operators."""

import re

import pytest

from chart import BEHIND_A_PROXY, CHART, example, helm, minimal, pods, render, variables

VIEWS = ["/", "/incident", "/service", "/dependency", "/explain", "/search", "/trace/5b8e", "/compare", "/services"]
VIEWS += ["/checkup", "/saved", "/status", "/login"]
PAGE = [*VIEWS, "/assets/a.js", "/api/search"]
OPERATORS = ["/metrics", "/ready", "/status/config", "/status/version", "/usage_metrics"]
ENABLED = "VIVACE_QUERY_FRONTEND_STATUS_ENABLED"
INGRESS = {"enabled": True, "hosts": ["traces.example.com"]}


def proxied(**values):
    return minimal(**values) | BEHIND_A_PROXY


def ingress(objects):
    """The rules: path, whether it is exact, and Service."""
    paths = objects["Ingress", ""]["spec"]["rules"][0]["http"]["paths"]
    return [(path["path"], path["pathType"] == "Exact", path["backend"]["service"]["name"]) for path in paths]


def route(objects):
    rules = objects["HTTPRoute", ""]["spec"]["rules"]
    assert len(rules) <= 16, "the Gateway API allows no more"
    paths = [(match["path"], rule["backendRefs"][0]) for rule in rules for match in rule["matches"]]
    return [(path["value"], path["type"] == "Exact", backend["name"]) for path, backend in paths]


def gateway(objects):
    text = objects["ConfigMap", "gateway"]["data"]["nginx.conf"]
    assert "proxy_buffering off;" in text
    found = re.findall(r"location (= )?(\S+) \{\s+proxy_pass http://([\w-]+)", text)
    return [(path, bool(exact), service) for exact, path, service in found]


def reached(rules, path):
    """The Services of all rules that match."""
    return [service for start, exact, service in rules if path == start or not exact and path.startswith(start)]


def frontend(objects):
    return variables(pods(objects)["Deployment", "query-frontend"])


@pytest.mark.parametrize("way", [ingress, route, gateway])
def test_one_rule_leads_to_each_view_and_none_to_operators(way):
    values = example("production")
    if way is not gateway:
        values["gateway"], values["basicAuth"] = {"enabled": False}, {}
        values["access"]["checkedByProxy"] = True
    rules = way(render(values))
    assert {path: reached(rules, path) for path in PAGE} == dict.fromkeys(PAGE, ["x-vivace-query-frontend"])
    assert reached(rules, "/v1/traces") == ["x-vivace-distributor"]
    assert [path for path in OPERATORS if reached(rules, path)] == []


def test_the_page_moves_with_the_api_or_is_left_out():
    moved = ingress(render(proxied(ingress={**INGRESS, "paths": {"query-frontend": [{"path": "/tempo/api"}]}})))
    assert all(reached(moved, f"/tempo{path}") and not reached(moved, path) for path in PAGE)
    without = ingress(render(proxied(ingress={**INGRESS, "page": False})))
    assert [path for path in PAGE if reached(without, path)] == ["/api/search"]
    without = route(render(proxied(route={"enabled": True, "parentRefs": [{"name": "edge"}], "page": False})))
    assert [path for path in PAGE if reached(without, path)] == ["/api/search"]


@pytest.mark.parametrize(
    ("values", "enabled"),
    [
        ({}, None),
        ({"ingress": INGRESS}, "false"),
        ({"queryFrontend": {"service": {"type": "LoadBalancer"}}, "config": {"VIVACE_ACCESS_MODES": "none"}}, "false"),
        ({"ingress": INGRESS, "config": {"VIVACE_ACCESS_MODES": ["tokens"]}}, None),
        ({"gateway": {"enabled": True}, "queryFrontend": {"config": {ENABLED: True}}}, "true"),
    ],
)
def test_the_status_is_not_open_to_the_outside(values, enabled):
    assert frontend(render(proxied(**values))).get(ENABLED) == enabled


def test_the_status_reads_all_pods_of_all_stages_and_the_prober():
    objects = render({**example("production"), "fullnameOverride": "n" * 40})
    services = {thing["metadata"]["name"]: thing["spec"] for (kind, _), thing in objects.items() if kind == "Service"}
    listed = variables(pods(objects)["Deployment", f"{'n' * 40}-query-frontend"])["VIVACE_QUERY_FRONTEND_STATUS_SOURCES"]
    read = []
    for source in listed.split(","):
        name = re.fullmatch(r"(?:http://)?([\w-]{1,63})\.tracing\.svc\.cluster\.local:320[01]", source)[1]
        assert services[name]["clusterIP"] == "None"
        read.append(services[name]["selector"]["app.kubernetes.io/component"])
    assert read == ["compactor", "distributor", "ingester", "metrics-generator", "prober", "querier", "query-frontend"]
    scraped = [str(spec["selector"]) for spec in services.values() if "http-metrics" in str(spec["ports"])]
    assert len(scraped) == len(set(scraped)), "a ServiceMonitor would read a pod twice"


@pytest.mark.parametrize(
    ("config", "url"),
    [
        ({}, None),
        ({"VIVACE_INCIDENTS_WEBHOOK_URL": "http://hook"}, "http://traces.example.com/"),
        ({"VIVACE_INCIDENTS_WEBHOOK_URL": "http://hook", "VIVACE_INCIDENTS_PAGE_URL": "http://own"}, "http://own"),
    ],
)
def test_messages_about_incidents_link_to_the_ingress(config: dict[str, str], url: str | None) -> None:
    assert frontend(render(proxied(ingress=INGRESS, config=config))).get("VIVACE_INCIDENTS_PAGE_URL") == url


def test_notes_say_how_to_open_the_page():
    def notes(**values):
        return helm("install", "x", CHART, "--dry-run=client", values=proxied(**values)).stdout.split("NOTES:")[1]

    inside, outside = notes(), notes(ingress=INGRESS)
    assert "service/x-vivace-query-frontend 3200\nGrafana" in inside and ENABLED not in inside
    assert " http://traces.example.com/\nGrafana" in outside and ENABLED in outside
