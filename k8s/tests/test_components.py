"""What each component's objects must be like, and what charts for traces are known to get wrong."""

import shutil

import pytest
import yaml

from chart import CHART, container, example, helm, minimal, pods, render, variables

STAGES = ["compactor", "distributor", "ingester", "querier", "query-frontend"]


def deployment(name, **values):
    return render(minimal(**values))["Deployment", name]


def test_every_stage_is_there_and_nothing_has_a_volume_claim():
    objects = render(minimal())
    assert sorted(name for kind, name in objects if kind == "Deployment") == sorted([*STAGES, "prober"])
    everything = render(example("production"))
    assert ("Deployment", "metrics-generator") in everything and ("Deployment", "gateway") in everything
    for kind in ("PersistentVolumeClaim", "StatefulSet"):
        assert [name for found, name in everything if found == kind] == (["memcached"] if kind == "StatefulSet" else [])
    assert "volumeClaimTemplates" not in everything["StatefulSet", "memcached"]["spec"]


def test_liveness_does_not_depend_on_others():
    for name in STAGES:
        main = container(deployment(name)["spec"]["template"])
        assert main["livenessProbe"]["httpGet"]["path"] == "/live"
        assert main["startupProbe"]["httpGet"]["path"] == "/live"
        assert main["readinessProbe"]["httpGet"]["path"] == "/ready"


def test_probes_ask_ports_that_there_are():
    for (_, name), pod in pods(render(example("production"))).items():
        main = container(pod)
        ports = {port["name"] for port in main.get("ports", [])}
        for kind in ("livenessProbe", "readinessProbe", "startupProbe"):
            probe = main.get(kind, {})
            handlers = [probe[handler]["port"] for handler in ("httpGet", "tcpSocket") if handler in probe]
            assert len(handlers) == (1 if ports else 0) and set(handlers) <= ports, name


def test_only_stages_have_the_credentials():
    for (_, name), pod in pods(render(example("production"))).items():
        has = "VIVACE_KAFKA_SASL_PASSWORD" in variables(pod)
        assert has == (name not in ("memcached", "gateway", "probe", "prober", "test")), name


@pytest.mark.parametrize("name", ["production", "operators"])
def test_pods_keep_the_restricted_standard(name):
    for (_, pod), template in pods(render(example(name))).items():
        spec = template["spec"]
        assert spec["securityContext"]["runAsNonRoot"] is True, pod
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, pod
        assert spec["automountServiceAccountToken"] is False, pod
        for main in spec["containers"]:
            assert main["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }, pod
        allowed = {"configMap", "emptyDir", "secret"}
        assert all(set(volume) - {"name"} <= allowed for volume in spec.get("volumes", [])), pod


def test_service_links_are_off():
    """Kubernetes would set VIVACE_… variables for the Services of the release."""
    for name in ("production", "operators"):
        assert all(pod["spec"]["enableServiceLinks"] is False for pod in pods(render(example(name))).values())


def test_openshift_can_choose_the_user():
    context = pods(render(example("ipv6")))["Deployment", "ingester"]["spec"]["securityContext"]
    assert context == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}


@pytest.mark.parametrize(
    "values, expected",
    [
        ({}, {}),
        ({"defaults": {"podSecurityContext": {"runAsUser": None}}}, {}),
        ({"defaults": {"podSecurityContext": {"runAsUser": 7}}}, {"runAsUser": 7, "runAsGroup": 10001, "fsGroup": 10001}),
        ({"ingester": {"podSecurityContext": {"runAsUser": 10001}}}, {"runAsUser": 10001}),
    ],
)
def test_openshift_chooses_the_user_unless_the_values_do(values, expected):
    options = ("--api-versions=security.openshift.io/v1", "--show-only=templates/workloads.yaml")
    done = helm("template", "x", CHART, *options, values=minimal(**values))
    assert done.returncode == 0, done.stderr

    workloads = {thing["metadata"]["name"]: thing for thing in yaml.safe_load_all(done.stdout)}
    context = workloads["x-vivace-ingester"]["spec"]["template"]["spec"]["securityContext"]
    assert context == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}} | expected


