"""gRPC and HTTP both get through a Gateway, and large batches through an Ingress."""

import pytest

from chart import BEHIND_A_PROXY, minimal, refusal, render
from trees import Values, having

ROUTE = BEHIND_A_PROXY | minimal(route={"enabled": True, "parentRefs": [{"name": "public"}], "hostnames": ["traces.example.com"]})


def routes(values: Values) -> dict[tuple[str, str], Values]:
    return {name: thing["spec"] for name, thing in render(values).items() if name[0].endswith("Route")}


def test_on_one_host_name_grpc_comes_by_an_http_route() -> None:
    found = routes(ROUTE)
    assert sorted(found) == [("HTTPRoute", ""), ("HTTPRoute", "grpc")]
    for rule in found["HTTPRoute", "grpc"]["rules"]:
        [backend] = rule["backendRefs"]
        ports = render(ROUTE)["Service", backend["name"].removeprefix("x-vivace-")]["spec"]["ports"]
        assert {port["port"]: port.get("appProtocol") for port in ports}[backend["port"]] == "kubernetes.io/h2c"
    assert list(routes(having(ROUTE, {"route.grpc.enabled": False}))) == [("HTTPRoute", "")]


@pytest.mark.parametrize("own", [{"hostnames": ["otlp.example.com"]}, {"parentRefs": [{"name": "inner"}]}])
def test_with_a_place_of_its_own_it_has_a_grpc_route(own: Values) -> None:
    found = routes(having(ROUTE, {"route.grpc": own}))
    assert sorted(found) == [("GRPCRoute", ""), ("HTTPRoute", "")] and own.items() <= found["GRPCRoute", ""].items()


@pytest.mark.parametrize(
    ("http", "grpc"), [(["a.example.com"], "a.example.com"), (["*.example.com"], "a.example.com"), ([], "a")]
)
def test_routes_that_exclude_each_other_are_refused(http: list[str], grpc: str) -> None:
    assert "may accept only one" in refusal(having(ROUTE, {"route.hostnames": http, "route.grpc.hostnames": [grpc]}))


def test_nothing_leads_to_what_is_not_deployed() -> None:
    """nginx would not start."""
    assert "distributor." not in str(render(minimal(distributor={"enabled": False}, gateway={"enabled": True})))


def test_ingress_nginx_takes_the_largest_batch() -> None:
    objects = render(BEHIND_A_PROXY | minimal(ingress={"enabled": True, "annotations": {"a": "b"}, "grpc": {"enabled": True}}))
    for name in ("", "grpc"):
        annotations = objects["Ingress", name]["metadata"]["annotations"]
        assert annotations["nginx.ingress.kubernetes.io/proxy-body-size"] == "64m" and annotations["a"] == "b"
