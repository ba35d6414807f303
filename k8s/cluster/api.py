"""Requests to the API server, and copies of its objects that follow their changes."""

import http.client
import json
import logging
import ssl
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

# The network is the cluster's own, so the port is free.
SERVER = "https://127.0.0.1:6443"
CERTIFICATE, KEY = "certificates/apiserver.crt", "certificates/apiserver.key"

Object = dict[str, Any]


class ApiError(OSError):
    """The server refused a request."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code} {message}")
        self.code = code


def now() -> str:
    """The time, as objects have it."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def is_ready(thing: Object) -> bool:
    """Whether a pod or node says that it is ready."""
    return any(one["type"] == "Ready" and one["status"] == "True" for one in thing["status"].get("conditions", []))


class Api:
    """The API server of the cluster in a folder, as its administrator."""

    def __init__(self, folder: Path) -> None:
        self.token = (folder / "token").read_text()
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=folder / CERTIFICATE))
        self.opener = urllib.request.build_opener(tls, urllib.request.ProxyHandler({}))

    def open(self, method: str, path: str, body: Object | None = None, timeout: int = 60) -> http.client.HTTPResponse:
        """The answer to a request, to be read."""
        form = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": form}
        data = None if body is None else json.dumps(body).encode()
        try:
            return self.opener.open(urllib.request.Request(SERVER + path, data, headers, method=method), None, timeout)
        except urllib.error.HTTPError as error:
            raise ApiError(error.code, error.read().decode()) from None

    def request(self, method: str, path: str, body: Object | None = None) -> Object:
        """The object that a request gives."""
        with self.open(method, path, body) as answer:
            return json.load(answer)


class Watched:
    """All objects of one kind. Each change replaces `objects`, so readers need no lock."""

    def __init__(self, api: Api, path: str, fields: str = "") -> None:
        self.api, self.path = api, f"{path}?fieldSelector={fields}"
        self.objects: dict[tuple[str, str], Object] = {}
        threading.Thread(target=self._follow, daemon=True).start()

    def get(self, namespace: str, name: str) -> Object | None:
        """One object. Those without a namespace have the empty one."""
        return self.objects.get((namespace, name))

    def _follow(self) -> None:
        while True:
            try:
                self._list_and_watch()
            except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
                logging.warning("watching %s again after: %s", self.path, error)
                time.sleep(1)

    def _list_and_watch(self) -> None:
        listed = self.api.request("GET", self.path)
        self.objects = {_key(thing): thing for thing in listed["items"]}
        path = f"{self.path}&watch=true&timeoutSeconds=600&resourceVersion={listed['metadata']['resourceVersion']}"
        with self.api.open("GET", path, timeout=660) as events:
            for event in map(json.loads, events):
                if event["type"] == "ERROR":
                    return
                objects = self.objects | {_key(event["object"]): event["object"]}
                if event["type"] == "DELETED":
                    del objects[_key(event["object"])]
                self.objects = objects


def _key(thing: Object) -> tuple[str, str]:
    return thing["metadata"].get("namespace", ""), thing["metadata"]["name"]


class Objects:
    """What nodes and the name server need to know."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self.nodes = Watched(api, "/api/v1/nodes")
        self.pods = Watched(api, "/api/v1/pods")
        self.services = Watched(api, "/api/v1/services")
        self.endpoints = Watched(api, "/apis/discovery.k8s.io/v1/endpointslices")
        self.claims = Watched(api, "/api/v1/persistentvolumeclaims")
        self.config_maps = Watched(api, "/api/v1/configmaps")
        self.secrets = Watched(api, "/api/v1/secrets", "type!%3Dhelm.sh/release.v1")