def test_a_change_restarts_only_the_stages_that_it_concerns():
    def restarted(**values):
        before, after = pods(render(minimal())), pods(render(minimal(**values)))
        return sorted(
            name for (kind, name) in before if kind == "Deployment" and before[kind, name] != after[kind, name]
        )

    assert restarted(querier={"config": {"VIVACE_QUERIER_JOBS_MAX": 4}}) == ["querier"]
    assert restarted(retention="30d") == ["compactor", "distributor"]
    assert restarted(queries={"timeout": "1m"}) == ["query-frontend"]
    assert restarted(config={"VIVACE_BLOCK_ZSTD_LEVEL": 3}) == STAGES
    # Processes read these again by themselves.
    assert restarted(overrides={"defaults": {"shard_size": 2}}) == []
    assert restarted(per_tenant_overrides={"shop": {"shard_size": 2}}) == []


def test_a_new_version_of_the_chart_restarts_nothing(tmp_path):
    newer = tmp_path / "vivace"
    shutil.copytree(CHART, newer)
    description = (newer / "Chart.yaml").read_text()
    (newer / "Chart.yaml").write_text(description.replace("\nversion: ", "\nversion: 9"))
    old, new = render(minimal()), render(minimal(), chart=newer)
    for stage in STAGES:
        old_stage, new_stage = old["Deployment", stage], new["Deployment", stage]
        assert old_stage["metadata"] != new_stage["metadata"] and old_stage["spec"] == new_stage["spec"]


def test_overrides_are_mounted_as_a_folder():
    """Files that are mounted by `subPath` never change."""
    for pod in pods(render(example("production"))).values():
        assert not any("subPath" in mount for mount in container(pod).get("volumeMounts", []))
    pod = deployment("ingester")["spec"]["template"]
    assert {"name": "overrides", "mountPath": "/etc/vivace/overrides", "readOnly": True} in container(pod)[
        "volumeMounts"
    ]


def test_selectors_never_change():
    allowed = {"app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/component"}
    for (kind, _), thing in render(example("production")).items():
        if kind in ("Deployment", "StatefulSet"):
            assert set(thing["spec"]["selector"]["matchLabels"]) == allowed


def test_the_most_specific_value_wins():
    values = minimal(
        **{"global": {"priorityClassName": "g", "image": {"registry": "g"}, "podLabels": {"a": "g"}}},
        image={"registry": "all", "tag": "1"},
        defaults={
            "priorityClassName": "d",
            "replicas": 2,
            "podLabels": {"a": "d", "b": "d"},
            "tolerations": [{"key": "x"}],
        },
        querier={
            "priorityClassName": "q",
            "replicas": 0,
            "image": {"registry": "own"},
            "podLabels": {"a": "q"},
            "tolerations": [],
        },
        ingester={"image": {"tag": "2"}},
    )
    objects = render(values)
    querier, ingester = (objects["Deployment", name]["spec"] for name in ("querier", "ingester"))
    assert (querier["replicas"], ingester["replicas"]) == (0, 2)
    querier, ingester = querier["template"], ingester["template"]
    assert querier["spec"]["priorityClassName"] == "q" and ingester["spec"]["priorityClassName"] == "d"
    assert container(querier)["image"] == "own/vivace:1" and container(ingester)["image"] == "all/vivace:2"
    assert "tolerations" not in querier["spec"] and ingester["spec"]["tolerations"] == [{"key": "x"}]
    assert querier["metadata"]["labels"]["a"] == "q" and ingester["metadata"]["labels"]["a"] == "d"
    assert (
        render(minimal(**{"global": {"priorityClassName": "g"}}))["Deployment", "querier"]["spec"]["template"]["spec"][
            "priorityClassName"
        ]
        == "g"
    )


def test_a_digest_pins_all_stages():
    digest = "sha256:" + "0123456789abcdef" * 4
    for (kind, name), pod in pods(render(example("production"))).items():
        if name not in ("memcached", "gateway"):
            assert container(pod)["image"] == f"registry.example.com/tracing/vivace@{digest}", (kind, name)


