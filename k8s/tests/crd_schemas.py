"""Strict schemas of the objects that operators read: those of KEDA and Prometheus from packages, the others by hand."""

import functools

import jsonschema


def _object(**properties):
    return {"type": "object", "additionalProperties": False, "properties": properties}


def _list(items):
    return {"type": "array", "items": items, "minItems": 1}


TEXT = {"type": "string"}
BACKEND = _object(name=TEXT, port={"type": "integer"})
PARENT = _object(name=TEXT, namespace=TEXT, sectionName=TEXT)
REFERENCE = _object(group=TEXT, kind=TEXT, name=TEXT)


def _route(match):
    """Of the Gateway API: gateway-api.sigs.k8s.io/reference/spec."""
    rule = _object(matches=_list(match), backendRefs=_list(BACKEND), timeouts=_object(request=TEXT))
    return _object(parentRefs=_list(PARENT), hostnames=_list(TEXT), rules=_list(rule))


BY_HAND = {
    "HTTPRoute": _route(_object(path=_object(type={"enum": ["PathPrefix", "Exact"]}, value={"pattern": "^/"}))),
    "GRPCRoute": _route(_object(method=_object(service=TEXT, method=TEXT))),
    "BackendTLSPolicy": _object(
        targetRefs=_list(REFERENCE), validation=_object(hostname=TEXT, caCertificateRefs=_list(REFERENCE))
    ),
    # Of cert-manager.
    "Certificate": _object(
        secretName=TEXT,
        commonName={"type": "string", "maxLength": 64},
        dnsNames=_list(TEXT),
        usages=_list({"enum": ["digital signature", "server auth", "client auth"]}),
        privateKey={"type": "object"},
        issuerRef=REFERENCE,
    ),
    # Of Strimzi.
    "KafkaTopic": _object(
        topicName=TEXT,
        partitions={"type": "integer", "minimum": 1},
        replicas={"type": "integer", "minimum": 1},
        config={"type": "object"},
    ),
}


def _strict(schema):
    """The packages' schemas let unknown keys pass."""
    if isinstance(schema, dict):
        if "properties" in schema:
            schema.setdefault("additionalProperties", False)
        for part in schema.values():
            _strict(part)
    elif isinstance(schema, list):
        for part in schema:
            _strict(part)
    return schema


@functools.cache
def _validator(kind):
    if kind in BY_HAND:
        return jsonschema.Draft202012Validator(BY_HAND[kind])
    # These take seconds to load.
    from cloudcoil.models.keda import v1alpha1 as keda
    from cloudcoil.models.prometheus_operator import v1 as prometheus

    model = getattr(keda, kind, None) or getattr(prometheus, kind)
    return jsonschema.Draft202012Validator(_strict(model.model_json_schema(by_alias=True)))


def problems(thing):
    """What is wrong with an object, one line each."""
    checked = thing["spec"] if thing["kind"] in BY_HAND else thing
    return [f"{error.json_path}: {error.message[:200]}" for error in _validator(thing["kind"]).iter_errors(checked)]