def test_extras_reach_every_component():
    extra = {
        "extraEnv": [{"name": "A", "value": "b"}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "extraContainers": [{"name": "beside", "image": "x"}],
    }
    values = minimal(defaults=extra, memcached={"enabled": True}, gateway={"enabled": True})
    for name, pod in pods(render(values)).items():
        assert variables(pod)["A"] == "b", name
        assert {"name": "more", "mountPath": "/more"} in container(pod)["volumeMounts"], name
        assert len(pod["spec"]["containers"]) == 2, name


def test_variables_are_unique_and_the_users_win():
    """Server-side apply refuses a list with a name twice."""
    values = example("production")
    values["global"] = {"extraEnv": [{"name": "A", "value": "g"}, {"name": "VIVACE_LOG_LEVEL", "value": "debug"}]}
    values["ingester"]["extraEnv"] = [{"name": "A", "value": "i"}]
    for pod in pods(render(values)).values():
        names = [entry["name"] for entry in container(pod).get("env", [])]
        assert len(names) == len(set(names))
    ingester = variables(pods(render(values))["Deployment", "ingester"])
    assert (ingester["A"], ingester["VIVACE_LOG_LEVEL"]) == ("i", "debug")


def test_disruption_budgets_go_by_the_fewest_pods():
    budgets = {name for kind, name in render(example("production")) if kind == "PodDisruptionBudget"}
    assert {"distributor", "ingester", "querier"} <= budgets and "metrics-generator" not in budgets
    assert not [name for kind, name in render(minimal()) if kind == "PodDisruptionBudget"]


def test_memcached_uses_the_memory_that_it_has():
    objects = render(minimal(memcached={"enabled": True, "replicas": 2}))
    assert "-m 560" in container(objects["StatefulSet", "memcached"]["spec"]["template"])["args"]
    servers = variables(objects["Deployment", "querier"]["spec"]["template"])["VIVACE_CACHE_MEMCACHED_SERVERS"]
    host = "x-vivace-memcached.tracing.svc.cluster.local:11211"
    assert servers == f"x-vivace-memcached-0.{host},x-vivace-memcached-1.{host}"


def test_otlp_over_grpc_is_reachable_from_outside():
    values = example("production")
    values["gateway"], values["basicAuth"] = {"enabled": False}, {}
    values["access"]["checkedByProxy"] = True
    objects = render(values)
    rules = objects["GRPCRoute", ""]["spec"]["rules"]
    assert rules[0]["backendRefs"] == [{"name": "x-vivace-distributor", "port": 4317}]
    ingress = objects["Ingress", "grpc"]
    assert ingress["metadata"]["annotations"]["nginx.ingress.kubernetes.io/backend-protocol"] == "GRPC"
    path = ingress["spec"]["rules"][0]["http"]["paths"][0]
    assert path["path"] == "/opentelemetry.proto.collector.trace.v1.TraceService"
    assert path["backend"]["service"] == {"name": "x-vivace-distributor", "port": {"number": 4317}}


def test_the_status_of_services_is_reachable_wherever_the_api_is():
    objects = render(example("production"))
    ingress = [path["path"] for path in objects["Ingress", ""]["spec"]["rules"][0]["http"]["paths"]]
    route = [rule["matches"][0]["path"]["value"] for rule in objects["HTTPRoute", ""]["spec"]["rules"]]
    assert "/status/services" in ingress and "/status/services" in route
    assert "location /status/services {" in objects["ConfigMap", "gateway"]["data"]["nginx.conf"]


def test_nothing_leads_around_the_authentication_of_the_gateway():
    objects = render(example("production"))
    backends = [
        path["backend"]["service"]["name"]
        for (kind, _), thing in objects.items()
        if kind == "Ingress"
        for rule in thing["spec"]["rules"]
        for path in rule["http"]["paths"]
    ]
    for kind in ("HTTPRoute", "GRPCRoute"):
        backends += [backend["name"] for rule in objects[kind, ""]["spec"]["rules"] for backend in rule["backendRefs"]]
    assert set(backends) == {"x-vivace-gateway"}
    assert "auth_basic_user_file" in objects["ConfigMap", "gateway"]["data"]["nginx.conf"]


def test_references_to_services_and_ports_exist():
    """Also those of headless Services, which a StatefulSet names."""
    for name in ("minimal", "production", "operators", "ipv6", "receivers"):
        objects = render(example(name))
        names = {thing["metadata"]["name"] for (kind, _), thing in objects.items() if kind == "Service"}
        for (kind, _), thing in objects.items():
            if kind == "StatefulSet":
                assert thing["spec"]["serviceName"] in names
            if kind == "Service":
                ports = {
                    port["name"]
                    for pod in pods(objects).values()
                    if thing["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
                    for port in container(pod).get("ports", [])
                }
                assert {port["targetPort"] for port in thing["spec"]["ports"]} <= ports, thing["metadata"]["name"]
        frontend = variables(pods(objects)["Deployment", "query-frontend"])["VIVACE_QUERY_FRONTEND_QUERIERS"]
        assert frontend.split(".")[0] in names


def test_names_of_services_can_be_those_of_tempo():
    names = {
        thing["metadata"]["name"] for (kind, _), thing in render(example("operators")).items() if kind == "Service"
    }
    assert {"x-tempo-query-frontend", "x-tempo-distributor"} <= names
